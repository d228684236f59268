//! Default, consistent and stale reads.
use std::time::Duration;

use proconsul_client::{
    Transport,
    grpc::{GrpcChannel, GrpcOptions},
};
use proconsul_proto::pbpeering::{PeeringListRequest, peering_service_client::PeeringServiceClient};
use proconsul_server::internal::ServerInternals;
use serde_json::json;

use super::{
    mixed::{TIMEOUT_NOW, add_voter},
    support::{Cluster, Setup, call, set},
};
use crate::support::until;

fn impatient(setup: &mut Setup) {
    setup.config.rpc_hold_timeout = Duration::from_millis(200);
}

#[tokio::test]
async fn a_leader_without_a_quorum_answers_no_consistent_read_and_soon_only_stale_ones() {
    let cluster = Cluster::start(3, impatient).await;
    let [leader, one, two] = cluster.roles().await;
    let server = cluster.server(leader);
    set(server, "k", "v").await;
    let get = json!({"Key": "k", "RequireConsistent": true});
    let txn = json!({"Ops": [{"KV": {"Verb": "get", "DirEnt": {"Key": "k"}}}], "RequireConsistent": true});
    assert_eq!(call(cluster.server(one), "KVS.Get", get.clone()).await.unwrap()["Entries"][0]["Value"], "v");
    assert_eq!(call(cluster.server(one), "Txn.Read", txn.clone()).await.unwrap()["Results"][0]["KV"]["Value"], "v");
    tokio::join!(cluster.raft(one).shutdown(), cluster.raft(two).shutdown());
    // Both come within the lease, in which a default read is still answered.
    let (get, txn) = tokio::join!(call(server, "KVS.Get", get), call(server, "Txn.Read", txn));
    for refused in [get, txn, call(server, "KVS.Get", json!({"Key": "k"})).await] {
        assert!(refused.unwrap_err().contains("No cluster leader"));
    }
    let old = call(server, "KVS.Get", json!({"Key": "k", "AllowStale": true})).await.unwrap();
    assert_eq!((&old["Entries"][0]["Value"], &old["KnownLeader"]), (&json!("v"), &json!(false)));
    assert!(old["LastContact"].as_u64().unwrap() > 4_000_000_000, "{old}");
    assert_eq!(call(server, "Status.Leader", json!({})).await.unwrap(), "");

    // A caller that has seen more than this store has is not taken back in time.
    let ahead = json!({"Key": "k", "AllowStale": true, "MinQueryIndex": server.store().snapshot().index + 1, "MaxQueryTime": 1});
    assert!(call(server, "KVS.Get", ahead).await.unwrap_err().contains("No cluster leader"));
}

#[tokio::test]
async fn a_leader_that_has_sent_timeout_now_confirms_each_default_read() {
    let cluster = Cluster::start(1, impatient).await;
    let (server, other) = (cluster.server(0), add_voter(&cluster, "1.21.4:0123abcd", Some(TIMEOUT_NOW)).await);
    let failure = async || cluster.raft(0).transfer(Some(other.id())).await.unwrap_err().to_string();
    until("a transfer that gets as far as its request", async || failure().await.contains("TimeoutNow")).await;
    set(server, "k", "v").await;
    assert_eq!(call(server, "KVS.Get", json!({"Key": "k"})).await.unwrap()["Entries"][0]["Value"], "v");

    other.shutdown().await;
    let channel = GrpcChannel::new(server.rpc_address().to_string(), Transport::Plain, GrpcOptions::default());
    let mut peerings = PeeringServiceClient::new(channel);
    // Both come within the time that a lease would last.
    let (get, list) = tokio::join!(
        call(server, "KVS.Get", json!({"Key": "k"})),
        peerings.peering_list(PeeringListRequest::default())
    );
    assert!(get.unwrap_err().contains("No cluster leader"));
    assert!(list.unwrap_err().message().contains("No cluster leader"));
}

#[tokio::test]
async fn a_follower_tells_a_new_age_with_each_answer() {
    let cluster = Cluster::start(2, |_| ()).await;
    let leader = cluster.leader().await;
    cluster.raft(leader).shutdown().await;
    let request = json!({"ServiceName": "consul", "AllowStale": true});
    let age = async || {
        call(cluster.server(1 - leader), "Health.ServiceNodes", request.clone()).await.unwrap()["LastContact"].as_u64()
    };
    let first = age().await.unwrap();
    until("an older answer", async || age().await.unwrap() > first + 300_000_000).await;
}

#[tokio::test]
async fn a_restarted_server_answers_no_read_before_a_leader_vouches_for_its_data() {
    let mut cluster = Cluster::start(2, impatient).await;
    set(cluster.server(cluster.leader().await), "k", "v").await;
    cluster.stop(0).await;
    cluster.stop(1).await;
    cluster.resume(0).await;
    let request = json!({"Key": "k", "AllowStale": true});
    assert!(call(cluster.server(0), "KVS.Get", request.clone()).await.unwrap_err().contains("No cluster leader"));
    assert_eq!(call(cluster.server(0), "Status.RaftStats", json!({})).await.unwrap()["LastContact"], "never");
    // Both are on other ports now than their configuration says, and find each other by gossip.
    cluster.resume(1).await;
    cluster.settled().await;
    assert_eq!(call(cluster.server(0), "KVS.Get", request).await.unwrap()["Entries"][0]["Value"], "v");
}
