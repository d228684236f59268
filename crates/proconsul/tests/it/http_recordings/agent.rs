//! The server of a scenario: proconsul or Consul, started by the same command and files.
use std::{
    collections::BTreeMap,
    fs,
    net::{SocketAddr, TcpListener},
    path::Path,
    process::{Child, Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::scenario::Scenario;
use crate::support::http;

pub(crate) const NODE_ID: &str = "11111111-1111-4111-8111-111111111111";
const PORTS: [&str; 6] = ["http", "server", "serf_lan", "serf_wan", "grpc", "grpc_tls"];
const START_LIMIT: Duration = Duration::from_secs(90);

/// Starts that may fail because another program took a port between its choice and its use. Consul cannot pick ports itself.
const START_ATTEMPTS: usize = 3;

/// A server that is killed when this is dropped.
pub(crate) struct Agent {
    child: Child,
    pub(crate) http: SocketAddr,
    /// Its ports and its directory, by their names in scenarios.
    pub(crate) variables: BTreeMap<String, String>,
    directory: TempDir,
}

/// Replaces each `{{name}}`.
pub(crate) fn fill(text: &str, variables: &BTreeMap<String, String>) -> String {
    variables.iter().fold(text.to_owned(), |text, (name, value)| text.replace(&format!("{{{{{name}}}}}"), value))
}

impl Agent {
    /// Returns a server that leads, has a CA, and is in its catalog. The error is its log.
    pub(crate) fn start(binary: &Path, scenario: &Scenario) -> Result<Self, String> {
        let mut log = String::new();
        for _ in 0..START_ATTEMPTS {
            let (mut agent, began) = (Self::spawn(binary, scenario), Instant::now());
            while agent.child.try_wait().unwrap().is_none() {
                match agent.missing(scenario) {
                    None => return Ok(agent),
                    Some(path) if began.elapsed() > START_LIMIT => {
                        return Err(format!("{path} does not show a ready server:\n{}", agent.log()));
                    }
                    Some(_) => sleep(Duration::from_millis(50)),
                }
            }
            log = agent.log();
        }
        Err(format!("the server does not start:\n{log}"))
    }

    fn spawn(binary: &Path, scenario: &Scenario) -> Self {
        let directory = TempDir::new().unwrap();
        let held = PORTS.map(|name| (name, TcpListener::bind("127.0.0.1:0").unwrap()));
        let ports = held.map(|(name, listener)| (name, listener.local_addr().unwrap()));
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
        let mut command = Command::new(binary);
        command.arg("agent");
        for (index, config) in [base.to_string()].iter().chain(&scenario.configs).enumerate() {
            let file = directory.path().join(format!("{index}.json"));
            fs::write(&file, fill(config, &variables)).unwrap();
            command.arg("-config-file").arg(file);
        }
        let log = fs::File::create(directory.path().join("log")).unwrap();
        let child = command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap();
        Self { child, http: ports[0].1, variables, directory }
    }

    /// Returns the first path whose response shows that the server is not ready. A scenario may block a path, or turn its feature off.
    fn missing(&self, scenario: &Scenario) -> Option<&'static str> {
        let leader = format!(":{}", self.variables["server_port"]);
        let token: &[&str] = if scenario.has_acls { &["X-Consul-Token: root"] } else { &[] };
        let signs = [
            ("/v1/status/leader", leader.as_str()),
            ("/v1/health/service/consul", "serfHealth"),
            ("/v1/catalog/nodes", "lan_ipv4"),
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

    fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        let _ended_already = self.child.kill();
        let _ = self.child.wait();
    }
}
