use std::{fs, net::IpAddr, path::Path, time::Duration};

use proconsul_server::{AdminAt, Advertise, Config, LimitMode, PortAt, RequestRates};
use proconsul_tls::{MinVersion, Policy};
use proptest::prelude::*;
use tempfile::TempDir;

use super::{admin::AdminPort, *};
use crate::{
    files::Directory,
    internal::{FLAGS, examine, parse_duration},
    settings::Settings,
    source::apply,
};

mod acl; // the acl block
mod addresses; // keys that hold addresses
mod agent; // HTTP, own services and checks, log and metrics
mod auto_config;
mod callers; // the audit log, and the limits for each token
mod client; // client agents
mod cluster; // a server without --dev
mod connect; // the certificate authority
mod definitions; // services and checks
mod dns; // dns_config and alt_domain
mod entries; // first config entries
mod files; // files and directories
mod flags; // flags beside files
mod gossip; // the gossip pools
mod hcl; // both versions of HCL
mod newer; // keys of Consul 1.22 and later, and of restarts
mod tls; // the tls stanza
mod weak; // nulls, numbers with a point, and lists of one

/// Loads files, each a pair of name and text.
fn load_texts(files: &[(&str, &str)]) -> Result<Loaded, ConfigError> {
    let directory = TempDir::new().unwrap();
    let paths: Vec<PathBuf> = files
        .iter()
        .map(|(name, text)| {
            let path = directory.path().join(name);
            fs::write(&path, text).unwrap();
            path
        })
        .collect();
    load(&paths, Config::dev())
}

fn hcl(text: &str) -> Result<Loaded, ConfigError> {
    load_texts(&[("a.hcl", text)])
}

/// Problems of a single file, each as `line key text`.
fn problems(result: Result<Loaded, ConfigError>) -> Vec<String> {
    match result {
        Err(ConfigError::Invalid { problems, .. }) => {
            problems.iter().map(|problem| format!("{} {} {}", problem.line, problem.key, problem.text)).collect()
        }
        other => panic!("{other:?}"),
    }
}

fn warned(loaded: &Loaded) -> Vec<(usize, &str, bool)> {
    loaded.warnings.iter().map(|warning| (warning.line, warning.key.as_str(), warning.harmful)).collect()
}

const ALL_HCL: &str = r#"
# every key in effect
default_intention_policy = "deny"
locality { region = "r", zone = "z" }
node_name  = "one"
node_id    = "1F2E3D4C-5b6a-4978-8796-a5b4c3d2e1f0"
datacenter = "DC-2"
bind_addr  = "::1"
advertise_addr          = "10.0.0.1"
advertise_addr_ipv4     = "10.0.0.2"
advertise_addr_ipv6     = "fd00::2"
advertise_addr_wan      = "fd00::3"
advertise_addr_wan_ipv4 = "10.0.0.4"
advertise_addr_wan_ipv6 = "fd00::4"
tagged_addresses { vpn = "10.0.0.5" }
node_meta { rack = "r1" }
default_query_time = "1m30s"
max_query_time     = "5m"
session_ttl_min    = "20s"
performance { rpc_hold_timeout = "3s" }
log_level  = "WARN"
domain     = "example.org."
alt_domain = "alt.example."
dns_config {
  a_record_limit = 5
  udp_answer_limit = 2
  node_ttl = "5s"
  service_ttl = { "web" = "1m", "*" = "2s" }
  only_passing = true
  enable_truncate = true
  disable_compression = true
  enable_additional_node_meta_txt = false
  soa = { refresh = 1, retry = 2, expire = 3, min_ttl = 4 }
}
data_dir   = "/no/such/data"
auto_encrypt { allow_tls = true }
connect = { ca_provider = "consul", ca_config = { leaf_cert_ttl = "2h" } }
rpc {
  http2_preface = false
}
client_addr = "127.0.0.3"
addresses {
  grpc     = "127.0.0.4"
  grpc_tls = "127.0.0.5"
}
ports {
  server   = 18300
  grpc     = 18502
  grpc_tls = -1
  admin    = -1
}
tls {
  defaults {
    ca_file                = "ca.pem"
    ca_path                = "cas"
    cert_file              = "cert.pem"
    key_file               = "key.pem"
    tls_min_version        = "TLSv1_2"
    tls_cipher_suites      = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, TLS13_AES_128_GCM_SHA256"
    verify_incoming        = true
    verify_outgoing        = true
    verify_server_hostname = true
  }
  grpc {
    use_auto_cert = true
  }
}
limits = {
  rpc_handshake_timeout    = "500ms"
  rpc_client_timeout       = "11s"
  rpc_max_conns_per_client = 7
  grpc_max_conns_per_client = 8
  request_limits = {
    mode       = "permissive"
    read_rate  = 99
    write_rate = 0.5
  }
}
"#;

