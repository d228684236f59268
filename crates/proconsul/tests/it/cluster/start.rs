//! The first start, and refusals to start.
use serde_json::json;
use tempfile::TempDir;

use super::servers::{Node, until};
use crate::support::{Running, code, err, out, run};

#[test]
fn a_data_directory_alone_makes_a_cluster_of_one_that_keeps_its_data() {
    let folder = TempDir::new().expect("a folder");
    let data = folder.path().join("new/data");
    let first = Running::keeping(&data);
    let cluster = first.announced["cluster"].clone();
    assert!(
        cluster["status"].as_str().is_some_and(|status| status.contains("a cluster of one, as neither")),
        "{cluster}"
    );
    first.put("kept", "eA==");
    let doctor = run(&[
        "doctor",
        &first.address.to_string(),
        "--as-server",
        "--no-grpc",
        "--serf-lan-port=0",
        "--serf-wan-port=0",
    ]);
    assert_eq!(code(&doctor), Some(0), "{}", out(&doctor));
    drop(first);

    let second = Running::keeping(&data);
    assert_eq!(second.announced["cluster"]["id"], cluster["id"]);
    assert_eq!(second.reply("KVS.Get", r#"{"Key":"kept"}"#)["Entries"][0]["Value"], "eA==");
    let address = second.address.to_string();
    until("it has its new port in Raft", || second.reply("Status.Peers", "{}"), |peers| *peers == json!([address]));
}

#[test]
fn a_server_that_waits_founds_nothing_and_shares_its_directory_with_nobody() {
    let mut node = Node::new(0);
    node.start();
    let doctor = node.run("doctor cluster");
    assert!(code(&doctor) == Some(1) && out(&doctor).contains("in no cluster yet"), "{doctor:?}");
    let mut other = Node::new(1);
    other.config["data_dir"] = json!(node.data());
    let refusal = other.refusal();
    assert!(refusal.contains(&node.data().display().to_string()), "{refusal}");
    node.stop();
}

#[test]
fn restore_is_refused_with_a_remedy() {
    let output = run(&["server", "--restore", "backup.snap"]);
    assert!(code(&output) == Some(2) && err(&output).contains("proconsul snapshot restore"), "{output:?}");
}
