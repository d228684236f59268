//! Starts servers and clients, and reads their CPU time and memory from Linux's `/proc`.
use std::{
    env, fs,
    io::{BufRead, BufReader, Write},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::mpsc::{self, Receiver},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use echo_peers::{
    message::Message,
    net::{DEFAULTS_VARIABLE, PEM_VARIABLES},
    shop::{self, Job},
};
use proconsul_tls::create::{self, CaRequest, CertRequest, Kind};
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, setrlimit};

use crate::{
    Case, Options, Shape, System,
    report::{GRPC, NETRPC},
};

/// Longest wait for a process's response, on top of the length of a round.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Rounds after which the processes are replaced, so that no figure depends on the memory layout of one process.
const ROUNDS_PER_PROCESS: usize = 4;

/// Runs of each cell in `interfaces` and `fastest`. Each run has new processes, whose rounds alternate.
pub const RUNS: usize = 5;

/// A round of the quiet service is this many times as long as others, because it has few calls.
const QUIET_ROUND_FACTOR: u64 = 5;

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
    pub case: Case,
    /// The medians of the rounds.
    pub figures: Vec<(System, Figures)>,
    /// Instructions of client and server for each call, if they were counted.
    pub instructions: Vec<(System, f64)>,
}

/// CPU time for each call or streamed item, and the latency of a whole call, in µs.
#[derive(Clone)]
pub struct Figures {
    pub client: f64,
    pub server: f64,
    pub both: f64,
    pub p50: f64,
    pub p99: f64,
    pub calls_per_second: f64,
    /// Times that a thread of the client or the server has slept and woken, for each call.
    pub wake_ups: f64,
    /// Page faults of the client and of the server, for each call.
    pub page_faults: [f64; 2],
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
    if options.systems.iter().any(|system| system.is_go()) {
        build_go()?;
    }
    let mut results = Results { cells: Vec::new(), memory: Vec::new() };
    if options.rounds > 0 {
        for case in options.cases() {
            eprintln!("{case}");
            results.cells.push(cell(options, &options.systems, case)?);
        }
    }
    if options.idle > 0 {
        eprintln!("{} idle connections", options.idle);
        let without_own_client = [System::RawTcp, System::Pajamax, System::ProconsulGrpcServer];
        let case = Case { message: Message::Bytes(100), shape: Shape { connections: 1, in_flight: 1 }, has_tls: false };
        for &system in options.systems.iter().filter(|it| it.runs(case) && !without_own_client.contains(it)) {
            results.memory.push(idle_memory(system, case, options.idle)?);
        }
    }
    Ok(results)
}

pub fn cell(options: &Options, systems: &[System], case: Case) -> Result<Cell> {
    let systems: Vec<System> = systems.iter().copied().filter(|system| system.runs(case)).collect();
    let start = |&system| -> Result<Pair> {
        let mut pair = Pair::start(system, case, |_| program(system, GOGC_FOR_CPU))?;
        pair.connect(case.shape.connections)?;
        // The first round warms up, and is not counted.
        pair.round(options.millis)?;
        Ok(pair)
    };
    let is_quiet = case.message == Message::Shop(Job::Quiet);
    let millis = if is_quiet { options.millis * QUIET_ROUND_FACTOR } else { options.millis };
    let mut pairs = Vec::new();
    let mut rounds = vec![Vec::new(); systems.len()];
    for round in 0..options.rounds {
        if round % ROUNDS_PER_PROCESS == 0 {
            pairs = systems.iter().map(start).collect::<Result<_>>()?;
        }
        for (pair, rounds) in pairs.iter_mut().zip(&mut rounds) {
            rounds.push(pair.round(millis)?);
        }
    }
    drop(pairs);
    let mut instructions = Vec::new();
    if let (Some(calls), Message::Shop(job)) = (options.instructions, case.message)
        && !(job.computes() || is_quiet || case.has_tls)
    {
        for &system in systems.iter().filter(|system| GRPC.contains(system) || NETRPC.contains(system)) {
            instructions.push((system, crate::count::of(system, case, calls)?.iter().sum::<u64>() as f64));
        }
    }
    Ok(Cell {
        case,
        instructions,
        figures: systems.into_iter().zip(rounds.iter().map(|rounds| medians(rounds))).collect(),
    })
}

pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    (values[(values.len() - 1) / 2] + values[values.len() / 2]) / 2.0
}

fn medians(rounds: &[Figures]) -> Figures {
    let median = |figure: fn(&Figures) -> f64| median(rounds.iter().map(figure).collect());
    Figures {
        client: median(|round| round.client),
        server: median(|round| round.server),
        both: median(|round| round.both),
        p50: median(|round| round.p50),
        p99: median(|round| round.p99),
        calls_per_second: median(|round| round.calls_per_second),
        wake_ups: median(|round| round.wake_ups),
        page_faults: [median(|round| round.page_faults[0]), median(|round| round.page_faults[1])],
    }
}

fn idle_memory(system: System, case: Case, connections: usize) -> Result<IdleMemory> {
    let mut pair = Pair::start(system, case, |_| program(system, "100"))?;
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
pub struct Pair {
    pub client: Process,
    pub server: Process,
}

impl Pair {
    /// Starts both processes. `program` returns the command for a role.
    pub fn start(system: System, case: Case, program: impl Fn(&str) -> Result<Command>) -> Result<Self> {
        let identity = case.has_tls.then(issue_identity).transpose()?;
        let start = |role, arguments: &[String]| {
            let mut command = program(role)?;
            command.envs(PEM_VARIABLES.iter().zip(identity.iter().flatten()));
            // Only the echo's methods are `inline`.
            let is_ours =
                matches!((system, case.message), (System::ProconsulRpc | System::ProconsulGrpc, Message::Other(_)));
            command.envs((system.has_defaults() || is_ours).then_some((DEFAULTS_VARIABLE, "1")));
            command.envs(matches!(case.message, Message::Shop(_)).then_some((shop::VARIABLE, "1")));
            Process::spawn(command, system, role, arguments)
        };
        let server = start("server", &[case.shape.in_flight.to_string()])?;
        let address = server.response(Duration::ZERO)?;
        let client = start("client", &[address, case.shape.in_flight.to_string(), case.message.to_string()])?;
        Ok(Self { client, server })
    }

    pub fn connect(&mut self, connections: usize) -> Result<()> {
        self.client.command(&format!("connect {connections}"), Duration::ZERO).map(drop)
    }

    fn round(&mut self, millis: u64) -> Result<Figures> {
        let wake_ups_before = self.wake_ups()?;
        let faults_before = self.page_faults()?;
        let before = self.cpu_nanos()?;
        let began = Instant::now();
        let calls = self.client.command(&format!("run {millis}"), Duration::from_millis(millis))?;
        let calls_per_second = calls as f64 / began.elapsed().as_secs_f64();
        let after = self.cpu_nanos()?;
        let wake_ups = (self.wake_ups()? - wake_ups_before) / calls as f64;
        let faults_after = self.page_faults()?;
        let page_faults = [0, 1].map(|side| (faults_after[side] - faults_before[side]) / calls as f64);
        let [client, server] = [0, 1].map(|side| (after[side] - before[side]) / 1000.0 / calls as f64);
        let p50 = self.client.command("percentile 50", Duration::ZERO)? as f64 / 1000.0;
        let p99 = self.client.command("percentile 99", Duration::ZERO)? as f64 / 1000.0;
        Ok(Figures { client, server, both: client + server, p50, p99, calls_per_second, wake_ups, page_faults })
    }

    fn page_faults(&self) -> Result<[f64; 2]> {
        Ok([self.client.page_faults()?, self.server.page_faults()?])
    }

    fn wake_ups(&self) -> Result<f64> {
        Ok(self.client.wake_ups()? + self.server.wake_ups()?)
    }

    fn cpu_nanos(&self) -> Result<[f64; 2]> {
        Ok([self.client.cpu_nanos()?, self.server.cpu_nanos()?])
    }
}

/// Returns the values of [`PEM_VARIABLES`], from a new CA.
fn issue_identity() -> Result<[String; 3]> {
    let ca = create::ca(&CaRequest::default())?;
    let request = CertRequest { kind: Kind::Server { node: None }, ..CertRequest::default() };
    let leaf = create::cert(&request, &ca.cert_pem, &ca.key_pem)?;
    Ok([ca.cert_pem, leaf.cert_pem, leaf.key_pem])
}

pub struct Process {
    name: String,
    child: Child,
    lines: Receiver<String>,
}

impl Process {
    pub fn start(system: System, role: &str, arguments: &[String], gogc: &str) -> Result<Self> {
        Self::spawn(program(system, gogc)?, system, role, arguments)
    }

    pub fn spawn(mut command: Command, system: System, role: &str, arguments: &[String]) -> Result<Self> {
        Self::launch(command.args([role, &system.to_string()]).args(arguments), format!("the {role} of {system}"))
    }

    pub fn launch(command: &mut Command, name: String) -> Result<Self> {
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .with_context(|| format!("{} cannot be started", command.get_program().display()))?;
        let output = BufReader::new(child.stdout.take().context("no standard output")?);
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Ok(Self { name, child, lines })
    }

    pub fn send(&self, command: &str) -> Result<()> {
        Ok(writeln!(self.child.stdin.as_ref().context("no standard input")?, "{command}")?)
    }

    pub fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    pub fn command(&mut self, command: &str, length: Duration) -> Result<u64> {
        self.send(command)?;
        Ok(self.response(length)?.parse()?)
    }

    pub fn response(&self, length: Duration) -> Result<String> {
        self.lines.recv_timeout(length + RESPONSE_TIMEOUT).with_context(|| format!("{} does not respond", self.name))
    }

    /// Returns the user and system time of all threads. `stat` has the same sum, but only in steps of 10 ms.
    pub fn cpu_nanos(&self) -> Result<f64> {
        self.sum_of_threads("schedstat", "")
    }

    fn wake_ups(&self) -> Result<f64> {
        self.sum_of_threads("status", "\nvoluntary_ctxt_switches:")
    }

    /// Returns the minor faults of all threads: the eighth field of `stat` after the program's name.
    fn page_faults(&self) -> Result<f64> {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.child.id()))?;
        let field = stat.rsplit_once(')').and_then(|(_, fields)| fields.split_whitespace().nth(7));
        Ok(field.context("/proc has no page faults")?.parse()?)
    }

    /// Adds up the number that follows `label` in a file of each thread.
    fn sum_of_threads(&self, file: &str, label: &str) -> Result<f64> {
        let threads = fs::read_dir(format!("/proc/{}/task", self.child.id()))?;
        threads.map(|thread| number_after(label, &fs::read_to_string(thread?.path().join(file))?)).sum()
    }

    pub fn resident_bytes(&self) -> Result<f64> {
        let summary = fs::read_to_string(format!("/proc/{}/smaps_rollup", self.child.id()))?;
        Ok(number_after("\nRss:", &summary)? * 1024.0)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // These fail only if the process has exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn number_after(label: &str, text: &str) -> Result<f64> {
    let (_, text) = text.split_once(label).with_context(|| format!("/proc has no {label:?}"))?;
    Ok(text.split_whitespace().next().context("no number")?.parse()?)
}

pub fn program(system: System, gogc: &str) -> Result<Command> {
    let mut command = Command::new(if system.is_go() { go_program()? } else { env::current_exe()? });
    command.env("GOGC", gogc);
    Ok(command)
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