const ALL_JSON: &str = r#"{
  "default_intention_policy": "deny", "locality": {"region": "r", "zone": "z"},
  "node_name": "one", "node_id": "1F2E3D4C-5b6a-4978-8796-a5b4c3d2e1f0", "datacenter": "DC-2", "bind_addr": "::1",
  "advertise_addr": "10.0.0.1", "advertise_addr_ipv4": "10.0.0.2", "advertise_addr_ipv6": "fd00::2",
  "advertise_addr_wan": "fd00::3", "advertise_addr_wan_ipv4": "10.0.0.4", "advertise_addr_wan_ipv6": "fd00::4",
  "tagged_addresses": {"vpn": "10.0.0.5"}, "node_meta": {"rack": "r1"},
  "default_query_time": "1m30s", "max_query_time": "5m", "session_ttl_min": "20s", "log_level": "WARN",
  "performance": {"rpc_hold_timeout": "3s"},
  "domain": "example.org.", "alt_domain": "alt.example.",
  "dns_config": {
    "a_record_limit": 5, "udp_answer_limit": 2, "node_ttl": "5s", "service_ttl": {"web": "1m", "*": "2s"}, "only_passing": true,
    "enable_truncate": true, "disable_compression": true, "enable_additional_node_meta_txt": false,
    "soa": {"refresh": 1, "retry": 2, "expire": 3, "min_ttl": 4}
  },
  "auto_encrypt": {"allow_tls": true}, "connect": {"ca_provider": "consul", "ca_config": {"leaf_cert_ttl": "2h"}},
  "data_dir": "/no/such/data", "rpc": {"http2_preface": false},
  "client_addr": "127.0.0.3", "addresses": {"grpc": "127.0.0.4", "grpc_tls": "127.0.0.5"},
  "ports": {"server": 18300, "grpc": 18502, "grpc_tls": -1, "admin": -1},
  "tls": {
    "defaults": {
      "ca_file": "ca.pem", "ca_path": "cas", "cert_file": "cert.pem", "key_file": "key.pem", "tls_min_version": "TLSv1_2",
      "tls_cipher_suites": "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, TLS13_AES_128_GCM_SHA256",
      "verify_incoming": true, "verify_outgoing": true, "verify_server_hostname": true
    },
    "grpc": [{"use_auto_cert": true}]
  },
  "limits": {
    "rpc_handshake_timeout": "500ms", "rpc_client_timeout": "11s", "rpc_max_conns_per_client": 7,
    "grpc_max_conns_per_client": 8, "request_limits": {"mode": "permissive", "read_rate": 99, "write_rate": 0.5}
  }
}"#;

