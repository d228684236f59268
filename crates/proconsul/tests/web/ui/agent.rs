//! Agents on ports that the operating system chooses, and requests to their HTTP API.
use std::{
    io::{Read, Write},
    net::TcpStream,
};

use proconsul_testkit::{PATIENCE, Process, command, until_blocking};
use serde_json::{Value, json};
use tempfile::TempDir;

pub(super) const MANAGEMENT: &str = "11111111-2222-3333-4444-555555555555";

/// ACLs with a default policy of `deny`. [`MANAGEMENT`] is also each agent's own token.
pub(super) const DENY: &str = r#"acl {
  enabled = true
  default_policy = "deny"
  token_ttl = "1s"
  tokens { initial_management = "11111111-2222-3333-4444-555555555555", agent = "11111111-2222-3333-4444-555555555555" }
}"#;

const COMMON_FLAGS: &str = "--json --ui --bind 127.0.0.1 --http-port 0 --dns-port -1 --grpc-port -1 --grpc-tls-port 0 \
                            --admin-port -1 --serf-lan-port 0 --log-level debug";

/// A running agent; killed when dropped.
pub(super) struct Agent {
    pub(super) process: Process,
    pub(super) http: String,
    /// Empty unless the agent was started with an HTTPS port.
    pub(super) https: String,
    /// Empty unless the agent was started with an admin port.
    pub(super) admin: String,
    pub(super) gossip: String,
    pub(super) wan_gossip: String,
    _data: TempDir,
}

impl Agent {
    pub(super) fn server(name: &str, flags: &[&str]) -> Self {
        Self::start(name, &[&["--server", "--server-port", "0", "--serf-wan-port", "0"], flags].concat())
    }

    pub(super) fn client(name: &str, flags: &[&str]) -> Self {
        Self::start(name, flags)
    }

    /// Starts a server that is a datacenter of its own, and waits until it leads.
    pub(super) fn alone(name: &str, flags: &[&str]) -> Self {
        let server = Self::server(name, &[&["--bootstrap"], flags].concat());
        server.await_response("/v1/catalog/nodes", name);
        server
    }

    fn start(name: &str, flags: &[&str]) -> Self {
        let data = TempDir::new().unwrap();
        let mut command = command(crate::binary());
        command.args(["agent", "--node", name, "--data-dir"]).arg(data.path());
        let mut process = Process::start(command.args(COMMON_FLAGS.split_whitespace()).args(flags)).unwrap();
        let line = process.next_line().unwrap_or_else(|error| panic!("{name}: {error}"));
        let line: Value = serde_json::from_str(&line).unwrap();
        let [http, https, admin, gossip, wan_gossip] = ["http", "https", "admin", "serf_lan", "serf_wan"]
            .map(|port| line["listening"][port].as_str().unwrap_or_default().to_owned());
        Self { process, http, https, admin, gossip, wan_gossip, _data: data }
    }

    /// Sends a request such as `GET /v1/kv/a`, and returns the status and the body of the response.
    pub(super) fn send(&self, token: &str, request: &str, body: &[u8]) -> (u16, Vec<u8>) {
        let mut socket = TcpStream::connect(&self.http).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        let head = format!("{request} HTTP/1.0\r\nX-Consul-Token: {token}\r\nContent-Length: {}\r\n\r\n", body.len());
        socket.write_all(&[head.as_bytes(), body].concat()).unwrap();
        let mut response = Vec::new();
        socket.read_to_end(&mut response).unwrap();
        let end = response.windows(4).position(|bytes| bytes == b"\r\n\r\n").unwrap();
        (String::from_utf8_lossy(&response[9..12]).parse().unwrap(), response.split_off(end + 4))
    }

    /// Sends a request with the management token, and returns the body of its successful response.
    pub(super) fn bytes(&self, request: &str, body: &[u8]) -> Vec<u8> {
        let (status, body) = self.send(MANAGEMENT, request, body);
        assert_eq!(status, 200, "{request}: {}", String::from_utf8_lossy(&body));
        body
    }

    pub(super) fn call(&self, request: &str, body: &Value) -> Value {
        serde_json::from_slice(&self.bytes(request, body.to_string().as_bytes())).unwrap()
    }

    pub(super) fn get(&self, path: &str) -> Value {
        serde_json::from_slice(&self.bytes(&format!("GET {path}"), b"")).unwrap()
    }

    /// Creates a token with a policy of these rules and with these further fields, and returns its secret.
    pub(super) fn token(&self, name: &str, rules: &str, mut token: Value) -> String {
        self.call("PUT /v1/acl/policy", &json!({"Name": name, "Rules": rules}));
        token["Policies"] = json!([{"Name": name}]);
        self.call("PUT /v1/acl/token", &token)["SecretID"].as_str().unwrap().to_owned()
    }

    /// Returns the value of a key, which is empty if the key is missing.
    pub(super) fn value(&self, key: &str) -> String {
        String::from_utf8(self.send(MANAGEMENT, &format!("GET /v1/kv/{key}?raw"), b"").1).unwrap()
    }

    /// Waits until a path has a successful response that contains this text.
    pub(super) fn await_response(&self, path: &str, text: &str) {
        until_blocking(&format!("{path} has {text}"), || {
            let (status, body) = self.send(MANAGEMENT, &format!("GET {path}"), b"");
            let body = String::from_utf8_lossy(&body);
            if status == 200 && body.contains(text) { Ok(()) } else { Err(format!("{status} {body}")) }
        });
    }
}
