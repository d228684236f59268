//! Bad input, and failing collectors, disks and servers.
use std::{fs, net::TcpListener};

use serde_json::{Value, json};

use super::{
    ACCESSOR, SECRET, TRACE, audit_block,
    collector::Collector,
    site::{Host, MANAGEMENT, Site},
};
use crate::support::{Refusing, err, until};

const PROMETHEUS: &str = "telemetry { prometheus_retention_time = \"1h\" }\n";

fn traced_read(server: &Host, parent: &str) -> u16 {
    let headers = [&*format!("traceparent: {parent}"), &format!("X-Consul-Token: {MANAGEMENT}")];
    server.send("GET", "kv/a", &headers, "").status
}

pub(super) fn row(report: &Value, accessor: &str) -> Value {
    let tokens = report["Tokens"].as_array().unwrap_or_else(|| panic!("{report}"));
    tokens.iter().find(|token| token["AccessorID"] == accessor).cloned().unwrap()
}

#[test]
fn a_malformed_traceparent_is_ignored_and_callers_cannot_force_more_than_the_rate() {
    let collector = Collector::start();
    let server = Host::first_server(&PROMETHEUS.replace('}', ", traces_per_second = 1 }"), &collector.variables());
    let zeros = "0".repeat(32);
    for malformed in ["", "00", &format!("00-{zeros}-00f067aa0ba902b7-01"), &format!("ff-{TRACE}-00f067aa0ba902b7-01")]
    {
        assert_eq!(traced_read(&server, malformed), 404, "{malformed}");
    }
    let first_limited = (1..10_000).find(|id| {
        assert_eq!(traced_read(&server, &format!("00-{id:032x}-00f067aa0ba902b7-01")), 404);
        server.counter("consul_trace_sampling_limited") > 0
    });
    let sampled: Vec<_> = (1..first_limited.expect("a call is not sampled")).map(|id| format!("{id:032x}")).collect();
    let traces = || collector.spans().into_iter().filter(|span| span.is_server).map(|span| span.trace).collect();
    until("only the sampled calls", traces, |traces: &Vec<_>| !traces.is_empty() && *traces == sampled);
}

#[test]
fn a_collector_that_is_down_or_silent_costs_only_spans() {
    let down = Refusing::new();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    for (address, protocol) in [
        (down.address.clone(), "http/protobuf"),
        (down.address.clone(), "grpc"),
        (silent.local_addr().unwrap().to_string(), "http/protobuf"),
    ] {
        let variables = [
            ("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{address}")),
            ("OTEL_EXPORTER_OTLP_PROTOCOL", protocol.into()),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "3600000".into()),
            ("OTEL_BSP_MAX_QUEUE_SIZE", "8".into()),
        ];
        let server = Host::first_server(PROMETHEUS, &variables);
        assert!((0..30).all(|_| traced_read(&server, "") == 404));
        until("dropped spans", || server.counter("consul_trace_spans_dropped"), |count| *count > 0);
        assert_eq!(server.counter("consul_trace_spans_exported"), 0);
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_full_disk_under_the_audit_log_costs_only_events() {
    let block = audit_block().replace("/var/log/consul/audit.json", "/dev/full");
    let server = Host::first_server(&format!("{PROMETHEUS}{block}"), &[]);
    assert!((0..20).all(|_| server.managed("PUT", "kv/a", "1").status == 200));
    server.process.logged("audit events are LOST");
    until("dropped events", || server.counter("consul_audit_dropped"), |count| *count >= 40);
}

#[test]
fn no_secret_is_in_an_event_wherever_a_caller_puts_it_and_text_stays_text() {
    let server = Host::first_server(&audit_block(), &[]);
    server.create_token(ACCESSOR, SECRET);
    let bearer = format!("Authorization: Bearer {SECRET}");
    server.send("GET", &format!("kv/app/{SECRET}?note={SECRET}"), &[&bearer, &format!("User-Agent: {SECRET}")], "");
    server.send("GET", &format!("kv/app/a?stale?token={SECRET}"), &[], "");
    server.send("GET", &format!("kv/app/a&token={SECRET}"), &[], "");
    server.managed("GET", &format!("acl/token/{SECRET}"), "");
    server.managed("PUT", "agent/token/default", &json!({"Token": SECRET}).to_string());
    server.managed("GET", "kv/%0A?note=x", "");
    server.managed("GET", "kv/a?note=%0A%22%7D%1B%FFlast", "");
    let log =
        until("the last event", || server.audit_log(), |log| log.matches("last").count() == 2 && log.ends_with('\n'));
    assert!(!log.contains(SECRET) && !log.contains(MANAGEMENT), "{log}");
    let requests: Vec<_> =
        log.lines().map(|line| line.parse::<Value>().unwrap()["payload"]["request"].take()).collect();
    assert!(requests.iter().any(|request| request["endpoint"] == "/v1/kv/%0A"), "{log}");
    assert!(requests.iter().any(|request| request["query_params"]["note"] == "\n\"}\x1b\u{fffd}last"), "{log}");
}

