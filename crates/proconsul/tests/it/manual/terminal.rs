//! Runs commands as a reader does, but in a folder of its own and against servers on ports that the operating system picks.
//!
//! The test starts `proconsul server` itself. Any other command line goes to `sh`, where `proconsul`, `curl` and `dig` are functions
//! that point their program at that server, so that nothing calls a default port.
use std::{
    fs,
    io::{BufRead, BufReader},
    net::{IpAddr, SocketAddr},
    os::unix::{fs::symlink, process::CommandExt},
    process::{self, Child, Stdio},
    sync::mpsc::{Receiver, RecvTimeoutError, channel},
    thread,
    time::Instant,
};

use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;

use super::{
    shell::{Command, is_placeholder},
    tools,
};
use crate::support::{BINARY, PROMPTLY, Running, back_off, proconsul};

/// Default addresses as the manual writes them, and the keys under which a server announces its own.
const DEFAULT_ADDRESSES: [(&str, &str); 3] =
    [("127.0.0.1:8300", "rpc"), ("127.0.0.1:8502", "grpc"), ("127.0.0.1:8310", "admin")];

/// Flags whose value is a host to connect to.
const HOST_FLAGS: &[&str] = &["--server", "--grpc", "--grpc-tls", "--admin", "--retry-join", "--retry-join-wan"];

/// With these flags set to 0, the operating system also picks the HTTP and DNS ports.
const PORT_FLAGS: [&str; 6] =
    ["--server-port", "--grpc-port", "--grpc-tls-port", "--admin-port", "--serf-lan-port", "--serf-wan-port"];

/// Runs before each command line. Variables last from one line to the next in `.variables`. A program's failure is noted in `.failed`,
/// because a pipe or `$(…)` hides its exit code.
///
/// `curl` reads no configuration file, uses no proxy, and connects to the server's HTTP port for every URL but the admin listener's. An
/// HTTP error is a failure. `dig` gets the server's DNS port in place of its first three arguments, `@127.0.0.1 -p 8600`. `jq` does
/// not buffer, as on a reader's terminal.
const PRELUDE: &str = r#"
exec 2>&1
. ./.variables
set -ae
failed() { : > .failed; return 1; }
curl() {
    command curl --disable --noproxy '*' --connect-to "$admin:$admin" --connect-to "::$http" --fail --silent --show-error "$@" || failed
}
dig() { shift 3; command dig "@${dns%:*}" -p "${dns##*:}" "$@" || failed; }
jq() { command jq --unbuffered "$@" || failed; }
proconsul() {
    CONSUL_HTTP_ADDR=$http
    case " $* " in
        *" --server "* | *" --grpc "*) ;;
        " doctor cluster "*) set -- "$@" --server "$rpc" ;;
        " doctor "*)
            set -- "$@" --grpc "$grpc" --grpc-tls "$grpc_tls" --serf-lan-port "${serf_lan##*:}" --serf-wan-port "${serf_wan##*:}" ;;
        *) case $("$binary" "$@" --help) in *" --server <"*) set -- "$@" --server "$rpc" ;; esac ;;
    esac
    PROCONSUL_ADMIN=$admin PROCONSUL_ADMIN_TOKEN=$admin_token "$binary" "$@" || failed
}
"#;

/// Returns true for a command that prints until the reader presses Ctrl-C.
pub(super) fn is_endless(command: &Command) -> bool {
    let mut words = command.programs.iter().flatten();
    words.any(|word| word == "--watch" || word.ends_with("WatchServers") || word.ends_with("/Subscribe"))
        || has_subcommand(command, "watch")
        || has_subcommand(command, "agent")
}

fn has_subcommand(command: &Command, name: &str) -> bool {
    command
        .programs
        .iter()
        .any(|words| matches!(&words[..], [program, first, ..] if program == "proconsul" && first == name))
}

pub(super) struct Terminal {
    /// The server at the default addresses. It is declared before the folder, so that it stops before its files are removed.
    server: Option<Running>,
    /// Further servers, by the address that the page gives them.
    clusters: Vec<(&'static str, Running)>,
    /// Flags with which the first server is started, unless the page starts one.
    assumed_server: &'static [&'static str],
    folder: TempDir,
}

