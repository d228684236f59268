//! The guards of `SECURITY.md` on the HTTP API and the gRPC port of a server and of a client agent.
mod advisories; // the advisories, on the ways in other than the server port
mod letter_case; // names that differ only in letter case
mod property; // random requests to an agent change only what their tokens may write

use std::{fs, net::SocketAddr, time::Instant};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{
    DEV, PROMPTLY, Running, back_off,
    http::{self, Response},
    proconsul,
};

const ROOT: &str = "root";
const REGISTER: &str = "agent/service/register";

/// A server or a client agent, with ACLs that deny by default.
struct Node {
    running: Running,
    _folder: TempDir,
}

impl Node {
    fn start(name: &str, arguments: &[&str], mut config: Value) -> Self {
        let folder = TempDir::new().unwrap();
        let tokens = json!({"initial_management": ROOT, "agent": ROOT});
        config["acl"] = json!({"enabled": true, "default_policy": "deny", "token_ttl": "100ms", "tokens": tokens});
        config["node_name"] = name.into();
        fs::write(folder.path().join("node.json"), config.to_string()).unwrap();
        let running = Running::of(proconsul().current_dir(&folder).args(arguments).arg("--config-file=node.json"));
        let node = Self { running, _folder: folder };
        until("the node's registration", || {
            node.get(ROOT, &format!("health/node/{name}")).text().contains("serfHealth")
        });
        until("the CA", || node.get(ROOT, "connect/ca/roots").text().contains("CERTIFICATE"));
        node
    }

    fn server() -> Self {
        Self::start("server", &DEV, json!({}))
    }

    fn client(&self) -> Self {
        let arguments = [
            "agent",
            "--json",
            "-data-dir=data",
            "-bind=127.0.0.1",
            "-serf-lan-port=0",
            "-admin-port=-1",
            "-grpc-port=0",
        ];
        let config = json!({"retry_join": [self.address("serf_lan")], "limits": {"grpc_max_conns_per_client": 1}});
        Self::start("client", &arguments, config)
    }

    fn address(&self, port: &str) -> SocketAddr {
        self.running.announced["listening"][port].as_str().unwrap().parse().unwrap()
    }

    fn send(&self, token: &str, verb: &str, path: &str, body: &str) -> Response {
        let header = format!("X-Consul-Token: {token}");
        http::request(self.address("http"), verb, &format!("/v1/{path}"), &[&header], body.as_bytes()).unwrap()
    }

    fn get(&self, token: &str, path: &str) -> Response {
        self.send(token, "GET", path, "")
    }

    fn read(&self, path: &str) -> Value {
        serde_json::from_slice(&self.get(ROOT, path).body).unwrap()
    }

    #[track_caller]
    fn put(&self, token: &str, path: &str, body: &Value) -> Value {
        let response = self.send(token, "PUT", path, &body.to_string());
        assert_eq!(response.status, 200, "{path} {body}: {}", response.text());
        serde_json::from_slice(&response.body).unwrap_or_default()
    }

    /// Asserts that a write fails with an error that contains `cause`.
    #[track_caller]
    fn assert_refused(&self, token: &str, path: &str, body: &Value, cause: &str) {
        let response = self.send(token, "PUT", path, &body.to_string());
        assert!(response.status >= 400 && response.text().contains(cause), "{path} {body}: {}", response.text());
    }

    /// Creates a token with these rules, and returns its secret.
    fn token(&self, rules: &[String]) -> String {
        let name = format!("policy-{}", self.read("acl/policies").as_array().unwrap().len());
        self.put(ROOT, "acl/policy", &json!({"Name": name, "Rules": rules.join("\n")}));
        self.put(ROOT, "acl/token", &json!({"Policies": [{"Name": name}]}))["SecretID"].as_str().unwrap().to_owned()
    }
}

fn rule(resource: &str, name: &str, level: &str) -> String {
    let intentions = if resource.starts_with("service") { format!("intentions = {level:?}") } else { String::new() };
    format!("{resource} {name:?} {{ policy = {level:?} {intentions} }}")
}

/// Returns a registration on a node without an agent.
fn external(field: &str, record: &Value) -> Value {
    json!({"Node": "outside", "Address": "127.0.0.1", "SkipNodeUpdate": true, field: record})
}

#[track_caller]
fn until(what: &str, is_done: impl Fn() -> bool) {
    let start = Instant::now();
    while !is_done() {
        assert!(start.elapsed() < PROMPTLY, "timed out waiting for {what}");
        back_off(start);
    }
}
