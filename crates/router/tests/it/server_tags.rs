//! Servers read out of members' tags, compared with what Consul reads.
use std::{collections::BTreeMap, fs, path::PathBuf, sync::Arc, time::Instant};

use proconsul_gossip::{Member, Status, Versions};
use proconsul_router::ServerMeta;
use serde_json::Value;

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}

fn number(value: &Value) -> i64 {
    value.as_i64().expect("a number")
}

/// A port that can be used, or 0.
fn port(value: &Value) -> u16 {
    u16::try_from(number(value)).unwrap_or_default()
}

fn member(fact: &Value) -> Member {
    let tags = fact["tags"].as_object().expect("tags");
    Member {
        name: text(&fact["name"]).into(),
        address: text(&fact["addr"]).parse().expect("an address"),
        port: port(&fact["port"]),
        tags: Arc::new(tags.iter().map(|(name, value)| (name.clone(), text(value).to_owned())).collect()),
        status: Status::Alive,
        versions: Versions::default(),
        since: Instant::now(),
    }
}

/// Compares every field. Consul also reads the ports of network segments, which only its Enterprise version has.
fn compare(server: &ServerMeta, recorded: &Value, case: &str) {
    let features = recorded["features"].as_object().expect("features");
    let features: BTreeMap<String, i64> = features.iter().map(|(name, value)| (name.clone(), number(value))).collect();
    let texts = [
        (&server.name, "name"),
        (&server.short_name, "short_name"),
        (&server.id, "id"),
        (&server.datacenter, "datacenter"),
        (&server.segment, "segment"),
        (&server.address.to_string(), "addr"),
        (&server.build.to_string(), "build"),
        (&server.to_string(), "text"),
    ];
    for (ours, field) in texts {
        assert_eq!(ours, text(&recorded[field]), "{case}: {field}");
    }
    let ports = [
        (server.address.port(), "port"),
        (server.lan_join_port, "lan_join_port"),
        (server.wan_join_port, "wan_join_port"),
        (server.grpc_port, "grpc_port"),
        (server.grpc_tls_port, "grpc_tls_port"),
    ];
    for (ours, field) in ports {
        assert_eq!(ours, port(&recorded[field]), "{case}: {field}");
    }
    let numbers = [(server.expect, "expect"), (server.version, "version"), (server.raft_version, "raft_version")];
    for (ours, field) in numbers {
        assert_eq!(ours, number(&recorded[field]), "{case}: {field}");
    }
    let flags = [(server.bootstrap, "bootstrap"), (server.read_replica, "read_replica"), (server.use_tls, "use_tls")];
    for (ours, field) in flags {
        assert_eq!(Some(ours), recorded[field].as_bool(), "{case}: {field}");
    }
    assert_eq!(server.features, features, "{case}: features");
}

#[test]
fn servers_are_read_out_of_tags_as_consul_does() {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/router.jsonl");
    let lines = fs::read_to_string(path).expect("the recordings are part of the repository");
    let facts = lines.lines().map(|line| serde_json::from_str::<Value>(line).expect("a fact a line"));
    let mut compared = 0;
    for fact in facts.filter(|fact| fact["kind"] == "server-tags") {
        let (case, server) = (text(&fact["case"]), ServerMeta::of(&member(&fact["member"])));
        let recorded = fact.get("server");
        // Consul keeps a server whose port is none, and cannot call it.
        let has_port = recorded.is_some_and(|server| u16::try_from(number(&server["port"])).is_ok());
        assert_eq!(server.is_some(), has_port, "{case}");
        if let (Some(server), Some(recorded)) = (&server, recorded) {
            compare(server, recorded, case);
        }
        compared += 1;
    }
    assert!(compared > 100, "{compared}");
}
