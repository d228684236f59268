//! Runs the parts of the report. Each is a Go program that starts the servers itself.
//!
//! Each program prints markdown, which goes straight to the standard output. The report is the source of `docs/performance.md`.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::{Options, machine};
use crate::interop::go::Go;
use crate::interop::servers::{Profile, build_proconsul, workspace_root};
use crate::run::succeed;

/// Value of `--only` that selects the datacenter, and the name of its program.
pub(super) const DATACENTER: &str = "datacenter";

/// Value of `--only` that counts in the datacenter instead of timing it.
pub(super) const COUNTS: &str = "counts";

/// Name of the part in which the agents are processes too. Like the datacenter, it is measured once.
const REAL_AGENTS: &str = "real-agents";

/// Time after which a part is stopped, so that the other parts still run. It is multiplied by the number of rounds. The
/// longest round is that of the proxies, in which each program spreads a root rotation over 30 s.
const ROUND_LIMIT: Duration = Duration::from_secs(200);

/// Time after which a datacenter is stopped.
const DATACENTER_LIMIT: Duration = Duration::from_secs(2 * 60 * 60);

/// Time that a program has to stop its servers and remove their data after SIGTERM.
const STOP_LIMIT: Duration = Duration::from_secs(10);

/// A section of the report.
pub(super) struct Part {
    /// Name for `--only`.
    name: &'static str,
    heading: &'static str,
    /// Folder in `tests/interop/go/cmd`.
    program: &'static str,
    /// Arguments before the binaries.
    args: &'static [&'static str],
}

const PARTS: &[Part] = &[
    Part { name: DATACENTER, heading: "A datacenter", program: DATACENTER, args: &[] },
    Part { name: REAL_AGENTS, heading: "A datacenter of real agents", program: "realagents", args: &[] },
    Part { name: "calls", heading: "Calls", program: "load", args: &["compare", "-only", "calls"] },
    Part { name: "catalog", heading: "A large catalog", program: "load", args: &["compare", "-only", "catalog"] },
    Part { name: "raft", heading: "Raft", program: "load", args: &["compare", "-only", "raft"] },
    Part { name: "http", heading: "HTTP, DNS and checks", program: "agentbench", args: &["-only", "server"] },
    Part { name: "client", heading: "A client agent", program: "agentbench", args: &["-only", "client"] },
    Part { name: "callers", heading: "Tracing, limits and the audit log", program: "load", args: &["callers"] },
    Part { name: "proxies", heading: "Proxies", program: "proxybench", args: &["-proxies", "500"] },
];

/// Returns the parts that a list of names with commas selects, in the order of the list, or all parts if there is no list.
pub(super) fn select(only: Option<&str>) -> Result<Vec<&'static Part>> {
    let Some(only) = only else { return Ok(PARTS.iter().collect()) };
    let names = PARTS.iter().map(|part| part.name).collect::<Vec<_>>().join(", ");
    let find = |name: &str| {
        let part = PARTS.iter().find(|part| part.name == name);
        part.with_context(|| format!("the report has no part {name:?}; its parts are {names}"))
    };
    only.split(',').map(find).collect()
}

/// Prints the head and then the parts. A part that fails does not stop the others.
///
/// # Errors
/// Names every part that did not build, failed, or ran out of time.
pub(super) fn run(go: &Go, parts: &[&Part], ours: &Path, options: &Options) -> Result<()> {
    // The programs run in the folder of their module.
    let ours = std::path::absolute(ours)?;
    let consul = options.consul.as_deref().map(std::path::absolute).transpose()?;
    println!("{}", head(&ours, consul.as_deref(), options.quick)?);

    // All programs are built first, so that no compiler runs between measurements.
    let programs: Vec<_> = parts.iter().map(|part| go.build_program(&module(), part.program)).collect();
    let mut failures = Vec::new();
    for (part, program) in parts.iter().zip(programs) {
        println!("## {}\n", part.heading);
        let started = Instant::now();
        let binaries = [("-proconsul", Some(&*ours)), ("-consul", consul.as_deref())];
        let outcome = program.and_then(|program| part.run(&program, binaries, options));
        eprintln!("{}: {:.0} s", part.name, started.elapsed().as_secs_f64());
        if let Err(error) = outcome {
            println!("**This part is incomplete:** {error:#}.\n");
            failures.push(format!("{}: {error:#}", part.name));
        }
    }
    ensure!(failures.is_empty(), "not everything could be measured:\n{}", failures.join("\n"));
    Ok(())
}

