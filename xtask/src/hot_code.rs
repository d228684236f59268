//! `cargo xtask hot-code`: the linker script that puts the functions of servers and agents side by side.
use std::{
    fs,
    path::{Path, PathBuf},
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
    let training = Training::build()?;
    let target = workspace_root().join("target");
    let map = target.join("release/proconsul.map");
    let mut build = cargo();
    build.args(["rustc", "--release", "--package=proconsul", "--features=otlp", "--bin=proconsul", "--target-dir"]);
    build.arg(&target).args(["--", "-Cstrip=none"]).arg(format!("-Clink-arg=-Wl,-Map={}", map.display()));
    succeed(build.current_dir(workspace_root()))?;
    let script = training.trace(&target.join("release/proconsul"), Some(&map))?;
    Ok(fs::write(workspace_root().join("crates/proconsul/hot-code.ld"), script)?)
}

/// The short benchmarks that show what servers and agents run.
pub(crate) struct Training {
    module: PathBuf,
    hotcode: PathBuf,
}

impl Training {
    /// Builds the benchmarks.
    ///
    /// # Errors
    /// Go is missing, or a program does not build.
    pub(crate) fn build() -> Result<Self> {
        let go = Go::find()?.context("the benchmarks are Go programs, and Go is not installed")?;
        let module = workspace_root().join("tests/interop/go");
        for name in TRAINING {
            go.build_program(&module, name)?;
        }
        Ok(Self { hotcode: go.build_program(&module, "hotcode")?, module })
    }

    /// Runs the benchmarks on a binary, with one more variable in its environment.
    ///
    /// # Errors
    /// A benchmark fails.
    pub(crate) fn run(&self, binary: &Path, (variable, value): (&str, &Path)) -> Result<()> {
        succeed(self.command(binary).arg("-untraced").env(variable, value))
    }

    /// Runs the benchmarks on a binary that has its symbols, and returns the order of the functions that they reach. With LLD's `map` of the
    /// binary it is a linker script that also fits later builds. Without one it is a list of this build's symbols.
    ///
    /// # Errors
    /// A benchmark fails.
    pub(crate) fn trace(&self, binary: &Path, map: Option<&Path>) -> Result<Vec<u8>> {
        let mut command = self.command(binary);
        command.args(map.into_iter().flat_map(|map| [Path::new("-map"), map]));
        let traced = command.stderr(Stdio::inherit()).output().context("running hotcode")?;
        ensure!(traced.status.success(), "a benchmark has failed; its output is above");
        Ok(traced.stdout)
    }

    fn command(&self, binary: &Path) -> Command {
        let mut command = Command::new(&self.hotcode);
        command.arg("-proconsul").arg(binary).arg("-programs").arg(self.module.join("bin")).current_dir(&self.module);
        command
    }
}