impl Terminal {
    pub(super) fn new(assumed_server: &'static [&'static str]) -> Self {
        let folder = TempDir::new().unwrap();
        // These programs are the only ones on the terminal's `PATH`.
        let bin = folder.path().join(".bin");
        fs::create_dir(&bin).unwrap();
        for tool in tools::STANDARD {
            symlink(tools::find(tool).unwrap_or_else(|| panic!("{tool} is not installed")), bin.join(tool)).unwrap();
        }
        for (tool, _) in tools::OPTIONAL {
            if let Some(found) = tools::find(tool) {
                symlink(found, bin.join(tool)).unwrap();
            }
        }
        let terminal = Self { server: None, clusters: Vec::new(), assumed_server, folder };
        terminal.write(".variables", "");
        terminal
    }

    pub(super) fn write(&self, name: &str, content: &str) {
        fs::write(self.folder.path().join(name), content).unwrap();
    }

    /// Starts a development server that stands in for this address.
    pub(super) fn add_cluster(&mut self, address: &'static str) {
        self.clusters.push((address, self.start(["--dev"])));
    }

    /// Returns a word that keeps the command from running here: a placeholder, an address template, or a host that is not the test's.
    pub(super) fn placeholder_in<'c>(&self, command: &'c Command) -> Option<&'c String> {
        let is_known = |host: &str| {
            DEFAULT_ADDRESSES.iter().any(|(known, _)| *known == host)
                || self.clusters.iter().any(|(known, _)| *known == host)
        };
        let looks_like_host = |word: &str| {
            word.parse::<IpAddr>().is_ok() || word.parse::<SocketAddr>().is_ok() || word.contains(".example")
        };
        let ours = command.programs.iter().filter(|words| words[0] == "proconsul");
        let mut pairs = ours.flat_map(|words| words.iter().zip(&words[1..]));
        let argument = pairs.find(|(before, word)| {
            let is_host = HOST_FLAGS.contains(&before.as_str()) && !word.starts_with('-') || looks_like_host(word);
            is_placeholder(word) || word.starts_with("{{") || is_host && !is_known(word)
        });
        argument.map(|(_, word)| word).or_else(|| command.values.iter().find(|value| is_placeholder(value)))
    }

    /// Runs a command to its end. Returns whether it succeeded, and its output and error output together.
    pub(super) fn run(&mut self, command: &Command) -> (bool, String) {
        if let [words] = &command.programs[..]
            && words.starts_with(&["proconsul".to_owned(), "server".to_owned()])
        {
            // The reader stops the previous server first.
            self.server = None;
            self.server = Some(self.start(words[2..].iter().map(String::as_str)));
            return (true, String::new());
        }
        let mut job = self.spawn(&command.text);
        while job.read_line() {}
        let succeeded = job.shell.wait().unwrap().success();
        job.has_ended = true;
        let noted_failure = fs::remove_file(self.folder.path().join(".failed")).is_ok();
        (succeeded && !noted_failure, job.output.clone())
    }

    /// Starts an endless command, and waits for its first line.
    pub(super) fn stream(&mut self, command: &Command) -> Job {
        // An agent is started as the page writes it, so the page has to let the operating system pick the ports.
        let picks_ports = PORT_FLAGS.iter().all(|flag| command.text.contains(&format!("{} 0", &flag[1..])));
        assert!(picks_ports || !has_subcommand(command, "agent"), "it would listen on default ports: {}", command.text);
        let mut job = self.spawn(&command.text);
        assert!(job.read_line() && !job.output.to_lowercase().starts_with("error"), "{}: {}", job.text, job.output);
        job
    }

    /// Starts a server on loopback. A reader types more slowly than it elects itself, so this waits until it is ready.
    fn start<'w>(&self, flags: impl IntoIterator<Item = &'w str>) -> Running {
        let mut command = proconsul();
        command.arg("server").args(flags).args(["--json", "--bind", "127.0.0.1"]).current_dir(&self.folder);
        let server = Running::of(command.args(PORT_FLAGS.iter().flat_map(|flag| [flag, "0"])));
        let (address, started) = (server.address.to_string(), Instant::now());
        let is_healthy =
            || proconsul().args(["doctor", "cluster", "--server", &address]).output().unwrap().status.success();
        while !server.announced["cluster"].is_null() && !is_healthy() {
            assert!(started.elapsed() < PROMPTLY, "the cluster does not become healthy: {:?}", server.log_lines());
            back_off(started);
        }
        server
    }

    fn spawn(&mut self, text: &str) -> Job {
        if self.server.is_none() {
            self.server = Some(self.start(self.assumed_server.iter().copied()));
        }
        let server = self.server.as_ref().unwrap();
        let listening = |key: &str| server.announced["listening"][key].as_str().expect("the server has this port");
        let defaults = DEFAULT_ADDRESSES.iter().map(|(written, key)| (*written, listening(key).to_owned()));
        let clusters = self.clusters.iter().map(|(written, server)| (*written, server.address.to_string()));
        let line = defaults.chain(clusters).fold(text.to_owned(), |line, (written, real)| line.replace(written, &real));

        let ports = ["rpc", "grpc", "grpc_tls", "serf_lan", "serf_wan", "admin", "http", "dns"]
            .map(|key| format!("{key}={}", listening(key)));
        let token = server.announced["admin_token"].as_str().unwrap_or_default();
        let script = format!("{PRELUDE}\n{} admin_token={token}\n{line}\nexport -p > .variables", ports.join(" "));
        let bin = self.folder.path().join(".bin");
        let mut shell = process::Command::new(bin.join("sh"));
        shell.args(["-c", &script]).env_clear().env("PATH", bin).env("HOME", self.folder.path()).env("binary", BINARY);
        shell.current_dir(&self.folder).stdin(Stdio::null()).stdout(Stdio::piped()).process_group(0);
        let mut shell = shell.spawn().expect("a shell starts");
        let (printed, (sender, lines)) = (BufReader::new(shell.stdout.take().unwrap()), channel());
        thread::spawn(move || printed.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Job { text: text.to_owned(), shell, has_ended: false, lines, output: String::new() }
    }
}

