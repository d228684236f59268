//! `cargo xtask ci`: the gate that every change must pass, and the full tier that a release needs. [`steps`] has the table.
mod failed_tests; // the reports of failed tests, for the end of the log
mod steps; // the steps, their tiers and their tools

use std::{
    collections::BTreeSet,
    env,
    io::{self, Seek},
    mem,
    path::Path,
    sync::{Mutex, PoisonError},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};

use self::steps::{How, STEPS, Step, Tier};
use crate::{
    interop::servers::workspace_root,
    metadata,
    run::{command, succeed},
};

/// Help text of `cargo xtask ci`, before the list of steps.
const USAGE: &str = "\
cargo xtask ci [--full] [--from STEP | --only STEP] [--no-install]

Installs the tools that the steps need, runs the steps in order, and says how long each took. The steps marked with * run beside the
others, at the lowest priority and in target/lints. A step that fails ends the run once the step beside it is finished.
The reports of failed tests are repeated at the end.

  --full         run the full tier too. Its step all-cases takes the place of the gate's step tests
  --no-install   use the tools that are on the PATH. Otherwise .ci/install puts missing ones into target/, or installs them by apt
";

const NO_INSTALL: &str = "--no-install";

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
    if args.iter().any(|arg| arg == "-h" || arg == "--help") {
        println!("{}", usage());
        return Ok(());
    }
    let selected = select(args)?;
    let (started, this_program) = (Instant::now(), env::current_exe()?);
    let tools = tools(&selected);
    if !tools.is_empty() && !args.iter().any(|arg| arg == NO_INSTALL) {
        // The script starts this program again, with the tools on its PATH.
        let mut install = command("bash", &[".ci/install"]);
        install.args(tools).arg("--").arg(&this_program).arg("ci").args(args).arg(NO_INSTALL);
        return succeed(install.env("CARGO_MANIFEST_DIR", workspace_root().join("xtask")));
    }
    let is_alone = selected.len() == 1;
    let (lints, steps): (Vec<_>, Vec<_>) = selected.into_iter().partition(|step| step.is_lint && !is_alone);
    let finished = side_by_side((&steps, &Step::run), (&lints, &|lint| lint.run_in_idle_time(&this_program)));
    println!("\n{}", summary(&finished, steps.len() + lints.len(), started.elapsed()));
    let failures = finished.iter().filter_map(|step| Some((step.name, step.result.as_ref().err()?)));
    let failures: Vec<_> = failures.map(|(name, error)| format!("step {name} failed: {error:#}")).collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// Returns the steps that the arguments select, in the order of the table.
fn select(args: &[String]) -> Result<Vec<&'static Step>> {
    let tier = if args.iter().any(|arg| arg == "--full") { Tier::Full } else { Tier::Gate };
    let others: Vec<_> = args.iter().map(String::as_str).filter(|arg| !["--full", NO_INSTALL].contains(arg)).collect();
    let first = match others[..] {
        [] => 0,
        ["--only", name] => return Ok(vec![&STEPS[position(name)?]]),
        ["--from", name] => position(name)?,
        _ => bail!("{others:?}: no such arguments\n\n{}", usage()),
    };
    let tier = tier.max(STEPS[first].tier);
    let in_tier = || STEPS[first..].iter().filter(|step| step.tier <= tier);
    Ok(in_tier().filter(|step| !in_tier().any(|other| other.replaces == Some(step.name))).collect())
}

/// Lists the tools of these steps, each once.
fn tools(steps: &[&Step]) -> BTreeSet<&'static str> {
    steps.iter().flat_map(|step| step.needs.split_whitespace()).collect()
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
    let line = |step: &Step| format!("{} {:<9} {}\n", if step.is_lint { '*' } else { ' ' }, step.name, step.what);
    let lines = |tier| STEPS.iter().filter(|step| step.tier == tier).map(line).collect::<String>();
    format!("{USAGE}\nThe gate:\n{}\nThe full tier:\n{}", lines(Tier::Gate), lines(Tier::Full).trim_end())
}

impl Step {
    fn run(&self) -> Result<()> {
        println!("\n==== {}: {}", self.name, self.what);
        match self.how {
            How::Ours(run) => run(),
            How::Command(variables) => {
                let (program, args) = self.words();
                ensure!(!program.is_empty(), "a step runs something");
                let run = if self.what.starts_with("cargo test ") { failed_tests::run_tests } else { succeed };
                run(command(program, &args).envs(variables.iter().copied()))
            }
        }
    }

    /// Runs the step in a process of `this_program` at the lowest priority, and prints its output in one piece if it fails. The end of
    /// the log thus stays with the other steps, and names a test that hangs.
    ///
    /// The step has a target folder of its own. Cargo locks that folder, so the tests would otherwise wait for the step.
    fn run_in_idle_time(&self, this_program: &Path) -> Result<()> {
        let mut log = tempfile::tempfile()?;
        let mut child = command("nice", &["-n", "19"]);
        child.arg(this_program).args(["ci", NO_INSTALL, "--only", self.name]);
        child.env("CARGO_TARGET_DIR", metadata::target_directory()?.join("lints"));
        let result = succeed(child.stdout(log.try_clone()?).stderr(log.try_clone()?));
        if result.is_err() {
            log.rewind()?;
            io::copy(&mut log, &mut io::stdout().lock())?;
        }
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
        let (first, second): (Vec<_>, Vec<_>) = STEPS.iter().partition(|step| !step.is_lint);
        let finished = side_by_side((&first, &fail), (&second, &fail));
        let mut errors: Vec<_> = finished.into_iter().map(|step| step.result.unwrap_err().to_string()).collect();
        errors.sort();
        assert_eq!(errors, ["clippy fails", "fmt fails"]);
        assert_eq!(side_by_side((&first, &|_| Ok(())), (&second, &|_| Ok(()))).len(), STEPS.len());
    }

    #[test]
    fn the_gate_leaves_out_the_steps_and_tools_of_the_full_tier() {
        let selected = |line: &str| select(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>()).unwrap();
        let has = |line: &str, name: &str| selected(line).iter().any(|step| step.name == name);
        assert!(has("", "tests") && has("", "clippy") && !has("", "oldest"));
        assert!(!tools(&selected("")).contains("oldest_rust") && tools(&selected("--full")).contains("oldest_rust"));
        assert!(has("--from seeds", "fuzz") && !has("--from tests", "fuzz") && !has("--from tests", "fmt"));
    }

    #[test]
    fn the_full_tier_leaves_out_only_the_quick_set_of_the_tests() {
        let full = select(&["--full".to_owned(), NO_INSTALL.to_owned()]).unwrap();
        let names = STEPS.iter().map(|step| step.name);
        assert_eq!(names.filter(|name| full.iter().all(|step| step.name != *name)).collect::<Vec<_>>(), ["tests"]);
        let command_of = |name| STEPS[position(name).unwrap()].what;
        assert_eq!(command_of("all-cases"), command_of("tests"));
    }

    #[test]
    fn the_script_installs_every_tool_that_a_step_needs() {
        let script = std::fs::read_to_string(workspace_root().join(".ci/install")).unwrap();
        for tool in tools(&Vec::from_iter(STEPS)) {
            assert!(script.contains(&format!("\ninstall_{tool}() {{")), "{tool}");
        }
    }

    #[test]
    fn a_step_that_does_not_exist_is_no_success() {
        assert!(main(&["--only".to_owned(), "nothing".to_owned()]).is_err());
        assert!(main(&["fmt".to_owned()]).is_err());
    }
}