#[test]
fn usage_needs_acl_read_and_outlasts_a_restart_but_not_a_damaged_file() {
    let mut server = Host::first_server("", &[]);
    server.create_token(ACCESSOR, SECRET);
    let token = format!("X-Consul-Token: {SECRET}");
    let statuses = [("PUT", "kv/app/a"), ("GET", "kv/app/a"), ("PUT", "kv/other"), ("GET", "proconsul/token-usage")]
        .map(|(verb, path)| server.send(verb, path, &[&token], "").status);
    assert_eq!(statuses, [200, 200, 403, 403]);
    let unknown_calls = |report: &Value| report["UnknownTokens"][0]["Calls"].as_u64().unwrap_or_default();
    // The wait for the leader may have sent the management token before it existed.
    let earlier = unknown_calls(&server.json("proconsul/token-usage"));
    assert_eq!(server.send("GET", "kv/a", &["X-Consul-Token: 99999999-2222-3333-4444-555555555555"], "").status, 403);
    let report = server.json("proconsul/token-usage");
    let counts = row(&report, ACCESSOR);
    assert_eq!([&counts["Reads"], &counts["Writes"], &counts["Denied"]], [2, 2, 2], "{report}");
    assert_eq!(unknown_calls(&report), earlier + 1, "{report}");

    server.end("TERM");
    server.start_again();
    let restored = server.json("proconsul/token-usage");
    assert_eq!(restored["CountedSince"], report["CountedSince"]);
    for field in ["Reads", "Writes", "Denied", "LastUsed", "LastAddress"] {
        assert_eq!(row(&restored, ACCESSOR)[field], counts[field], "{field}");
    }

    server.end("KILL");
    fs::write(server.path("data/token-usage.json"), "{").unwrap();
    server.start_again();
    assert_eq!(row(&server.json("proconsul/token-usage"), ACCESSOR)["LastUsed"], Value::Null);
}

#[test]
fn a_forwarded_call_counts_once_and_a_server_that_is_missing_is_named() {
    let site = Site::start("", &[]);
    site.create_token(ACCESSOR, SECRET);
    for node in site.servers.iter().chain([&site.agent]) {
        assert_eq!(node.send("PUT", "kv/app/a", &[&format!("X-Consul-Token: {SECRET}")], "").status, 200);
    }
    let report = site.agent.json("proconsul/token-usage");
    assert_eq!((&row(&report, ACCESSOR)["Writes"], &report["Complete"]), (&json!(3), &json!(true)), "{report}");

    let [first, second] = &site.servers;
    second.process.signal("KILL");
    let report = first.json("proconsul/token-usage?stale");
    assert!(report["Complete"] == false && report["Caveats"][0].to_string().contains("s2.dc1"), "{report}");
}

#[test]
fn a_write_over_grpc_is_limited_counted_and_audited_too() {
    let limits =
        format!(r#"limits {{ token_limits {{ token "{ACCESSOR}" {{ mode = "enforcing", write_rate = 0 }} }} }}"#);
    let server = Host::first_server(&(audit_block() + &limits), &[]);
    server.create_token(ACCESSOR, SECRET);
    let sign = format!(
        "proconsul rpc call hashicorp.consul.connectca.ConnectCAService.Sign --grpc {}",
        server.listening("grpc")
    );
    for (token, error) in [(SECRET, "rate limit exceeded"), (MANAGEMENT, "CSR is required")] {
        let output = server.shell(&sign, token).output().unwrap();
        assert!(err(&output).contains(error), "{output:?}");
    }
    let counts = row(&server.json("proconsul/token-usage"), ACCESSOR);
    assert_eq!([&counts["Writes"], &counts["Limited"]], [1, 1]);
    let is_its_event = |line: &str| {
        [ACCESSOR, r#""operation":"grpc""#, "ConnectCAService/Sign"].iter().all(|part| line.contains(part))
    };
    until("its events", || server.audit_log(), |log| log.lines().filter(|line| is_its_event(line)).count() == 2);
}
