//! `cargo xtask ci`: all that the build machine checks. `.ci/run` installs what it needs and runs this.
use std::{
    env,
    io::{self, Seek},
    mem,
    path::Path,
    sync::{Mutex, PoisonError},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};

use crate::{
    dist, faults, interop, licences, metadata, platforms,
    run::{command, succeed},
    signatures, supported, tidy, ui,
};

/// Help text of `cargo xtask ci`, before the list of steps.
const USAGE: &str = "\
cargo xtask ci [--only STEP] [--from STEP]

Runs these steps in order, and says how long each took. The steps marked with * run beside the others, at the lowest priority
and in target/lints. A step that fails ends the run once the step beside it is finished.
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
    run("fmt-echo", "cargo fmt --manifest-path tests/echo/Cargo.toml --check"),
    run("workflow", "actionlint .github/workflows/ci.yml"),
    ours("tidy", "cargo xtask tidy", || tidy::run(&[])),
    ours("api", "cargo xtask signatures", || signatures::run(&[])),
    // The code of the fault harness and its unit tests.
    ours("faults", "cargo xtask faults --check", faults::check),
    ours("ui", "tsc --checkJs and eslint in crates/http/ui", ui::check),
    // Without the advisories: their database is on a git host, which a build machine may not reach.
    ours("licences", "cargo xtask licences --offline", || licences::run(&["--offline".to_owned()])),
    run("clippy", "cargo clippy --workspace --all-targets --locked -- -D warnings"),
    // Without default features the cores have no drivers, which alone may read a clock.
    Step {
        name: "cores",
        what: "cargo clippy --locked --no-default-features -p proconsul-mux -p proconsul-yamux -p proconsul-netrpc -p proconsul-gossip -p proconsul-msgpack -p proconsul-tls -p proconsul-stream -p proconsul-router -p proconsul-state -p proconsul-structs -p proconsul-bexpr -p proconsul-hcl -p proconsul-acl -p proconsul-hil -p proconsul-types -p xtask-pins -- -D warnings -D clippy::disallowed_methods",
        how: How::Command(&[("CLIPPY_CONF_DIR", "xtask/cores")]),
    },
    // The workspace turns on TLS and gRPC, so only this step lints the drivers without them.
    run("plain", "cargo clippy --locked -p proconsul-rpc -p xtask-pins -- -D warnings"),
    run("echo", "cargo clippy --locked --manifest-path tests/echo/Cargo.toml -- -D warnings"),
    ours("echo-go", "gofmt and go vet in tests/echo/go", || faults::lint_go("tests/echo/go")),
    ours("oldest", "cargo check with the oldest Rust, for the supported crates", supported::check_oldest),
    ours("docs", "cargo doc for the supported crates, and their links", supported::check_docs),
    ours("features", "cargo check for each feature of a supported crate alone", supported::check_features),
    ours("macos", "cargo check --target aarch64-apple-darwin, for the crates without C", platforms::check_macos),
    Step {
        name: "tests",
        what: "cargo test --workspace --locked --no-fail-fast",
        how: How::Command(&[("PROCONSUL_ALL_CASES", "1")]),
    },
    // `cargo test` simulates only a quick set of seeds.
    Step {
        name: "seeds",
        what: "cargo test --workspace --locked --quiet --test it --test simulation -- _survive_faults calls_keep_their_invariants",
        how: How::Command(&[("SIM_SEEDS", "1000")]),
    },
    ours("scenarios", "cargo xtask faults kill and partition, on the debug binary", faults::run_short_scenarios),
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

/// Steps that only compute. They use the processor time that the others leave idle, such as while a test waits for an election.
const LINTS: [&str; 9] = ["clippy", "cores", "plain", "echo", "echo-go", "oldest", "docs", "features", "macos"];

const fn run(name: &'static str, what: &'static str) -> Step {
    Step { name, what, how: How::Command(&[]) }
}

const fn ours(name: &'static str, what: &'static str, run: fn() -> Result<()>) -> Step {
    Step { name, what, how: How::Ours(run) }
}

/// A step that has run.
struct Finished {
    name: &'static str,
    took: Duration,
    result: Result<()>,
}

/// Runs the command with the arguments that follow `cargo xtask ci`.
///
/// # Errors
/// The steps that failed.
pub(crate) fn main(args: &[String]) -> Result<()> {
    let split = |steps: &'static [Step]| steps.iter().partition(|step| !LINTS.contains(&step.name));
    let (steps, lints): (Vec<_>, Vec<_>) = match args.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        [] => split(STEPS),
        ["--only", name] => (vec![&STEPS[position(name)?]], Vec::new()),
        ["--from", name] => split(&STEPS[position(name)?..]),
        ["-h" | "--help"] => {
            println!("{}", usage());
            return Ok(());
        }
        other => bail!("{other:?}: no such arguments\n\n{}", usage()),
    };
    let (started, this_program) = (Instant::now(), env::current_exe()?);
    let finished = side_by_side((&steps, &Step::run), (&lints, &|lint| lint.run_in_idle_time(&this_program)));
    println!("\n{}", summary(&finished, steps.len() + lints.len(), started.elapsed()));
    let failures = finished.iter().filter_map(|step| Some((step.name, step.result.as_ref().err()?)));
    let failures: Vec<_> = failures.map(|(name, error)| format!("step {name} failed: {error:#}")).collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// Steps, and the function that runs one of them.
