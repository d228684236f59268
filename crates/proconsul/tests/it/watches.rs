//! The watches of a server's configuration.
use std::{
    fs,
    path::Path,
    thread::sleep,
    time::{Duration, Instant},
};

use serde_json::{Value, json};

use crate::support::{PROMPTLY, Running};

/// Each line is a type of watch and its last payload, recorded from Consul 1.21.4 with the configuration below and [`normalized`].
const PAYLOADS: &str = include_str!("watches/payloads.txt");

/// Returns a watch whose handler appends each payload to the file named as its type.
fn watch(directory: &Path, kind: &str, mut keys: Value) -> Value {
    keys["type"] = json!(kind);
    keys["args"] = json!(["sh", "-c", "cat >> \"$0\"", directory.join(kind)]);
    keys
}

fn write_config(directory: &Path, watches: &[Value]) -> String {
    let proxy = json!({"upstreams": [{"destination_name": "db", "local_bind_port": 1234}]});
    let config = json!({
        "node_name": "node1", "node_id": "11111111-1111-4111-8111-111111111111", "ports": {"http": -1, "dns": -1},
        "service": {
            "name": "web", "port": 80, "tags": ["<a>"], "check": {"ttl": "1h", "status": "passing"},
            "connect": {"sidecar_service": {"check": {"ttl": "1h"}, "proxy": proxy}},
        },
        "watches": watches,
    });
    let file = directory.join("server.json");
    fs::write(&file, config.to_string()).unwrap();
    file.display().to_string()
}

/// Sets every Raft index to zero, and removes the content hash.
fn normalized(payload: &str) -> String {
    let mut parts = payload.split("Index\":");
    let first = parts.next().unwrap().to_owned();
    let text =
        parts.fold(first, |text, part| text + "Index\":0" + part.trim_start_matches(|c: char| c.is_ascii_digit()));
    match text.split_once(",\"ContentHash\":\"") {
        Some((before, hash)) => format!("{before}{}", hash.split_once('"').unwrap().1),
        None => text,
    }
}

fn wait_for_payload(file: &Path, expected: &str) {
    let deadline = Instant::now() + PROMPTLY;
    loop {
        let last = normalized(fs::read_to_string(file).unwrap_or_default().lines().last().unwrap_or_default());
        if last == expected || Instant::now() > deadline {
            return assert_eq!(last, expected, "{}", file.display());
        }
        sleep(Duration::from_millis(20));
    }
}

#[test]
fn handlers_get_consuls_payloads_without_an_http_port_and_follow_a_reload() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let watches = [
        watch(directory, "key", json!({"key": "a/b"})),
        watch(directory, "services", json!({})),
        watch(directory, "nodes", json!({})),
        watch(directory, "service", json!({"service": "web"})),
        watch(directory, "checks", json!({"service": "web"})),
        watch(directory, "agent_service", json!({"service_id": "web-sidecar-proxy"})),
    ];
    let server = Running::dev_with(&["--config-file", &write_config(directory, &watches)]);
    wait_for_payload(&directory.join("key"), "null");
    server.put("a/b", "dg==");

    let payloads = || PAYLOADS.lines().map(|line| line.split_once(' ').unwrap());
    for (kind, payload) in payloads().filter(|(kind, _)| *kind != "keyprefix") {
        wait_for_payload(&directory.join(kind), payload);
    }

    write_config(directory, &[watch(directory, "keyprefix", json!({"prefix": "a/"}))]);
    server.signal("HUP");
    let (kind, payload) = payloads().find(|(kind, _)| *kind == "keyprefix").unwrap();
    wait_for_payload(&directory.join(kind), payload);
}
