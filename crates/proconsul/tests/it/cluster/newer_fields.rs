//! The config-entry fields of Consul 1.22 to 2.1, from files and HTTP to the state store and back.
use std::{
    fs,
    net::{SocketAddr, UdpSocket},
    process::Output,
    time::Duration,
};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::servers::{eventually, until};
use crate::support::{Running, err, http, out, proconsul};

const GATEWAY: &str = r#"
kind = "api-gateway"
name = "edge"
tls { enabled = true }
defaults {
  max_connections = 5
  passive_health_check { interval = "2s", consecutive_5xx = 0, consecutive_gateway_failure = 3 }
}
listeners { name = "calls", port = 8443, protocol = "gRPC", tls { sds { cluster_name = "vault", cert_resource = "edge" } } }
"#;

struct Server {
    running: Running,
    folder: TempDir,
}

impl Server {
    /// Starts a server whose bootstrap entries are the mesh entry with curves, and the gRPC service `shop`.
    fn start() -> Self {
        let folder = TempDir::new().unwrap();
        let mesh = json!({"kind": "mesh", "tls": {"incoming": {"ecdh_curves": ["P-384"]}}});
        let config = json!({
            "server": true,
            "bootstrap_expect": 1,
            "data_dir": folder.path().join("data"),
            "bind_addr": "127.0.0.1",
            "ports": {"server": 0, "serf_lan": 0, "serf_wan": -1, "grpc_tls": -1, "admin": -1},
            "performance": {"raft_multiplier": 1},
            "config_entries": {"bootstrap": [mesh, {"kind": "service-defaults", "name": "shop", "protocol": "grpc"}]},
        });
        let file = folder.path().join("config.json");
        fs::write(&file, config.to_string()).unwrap();
        let flags = ["server", "--json", "--http-port", "0", "--dns-port", "0", "--config-file"];
        let server = Self { running: Running::of(proconsul().args(flags).arg(file)), folder };
        until("the bootstrap entries", || server.entry("service-defaults/shop"), Value::is_object);
        server
    }

    fn address(&self, listener: &str) -> SocketAddr {
        self.running.announced["listening"][listener].as_str().expect(listener).parse().unwrap()
    }

    /// Runs a command in the server's folder, over the server port or the HTTP API.
    fn run(&self, line: &str, over_http: bool) -> Output {
        let (flag, address) =
            if over_http { ("--http-addr", self.address("http")) } else { ("--server", self.running.address) };
        proconsul()
            .current_dir(self.folder.path())
            .args(line.split(' '))
            .args([flag, &address.to_string()])
            .output()
            .unwrap()
    }

    fn write(&self, text: &str, over_http: bool) -> Output {
        fs::write(self.folder.path().join("entry"), text).unwrap();
        let output = self.run("config write entry", over_http);
        assert!(output.status.success(), "{output:?}");
        output
    }

    fn put(&self, path: &str, body: &Value) -> String {
        let body = body.to_string();
        http::request(self.address("http"), "PUT", &format!("/v1/{path}"), &[], body.as_bytes())
            .unwrap()
            .text()
            .trim()
            .to_owned()
    }

    fn entry(&self, path: &str) -> Value {
        let response = http::request(self.address("http"), "GET", &format!("/v1/config/{path}"), &[], b"").unwrap();
        serde_json::from_str(&response.text()).unwrap_or_default()
    }

    /// Returns the last address in the response to a query for A records.
    fn resolve(&self, name: &str) -> Option<[u8; 4]> {
        let labels = name.split('.').flat_map(|label| [&[label.len() as u8], label.as_bytes()].concat());
        let query: Vec<_> =
            [0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0].into_iter().chain(labels).chain([0, 0, 1, 0, 1]).collect();
        let (socket, mut response) = (UdpSocket::bind("127.0.0.1:0").unwrap(), [0; 512]);
        socket.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        let size = eventually("a response", || {
            socket.send_to(&query, self.address("dns")).and_then(|_| socket.recv(&mut response))
        });
        (response[7] > 0).then(|| response[size - 4..size].try_into().unwrap())
    }
}