type Lane<'a> = (&'a [&'static Step], &'a (dyn Fn(&Step) -> Result<()> + Sync));

/// Runs two lanes at the same time, each in its order. After a failure, neither lane starts another step.
fn side_by_side(first: Lane<'_>, second: Lane<'_>) -> Vec<Finished> {
    let finished = Mutex::new(Vec::<Finished>::new());
    let lock = || finished.lock().unwrap_or_else(PoisonError::into_inner);
    let run_lane = |(steps, run): Lane<'_>| {
        for step in steps.iter().take_while(|_| lock().iter().all(|step| step.result.is_ok())) {
            let started = Instant::now();
            let result = run(step);
            lock().push(Finished { name: step.name, took: started.elapsed(), result });
        }
    };
    thread::scope(|scope| {
        scope.spawn(|| run_lane(second));
        run_lane(first);
    });
    mem::take(&mut lock())
}

fn position(name: &str) -> Result<usize> {
    STEPS.iter().position(|step| step.name == name).with_context(|| format!("no step {name:?}\n\n{}", usage()))
}

fn usage() -> String {
    let mark = |step: &Step| if LINTS.contains(&step.name) { '*' } else { ' ' };
    let steps: Vec<String> =
        STEPS.iter().map(|step| format!("{} {:<9} {}", mark(step), step.name, step.what)).collect();
    format!("{USAGE}\n{}", steps.join("\n"))
}

impl Step {
    fn run(&self) -> Result<()> {
        println!("\n==== {}: {}", self.name, self.what);
        match self.how {
            How::Ours(run) => run(),
            How::Command(variables) => {
                let (program, args) = self.words();
                ensure!(!program.is_empty(), "a step runs something");
                succeed(command(program, &args).envs(variables.iter().copied()))
            }
        }
    }

    /// Runs the step in a process of `this_program` at the lowest priority, and prints its output in one piece afterwards.
    ///
    /// The step has a target folder of its own. Cargo locks that folder, so the tests would otherwise wait for the step.
    fn run_in_idle_time(&self, this_program: &Path) -> Result<()> {
        let mut log = tempfile::tempfile()?;
        let mut child = command("nice", &["-n", "19"]);
        child.arg(this_program).args(["ci", "--only", self.name]);
        child.env("CARGO_TARGET_DIR", metadata::target_directory()?.join("lints"));
        let result = succeed(child.stdout(log.try_clone()?).stderr(log.try_clone()?));
        log.rewind()?;
        io::copy(&mut log, &mut io::stdout().lock())?;
        result.with_context(|| format!("its output is above, and `cargo xtask ci --only {}` repeats it", self.name))
    }

    fn words(&self) -> (&'static str, Vec<&'static str>) {
        let mut words = self.what.split(' ');
        (words.next().unwrap_or_default(), words.collect())
    }
}

/// One line for each step that ran, and one for the whole run, which is shorter than its steps together.
fn summary(finished: &[Finished], steps: usize, total: Duration) -> String {
    let mut text = String::from("==== summary\n");
    for Finished { name, took, result } in finished {
        text += &format!("{name:<9} {:>7.1} s  {}\n", took.as_secs_f64(), if result.is_ok() { "ok" } else { "FAILED" });
    }
    text += &format!("{:<9} {:>7.1} s  {} of {steps} steps ran", "total", total.as_secs_f64(), finished.len());
    text
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use anyhow::anyhow;

    use super::*;

    #[test]
    fn a_summary_tells_what_failed_and_what_did_not_run() {
        let finished = [
            Finished { name: "fmt", took: Duration::from_millis(1500), result: Ok(()) },
            Finished { name: "tests", took: Duration::from_secs(60), result: Err(anyhow!("a test failed")) },
        ];
        assert_eq!(
            summary(&finished, 5, Duration::from_millis(61_500)),
            "==== summary\nfmt           1.5 s  ok\ntests        60.0 s  FAILED\ntotal        61.5 s  2 of 5 steps ran"
        );
    }

    #[test]
    fn lanes_run_at_the_same_time_and_a_failure_in_either_is_kept() {
        let both_running = Barrier::new(2);
        let fail = |step: &Step| {
            both_running.wait();
            bail!("{} fails", step.name)
        };
        let (first, second): (Vec<_>, Vec<_>) = STEPS.iter().partition(|step| !LINTS.contains(&step.name));
        let finished = side_by_side((&first, &fail), (&second, &fail));
        let mut errors: Vec<_> = finished.into_iter().map(|step| step.result.unwrap_err().to_string()).collect();
        errors.sort();
        assert_eq!(errors, ["clippy fails", "fmt fails"]);
        assert_eq!(side_by_side((&first, &|_| Ok(())), (&second, &|_| Ok(()))).len(), STEPS.len());
    }

    #[test]
    fn a_step_that_does_not_exist_is_no_success() {
        assert!(main(&["--only".to_owned(), "nothing".to_owned()]).is_err());
        assert!(main(&["fmt".to_owned()]).is_err());
    }
}
