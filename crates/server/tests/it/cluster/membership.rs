//! Servers that come and go.
use std::time::Duration;

use proconsul_mux::driver::dial::Via;
use proconsul_server::{Bootstrap, Server};
use proconsul_structs::{
    operator::{AutopilotHealthReply, SerfStatus},
    query::DcSpecificRequest,
};
use serde_json::json;

use super::{
    mixed::pool,
    support::{Cluster, Setup, call, set},
};
use crate::support::{single, until};

/// Waits until the leader lists these nodes, in any order. Non-voters stand in brackets.
pub(crate) async fn until_peers(asked: &Server, expected: &str) {
    until(expected, async || {
        let Ok(reply) = call(asked, "Operator.RaftGetConfiguration", json!({})).await else { return false };
        let servers = reply["Servers"].as_array().unwrap();
        let is_listed = |name: &str| {
            servers.iter().any(|it| it["Node"] == name.trim_matches(['[', ']']) && it["Voter"] != name.starts_with('['))
        };
        servers.len() == expected.split(' ').count() && expected.split(' ').all(is_listed)
    })
    .await;
}

async fn until_health(asked: &Server, what: &str, met: impl Fn(AutopilotHealthReply) -> bool) {
    let request = DcSpecificRequest::default();
    until(what, async || {
        single(asked, &Via::Plain).await.call("Operator.ServerHealth", &request).await.is_ok_and(&met)
    })
    .await;
}

/// Waits until the autopilot of a single server has seen a write that is made now.
async fn until_next_observation(server: &Server) {
    let key = "observed";
    set(server, key, &format!("{:?}", std::time::Instant::now())).await;
    let written = call(server, "KVS.Get", json!({"Key": key})).await.unwrap()["Index"].as_u64().unwrap();
    until_health(server, "an observation", |health| health.servers.iter().flatten().any(|it| it.last_index >= written))
        .await;
}

fn quick_probes(setup: &mut Setup) {
    let lan = &mut setup.gossip.lan;
    (lan.probe_interval, lan.probe_timeout) = (Duration::from_millis(200), Duration::from_millis(100));
}

#[tokio::test]
async fn a_new_server_gets_a_vote_unless_it_is_a_read_replica_and_a_leader_that_leaves_is_removed() {
    let mut cluster = Cluster::start(1, |_| {}).await;
    cluster.add(|setup| setup.cluster.read_replica = true).await;
    until_peers(cluster.server(0), "s0 [s1]").await;
    cluster.add(|_| {}).await;
    until_peers(cluster.server(1), "s0 [s1] s2").await;
    until_health(cluster.server(1), "health", |health| health.healthy && health.failure_tolerance == 0).await;
    tokio::select! {
        () = async { cluster.server(0).leave().await; std::future::pending().await } => {}
        () = until_peers(cluster.server(2), "[s1] s2") => {}
    }
}

#[tokio::test]
async fn a_server_that_becomes_the_leader_while_it_leaves_is_removed() {
    let mut cluster = Cluster::start(2, |_| {}).await;
    let stays = cluster.leader().await;
    let leaves = 1 - stays;
    let transfer = cluster.raft(stays).transfer(Some(cluster.raft(leaves).id()));
    // The transfer fails only if the leaving server was removed first, or an election came between.
    let ((), _transferred) = tokio::join!(cluster.server(leaves).leave(), transfer);
    cluster.stop(leaves).await;
    until_peers(cluster.server(stays), &format!("s{stays}")).await;
    set(cluster.server(stays), "k", "v").await;
}

