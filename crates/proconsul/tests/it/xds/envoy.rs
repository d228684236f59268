//! A real Envoy, from the `PATH`.
mod accepted; // Envoy accepts what is sent for generated entries and instances
mod gateways; // certificates, weights and rewrites of an API gateway
mod guards; // what cannot be enforced denies
mod guide; // the commands of docs/envoy.md
mod tls; // TLS 1.3, and the servers of JWT providers
mod traffic; // denials and gateways

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    net::{SocketAddr, TcpListener},
    process::{Child, Command},
    thread,
};

use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::server::{NODE, Server};
use crate::support::{ReservedPort, http, proconsul, until};

/// A process that is killed when the test ends. A test that fails prints its output.
struct Background {
    child: Child,
    log: NamedTempFile,
}

impl Background {
    fn start(command: &mut Command) -> Self {
        let log = NamedTempFile::new().unwrap();
        let output = || log.as_file().try_clone().unwrap();
        let child = command.stdout(output()).stderr(output()).spawn().unwrap();
        Self { child, log }
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ended = (self.child.kill(), self.child.wait());
        if thread::panicking() {
            eprintln!("---- process {}\n{}", self.child.id(), fs::read_to_string(self.log.path()).unwrap_or_default());
        }
    }
}

struct Envoy {
    process: Background,
    admin: ReservedPort,
    /// The port with which the proxy is registered.
    public: ReservedPort,
}

impl Envoy {
    /// Registers a proxy, and starts it with `proconsul connect envoy`.
    fn start(server: &Server, id: &str, kind: &str, proxy: Value) -> Self {
        let admin = ReservedPort::new();
        let public = ReservedPort::new();
        register(
            server,
            json!({"Service": id, "Kind": kind, "Address": "127.0.0.1", "Port": public.address.port(), "Proxy": proxy}),
        );
        let mut command = proconsul();
        command.args(["connect", "envoy", "-node-name", NODE, "-proxy-id", id]);
        for (flag, address) in [
            ("-http-addr", server.address("http")),
            ("-grpc-addr", server.address("grpc")),
            ("-admin-bind", admin.address),
        ] {
            command.arg(flag).arg(address.to_string());
        }
        command.args(["--", "--concurrency", "1", "--log-level", "warn"]);
        Self { process: Background::start(&mut command), admin, public }
    }

    /// Reads a page of the admin listener; it is empty while Envoy does not respond.
    fn page(&self, path: &str) -> String {
        http::request(self.admin.address, "GET", path, &[], b"")
            .map(|page| page.text().into_owned())
            .unwrap_or_default()
    }

    /// Checks that Envoy has met no deprecated field. Before 1.35 it is sent those of Consul 1.21.
    #[track_caller]
    fn has_met_no_deprecated_field(&self, server: &Server) {
        if server.proxies().open.iter().all(|stream| stream.envoy_version.as_deref() >= Some("1.35")) {
            // Envoy's counter leaves out the bootstrap, and its log does not.
            let log = fs::read_to_string(self.process.log.path()).unwrap();
            assert!(!log.contains("Deprecated field"), "{log}");
        }
    }

    #[track_caller]
    fn shows(&self, path: &str, text: &str) {
        until(text, || self.page(path), |page| page.contains(text));
    }
}

fn server() -> Server {
    Server::start(&json!({"ports": {"server": 0, "serf_lan": 0, "admin": -1, "http": 0, "dns": -1}}))
}

fn register(server: &Server, service: Value) {
    server.call("Catalog.Register", &json!({"Node": NODE, "Address": "127.0.0.1", "Service": service}));
}

/// Starts an application that responds to every request with `status`, and returns its port.
fn application(status: u16) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        for mut connection in listener.incoming().map_while(Result::ok) {
            thread::spawn(move || {
                let _end_of_head = BufReader::new(&connection).lines().map_while(Result::ok).find(String::is_empty);
                let _closed =
                    write!(connection, "HTTP/1.1 {status} OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
            });
        }
    });
    port
}

/// Waits until a request gets this status.
#[track_caller]
fn responds(address: SocketAddr, status: u16) {
    responds_to(&[], address, status);
}

/// Waits until a request with these headers gets this status.
#[track_caller]
fn responds_to(headers: &[&str], address: SocketAddr, status: u16) {
    let call = || http::request(address, "GET", "/", headers, b"").map(|response| response.status);
    until(&format!("status {status}"), call, |got| got.as_ref().ok() == Some(&status)).unwrap();
}
