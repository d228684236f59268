//! `cargo xtask bench`: measures whole servers beside Consul. `docs/develop/benchmarks.md` describes the loads.

mod machine; // the facts at the head of a report
mod report; // the parts of the report, for docs/performance.md

use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};

use crate::interop::go::Go;
use crate::interop::servers::{self, Profile};

/// Help text of `cargo xtask bench`.
const USAGE: &str = "\
cargo xtask bench --report --consul PATH [--only PART,PART] [--quick] [--rounds N] [--units N] [--limit TIME] [--server PATH]
cargo xtask bench --only datacenter|counts [--quick] [--units N] [--server PATH]

  --report         the figures of docs/performance.md, and its chart docs/datacenter.svg. --only selects among the parts
                   datacenter, real-agents, calls, catalog, raft, http, client, callers and proxies
  --only NAME      without --report, `datacenter` runs three durable servers with TLS and ACLs under simulated agents, and
                   `counts` counts their instructions, allocations and system calls by crate, under valgrind
  --quick          shorter and smaller loads, to see that they work
  --rounds N       rounds of each load, 3 or more (default 3); the tables show medians
  --units N        the number of simulated agents
  --limit TIME     the datacenter skips phases to keep each size to about this time, such as 8m
  --server PATH    run this server binary, do not build one
  --consul PATH    also measure this Consul

The tables go to the standard output, progress to the standard error.";

/// Fewest rounds of a load. The median of fewer is no better than a single figure.
const ROUNDS_MIN: usize = 3;

/// Runs the command with the arguments that follow `cargo xtask bench`.
///
/// # Errors
/// A wrong argument, Go missing, a build that fails, or a part that could not be measured.
pub(crate) fn run(args: &[String]) -> Result<()> {
    let Some(options) = Options::parse(args)? else {
        println!("{USAGE}");
        return Ok(());
    };
    let go = Go::find()?.context("the benchmarks are Go programs, and Go is not installed")?;
    let only = options.only.as_deref();
    if options.report || only == Some(report::DATACENTER) {
        return report::run(&go, &report::select(only)?, &options.proconsul()?, &options);
    }
    ensure!(only == Some(report::COUNTS), "choose --report, --only datacenter or --only counts\n\n{USAGE}");
    report::count(&go, &options)
}

struct Options {
    report: bool,
    quick: bool,
    rounds: usize,
    only: Option<String>,
    units: Option<u32>,
    /// Time for each size of the datacenter, in Go's notation.
    limit: Option<String>,
    server: Option<PathBuf>,
    consul: Option<PathBuf>,
}

impl Options {
    /// `None` when help was asked for.
    fn parse(args: &[String]) -> Result<Option<Self>> {
        let mut options = Self {
            report: false,
            quick: false,
            rounds: ROUNDS_MIN,
            only: None,
            units: None,
            limit: None,
            server: None,
            consul: None,
        };
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            let mut value = || args.next().with_context(|| format!("{arg} needs a value"));
            match arg.as_str() {
                "--report" => options.report = true,
                "--quick" => options.quick = true,
                "--rounds" => options.rounds = value()?.parse().context("--rounds")?,
                "--only" => options.only = Some(value()?.clone()),
                "--units" => options.units = Some(value()?.parse().context("--units")?),
                "--limit" => options.limit = Some(value()?.clone()),
                "--server" => options.server = Some(value()?.into()),
                "--consul" => options.consul = Some(value()?.into()),
                "-h" | "--help" => return Ok(None),
                other => bail!("{other}: no such argument\n\n{USAGE}"),
            }
        }
        ensure!(options.rounds >= ROUNDS_MIN, "--rounds is at least {ROUNDS_MIN}");
        ensure!(!options.report || options.consul.is_some(), "--report needs --consul");
        Ok(Some(options))
    }

    /// Returns the binary of `--server`, or builds one.
    fn proconsul(&self) -> Result<PathBuf> {
        self.server.clone().map_or_else(|| servers::build_proconsul(Profile::Release), Ok)
    }
}
