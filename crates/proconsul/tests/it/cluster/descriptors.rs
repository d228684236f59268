//! Clients that hold every connection that they get.
use std::{io::Write, net::TcpStream, process::Command};

use proconsul_msgpack::Value;
use serde_json::json;

use super::{
    calls::{Read, assert_has, write},
    servers::{Node, until},
};
use crate::support::{
    BINARY,
    raw::{dial, read, request, text},
};

/// Limits on the server's descriptors at its start.
const SOFT: usize = 48;
const HARD: usize = 256;

/// Makes a call; true if it is answered without an error and with a reply of one byte.
fn succeeds(tcp: &mut TcpStream, method: &str, fields: &[(&str, Value)]) -> bool {
    let header = b"\x83\xa5Error\xa0\xa3Seq\x01\xadServiceMethod";
    tcp.write_all(&request(method, fields)).is_ok() && read(tcp, header.len() + method.len() + 2).starts_with(header)
}

#[test]
fn clients_get_descriptors_beyond_the_soft_limit_and_leave_raft_its_own() {
    let mut node = Node::new(1).compacting();
    node.config["limits"] = json!({"rpc_max_conns_per_client": 0});
    node.config["performance"] = json!({});
    let script = format!("ulimit -Sn {SOFT} && ulimit -Hn {HARD} && exec \"$@\"");
    node.start_by(Command::new("sh").args(["-c", &script, "sh", BINARY]).args(node.command().get_args()));
    write(&node, "before");
    let mut clients: Vec<_> = (0..HARD + 50).map(|_| dial(node.address, &[0])).collect();
    assert!(succeeds(&mut clients[SOFT], "Status.Ping", &[]), "the soft limit is raised");
    assert!(!succeeds(&mut clients[HARD + 49], "Status.Ping", &[]), "the last ones are turned away");

    let flooded = node.raft().last_index;
    for number in 0..25 {
        let entry = Value::Map([("Key".into(), text(&format!("during/{number}")))].into());
        assert!(succeeds(&mut clients[0], "KVS.Apply", &[("Op", text("set")), ("DirEnt", entry)]));
    }
    until("a snapshot is written", || node.raft(), |raft| raft.snapshot_index > flooded);
    drop(clients);
    assert_has(&node, Read::Consistent, "during/24");
}
