//! `cargo xtask bench`: compares our server with a minimal Go server on HashiCorp's modules (the floor), as a markdown table.
//!
//! Both get the same loads from the same generator (`tests/interop/go/cmd/load`). They alternate in every round, so that
//! other work on the machine affects both. Ratios carry over to other machines; absolute figures do not.
//!
//! `--report` compares whole servers with Consul instead. `docs/develop/benchmarks.md` describes all benchmarks.

mod acl; // the cost of ACLs
mod loads; // the loads and their figures
mod report; // whole servers beside Consul, for docs/performance.md
mod router; // calls to other servers, beside Go's
mod samples; // figures of all rounds, and their medians
mod table; // markdown tables

use std::cell::OnceCell;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde_json::Value;

use crate::interop::go::{Go, Peers};
use crate::interop::raft;
use crate::interop::servers::{self, Ports, Profile, Server, workspace_root};
use loads::{LOADS, Load, Port};
use samples::{Samples, Side};

/// Help text of `cargo xtask bench`.
const USAGE: &str = "\
cargo xtask bench [--quick] [--rounds N] [--only TEXT] [--units N] [--server PATH] [--consul PATH]
                  [--against H:P --against-pid N [--against-port plain|tls|mtls|grpc]]...
cargo xtask bench --report --consul PATH [--only PART,PART] [--quick] [--rounds N] [--units N] [--limit TIME] [--server PATH]

  --report         the figures of docs/performance.md, and its chart docs/datacenter.svg. --only selects among the parts
                   datacenter, real-agents, calls, catalog, raft, http, client, callers and proxies
  --quick          shorter loads, and a tenth of connections, queries and keys: to see that it works, not to keep
  --rounds N       rounds of each load, 3 or more (default 3); the table shows medians
  --only TEXT      only the loads whose names contain the text.
                   `router`: calls to other servers, and faults of these, which the full run leaves out.
                   `raft`: proconsul's Raft beside hashicorp/raft, left out too;
                   `raft/PART,PART` of writes, reads, recovery, snapshot, failover
                   `acl`: calls with ACLs off and on, and 100,000 tokens, left out too
                   `datacenter`: three durable servers with TLS and ACLs under simulated agents, left out too
                   `counts`: their instructions, allocations and system calls by crate, under valgrind, left out too
  --units N        so many connections, parked queries, keys or agents, where a load is about so many
  --limit TIME     the datacenter skips phases to keep each size to about this time, such as 8m
  --server PATH    run this server binary, do not build one; for `raft`, the example kv_server
  --consul PATH    also measure this Consul, which is started like the others, for loads on a port without TLS
  --against H:P    measure a third server, which is already there, in the same turns; once for each kind of port
  --against-pid N  its process. Memory wants a fresh process each time, and is not measured there
  --against-port   how it is set up (default plain): it gets the loads for such a port. For tls and mtls it has been
                   started in tests/golden with variants/tls-open.hcl or variants/tls.hcl; for grpc, H:P is its gRPC port

The table goes to the standard output, progress to the standard error.";

/// Fewest rounds of a load. The median of fewer is no better than a single figure.
const ROUNDS_MIN: usize = 3;

/// The generator's error for a server that does not resume TLS sessions.
const NOT_RESUMED: &str = "the server did not resume the session";

/// The generator's error for a server that stops answering a session while earlier answers are unread.
const NOT_ANSWERED: &str = "the server left the session without an answer";

