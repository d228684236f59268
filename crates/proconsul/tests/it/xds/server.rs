//! A server with a data directory and gRPC ports, and the writes that the tests share.
use std::{ffi::OsStr, fs, io::Write, net::SocketAddr, path::PathBuf, process::Stdio, thread};

use proconsul_admin::{
    Address,
    client::Client,
    view::{ConnView, ProxiesView, ProxyView},
};
use proconsul_convert::methods::AnyMethod;
use proconsul_structs::{
    json::{Form, from_payload, from_wire, to_wire},
    registry,
};
use proconsul_types::MethodRow;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{io::AsyncWriteExt, net::TcpStream};

use super::proxy::RUNTIME;
use crate::support::{Running, err, eventually, out, proconsul, until};

/// The node on which the tests register their proxies. Nothing dials its address.
pub(super) const NODE: &str = "rack-1";

/// A running server. A test that fails prints its log.
pub(super) struct Server {
    pub(super) running: Running,
    /// `acl.tokens.initial_management`, with which calls are made.
    token: String,
    folder: TempDir,
}

impl Server {
    /// Starts a cluster of one with these keys besides the usual ones, and waits for its CA.
    pub(super) fn start(keys: &Value) -> Self {
        Self::start_with(keys, &[])
    }

    /// As [`start`](Self::start), with these environment variables.
    pub(super) fn start_with(keys: &Value, variables: &[(&str, &OsStr)]) -> Self {
        let server = Self::spawn_with(keys, variables);
        server.call_until("Catalog.ListServices", &json!({}), "\"consul\"");
        server.call_until("ConnectCA.Roots", &json!({}), "BEGIN CERTIFICATE");
        server
    }

    /// Starts the process, and waits only for its ports.
    pub(super) fn spawn(keys: &Value) -> Self {
        Self::spawn_with(keys, &[])
    }

    fn spawn_with(keys: &Value, variables: &[(&str, &OsStr)]) -> Self {
        let folder = TempDir::new().unwrap();
        let mut config = json!({
            "server": true,
            "bootstrap_expect": 1,
            "node_name": "srv-main",
            "data_dir": folder.path().join("data"),
            "bind_addr": "127.0.0.1",
            "ports": {"server": 0, "serf_lan": 0, "admin": -1, "http": -1, "dns": -1},
            "connect": {"enabled": true},
            "performance": {"raft_multiplier": 1},
        });
        config.as_object_mut().unwrap().extend(keys.as_object().cloned().unwrap_or_default());
        let file = folder.path().join("config.json");
        fs::write(&file, config.to_string()).unwrap();
        let ports = ["--serf-wan-port", "0", "--grpc-port", "0", "--grpc-tls-port", "0"];
        let mut command = proconsul();
        command.envs(variables.iter().copied());
        let running = Running::of(command.args(["server", "--json"]).args(ports).arg("--config-file").arg(file));
        let token = config["acl"]["tokens"]["initial_management"].as_str().unwrap_or_default().to_owned();
        Self { running, token, folder }
    }

    /// Address of a listener, such as `grpc`.
    pub(super) fn address(&self, listener: &str) -> SocketAddr {
        self.running.announced["listening"][listener].as_str().expect(listener).parse().unwrap()
    }

    pub(super) fn admin_socket(&self) -> PathBuf {
        self.folder.path().join("data/admin.sock")
    }

    /// Makes a call with the JSON of `proconsul rpc call`. Only a gRPC call starts that command, which costs more than the call.
    pub(super) fn try_call(&self, method: &str, body: &Value) -> Result<String, String> {
        match proconsul_convert::methods::find(method).expect("a known method") {
            AnyMethod::NetRpc(row) => self.call_directly(row, body),
            AnyMethod::Grpc(_) => self.call_by_command(method, body),
        }
    }

    fn call_directly(&self, row: &MethodRow, body: &Value) -> Result<String, String> {
        let [request_shape, reply_shape] = [row.arg, row.reply].map(|name| (registry::find(name).expect(name).shape)());
        let mut request = from_payload(request_shape, body.clone());
        if !self.token.is_empty() {
            request["Token"] = self.token.as_str().into();
        }
        let request = to_wire(request_shape, Form::Cli, &request).unwrap();
        let reply = RUNTIME.block_on(async {
            let mut tcp = TcpStream::connect(self.running.address).await.unwrap();
            tcp.set_nodelay(true).unwrap();
            tcp.write_all(&[0]).await.unwrap();
            proconsul_netrpc::client::Client::new(tcp).call_raw(row.name, &request, None).await
        });
        Ok(from_wire(reply_shape, Form::Cli, &reply.map_err(|error| error.to_string())?).unwrap().to_string())
    }

