//! `cargo xtask sim`: simulated clusters with faults, as many as wanted.
use anyhow::{Context, Result, bail};

use crate::run::{command, succeed};

/// Help text of `cargo xtask sim`.
const USAGE: &str = "\
cargo xtask sim [router|rpc|raft] [--seeds N] [--from N]

  router      calls go to 25 servers in 5 datacenters while these stop, freeze, or cannot be reached
  rpc         clients and servers of both RPC systems meet slow links, freezes, cuts, restarts, changing lists and elections;
              and their balancing of mixed traffic, and of bursts after idle times and scale-outs, is compared with round robin
  raft        3 or 5 servers replicate writes through crashes, bad disks, partitions and changes of servers
  --seeds N   number of runs (default 10000)
  --from N    seed of the first run (default 0)

Without a name all run. A run that breaks a promise prints its seed and what happened in it; for raft, SIM_LOG=debug adds the
servers' logs. `cargo test` makes a few hundred to 1000 runs of each.";

/// Number of runs without `--seeds`.
const SEEDS_DEFAULT: u64 = 10_000;
/// Number of runs between two reports of progress.
const SEEDS_AT_ONCE: u64 = 10_000;

/// Name, test binary, test and cargo profile of each simulation.
const SIMULATIONS: [(&str, &str, &str, &str); 3] = [
    ("router", "it", "simulation::calls_survive_faults", "test"),
    ("rpc", "it", "simulation::calls_keep_their_invariants", "test"),
    ("raft", "simulation", "clusters_survive_faults", "sim"),
];

#[derive(Debug, PartialEq, Eq)]
struct Options {
    only: Option<String>,
    seeds: u64,
    from: u64,
}

/// Runs the command with the arguments that follow `cargo xtask sim`.
///
/// # Errors
/// A run that breaks a promise, or arguments that are wrong.
pub(crate) fn run(args: &[String]) -> Result<()> {
    let Some(Options { only, seeds, from }) = Options::parse(args)? else {
        println!("{USAGE}");
        return Ok(());
    };
    for (name, binary, test, profile) in
        SIMULATIONS.into_iter().filter(|(name, ..)| only.as_ref().is_none_or(|only| only == name))
    {
        let package = format!("proconsul-{name}");
        let test = ["test", "--profile", profile, "-p", &package, "--test", binary, test, "--", "--nocapture"];
        for done in (0..seeds).step_by(SEEDS_AT_ONCE as usize) {
            let (mut simulation, runs) = (command("cargo", &test), SEEDS_AT_ONCE.min(seeds - done));
            succeed(simulation.env("SIM_SEEDS", runs.to_string()).env("SIM_FROM", (from + done).to_string()))?;
            println!("{name}: {} runs from seed {from} on kept every promise", done + runs);
        }
    }
    Ok(())
}

impl Options {
    /// Reads the arguments. `None`: help was asked for.
    fn parse(args: &[String]) -> Result<Option<Self>> {
        let mut options = Self { only: None, seeds: SEEDS_DEFAULT, from: 0 };
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            let mut number = || -> Result<u64> {
                let value = args.next().with_context(|| format!("{arg} needs a number"))?;
                value.parse().with_context(|| format!("{arg} {value}: no number"))
            };
            match arg.as_str() {
                "-h" | "--help" => return Ok(None),
                "--seeds" => options.seeds = number()?,
                "--from" => options.from = number()?,
                name if SIMULATIONS.iter().any(|(known, ..)| *known == name) => options.only = Some(name.to_owned()),
                other => bail!("{other}: no such argument\n\n{USAGE}"),
            }
        }
        Ok(Some(options))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_read() {
        let parse = |args: &[&str]| Options::parse(&args.iter().map(|arg| (*arg).to_owned()).collect::<Vec<_>>());
        assert_eq!(parse(&[]).expect("right"), Some(Options { only: None, seeds: SEEDS_DEFAULT, from: 0 }));
        assert_eq!(
            parse(&["raft", "--from", "7", "--seeds", "1"]).expect("right"),
            Some(Options { only: Some("raft".into()), seeds: 1, from: 7 })
        );
        assert_eq!(parse(&["--help"]).expect("right"), None);
        assert!(parse(&["--seeds"]).is_err() && parse(&["--seeds", "many"]).is_err() && parse(&["7"]).is_err());
    }
}
