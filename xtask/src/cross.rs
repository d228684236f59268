//! `cargo xtask test`: the tests that need more than one crate.
use anyhow::Result;

use crate::run::{command, succeed};

/// Help text of `cargo xtask test`.
const USAGE: &str = "\
cargo xtask test [ARGUMENTS OF cargo test]

Runs the tests of proconsul (the binary, also against recorded behaviour), of proconsul-tests (misbehaving peers) and of
proconsul-fuzzing (the fuzz targets over their corpora). `cargo test --workspace` runs them too.";

/// Packages whose tests cover several crates at once.
const PACKAGES: &[&str] = &["proconsul", "proconsul-tests", "proconsul-fuzzing"];

/// Runs the command with the arguments that follow `cargo xtask test`.
///
/// # Errors
/// A test that fails.
pub(crate) fn run(args: &[String]) -> Result<()> {
    if args.iter().any(|arg| matches!(arg.as_str(), "-h" | "--help")) {
        println!("{USAGE}");
        return Ok(());
    }
    let mut test = command("cargo", &["test"]);
    for package in PACKAGES {
        test.args(["-p", package]);
    }
    succeed(test.args(args))
}