#[test]
fn every_key_in_effect_is_set_from_either_language() {
    for (name, text) in [("a.hcl", ALL_HCL), ("a.json", ALL_JSON)] {
        let Loaded { server, features, log_level, admin, warnings, grpc_max_conns_per_client, .. } =
            load_texts(&[(name, text)]).unwrap();
        assert!(!features.intentions_allow_by_default());
        assert!(features.locality.is_some_and(|locality| locality.region == "r" && locality.zone == "z"));
        let warned: Vec<&str> = warnings.iter().map(|warning| warning.key.as_str()).collect();
        assert_eq!(warned, ["data_dir"], "{warnings:?}");
        assert_eq!(log_level, "warn");
        assert_eq!(server.node_name, "one");
        assert_eq!(server.node_id.as_deref(), Some("1f2e3d4c-5b6a-4978-8796-a5b4c3d2e1f0"));
        assert_eq!(server.datacenter, "dc-2");
        assert_eq!(server.bind_addr, "::1".parse::<IpAddr>().unwrap());
        assert_eq!(server.advertise, advertised());
        assert_eq!(server.node_meta.get("rack").map(String::as_str), Some("r1"));
        assert_eq!(server.query_times.default, Duration::from_secs(90));
        assert_eq!(server.query_times.max, Duration::from_secs(300));
        assert_eq!(server.session_ttl_min, Duration::from_secs(20));
        assert_eq!([server.rpc_hold_timeout, server.rpc_client_timeout], [3, 11].map(Duration::from_secs));
        assert_eq!(server.server_port, 18300);
        assert_eq!((server.grpc, server.grpc_tls), (PortAt::At(18502), PortAt::Off));
        let grpc_addresses = ["127.0.0.4", "127.0.0.5"].map(|address| address.parse::<IpAddr>().unwrap());
        assert_eq!([server.grpc_addr, server.grpc_tls_addr], grpc_addresses);
        assert_eq!(server.rpc_handshake_timeout, Duration::from_millis(500));
        assert_eq!((server.rpc_max_conns_per_client, grpc_max_conns_per_client), (7, Some(8)));
        let rates = RequestRates { mode: LimitMode::Permissive, read_rate: 99.0, write_rate: 0.5 };
        assert_eq!(server.request_limits, rates);
        assert_eq!(server.domain, "example.org");
        assert!(!server.http2_preface);
        assert_eq!(admin.listeners(), [AdminAt::Socket("/no/such/data/admin.sock".into())]);
        let rpc = Policy {
            ca_file: Some("ca.pem".into()),
            ca_path: Some("cas".into()),
            cert_file: Some("cert.pem".into()),
            key_file: Some("key.pem".into()),
            min_version: MinVersion::Tls12,
            cipher_suites: vec!["TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256".into(), "TLS13_AES_128_GCM_SHA256".into()],
            verify_incoming: true,
            verify_outgoing: true,
            verify_server_hostname: true,
            use_auto_cert: false,
        };
        let grpc = Policy { verify_outgoing: false, verify_server_hostname: false, use_auto_cert: true, ..rpc.clone() };
        assert_eq!((&server.tls.internal_rpc, &server.tls.grpc), (&rpc, &grpc));
    }
    let set = |text: &str| {
        let sets = |key: &keys::Key| matches!(key.effect, keys::Effect::Sets(..)) && key.moved.is_empty();
        keys::all().iter().all(|(_, key)| !sets(key) || text.contains(key.name))
    };
    let blocks = [
        cluster::CLUSTER_HCL,
        acl::ACL_HCL,
        auto_config::AUTO_CONFIG_HCL,
        agent::AGENT_HCL,
        agent::XDS_HCL,
        client::CLIENT_HCL,
        newer::NEWER_HCL,
        callers::CALLERS_HCL,
    ]
    .concat();
    let texts = [(ALL_HCL, gossip::GOSSIP_HCL), (ALL_JSON, gossip::GOSSIP_JSON)];
    assert!(
        texts.iter().all(|(text, gossip)| set(&format!("{text}{gossip}{blocks}"))),
        "a new key in effect belongs into this test, or that of its block"
    );
}

/// Addresses to advertise by the texts above.
fn advertised() -> Advertise {
    let v6 = |text: &str| text.parse().ok();
    Advertise {
        lan: Some(IpAddr::from([10, 0, 0, 1])),
        lan_ipv4: Some([10, 0, 0, 2].into()),
        lan_ipv6: v6("fd00::2"),
        wan: v6("fd00::3").map(IpAddr::V6),
        wan_ipv4: Some([10, 0, 0, 4].into()),
        wan_ipv6: v6("fd00::4"),
        tagged: [("vpn".to_owned(), "10.0.0.5".to_owned())].into(),
    }
}

