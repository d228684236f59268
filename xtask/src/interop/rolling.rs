//! Rolling restart of three servers under the clients of `tests/interop/go/cmd/rolling`.
use std::{io::Write, path::Path, process::Command};

use anyhow::{Context, Result};

use super::{Load, heading};
use crate::cluster::{self, Member};

/// Value of `--only` that selects this check.
pub(super) const NAME: &str = "rolling";
/// Loopback address that no client dials from, so that none takes the ports of a server while it is down.
const IP: &str = "127.0.8.1";

/// Restarts each server in turn, and so a leader at least once, and reports the clients' verdict.
pub(super) fn check(clients: &Path, binary: &Path) -> Result<()> {
    heading("three servers restarted in turn under 100 clients");
    let folder = tempfile::tempdir()?;
    let mut members = cluster::start(binary, folder.path(), IP)?;
    let mut load = Load::of(Command::new(clients).args(members.iter().map(|member| &member.rpc)))?;
    load.wait_until_loaded()?;
    let mut input = load.child.stdin.take().context("the clients have no input")?;
    for member in &mut members {
        member.end("TERM")?;
        member.start()?;
        member.wait_caught_up()?;
        writeln!(input, "restarted")?;
        load.wait_until_loaded()?;
    }
    drop(input);
    load.judge().with_context(|| members.iter().map(Member::last_words).collect::<Vec<_>>().join("\n"))
}
