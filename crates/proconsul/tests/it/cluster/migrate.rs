//! Data directories of Consul 1.21.4: `doctor migrate`, the import, and the way back. `tests/released/README.md` says what they hold.
mod back; // what Consul reads differently, and its user
mod directories; // deleted logs, mounts, and refusals
mod quorum; // the doctor's guard of the quorum

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpListener,
    path::Path,
    process::{Command, Output},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
};

use serde_json::{Value, json};

use super::{
    calls::{Read, assert_has, write},
    servers::{Node, until},
};
use crate::support::{code, err, out, proconsul};

/// Returns a server on a data directory of Consul with this log store.
fn on_consuls_data(store: &str) -> Node {
    let mut node = Node::new(1);
    node.config["node_name"] = json!("old");
    let archive =
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../tests/released/data/consul-1.21.4-{store}.tar.gz"));
    fs::create_dir_all(node.data()).unwrap();
    assert!(Command::new("tar").arg("-oxzf").arg(archive).arg("-C").arg(node.data()).status().unwrap().success());
    node
}

/// Runs a command with the files of the node.
pub(crate) fn with_files(node: &Node, command: &[&str]) -> Output {
    let start = node.command();
    proconsul().args(command).arg("-config-file").arg(start.get_args().last().unwrap()).output().unwrap()
}

/// Returns the exit code of `doctor migrate`, and its report.
pub(crate) fn doctor(node: &Node, flags: &[&str]) -> (Option<i32>, Value) {
    let output = with_files(node, &[&["doctor", "migrate", "--json"], flags].concat());
    (code(&output), serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", err(&output))))
}

/// Gives the node an HTTP API, at an address that the doctor finds in its files.
pub(super) fn with_http(mut node: Node) -> Node {
    let socket = node.data().with_file_name("http.sock");
    node.config["addresses"] = json!({"http": format!("unix://{}", socket.display())});
    node.config["ports"]["http"] = json!(8500);
    node
}

fn listing(directory: &Path) -> String {
    out(&Command::new("find").arg(directory).args(["-type", "f", "-exec", "cksum", "{}", "+"]).output().unwrap())
}

fn assert_has_consuls_data(node: &Node) {
    let keys = node.says(r#"rpc call KVS.ListKeys -d {"Prefix":""} --consistent"#);
    assert!(["first", "early/19", "split", "last"].iter().all(|key| keys.contains(key)), "{keys}");
    let split = node.says(r#"rpc call KVS.Get -d {"Key":"split"} --json"#);
    assert!(split.len() > 1_200_000, "a value of three entries has {} bytes", split.len());
    assert!(node.says("rpc call Catalog.ListServices").contains("kept"));
}

#[test]
#[ignore = "needs time"]
fn a_server_starts_on_consuls_data_as_the_same_voter_and_hands_it_back_with_later_writes() {
    for store in ["wal", "boltdb"] {
        let mut node = on_consuls_data(store);
        let before = listing(&node.data());
        let (exit, report) = doctor(&node, &[]);
        assert!(
            exit == Some(0) && report["parts"]["data directory"].to_string().contains("can be imported"),
            "{report}"
        );
        assert_eq!(listing(&node.data()), before);

        node.start();
        assert_eq!(node.id, fs::read_to_string(node.data().join("node-id")).unwrap());
        assert_has_consuls_data(&node);
        assert_eq!(fs::read_to_string(node.data().join("anti-entropy-since")).unwrap(), "0\n");
        assert!(node.metrics().contains("consul_raft_import_duration"));
        write(&node, "later");
        let refused = with_files(&node, &["migrate", "to-consul"]);
        assert!(code(&refused) == Some(1) && err(&refused).contains("in use"), "{}", err(&refused));
        assert!(node.data().join("mdb").exists());
        node.kill();

        for said in ["Wrote raft/raft.db", "Consul's already"] {
            let handed_back = with_files(&node, &["migrate", "to-consul"]);
            assert!(out(&handed_back).contains(said), "{}", err(&handed_back));
            let exists = ["mdb", "raft/log", "raft/wal", "raft/raft.db"].map(|name| node.data().join(name).exists());
            assert_eq!(exists, [false, false, false, true]);
        }
        node.start();
        assert_has_consuls_data(&node);
        assert_has(&node, Read::Consistent, "later");
    }
}

#[test]
fn the_way_back_fails_where_there_is_nothing_to_hand_back() {
    let node = Node::new(1);
    for output in
        [with_files(&node, &["migrate", "to-consul"]), proconsul().args(["migrate", "to-consul"]).output().unwrap()]
    {
        assert!(code(&output) == Some(1) && err(&output).contains("data"), "{}", err(&output));
    }
}

#[test]
fn doctor_and_start_name_the_same_damaged_file_and_leave_the_directory_to_consul() {
    let node = on_consuls_data("wal");
    let segment = "00000000000000000001-0000000000000000.wal";
    fs::File::options().write(true).open(node.data().join("raft/wal").join(segment)).unwrap().set_len(600_000).unwrap();
    let before = listing(&node.data().join("raft"));
    let (exit, report) = doctor(&node, &[]);
    assert!(exit == Some(1) && report["findings"].to_string().contains(segment), "{report}");
    assert!(node.refusal().contains(segment));
    assert!(listing(&node.data().join("raft")) == before && !node.data().join("mdb").exists());
}

#[test]
fn doctor_names_the_check_whose_status_would_differ_and_the_key_that_stops_the_start() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let target = listener.local_addr().unwrap();
    let is_broken = Arc::new(AtomicBool::new(false));
    let breaks = Arc::clone(&is_broken);
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut request = [0; 4096];
            let is_picky = stream.read(&mut request).is_ok() && request.starts_with(b"GET /picky");
            let status = if is_picky && is_broken.load(Ordering::SeqCst) { 500 } else { 200 };
            let _gone = write!(stream, "HTTP/1.1 {status} X\r\nContent-Length: 0\r\n\r\n");
        }
    });
    let mut node = with_http(Node::new(1));
    let check = |name: &str| json!({"name": name, "http": format!("http://{target}/{name}"), "interval": "24h"});
    node.config["checks"] = json!([check("picky"), check("steady")]);
    node.start();
    until(
        "the agent is asked",
        || doctor(&node, &[]).1.to_string(),
        |report| {
            report.contains("has a leader")
                && report.contains("2 of 2 network checks pass")
                && !report.contains("check-differs")
        },
    );

    breaks.store(true, Ordering::SeqCst);
    let (exit, report) = doctor(&node, &[]);
    let findings = report["findings"].to_string();
    assert!(exit == Some(1) && findings.contains("picky") && !findings.contains("steady"), "{report}");

    let (exit, report) = doctor(&node, &["-hcl", "no_such_key = 1"]);
    assert!(exit == Some(1) && report["findings"].to_string().contains("no_such_key"), "{report}");
}