/// Runs the command with the arguments that follow `cargo xtask bench`.
///
/// # Errors
/// A wrong argument, Go missing, a build that fails, or a load that a server did not answer: the table is printed
/// before that is reported.
pub(crate) fn run(args: &[String]) -> Result<()> {
    let Some(options) = Options::parse(args)? else {
        println!("{USAGE}");
        return Ok(());
    };
    let go = Go::find()?.context("a bench compares with a Go server, and Go is not installed")?;
    if options.report || options.only.as_deref() == Some(report::DATACENTER) {
        let parts = report::select(options.only.as_deref())?;
        return report::run(&go, &parts, &options.proconsul()?, &options);
    }
    if options.only.as_deref() == Some(report::COUNTS) {
        return report::count(&go, &options);
    }
    if let Some(selection) = options.only.as_deref().and_then(raft::selection) {
        return raft::bench(&go, options.server.as_deref(), &selection, options.rounds, options.quick);
    }
    let peers = go.build(&workspace_root().join("tests/interop/go"))?;
    if options.only.as_deref() == Some(router::NAME) {
        println!("{}", router::run(&peers, options.rounds, options.quick)?);
        return Ok(());
    }
    let bench = Bench { options: &options, peers, ours: options.proconsul()?, bare_tonic: OnceCell::new() };
    if options.only.as_deref() == Some(acl::NAME) {
        println!("{}\n{}", table::head(&options.repeat, options.rounds)?, bench.acl()?);
        return Ok(());
    }
    let mut samples = Samples::default();
    for load in LOADS.iter().filter(|load| options.wants(load)) {
        bench.measure(load, &mut samples)?;
    }
    ensure!(!samples.is_empty(), "no load has {:?} in its name", options.only);

    println!("{}", table::head(&options.repeat, options.rounds)?);
    let title = |load: &Load| options.title(load);
    println!("{}", table::figures(&samples, title, options.has_other()));
    println!("{}", table::calls(&samples, title));
    let failures = samples.failures();
    ensure!(failures.is_empty(), "not everything could be measured:\n{}", failures.join("\n"));
    Ok(())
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
    against: Vec<Against>,
    /// The command line's arguments, for the table's head.
    repeat: String,
}

/// A running server that this program did not start.
struct Against {
    addr: String,
    pid: Option<u32>,
    /// Kind of its port, which selects its loads.
    port: Port,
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
            against: Vec::new(),
            repeat: args.join(" "),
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
                "--against" => {
                    options.against.push(Against { addr: value()?.clone(), pid: None, port: Port::Plain });
                }
                "--against-pid" => {
                    let pid = value()?.parse().context("--against-pid")?;
                    options.last_against()?.pid = Some(pid);
                }
                "--against-port" => {
                    let port = Port::named(value()?).context("--against-port is plain, tls, mtls or grpc")?;
                    options.last_against()?.port = port;
                }
                "-h" | "--help" => return Ok(None),
                other => bail!("{other}: no such argument\n\n{USAGE}"),
            }
        }
        ensure!(options.rounds >= ROUNDS_MIN, "--rounds is at least {ROUNDS_MIN}");
        ensure!(!options.report || options.consul.is_some(), "--report needs --consul");
        ensure!(options.against.iter().all(|against| against.pid.is_some()), "--against needs its --against-pid");
        let is_plain = |against: &Against| against.port == Port::Plain;
        ensure!(
            options.consul.is_none() || !options.against.iter().any(is_plain),
            "either --consul or --against, not both"
        );
        Ok(Some(options))
    }

    /// Returns the binary of `--server`, or builds one.
    fn proconsul(&self) -> Result<PathBuf> {
        self.server.clone().map_or_else(|| servers::build_proconsul(Profile::Release), Ok)
    }

    /// True if there is a server to compare with beside the floor.
    fn has_other(&self) -> bool {
        self.consul.is_some() || !self.against.is_empty()
    }

    fn last_against(&mut self) -> Result<&mut Against> {
        self.against.last_mut().context("--against-pid and --against-port stand behind their --against")
    }

    fn wants(&self, load: &Load) -> bool {
        self.only.as_ref().is_none_or(|text| self.title(load).contains(text.as_str()))
    }

    fn title(&self, load: &Load) -> String {
        load.title(self.units, self.quick)
    }
}

struct Bench<'a> {
    options: &'a Options,
    peers: Peers,
    ours: PathBuf,
    /// The server beside ours for [`Port::GrpcBesideBare`], built when it is first wanted.
    bare_tonic: OnceCell<Result<PathBuf>>,
}

