//! Metrics that only a cluster has.
use proconsul_types::internal::metric::{self, METRICS};
use serde_json::json;

use super::{
    calls::{Read, assert_has, write},
    servers::{Node, until},
};
use crate::support::{Running, out, run};

/// Beginnings of their names.
const PREFIXES: [&str; 6] =
    ["autopilot.", "leader.barrier", "raft.", "rpc.consistentRead", "rpc.raft_handoff", "server."];

#[test]
fn a_leader_and_a_server_that_joins_by_a_snapshot_emit_every_metric_of_clusters() {
    let (mut leader, mut follower) = (Node::new(1).compacting(), Node::new(0));
    leader.config["raft_store_check_interval"] = json!("500ms");
    leader.start();
    (0..25).for_each(|number| write(&leader, &number.to_string()));
    until("the log is compacted", || leader.raft(), |raft| raft.snapshot_index > 0);
    follower.config["retry_join"] = json!([leader.gossip()]);
    follower.start();
    assert_has(&follower, Read::Consistent, "0");

    let rows = METRICS.iter().filter(|row| PREFIXES.iter().any(|prefix| row.name.starts_with(prefix)));
    // The tests of a full disk and of an import see these.
    let rows = rows.filter(|row| ![metric::RAFT_WAL_WRITE_ERRORS, metric::RAFT_IMPORT_DURATION].contains(row));
    let missing = || {
        let text = leader.metrics() + &follower.metrics();
        rows.clone().map(|row| row.name).filter(|name| !text.contains(&name.replace('.', "_"))).collect()
    };
    until("no metric is missing", missing, Vec::is_empty);

    let value = |node: &Node, name: &str| -> f64 {
        node.metrics().lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap_or_default()
    };
    let applied = || value(&leader, "consul_kvs_apply_count") + value(&follower, "consul_kvs_apply_count");
    until(
        "a forwarded write is counted once",
        || (applied(), write(&follower, "once"), applied()),
        |seen| seen.2 == seen.0 + 1.0,
    );

    until("two voters", || follower.raft(), |raft| raft.peers.iter().filter(|peer| peer.is_voter).count() == 2);
    let elections = || value(&follower, "consul_raft_state_candidate");
    let before = elections();
    leader.kill();
    until("elections without a quorum are counted", elections, |elections| *elections >= before + 2.0);
}

#[test]
fn a_secondary_datacenter_with_a_peer_emits_the_metrics_of_both() {
    let token = "11111111-2222-3333-4444-555555555555";
    let acl = json!({"enabled": true, "enable_token_replication": true, "tokens": {"initial_management": token, "replication": token}});
    let primary = Running::dev_with(&["--hcl", &json!({"acl": acl}).to_string()]);
    let peer = Running::dev_with(&["--grpc-tls-port=0"]);
    let mut node = Node::new(1);
    (node.config["acl"], node.config["primary_datacenter"]) = (acl, json!("dc1"));
    node.config["retry_join_wan"] = json!([primary.announced["listening"]["serf_wan"]]);
    node.start_by(node.command().arg("--serf-wan-port=0"));
    let invitation = out(&run(&["peering", "generate-token", "--name", "east", "--server", &peer.address.to_string()]));
    let establish = format!("peering establish --name peer --peering-token {}", invitation.trim());
    until("the peering", || node.run(&establish), |output| output.status.success());

    let names = METRICS
        .iter()
        .map(|row| row.name)
        .filter(|name| name.starts_with("leader.replication.") || name.starts_with("peering."));
    let missing = || {
        let text = node.metrics();
        names.clone().filter(|name| !text.contains(&name.replace(['.', '-'], "_"))).collect()
    };
    until("no metric is missing", missing, Vec::is_empty);

    node.says("peering delete --name peer");
    let health = || node.metrics().lines().find(|line| line.starts_with("consul_peering_healthy")).map(str::to_owned);
    until("a deleted peering has no health", health, |line| line.as_ref().is_some_and(|line| line.ends_with("NaN")));
}
