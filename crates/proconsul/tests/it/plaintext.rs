//! No command sends a secret in plaintext if the environment asks for TLS, or to a port that requires TLS.
use std::{
    io::{self, Read, Write},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    process::{Command, Output},
    sync::mpsc::{Receiver, channel},
    thread::{self, JoinHandle},
};

use proconsul_testkit::Process;
use serde_json::json;
use tempfile::TempDir;

use crate::support::{DEV, Running, code, err, eventually, proconsul};

const TOKEN: &str = "open-sesame";

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

const CERTIFICATES: [(&str, &str); 3] = [
    ("CONSUL_CACERT", "consul-agent-ca.pem"),
    ("CONSUL_CLIENT_CERT", "dc1-cli-consul-0.pem"),
    ("CONSUL_CLIENT_KEY", "dc1-cli-consul-0-key.pem"),
];

/// Commands for each route of the server port. `@` stands for the address.
const ON_THE_SERVER_PORT: [&str; 6] = [
    "operator raft list-peers --server @",
    "rpc call ACL.TokenList --server @",
    "peering list --server @",
    "snapshot save a.snap --server @",
    "snapshot restore a.snap --server @",
    "bench @ ping --duration 10ms",
];

/// A relay that records what clients send, also after the server has closed the connection.
struct Tap {
    address: SocketAddr,
    connections: Receiver<(SocketAddr, JoinHandle<Vec<u8>>)>,
}

impl Tap {
    fn before(server: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, (accepted, connections)) = (listener.local_addr().unwrap(), channel());
        let relay = move |mut client: TcpStream| {
            let mut server = TcpStream::connect(server).unwrap();
            let (mut from, mut to) = (server.try_clone().unwrap(), client.try_clone().unwrap());
            thread::spawn(move || (io::copy(&mut from, &mut to), to.shutdown(Shutdown::Write)));
            let (mut sent, mut piece) = (Vec::new(), [0; 4096]);
            while let Ok(count @ 1..) = client.read(&mut piece) {
                sent.extend(&piece[..count]);
                let _closed = server.write_all(&piece[..count]);
            }
            let _closed = server.shutdown(Shutdown::Write);
            sent
        };
        thread::spawn(move || {
            while let Ok((client, from)) = listener.accept()
                && accepted.send((from, thread::spawn(move || relay(client)))).is_ok()
            {}
        });
        Self { address, connections }
    }

    /// Waits until the connections so far have ended, and returns the bytes of each.
    fn recorded(&self) -> Vec<Vec<u8>> {
        let last = TcpStream::connect(self.address).unwrap().local_addr().unwrap();
        let earlier = self.connections.iter().take_while(|(from, _)| *from != last);
        earlier.map(|(_, relay)| relay.join().unwrap()).collect()
    }

    #[track_caller]
    fn assert_no_secret(&self, line: &str) -> usize {
        let connections = self.recorded();
        for sent in &connections {
            let has = |part: &[u8]| sent.windows(part.len()).any(|window| window == part);
            assert!(!has(TOKEN.as_bytes()) && !has_http2_request(sent), "{line}: {}", sent.escape_ascii());
        }
        connections.len()
    }
}

/// The headers of HTTP/2 may be compressed, so any HEADERS frame counts as a secret.
fn has_http2_request(sent: &[u8]) -> bool {
    let Some(at) = sent.windows(PREFACE.len()).position(|window| window == PREFACE) else { return false };
    let mut frames = &sent[at + PREFACE.len()..];
    while let [_, high, low, kind, ..] = *frames {
        if kind == 1 {
            return true;
        }
        frames = frames.get(9 + usize::from(u16::from_be_bytes([high, low]))..).unwrap_or_default();
    }
    false
}

/// A server with ACLs and certificates, and the working directory of commands.
struct Site {
    server: Running,
    folder: TempDir,
}

impl Site {
    fn new(requires_tls: bool) -> Self {
        let folder = TempDir::new().unwrap();
        for line in ["tls ca create", "tls cert create -server", "tls cert create -cli"] {
            assert!(proconsul().args(line.split(' ')).current_dir(&folder).output().unwrap().status.success());
        }
        let config = json!({
            "acl": {"enabled": true, "default_policy": "deny", "tokens": {"initial_management": TOKEN}},
            "peering": {"enabled": true},
            "tls": {"defaults": {
                "ca_file": "consul-agent-ca.pem", "cert_file": "dc1-server-consul-0.pem",
                "key_file": "dc1-server-consul-0-key.pem", "verify_incoming": requires_tls,
            }},
        });
        let more = ["--https-port", "0", "--grpc-tls-port", "0", "--hcl", &config.to_string()];
        let site = Self { server: Running::of(proconsul().current_dir(&folder).args(DEV).args(more)), folder };
        eventually("ACLs are ready", || {
            site.run(&[], "snapshot save a.snap -http-addr @", site.port("http")).status.success()
        });
        site
    }

