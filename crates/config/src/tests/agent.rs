//! The HTTP API, the node's own services and checks, the log, the metrics, and the command `agent`.
use proconsul_structs::GoDuration;

use super::*;
use crate::keys::{Effect, Keys, TOP};

pub(super) const AGENT_HCL: &str = r#"
addresses { http = "127.0.0.2 unix:///run/http.sock", https = "127.0.0.3", dns = "127.0.0.4 ::1" }
ports {
  http = 1, https = 2, dns = 3
  sidecar_min_port = 10, sidecar_max_port = 11, expose_min_port = 0, expose_max_port = 0
}
http_config {
  block_endpoints = ["/v1/kv"], allow_write_http_from = ["10.0.0.0/8"], use_cache = false, max_header_bytes = 4
  response_headers { X-A = "b\r\nX-C: d" }
}
ui_config { dir = "pages", content_path = "x", dashboard_url_templates { service = "https://a/" } }
unix_sockets { user = "u", group = "5", mode = "0660" }
limits {
  http_max_conns_per_client = 6, https_handshake_timeout = "7s", kv_max_value_size = 8, txn_max_req_len = 9
  rpc_rate = 2.5, rpc_max_burst = 12
}
disable_http_unprintable_char_filter = true, translate_wan_addrs = true, discovery_max_stale = "13s"
use_streaming_backend = false, enable_debug = true
xds { update_max_per_second = 0.5 }
performance { enable_xds_load_balancing = false }
check_output_max_size = 14, check_update_interval = "15s", discard_check_output = true, disable_coordinates = true
enable_script_checks = true, enable_local_script_checks = false, enable_central_service_config = false
enable_agent_tls_for_checks = true, server_name = "name", disable_host_node_id = false
pid_file = "a.pid", auto_reload_config = true
acl { tokens { config_file_service_registration = "s3cret" } }
log_json = true, log_file = "logs/", log_rotate_bytes = 16, log_rotate_duration = "17s", log_rotate_max_files = -1
enable_syslog = true, syslog_facility = "daemon"
telemetry {
  disable_hostname = true, enable_host_metrics = true, filter_default = false, retry_failed_connection = false
  prefix_filter = ["+a", "-b"], metrics_prefix = "p", prometheus_retention_time = "18s"
  statsd_address = "a:1", statsite_address = "b:2", dogstatsd_addr = "c:3", dogstatsd_tags = ["d:e"]
}
recursors = ["127.0.0.5", "127.0.0.5:53"]
dns_config {
  allow_stale = false, max_stale = "19s", use_cache = true, cache_max_age = "20s"
  recursor_strategy = "random", recursor_timeout = "21s"
}
services { name = "web" }
checks { name = "alive", ttl = "1s" }
watches { type = "key", key = "a", args = ["true"] }
"#;

/// Loads a text, and flags of the form `name value`, as `agent` or as `server` reads them with `-dev`.
fn read(is_agent: bool, text: &str, flags: &[&str]) -> Result<Loaded, ConfigError> {
    let flag = |given: &&str| {
        let (name, value) = given.split_once(' ').unwrap();
        (FLAGS.iter().find(|flag| flag.name == name).unwrap(), vec![value.to_owned()])
    };
    let (set, fragments) = (flags.iter().map(flag).collect(), vec![text.to_owned()]);
    read_with(&[], Flags { is_agent, set, fragments, ..Flags::default() })
}

/// Lists the HTTP and DNS listeners.
fn listeners(loaded: &Loaded) -> String {
    let http = loaded.parts.http.endpoints.iter();
    let http = http.map(|at| format!("{} {}", if at.is_tls { "https" } else { "http" }, at.address));
    let dns = loaded.parts.dns.addresses.iter().map(|at| format!("dns {at}"));
    http.chain(dns).collect::<Vec<_>>().join(", ")
}

