//! What the catalog shows of a client agent while it restarts.
use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpListener},
    process::Command,
    sync::mpsc::{Receiver, channel},
    thread,
};

use serde_json::{Value, json};

use super::servers::{Node, until};
use crate::support::{PROMPTLY, Running, proconsul};

/// Starts a target that responds to each request with the next status that the test sends. It reports each request.
fn target(statuses: Receiver<u16>) -> (SocketAddr, Receiver<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let (requested, requests) = channel();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _request = (stream.read(&mut [0; 4096]), requested.send(()));
            let Ok(status) = statuses.recv() else { return };
            let _gone = write!(stream, "HTTP/1.1 {status} X\r\nContent-Length: 0\r\n\r\n");
        }
    });
    (address, requests)
}

/// A server, and the command of a client agent `web` that has these further keys. Gossip finds a failure within seconds.
fn cluster(mut keys: Value) -> (Node, Command) {
    let gossip =
        json!({"gossip_interval": "1s", "probe_interval": "500ms", "probe_timeout": "400ms", "suspicion_mult": 4});
    let mut server = Node::new(1);
    server.config["gossip_lan"] = gossip.clone();
    server.start();
    // The address of an unused server, so that the agent gets the same port at each start. It is not the server's gossip port.
    let address = Node::new(0).address.ip();
    keys["gossip_lan"] = gossip;
    keys["ports"] = json!({"serf_lan": server.config["ports"]["server"], "admin": -1, "http": -1, "dns": -1});
    let mut command = proconsul();
    command.args(["agent", "--json", "-node=web", "-datacenter=east", "-retry-join", &server.gossip()]);
    command.args(["-bind", &address.to_string(), "-hcl", &keys.to_string(), "-data-dir"]);
    command.arg(server.data().with_file_name("web"));
    (server, command)
}

/// Returns the catalog's record of a check of `web`; `null` if it has none.
fn check(server: &Node, id: &str) -> Value {
    let reply: Value =
        serde_json::from_str(&server.says(r#"rpc call Health.NodeChecks -d {"Node":"web"} --json"#)).unwrap();
    let mut checks = reply["HealthChecks"].as_array().into_iter().flatten();
    checks.find(|check| check["CheckID"] == id).cloned().unwrap_or_default()
}

fn await_status(server: &Node, id: &str, status: &str) -> Value {
    until(status, || check(server, id), |check| check["Status"] == status)
}

fn await_member(server: &Node, status: &str) {
    let members = || proconsul().args(["members", "--admin"]).arg(server.data()).output().unwrap();
    let is_listed = |text: &String| text.lines().any(|line| line.starts_with("web") && line.contains(status));
    until(status, || crate::support::out(&members()), is_listed);
}

fn stop(mut agent: Running) {
    agent.signal("TERM");
    assert!(agent.ended(PROMPTLY).success());
}

#[test]
fn a_check_keeps_its_status_over_a_restart_until_its_first_result() {
    let (respond, statuses) = channel();
    let (address, requests) = target(statuses);
    let definition = json!({"name": "slow", "http": format!("http://{address}"), "interval": "24h", "timeout": "1h"});
    let (server, mut command) = cluster(json!({"check": definition, "leave_on_terminate": false}));
    let agent = Running::of(&mut command);
    respond.send(200).unwrap();
    let passing = await_status(&server, "slow", "passing");
    requests.recv().unwrap();
    stop(agent);

    // The new metadata shows that the agent has synced, while its check still waits for the target.
    let _agent = Running::of(command.arg("-node-meta=run:second"));
    requests.recv_timeout(PROMPTLY).expect("the check runs at once");
    until("a sync", || server.says("rpc call Catalog.ListNodes"), |nodes| nodes.contains("second"));
    assert_eq!(check(&server, "slow"), passing);
    respond.send(500).unwrap();
    await_status(&server, "slow", "critical");
}

#[test]
#[ignore = "needs time"]
fn a_grace_covers_a_planned_stop_but_neither_a_kill_nor_a_stop_that_lasts() {
    let (server, mut command) = cluster(json!({}));
    let agent = Running::of(command.env("PROCONSUL_RESTART_GRACE", "5m"));
    let passing = await_status(&server, "serfHealth", "passing");
    stop(agent);
    await_member(&server, "failed");
    let agent = Running::of(&mut command);
    await_member(&server, "alive");
    until("the return", || server.metrics(), |text| text.contains(r#"restart_grace{outcome="returned"} 1"#));
    assert_eq!(check(&server, "serfHealth"), passing, "not even its index has changed");

    drop(agent);
    await_status(&server, "serfHealth", "critical");

    let agent = Running::of(command.env("PROCONSUL_RESTART_GRACE", "6s"));
    await_status(&server, "serfHealth", "passing");
    stop(agent);
    await_status(&server, "serfHealth", "critical");
}
