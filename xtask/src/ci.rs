//! `cargo xtask ci`: all that the build machine checks. `.ci/run` installs what it needs and runs this.
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::{
    dist, faults, interop, licences, package,
    run::{command, succeed},
    tidy, ui,
};

/// Help text of `cargo xtask ci`, before the list of steps.
const USAGE: &str = "\
cargo xtask ci [--only STEP] [--from STEP]

Runs these steps in order, stops at the first that fails, and says how long each took:
";

/// A step: its name, its command line as a person would type it, and the way it is run.
struct Step {
    name: &'static str,
    what: &'static str,
    how: How,
}

enum How {
    /// Runs the command line in `what` with these environment variables.
    Command(&'static [(&'static str, &'static str)]),
    /// Calls a command of this program directly, without a new process.
    Ours(fn() -> Result<()>),
}

const STEPS: &[Step] = &[
    run("fmt", "cargo fmt --all --check"),
    run("fmt-fuzz", "cargo fmt --manifest-path fuzz/Cargo.toml --check"),
    ours("tidy", "cargo xtask tidy", || tidy::run(&[])),
    // The code of the fault harness and its unit tests. The scenarios take minutes each, and some need root.
    ours("faults", "cargo xtask faults --check", faults::check),
    ours("ui", "tsc --checkJs and eslint in crates/http/ui", ui::check),
    // Without the advisories: their database is on a git host, which a build machine may not reach.
    ours("licences", "cargo xtask licences --offline", || licences::run(&["--offline".to_owned()])),
    run("clippy", "cargo clippy --workspace --all-targets --locked -- -D warnings"),
    // Without default features the cores have no drivers, which alone may read a clock.
    Step {
        name: "cores",
        what: "cargo clippy --locked --no-default-features -p proconsul-mux -p proconsul-yamux -p proconsul-netrpc -p proconsul-gossip -p proconsul-msgpack -p proconsul-tls -p proconsul-stream -p proconsul-router -p proconsul-state -p proconsul-structs -p proconsul-bexpr -p proconsul-hcl -p proconsul-acl -p proconsul-hil -p proconsul-types -- -D warnings -D clippy::disallowed_methods",
        how: How::Command(&[("CLIPPY_CONF_DIR", "xtask/cores")]),
    },
    // This also builds the documentation.
    ours("package", "cargo xtask package", || package::run(&[])),
    run("tests", "cargo test --workspace --locked"),
    ours("dist", "shellcheck, and a Debian package of the debug binary", dist::check),
    ours("interop", "cargo xtask interop --require-go", || interop::run(&["--require-go".to_owned()])),
    // A fixed seed and number of inputs, so that the result depends neither on chance nor on the machine's speed.
    // The targets run in the binary that the step `tests` has built, as an instrumented build for libFuzzer takes many minutes.
    Step {
        name: "fuzz",
        what: "cargo test --workspace --locked --quiet --test it -- --nocapture every_target_holds_over_mutations",
        how: How::Command(&[("PROCONSUL_FUZZ_RUNS", "5000"), ("PROCONSUL_SEED", "1")]),
    },
];

const fn run(name: &'static str, what: &'static str) -> Step {
    Step { name, what, how: How::Command(&[]) }
}

const fn ours(name: &'static str, what: &'static str, run: fn() -> Result<()>) -> Step {
    Step { name, what, how: How::Ours(run) }
}

/// Runs the command with the arguments that follow `cargo xtask ci`.
///
/// # Errors
/// The first step that fails.
pub(crate) fn main(args: &[String]) -> Result<()> {
    let steps = match args.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        [] => STEPS,
        ["--only", name] => {
            let at = position(name)?;
            &STEPS[at..=at]
        }
        ["--from", name] => &STEPS[position(name)?..],
        ["-h" | "--help"] => {
            println!("{}", usage());
            return Ok(());
        }
        other => bail!("{other:?}: no such arguments\n\n{}", usage()),
    };
    let (mut done, mut failure) = (Vec::new(), None);
    for step in steps {
        println!("\n==== {}: {}", step.name, step.what);
        let started = Instant::now();
        let result = step.run();
        done.push((step.name, started.elapsed(), result.is_ok()));
        if let Err(error) = result {
            failure = Some(error.context(format!("step {} failed", step.name)));
            break;
        }
    }
    println!("\n{}", summary(&done, steps.len()));
    failure.map_or(Ok(()), Err)
}

fn position(name: &str) -> Result<usize> {
    STEPS.iter().position(|step| step.name == name).with_context(|| format!("no step {name:?}\n\n{}", usage()))
}

fn usage() -> String {
    let steps: Vec<String> = STEPS.iter().map(|step| format!("  {:<9} {}", step.name, step.what)).collect();
    format!("{USAGE}\n{}", steps.join("\n"))
}

impl Step {
    fn run(&self) -> Result<()> {
        match self.how {
            How::Ours(run) => run(),
            How::Command(variables) => {
                let (program, args) = self.words();
                ensure!(!program.is_empty(), "a step runs something");
                succeed(command(program, &args).envs(variables.iter().copied()))
            }
        }
    }

    fn words(&self) -> (&'static str, Vec<&'static str>) {
        let mut words = self.what.split(' ');
        (words.next().unwrap_or_default(), words.collect())
    }
}

/// One line for each step that ran, and how many did not.
fn summary(done: &[(&str, Duration, bool)], steps: usize) -> String {
    let mut text = String::from("==== summary\n");
    for (name, took, ok) in done {
        text += &format!("{name:<9} {:>7.1} s  {}\n", took.as_secs_f64(), if *ok { "ok" } else { "FAILED" });
    }
    let total: Duration = done.iter().map(|(_, took, _)| *took).sum();
    text += &format!("{:<9} {:>7.1} s  {} of {steps} steps ran", "total", total.as_secs_f64(), done.len());
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_tells_what_failed_and_what_did_not_run() {
        let text = summary(&[("fmt", Duration::from_millis(1500), true), ("tests", Duration::from_secs(60), false)], 5);
        assert_eq!(
            text,
            "==== summary\nfmt           1.5 s  ok\ntests        60.0 s  FAILED\ntotal        61.5 s  2 of 5 steps ran"
        );
    }

    #[test]
    fn a_step_that_does_not_exist_is_no_success() {
        assert!(main(&["--only".to_owned(), "nothing".to_owned()]).is_err());
        assert!(main(&["fmt".to_owned()]).is_err());
    }
}
