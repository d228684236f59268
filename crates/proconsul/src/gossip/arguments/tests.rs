use clap::Parser;
use serde_json::{Value, json};

use super::*;
use crate::cli::{self, Cli};

const KEY: &str = "pUqJrVyVRj5jsiYEkM/tFQ==";

fn parsed(line: &str) -> Result<Command, clap::Error> {
    let words = ["proconsul"].into_iter().chain(line.split(' ')).map(Into::into);
    match Cli::try_parse_from(cli::arguments(words))?.into_command() {
        cli::Command::Gossip(command) => Ok(command),
        other => panic!("{line}: {other:?}"),
    }
}

/// The request that a command line stands for, in JSON.
fn request(line: &str) -> Result<Value> {
    let request = match parsed(line)? {
        Command::Join(arguments) => arguments.request(&arguments.addresses.join(" ")),
        Command::Leave(_) => GossipRequest::Leave,
        Command::ForceLeave(arguments) => arguments.request(),
        Command::Keyring(arguments) => arguments.request()?,
        Command::Event(arguments) => arguments.request(),
        Command::Rtt(arguments) => arguments.request()?,
        other => panic!("{line}: {other:?}"),
    };
    Ok(serde_json::to_value(&request)?)
}

#[test]
fn command_lines_of_consul_are_requests() {
    let event = |node: &str, service: &str, tag: &str, payload: &str| json!({"op": "event", "name": "deploy", "payload": payload, "node_filter": node, "service_filter": service, "tag_filter": tag});
    let keyring = |operation: &str, key: &str, relay_factor: u8, local_only: bool| json!({"op": "keyring", "operation": operation, "key": key, "relay_factor": relay_factor, "local_only": local_only});
    for (line, expected) in [
        ("join -wan 10.0.0.1 b:8302", json!({"op": "join", "wan": true, "addresses": ["10.0.0.1 b:8302"]})),
        ("leave -token x", json!({"op": "leave"})),
        ("force-leave -prune web", json!({"op": "force_leave", "wan": false, "node": "web", "prune": true})),
        ("force-leave web.dc2 -wan", json!({"op": "force_leave", "wan": true, "node": "web.dc2", "prune": false})),
        ("keyring -list", keyring("list", "", 0, false)),
        ("keyring -list-primary -local-only -relay-factor=5", keyring("list", "", 5, true)),
        (&format!("keyring -install={KEY}"), keyring("install", KEY, 0, false)),
        (&format!("keyring -use {KEY} -relay-factor 1"), keyring("use", KEY, 1, false)),
        (&format!("keyring -remove {KEY}"), keyring("remove", KEY, 0, false)),
        ("event -name=deploy", event("", "", "", "")),
        ("event -name deploy -node ^web -service=db -tag v1 7a9f", event("^web", "db", "v1", "N2E5Zg==")),
        ("rtt a", json!({"op": "rtt", "wan": false, "from": "a", "to": ""})),
        ("rtt -wan a.dc1 b.dc2", json!({"op": "rtt", "wan": true, "from": "a.dc1", "to": "b.dc2"})),
    ] {
        assert_eq!(request(line).unwrap_or_else(|error| panic!("{line}: {error}")), expected, "{line}");
    }
}

#[test]
fn what_is_missing_or_contradicts_is_named() {
    let two = format!("keyring -list -install {KEY}");
    let local = format!("keyring -install {KEY} -local-only");
    for (line, part) in [
        ("join", "HOST[:PORT]"),
        ("force-leave", "<NODE>"),
        ("force-leave a b", "unexpected argument 'b'"),
        ("leave now", "unexpected argument 'now'"),
        ("keyring", "--install"),
        (two.as_str(), "cannot be used with"),
        (local.as_str(), "--local-only"),
        ("keyring -list -relay-factor 6", "from 0 to 5 is possible"),
        ("keyring -install c2hvcnQ=", "`proconsul keygen` makes one"),
        ("event", "--name"),
        ("event -name=", "--name"),
        ("event -name a -tag v1", "--service"),
        ("event -name a b c", "unexpected argument 'c'"),
        ("rtt", "<NODE1>"),
        ("rtt -wan a.dc1 b", "\"b\" has no datacenter"),
        ("members -status (", "--status"),
    ] {
        let error = request(line).expect_err(line).to_string();
        assert!(error.contains(part), "{line}: {error}");
    }
}

#[test]
fn a_key_on_the_command_line_is_not_shown_by_accident() {
    let shown = format!("{:?}", parsed(&format!("keyring -install {KEY}")).expect("a command"));
    assert!(shown.contains("hidden") && !shown.contains(KEY), "{shown}");
}
