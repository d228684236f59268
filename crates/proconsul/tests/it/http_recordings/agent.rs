//! The node of a scenario: proconsul or Consul, started by the same command and files.
use std::{
    collections::BTreeMap,
    fs,
    net::SocketAddr,
    path::Path,
    thread::sleep,
    time::{Duration, Instant},
};

use proconsul_testkit::{Process, command};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::scenario::Scenario;
use crate::support::{ReservedPort, http};

pub(crate) const NODE_ID: &str = "11111111-1111-4111-8111-111111111111";
const PORTS: [&str; 6] = ["http", "server", "serf_lan", "serf_wan", "grpc", "grpc_tls"];
const START_LIMIT: Duration = Duration::from_secs(90);

/// Starts that may fail because another program took a port between its choice and its use. Consul cannot pick ports itself.
const START_ATTEMPTS: usize = 3;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Node name of the server behind a client agent.
pub(crate) const SERVER_BEHIND: &str = "the-server";

/// Keys of a scenario that concern only its own node.
const KEYS_OF_THE_NODE: [&str; 5] = ["services", "checks", "ports", "http_config", "telemetry"];

/// Role of the node that gets a scenario's requests.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Server,
    Client,
}

/// A node that is killed when this is dropped.
pub(crate) struct Agent {
    /// The node, and the server behind it if it is a client agent.
    children: Vec<Process>,
    pub(crate) http: SocketAddr,
    /// Its ports and its directory, by their names in scenarios.
    pub(crate) variables: BTreeMap<String, String>,
    directory: TempDir,
    _ports: Vec<ReservedPort>,
}

/// Replaces each `{{name}}`.
pub(crate) fn fill(text: &str, variables: &BTreeMap<String, String>) -> String {
    variables.iter().fold(text.to_owned(), |text, (name, value)| text.replace(&format!("{{{{{name}}}}}"), value))
}

/// Waits until a server has announced itself as the leader, which it does before it reconciles the members. An agent that joins later
/// ignores the announcement, and so schedules no full sync for it. [`Agent::start`] reports a server that ends or never gets there.
fn await_announcement(server: &mut Process, log: &Path) {
    let began = Instant::now();
    let has_announced = || fs::read_to_string(log).is_ok_and(|log| log.contains("state is in the catalog now"));
    while !has_announced() && server.child.try_wait().unwrap().is_none() && began.elapsed() < START_LIMIT {
        sleep(POLL_INTERVAL);
    }
}

impl Agent {
    /// Returns a server that leads, has a CA, and is in its catalog. The error is its log.
    pub(crate) fn start(binary: &Path, scenario: &Scenario, role: Role) -> Result<Self, String> {
        let mut log = String::new();
        for _ in 0..START_ATTEMPTS {
            let (mut agent, began) = (Self::spawn(binary, scenario, role), Instant::now());
            while agent.children.iter_mut().all(|node| node.child.try_wait().unwrap().is_none()) {
                let unsettled = || (role == Role::Client && agent.has_sync_pending()).then_some("the log");
                // A request that arrives during a sync is logged just after it, so the log is read twice.
                match unsettled().or_else(|| agent.missing(scenario)).or_else(unsettled) {
                    None => return Ok(agent),
                    Some(path) if began.elapsed() > START_LIMIT => {
                        return Err(format!("{path} does not show a ready server:\n{}", agent.log()));
                    }
                    Some(_) => sleep(POLL_INTERVAL),
                }
            }
            log = agent.log();
        }
        Err(format!("the server does not start:\n{log}"))
    }