#[test]
fn defaults_in_the_table_are_those_of_the_server() {
    let base = Config::dev();
    let defaults = keys::all().into_iter().filter(|(_, key)| matches!(key.effect, keys::Effect::Sets(..)));
    let mut text = String::new();
    for (path, key) in defaults.filter(|(path, key)| !key.default.is_empty() && !path.starts_with("audit.sink.")) {
        let bare = matches!(key.kind, keys::Kind::Int | keys::Kind::Uint | keys::Kind::Float | keys::Kind::Bool);
        let value = if bare { key.default.to_owned() } else { format!("{:?}", key.default) };
        let mut names = path.rsplit('.');
        let leaf = format!("{} = {value}", names.next().unwrap_or_default());
        text += &names.fold(leaf, |inner, table| format!("{table} = {{ {inner} }}"));
        let Loaded {
            server,
            gossip,
            leave,
            log_level,
            admin,
            log,
            metrics,
            node,
            parts: Parts { agent, http, .. },
            ..
        } = hcl(&text).unwrap();
        let unset = hcl("").unwrap();
        assert_eq!((http, log, metrics), (unset.parts.http, unset.log, unset.metrics), "{path}");
        assert_eq!(format!("{agent:?} {node:?}"), format!("{:?} {:?}", unset.parts.agent, unset.node), "{path}");
        assert_eq!(format!("{server:?}"), format!("{base:?}"), "{path}");
        assert_eq!(format!("{gossip:?}"), format!("{:?}", GossipConfig::dev()), "{path}");
        assert_eq!(leave, LeaveOn::default(), "{path}");
        if path == "ports.admin" {
            assert_eq!(admin.port, AdminPort::Given(ADMIN_PORT_DEFAULT));
        }
        assert_eq!(log_level, settings::LOG_LEVEL_DEFAULT);
        let fragments = vec![text.clone(), "data_dir = \"data\"\nbootstrap = true\nbind_addr = \"::1\"".to_owned()];
        let flags = Flags { mode: Mode::Clustered, fragments, ..Flags::default() };
        let cluster = load_with(&[], &flags, Config::dev()).unwrap().cluster.unwrap().config;
        assert_eq!(format!("{cluster:?}"), format!("{:?}", proconsul_server::ClusterConfig::new("data")), "{path}");
        text.clear();
    }
}

#[test]
fn a_later_file_wins_key_by_key() {
    let loaded = load_texts(&[
        ("a.hcl", "node_name = \"a\"\ndatacenter = \"x\"\nlimits {\n  rpc_max_conns_per_client = 1\n}"),
        ("b.json", "{\"node_name\": \"b\", \"limits\": {\"rpc_handshake_timeout\": \"1s\"}}"),
        ("empty.json", ""),
        ("space.hcl", " \n"),
    ])
    .unwrap();
    assert_eq!((loaded.server.node_name.as_str(), loaded.server.datacenter.as_str()), ("b", "x"));
    assert_eq!(loaded.server.rpc_max_conns_per_client, 1);
    assert_eq!(loaded.server.rpc_handshake_timeout, Duration::from_secs(1));
    assert_eq!(loaded.log_level, "info");
}

#[test]
fn no_file_leaves_the_base_as_it_is() {
    let loaded = load(&[], Config::dev()).unwrap();
    assert_eq!(format!("{:?}", loaded.server), format!("{:?}", Config::dev()));
}

#[test]
fn unknown_keys_are_all_named_with_their_line_and_the_nearest_name() {
    let text = "node_nmae = \"a\"\nports {\n  serber = 1\n}\nservices {\n  nam = \"x\"\n}\nbanana = 1\n";
    assert_eq!(
        problems(hcl(text))[..3],
        [
            "1 node_nmae is not a key of Consul's; did you mean node_name?",
            "3 ports.serber is not a key of Consul's; did you mean ports.server?",
            "6 services[0].nam is not a key of Consul's; did you mean services.name?",
        ]
    );
    let json =
        "{\n\"ports\":\n {\"serber\": 1},\n \"services\": [{}, {\"nam\": \"x\"}],\n\"rpc_max_conns_per_client\": 1}";
    assert_eq!(
        problems(load_texts(&[("a.json", json)])),
        [
            "3 ports.serber is not a key of Consul's; did you mean ports.server?",
            "4 services[1].nam is not a key of Consul's; did you mean services.name?",
            "5 rpc_max_conns_per_client is not a key at the top level; did you mean limits.rpc_max_conns_per_client?",
        ]
    );
    // Some forks of Consul have this one.
    let forked = problems(hcl("connect {\n default_deregister_critical_service_after = \"1h\"\n}\n"));
    assert!(forked[0].starts_with("2 connect.default_deregister_critical_service_after is not a key"), "{forked:?}");
}

