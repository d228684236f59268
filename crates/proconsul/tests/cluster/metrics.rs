//! Metrics that only a cluster has.
use proconsul_types::metric::{self, METRICS};
use serde_json::json;

use crate::{
    calls::{Read, assert_has, write},
    servers::{Node, until},
};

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
    // The test of a full disk sees this one.
    let rows = rows.filter(|row| row.name != metric::RAFT_WAL_WRITE_ERRORS.name);
    let missing = || {
        let text = leader.metrics() + &follower.metrics();
        rows.clone().map(|row| row.name).filter(|name| !text.contains(&name.replace('.', "_"))).collect()
    };
    until("no metric is missing", missing, Vec::is_empty);
}
