//! The facts at the head of a report: date, commit and machine.

use std::process::Command;

use anyhow::{Context, Result};

use crate::interop::servers::workspace_root;

/// The present date and time.
pub(super) fn date() -> Result<String> {
    first_line(Command::new("date").args(["-u", "+%Y-%m-%d %H:%M UTC"])).context("asking for the date")
}

/// The workspace's commit, abbreviated.
pub(super) fn commit() -> String {
    first_line(Command::new("git").args(["rev-parse", "--short", "HEAD"]).current_dir(workspace_root()))
        .unwrap_or_else(|| "unknown".into())
}

/// The number and the model of the cores.
pub(super) fn machine() -> String {
    format!("{} cores ({})", std::thread::available_parallelism().map_or(0, usize::from), processor())
}

/// The first line that a command prints, if the command succeeds.
pub(super) fn first_line(command: &mut Command) -> Option<String> {
    let out = command.output().ok().filter(|out| out.status.success())?;
    Some(String::from_utf8_lossy(&out.stdout).lines().next()?.trim().to_owned())
}

fn processor() -> String {
    let facts = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = facts.lines().find_map(|line| line.strip_prefix("model name")?.split_once(':'));
    model.map_or_else(|| std::env::consts::ARCH.to_owned(), |(_, name)| name.trim().to_owned())
}