#[test]
fn an_error_names_file_line_and_key_in_one_line_each() {
    let error = hcl("\nnode_nmae = \"a\"\nports = 3\n").unwrap_err().to_string();
    let lines: Vec<&str> = error.lines().collect();
    assert_eq!(lines.len(), 2);
    assert!(lines[0].ends_with("a.hcl:2: node_nmae is not a key of Consul's; did you mean node_name?"), "{error}");
    assert!(lines[1].ends_with("a.hcl:3: ports is a whole number: it must be one object or block"), "{error}");
}

#[test]
fn of_many_problems_the_first_are_told_and_the_rest_counted() {
    let text: String = (0..500).map(|n| format!("k{n} = 1\n")).collect();
    let error = hcl(&text).unwrap_err().to_string();
    assert_eq!(error.lines().count(), error::PROBLEMS_SHOWN_MAX + 1);
    assert!(error.ends_with("and 480 more"), "{error}");
}

#[test]
fn values_that_cannot_be_are_told_with_what_they_should_be() {
    for (text, expected) in [
        ("node_name = 5", "node_name is a whole number: it must be a text in quotes (name of this node)"),
        ("node_name = true", "node_name is a boolean: it must be a text in quotes (name of this node)"),
        ("node_name = [\"a\", \"b\"]", "node_name is a list: it must be a text in quotes (name of this node)"),
        (
            "datacenter = \"a b\"",
            "datacenter is \"a b\": a datacenter's name has letters, digits, - and _, at least one",
        ),
        ("datacenter = \"\"", "datacenter is \"\": a datacenter's name has letters, digits, - and _, at least one"),
        ("node_id = \"1f2e\"", "node_id is \"1f2e\", which is no UUID"),
        ("node_meta = { \"a b\" = \"c\" }", "node_meta has \"a b\": a name has letters, digits, - and _"),
        (
            "node_meta = { consul-x = \"c\" }",
            "node_meta has \"consul-x\": names that begin with consul- are Consul's own",
        ),
        ("ports = { server = -1 }", "ports.server is -1, which disables a port"),
        ("ports = { server = -2 }", "ports.server is -2: a port is between 1 and 65535"),
        ("ports = { admin = -2 }", "ports.admin is -2: a port is between 1 and 65535, or 0 to be given one, or -1"),
        ("domain = \"a..b\"", "domain is \"a..b\": a domain has labels"),
        ("data_dir = \"/dev/null\"", "data_dir is \"/dev/null\", which is not a directory"),
        ("rpc = { http2_preface = \"no\" }", "rpc.http2_preface is a text: it must be true or false"),
        ("ports = { server = 65536 }", "ports.server is 65536: a port is between 1 and 65535"),
        ("ports = { server = \"8300\" }", "ports.server is a text: it must be a whole number"),
        ("ports = { server = 1e300 }", "it must be a whole number"),
        ("ports = [1, 2]", "ports is a list: it must be one object or block"),
        (
            "limits = { rpc_handshake_timeout = 2 }",
            "limits.rpc_handshake_timeout is a whole number: it must be a duration",
        ),
        ("limits = { rpc_handshake_timeout = \"2\" }", "is \"2\", which has a number without a unit"),
        ("default_query_time = \"2 s\"", "default_query_time is \"2 s\", which is not a duration"),
        ("max_query_time = \"3000000h\"", "which is longer than a duration can be (292 years)"),
        ("log_level = \"loud\"", "log_level is \"loud\": use one of trace, debug, info, warn, error"),
        ("retry_join = \"a\"", "retry_join is a text: it must be a list of texts"),
        ("retry_join = [\"a\", 1]", "retry_join has a whole number under number 2: it must be a text in quotes"),
        ("node_meta = { a = 1 }", "node_meta has a whole number under a: it must be a text in quotes"),
        ("raft_snapshot_interval = \"soon\"", "raft_snapshot_interval is not a duration"),
        (
            "autopilot = { min_quorum = -1 }",
            "autopilot.min_quorum is a whole number: it must be a whole number that is not negative",
        ),
        ("acl = { enabled = \"true\" }", "acl.enabled is a text: it must be true or false"),
        ("limits {\n}\nlimits {\n}", "3 limits appears here and on line 1, and Consul takes one: put both together"),
        ("limits = {}\nlimits {\n}", "2 limits appears here and on line 1, and Consul takes one: put both together"),
        ("node_meta {}\nnode_meta {}", "2 node_meta appears here and on line 1, and Consul takes one"),
        ("node_name = \"a\"\nNode_Name = \"a\"", "2 Node_Name is node_name of line 1 in other letters: keep one"),
    ] {
        let told = problems(hcl(text));
        assert_eq!(told.len(), 1, "{told:?}");
        assert!(told[0].contains(expected), "{text}: {told:?}");
    }
}