    fn call_by_command(&self, method: &str, body: &Value) -> Result<String, String> {
        let mut command = self.running.calling(method, "-");
        command.args((!self.token.is_empty()).then_some(["--token", &self.token]).into_iter().flatten());
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        Write::write_all(&mut child.stdin.take().unwrap(), body.to_string().as_bytes()).unwrap();
        let output = child.wait_with_output().unwrap();
        if output.status.success() { Ok(out(&output)) } else { Err(err(&output)) }
    }

    /// Makes a call that must succeed. It is repeated only while the new leader still converts intentions.
    pub(super) fn call(&self, method: &str, body: &Value) -> Value {
        let is_early = |error: &String| error.contains("read only while being upgraded");
        let reply = until(method, || self.try_call(method, body), |reply| !reply.as_ref().is_err_and(is_early));
        serde_json::from_str(&reply.unwrap_or_else(|error| panic!("{method}: {error}"))).unwrap_or_default()
    }

    /// Repeats a call until its reply contains `text`.
    pub(super) fn call_until(&self, method: &str, body: &Value, text: &str) -> Value {
        let fits = |reply: &Result<String, String>| reply.as_ref().is_ok_and(|reply| reply.contains(text));
        serde_json::from_str(&until(method, || self.try_call(method, body), fits).unwrap()).unwrap()
    }

    /// Registers the sidecar `id` of `service` in the catalog, with more keys of its `Proxy`.
    pub(super) fn register(&self, id: &str, service: &str, mut proxy: Value) {
        proxy["DestinationServiceName"] = service.into();
        proxy["LocalServicePort"] = 8080.into();
        let name = format!("{service}-sidecar-proxy");
        let sidecar = json!({"ID": id, "Service": name, "Kind": "connect-proxy", "Port": 7000, "Proxy": proxy});
        self.call("Catalog.Register", &json!({"Node": NODE, "Address": "127.0.2.1", "Service": sidecar}));
    }

    pub(super) fn write_entry(&self, entry: Value) {
        self.call("ConfigEntry.Apply", &json!({"Op": "upsert", "Entry": entry}));
    }

    /// Denies connections from `source` to `service`, which changes the public listener of its sidecars.
    pub(super) fn deny(&self, source: &str, service: &str) {
        let sources = json!([{"Name": source, "Action": "deny"}]);
        self.write_entry(json!({"Kind": "service-intentions", "Name": service, "Sources": sources}));
    }

    /// Waits until `proconsul explain proxy` prints `text`.
    pub(super) fn explains(&self, id: &str, text: &str) {
        let explain =
            || out(&proconsul().args(["explain", "proxy", id, "--admin"]).arg(self.admin_socket()).output().unwrap());
        until(text, explain, |report| report.contains(text));
    }

    fn admin(&self) -> Client {
        Client::new(Address::Unix(self.admin_socket()))
    }

    pub(super) fn proxies(&self) -> ProxiesView {
        RUNTIME.block_on(self.admin().get("/v1/proxies")).unwrap()
    }

    /// Closes the connection that comes from this address.
    pub(super) fn close_connection(&self, peer: &str) {
        let connections: Vec<ConnView> = RUNTIME.block_on(self.admin().get("/v1/conns")).unwrap();
        let connection = connections.iter().find(|connection| connection.peer == peer).expect("it is connected");
        assert!(RUNTIME.block_on(self.admin().kill(connection.id, None)).unwrap());
    }

    /// Waits until the open stream of the proxy `id` has this state.
    pub(super) fn stream_in_state(&self, id: &str, state: &str) -> ProxyView {
        eventually(&format!("{id} is {state}"), || {
            let open = self.proxies().open;
            open.iter().find(|stream| stream.id == id && stream.state == state).cloned().ok_or(open)
        })
    }

    /// Returns the sum of the series of the metric whose Prometheus name ends with `name`.
    pub(super) fn metric(&self, name: &str) -> f64 {
        let text = RUNTIME.block_on(self.admin().text("/metrics")).unwrap();
        let series = text.lines().filter(|line| line.split(['{', ' ']).next().is_some_and(|own| own.ends_with(name)));
        let values: Vec<f64> = series.map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect();
        assert!(!values.is_empty(), "there is no metric {name}");
        values.iter().sum()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("---- server at {}\n{}", self.running.address, self.running.log_lines().join("\n"));
        }
    }
}