#[test]
fn every_key_reaches_its_setting() {
    let loaded = hcl(AGENT_HCL).unwrap();
    assert_eq!((&loaded.parts.http.ui_dir, &*loaded.parts.http.ui_content_path), (&Some("pages".into()), "/x/"));
    assert_eq!(loaded.parts.http.ui_dashboard_url_templates["service"], "https://a/");
    assert_eq!(warned(&loaded), []);
    assert_eq!(
        listeners(&loaded),
        "http 127.0.0.2:1, http unix:///run/http.sock, https 127.0.0.3:2, dns 127.0.0.4:3, dns [::1]:3"
    );
    let Loaded { node, log, metrics, parts: Parts { http, agent, watches, dns, .. }, .. } = loaded;
    assert_eq!([dns.max_stale, dns.cache_max_age, dns.recursor_timeout], [19, 20, 21].map(Duration::from_secs));
    assert!(!dns.allow_stale && dns.use_cache && dns.translate_wan_addrs && dns.recursors == ["127.0.0.5:53"]);
    assert_eq!(dns.recursor_strategy, proconsul_dns::RecursorStrategy::Random);
    let times = [
        http.https_handshake_timeout,
        http.discovery_max_stale,
        agent.check_update_interval,
        log.rotate_duration,
        metrics.prometheus_retention_time,
    ];
    assert_eq!(times, [7, 13, 15, 17, 18].map(Duration::from_secs));
    assert_eq!([http.max_header_bytes, http.max_conns_per_client, agent.check_output_max_size], [4, 6, 14]);
    assert_eq!([http.kv_max_value_size, http.txn_max_req_len, log.rotate_bytes], [8, 9, 16]);
    assert_eq!((node.xds_update_rate, node.xds_load_balancing), (Some(0.5), false));
    assert_eq!((node.rpc_rate, node.rpc_max_burst, log.rotate_max_files), (Some(2.5), 12, -1));
    assert_eq!((agent.sidecar_ports, agent.expose_ports), (10..=11, -1..=-1));
    let sockets = &http.unix_sockets;
    let texts = [&sockets.user, &sockets.group, &sockets.mode, &node.server_name, &log.syslog_facility];
    assert_eq!(texts, ["u", "5", "0660", "name", "DAEMON"]);
    let lists = [http.block_endpoints, metrics.allowed_prefixes, metrics.blocked_prefixes, metrics.dogstatsd_tags];
    assert_eq!(lists, [["/v1/kv"], ["a"], ["b"], ["d:e"]]);
    let sinks =
        [metrics.statsd_address, metrics.statsite_address, metrics.dogstatsd_addr, Some(metrics.metrics_prefix)];
    assert_eq!(sinks.map(Option::unwrap), ["a:1", "b:2", "c:3", "p"]);
    assert_eq!([node.pid_file, log.file], [Some("a.pid".into()), Some("logs/".into())]);
    assert_eq!(http.response_headers, [("X-A".to_owned(), "b  X-C: d".to_owned())], "a value cannot add a header");
    assert_eq!(http.allow_write_from[0].to_string(), "10.0.0.0/8");
    assert_eq!(node.registration_token, proconsul_structs::Token::new("s3cret"));
    let turned_on = [
        http.disable_unprintable_char_filter,
        http.translate_wan_addrs,
        http.enable_debug,
        agent.discard_check_output,
        agent.disable_coordinates,
        agent.enable_script_checks,
        node.enable_agent_tls_for_checks,
        node.auto_reload_config,
        log.json,
        log.syslog,
        metrics.disable_hostname,
        metrics.enable_host_metrics,
    ];
    assert_eq!(turned_on, [true; 12]);
    let turned_off = [
        http.use_cache,
        http.use_streaming_backend,
        agent.enable_local_script_checks,
        agent.enable_central_service_config,
        node.disable_host_node_id,
        metrics.filter_default,
        metrics.retry_failed_connection,
    ];
    assert_eq!(turned_off, [false; 7]);
    assert_eq!([agent.services.len(), agent.checks.len(), watches.len()], [1; 3]);
}

#[test]
fn a_port_of_zero_is_off_wherever_consul_would_run() {
    let zeros = ["http-port 0", "https-port 0", "dns-port 0"];
    let chosen = "http 127.0.0.1:0, https 127.0.0.1:0, dns 127.0.0.1:0";
    for (is_agent, text, flags, expected) in [
        (true, "", &[][..], "http 127.0.0.1:8500, dns 127.0.0.1:8600"),
        (false, "client_addr = \"::1\"", &["dns-port 8600"], "http [::1]:8500, dns [::1]:8600"),
        (false, "ports { http = 0, https = 0, dns = 0 }", &[], ""),
        (true, "", &zeros, ""),
        (false, "", &zeros, chosen),
        (true, "ports { server = 0 }", &zeros, chosen),
        (true, "ports { server = 0, http = 0, https = 0, dns = 0 }", &[], chosen),
        (true, "ports { server = 0 }", &[], "http 127.0.0.1:0, dns 127.0.0.1:0"),
        (true, "ports { server = 0, http = -1, dns = -1 }", &[], ""),
    ] {
        assert_eq!(listeners(&read(is_agent, text, flags).unwrap()), expected, "{is_agent} {text} {flags:?}");
    }
    assert_eq!(read(true, "", &["grpc-port 0"]).unwrap().server.grpc, PortAt::Off);
    assert_eq!(read(true, "", &["grpc-port 0", "server-port 0"]).unwrap().server.grpc, PortAt::At(0));
}