#[test]
fn values_are_taken_as_consul_takes_them() {
    let server = |text: &str| hcl(text).unwrap().server;
    assert_eq!(server("Node_Name = [\" a \"]").node_name, "a", "any case, list of one, white space");
    assert_eq!(server("node_name = \"\"").node_name, Config::dev().node_name);
    assert_eq!(server("node_name = <<E\na\nE\n").node_name, "a");
    assert_eq!(server("node_name = \"$${a}\"").node_name, "$${a}");
    assert_eq!(server("ports = [{ server = 8301.0 }]").server_port, 8301);
    assert_eq!(server("ports {\n  server = 0\n}").server_port, 0);
    assert_eq!(server("limits = { rpc_max_conns_per_client = -1 }").rpc_max_conns_per_client, 0, "no limit");
    for none in ["0", "0s", "-5s"] {
        let text = format!("limits = {{ rpc_handshake_timeout = \"{none}\" }}");
        assert_eq!(server(&text).rpc_handshake_timeout, settings::NO_HANDSHAKE_TIMEOUT);
    }
    assert_eq!(hcl("log_level = \"ERR\"").unwrap().log_level, "error");
    assert_eq!(
        load_texts(&[("a.json", "{\"node_name\": \"a\", \"node_name\": \"b\"}")]).unwrap().server.node_name,
        "b"
    );
    assert_eq!(server("\u{feff}node_name = \"a\"\r\ndatacenter = \"b\"\r\n").datacenter, "b");
}

#[test]
fn a_key_without_meaning_here_is_a_warning_that_names_it() {
    let text = "disable_update_check = true\nacl {\n  enabled = true\n  tokens {\n    managed_service_provider { secret_id = \"s3cret\" }\n  }\n}\n\
                auto_encrypt {\n  allow_tls = true\n}\n\n\nui = true\nbootstrap_expect = 3\n\
                acl_token = \"s3cret\"\nsegment = \"x\"\nnode_name = \"under_score\"\nacl_enforce_version_8 = true\n";
    let loaded = hcl(text).unwrap();
    assert_eq!(
        warned(&loaded),
        [
            (1, "disable_update_check", false),
            (5, "acl.tokens.managed_service_provider[0].secret_id", true),
            (13, "ui", false),
            (14, "bootstrap_expect", true),
            (15, "acl_token", false),
            (16, "segment", true),
            (17, "node_name", false),
            (18, "acl_enforce_version_8", false),
            (9, "auto_encrypt.allow_tls", true),
        ]
    );
    let told: Vec<String> = loaded.warnings.iter().map(ToString::to_string).collect();
    assert!(
        told[0].ends_with("a.hcl:1: disable_update_check is not needed: proconsul never checks for updates"),
        "{told:?}"
    );
    assert!(told.iter().any(|text| text.contains("Use the 'acl.tokens.default' field instead")), "{told:?}");
    assert!(told.iter().all(|text| !text.contains("s3cret")), "a secret is not told");
}

#[test]
fn what_is_switched_off_or_left_at_its_default_is_no_harm() {
    let text = "acl {\n  enabled = false\n  default_policy = \"allow\"\n}\nencrypt = \"\"\n\
                bootstrap_expect = 0\nlimits {\n  rpc_rate = -1\n}\nauto_encrypt {\n  tls = false\n  allow_tls = false\n}\n";
    let loaded = hcl(text).unwrap();
    assert_eq!(loaded.warnings.len(), 1, "{:?}", loaded.warnings);
    assert!(loaded.warnings.iter().all(|warning| !warning.harmful), "{:?}", loaded.warnings);
}

