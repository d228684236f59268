//! Raft and autopilot on a server without Raft.
use proconsul_msgpack::{Value, from_slice};
use proconsul_structs::operator::{AutopilotConfig, AutopilotHealthReply};

use crate::{mutate::map, server::Server};

async fn config(server: &Server) -> AutopilotConfig {
    from_slice(&server.send("Operator.AutopilotGetConfiguration", &map(&[])).await.replied()).unwrap()
}

async fn set(server: &Server, min_quorum: u64, cas: Option<u64>) -> bool {
    let config = map(&[("MinQuorum", min_quorum.into()), ("ModifyIndex", cas.unwrap_or(0).into())]);
    let request = map(&[("Config", config), ("CAS", Value::Bool(cas.is_some()))]);
    from_slice(&server.send("Operator.AutopilotSetConfiguration", &request).await.replied()).unwrap()
}

#[tokio::test]
async fn the_default_configuration_is_compared_and_set_as_if_it_were_stored() {
    let server = Server::new();
    let first = config(&server).await.raft_index.modify_index;
    assert!(!set(&server, 2, Some(first + 1)).await);
    assert!(set(&server, 3, Some(first)).await);
    assert!(!set(&server, 4, Some(first)).await);
    let stored = config(&server).await;
    assert_eq!(stored.min_quorum, 3);
    assert!(set(&server, 5, Some(stored.raft_index.modify_index)).await);
    assert!(!set(&server, 6, None).await);
    assert_eq!(config(&server).await.min_quorum, 6);
}

#[tokio::test]
async fn the_only_server_is_healthy_and_cannot_be_removed() {
    let server = Server::new();
    let health = server.send("Operator.ServerHealth", &map(&[])).await.replied();
    let health: AutopilotHealthReply = from_slice(&health).unwrap();
    assert_eq!((health.healthy, health.failure_tolerance), (true, 0));
    let own = map(&[("Address", "127.0.0.1:8300".into())]);
    let refusal = server.send("Operator.RaftRemovePeerByAddress", &own).await.refused();
    assert_eq!(refusal, "need at least one voter in configuration: {[]}");
}