    fn spawn(binary: &Path, scenario: &Scenario, role: Role) -> Self {
        let directory = TempDir::new().unwrap();
        let (own, of_server) = (PORTS.map(|name| (name, ReservedPort::new())), [(); 2].map(|()| ReservedPort::new()));
        let [server_gossip, server_grpc] = of_server.each_ref().map(|port| port.address);
        let ports = own.each_ref().map(|(name, port)| (*name, port.address));
        let mut variables: BTreeMap<_, _> =
            ports.iter().map(|(name, at)| (format!("{name}_port"), at.port().to_string())).collect();
        variables.insert("dir".into(), directory.path().display().to_string());
        let mut base = json!({
            "server": true, "bootstrap": true, "node_name": "node1", "node_id": NODE_ID, "bind_addr": "127.0.0.1",
            "data_dir": directory.path().join("data"), "disable_update_check": true, "performance": {"raft_multiplier": 1},
            "ports": ports.iter().map(|(name, at)| (*name, at.port())).collect::<Value>(),
        });
        base["ports"]["dns"] = json!(-1);
        if scenario.has_acls {
            let tokens = json!({"initial_management": "root", "agent": "root"});
            base["acl"] = json!({"enabled": true, "default_policy": "deny", "tokens": tokens});
        }
        let configs = scenario.configs.iter().map(|config| serde_json::from_str(&fill(config, &variables)).unwrap());
        let mut configs: Vec<Value> = std::iter::once(base).chain(configs).collect();
        let log = fs::File::create(directory.path().join("log")).unwrap();
        let start = |name: &str, configs: &[Value]| {
            let mut command = command(binary);
            command.arg("agent");
            for (index, config) in configs.iter().enumerate() {
                let file = directory.path().join(format!("{name}{index}.json"));
                fs::write(&file, config.to_string()).unwrap();
                command.arg("-config-file").arg(file);
            }
            Process::writing_to(&mut command, &log).unwrap()
        };
        let mut children = Vec::new();
        if role == Role::Client {
            let mut behind = configs.clone();
            for config in behind.iter_mut().skip(1) {
                config.as_object_mut().unwrap().retain(|key, _| !KEYS_OF_THE_NODE.contains(&key.as_str()));
            }
            behind.push(json!({
                "node_name": SERVER_BEHIND, "node_id": "", "log_level": "info", "data_dir": directory.path().join("behind"),
                "ports": {"serf_lan": server_gossip.port(), "http": -1, "grpc": -1, "grpc_tls": server_grpc.port(), "admin": -1},
            }));
            let mut server = start("behind", &behind);
            await_announcement(&mut server, &directory.path().join("log"));
            children.push(server);
            configs.push(json!({
                "server": false, "bootstrap": false, "retry_join": [server_gossip], "retry_interval": "50ms", "log_level": "debug",
            }));
        }
        children.push(start("", &configs));
        let reserved = own.into_iter().map(|(_, port)| port).chain(of_server).collect();
        Self { children, http: ports[0].1, variables, directory, _ports: reserved }
    }

    /// Returns the first path whose response shows that the server is not ready. A scenario may block a path, or turn its feature off.
    fn missing(&self, scenario: &Scenario) -> Option<&'static str> {
        let leader = format!(":{}", self.variables["server_port"]);
        let token: &[&str] = if scenario.has_acls { &["X-Consul-Token: root"] } else { &[] };
        let signs = [
            ("/v1/status/leader", leader.as_str()),
            ("/v1/health/service/consul", "serfHealth"),
            ("/v1/health/node/node1", "serfHealth"),
            ("/v1/catalog/nodes?filter=Node==node1", "lan_ipv4"),
            ("/v1/connect/ca/roots", "BEGIN CERTIFICATE"),
        ];
        let lacks = |(path, sign): &(&str, &str)| {
            let Ok(response) = http::request(self.http, "GET", path, token, b"") else { return true };
            let is_off = ["is blocked by", "must be enabled"].iter().any(|text| response.text().contains(text));
            // A scenario that bootstraps ACLs itself has no token yet.
            let is_hidden = !scenario.has_acls && response.header("X-Consul-Default-Acl-Policy") == Some("deny");
            !(response.text().contains(sign) || is_off || (is_hidden && response.text().starts_with('[')))
        };
        signs.into_iter().find(lacks).map(|(path, _)| path)
    }

    /// Whether a full sync is due before the periodic one. In the middle of a scenario, it would copy virtual IPs from the catalog into
    /// the agent's services.
    fn has_sync_pending(&self) -> bool {
        let log = self.log();
        log.lines().rfind(|line| line.contains("scheduled a full sync")).is_none_or(|line| line.contains("Request"))
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap_or_default()
    }
}
