//! The programs that `lock` and `watch` run, and the signals that stop a command.
use std::{env, fs, os::unix::process::ExitStatusExt, process::ExitStatus};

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
        let mut command;
        if let (false, [program, arguments @ ..]) = (self.shell, words) {
            command = Command::new(program);
            command.args(arguments);
        } else {
            command = Command::new(env::var_os("SHELL").filter(|shell| !shell.is_empty()).unwrap_or("/bin/sh".into()));
            command.arg("-c").arg(words.join(" "));
        }
        command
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

/// Makes the signals harmless that Go's runtime discards. Otherwise a `SIGUSR1` for log rotation would terminate `lock`, and its
/// program would continue without the lock. The signals are caught, because a program would inherit that they are ignored.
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

/// A running process. Its start time tells it from a later process with the same ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Process {
    id: i32,
    parent: i32,
    started: u64,
}

impl Process {
    /// Parses `/proc/ID/stat`. A zombie gives `None`.
    fn parse(stat: &str) -> Option<Self> {
        // The name in parentheses may contain anything.
        let (head, rest) = stat.rsplit_once(") ")?;
        let mut fields = rest.split(' ');
        fields.next().filter(|state| *state != "Z")?;
        let (id, parent) = (head.split(' ').next()?.parse().ok()?, fields.next()?.parse().ok()?);
        Some(Self { id, parent, started: fields.nth(17)?.parse().ok()? })
    }

    fn all() -> Vec<Self> {
        let folders = fs::read_dir("/proc").into_iter().flatten().flatten();
        let numbered = folders.filter(|folder| folder.file_name().to_str().is_some_and(|id| id.parse::<u32>().is_ok()));
        numbered
            .filter_map(|folder| Self::parse(&String::from_utf8_lossy(&fs::read(folder.path().join("stat")).ok()?)))
            .collect()
    }
}

/// A child and its descendants, which are remembered when their parent has ended. Without `/proc` the set is empty.
///
/// A process group would be simpler, but it would take the terminal from the child.
pub(super) struct ProcessTree(Vec<Process>);

impl ProcessTree {
    pub(super) fn of(child: &Child) -> Self {
        let mut tree = Self(Process::all().into_iter().filter(|it| Some(it.id.unsigned_abs()) == child.id()).collect());
        tree.refresh();
        tree
    }

    /// Forgets the processes that have ended, and adds new descendants. Returns true if any is running.
    pub(super) fn refresh(&mut self) -> bool {
        let is_known = |it: &Process| self.0.iter().any(|known| (known.id, known.started) == (it.id, it.started));
        let (mut members, mut others): (Vec<_>, Vec<_>) = Process::all().into_iter().partition(is_known);
        while let Some(at) = others.iter().position(|it| members.iter().any(|member| member.id == it.parent)) {
            members.push(others.swap_remove(at));
        }
        self.0 = members;
        !self.0.is_empty()
    }

    pub(super) fn signal(&mut self, signal: Signal) {
        self.refresh();
        for pid in self.0.iter().filter_map(|process| Pid::from_raw(process.id)) {
            let _ = kill_process(pid, signal);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_cannot_choose_its_parent_by_its_name() {
        let stat = "70 (a) S 1 b) S 69 70 70 0 -1 4194304 90 0 0 0 0 0 0 0 20 0 1 0 12345 2 3";
        assert_eq!(Process::parse(stat), Some(Process { id: 70, parent: 69, started: 12345 }));
        assert_eq!(Process::parse(&stat.replace("b) S", "b) Z")), None);
    }
}
