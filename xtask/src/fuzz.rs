//! `cargo xtask fuzz`: runs every fuzz target for a limited time, on its corpus, under libFuzzer.
//!
//! CI does not run this command. It runs the same targets without coverage guidance, in `tests/fuzzing/tests/it/mutations.rs`.
mod seeds; // the seed corpora, from the recordings

use std::{fs, process::Command};

use anyhow::{Context, Result, bail, ensure};

use crate::{
    interop::servers::workspace_root,
    run::{command, succeed},
};

/// Help text of `cargo xtask fuzz`.
const USAGE: &str = "\
cargo xtask fuzz [--seconds N] [--runs N] [--seed N] [--only TARGET] [--without-agent] [--if-available] [--seeds]

  --seconds N      how long each target runs at most (default 60)
  --runs N         how many inputs each target gets at most (default: as many as the time allows)
  --seed N         where chance begins: the same inputs in the same order (default: another each run)
  --only TARGET    this one alone
  --without-agent  leave out the targets of the HTTP API and the agent, which take long to build
  --if-available   without cargo-fuzz or a nightly toolchain, replay the corpora on this toolchain and say so
  --seeds          write the seed corpora in tests/fuzz/corpus from tests/golden anew, and run nothing

The target `structures` begins with every golden encoding as well as with its corpus.
Needs a nightly toolchain (rustup toolchain install nightly) and cargo-fuzz (cargo install cargo-fuzz). What a run finds
worth keeping goes to tests/fuzz/corpus-run, which is not committed; a crash is in tests/fuzz/artifacts, with the command that repeats it.";

/// Turns the address sanitizer off. The workspace has no unsafe code to check, and a sanitized build takes half as long again.
const SANITIZER: &str = "--sanitizer=none";

/// Targets that need the feature `agent`.
const AGENT_TARGETS: [&str; 6] =
    ["http_head", "http_body", "saved_registration", "response_head", "http2_paths", "outside_services"];

/// Default run time of a target, in seconds.
const SECONDS_DEFAULT: u32 = 60;

/// Runs the command with the arguments that follow `cargo xtask fuzz`.
///
/// # Errors
/// A target that crashes, or cargo-fuzz missing where `--if-available` was not given.
pub(crate) fn run(args: &[String]) -> Result<()> {
    let Some(options) = Options::parse(args)? else {
        println!("{USAGE}");
        return Ok(());
    };
    if options.seeds {
        return seeds::write();
    }
    let mut targets = targets()?;
    targets.retain(|name| options.only.as_ref().is_none_or(|only| only == name));
    targets.retain(|name| !(options.without_agent && AGENT_TARGETS.contains(&name.as_str())));
    let has_agent = targets.iter().any(|name| AGENT_TARGETS.contains(&name.as_str()));
    let build: &[&str] = if has_agent { &[SANITIZER, "--features=agent"] } else { &[SANITIZER] };
    ensure!(!targets.is_empty(), "no fuzz target has that name: see tests/fuzz/Cargo.toml");
    if let Some(missing) = missing_tool() {
        ensure!(options.if_available, "{missing}\n\n{USAGE}");
        println!("{missing}: no target is fuzzed, the corpora are replayed instead");
        return succeed(&mut command("cargo", &["test", "--workspace", "--test", "it", "every_target_holds"]));
    }
    succeed(&mut cargo_fuzz("build", build)).context("building the fuzz targets")?;
    for target in targets {
        println!("\n== {target}: {}", options.extent());
        let (found, corpus) = (format!("tests/fuzz/corpus-run/{target}"), format!("tests/fuzz/corpus/{target}"));
        fs::create_dir_all(workspace_root().join(&found))?;
        let time = format!("-max_total_time={}", options.seconds);
        let mut args = [build, &[&target, &found, &corpus]].concat();
        if target == seeds::STRUCTURES {
            args.push(seeds::structures()?);
        }
        let (runs, seed) = (format!("-runs={}", options.runs), format!("-seed={}", options.seed));
        args.extend(["--", &time, &runs, &seed, "-timeout=10", "-verbosity=0", "-print_final_stats=1"]);
        succeed(&mut cargo_fuzz("run", &args)).with_context(|| format!("fuzz target {target}"))?;
    }
    Ok(())
}

