//! ACLs that are turned on and off one server at a time.
use serde_json::json;

use super::servers::{Node, leader, three, until};
use crate::support::err;

const MANAGEMENT: &str = "11111111-2222-3333-4444-555555555555";

/// Lets a server lead, and writes through every server.
fn write_under(nodes: &[Node], wanted: usize) {
    let transfer = || {
        let now = leader(nodes);
        if now != wanted {
            nodes[now].run(&format!("operator raft transfer-leader --id {} --token {MANAGEMENT}", nodes[wanted].id));
        }
        now
    };
    until("the transfer", transfer, |now| *now == wanted);
    for node in nodes {
        node.says(&format!(r#"rpc call KVS.Apply --token {MANAGEMENT} -d {{"Op":"set","DirEnt":{{"Key":"k"}}}}"#));
    }
}

#[test]
#[ignore = "needs time"]
fn the_cluster_takes_writes_under_either_kind_of_leader_in_both_directions() {
    let mut nodes = three();
    for enabled in [true, false] {
        for number in 0..3 {
            nodes[number].stop();
            nodes[number].config["acl"] =
                json!({"enabled": enabled, "default_policy": "deny", "tokens": {"initial_management": MANAGEMENT}});
            nodes[number].start();
            write_under(&nodes, number);
            write_under(&nodes, (number + 1) % 3);
        }
        for node in &nodes {
            let read = || err(&node.run(r#"rpc call KVS.Get --stale -d {"Key":"k"}"#));
            until("an anonymous read", read, |error| {
                if enabled { error.contains("Permission denied") } else { error.is_empty() }
            });
        }
    }
}