fn route(name: &str, listener: &str, rule: &Value) -> Value {
    json!({"Kind": "http-route", "Name": name, "Parents": [{"Name": "edge", "SectionName": listener}], "Rules": [rule]})
}

#[test]
fn newer_fields_are_written_read_back_and_restored() {
    let server = Server::start();
    let check = json!({"Interval": 2_000_000_000, "Consecutive5xx": 0, "ConsecutiveGatewayFailure": 3});
    for over_http in [false, true] {
        assert_eq!(err(&server.write(GATEWAY, over_http)), "");
        let stored = server.entry("api-gateway/edge");
        assert_eq!(stored["Defaults"], json!({"MaxConnections": 5, "PassiveHealthCheck": check}));
        let printed: Value =
            serde_json::from_str(&out(&server.run("config read -kind api-gateway -name edge", over_http))).unwrap();
        for entry in [&stored, &printed] {
            assert_eq!(entry["TLS"], json!({"Enabled": true}));
            assert_eq!(entry["Defaults"]["PassiveHealthCheck"]["Consecutive5xx"], 0);
            assert_eq!(entry["Listeners"][0]["TLS"]["SDS"], json!({"ClusterName": "vault", "CertResource": "edge"}));
        }
        assert!(server.run("config delete -kind api-gateway -name edge", over_http).status.success());
    }

    let headers =
        json!([{"Name": "a", "Match": "present", "Invert": true}, {"Name": "b", "Match": "present", "Invert": false}]);
    let services = json!([{"Name": "shop", "Limits": {"MaxConnections": 0}}]);
    let rule = json!({"Matches": [{"Headers": headers}], "Services": services, "Filters": {"ExtProc": null}});
    assert_eq!(server.put("config", &route("shop", "", &rule)), "true");
    for line in ["snapshot save saved", "config delete -kind http-route -name shop", "snapshot restore saved"] {
        until(line, || server.run(line, false), |output| output.status.success());
    }
    let restored = until("the route", || server.entry("http-route/shop"), Value::is_object);
    let rule = &restored["Rules"][0];
    assert_eq!([0, 1].map(|at| &rule["Matches"][0]["Headers"][at]["Invert"]), [&json!(true), &Value::Null]);
    assert_eq!(rule["Services"][0]["Limits"], json!({"MaxConnections": 0}));
    assert_eq!(server.entry("mesh/mesh")["TLS"], json!({"Incoming": {"ECDHCurves": ["P-384"]}}));
}