#[derive(Debug, PartialEq, Eq)]
struct Options {
    seconds: u32,
    /// Inputs for each target; -1 is no limit.
    runs: i64,
    /// 0 lets libFuzzer choose.
    seed: u32,
    only: Option<String>,
    without_agent: bool,
    if_available: bool,
    seeds: bool,
}

impl Options {
    /// `None` when help was asked for.
    fn parse(args: &[String]) -> Result<Option<Self>> {
        let mut options = Self {
            seconds: SECONDS_DEFAULT,
            runs: -1,
            seed: 0,
            only: None,
            without_agent: false,
            if_available: false,
            seeds: false,
        };
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            let mut value = || args.next().with_context(|| format!("{arg} needs a value"));
            match arg.as_str() {
                "--seconds" => options.seconds = value()?.parse().context("--seconds")?,
                "--runs" => options.runs = value()?.parse::<u32>().context("--runs")?.into(),
                "--seed" => options.seed = value()?.parse().context("--seed")?,
                "--only" => options.only = Some(value()?.clone()),
                "--without-agent" => options.without_agent = true,
                "--if-available" => options.if_available = true,
                "--seeds" => options.seeds = true,
                "-h" | "--help" => return Ok(None),
                other => bail!("{other}: no such argument\n\n{USAGE}"),
            }
        }
        Ok(Some(options))
    }

    /// The limits of a target's run, for people.
    fn extent(&self) -> String {
        match self.runs {
            ..0 => format!("{} s", self.seconds),
            runs => format!("{runs} inputs, at most {} s", self.seconds),
        }
    }
}

/// The names of the targets: the binaries of `tests/fuzz/Cargo.toml`.
fn targets() -> Result<Vec<String>> {
    let manifest =
        fs::read_to_string(workspace_root().join("tests/fuzz/Cargo.toml")).context("tests/fuzz/Cargo.toml")?;
    Ok(bins(&manifest))
}

fn bins(manifest: &str) -> Vec<String> {
    let sections = manifest.split("[[bin]]").skip(1);
    sections.filter_map(|section| Some(section.split("name = \"").nth(1)?.split('"').next()?.to_owned())).collect()
}

/// `cargo +nightly fuzz`. Uses rustup's `cargo` from the path, because `CARGO` names that of another toolchain.
fn cargo_fuzz(subcommand: &str, args: &[&str]) -> Command {
    let mut fuzz = Command::new("cargo");
    fuzz.args(["+nightly", "fuzz", subcommand, "--fuzz-dir", "tests/fuzz"]).args(args).current_dir(workspace_root());
    fuzz
}

/// Returns what this machine lacks for fuzzing, if anything.
fn missing_tool() -> Option<&'static str> {
    let works = |args: &[&str]| Command::new("cargo").args(args).output().is_ok_and(|out| out.status.success());
    if !works(&["+nightly", "--version"]) {
        Some("there is no nightly toolchain")
    } else if !works(&["+nightly", "fuzz", "--version"]) {
        Some("cargo-fuzz is not installed")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_targets_are_the_binaries_of_the_manifest() {
        let manifest = "[package]\nname = \"fuzz\"\n[[bin]]\nname = \"one\"\npath = \"x\"\n\n[[bin]]\nname = \"two\"\n";
        assert_eq!(bins(manifest), ["one", "two"]);
    }

    #[test]
    fn every_target_has_seeds() -> Result<()> {
        for target in targets()? {
            let dir = workspace_root().join("tests/fuzz/corpus").join(&target);
            let count = fs::read_dir(&dir).with_context(|| target.clone())?.count();
            assert!(count > 0, "{target}");
        }
        Ok(())
    }

    #[test]
    fn arguments_are_read() {
        let parse = |args: &[&str]| Options::parse(&args.iter().map(|arg| (*arg).to_owned()).collect::<Vec<_>>());
        let options = parse(&["--seconds", "5", "--only", "yamux"]).expect("right").expect("no help");
        assert_eq!((options.seconds, options.only.as_deref(), options.if_available), (5, Some("yamux"), false));
        assert_eq!(parse(&["--help"]).expect("right"), None);
        assert!(parse(&["--seconds"]).is_err());
        assert!(parse(&["--seconds", "soon"]).is_err());
        assert!(parse(&["--nonsense"]).is_err());
    }
}
