//! Runs the binary as a user does: starts and signals servers, calls them, and reads the output.
#![allow(dead_code, reason = "each test file uses its own part")]
use std::{
    fmt::Debug,
    net::SocketAddr,
    path::Path,
    process::{Child, Command, ExitStatus, Output, Stdio},
    sync::{
        atomic::{AtomicUsize, Ordering},
        mpsc::RecvTimeoutError,
    },
    thread,
    time::{Duration, Instant},
};

use proconsul_testkit::Process;
pub(crate) use proconsul_testkit::{ReservedPort, until_blocking as eventually};
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use serde_json::Value;

pub(crate) mod http;
pub(crate) mod raw;

/// Time limit for any one step, on a busy machine.
pub(crate) const PROMPTLY: Duration = Duration::from_secs(20);

/// Our binary.
pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_proconsul");

/// Arguments of a server in development mode on ports of its own, which prints JSON.
pub(crate) const DEV: [&str; 15] = [
    "server",
    "--dev",
    "--server-port",
    "0",
    "--grpc-port",
    "-1",
    "--grpc-tls-port",
    "-1",
    "--admin-port",
    "0",
    "--serf-lan-port",
    "0",
    "--serf-wan-port",
    "0",
    "--json",
];

/// Ports that an agent binds by default. They belong to the developer's own agent, and tests would race for them.
const DEFAULT_PORTS: [u16; 8] = [8300, 8301, 8302, 8310, 8500, 8502, 8503, 8600];

/// A command to be completed with arguments.
pub(crate) fn proconsul() -> Command {
    proconsul_testkit::command(BINARY)
}

/// Runs to the end.
pub(crate) fn run(arguments: &[&str]) -> Output {
    proconsul().args(arguments).output().expect("the binary runs")
}

/// Runs a server in development mode that is expected to fail, and to report its error as text.
pub(crate) fn run_dev(arguments: &[&str]) -> Output {
    let common = DEV.iter().filter(|argument| **argument != "--json");
    proconsul().args(common).args(arguments).output().expect("the binary runs")
}

/// Returns the error of a node that must not start. The command has `--json`, with which a node that starts prints a line.
#[track_caller]
pub(crate) fn refusal(command: &mut Command) -> String {
    let mut process = Process::start(command).expect("the command starts");
    process.next_line().expect_err("the node has started");
    process.output()
}

/// Calls `work` for every item, on `threads` threads. Items start in their order, and the results come in any order.
pub(crate) fn in_parallel<T: Sync, R: Send>(items: &[T], threads: usize, work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let take = || items.get(next.fetch_add(1, Ordering::Relaxed));
    let worker = || std::iter::from_fn(take).map(&work).collect::<Vec<_>>();
    thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(worker)).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("no item panics")).collect()
    })
}

/// Sleeps between two attempts of a wait that began at `start`. An attempt often starts a process, so the pause grows with the wait
/// and leaves the cores to the servers.
pub(crate) fn back_off(start: Instant) {
    thread::sleep((start.elapsed() / 8).clamp(Duration::from_millis(20), Duration::from_millis(250)));
}

/// A port of the test's own that refuses connections while it is kept.
pub(crate) struct Refusing {
    _port: ReservedPort,
    pub(crate) address: String,
}

impl Refusing {
    pub(crate) fn new() -> Self {
        let port = ReservedPort::new();
        Self { address: port.address.to_string(), _port: port }
    }
}

/// Repeats a look until its result fits.
#[track_caller]
pub(crate) fn until<T: Debug>(what: &str, mut look: impl FnMut() -> T, fits: impl Fn(&T) -> bool) -> T {
    eventually(what, || {
        let seen = look();
        if fits(&seen) { Ok(seen) } else { Err(seen) }
    })
}

/// The exit code.
pub(crate) fn code(output: &Output) -> Option<i32> {
    output.status.code()
}

