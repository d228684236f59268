//! Raft's share of the port and of run time.
use proconsul_mux::{Route, driver::dial::Via};
use proconsul_netrpc::client::Client;
use serde_json::{Value, json};

use super::{
    replication::answers_raft,
    support::{Cluster, call, set},
};
use crate::support::{connect, promptly, until};

#[tokio::test]
async fn raft_connects_elects_and_commits_while_calls_hold_every_thread() {
    let cluster = Cluster::start(3, |_| ()).await;
    let [leader, next, _] = cluster.roles().await.map(|number| cluster.raft(number).clone());
    let elsewhere = std::thread::spawn(move || {
        tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(async {
            leader.transfer(Some(next.id())).await.unwrap();
            until("the next leader", async || next.leads()).await;
            promptly("a commit", next.barrier()).await.unwrap();
        });
    });
    // Blocks the one thread that answers the calls of all three servers.
    elsewhere.join().unwrap();
}

#[tokio::test]
async fn an_address_at_its_limit_of_connections_still_reaches_raft() {
    let cluster = Cluster::start(1, |setup| setup.config.rpc_max_conns_per_client = 3).await;
    let (server, mut held) = (cluster.server(0), Vec::new());
    for _ in 0..4 {
        let mut client = Client::new(connect(server, Route::RpcSingle, &Via::Plain).await.unwrap());
        if client.call::<Value>("Status.Ping", &json!({})).await.is_ok() {
            held.push(client);
        }
    }
    assert!((1..=3).contains(&held.len()), "calls get nothing of the reserve");
    assert!(answers_raft(server, &Via::Plain).await);
}

#[tokio::test]
async fn a_follower_passes_writes_on_apart_from_reads() {
    let cluster = Cluster::start(2, |_| ()).await;
    let leader = cluster.leader().await;
    let (leader, follower) = (cluster.server(leader), cluster.server(1 - leader));
    let large = "x".repeat(100_000);
    call(follower, "KVS.Get", json!({"Key": large})).await.unwrap();
    set(follower, "k", &large).await;
    let sessions = leader.registry().entries().into_iter().filter(|entry| entry.label() == "rpc_multi");
    assert_eq!(sessions.filter(|session| session.bytes_in() > 100_000).count(), 2);
}