#[test]
fn invalid_newer_fields_are_refused() {
    let server = Server::start();
    let mesh = |tls: Value| json!({"Kind": "mesh", "TLS": {"Outgoing": tls}});
    let gateway = |inherited: Value, tls: Value| {
        let listeners = json!([{"Name": "a", "Port": 1, "Protocol": "http2", "TLS": tls}]);
        json!({"Kind": "api-gateway", "Name": "edge", "TLS": inherited, "Listeners": listeners})
    };
    let services = |services: Value| route("shop", "", &json!({"Services": services}));
    let sds = |name: &str| json!({"SDS": {"CertResource": name}});
    let check = json!({"PassiveHealthCheck": {"EnforcingConsecutiveGatewayFailure": 101}});
    for (entry, words) in [
        (mesh(json!({"ECDHCurves": ["P-1"]})), "unknown ECDH curve \"P-1\""),
        (mesh(json!({"ECDHCurves": ["P-256", "P-256"]})), "listed twice"),
        (mesh(json!({"ECDHCurves": ["P-256"], "TLSMinVersion": "TLSv1_1"})), "TLSv1_2 or later"),
        (mesh(json!({"ECDHCurves": ["X25519MLKEM768"], "TLSMaxVersion": "TLSv1_2"})), "needs TLS 1.3"),
        (gateway(sds("a"), json!({})), "ClusterName is required"),
        (gateway(json!({}), sds("a")), "ClusterName is required if CertResource is set (listener \"a\")"),
        (gateway(json!({}), json!({"SDS": {"ClusterName": "c"}})), "CertResource is required"),
        (
            gateway(json!({}), json!({"SDS": {"ClusterName": "c"}, "Certificates": [{"Name": "a"}]})),
            "exclude each other",
        ),
        (
            gateway(json!({"TLSMinVersion": "TLSv1_3"}), json!({"MaxVersion": "TLSv1_2"})),
            "with the gateway's TLS settings",
        ),
        (gateway(json!({"Enabled": "perhaps"}), json!({})), "TLS.Enabled"),
        (services(json!([{"Name": "a", "TLS": sds("a")}, {"Name": "b", "TLS": sds("b")}])), "only one certificate"),
        (services(json!([{"Name": "a", "Limits": {"MaxConnections": -1}}])), "Service[0], Limits, max connections"),
        (
            services(json!([{"Name": "a", "Limits": check}])),
            "enforcing_consecutive_gateway_failure must be a percentage",
        ),
        (services(json!([{"Name": "a", "Limits": {"Most": 1}}])), "invalid config key"),
        (json!({"Kind": "api-gateway", "Name": "edge", "ExtAuthz": {"Enabled": true}}), "cannot store ExtAuthz"),
        (route("shop", "", &json!({"Filters": {"ExtAuthz": {"Enabled": true}}})), "store Rules[0].Filters.ExtAuthz"),
        (services(json!([{"Name": "a", "Filters": {"ExtProc": [{"Mode": "override"}]}}])), "does not enforce it"),
    ] {
        let text = server.put("config", &entry);
        assert!(text.contains(words), "{entry}: {text}");
    }
}

#[test]
fn dns_answers_with_the_gateways_whose_routes_lead_to_a_service() {
    let server = Server::start();
    let listeners =
        json!([{"Name": "plain", "Port": 1, "Protocol": "http"}, {"Name": "calls", "Port": 2, "Protocol": "grpc"}]);
    server.put("config", &json!({"Kind": "api-gateway", "Name": "edge", "Listeners": listeners}));
    let gateway = json!({"Service": "edge", "Kind": "api-gateway"});
    server.put("catalog/register", &json!({"Node": "front", "Address": "192.0.2.7", "Service": gateway}));
    let rule = json!({"Services": [{"Name": "shop"}]});
    // As in Consul 1.21, an `http` listener takes no gRPC service.
    server.put("config", &route("shop", "plain", &rule));
    until("a refusal", || server.entry("http-route/shop").to_string(), |entry| entry.contains("InvalidDiscoveryChain"));
    assert_eq!(server.resolve("shop.api-gateway.consul"), None);

    server.put("config", &route("shop", "calls", &rule));
    until("the gateway", || server.resolve("Shop.api-gateway.consul"), |found| *found == Some([192, 0, 2, 7]));
    assert_eq!(server.resolve("shop.api-gateway.dc1.consul"), Some([192, 0, 2, 7]));
    for name in ["other.api-gateway.consul", "api-gateway.consul", "shop.api-gateway.east.peer.consul"] {
        assert_eq!(server.resolve(name), None, "{name}");
    }
}

#[test]
fn a_field_that_is_only_stored_is_reported() {
    let server = Server::start();
    assert!(!out(&server.run("doctor cluster", false)).contains("does not apply"));
    let rule = json!({"Filters": {"ExtAuthz": {"Enabled": false}}});
    let warning = err(&server.write(&route("shop", "", &rule).to_string(), false));
    assert!(warning.contains("Rules[0].Filters.ExtAuthz") && warning.contains("does not apply"), "{warning}");
    let report = out(&server.run("doctor cluster", false));
    assert!(report.contains("Rules[0].Filters.ExtAuthz") && report.contains("http-route/shop"), "{report}");
}
