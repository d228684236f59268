//! Runs the binary, or another program, for as long as a test needs it.
use std::{
    env,
    ffi::OsStr,
    fs::File,
    io::{self, BufRead, BufReader, Read},
    process::{Child, Command, Stdio},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        mpsc::{Receiver, channel},
    },
    thread,
};

use crate::PATIENCE;

/// Lines of a process's output that the report of a failure has.
const LAST_LINES: usize = 40;

/// The beginnings of the variables by which a developer's shell would configure the binary.
const CONFIGURING_VARIABLES: [&str; 4] = ["CONSUL_", "PROCONSUL_ADMIN", "PROCONSUL_MIXED_CLUSTER_ROLE", "RUST_LOG"];

/// Returns a command without input, and without the developer's own settings for Consul.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.stdin(Stdio::null());
    for (name, _) in env::vars_os() {
        if CONFIGURING_VARIABLES.iter().any(|beginning| name.to_string_lossy().starts_with(beginning)) {
            command.env_remove(name);
        }
    }
    command
}

/// A running program. It is killed when it is dropped, and a test that fails prints its last lines.
#[derive(Debug)]
pub struct Process {
    /// For signals, and for its exit status.
    pub child: Child,
    printed: Mutex<Receiver<String>>,
    log: Mutex<Receiver<String>>,
    /// The lines of both streams so far.
    output: Arc<Mutex<Vec<String>>>,
}

impl Process {
    /// Starts a command, and reads its output in the background.
    ///
    /// # Errors
    /// The program cannot be started.
    pub fn start(command: &mut Command) -> io::Result<Self> {
        Self::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped()))
    }

    /// Starts a command whose output goes only to a file. Several processes can share it, and it has each line at once.
    ///
    /// # Errors
    /// The program cannot be started.
    pub fn writing_to(command: &mut Command, file: &File) -> io::Result<Self> {
        Self::spawn(command.stdout(file.try_clone()?).stderr(file.try_clone()?))
    }

    fn spawn(command: &mut Command) -> io::Result<Self> {
        let (mut child, output) = (command.stdin(Stdio::null()).spawn()?, Arc::default());
        let (printed, log) = (follow(child.stdout.take(), &output), follow(child.stderr.take(), &output));
        Ok(Self { child, printed, log, output })
    }

    /// Waits for the next line of its standard output. The first line of an agent with `--json` has its addresses.
    ///
    /// # Errors
    /// The program has ended, or stays silent. The text has its last lines.
    pub fn next_line(&mut self) -> Result<String, String> {
        let line = lock(&self.printed).recv_timeout(PATIENCE);
        line.map_err(|_| {
            let _ended_already = self.child.kill();
            // The cause is the last line of its log.
            while self.log().recv_timeout(PATIENCE).is_ok() {}
            format!("the program prints nothing; its last words:\n{}", self.last_words())
        })
    }

    /// Returns the lines of its standard error that no caller has received yet. They end when the program has exited.
    pub fn log(&self) -> MutexGuard<'_, Receiver<String>> {
        lock(&self.log)
    }

    /// Returns all that it has written so far, to both streams.
    pub fn output(&self) -> String {
        lock(&self.output).iter().flat_map(|line| [line, "\n"]).collect()
    }

    /// Returns the end of its [`output`](Self::output).
    pub fn last_words(&self) -> String {
        let lines = lock(&self.output);
        lines[lines.len().saturating_sub(LAST_LINES)..].join("\n")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ended_already = (self.child.kill(), self.child.wait());
        if thread::panicking() {
            eprintln!("---- process {}\n{}", self.child.id(), self.last_words());
        }
    }
}

/// Reads a pipe to its end, so that the program never blocks on it.
fn follow(pipe: Option<impl Read + Send + 'static>, output: &Arc<Mutex<Vec<String>>>) -> Mutex<Receiver<String>> {
    let (sender, lines) = channel();
    if let Some(pipe) = pipe {
        let output = Arc::clone(output);
        thread::spawn(move || {
            for bytes in BufReader::new(pipe).split(b'\n').map_while(Result::ok) {
                let line = String::from_utf8_lossy(&bytes).into_owned();
                lock(&output).push(line.clone());
                let _nobody_reads = sender.send(line);
            }
        });
    }
    Mutex::new(lines)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_ends_without_its_next_line_is_reported_with_its_log() {
        let mut process = Process::start(command("sh").args(["-c", "echo ready; echo no port >&2"])).unwrap();
        assert_eq!(process.next_line().unwrap(), "ready");
        assert!(process.next_line().unwrap_err().contains("no port"));
    }
}
