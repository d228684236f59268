//! Starts servers and clients, and reads their CPU time and memory from Linux's `/proc`.
use std::{
    env, fs,
    io::{BufRead, BufReader, Write},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::mpsc::{self, Receiver},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, setrlimit};

use crate::{Options, Shape, System};

/// Longest wait for a process's response, on top of the length of a round.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Rounds after which the processes are replaced, so that no figure depends on the memory layout of one process.
const ROUNDS_PER_PROCESS: usize = 7;

/// Connections that are open before memory is first read, so that the costs of a process's start are not counted.
const WARM_CONNECTIONS: usize = 100;

/// Time for which connections are idle before memory is read.
const SETTLE: Duration = Duration::from_millis(500);

/// With Go's default of 100, a small heap is collected every few calls of 64 KiB. Memory is measured with the default.
pub const GOGC_FOR_CPU: &str = "400";

pub struct Results {
    pub cells: Vec<Cell>,
    pub memory: Vec<IdleMemory>,
}

pub struct Cell {
    pub bytes: usize,
    pub shape: Shape,
    /// The median of the CPU time of server and client for each call, in µs.
    pub micros: Vec<(System, f64)>,
}

/// Resident bytes for each idle connection.
pub struct IdleMemory {
    pub system: System,
    pub server: f64,
    pub client: f64,
}

pub fn all(options: &Options) -> Result<Results> {
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })?;
    if options.systems.iter().any(|system| is_go(*system)) {
        build_go()?;
    }
    let mut results = Results { cells: Vec::new(), memory: Vec::new() };
    if options.rounds > 0 {
        for &bytes in &options.bytes {
            for &shape in &options.shapes {
                eprintln!("{bytes} bytes, {}x{}", shape.connections, shape.in_flight);
                results.cells.push(cell(options, bytes, shape)?);
            }
        }
    }
    if options.idle > 0 {
        eprintln!("{} idle connections", options.idle);
        for &system in options.systems.iter().filter(|system| **system != System::RawTcp) {
            results.memory.push(idle_memory(system, options.idle)?);
        }
    }
    Ok(results)
}

fn cell(options: &Options, bytes: usize, shape: Shape) -> Result<Cell> {
    let start = |&system| -> Result<Pair> {
        let mut pair = Pair::start(system, shape.in_flight, bytes, GOGC_FOR_CPU)?;
        pair.connect(shape.connections)?;
        // The first round warms up, and is not counted.
        pair.round(options.millis)?;
        Ok(pair)
    };
    let mut pairs = Vec::new();
    let mut rounds = vec![Vec::new(); options.systems.len()];
    for round in 0..options.rounds {
        if round % ROUNDS_PER_PROCESS == 0 {
            pairs = options.systems.iter().map(start).collect::<Result<_>>()?;
        }
        for (pair, rounds) in pairs.iter_mut().zip(&mut rounds) {
            rounds.push(pair.round(options.millis)?);
        }
    }
    Ok(Cell { bytes, shape, micros: options.systems.iter().copied().zip(rounds.into_iter().map(median)).collect() })
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    (values[(values.len() - 1) / 2] + values[values.len() / 2]) / 2.0
}

fn idle_memory(system: System, connections: usize) -> Result<IdleMemory> {
    let mut pair = Pair::start(system, 1, 100, "100")?;
    let mut resident_after = |connections| -> Result<_> {
        pair.connect(connections)?;
        thread::sleep(SETTLE);
        Ok([pair.server.resident_bytes()?, pair.client.resident_bytes()?])
    };
    let before = resident_after(WARM_CONNECTIONS)?;
    let after = resident_after(connections)?;
    let [server, client] = [0, 1].map(|side| (after[side] - before[side]) / connections as f64);
    Ok(IdleMemory { system, server, client })
}

/// The two processes of a system. The client is dropped first.
struct Pair {
    client: Process,
    server: Process,
}

impl Pair {
    fn start(system: System, in_flight: usize, bytes: usize, gogc: &str) -> Result<Self> {
        let server = Process::start(system, "server", &[], gogc)?;
        let address = server.response(Duration::ZERO)?;
        let client = Process::start(system, "client", &[address, in_flight.to_string(), bytes.to_string()], gogc)?;
        Ok(Self { client, server })
    }

    fn connect(&mut self, connections: usize) -> Result<()> {
        self.client.command(&format!("connect {connections}"), Duration::ZERO).map(drop)
    }

    /// Returns the CPU time of both processes for each call, in µs.
    fn round(&mut self, millis: u64) -> Result<f64> {
        let before = self.cpu_nanos()?;
        let calls = self.client.command(&format!("run {millis}"), Duration::from_millis(millis))?;
        ensure!(calls > 0, "{} has made no call in a round: raise --millis", self.client.name);
        Ok((self.cpu_nanos()? - before) / 1000.0 / calls as f64)
    }

    fn cpu_nanos(&self) -> Result<f64> {
        Ok(self.server.cpu_nanos()? + self.client.cpu_nanos()?)
    }
}

pub struct Process {
    name: String,
    child: Child,
    lines: Receiver<String>,
}

impl Process {
    pub fn start(system: System, role: &str, arguments: &[String], gogc: &str) -> Result<Self> {
        let mut child = Command::new(if is_go(system) { go_program()? } else { env::current_exe()? })
            .args([role, &system.to_string()])
            .args(arguments)
            .env("GOGC", gogc)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let output = BufReader::new(child.stdout.take().context("no standard output")?);
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Ok(Self { name: format!("the {role} of {system}"), child, lines })
    }

    pub fn send(&self, command: &str) -> Result<()> {
        Ok(writeln!(self.child.stdin.as_ref().context("no standard input")?, "{command}")?)
    }

    pub fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    fn command(&mut self, command: &str, length: Duration) -> Result<u64> {
        self.send(command)?;
        Ok(self.response(length)?.parse()?)
    }

    pub fn response(&self, length: Duration) -> Result<String> {
        self.lines.recv_timeout(length + RESPONSE_TIMEOUT).with_context(|| format!("{} does not respond", self.name))
    }

    /// Returns the user and system time of all threads. `stat` has the same sum, but only in steps of 10 ms.
    fn cpu_nanos(&self) -> Result<f64> {
        let threads = fs::read_dir(format!("/proc/{}/task", self.child.id()))?;
        threads.map(|thread| first_number(&fs::read_to_string(thread?.path().join("schedstat"))?)).sum()
    }

    fn resident_bytes(&self) -> Result<f64> {
        let summary = fs::read_to_string(format!("/proc/{}/smaps_rollup", self.child.id()))?;
        Ok(first_number(summary.split_once("\nRss:").context("no resident memory")?.1)? * 1024.0)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // These fail only if the process has exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn first_number(text: &str) -> Result<f64> {
    Ok(text.split_whitespace().next().context("no number")?.parse()?)
}

fn is_go(system: System) -> bool {
    matches!(system, System::GrpcGo | System::GoNetrpc)
}

fn go_program() -> Result<PathBuf> {
    Ok(env::current_exe()?.with_file_name("echo-go"))
}

pub fn build_go() -> Result<()> {
    let status = Command::new("go")
        .args(["build", "-buildvcs=false", "-o"])
        .arg(go_program()?)
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("go"))
        .status()
        .context("`go` cannot be started: install Go, or leave its peers out with --systems")?;
    ensure!(status.success(), "the Go peers do not build");
    Ok(())
}
