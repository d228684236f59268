//! The programs that `lock` and `watch` run, and the signals that stop a command.
use std::{env, ffi::OsString, os::unix::process::ExitStatusExt, process::ExitStatus};

use anyhow::{Context, Result};
use clap::Args;
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    process::{Child, Command},
    signal::unix::{self, SignalKind},
};

use crate::operator::boolean;

/// Flag that says how a program is started.
#[derive(Debug, Args)]
pub(super) struct ShellFlag {
    /// Join the program's words with spaces, and run them with $SHELL -c. With --shell=false the first word is executed.
    #[arg(long, value_name = "BOOL", action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true,
        default_value = "true", default_missing_value = "true", value_parser = boolean)]
    shell: bool,
}

impl ShellFlag {
    pub(super) fn command(&self, words: &[String]) -> Command {
        let (program, arguments) = self.program_and_arguments(words);
        let mut command = Command::new(program);
        command.args(arguments);
        command
    }

    pub(super) fn program_and_arguments(&self, words: &[String]) -> (OsString, Vec<String>) {
        if let (false, [program, arguments @ ..]) = (self.shell, words) {
            return (program.into(), arguments.to_vec());
        }
        let shell = env::var_os("SHELL").filter(|shell| !shell.is_empty()).unwrap_or("/bin/sh".into());
        (shell, vec!["-c".to_owned(), words.join(" ")])
    }
}

/// Describes a failure as Go does: `exit status 3`.
pub(super) fn failure(status: ExitStatus) -> String {
    match (status.code(), status.signal().unwrap_or_default()) {
        (Some(code), _) => format!("exit status {code}"),
        (None, 2) => "signal: interrupt".to_owned(),
        (None, 9) => "signal: killed".to_owned(),
        (None, 15) => "signal: terminated".to_owned(),
        (None, number) => format!("signal: {number}"),
    }
}

/// Sends a signal to a child that has not been waited for.
pub(super) fn signal(child: &Child, signal: Signal) {
    if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
        let _ = kill_process(pid, signal);
    }
}

/// Makes the signals harmless that Go's runtime discards. Otherwise a `SIGUSR1` for log rotation would terminate `lock`, and
/// with it its program. The signals are caught, because a program would inherit that they are ignored.
pub(super) fn survive_idle_signals() {
    let named = [
        Signal::USR1,
        Signal::USR2,
        Signal::ALARM,
        Signal::VTALARM,
        Signal::PROF,
        Signal::IO,
        Signal::XCPU,
        Signal::XFSZ,
    ];
    let numbers = named.into_iter().map(Signal::as_raw);
    #[cfg(target_os = "linux")]
    let numbers = numbers.chain([Signal::POWER.as_raw()]).chain(REAL_TIME_SIGNALS);
    for number in numbers {
        // The handler stays installed without its receiver.
        let _unsupported = unix::signal(SignalKind::from_raw(number));
    }
}

/// Linux's real-time signals, without those that a C library reserves.
#[cfg(target_os = "linux")]
const REAL_TIME_SIGNALS: std::ops::RangeInclusive<i32> = 35..=64;

/// Receives SIGINT and SIGTERM, which no longer end the process.
pub(super) struct StopSignals {
    interrupt: unix::Signal,
    terminate: unix::Signal,
}

impl StopSignals {
    pub(super) fn new() -> Result<Self> {
        let receive = |kind| unix::signal(kind).context("failed to receive signals");
        Ok(Self { interrupt: receive(SignalKind::interrupt())?, terminate: receive(SignalKind::terminate())? })
    }

    pub(super) async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.interrupt.recv() => Signal::INT,
            _ = self.terminate.recv() => Signal::TERM,
        }
    }
}
