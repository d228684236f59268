//! Metrics, logs, members, tokens, limits and profiles of a running agent.
mod guards; // streams, blocked paths, secrets and limits

use std::{
    fs,
    io::BufRead,
    net::{SocketAddr, UdpSocket},
};

use proconsul_types::internal::metric::METRICS;
use serde_json::Value;
use tempfile::TempDir;

use crate::support::{
    PROMPTLY, Running, eventually,
    http::{Response, open, request},
    proconsul,
};

/// Working directory of an agent, with its configuration file.
struct Folder(TempDir);

impl Folder {
    fn new(config: &str) -> Self {
        let folder = Self(TempDir::new().unwrap());
        folder.configure(config);
        folder
    }

    fn configure(&self, config: &str) {
        fs::write(self.0.path().join("a.hcl"), config).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap_or_default()
    }

    fn start(&self, flags: &[&str]) -> Running {
        let ports = "ports { server = 0, http = 0, dns = -1, serf_lan = 0, serf_wan = -1, grpc = -1, grpc_tls = -1, admin = -1 }";
        let common = ["agent", "-json", "-log-level=info", "-bind=127.0.0.1", "-config-file=a.hcl", "-hcl", ports];
        Running::of(proconsul().current_dir(&self.0).args(common).args(flags))
    }
}

/// Flags of a server that keeps its data.
const KEEPING: [&str; 3] = ["-server", "-bootstrap", "-data-dir=data"];

fn http(server: &Running) -> SocketAddr {
    server.announced["listening"]["http"].as_str().unwrap().parse().unwrap()
}

fn get(server: &Running, target: &str) -> Response {
    request(http(server), "GET", target, &[], b"").unwrap()
}

fn json(server: &Running, target: &str) -> Value {
    serde_json::from_slice(&get(server, target).body).unwrap()
}

/// Sends a `PUT` request, and returns the status.
fn put(server: &Running, target: &str, body: &str) -> u16 {
    request(http(server), "PUT", target, &[], body.as_bytes()).unwrap().status
}

fn prometheus(server: &Running) -> String {
    get(server, "/v1/agent/metrics?format=prometheus").text().into_owned()
}