#[test]
fn an_unusable_value_stops_both_agent_and_server() {
    for (text, fault) in [
        ("ports { http = 70000 }", "is 70000"),
        ("http_config { allow_write_http_from = [\"10.0.0.1\"] }", "an invalid cidr"),
        ("unix_sockets { mode = \"rw\" }", "in octal"),
        ("tls { https { tls_min_version = \"TLSv9\" } }", "no matching TLS version"),
        ("ports { https = 1 }\ntls { https { verify_incoming = true } }", "cannot be used for HTTPS"),
        ("check_output_max_size = 0", "must be positive"),
        ("ports { sidecar_max_port = 1 }", "smaller than ports.sidecar_min_port"),
        ("watches = [{ type = \"key\", args = [\"true\"] }]", "an invalid watch"),
        ("check { ttl = \"1s\", header = 1 }", "of the wrong form"),
    ] {
        for is_agent in [true, false] {
            let error = read(is_agent, text, &[]).expect_err(text).to_string();
            assert!(error.contains(fault), "{text}: {error}");
        }
    }
}

#[test]
fn agent_runs_a_client_unless_it_is_told_to_run_a_server() {
    let clustered = |text: &str| {
        let fragments = vec![format!("data_dir = \"data\"\nbind_addr = \"::1\"\n{text}")];
        read_with(&[], Flags { mode: Mode::Clustered, is_agent: true, fragments, ..Flags::default() })
    };
    assert!(clustered("").unwrap().client.is_some() && clustered("server = false").unwrap().client.is_some());
    let error = read(true, "server = false", &[]).unwrap_err().to_string();
    assert!(error.contains("data_dir cannot be empty") && error.lines().count() == 1, "{error}");
    assert_eq!(clustered("server = true").unwrap().log.level, "info");
    let dev = read(true, "", &[]).unwrap();
    assert_eq!(
        (dev.log.level.as_str(), dev.parts.http.enable_debug, dev.parts.agent.enable_script_checks),
        ("debug", true, false)
    );
}

