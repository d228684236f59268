//! `proconsul operator` and `proconsul doctor cluster`.
use serde_json::{Value, json};

use super::{
    calls::write,
    servers::{Node, leader, three, until},
};
use crate::support::{Refusing, code, err, out, run};

fn parsed(node: &Node, line: &str) -> Value {
    serde_json::from_str(&node.says(line)).expect("JSON")
}

fn assert_refused(node: &Node, line: &str, words: &str) {
    let output = until(line, || node.run(line), |output| err(output).contains(words));
    assert_eq!(code(&output), Some(3), "{line}");
}

#[test]
#[ignore = "needs time"]
fn a_cluster_is_shown_and_changed_through_a_follower() {
    let nodes = three();
    let next = (leader(&nodes) + 1) % 3;
    let follower = &nodes[next];
    let peers = follower.says("operator raft list-peers -stale");
    assert!(nodes.iter().all(|node| peers.contains(&format!("{}  {}", node.id, node.address))), "{peers}");
    assert_refused(follower, "operator raft list-peers -datacenter west", "No path to datacenter");

    let line = "operator autopilot set-config -max-trailing-logs=999 -min-quorum 3 -disable-upgrade-migration";
    assert_eq!(follower.says(line), "Configuration updated!\n");
    assert_eq!(
        follower.says("operator autopilot get-config"),
        "CleanupDeadServers = false\nLastContactThreshold = 5s\nMaxTrailingLogs = 999\nMinQuorum = 3\nServerStabilizationTime = 0s\n\
         RedundancyZoneTag = \"\"\nDisableUpgradeMigration = true\nUpgradeVersionTag = \"\"\n"
    );
    until("health", || parsed(follower, "operator autopilot health --json"), |health| health["FailureTolerance"] == 1);
    let state = parsed(follower, "operator autopilot state -format=json");
    assert_eq!(state["Servers"][&follower.id]["Address"], follower.address.to_string());
    let state = follower.says("operator autopilot state");
    assert!(state.contains(&format!("\n      Address:         {}\n", follower.address)), "{state}");

    assert_eq!(parsed(follower, "doctor cluster --json")["missing_duties"], json!([]));
    let proxy =
        json!({"Kind": "connect-proxy", "Service": "proxy", "Port": 1, "Proxy": {"DestinationServiceName": "web"}});
    follower.says(&format!(
        "rpc call Catalog.Register -d {}",
        json!({"Node": "a", "Address": "127.0.0.1", "Service": proxy})
    ));
    let doctor = follower.says("doctor cluster --primary-datacenter west");
    assert!(doctor.contains("lacks: none\n"), "{doctor}");

    assert_refused(follower, "operator raft transfer-leader -id nobody", "failed to transfer leadership");
    let transfer = || {
        let next = (leader(&nodes) + 1) % 3;
        let output = nodes[next].run(&format!("operator raft transfer-leader -dc east -id {}", nodes[next].id));
        (leader(&nodes) == next, output)
    };
    until("the named server leads", transfer, |(leads, output)| *leads && out(output) == "Success\n");
}

#[test]
#[ignore = "needs time"]
fn a_dead_server_is_named_and_removed_and_a_living_one_leaves() {
    let mut nodes = three();
    nodes[1].stop();
    assert_eq!(nodes[0].raft().peers.len(), 3, "by default, SIGTERM is no leave");
    nodes[1].config["leave_on_terminate"] = json!(true);
    nodes[1].start();
    nodes[2].kill();
    let dead = nodes[2].id.clone();
    write(&nodes[0], "missed");
    until(
        "it lags",
        || nodes[leader(&nodes)].raft(),
        |raft| raft.peers.iter().all(|peer| peer.lags == (peer.id == dead)),
    );
    let remedy = format!("operator raft remove-peer --id {dead}");
    until(
        "the doctor names it",
        || nodes[0].run("doctor cluster --no-leader-tasks"),
        |output| out(output).contains(&remedy),
    );
    until("unhealthy", || nodes[0].run("operator autopilot health"), |output| code(output) == Some(1));

    assert_refused(
        &nodes[0],
        "operator raft remove-peer -address nowhere:1",
        "was not found in the Raft configuration",
    );
    assert_eq!(nodes[0].says(&remedy), format!("Removed peer with id {dead:?}\n"));
    nodes[1].stop();
    write(&nodes[0], "alone");
    assert_eq!(nodes[0].raft().peers.iter().filter(|peer| peer.is_voter).count(), 1);
}

#[test]
fn mistakes_and_missing_servers_have_their_exit_codes() {
    let nobody = Refusing::new();
    for (line, expected) in [
        ("operator raft remove-peer", 2),
        ("operator raft remove-peer -id a -address b", 2),
        ("operator autopilot set-config -min-quorum=-1", 2),
        ("operator autopilot health -timeout 0s", 2),
        ("operator raft list-peers -stale=true", 4),
        ("operator raft transfer-leader", 4),
        ("doctor cluster", 4),
        ("doctor --json cluster", 4),
    ] {
        let output = run(&line.split(' ').chain(["--server", &nobody.address]).collect::<Vec<_>>());
        assert_eq!(code(&output), Some(expected), "{line}: {}", err(&output));
    }
}