#[test]
fn metrics_reach_prometheus_and_statsd_through_a_filter_that_reloads() {
    let statsd = UdpSocket::bind("127.0.0.1:0").unwrap();
    statsd.set_read_timeout(Some(PROMPTLY)).unwrap();
    let config = |filter: &str| {
        format!(
            r#"telemetry {{ prometheus_retention_time = "1m", metrics_prefix = "p", enable_host_metrics = true,
                 statsd_address = "{}", prefix_filter = ["{filter}"] }}"#,
            statsd.local_addr().unwrap()
        )
    };
    let folder = Folder::new(&config("-p.kvs"));
    let server = folder.start(&KEEPING);
    eventually("a key is written", || put(&server, "/v1/kv/a", "1") == 200);
    let text = prometheus(&server);
    let of_process = ["client.", "host.", "members.", "runtime.", "state.", "version"];
    let of_client_agents = ["client.rpc.failed", "client.rpc.shared"];
    let rows = METRICS.iter().filter(|row| !of_client_agents.contains(&row.name));
    for row in rows.filter(|row| of_process.iter().any(|prefix| row.name.starts_with(prefix))) {
        assert!(text.contains(&format!("# TYPE p_{} ", row.name.replace('.', "_"))), "{}: {text}", row.name);
    }
    assert!(!text.contains("p_kvs_apply") && !text.contains("p_rpc_server_call"), "{text}");

    folder.configure(&config("+p.rpc.server.call"));
    assert_eq!(put(&server, "/v1/agent/reload", ""), 200);
    assert_eq!(put(&server, "/v1/kv/a", "2"), 200);
    let text = prometheus(&server);
    assert!(text.contains("p_kvs_apply_count") && text.contains(r#"method="KVS.Apply""#), "{text}");
    eventually("statsd gets a write's duration", || {
        let mut datagram = [0; 2048];
        let length = statsd.recv(&mut datagram).unwrap();
        str::from_utf8(&datagram[..length])
            .unwrap()
            .lines()
            .any(|it| it.starts_with("p.kvs.apply:") && it.ends_with("|ms"))
    });
}

#[test]
fn a_monitor_has_its_own_level_and_the_file_has_the_configured_one() {
    let folder = Folder::new("log_file = \"./\"\nlog_json = true");
    let server = folder.start(&["-dev"]);
    let (_, stream) = open(http(&server), "GET", "/v1/agent/monitor?loglevel=debug", &[], b"").unwrap();
    let mut lines = stream.lines().map(Result::unwrap);
    get(&server, "/v1/kv/watched?token=s3cret");
    let line = lines.find(|line| line.contains("/v1/kv/watched") && line.contains("[DEBUG]")).unwrap();
    assert!(line.contains("Z [DEBUG] agent.http: ") && !line.contains("s3cret"), "{line}");

    drop(lines);
    assert_eq!(put(&server, "/v1/agent/service/register", r#"{"Name": "logged"}"#), 200);
    eventually("the file has the service", || folder.read("consul.log").contains("logged"));
    for line in folder.read("consul.log").split_inclusive('\n').filter(|line| line.ends_with('\n')) {
        let level = serde_json::from_str::<Value>(line).unwrap()["@level"].clone();
        assert!(level == "info" || level == "warn", "{line}");
    }
}

#[test]
fn a_member_is_joined_leaves_and_is_pruned_over_http() {
    let folder = Folder::new("");
    let [one, mut other] = ["-node=one", "-node=other"].map(|name| folder.start(&["-dev", name]));
    let status = || {
        let members = json(&one, "/v1/agent/members?filter=Name==other");
        members[0]["Status"].as_u64()
    };
    let address = other.announced["listening"]["serf_lan"].as_str().unwrap();
    assert_eq!(put(&one, &format!("/v1/agent/join/{address}"), ""), 200);
    assert_eq!(status(), Some(1));
    assert_eq!(json(&one, "/v1/agent/self")["Stats"]["serf_lan"]["members"], "2");

    assert_eq!(put(&other, "/v1/agent/leave", ""), 200);
    assert!(other.ended(PROMPTLY).success());
    eventually("the member has left", || status() == Some(3));
    assert_eq!(put(&one, "/v1/agent/force-leave/other?prune", ""), 200);
    eventually("the member is forgotten", || status().is_none());
}

#[test]
fn a_token_that_is_set_over_http_registers_the_files_services_and_outlasts_a_restart() {
    let config = |service: &str| {
        format!(
            r#"acl {{ enabled = true, default_policy = "deny", enable_token_persistence = true,
                 tokens {{ initial_management = "root" }} }}
               service {{ name = "{service}" }}"#
        )
    };
    let has = |server: &Running, name: &str| get(server, "/v1/catalog/services?token=root").text().contains(name);
    let folder = Folder::new(&config("first"));
    let server = folder.start(&KEEPING);
    eventually("the server is in the catalog", || has(&server, "consul"));
    assert!(!has(&server, "first"));
    assert_eq!(
        put(&server, "/v1/agent/token/config_file_service_registration?token=root", r#"{"Token": "root"}"#),
        200
    );
    eventually("the service is registered", || has(&server, "first"));

    drop(server);
    folder.configure(&config("second"));
    let server = folder.start(&KEEPING);
    eventually("the persisted token registers another service", || has(&server, "second"));
}

#[test]
fn http_clients_are_subject_to_the_rate_limits_of_rpc() {
    let folder = Folder::new(r#"limits { request_limits { mode = "enforcing", read_rate = -1, write_rate = 0 } }"#);
    let server = folder.start(&["-dev"]);
    assert_eq!((get(&server, "/v1/kv/a").status, put(&server, "/v1/kv/a", "1")), (404, 503));

    folder.configure("limits { rpc_rate = 0.001, rpc_max_burst = 1 }");
    assert_eq!(put(&server, "/v1/agent/reload", ""), 200);
    get(&server, "/v1/kv/a");
    let refused = get(&server, "/v1/kv/a");
    assert_eq!((refused.status, &*refused.text()), (429, "RPC rate limit exceeded"));

    folder.configure("");
    assert_eq!((put(&server, "/v1/agent/reload", ""), put(&server, "/v1/kv/a", "1")), (200, 200));
}

#[test]
fn profiles_are_served_once_enable_debug_is_reloaded() {
    let folder = Folder::new("enable_debug = false");
    let server = folder.start(&["-dev"]);
    let profile = |name: &str| get(&server, &format!("/debug/pprof/{name}"));
    assert_eq!(profile("heap").status, 404);
    folder.configure("enable_debug = true");
    assert_eq!(put(&server, "/v1/agent/reload", ""), 200);
    for name in ["heap", "goroutine", "profile?seconds=1"] {
        assert!(profile(name).body.starts_with(&[0x1f, 0x8b]), "{name} is not gzipped");
    }
    assert!(profile("trace").text().contains(r#""metrics":"#), "the trace lacks the thread of metrics");
    assert_eq!((profile("profile?seconds=301").status, profile("mutex").status), (400, 404));
}