/// A command line that is running. Dropping it kills the shell and the programs that the shell started.
pub(super) struct Job {
    text: String,
    shell: Child,
    has_ended: bool,
    lines: Receiver<String>,
    output: String,
}

impl Job {
    /// Waits until the output contains `awaited`, stops the command, and returns the output.
    pub(super) fn until(mut self, awaited: &str) -> String {
        while !self.output.contains(awaited) {
            assert!(self.read_line(), "{} ended without {awaited:?}: {}", self.text, self.output);
        }
        self.output.clone()
    }

    /// Appends the next line to the output. Returns false at the end of the output.
    fn read_line(&mut self) -> bool {
        match self.lines.recv_timeout(PROMPTLY) {
            Ok(line) => self.output += &format!("{line}\n"),
            Err(RecvTimeoutError::Disconnected) => return false,
            Err(RecvTimeoutError::Timeout) => panic!("{} prints nothing more after: {}", self.text, self.output),
        }
        true
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        if !self.has_ended {
            let _gone_already = kill_process_group(Pid::from_child(&self.shell), Signal::KILL);
            let _ = self.shell.wait();
        }
    }
}

#[test]
#[ignore = "needs curl"]
fn proxy_settings_do_not_redirect_curl() {
    // The proxy is a port of the test's own that refuses connections.
    let proxy = crate::support::Refusing::new();
    let call = "curl localhost:8500/v1/status/leader";
    let line = format!("export http_proxy=http://{0} ALL_PROXY=http://{0}; {call}", proxy.address);
    let command = &super::shell::commands(&line)[0];
    tools::assert_installed(command);
    let mut terminal = Terminal::new(&["--dev"]);
    terminal.write(".curlrc", &format!("proxy = {}\n", proxy.address));
    let (succeeded, output) = terminal.run(command);
    assert!(succeeded && output.contains(&terminal.server.as_ref().unwrap().address.to_string()), "{output}");
}
