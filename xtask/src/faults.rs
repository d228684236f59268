//! `cargo xtask faults`: fault tests of whole servers. The harness is the Python package in `tests/faults`, which has the table
//! of scenarios and the help text; this module starts it, and has the checks of the harness's own code.
use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};

use crate::{
    interop::servers::{Profile, build_proconsul, workspace_root},
    run::{command, succeed},
};

/// The harness, and the Go program that runs and judges the workload of its cluster scenarios.
const PACKAGE: &str = "tests/faults";
const GO_CLIENT: &str = "tests/faults/cluster/client";

/// The virtual environment into which `.ci/install` puts the linters.
const VENV: &str = "target/faults/venv";

/// Runs the command with the arguments that follow `cargo xtask faults`.
///
/// # Errors
/// Python is missing or too old, or one of the checks of `--check` fails.
pub(crate) fn run(args: &[String]) -> Result<()> {
    if args == ["--check"] {
        return check();
    }
    // The working directory stays the caller's, because the arguments may have relative paths.
    replace_process(python()?.args(["-m", "faults"]).args(args))
}

/// Lints the harness and runs its unit tests. Starts no server.
///
/// # Errors
/// A missing tool, or the first check that fails.
pub(crate) fn check() -> Result<()> {
    let root = workspace_root();
    let (package, client) = (root.join(PACKAGE), root.join(GO_CLIENT));
    let (ruff, mypy) = (linter("ruff")?, linter("mypy")?);
    succeed(Command::new(&ruff).arg("check").current_dir(&package))?;
    succeed(Command::new(&ruff).args(["format", "--check"]).current_dir(&package))?;
    succeed(Command::new(&mypy).current_dir(&package))?;
    succeed(python()?.args(["-m", "unittest", "discover", "-s", PACKAGE, "-t", "tests"]).current_dir(&root))?;

    lint_go(GO_CLIENT)?;
    succeed(Command::new("go").args(["test", "./..."]).current_dir(&client))
}

/// Runs the scenarios `kill` and `partition` on the debug binary, with 20 seconds of faults each.
///
/// # Errors
/// The machine lacks what they need, such as root, or a run has lost or misordered a write.
pub(crate) fn run_short_scenarios() -> Result<()> {
    ["kill", "partition"].into_iter().try_for_each(|scenario| run_on_debug_binary(&[scenario, "--seconds", "20"]))
}

/// Runs a scenario with its options, on the binary that `cargo test` has built.
///
/// # Errors
/// The machine lacks what the scenario needs, or one of its checks fails.
pub(crate) fn run_on_debug_binary(scenario: &[&str]) -> Result<()> {
    succeed(python()?.args(["-m", "faults"]).args(scenario).arg("--binary").arg(build_proconsul(Profile::Debug)?))
}

/// Runs gofmt and `go vet` on the Go module in a folder of the workspace.
///
/// # Errors
/// Go is missing, or one of the two has a complaint.
pub(crate) fn lint_go(module: &str) -> Result<()> {
    let gofmt = command("gofmt", &["-l", module]).output().context("gofmt cannot be started: install Go 1.27")?;
    ensure!(
        gofmt.status.success() && gofmt.stdout.is_empty(),
        "not formatted; run `gofmt -w {module}`:\n{}{}",
        String::from_utf8_lossy(&gofmt.stdout),
        String::from_utf8_lossy(&gofmt.stderr)
    );
    succeed(Command::new("go").args(["vet", "./..."]).current_dir(workspace_root().join(module)))
}

/// A Python that finds the package `faults`, and writes no bytecode into the checkout.
fn python() -> Result<Command> {
    ensure!(
        runs(Path::new("python3"), &["-c", "import sys; sys.exit(sys.version_info < (3, 15))"]),
        "the fault tests need `python3`, version 3.15 or newer"
    );
    let mut python = Command::new("python3");
    python.arg("-B").env("PYTHONPATH", workspace_root().join("tests"));
    Ok(python)
}

/// A linter of the virtual environment or, failing that, of the `PATH`.
fn linter(name: &str) -> Result<PathBuf> {
    let candidates = [workspace_root().join(VENV).join("bin").join(name), PathBuf::from(name)];
    candidates.into_iter().find(|program| runs(program, &["--version"])).with_context(|| {
        format!(
            "{name} is not installed. In the workspace's folder, run:\n  \
             python3 -m venv {VENV} && {VENV}/bin/pip install -r {PACKAGE}/requirements.txt"
        )
    })
}

fn runs(program: &Path, args: &[&str]) -> bool {
    Command::new(program).args(args).output().is_ok_and(|output| output.status.success())
}

/// Becomes the harness, so that it gets the caller's signals, and the caller gets its exit code after it has cleaned up.
#[cfg(target_os = "linux")]
fn replace_process(harness: &mut Command) -> Result<()> {
    Err(std::os::unix::process::CommandExt::exec(harness)).context("python3 cannot be started")
}

#[cfg(not(target_os = "linux"))]
fn replace_process(_harness: &mut Command) -> Result<()> {
    anyhow::bail!("the fault tests need Linux: they read /proc and create namespaces")
}
