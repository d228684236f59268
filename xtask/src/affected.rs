//! `cargo xtask affected`: runs the tests that a change can reach, from the build that `cargo test --workspace` makes.
//!
//! `cargo test -p` would give the dependencies other features, and compile many of them again. cargo-nextest avoids that, but starts no
//! test before the last executable is linked. Here each executable starts as soon as it is built, so the edited crate reports first.
mod reach; // from changed files to packages

use std::{
    collections::BTreeSet,
    io::{BufRead, BufReader},
    path::PathBuf,
    process::{Command, Stdio},
    sync::{Mutex, PoisonError, mpsc},
    thread,
    time::Instant,
};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use crate::{
    metadata::{self, Package},
    run::{command, succeed},
};

/// Help text of `cargo xtask affected`.
const USAGE: &str = "\
cargo xtask affected [--since COMMIT] [--list] [FILTER]

Runs the tests and doctests of the packages that the changed files can reach, from the build of `cargo test --workspace`.

  --since COMMIT   the commit to compare the working tree with (default: HEAD, or its parent if nothing is uncommitted)
  --list           print the packages, and run nothing
  FILTER           run only the tests whose names contain this text";

/// Test executables that run at a time. Each has several threads, and most of them wait.
const EXECUTABLES_AT_ONCE: usize = 3;

/// A test executable that cargo has built.
struct Executable {
    /// Package and target, for the report.
    name: String,
    path: PathBuf,
    package_dir: PathBuf,
}

/// Runs the command with the arguments that follow `cargo xtask affected`.
///
/// # Errors
/// The commit is unknown, the workspace does not compile, or a test fails.
pub(crate) fn run(args: &[String]) -> Result<()> {
    let (mut since, mut filter, mut only_lists) = (None, None, false);
    let mut args = args.iter().map(String::as_str);
    while let Some(arg) = args.next() {
        match arg {
            "-h" | "--help" => {
                println!("{USAGE}");
                return Ok(());
            }
            "--since" => since = Some(args.next().with_context(|| format!("--since needs a commit\n\n{USAGE}"))?),
            "--list" => only_lists = true,
            name if !name.starts_with('-') && filter.is_none() => filter = Some(name),
            other => bail!("{other}: no such argument\n\n{USAGE}"),
        }
    }
    let members = metadata::members()?;
    let reached = reach::packages(&members, &reach::changed_files(since)?)?;
    println!("the change reaches {} of {} packages", reached.len(), members.len());
    reached.iter().for_each(|name| println!("  {name}"));
    if only_lists || reached.is_empty() {
        return Ok(());
    }
    let failed = run_executables(&members, &reached, filter)?;
    let doctests = run_doctests(&members, &reached, filter);
    ensure!(failed.is_empty(), "tests have failed in {}", failed.join(", "));
    doctests
}

/// Builds all tests, and meanwhile runs the reached packages' tests. Returns the executables that have failed.
fn run_executables(members: &[Package], reached: &BTreeSet<String>, filter: Option<&str>) -> Result<Vec<String>> {
    let began = Instant::now();
    // The compiler yields to the tests, some of which have deadlines.
    let mut build = command("nice", &["cargo", "test", "--workspace", "--no-run", "--quiet"]);
    let mut build = build.arg("--message-format=json-render-diagnostics").stdout(Stdio::piped()).spawn()?;
    let messages = BufReader::new(build.stdout.take().context("cargo has no output")?);
    let (queue, built) = mpsc::channel::<Executable>();
    let built = Mutex::new(built);
    let next = || built.lock().unwrap_or_else(PoisonError::into_inner).recv().ok();
    let failed = thread::scope(|scope| {
        let work = || std::iter::from_fn(next).filter_map(|test| test.failure(filter, began)).collect::<Vec<_>>();
        let workers: Vec<_> = (0..EXECUTABLES_AT_ONCE).map(|_| scope.spawn(work)).collect();
        let messages = messages.lines().map_while(Result::ok).filter_map(|line| serde_json::from_str(&line).ok());
        // A package's tests may start its binaries and examples, which are only certain to exist at the end of the build.
        let mut later = Vec::new();
        for (package, test) in messages.filter_map(|message| Executable::of(&message, members)) {
            if !reached.contains(&package.name) {
            } else if reach::starts_the_binary(package) || package.targets.iter().any(|target| target.kind == "bin") {
                later.push(test);
            } else {
                _ = queue.send(test);
            }
        }
        later.into_iter().for_each(|test| _ = queue.send(test));
        drop(queue);
        workers.into_iter().flat_map(|worker| worker.join().expect("a worker does not panic")).collect()
    });
    ensure!(build.wait()?.success(), "the workspace does not compile");
    Ok(failed)
}

/// Cargo cannot build doctests without running them, so the libraries that the change does not reach are left out by name.
fn run_doctests(members: &[Package], reached: &BTreeSet<String>, filter: Option<&str>) -> Result<()> {
    let with_doctests = members.iter().filter(|package| package.targets.iter().any(|target| target.doctest));
    let (kept, left_out): (Vec<_>, Vec<_>) = with_doctests.partition(|package| reached.contains(&package.name));
    if kept.is_empty() {
        return Ok(());
    }
    let mut test = command("cargo", &["test", "--workspace", "--doc", "--quiet", "--no-fail-fast"]);
    test.args(left_out.iter().map(|package| format!("--exclude={}", package.name))).args(filter);
    succeed(&mut test).context("doctests have failed")
}

impl Executable {
    /// Reads a message of cargo. `None`: it is about something other than a test executable of the workspace.
    fn of<'m>(message: &Value, members: &'m [Package]) -> Option<(&'m Package, Self)> {
        let path = message["executable"].as_str().filter(|_| message["profile"]["test"] == true)?;
        let manifest = PathBuf::from(message["manifest_path"].as_str()?);
        let package = members.iter().find(|package| Some(&*package.dir) == manifest.parent())?;
        let name = format!("{} ({})", package.name, message["target"]["name"].as_str()?);
        Some((package, Self { name, path: path.into(), package_dir: package.dir.clone() }))
    }

    /// Runs the tests as cargo would, and prints one line, or after a failure their whole output. Returns the name if they have failed.
    fn failure(self, filter: Option<&str>, began: Instant) -> Option<String> {
        let mut tests = Command::new(&self.path);
        tests.arg("--quiet").args(filter).current_dir(&self.package_dir).env("CARGO_MANIFEST_DIR", &self.package_dir);
        let (is_passed, text) = match tests.output() {
            Ok(output) => {
                let text = [output.stderr, output.stdout].concat();
                (output.status.success(), String::from_utf8_lossy(&text).into_owned())
            }
            Err(error) => (false, error.to_string()),
        };
        let result = text.lines().rfind(|line| line.starts_with("test result:")).filter(|_| is_passed);
        println!("{:>4} s  {}: {}", began.elapsed().as_secs(), self.name, result.unwrap_or(&text));
        (!is_passed).then_some(self.name)
    }
}