#[test]
fn definitions_get_the_defaults_that_consul_gives_them_in_files() {
    let text = r#"
        service {
          name = "web", token = "t1", weights { warning = 0 }
          tagged_addresses "lan" { port = 1 }
          tagged_addresses "wan" { port = 2 }
          check { id = "last", h2ping = "a:1", interval = "1s", failures_before_critical = 3 }
          checks { http = "http://a", interval = "2s", header { A = ["b"] } }
          connect { sidecar_service { proxy { upstreams { destination_name = "db", local_bind_port = 3 } } } }
        }
        check { id = "own", service_id = "web", token = "t2", args = ["a", "b"], interval = "1s" }
        enable_local_script_checks = true
    "#;
    let agent = load_texts(&[("a.hcl", text), ("b.json", r#"{"service": {"name": "db"}}"#)]).unwrap().parts.agent;
    let [web, db] = &agent.services[..] else { panic!("{:?}", agent.services) };
    assert!(db.name == "db" && web.token == proconsul_structs::Token::new("t1"));
    assert_eq!(web.weights.as_ref().map(|weights| (weights.passing, weights.warning)), Some((1, 0)));
    assert_eq!(web.tagged_addresses.iter().flatten().map(|(_, at)| at.port).collect::<Vec<_>>(), [1, 2]);
    let [first, last] = web.checks.as_deref().unwrap() else { panic!("{web:?}") };
    assert!(
        first.interval == GoDuration::from(Duration::from_secs(2)) && first.header.is_some() && !first.h2ping_use_tls
    );
    assert!(last.check_id == "last" && last.h2ping_use_tls && last.failures_before_warning == 3, "{last:?}");
    let sidecar = web.connect.as_ref().and_then(|connect| connect.sidecar_service.as_ref()).unwrap();
    assert!(
        sidecar.proxy.as_ref().and_then(|proxy| proxy.upstreams.as_ref()).unwrap()[0].destination_type == "service"
    );
    let own = &agent.checks[0];
    assert!(own.check.check_id == "own" && own.service_id == "web" && own.token == proconsul_structs::Token::new("t2"));
    assert_eq!((own.check.script_args.as_ref().map(Vec::len), own.check.output_max_size), (Some(2), 4096));
}

#[test]
fn script_checks_that_anybody_may_register_are_warned_of() {
    assert_eq!(warned(&hcl("enable_script_checks = true").unwrap()), [(1, "enable_script_checks", true)]);
    let loaded = hcl("enable_script_checks = true\nacl { enabled = true }").unwrap();
    assert!(loaded.warnings.is_empty() && loaded.parts.agent.enable_local_script_checks);
}

#[test]
fn only_changed_keys_that_no_reload_applies_need_a_restart() {
    let old = hcl("ports { http = 1, dns = 2 }\nretry_join = [\"a\"]\nlog_level = \"warn\"\npid_file = \"a\"").unwrap();
    let new = "\nretry_join = [\"a\"]\nports { dns = 2, http = 3 }\nacl_token = \"t\"\nprotocol = 2\nservice { name = \"a\" }\n\
               limits { rpc_rate = 1, kv_max_value_size = 1 }";
    assert_eq!(old.keys_needing_restart(&hcl(new).unwrap()), ["limits.kv_max_value_size", "pid_file", "ports.http"]);
    let all = keys::all();
    assert!(reload::RELOADED.iter().all(|key| all.iter().any(|(path, _)| path == key)));
}

#[test]
fn a_key_that_would_change_consul_and_does_nothing_here_is_not_in_effect() {
    for (text, is_reported) in [
        ("ui_config { metrics_provider = \"prometheus\" }", true),
        ("ui_config { metrics_provider = \"\" }", false),
        ("cloud { resource_id = \"a\" }", true),
        ("telemetry { circonus_api_token = \"a\" }", true),
        ("audit { enabled = true }", true),
        ("disable_remote_exec = false", true),
        ("disable_remote_exec = true", false),
        ("performance { grpc_keepalive_interval = \"1s\" }", true),
        ("performance { grpc_keepalive_interval = \"0.5m\" }", false),
        ("disable_update_check = true", false),
        ("ae_interval = \"1s\"", false),
    ] {
        let warnings = hcl(text).unwrap().warnings;
        let [warning] = &warnings[..] else { panic!("{text}: {warnings:?}") };
        assert_eq!((warning.harmful, warning.text.contains("NOT IN EFFECT")), (is_reported, is_reported), "{text}");
    }
}

#[test]
fn every_key_has_an_effect_or_a_reason_for_none() {
    fn undecided(keys: &Keys, found: &mut Vec<&'static str>) {
        for key in keys.0.iter().filter(|key| matches!(key.effect, Effect::None)) {
            match key.kind.below() {
                Some(keys) => undecided(keys, found),
                None => found.push(key.name),
            }
        }
    }
    let mut found = Vec::new();
    undecided(&TOP, &mut found);
    assert_eq!(found, [""; 0]);
}

#[test]
fn the_keys_of_the_web_ui_take_effect() {
    for (text, is_enabled, path) in [
        ("", true, "/ui/"),
        ("ui = false", false, "/ui/"),
        ("ui = false\nui_config { enabled = true, content_path = \"a//b\" }", true, "/a/b/"),
        ("ui_content_path = \"/\"", true, "/"),
        ("ui_config { content_path = \"/vault/v1\" }", true, "/vault/v1/"),
    ] {
        let http = hcl(text).unwrap().parts.http;
        assert_eq!((http.ui_enabled, &*http.ui_content_path), (is_enabled, path), "{text}");
    }
    for invalid in [
        "content_path = \"/v1\"",
        "content_path = \"/a b/\"",
        "dashboard_url_templates { service = \"javascript:alert(1)\" }",
    ] {
        let told = problems(hcl(&format!("ui_config {{ {invalid} }}")));
        assert!(told.len() == 1 && told[0].starts_with("1 ui_config."), "{invalid}: {told:?}");
    }
}

/// The keys of Envoy's configuration service.
pub(super) const XDS_HCL: &str = "xds { update_max_per_second = 2.5, inline_certificates = true }\nperformance { enable_xds_load_balancing = false }";

#[test]
fn the_keys_of_xds_take_their_values() {
    let node = hcl(XDS_HCL).unwrap().node;
    assert_eq!((node.xds_update_rate, node.xds_load_balancing), (Some(2.5), false));
}
