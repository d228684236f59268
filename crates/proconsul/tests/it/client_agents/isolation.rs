//! A dead datacenter or a server without a leader costs only the requests that need it.
use hickory_proto::rr::RecordType;

use super::{
    faults::{add_db, get},
    *,
};
use crate::dns::{answers, over_udp};

/// Starts a server with a data directory.
fn server(folder: &Folder, name: &str, mut config: Value) -> Node {
    config["performance"] = json!({"raft_multiplier": 1});
    let file = format!("{name}.json");
    fs::write(folder.0.path().join(&file), config.to_string()).unwrap();
    let mut command =
        folder.command(&["agent", "-server", "--json", "-node", name, "-data-dir", name, "-config-file", &file]);
    command.args([
        "-bind=127.0.0.1",
        "-server-port=0",
        "-serf-lan-port=0",
        "-serf-wan-port=0",
        "-admin-port=-1",
        "-grpc-tls-port=-1",
    ]);
    Node(Running::of(&mut command))
}

fn look_up(node: &Node, name: &str) -> Vec<String> {
    answers(&over_udp(node.address("dns").parse().unwrap(), name, RecordType::A))
}

#[test]
#[ignore = "needs time"]
fn a_server_fails_over_past_a_dead_datacenter_and_keeps_its_cached_replies() {
    const CACHED: &str = "health/service/db?cached&dc=dc2";
    let folder = Folder::new();
    let first = server(&folder, "s1", json!({"bootstrap_expect": 1}));
    let [second, _third] = [2, 3].map(|number| {
        let datacenter = format!("dc{number}");
        let config =
            json!({"bootstrap_expect": 1, "datacenter": datacenter, "retry_join_wan": [first.address("serf_wan")]});
        let node = server(&folder, &format!("s{number}"), config);
        node.await_text("catalog/services", "consul");
        add_db(&node, &format!("192.0.2.{number}"));
        first.await_text(&format!("catalog/service/db?dc={datacenter}"), "192.0.2.");
        node
    });
    let query = json!({"Name": "q", "Service": {"Service": "db", "Failover": {"Datacenters": ["dc2", "dc3"]}}});
    first.send("POST", "query", &query.to_string()).unwrap();
    assert_eq!(get(&first, CACHED, "").header("X-Cache"), Some("MISS"));
    for name in ["q.query.consul.", "db.service.dc2.consul."] {
        assert_eq!(look_up(&first, name), ["192.0.2.2"]);
    }

    for (signal, error) in [("STOP", "Remote DC has no server currently reachable"), ("KILL", "connection refused")] {
        second.0.signal(signal);
        until(signal, || {
            let text = first.send("GET", "catalog/service/db?dc=dc2", "").unwrap_or_else(|text| text);
            if text.contains(error) { Ok(()) } else { Err(text) }
        });
        assert_eq!(look_up(&first, "q.query.consul."), ["192.0.2.3"]);
        let cached = get(&first, CACHED, "");
        assert!(cached.header("X-Cache") == Some("HIT") && cached.text().contains("192.0.2.2"), "{cached:?}");
    }
}

#[test]
#[ignore = "needs time"]
fn a_client_agent_takes_its_calls_and_watches_from_a_removed_server_to_the_leader() {
    let folder = Folder::new();
    // The second server never gets a vote, so the leader keeps its quorum without it.
    let leader =
        server(&folder, "leader", json!({"bootstrap_expect": 1, "autopilot": {"server_stabilization_time": "1h"}}));
    let follower = server(&folder, "follower", json!({"bootstrap_expect": 0}));
    let client = folder.client(&json!({"retry_join": [follower.address("serf_lan")]}));
    client.await_text("status/leader", "\"");
    client.send("PUT", &format!("agent/join/{}", leader.address("serf_lan")), "").unwrap();
    follower.await_text("catalog/services?stale", "consul");
    add_db(&leader, "192.0.2.1");
    let reads = ["health/service/db?cached", "catalog/service/db?cached", "catalog/service/db?stale"];
    reads.iter().for_each(|path| client.await_text(path, "192.0.2.1"));

    let removal = format!("operator/raft/peer?address={}", follower.address("rpc"));
    leader.send("DELETE", &removal, "").unwrap();
    follower.await_text("status/leader", "\"\"");
    add_db(&leader, "192.0.2.2");
    reads.iter().for_each(|path| client.await_text(path, "192.0.2.2"));
    client.send("PUT", "kv/a", "1").unwrap();

    // With no leader anywhere, health watches go on with the state that the server has.
    drop(leader);
    let watched = follower.send("GET", "health/service/db?index=1&wait=1s", "").unwrap();
    assert!(watched.contains("192.0.2.1"), "{watched}");
}

/// Only Linux has all of 127.0.0.0/8 on its loopback interface.
#[cfg(target_os = "linux")]
#[test]
fn calls_and_subscriptions_come_from_the_bind_address() {
    let folder = Folder::new();
    let server = folder.server("server", &json!({}));
    let mut command =
        folder.command(&["agent", "--json", "-node=web", "-data-dir=data", "-bind=127.0.0.9", "-serf-lan-port=0"]);
    let client = Node(Running::of(command.args(["-admin-port=-1", "-retry-join", server.address("serf_lan")])));
    client.await_text("health/service/consul?cached", "server");
    until("the connections", || {
        let connections = out(&folder.run(&["conns", "--admin", server.0.admin()]));
        if connections.matches("127.0.0.9:").count() >= 2 { Ok(()) } else { Err(connections) }
    });
}
