//! Calls to other servers: our router beside a pool in Go with the rules of Consul's agents (`tests/interop/go/cmd/pool`).
//!
//! Both programs take turns in every round, and call Go servers ([`Server::start_floor`]).

mod faults; // faults of a server, and the calls during them
mod relay; // a relay that can delay, swallow and reset what it passes on

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::samples::median;
use super::table::{Rows, number};
use crate::interop::go::Peers;
use crate::interop::servers::{self, Server, workspace_root};

/// Argument of `--only` for this part alone.
pub(super) const NAME: &str = "router";

/// Time before a program begins to measure, in seconds.
const WARMUP: u32 = 1;
/// Datacenters, and servers of each, for the router's memory.
const KNOWN: [&str; 2] = ["1000", "5"];

/// The two programs that call servers. They have the same arguments and print the same figures.
struct Callers {
    ours: PathBuf,
    go: PathBuf,
}

/// Lines that a program printed in all rounds.
#[derive(Default)]
struct Lines(Vec<Value>);

impl Lines {
    fn median(&self, key: &str) -> Option<f64> {
        median(self.0.iter().filter_map(|line| line[key].as_f64()).collect())
    }
}

/// Measures calls, faults, and the router's memory, and returns the tables.
///
/// # Errors
/// A program that does not build, or fails.
pub(super) fn run(peers: &Peers, rounds: usize, quick: bool) -> Result<String> {
    let callers = Callers { ours: servers::build_example("proconsul-router", "pool_load")?, go: peers.pool.clone() };
    let calls = calls(&callers, &peers.server, rounds, quick)?;
    let faults = faults::run(&callers, &peers.server, rounds, quick)?;
    Ok(format!("{calls}\n{faults}\n{}", memory()?))
}

/// Latency and CPU time of calls while all is well.
fn calls(callers: &Callers, server: &Path, rounds: usize, quick: bool) -> Result<Rows> {
    const FIGURES: [(&str, &str); 3] =
        [("p50, µs", "p50_us"), ("p99, µs", "p99_us"), ("CPU per call, µs", "cpu_us_per_call")];
    let mut rows = Rows::new(&["64 callers", "figure", "proconsul", "Go", "ratio"]);
    let servers = [(); 3].map(|()| Server::start_floor(server));
    let servers = servers.into_iter().collect::<Result<Vec<_>>>()?;
    for (title, count) in [("one server", 1), ("three servers", 3)] {
        let addresses: Vec<&str> = servers[..count].iter().map(Server::addr).collect();
        let (mut ours, mut go) = (Lines::default(), Lines::default());
        for round in 1..=rounds {
            for (lines, program) in [(&mut ours, &callers.ours), (&mut go, &callers.go)] {
                lines.0.push(result(start(program, 64, if quick { 1 } else { 4 }, &addresses)?)?);
            }
            eprintln!("64 callers, {title}: round {round} of {rounds}");
        }
        for (label, key) in FIGURES {
            let (ours, go) = (ours.median(key), go.median(key));
            let ratio = ours.zip(go).map(|(ours, go)| ours / go);
            rows.push(vec![title.to_owned(), label.to_owned(), number(ours), number(go), number(ratio)]);
        }
    }
    Ok(rows)
}

/// Memory of a router without connections.
fn memory() -> Result<Rows> {
    let program = servers::build_example("proconsul-router", "directory_memory")?;
    let out = Command::new(program).args(KNOWN).output().context("measuring the router's memory")?;
    let bytes: f64 = String::from_utf8_lossy(&out.stdout).trim().parse().context("the router's memory")?;
    let mut rows = Rows::new(&["by itself", "proconsul"]);
    rows.push(vec!["memory for 1,000 datacenters of 5 servers, KiB".to_owned(), number(Some(bytes / 1024.0))]);
    Ok(rows)
}

/// Starts a program that calls these servers for some seconds.
fn start(program: &Path, callers: u32, seconds: u32, servers: &[&str]) -> Result<Child> {
    Command::new(program)
        .args(["--callers", &callers.to_string()])
        .args(["--seconds", &seconds.to_string()])
        .args(["--warmup", &WARMUP.to_string()])
        .args(servers)
        .current_dir(workspace_root())
        .stdout(Stdio::piped())
        .spawn()
        .with_context(|| format!("starting {}", program.display()))
}

/// Waits for the end of a program, and returns its figures.
fn result(program: Child) -> Result<Value> {
    let out = program.wait_with_output()?;
    ensure!(out.status.success(), "a program that calls servers ended with {}", out.status);
    serde_json::from_slice(&out.stdout).context("reading the figures of a program that calls servers")
}
