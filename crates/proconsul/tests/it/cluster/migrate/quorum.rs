//! `doctor migrate` guards the quorum.
use super::*;
use crate::cluster::servers::leader;

#[test]
#[ignore = "needs time"]
fn a_voter_that_has_just_stopped_or_was_removed_forbids_the_next_stop() {
    let mut nodes = [3; 3].map(Node::new).map(with_http);
    let mut members = Vec::new();
    for node in &mut nodes {
        node.config["retry_join"] = json!(members);
        node.start();
        members.push(node.gossip());
    }
    let leading = leader(&nodes);
    nodes.swap(0, leading);
    let [_, previous, next] = &mut nodes;
    until("the cluster can spare a server", || doctor(next, &[]), |(exit, _)| *exit == Some(0));

    previous.kill();
    for node in [&next, &previous] {
        let (exit, report) = doctor(node, &[]);
        assert_eq!(exit, Some(1), "{report}");
    }
    until(
        "gossip finds the failure",
        || next.says("rpc call Health.ChecksInState -d {\"State\":\"critical\"}"),
        |it| it.contains("serfHealth"),
    );
    next.says(&format!("operator raft remove-peer --id {}", previous.id));
    let (exit, _) =
        until("two voters", || doctor(next, &[]), |(_, report)| report.to_string().contains("only 2 servers"));
    assert_eq!(exit, Some(1));
}

#[test]
fn health_that_the_token_may_not_read_is_a_no() {
    let mut node = with_http(Node::new(1));
    node.config["acl"] = json!({"enabled": true, "default_policy": "deny", "tokens": {"initial_management": "root"}});
    node.start();
    until("the token of the files works", || doctor(&node, &[]), |(exit, _)| *exit == Some(0));
    node.config["acl"]["tokens"] = json!({});
    let (exit, report) = doctor(&node, &[]);
    assert!(exit == Some(1) && report.to_string().contains("operator:read"), "{report}");
}
