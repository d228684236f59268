//! Runs a command in a separate process group.
use std::{
    ffi::OsStr,
    io,
    os::unix::ffi::OsStrExt,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use proconsul_os::child;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::unix::pipe,
    process::{Child, Command},
};

use super::tail::Tail;

/// Output that is read at full speed. Beyond it the command is slowed down, so that an endless output costs little.
const UNTHROTTLED_BYTES_MAX: usize = 8 << 20;

/// Pause between two reads of a command that has written more than [`UNTHROTTLED_BYTES_MAX`].
const THROTTLE_PAUSE: Duration = Duration::from_millis(10);

const READ_BYTES: usize = 64 << 10;

/// A running command. Dropping it before it has finished kills its process group.
pub(crate) struct RunningCommand {
    child: Child,
    /// Standard output and standard error, in the order in which they were written.
    output: pipe::Receiver,
}

impl RunningCommand {
    /// Starts a program without a shell. It inherits the agent's environment, with `variable` added.
    pub(crate) fn start(args: &[&[u8]], variable: Option<(&str, &str)>, has_input: bool) -> Result<Self, String> {
        let Some((program, args)) = args.split_first() else { return Err("need an executable to run".into()) };
        let program = OsStr::from_bytes(program);
        let mut command = Command::from(child::command(program));
        command.args(args.iter().map(|arg| OsStr::from_bytes(arg))).envs(variable).process_group(0);
        command.stdin(if has_input { Stdio::piped() } else { Stdio::null() });
        Self::spawn(command).map_err(|error| child::start_error_text(program, &error))
    }

    /// Consumes the command, which holds write ends of the pipe: the output would never end while it lives.
    fn spawn(mut command: Command) -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        let output = pipe::Receiver::from_owned_fd(reader.into())?;
        let child = command.stdout(writer.try_clone()?).stderr(writer).spawn()?;
        Ok(Self { child, output })
    }

    /// Writes `input`, and waits until the output is closed and the command has exited. As in Consul, a background process that has
    /// inherited the output counts as part of the command.
    ///
    /// The child is reaped last. Until then its ID, which is also the ID of the group, cannot be given to another process, so the kill
    /// in `drop` never hits a stranger.
    pub(crate) async fn finish(&mut self, input: &[u8], tail: &mut Tail) -> io::Result<ExitStatus> {
        let stdin = self.child.stdin.take();
        let write = async {
            if let Some(mut stdin) = stdin {
                // A command need not read its input.
                let _ = stdin.write_all(input).await;
            }
        };
        let read = async {
            let mut buffer = Vec::with_capacity(READ_BYTES);
            while self.output.read_buf(&mut buffer).await.is_ok_and(|bytes| bytes > 0) {
                tail.push(&buffer);
                buffer.clear();
                if tail.total() > UNTHROTTLED_BYTES_MAX {
                    tokio::time::sleep(THROTTLE_PAUSE).await;
                }
            }
        };
        tokio::join!(write, read);
        self.child.wait().await
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        // The child has no ID once it is reaped. Otherwise tokio reaps it in the background.
        let group = self.child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        if let Some(Err(error)) = group.map(|group| kill_process_group(group, Signal::KILL)) {
            tracing::warn!(%error, "failed to kill a command and its children");
        }
    }
}