/// Prints the instructions, allocations and system calls of the datacenter's workloads, and keeps their profiles in `target/callgrind`.
///
/// # Errors
/// valgrind is missing, or a build or the run fails.
pub(super) fn count(go: &Go, options: &Options) -> Result<()> {
    let binary = options.server.clone().map_or_else(|| build_proconsul(Profile::Profiling), Ok)?;
    let mut command = Command::new(go.build_program(&module(), DATACENTER)?);
    command.arg("-proconsul").arg(std::path::absolute(binary)?);
    command.arg("-count").arg(workspace_root().join("target/callgrind"));
    succeed(command.args(options.units.map(|agents| format!("-agents={agents}"))))
}

fn module() -> PathBuf {
    workspace_root().join("tests/interop/go")
}

/// Describes the run: date, commit, versions and machine.
fn head(ours: &Path, consul: Option<&Path>, quick: bool) -> Result<String> {
    let version = |binary: &Path| {
        let line = machine::first_line(Command::new(binary).arg("--version"));
        line.with_context(|| format!("{} does not print its version", binary.display()))
    };
    let versions = [ours].into_iter().chain(consul).map(version).collect::<Result<Vec<_>>>()?.join(" and ");
    let system =
        machine::first_line(Command::new("uname").arg("-sr")).unwrap_or_else(|| std::env::consts::OS.to_owned());
    let memory = memory_gib().map(|gib| format!(", {gib:.0} GiB of memory")).unwrap_or_default();
    let warning = if quick { "\n**A quick run:** the loads are smaller than their names say.\n" } else { "" };
    Ok(format!(
        "Measured on {} at commit `{}`: {versions}.\nMachine: {}{memory}, {system}.\n{warning}",
        machine::date()?,
        machine::commit(),
        machine::machine(),
    ))
}

fn memory_gib() -> Option<f64> {
    let facts = std::fs::read_to_string("/proc/meminfo").ok()?;
    let total = facts.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    Some(total.split_whitespace().next()?.parse::<f64>().ok()? / f64::from(1 << 20))
}

impl Part {
    /// Runs the part's program. `binaries` has those that it measures, each with its flag.
    fn run(&self, program: &Path, binaries: [(&str, Option<&Path>); 2], options: &Options) -> Result<()> {
        let mut command = Command::new("sh");
        command.args(["-c", "ulimit -n $(ulimit -Hn); exec \"$0\" \"$@\""]).arg(program).args(self.args);
        command.current_dir(module()).stdin(Stdio::null());
        for (flag, binary) in binaries {
            command.args(binary.into_iter().flat_map(|binary| [Path::new(flag), binary]));
        }
        if options.quick {
            command.arg("-quick");
        }
        let limit = if self.name == DATACENTER {
            // Only the figures of a full report belong into the documentation.
            let bin = module().join("bin");
            let charts = if options.report && !options.quick { workspace_root().join("docs") } else { bin.clone() };
            command.arg("-chart").arg(charts.join("datacenter.svg")).arg("-json").arg(bin.join("datacenter.json"));
            command.args(options.units.iter().flat_map(|agents| ["-agents".to_owned(), agents.to_string()]));
            command.args(options.limit.iter().flat_map(|limit| ["-limit", limit]));
            DATACENTER_LIMIT
        } else if self.name == REAL_AGENTS {
            DATACENTER_LIMIT
        } else {
            command.args(["-rounds", &options.rounds.to_string()]);
            ROUND_LIMIT.saturating_mul(options.rounds.try_into()?)
        };

        let mut child = command.spawn().with_context(|| format!("starting {}", self.program))?;
        let Some(status) = wait(&mut child, limit)? else {
            Command::new("kill").args(["-TERM", &child.id().to_string()]).status()?;
            if wait(&mut child, STOP_LIMIT)?.is_none() {
                child.kill()?;
                child.wait()?;
            }
            bail!("{} was stopped after {limit:?}", self.program);
        };
        ensure!(status.success(), "{} failed with {status}", self.program);
        Ok(())
    }
}

/// Waits for a process to exit. Returns `None` if it still runs after `limit`.
fn wait(child: &mut Child, limit: Duration) -> Result<Option<ExitStatus>> {
    let end = Instant::now() + limit;
    loop {
        let status = child.try_wait()?;
        if status.is_some() || Instant::now() >= end {
            return Ok(status);
        }
        thread::sleep(Duration::from_millis(200));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_run_in_the_order_of_their_selection() {
        let names = |only| select(only).map(|parts| parts.iter().map(|part| part.name).collect::<Vec<_>>());
        assert_eq!(names(Some("raft,datacenter")).unwrap(), ["raft", "datacenter"]);
        assert_eq!(names(None).unwrap().len(), PARTS.len());
        assert!(names(Some("raft,rafts")).unwrap_err().to_string().contains("no part \"rafts\""));
    }
}
