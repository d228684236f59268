//! A server's id, and starts on a data directory that must not happen.
use std::fs;

use serde_json::json;

use super::servers::{Node, until};
use crate::support::{Running, out};

const ID: &str = "5d6e7f80-1a2b-4c3d-8e4f-0123456789ab";
const GET: &str = r#"rpc call KVS.Get -d {"Key":"mine"}"#;

/// A cluster of one that has the key `mine`, and is stopped.
fn with_data(mut node: Node) -> Node {
    node.start();
    node.says(r#"rpc call KVS.Apply -d {"Op":"set","DirEnt":{"Key":"mine"}}"#);
    node.stop();
    node
}

fn until_in_catalog(node: &Node) {
    until("its node", || node.says("rpc call Catalog.ListNodes"), |nodes| nodes.contains(ID));
}

#[test]
fn a_node_id_that_was_set_by_mistake_is_reported_and_undone_by_removing_it() {
    let mut node = with_data(Node::new(1));
    let id = node.id.clone();
    node.config["node_id"] = json!(ID);
    let mistaken = Running::of(&mut node.command());
    assert!(mistaken.logged("is not part of the Raft configuration").contains(&id));
    let doctor = out(&node.run("doctor cluster"));
    assert!(doctor.contains("Remove node_id") && !doctor.contains("start the voters"), "{doctor}");
    drop(mistaken);
    node.config["node_id"] = json!("");
    node.start();
    assert!(node.id == id && node.says(GET).contains("mine"));
}

#[test]
fn a_new_server_with_an_id_without_dashes_is_in_its_catalog() {
    let mut node = Node::new(1);
    fs::create_dir(node.data()).expect("a folder");
    fs::write(node.data().join("node-id"), ID.replace('-', "").to_uppercase()).expect("written");
    node.start();
    assert_eq!(node.id, ID);
    until_in_catalog(&node);
}

#[test]
fn a_log_under_an_id_without_dashes_opens_and_its_server_is_in_the_catalog() {
    let (mut node, bare) = (Node::new(0), ID.replace('-', ""));
    node.start();
    node.stop();
    fs::write(node.data().join("node-id"), &bare).expect("written");
    // The log exists, so the cluster is bootstrapped under the file's spelling, as by the released version.
    node.config["bootstrap_expect"] = json!(1);
    let mut node = with_data(node);
    node.start();
    assert!(node.id == bare && node.says(GET).contains("mine"));
    until_in_catalog(&node);
    node.stop();
    fs::write(node.data().join("node-id"), ID).expect("written");
    assert!(node.refusal().contains(&bare));
}

#[test]
fn a_data_directory_refuses_consul_and_a_server_that_was_offline_for_too_long() {
    let mut node = with_data(Node::new(1));
    let [marker, metadata] = ["mdb", "server_metadata.json"].map(|name| node.data().join(name));
    fs::remove_file(&marker).expect("a new directory has the marker");
    fs::remove_file(&metadata).expect("and the time");
    node.start();
    node.stop();
    assert!(marker.exists(), "an existing directory gets it too");

    let last_seen: serde_json::Value = serde_json::from_slice(&fs::read(&metadata).expect("written")).expect("JSON");
    let eight_days_ago = last_seen["last_seen_unix"].as_u64().expect("a time") - 8 * 24 * 3600;
    fs::write(&metadata, json!({"last_seen_unix": eight_days_ago}).to_string()).expect("written");
    assert!(node.refusal().contains("server_rejoin_age_max (168h)"));
    node.config["server_rejoin_age_max"] = json!("5h");
    assert!(node.refusal().contains("cannot be less than 6h"));
    node.config["server_rejoin_age_max"] = json!("200h");
    node.start();
    assert!(node.says(GET).contains("mine"));
}

#[test]
fn a_damaged_data_directory_of_consul_is_left_usable_for_consul() {
    let mut node = Node::new(1);
    fs::create_dir_all(node.data().join("raft/wal")).expect("a folder");
    fs::write(node.data().join("node-id"), ID).expect("written");
    node.config["node_id"] = json!("11111111-2222-3333-4444-555555555555");
    assert!(node.refusal().contains("Consul"));
    assert_eq!(fs::read_to_string(node.data().join("node-id")).expect("it is there"), ID);
    assert!(!node.data().join("mdb").exists());
}