#[tokio::test]
async fn a_failed_server_keeps_its_vote_until_another_takes_its_place() {
    let mut cluster = Cluster::start(3, quick_probes).await;
    let [leader, follower, failed] = cluster.roles().await;
    cluster.stop(failed).await;
    let id_of_follower = cluster.raft(follower).id().to_owned();
    until("a silence longer than autopilot's", async || {
        let followers = cluster.raft(leader).progress().followers;
        followers
            .iter()
            .any(|it| it.id != id_of_follower && it.last_contact.is_none_or(|silence| silence.as_secs() >= 2))
    })
    .await;
    until_health(cluster.server(follower), "the failure", |health| {
        health.servers.iter().flatten().any(|server| server.serf_status == SerfStatus::FAILED && server.voter)
    })
    .await;
    cluster.add(quick_probes).await;
    until_peers(cluster.server(follower), &format!("s{leader} s{follower} s3")).await;
    let node = json!({"Node": format!("s{failed}")});
    let services = async || call(cluster.server(leader), "Catalog.NodeServices", node.clone()).await;
    until("the node's removal", async || services().await.is_ok_and(|reply| reply["NodeServices"].is_null())).await;
}

#[tokio::test]
async fn a_server_keeps_its_vote_at_a_new_address_and_an_operator_removes_it() {
    let cluster = Cluster::start(3, |_| {}).await;
    let [leader, follower, moved] = cluster.roles().await;
    let (id, address) = (cluster.raft(moved).id(), cluster.server(moved).rpc_address().to_string());
    let deserted = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let outdated =
        proconsul_raft::Server { id: id.into(), address: deserted.local_addr().unwrap().to_string(), voter: true };
    cluster.raft(leader).change(proconsul_raft::Change::Add(outdated)).await.unwrap();
    let listed = || cluster.raft(leader).view().configuration.server(id).cloned();
    until("the new address", async || listed().unwrap().address == address).await;
    assert!(listed().unwrap().voter);
    call(cluster.server(follower), "Operator.RaftRemovePeerByAddress", json!({"Address": address})).await.unwrap();
    assert_eq!(listed(), None);
}

#[tokio::test]
async fn a_server_with_bootstrap_expect_joins_an_existing_cluster_whose_settings_count() {
    let mut cluster = Cluster::start(2, |setup| setup.cluster.autopilot.min_quorum = 2).await;
    cluster.add(|setup| setup.cluster.bootstrap = Bootstrap::Expect(2)).await;
    until_peers(cluster.server(0), "s0 s1 s2").await;
    cluster.settled().await;
    let first = async |server| cluster.raft(server).entries(1..2).await.unwrap().remove(0).data;
    assert_eq!(first(2).await, first(0).await);
    let config = call(cluster.server(2), "Operator.AutopilotGetConfiguration", json!({})).await.unwrap();
    assert_eq!(config["MinQuorum"], 2);
    let change = json!({"Config": config, "CAS": true});
    for expected in [true, false] {
        assert_eq!(
            call(cluster.server(2), "Operator.AutopilotSetConfiguration", change.clone()).await,
            Ok(json!(expected))
        );
    }
}

#[tokio::test]
async fn a_restarted_server_without_a_quorum_lists_its_peers_on_a_stale_request() {
    let mut cluster = Cluster::start(2, |_| {}).await;
    cluster.stop(0).await;
    cluster.stop(1).await;
    cluster.resume(0).await;
    let reply = call(cluster.server(0), "Operator.RaftGetConfiguration", json!({"AllowStale": true})).await.unwrap();
    assert_eq!(reply["Servers"].as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn two_clusters_that_meet_in_gossip_do_not_take_each_others_servers() {
    let cluster = Cluster::start(1, |setup| setup.cluster.bootstrap = Bootstrap::Expect(1)).await;
    let other = Cluster::start(1, |setup| setup.config.node_name = "other".into()).await;
    let addresses = [&cluster, &other].map(|it| it.server(0).serf_lan_address().unwrap().to_string());
    let (agent, _events) = pool("agent", [("role".into(), "node".into()), ("dc".into(), "dc1".into())].into()).await;
    let nodes = async || call(cluster.server(0), "Catalog.ListNodes", json!({})).await.unwrap().to_string();
    until("the meeting", async || agent.join(&addresses, false).await.is_ok() && nodes().await.contains("other")).await;
    // Autopilot acts on one observation while it waits for the next.
    for _ in 0..2 {
        tokio::join!(until_next_observation(cluster.server(0)), until_next_observation(other.server(0)));
    }
    assert_eq!([&cluster, &other].map(|it| it.raft(0).view().configuration.servers.len()), [1, 1]);
}
