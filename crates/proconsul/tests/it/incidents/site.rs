//! Two servers and a client agent with ACLs. Each has a folder that stands for its host's `/opt`, `/etc` and `/var/log`.
use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::collector::Collector;
use crate::support::{
    BINARY, PROMPTLY, Running,
    http::{Response, request},
    proconsul, until,
};

pub(super) const MANAGEMENT: &str = "11111111-2222-3333-4444-555555555555";

/// Variables of a node's environment.
pub(super) type Variables<'a> = &'a [(&'static str, String)];

pub(super) struct Host {
    pub(super) process: Running,
    pub(super) name: &'static str,
    command: Command,
    folder: TempDir,
}

impl Host {
    /// Starts a server that leads its own cluster.
    pub(super) fn first_server(hcl: &str, variables: Variables<'_>) -> Self {
        let server = Self::start("s1", &json!({"server": true, "bootstrap": true}), hcl, variables);
        server.await_leader();
        server
    }

    /// Starts a client agent of this server.
    pub(super) fn client(&self, hcl: &str) -> Self {
        let agent = Self::start("web", &json!({"retry_join": [self.listening("serf_lan")]}), hcl, &[]);
        agent.await_leader();
        agent
    }

    pub(super) fn start(name: &'static str, role: &Value, hcl: &str, variables: Variables<'_>) -> Self {
        let folder = TempDir::new().unwrap();
        let common = json!({
            "node_name": name,
            "data_dir": "data",
            "bind_addr": "127.0.0.1",
            "ports": {"server": 0, "serf_lan": 0, "serf_wan": -1, "grpc_tls": -1, "admin": -1, "http": 0, "dns": -1},
            "performance": {"leave_drain_time": "100ms"},
            "autopilot": {"last_contact_threshold": "5s", "server_stabilization_time": "0s"},
            "acl": {"enabled": true, "default_policy": "deny", "tokens": {"initial_management": MANAGEMENT}},
        });
        let directory = folder.path().join("consul.d");
        fs::create_dir(&directory).unwrap();
        fs::write(directory.join("common.json"), common.to_string()).unwrap();
        fs::write(directory.join("role.json"), role.to_string()).unwrap();
        fs::write(directory.join("story.hcl"), hcl.replace("/var/log/consul", "log")).unwrap();
        let mut command = proconsul();
        command.args(["agent", "--json", "-config-dir=consul.d", "-server-port=0", "-grpc-port=0"]);
        // Only a flag can ask for a free WAN port.
        command.args(hcl.contains("primary_datacenter").then_some("-serf-wan-port=0"));
        command.current_dir(&folder).envs(variables.to_vec());
        Self { process: Running::of(&mut command), name, command, folder }
    }

    /// Ends it by a signal.
    pub(super) fn end(&mut self, signal: &str) {
        self.process.signal(signal);
        self.process.ended(PROMPTLY);
    }

    /// Starts a server again that is alone in its cluster.
    pub(super) fn start_again(&mut self) {
        self.process = Running::of(&mut self.command);
        self.await_leader();
    }

    pub(super) fn await_leader(&self) {
        until("a leader", || self.managed("GET", "acl/token/self", ""), |response| response.status == 200);
    }

    pub(super) fn path(&self, relative: &str) -> PathBuf {
        self.folder.path().join(relative)
    }

    pub(super) fn listening(&self, port: &str) -> &str {
        self.process.announced["listening"][port].as_str().unwrap()
    }

    pub(super) fn audit_log(&self) -> String {
        fs::read_to_string(self.path("log/audit.json")).unwrap()
    }

    pub(super) fn send(&self, verb: &str, path: &str, headers: &[&str], body: &str) -> Response {
        request(self.listening("http").parse().unwrap(), verb, &format!("/v1/{path}"), headers, body.as_bytes())
            .unwrap()
    }

    /// Sends a request with the management token.
    pub(super) fn managed(&self, verb: &str, path: &str, body: &str) -> Response {
        self.send(verb, path, &[&format!("X-Consul-Token: {MANAGEMENT}")], body)
    }

    pub(super) fn json(&self, path: &str) -> Value {
        serde_json::from_slice(&self.managed("GET", path, "").body).unwrap_or_default()
    }

    /// Returns the sum of a counter's series.
    pub(super) fn counter(&self, name: &str) -> u64 {
        let metrics = self.managed("GET", "agent/metrics?format=prometheus", "");
        let value = |line: &str| line.strip_prefix(name)?.rsplit_once(' ')?.1.parse::<u64>().ok();
        metrics.text().lines().filter_map(value).sum()
    }

    /// Creates a token that may write the keys below `app/`.
    pub(super) fn create_token(&self, accessor: &str, secret: &str) {
        let policy = json!({"Name": accessor, "Rules": r#"key_prefix "app/" { policy = "write" }"#});
        let token = json!({"AccessorID": accessor, "SecretID": secret, "Description": "deploy job", "Policies": [{"Name": accessor}]});
        for (path, body) in [("acl/policy", policy), ("acl/token", token)] {
            let response = self.managed("PUT", path, &body.to_string());
            assert_eq!(response.status, 200, "{}", response.text());
        }
    }

    /// Prepares a command of the manual to run on this host.
    pub(super) fn shell(&self, script: &str, token: &str) -> Command {
        let url = format!("--noproxy '*' http://{}", self.listening("http"));
        let places = [
            ("http://127.0.0.1:8500", &*url),
            ("/opt/consul", "./data"),
            ("/etc/consul.d", "consul.d"),
            ("/var/log/consul", "log"),
        ];
        let script = places.iter().fold(script.to_owned(), |script, (old, new)| script.replace(old, new));
        let search_path = format!("{}:{}", Path::new(BINARY).parent().unwrap().display(), env::var("PATH").unwrap());
        let mut command = Command::new("sh");
        command.args(["-c", &script]).current_dir(&self.folder).env_clear().env("PATH", search_path);
        command.env("CONSUL_HTTP_ADDR", self.listening("http")).env("CONSUL_HTTP_TOKEN", token);
        command
    }
}

pub(super) struct Site {
    pub(super) servers: [Host; 2],
    pub(super) agent: Host,
}

impl Site {
    /// Starts all three with this further configuration, and waits until both servers vote.
    pub(super) fn start(hcl: &str, variables: Variables<'_>) -> Self {
        let first = Host::first_server(hcl, variables);
        let joining = |is_server| json!({"server": is_server, "retry_join": [first.listening("serf_lan")]});
        let second = Host::start("s2", &joining(true), hcl, variables);
        let agent = Host::start("web", &joining(false), hcl, variables);
        let voters = || second.json("operator/raft/configuration").to_string().matches(r#""Voter":true"#).count();
        until("two voters", voters, |count| *count == 2);
        agent.await_leader();
        Self { servers: [first, second], agent }
    }

    pub(super) fn leader(&self) -> &Host {
        let find = || self.servers.iter().position(|server| server.json("status/leader") == server.listening("rpc"));
        &self.servers[until("a leader", find, Option::is_some).unwrap()]
    }

    /// Creates a token, and waits until both servers have it.
    pub(super) fn create_token(&self, accessor: &str, secret: &str) {
        self.agent.create_token(accessor, secret);
        for server in &self.servers {
            let read = || server.managed("GET", &format!("acl/token/{accessor}?stale"), "").status;
            until("the token", read, |status| *status == 200);
        }
    }

    /// Takes the leadership from the server that the agent calls. Returns that server and the leader.
    pub(super) fn with_a_follower_in_the_path(&self, collector: &Collector) -> (&Host, &Host) {
        for probe in 1..10 {
            let trace = format!("{probe:032x}");
            let header = format!("traceparent: 00-{trace}-00000000000000aa-01");
            self.agent.send("PUT", "kv/probe", &[&header, &format!("X-Consul-Token: {MANAGEMENT}")], "");
            let called = || {
                let spans = collector.trace(&trace).into_iter();
                spans.filter(|span| span.node == "web" && !span.called.is_empty()).max_by_key(|span| span.start)
            };
            let called = until("the agent's call", called, Option::is_some).unwrap().called;
            let called = self.servers.iter().find(|server| called.starts_with(server.name)).unwrap();
            let leader = self.leader();
            if called.name != leader.name {
                return (called, leader);
            }
            leader.managed("POST", "operator/raft/transfer-leader", "");
        }
        panic!("the agent always calls the leader");
    }
}
