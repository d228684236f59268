//! Tokens on followers, and on their way to another datacenter.
use proconsul_server::{Bootstrap, GossipConfig, PortAt, Server, internal::ServerInternals};
use proconsul_structs::Token;
use serde_json::{Value, json};

use super::support::{Cluster, Setup, call};
use crate::support::until;

pub(super) const MANAGEMENT: &str = "11111111-2222-3333-4444-555555555555";

pub(super) fn guarded(setup: &mut Setup) {
    let acl = &mut setup.features.acl;
    (acl.enabled, acl.default_allow, acl.tokens.initial_management) = (true, false, Token::new(MANAGEMENT));
}

/// Makes a token that reads all keys, and returns its secret.
pub(super) async fn reader(server: &Server, local: bool) -> Value {
    until("the management token", async || read(server, "", &MANAGEMENT.into()).await.is_ok()).await;
    let token = json!({"Policies": [{"Name": "builtin/global-read-only"}], "Local": local});
    call(server, "ACL.TokenSet", json!({"Token": MANAGEMENT, "ACLToken": token})).await.unwrap()["SecretID"].take()
}

async fn read(server: &Server, datacenter: &str, token: &Value) -> Result<Value, String> {
    call(server, "KVS.Get", json!({"Key": "k", "Datacenter": datacenter, "Token": token, "AllowStale": true})).await
}

#[tokio::test]
async fn a_follower_without_a_token_in_its_store_asks_the_leader() {
    let cluster = Cluster::start(2, guarded).await;
    let leader = cluster.leader().await;
    let follower = cluster.server(1 - leader);
    let behind = (*follower.store().snapshot()).clone();
    let token = reader(cluster.server(leader), false).await;
    cluster.settled().await;
    follower.store().replace(behind.clone());
    let own = json!({"TokenID": token, "TokenIDType": "secret", "AllowStale": true});
    assert_eq!(call(follower, "ACL.TokenRead", own).await.unwrap()["Token"]["SecretID"], token);
    // An entry that arrives meanwhile makes the store look current, so that it is set back for each try.
    until("an answer to the token", async || {
        follower.store().replace(behind.clone());
        read(follower, "", &token).await.is_ok()
    })
    .await;
    assert!(read(follower, "", &"unknown".into()).await.unwrap_err().contains("ACL not found"));
}

#[tokio::test]
async fn another_datacenter_resolves_a_global_token_and_never_sees_a_local_one() {
    let federated = |setup: &mut Setup, datacenter: &str, join: Option<String>| {
        guarded(setup);
        let mut wan = GossipConfig::dev().wan.unwrap();
        wan.port = PortAt::At(0);
        wan.retry_join.addresses.extend(join);
        (setup.gossip.wan, setup.cluster.bootstrap) = (Some(wan), Bootstrap::Alone);
        (setup.config.datacenter, setup.features.primary_datacenter) = (datacenter.into(), "dc1".into());
    };
    let primary = Cluster::start(1, |setup| federated(setup, "dc1", None)).await;
    let server = primary.server(0);
    let (global, local) = (reader(server, false).await, reader(server, true).await);
    let address = server.serf_wan_address().map(|address| address.to_string());
    let _secondary = Cluster::start(1, |setup| federated(setup, "dc2", address.clone())).await;
    until("the second datacenter", async || read(server, "dc2", &global).await.is_ok()).await;
    let is_anonymous =
        async || read(server, "dc2", &local).await.unwrap_err().contains("anonymous token lacks permission");
    until("the refusal of an anonymous caller", is_anonymous).await;
    assert!(read(server, "dc2", &"unknown".into()).await.unwrap_err().contains("ACL not found"));
}