    fn port(&self, name: &str) -> SocketAddr {
        self.server.announced["listening"][name].as_str().unwrap().parse().unwrap()
    }

    fn command(&self, variables: &[(&str, &str)], line: &str, address: SocketAddr) -> Command {
        let mut command = proconsul();
        command.current_dir(&self.folder).args(line.replace('@', &address.to_string()).split(' '));
        command.envs([("CONSUL_HTTP_TOKEN", TOKEN), ("CONSUL_GRPC_TOKEN", TOKEN)]).envs(CERTIFICATES);
        command.envs(variables.iter().copied());
        command
    }

    fn run(&self, variables: &[(&str, &str)], line: &str, address: SocketAddr) -> Output {
        self.command(variables, line, address).output().unwrap()
    }
}

#[test]
fn the_server_port_is_called_in_tls_if_the_environment_asks_for_it() {
    let site = Site::new(false);
    let tap = Tap::before(site.port("rpc"));
    for variable in [("CONSUL_HTTP_SSL", "true"), ("CONSUL_HTTP_ADDR", "https://localhost:1")] {
        for line in ON_THE_SERVER_PORT {
            let output = site.run(&[variable], line, tap.address);
            assert_eq!(code(&output), Some(0), "{line}: {}", err(&output));
            assert!(tap.assert_no_secret(line) > 0, "{line}");
        }
    }
    let allowed = [("CONSUL_HTTP_SSL", "false"), ("CONSUL_HTTP_ADDR", "https://localhost:1")];
    assert_eq!(code(&site.run(&allowed, ON_THE_SERVER_PORT[0], tap.address)), Some(0));
    assert!(tap.recorded().concat().escape_ascii().to_string().contains(TOKEN), "the tap sees plaintext");
}

#[test]
fn a_port_without_tls_gets_no_secret_if_the_environment_asks_for_tls() {
    let site = Site::new(false);
    for (port, line) in [
        ("admin", "members --admin @"),
        ("admin", "conns --admin @"),
        ("admin", "acl set-agent-token --admin @ agent open-sesame"),
        ("http", "kv get -http-addr @ a"),
        ("http", "rpc call hashicorp.consul.dns.DNSService/Query --grpc @"),
        ("http", "resource list-grpc demo.v2.Artist -grpc-addr @"),
    ] {
        let tap = Tap::before(site.port(port));
        let output = site.run(&[("CONSUL_HTTP_ADDR", "https://localhost:1")], line, tap.address);
        assert!(!output.status.success(), "{line}");
        let is_refused = err(&output).contains("--admin DATA_DIR");
        assert_eq!(tap.assert_no_secret(line) == 0, is_refused, "{line}: {}", err(&output));
    }
}

#[test]
fn a_port_that_requires_tls_gets_no_secret_in_plaintext() {
    let site = Site::new(true);
    let others = [
        ("rpc", "rpc list --server @"),
        ("rpc", "doctor cluster --server @"),
        ("https", "kv get -http-addr @ a"),
        ("https", "snapshot restore a.snap -http-addr @"),
        ("https", "members --admin @"),
        ("grpc_tls", "rpc call hashicorp.consul.dns.DNSService/Query --grpc @"),
        ("grpc_tls", "resource list-grpc demo.v2.Artist -grpc-addr @"),
    ];
    for (port, line) in ON_THE_SERVER_PORT.map(|line| ("rpc", line)).into_iter().chain(others) {
        let tap = Tap::before(site.port(port));
        let output = site.run(&[], line, tap.address);
        assert!(!output.status.success() && tap.assert_no_secret(line) > 0, "{line}: {}", err(&output));
    }
}

#[test]
fn the_grpc_proxy_follows_the_environment() {
    let site = Site::new(true);
    let mut proxy =
        Process::start(&mut site.command(&[("CONSUL_HTTP_SSL", "1")], "grpc-proxy @", site.port("rpc"))).unwrap();
    let output = site.run(
        &[],
        "rpc call hashicorp.consul.internal.peering.PeeringService/PeeringList --grpc @",
        proxy.next_line().unwrap().parse().unwrap(),
    );
    assert_eq!(code(&output), Some(0), "{}", err(&output));
}

#[test]
fn the_grpc_proxy_sends_only_the_preface_to_a_server_that_has_not_spoken() {
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut proxy =
        Process::start(proconsul().args(["grpc-proxy", &server.local_addr().unwrap().to_string()])).unwrap();
    let mut client = TcpStream::connect(proxy.next_line().unwrap()).unwrap();
    client.write_all(&[PREFACE, TOKEN.as_bytes()].concat()).unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    let mut connection = server.accept().unwrap().0;
    connection.read_exact(&mut [0; 1 + PREFACE.len()]).unwrap();
    connection.shutdown(Shutdown::Write).unwrap();
    assert_eq!(io::read_to_string(connection).unwrap(), "");
}
