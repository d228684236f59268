//! The supervisor: a second process of this binary between `lock` and its program, so that the program cannot outlive `lock`.
//!
//! A process can do nothing about its own SIGKILL. The kernel's parent-death signal reaches only a direct child, which is usually a
//! shell whose commands would go on. So each of the two processes cleans up after the other:
//!
//! | killed | what ends the program |
//! |---|---|
//! | `lock` | The supervisor sees that its parent has changed, and terminates its descendants as if the lock were lost. |
//! | the supervisor | `lock` inherits the descendants, and kills them before it releases the lock. |
//! | both at once | The parent-death signal kills the program, though not the processes that it has started. |
use std::{
    env,
    ffi::OsString,
    os::unix::process::{ExitStatusExt, parent_id},
    process::{ExitCode, ExitStatus},
    time::Duration,
};

use anyhow::{Context, Result};
use proconsul_os::child::{command_bound_to_parent, own_command};
use rustix::process::{Pid, Signal, WaitOptions, kill_process, setsid, wait};
use tokio::{
    process::Command,
    signal::unix::{self, SignalKind},
    time::{sleep, timeout},
};

use super::descendants::{Descendants, POLL_INTERVAL};
use crate::{
    api::block_on,
    daily::child::{self, StopSignals},
};

/// First argument of the supervisor. The process ID of `lock`, the program and its arguments follow.
const SUPERVISE: &str = "--supervise-for-lock";

/// Time between SIGTERM and SIGKILL.
pub(super) const GRACE_PERIOD: Duration = Duration::from_secs(5);

/// How the program has ended. The number is the supervisor's exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Succeeded = 0,
    /// It failed by itself, or did not start.
    Failed = 3,
    /// It was told to stop, and failed or died of the signal within the grace period.
    Terminated = 4,
    Killed = 5,
    /// It was told to stop, and exited with 0 within the grace period.
    Stopped = 6,
}

impl Ending {
    /// Reads the supervisor's exit status; `None`: the supervisor has died.
    pub(super) fn of(status: ExitStatus) -> Option<Self> {
        let all = [Self::Succeeded, Self::Failed, Self::Terminated, Self::Killed, Self::Stopped];
        all.into_iter().find(|ending| status.code() == Some(*ending as i32))
    }

    pub(super) fn is_success(self) -> bool {
        matches!(self, Self::Succeeded | Self::Stopped)
    }
}

/// Returns the command that runs a program under a supervisor. SIGTERM or SIGINT makes the supervisor terminate the program.
pub(super) fn command(program: OsString, arguments: Vec<String>) -> Command {
    let mut command = Command::from(own_command());
    command.arg(SUPERVISE).arg(std::process::id().to_string()).arg(program).args(arguments);
    command
}

/// Supervises the program if [`command`] has started this process, and returns the exit code. `None`: this process is no supervisor.
pub(crate) fn supervise_if_requested() -> Option<ExitCode> {
    let mut arguments = env::args_os().skip(1);
    arguments.next().filter(|first| first == SUPERVISE)?;
    proconsul_os::huge_pages::restore();
    let lock = arguments.next()?.to_str()?.parse().ok()?;
    let mut command = command_bound_to_parent(&arguments.next()?);
    command.args(arguments);
    let ending = block_on(supervise(lock, command)).unwrap_or_else(|error| {
        eprintln!("Error starting handler: {error:#}");
        Ending::Failed
    });
    Some(ExitCode::from(ending as u8))
}

async fn supervise(lock: u32, mut command: std::process::Command) -> Result<Ending> {
    child::survive_idle_signals();
    let mut stop = StopSignals::new()?;
    let exits = unix::signal(SignalKind::child()).context("failed to receive signals")?;
    let descendants = Descendants::from_now_on();
    let mut program = Program { pid: Pid::from_child(&command.spawn()?), status: None, exits };
    // The program stays in the process group of `lock`, and keeps the terminal. A signal to that group must not reach the supervisor.
    let _is_in_own_group_already = setsid();
    let lock_has_died = async {
        while parent_id() == lock {
            sleep(POLL_INTERVAL).await;
        }
    };
    let interruption = tokio::select! {
        biased;
        signal = stop.next() => Some(signal),
        () = lock_has_died => Some(Signal::TERM),
        status = program.wait() => match status.signal() {
            None => return Ok(report(status)),
            // A shell that is killed leaves its command running.
            Some(_) => None,
        },
    };
    let is_in_time = timeout(GRACE_PERIOD, terminate(&mut program, &descendants, interruption)).await.is_ok();
    if !is_in_time {
        program.signal(Signal::KILL);
        descendants.kill().await;
    }
    Ok(match interruption {
        None => Ending::Failed,
        Some(_) if is_in_time && program.status.is_some_and(|status| status.success()) => Ending::Stopped,
        Some(_) if is_in_time => Ending::Terminated,
        Some(_) => Ending::Killed,
    })
}

/// Ends the program, and then what it has started: a shell exits on SIGTERM while its command would go on without the lock.
async fn terminate(program: &mut Program, descendants: &Descendants, received: Option<Signal>) {
    received.into_iter().filter(|signal| *signal != Signal::TERM).for_each(|signal| program.signal(signal));
    program.signal(Signal::TERM);
    let status = program.wait().await;
    descendants.signal(Signal::TERM);
    report(status);
    while descendants.is_any_running() {
        sleep(POLL_INTERVAL).await;
    }
}

/// Prints the program's failure.
fn report(status: ExitStatus) -> Ending {
    if status.success() {
        return Ending::Succeeded;
    }
    eprintln!("Error running handler: {}", child::failure(status));
    Ending::Failed
}

struct Program {
    pid: Pid,
    /// Set once the program is reaped, after which its process ID may be another process's.
    status: Option<ExitStatus>,
    /// SIGCHLD.
    exits: unix::Signal,
}

impl Program {
    /// Waits for the program. Meanwhile it reaps the orphans that the supervisor inherits.
    async fn wait(&mut self) -> ExitStatus {
        loop {
            while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
                if pid == self.pid {
                    self.status = Some(ExitStatus::from_raw(status.as_raw()));
                }
            }
            if let Some(status) = self.status {
                return status;
            }
            self.exits.recv().await;
        }
    }

    fn signal(&self, signal: Signal) {
        if self.status.is_none() {
            let _may_belong_to_another_user = kill_process(self.pid, signal);
        }
    }
}
