//! `cargo xtask release-check`: the checks that only a release needs.
use anyhow::{Result, bail};

use crate::{licences, released};

const USAGE: &str = "\
cargo xtask release-check

Runs what `ci --full` leaves out because it needs more of the network or of git's history: `licences` with the security advisories, and
`released`. They need cargo-deny and cargo-semver-checks.";

/// Runs the command with the arguments that follow `cargo xtask release-check`.
///
/// # Errors
/// The first check that fails.
pub(crate) fn run(args: &[String]) -> Result<()> {
    match args.first().map(String::as_str) {
        None => [licences::run, released::run].iter().try_for_each(|check| check(&[])),
        Some("-h" | "--help") => {
            println!("{USAGE}");
            Ok(())
        }
        Some(other) => bail!("{other}: no such argument\n\n{USAGE}"),
    }
}
