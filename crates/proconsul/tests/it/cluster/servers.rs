//! Servers that keep their address and data from one start to the next.
use std::{
    fs,
    io::{self, Write},
    net::{Ipv4Addr, SocketAddr},
    os::unix::net::UnixStream,
    path::PathBuf,
    process::{Command, Output, Stdio},
    sync::atomic::{AtomicU8, Ordering},
    thread,
    time::{Duration, Instant},
};

use proconsul_admin::{Address, client::Client, view::RaftView};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::calls::block_on;
use crate::support::{Running, code, err, out, proconsul};
pub(crate) use crate::support::{eventually, until};

/// Time limit for a change of a cluster, on a busy machine.
const SETTLED: Duration = Duration::from_secs(60);

/// A server, running or not. A test that fails prints its log.
pub(crate) struct Node {
    running: Option<Running>,
    /// Configuration of its next start.
    pub(crate) config: Value,
    pub(crate) address: SocketAddr,
    pub(crate) id: String,
    log: Vec<String>,
    folder: TempDir,
}

impl Node {
    /// Configures a server. It has a loopback address of its own, so that no other socket takes its ports while it is down.
    pub(crate) fn new(founders: usize) -> Self {
        static NEXT: AtomicU8 = AtomicU8::new(2);
        let (number, [.., high, low]) = (NEXT.fetch_add(1, Ordering::Relaxed), std::process::id().to_be_bytes());
        let ip = Ipv4Addr::new(127, high | 0x80, low, number);
        let folder = TempDir::new().expect("a folder");
        let config = json!({
            "server": true,
            "node_name": format!("n{number}"),
            "datacenter": "east",
            "data_dir": folder.path().join("data"),
            "bind_addr": ip.to_string(),
            "bootstrap_expect": founders,
            "retry_interval": "200ms",
            "ports": {"server": 0, "serf_lan": 0, "serf_wan": -1, "grpc_tls": -1, "admin": -1, "http": -1, "dns": -1},
            "performance": {"raft_multiplier": 1, "leave_drain_time": "100ms", "rpc_hold_timeout": "1s"},
            "autopilot": {"cleanup_dead_servers": false, "last_contact_threshold": "5s", "server_stabilization_time": "0s"},
        });
        Self { running: None, config, address: (ip, 0).into(), id: String::new(), log: Vec::new(), folder }
    }

    /// Makes it take snapshots often and keep little of its log.
    pub(crate) fn compacting(mut self) -> Self {
        self.config["raft_snapshot_threshold"] = json!(20);
        self.config["raft_snapshot_interval"] = json!("200ms");
        self.config["raft_trailing_logs"] = json!(10);
        self
    }

    pub(crate) fn data(&self) -> PathBuf {
        self.config["data_dir"].as_str().expect("a path").into()
    }

    pub(crate) fn command(&self) -> Command {
        let file = self.folder.path().join("config.json");
        fs::write(&file, self.config.to_string()).expect("written");
        let mut command = proconsul();
        command.args(["server", "--json", "--config-file"]).arg(file);
        command
    }

    pub(crate) fn start(&mut self) {
        self.start_by(&mut self.command());
    }

    /// Starts it by a wrapper around its [`command`](Self::command).
    pub(crate) fn start_by(&mut self, command: &mut Command) {
        let running = Running::of(command);
        let gossip = running.announced["listening"]["serf_lan"].as_str().expect("it gossips");
        self.config["ports"]["serf_lan"] = gossip.parse::<SocketAddr>().expect("an address").port().into();
        self.config["ports"]["server"] = running.address.port().into();
        self.address = running.address;
        self.id = running.announced["cluster"]["id"].as_str().expect("it has an id").to_owned();
        self.running = Some(running);
    }

    /// Starts a process that must fail before it serves, and returns its error.
    pub(crate) fn refusal(&self) -> String {
        let mut child = self.command().stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
        let start = Instant::now();
        while child.try_wait().expect("it is ours").is_none() && start.elapsed() < SETTLED {
            thread::sleep(Duration::from_millis(10));
        }
        child.kill().expect("it is ours");
        let output = child.wait_with_output().expect("it has ended");
        assert_eq!((code(&output), out(&output).as_str()), (Some(1), ""), "{}", err(&output));
        err(&output)
    }

    pub(crate) fn signal(&self, name: &str) {
        self.running.as_ref().expect("it runs").signal(name);
    }

    /// Ends it by SIGKILL.
    pub(crate) fn kill(&mut self) {
        self.log.extend(self.running.take().iter().flat_map(Running::log_lines));
    }

    /// Ends it by SIGTERM.
    pub(crate) fn stop(&mut self) {
        self.signal("TERM");
        assert!(self.running.as_mut().expect("it runs").ended(SETTLED).success());
        self.kill();
    }

    /// Its own view of the cluster, from its admin socket.
    pub(crate) fn raft(&self) -> RaftView {
        let client = Client::new(Address::Unix(self.data().join("admin.sock")));
        eventually("the admin socket answers", || block_on(client.get("/v1/raft")))
    }

    /// Its address in the gossip pool.
    pub(crate) fn gossip(&self) -> String {
        format!("{}:{}", self.address.ip(), self.config["ports"]["serf_lan"])
    }

    /// Its answer to Prometheus.
    pub(crate) fn metrics(&self) -> String {
        let mut socket = UnixStream::connect(self.data().join("admin.sock")).expect("it listens");
        socket.set_read_timeout(Some(SETTLED)).expect("a socket option");
        socket.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").expect("sent");
        io::read_to_string(socket).expect("an answer")
    }

    /// Runs a command against it.
    pub(crate) fn run(&self, line: &str) -> Output {
        proconsul()
            .args(line.split(' '))
            .args(["--server", &self.address.to_string()])
            .output()
            .expect("the binary runs")
    }

    /// Output of a command, which is repeated until it succeeds: a busy machine may cause an election at any time.
    #[track_caller]
    pub(crate) fn says(&self, line: &str) -> String {
        out(&until(line, || self.run(line), |output| output.status.success()))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            eprintln!("---- {} at {}\n{}", self.config["node_name"], self.address, self.log.join("\n"));
        }
    }
}

/// Starts three servers, and waits until all vote.
pub(crate) fn three() -> [Node; 3] {
    let mut nodes = [3; 3].map(Node::new).map(Node::compacting);
    let mut members = Vec::new();
    for node in &mut nodes {
        node.config["retry_join"] = json!(members);
        node.start();
        members.push(node.gossip());
    }
    for node in &mut nodes {
        node.config["retry_join"] = json!(members);
        until("three voters", || node.raft(), |raft| raft.peers.iter().filter(|peer| peer.is_voter).count() == 3);
    }
    leader(&nodes);
    nodes
}

/// Waits until the running servers agree on one of them as their leader, and returns its position.
pub(crate) fn leader(nodes: &[Node]) -> usize {
    eventually("one leader", || {
        let leader_of = |node: &Node| node.raft().peers.into_iter().find(|peer| peer.is_leader).map(|peer| peer.id);
        let named: Vec<_> = nodes.iter().filter(|node| node.running.is_some()).map(leader_of).collect();
        let leads = |node: &Node| node.running.is_some() && named.iter().all(|id| id.as_ref() == Some(&node.id));
        nodes.iter().position(leads).ok_or(named)
    })
}