/// Standard output.
pub(crate) fn out(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Standard error.
pub(crate) fn err(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// A running server, killed when the test ends.
pub(crate) struct Running {
    process: Process,
    /// Address of the server port; for a client agent, of its gossip port.
    pub(crate) address: SocketAddr,
    /// The first line that it printed.
    pub(crate) announced: Value,
}

impl Running {
    /// Development mode on a port of its own.
    pub(crate) fn dev() -> Self {
        Self::dev_with(&[])
    }

    /// As [`dev`](Self::dev), with more arguments.
    pub(crate) fn dev_with(arguments: &[&str]) -> Self {
        Self::of(proconsul().args(DEV).args(arguments))
    }

    /// A cluster of one with this data directory, on ports of its own.
    pub(crate) fn keeping(data: &Path) -> Self {
        let arguments = DEV.iter().filter(|argument| **argument != "--dev");
        Self::of(proconsul().args(arguments).args(["--node", "alone", "--data-dir"]).arg(data))
    }

    /// Address of its TCP admin listener.
    pub(crate) fn admin(&self) -> &str {
        self.announced["listening"]["admin"].as_str().expect("it says where")
    }

    /// Token required for changes over the TCP admin listener.
    pub(crate) fn token(&self) -> &str {
        self.announced["admin_token"].as_str().expect("it says so")
    }

    /// With these arguments, `--json` among them.
    pub(crate) fn start(arguments: &[&str]) -> Self {
        Self::of(proconsul().args(arguments))
    }

    /// A command that becomes a server, which prints JSON.
    pub(crate) fn of(command: &mut Command) -> Self {
        let mut process = Process::start(command).expect("the command starts");
        let line = process.next_line().unwrap_or_else(|error| panic!("{error}"));
        let announced: Value = serde_json::from_str(&line).expect("the first line is JSON");
        let address = ["rpc", "serf_lan"].iter().find_map(|port| announced["listening"][port].as_str());
        let address = address.expect("it says where it listens");
        let running = Self { address: address.parse().expect("an address"), announced, process };
        for (name, address) in running.announced["listening"].as_object().expect("a map") {
            let address = address.as_str().and_then(|text| text.parse::<SocketAddr>().ok());
            let is_default = address.is_some_and(|address| DEFAULT_PORTS.contains(&address.port()));
            assert!(!is_default, "{name} listens on its default port: set it to 0 or -1 in {command:?}");
        }
        running
    }

    /// Its process's number.
    pub(crate) fn id(&self) -> u32 {
        self.process.child.id()
    }

    /// Sends it a signal, by the name that kill(1) knows. After `STOP`, it waits until all threads have stopped.
    pub(crate) fn signal(&self, name: &str) {
        let status = Command::new("kill").args(["-s", name, &self.id().to_string()]).status();
        assert!(status.expect("kill(1) is there").success());
        if name == "STOP" {
            // The other threads keep serving until the thread that has the signal gets a core.
            waitid(WaitId::Pid(Pid::from_child(&self.process.child)), WaitIdOptions::STOPPED).expect("it is running");
        }
    }

    /// Waits for its end, for `within` at most.
    pub(crate) fn ended(&mut self, within: Duration) -> ExitStatus {
        let start = Instant::now();
        loop {
            if let Some(status) = self.process.child.try_wait().expect("it is ours") {
                return status;
            }
            assert!(start.elapsed() < within, "it has not ended within {within:?}");
            thread::sleep(Duration::from_millis(2));
        }
    }

    /// Waits for a line of its log that contains `text`.
    pub(crate) fn logged(&self, text: &str) -> String {
        let deadline = Instant::now() + PROMPTLY;
        loop {
            match self.process.log().recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(line) if line.contains(text) => return line,
                Ok(_) => {}
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => panic!("no log line has {text:?}"),
            }
        }
    }

    /// The remaining lines of its log. It waits until the server has exited.
    pub(crate) fn rest_of_log(&self) -> String {
        Vec::from_iter(self.process.log().iter()).join("\n")
    }

    /// Log lines since the last call.
    pub(crate) fn log_lines(&self) -> Vec<String> {
        self.process.log().try_iter().collect()
    }

    /// `rpc call` to it.
    pub(crate) fn call(&self, method: &str, data: &str) -> Output {
        self.calling(method, data).output().expect("the binary runs")
    }

    /// `rpc call` to it, not run yet.
    pub(crate) fn calling(&self, method: &str, data: &str) -> Command {
        let mut command = proconsul();
        command.args(["rpc", "call", method, "-d", data, "--json", "--server", &self.address.to_string()]);
        command
    }

    /// The reply of a call that succeeds.
    pub(crate) fn reply(&self, method: &str, data: &str) -> Value {
        let output = self.call(method, data);
        assert_eq!(code(&output), Some(0), "{method} {data}: {}", err(&output));
        serde_json::from_slice(&output.stdout).expect("--json prints JSON")
    }

    /// Writes a key.
    pub(crate) fn put(&self, key: &str, value: &str) {
        let data = serde_json::json!({"Op": "set", "DirEnt": {"Key": key, "Value": value}});
        self.reply("KVS.Apply", &data.to_string());
    }

    /// Starts a query for a key that waits for a change after `index`, and sees it wait. `waiting` queries wait already.
    pub(crate) fn park(&self, key: &str, index: u64) -> Child {
        let data = serde_json::json!({"Key": key, "MinQueryIndex": index, "MaxQueryTime": "10m"});
        self.calling("KVS.Get", &data.to_string())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the binary runs")
    }
}