impl Bench<'_> {
    fn start(&self, load: &Load, side: Side) -> Result<Server> {
        match side {
            Side::Ours => Server::start_proconsul_with(&self.ours, Ports::default(), load.port.server_args()),
            Side::Against => Server::start_consul(self.options.consul.as_ref().context("there is no --consul")?, &[]),
            Side::Floor if load.port == Port::GrpcBesideBare => {
                let bare = self.bare_tonic.get_or_init(|| servers::build_example("proconsul-grpc", "bare_tonic"));
                Server::start_bare(bare.as_ref().map_err(|error| anyhow!("{error:#}"))?)
            }
            Side::Floor => Server::start_floor_with(&self.peers.server, load.port.floor_args()),
        }
    }

    /// Servers that are started for a load.
    fn sides(&self, load: &Load) -> Vec<Side> {
        let consul = self.options.consul.is_some() && load.port == Port::Plain;
        let floor = load.floor.then_some(Side::Floor);
        [Side::Ours].into_iter().chain(floor).chain(consul.then_some(Side::Against)).collect()
    }

    /// Runs all rounds of a load: ours, floor, ours, floor, and so on. Each load has server processes of its own; with
    /// [`Load::fresh`], each round has.
    fn measure(&self, load: &'static Load, samples: &mut Samples) -> Result<()> {
        let started = Instant::now();
        let title = self.options.title(load);
        let sides = self.sides(load);
        let mut kept = Vec::new();
        if !load.fresh {
            kept = sides.iter().map(|side| self.start(load, *side)).collect::<Result<_>>()?;
        }
        for round in 0..self.options.rounds {
            for (i, side) in sides.iter().enumerate() {
                let fresh = if load.fresh { Some(self.start(load, *side)?) } else { None };
                let server = kept.get(i).or(fresh.as_ref());
                let server = server.expect("a load without kept servers has just started one");
                let (addr, more) = load.port.target(server, *side);
                add(samples, load, *side, self.put_on(load, addr, server.pid(), more));
            }
            if let Some(against) = self.options.against.iter().find(|against| against.port == load.port) {
                let pid = against.pid.expect("looked at when the arguments were read");
                let mut line = self.put_on(load, &against.addr, pid, &[]);
                if let Ok(Value::Object(figures)) = &mut line {
                    loads::OF_FRESH_PROCESSES.iter().for_each(|key| _ = figures.remove(*key));
                }
                add(samples, load, Side::Against, line);
            }
            eprintln!("{title}: round {} of {}", round + 1, self.options.rounds);
        }
        eprintln!("{title}: {:.0} s", started.elapsed().as_secs_f64());
        Ok(())
    }

    /// Puts the load on a server once and returns the generator's line.
    fn put_on(&self, load: &Load, addr: &str, pid: u32, more: &[&str]) -> Result<Value> {
        run_load(&self.peers.load, load, self.options, addr, pid, more)
    }
}

/// Adds the generator's line. Consul does not resume sessions, and leaves some without an answer. That is no failure of the run.
fn add(samples: &mut Samples, load: &'static Load, side: Side, line: Result<Value>) {
    match line {
        Err(error)
            if side == Side::Against
                && [NOT_RESUMED, NOT_ANSWERED].iter().any(|text| error.to_string().contains(text)) =>
        {
            eprintln!("{error:#}");
        }
        line => samples.add(load, side, line),
    }
}

fn run_load(generator: &Path, load: &Load, options: &Options, addr: &str, pid: u32, more: &[&str]) -> Result<Value> {
    let title = options.title(load);
    let units = load.count(options.units, options.quick).map(|units| units.to_string());
    let units: Vec<_> = units.iter().flat_map(|units| ["-n", units]).collect();
    generate(generator, options, addr, pid, &[load.args, &units, more].concat())
        .map_err(|error| anyhow!("{title}: {error:#}"))
}

/// Runs the generator once, and returns its line.
fn generate(generator: &Path, options: &Options, addr: &str, pid: u32, args: &[&str]) -> Result<Value> {
    let times = match options.quick {
        true => ["-duration", "1s", "-warmup", "300ms", "-settle", "2s"],
        false => ["-duration", "4s", "-warmup", "1s", "-settle", "4s"],
    };
    let out = Command::new(generator)
        .args(["-addr", addr, "-server-pid", &pid.to_string()])
        .args(args)
        .args(times)
        .current_dir(servers::golden_folder()) // where the certificates are that its arguments name
        .output()
        .context("running the load generator")?;
    let line: Value =
        serde_json::from_slice(&out.stdout).with_context(|| String::from_utf8_lossy(&out.stderr).trim().to_owned())?;
    if let Some(error) = line["error"].as_str() {
        bail!("{error}");
    }
    Ok(line)
}
