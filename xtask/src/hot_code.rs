//! `cargo xtask hot-code`: the linker script that puts the functions of servers and agents side by side.
use std::{
    fs,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};

use crate::{
    interop::{
        go::Go,
        servers::{cargo, workspace_root},
    },
    run::succeed,
};

const USAGE: &str = "\
cargo xtask hot-code

Builds the release binary with its symbols, runs short benchmarks on it, and writes the functions that they reach to
crates/proconsul/hot-code.ld. Run it before a release. Needs Go, and Linux on x86-64.";

/// The benchmarks that `cmd/hotcode` runs.
const TRAINING: [&str; 5] = ["agentbench", "datacenter", "load", "proxybench", "realagents"];

/// Runs the command with the arguments that follow `cargo xtask hot-code`.
///
/// # Errors
/// A build or a benchmark that fails. The script is then left as it was.
pub(crate) fn run(args: &[String]) -> Result<()> {
    if !args.is_empty() {
        ensure!(matches!(args[0].as_str(), "-h" | "--help"), "{args:?}: no such arguments\n\n{USAGE}");
        println!("{USAGE}");
        return Ok(());
    }
    let go = Go::find()?.context("the benchmarks are Go programs, and Go is not installed")?;
    let (module, target) = (workspace_root().join("tests/interop/go"), workspace_root().join("target"));
    for name in TRAINING {
        go.build_program(&module, name)?;
    }
    let tracer = go.build_program(&module, "hotcode")?;

    let map = target.join("release/proconsul.map");
    let mut build = cargo();
    build.args(["rustc", "--release", "--package=proconsul", "--features=otlp", "--bin=proconsul", "--target-dir"]);
    build.arg(&target).args(["--", "-Cstrip=none"]).arg(format!("-Clink-arg=-Wl,-Map={}", map.display()));
    succeed(build.current_dir(workspace_root()))?;

    let mut train = Command::new(tracer);
    train.arg("-proconsul").arg(target.join("release/proconsul")).arg("-map").arg(map);
    train.arg("-programs").arg(module.join("bin")).current_dir(&module).stderr(Stdio::inherit());
    let trained = train.output().context("running hotcode")?;
    ensure!(trained.status.success(), "a benchmark has failed; its output is above");
    Ok(fs::write(workspace_root().join("crates/proconsul/hot-code.ld"), trained.stdout)?)
}
