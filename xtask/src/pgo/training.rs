//! The short benchmarks from which `cargo xtask dist --pgo` learns which code servers and agents run.
use std::{
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};

use crate::{
    interop::{go::Go, servers::workspace_root},
    run::succeed,
};

/// The benchmarks that `cmd/hotcode` runs.
const TRAINING: [&str; 5] = ["agentbench", "datacenter", "load", "proxybench", "realagents"];

/// The short benchmarks that show what servers and agents run.
pub(super) struct Training {
    module: PathBuf,
    hotcode: PathBuf,
}

impl Training {
    /// Builds the benchmarks.
    ///
    /// # Errors
    /// Go is missing, or a program does not build.
    pub(super) fn build() -> Result<Self> {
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
    pub(super) fn run(&self, binary: &Path, (variable, value): (&str, &Path)) -> Result<()> {
        succeed(self.command(binary).arg("-untraced").env(variable, value))
    }

    /// Runs the benchmarks on a binary that has its symbols, and returns the symbols of the functions that they reach, one on each line.
    ///
    /// # Errors
    /// A benchmark fails.
    pub(super) fn trace(&self, binary: &Path) -> Result<Vec<u8>> {
        let traced = self.command(binary).stderr(Stdio::inherit()).output().context("running hotcode")?;
        ensure!(traced.status.success(), "a benchmark has failed; its output is above");
        Ok(traced.stdout)
    }

    fn command(&self, binary: &Path) -> Command {
        let mut command = Command::new(&self.hotcode);
        command.arg("-proconsul").arg(binary).arg("-programs").arg(self.module.join("bin")).current_dir(&self.module);
        command
    }
}