#[test]
fn tables_in_lists_maps_and_blocks_are_walked() {
    let text = "service {\n  name = \"a\"\n  tagged_addresses {\n    lan {\n      address = \"x\"\n    }\n  }\n  connect {\n    \
                sidecar_service {}\n  }\n}\nservice_x = 1\n";
    assert_eq!(problems(hcl(text)).len(), 1);
    let text = "services {\n  name = \"a\"\n}\nservices {\n  checks = [{ scriptargs = [\"x\"], banana = 1 }]\n}\n\
                audit {\n  sink \"a\" {\n    type = \"file\"\n  }\n  sink \"b\" {\n    typo = 1\n  }\n}\n";
    let told = problems(hcl(text));
    assert_eq!(told.len(), 2, "{told:?}");
    assert!(told[0].starts_with("5 services[1].checks[0].banana is not a key"), "{told:?}");
    assert!(
        told[1].starts_with("12 audit.sink.b.typo is not a key of Consul's; did you mean audit.sink.type?"),
        "{told:?}"
    );
}

/// Configuration files of the recorded servers.
#[test]
fn the_configurations_of_the_goldens_load() {
    let directory = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/golden/variants"));
    let files = Directory::list(directory, None).unwrap().files;
    assert!(files.len() >= 10, "{files:?}");
    for file in files {
        let loaded = load(std::slice::from_ref(&file), Config::dev()).unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(loaded.server.node_name, "probe-srv1");
        let keys: Vec<&str> = loaded.warnings.iter().map(|warning| warning.key.as_str()).collect();
        let harmful: Vec<&str> =
            loaded.warnings.iter().filter(|warning| warning.harmful).map(|warning| warning.key.as_str()).collect();
        assert_eq!(keys[0], "disable_update_check", "{}", file.display());
        match file.file_stem().and_then(|name| name.to_str()).unwrap_or_default() {
            "limits" => {
                assert_eq!(loaded.server.rpc_max_conns_per_client, 10);
                assert_eq!(loaded.server.rpc_handshake_timeout, Duration::from_secs(2));
                assert_eq!(keys.len(), 1);
            }
            "acl" => assert!(keys.len() == 1 && loaded.features.acl.enabled),
            name @ ("tls" | "tls-open" | "tls-vsh") => {
                assert_eq!(keys.len(), 1, "all of the tls stanza is in effect: {keys:?}");
                let rpc = &loaded.server.tls.internal_rpc;
                assert_eq!(rpc.cert_file.as_deref(), Some(Path::new("certs/server.pem")));
                assert_eq!(rpc.verify_incoming, name != "tls-open");
                assert_eq!(rpc.verify_server_hostname, name == "tls-vsh");
            }
            "rate-enforcing" | "rate-permissive" => assert_eq!(harmful, [""; 0]),
            _ => assert_eq!(keys.len(), 1),
        }
    }
}

/// Texts that look like configuration.
fn lookalike() -> impl Strategy<Value = String> {
    let words = [
        "ports",
        "server",
        "limits",
        "node_name",
        "services",
        "sink",
        "audit",
        "connect",
        "checks",
        "\"a\"",
        "8300",
        "-1",
        "true",
        "null",
        "=",
        "{",
        "}",
        "[",
        "]",
        ",",
        ":",
        ".",
        "\n",
        "\"",
        "\\",
        "${",
        "#",
        "/*",
        "<<E\n",
        "(",
        "?",
        "0x1",
        "é",
        "1e9",
    ];
    prop::collection::vec(prop::sample::select(words.to_vec()), 0..40).prop_map(|words| words.join(" "))
}

proptest! {
    #[test]
    fn no_text_panics(text in ".{0,200}", words in lookalike()) {
        for text in [&text, &words] {
            for format in [Format::Hcl, Format::Json] {
                let mut settings = Settings::new(Config::dev());
                if let Err(error) = apply(Path::new("a"), format, text, &mut settings, &mut Vec::new()) {
                    prop_assert!(!error.to_string().is_empty());
                }
            }
        }
    }

    #[test]
    fn no_duration_panics(text in "[-+.0-9hmnsuµ]{0,40}") {
        let _ = parse_duration(&text);
    }
}
