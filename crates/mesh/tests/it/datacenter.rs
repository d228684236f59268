//! The agents of a test.
use std::{env, fs, path::PathBuf, process::Command, sync::LazyLock, time::Duration};

use proconsul_http_client::Stream;
use proconsul_mesh::{Agent, Mesh};
pub(crate) use proconsul_testkit::{PATIENCE, Process, ReservedPort, until};
use proconsul_testkit::{built_program, command, ensure_seeded};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};

pub(crate) const ROOT: &str = "5f0c2a9e-7d41-4b6a-9c33-0e8d1f2b4a67";

static PROGRAM: LazyLock<PathBuf> =
    LazyLock::new(|| env::var_os("PROCONSUL_BIN").map_or_else(|| built_program("proconsul"), PathBuf::from));

pub(crate) static IS_CONSUL: LazyLock<bool> = LazyLock::new(|| {
    !String::from_utf8_lossy(&command(&*PROGRAM).arg("version").output().unwrap().stdout).contains("proconsul")
});

pub(crate) fn is_scenario() -> bool {
    env::var_os("PROCONSUL_MESH_SCENARIO").is_some()
}

/// Checks a condition for longer than a server waits before it believes that its token is rejected.
pub(crate) async fn throughout(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    for _ in 0..30 {
        assert!(soon(condition()).await, "no longer: {what}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

pub(crate) fn soon<T>(event: impl Future<Output = T>) -> impl Future<Output = T> {
    let event = Box::pin(event);
    async { tokio::time::timeout(PATIENCE, event).await.expect("the event comes") }
}

/// Sends a request whose head lacks only its last lines, and returns the status and the body.
pub(crate) async fn exchange(io: impl Stream, head: &str, body: &str) -> Option<(u16, String)> {
    let mut io = BufReader::new(io);
    let (status, _) = send(&mut io, head, body).await?;
    let mut body = Vec::new();
    let _may_lack_close_notify = soon(io.read_to_end(&mut body)).await;
    Some((status, String::from_utf8_lossy(&body).into_owned()))
}

/// Sends a request without a body, and returns the status and the head. It does not wait for Envoy, which delays its close by a second.
pub(crate) async fn response_head(io: impl Stream, head: &str) -> Option<(u16, String)> {
    send(&mut BufReader::new(io), head, "").await
}

async fn send(io: &mut BufReader<impl Stream>, head: &str, body: &str) -> Option<(u16, String)> {
    let request =
        format!("{head}\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    io.write_all(request.as_bytes()).await.ok()?;
    io.flush().await.ok()?;
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        soon(io.read_line(&mut head)).await.ok().filter(|length| *length > 0)?;
    }
    Some((head.split(' ').nth(1)?.parse().ok()?, head))
}

pub(crate) struct Node {
    process: Option<Process>,
    folder: TempDir,
    /// HTTP, gRPC, the server port, and the gossip of the LAN and the WAN.
    ports: [ReservedPort; 5],
    pub(crate) config: Value,
}

impl Node {
    fn new(name: &str, settings: [&Value; 2]) -> Self {
        let folder = TempDir::new().unwrap();
        let ports = [(); 5].map(|()| ReservedPort::new());
        let [http, grpc, server, lan, wan] = ports.each_ref().map(|port| port.address.port());
        // The reservation does not cover UDP, so proconsul chooses the port of the LAN itself. For the WAN, 0 means none.
        let lan = if *IS_CONSUL || is_scenario() { lan } else { 0 };
        let has_wan = settings.iter().any(|more| more["primary_datacenter"].is_string());
        let mut config = json!({
            "node_name": name,
            "data_dir": folder.path().join("data"),
            "bind_addr": "127.0.0.1",
            "disable_update_check": true,
            "log_level": "warn",
            "performance": {"raft_multiplier": 1},
            "ports": {"http": http, "grpc": grpc, "server": server, "serf_lan": lan,
                "serf_wan": if has_wan { i32::from(wan) } else { -1 }, "dns": -1, "grpc_tls": -1},
            "connect": {"enabled": true},
            "acl": {"enabled": true, "default_policy": "deny", "tokens": {"initial_management": ROOT, "agent": ROOT}},
        });
        if !*IS_CONSUL {
            config["ports"]["admin"] = json!(-1);
        }
        config.as_object_mut().unwrap().extend(settings.into_iter().flat_map(|more| more.as_object().unwrap().clone()));
        Self { process: None, folder, ports, config }
    }

    /// Starts the process, and does not wait for it.
    pub(crate) fn spawn(&mut self) {
        let file = self.folder.path().join("config.json");
        fs::write(&file, self.config.to_string()).unwrap();
        self.process = Some(Process::start(self.command().args(["agent", "-config-file"]).arg(file)).unwrap());
    }

    pub(crate) async fn start(&mut self) {
        self.spawn();
        until("the agent is ready", async || {
            assert_eq!(self.process.as_mut().unwrap().child.try_wait().unwrap(), None);
            // The leader registers its node after it has set up ACLs and the CA. An agent would cache a token that is used too early.
            let nodes = self.request("GET", "catalog/nodes?consistent", &Value::Null).await;
            nodes.is_some_and(|(_, nodes)| nodes.contains(&self.config["node_name"].to_string()))
        })
        .await;
    }

    /// Lets the agent leave the cluster, and waits for its exit.
    pub(crate) async fn leave(&mut self) {
        let child = &mut self.process.as_mut().unwrap().child;
        kill_process(Pid::from_child(child), Signal::TERM).unwrap();
        until("the agent exits", async || child.try_wait().unwrap().is_some()).await;
    }

    pub(crate) fn log(&self) -> String {
        self.process.as_ref().unwrap().output()
    }

    pub(crate) fn freeze(&self) {
        kill_process(Pid::from_child(&self.process.as_ref().unwrap().child), Signal::STOP).unwrap();
    }

    pub(crate) fn kill(&mut self) {
        self.process = None;
    }

    /// Kills the agent, and removes its registrations from its disk.
    pub(crate) fn crash(&mut self) {
        self.kill();
        for saved in ["data/services", "data/checks"] {
            let _may_be_absent = fs::remove_dir_all(self.folder.path().join(saved));
        }
    }

    pub(crate) fn variables(&self, token: &str) -> [(&'static str, String); 3] {
        let [http, grpc, ..] = self.ports.each_ref().map(|port| port.address.to_string());
        [("CONSUL_HTTP_ADDR", http), ("CONSUL_GRPC_ADDR", grpc), ("CONSUL_HTTP_TOKEN", token.to_owned())]
    }

    pub(crate) fn command(&self) -> Command {
        let mut command = command(&*PROGRAM);
        command.envs(self.variables(ROOT));
        command
    }

    pub(crate) async fn request(&self, verb: &str, path: &str, body: &Value) -> Option<(u16, String)> {
        self.request_as(ROOT, verb, path, body).await
    }

    pub(crate) async fn request_as(&self, token: &str, verb: &str, path: &str, body: &Value) -> Option<(u16, String)> {
        let head = format!("{verb} /v1/{path} HTTP/1.0\r\nX-Consul-Token: {token}");
        let body = if body.is_null() { String::new() } else { body.to_string() };
        exchange(TcpStream::connect(self.ports[0].address).await.ok()?, &head, &body).await
    }
}

pub(crate) struct Datacenter {
    /// The agent of the services.
    pub(crate) local: Node,
    /// `None`: the local agent is the server.
    pub(crate) server: Option<Node>,
}

impl Datacenter {
    pub(crate) async fn start() -> Self {
        Self::with(json!({})).await
    }

    pub(crate) async fn with(settings: Value) -> Self {
        Self::of(settings, is_scenario()).await
    }

    pub(crate) async fn of(settings: Value, has_client_agent: bool) -> Self {
        ensure_seeded();
        let server = Node::new("server", [&json!({"server": true, "bootstrap": true}), &settings]);
        Self::around(server, &settings, has_client_agent).await
    }

    async fn around(mut server: Node, settings: &Value, has_client_agent: bool) -> Self {
        ensure_seeded();
        server.start().await;
        let alone = Self { local: server, server: None };
        if !has_client_agent {
            return alone;
        }
        let gossip = format!("127.0.0.1:{}", alone.get("agent/members").await[0]["Port"]);
        let mut local = Node::new("client", [&json!({"retry_join": [gossip]}), settings]);
        local.start().await;
        Self { local, server: Some(alone.local) }
    }

    /// Starts `dc1` and `dc2`. In `dc1`, which is the primary, `shop` may call `billing`.
    pub(crate) async fn pair(down_policy: &str, has_client_agent_in_dc2: bool) -> (Self, Self) {
        let primary = Self::of(json!({"primary_datacenter": "dc1"}), false).await;
        primary.shop_to("billing", "allow").await;
        let gossip = format!("127.0.0.1:{}", primary.get("agent/members?wan=1").await[0]["Port"]);
        let tokens = json!({"agent": ROOT, "replication": ROOT});
        let acl = json!({"enabled": true, "default_policy": "deny", "down_policy": down_policy, "tokens": tokens});
        let settings = json!({"datacenter": "dc2", "primary_datacenter": "dc1", "acl": acl});
        let role = json!({"server": true, "bootstrap": true, "retry_join_wan": [gossip], "retry_interval_wan": "1s"});
        let secondary = Self::around(Node::new("server", [&role, &settings]), &settings, has_client_agent_in_dc2).await;
        for path in ["config/service-intentions/billing", "agent/connect/ca/leaf/first"] {
            until(path, async || matches!(secondary.local.request("GET", path, &Value::Null).await, Some((200, _))))
                .await;
        }
        (primary, secondary)
    }

    /// Starts another server, without which the first has no quorum.
    pub(crate) async fn second_voter(&self) -> Node {
        self.put(
            "operator/autopilot/configuration",
            json!({"MaxTrailingLogs": 250, "LastContactThreshold": "10s", "ServerStabilizationTime": "0s"}),
        )
        .await;
        let gossip = format!("127.0.0.1:{}", self.get("agent/members").await[0]["Port"]);
        let mut node = Node::new("second", [&json!({"server": true}), &json!({"retry_join": [gossip]})]);
        node.start().await;
        until("it votes", async || self.get("operator/raft/configuration").await["Servers"][1]["Voter"] == true).await;
        node
    }

    pub(crate) async fn api(&self, verb: &str, path: &str, body: Value) -> Value {
        let (status, text) = self.local.request(verb, path, &body).await.unwrap();
        assert_eq!(status, 200, "{verb} {path} {body}: {text}");
        serde_json::from_str(&text).unwrap_or_default()
    }

    pub(crate) async fn get(&self, path: &str) -> Value {
        self.api("GET", path, Value::Null).await
    }

    pub(crate) async fn put(&self, path: &str, body: Value) -> Value {
        self.api("PUT", path, body).await
    }

    /// Returns a new token with the identity of `service`.
    pub(crate) async fn token(&self, service: &str) -> String {
        let token = self.put("acl/token", json!({"ServiceIdentities": [{"ServiceName": service}]})).await;
        token["SecretID"].as_str().unwrap().to_owned()
    }

    pub(crate) async fn delete_token(&self, secret: &str) {
        let (_, token) = self.local.request_as(secret, "GET", "acl/token/self", &Value::Null).await.unwrap();
        let token: Value = serde_json::from_str(&token).unwrap();
        self.api("DELETE", &format!("acl/token/{}", token["AccessorID"].as_str().unwrap()), Value::Null).await;
    }

    /// Writes a config entry.
    pub(crate) async fn entry(&self, kind: &str, name: &str, mut fields: Value) {
        (fields["Kind"], fields["Name"]) = (kind.into(), name.into());
        self.put("config", fields).await;
    }

    pub(crate) fn agent(&self, token: &str) -> Agent {
        Agent::from_vars(self.local.variables(token)).unwrap()
    }

    pub(crate) async fn join(&self, service: &str) -> Mesh {
        self.agent(&self.token(service).await).join(service).await.unwrap()
    }

    pub(crate) async fn protocol(&self, service: &str, protocol: &str) {
        self.put("config", json!({"Kind": "service-defaults", "Name": service, "Protocol": protocol})).await;
    }

    pub(crate) async fn intentions(&self, service: &str, sources: Value) {
        self.put("config", json!({"Kind": "service-intentions", "Name": service, "Sources": sources})).await;
    }

    /// Sets the only intention for `service`, whose source is `shop`.
    pub(crate) async fn shop_to(&self, service: &str, action: &str) {
        self.intentions(service, json!([{"Name": "shop", "Action": action}])).await;
    }

    /// Waits until the checks of the instances of `service` have these statuses.
    pub(crate) async fn lists(&self, service: &str, statuses: &[&str]) {
        until(&format!("{service} is {statuses:?}"), async || {
            let checks = self.get(&format!("health/checks/{service}")).await;
            checks.as_array().unwrap().iter().map(|check| &check["Status"]).eq(statuses)
        })
        .await;
    }
}
