//! ACL records in two datacenters.
use proconsul_msgpack::to_vec;
use proconsul_mux::driver::dial::Via;
use proconsul_server::{GossipConfig, PortAt, Server, internal::ServerInternals};
use proconsul_state::WatchSet;
use proconsul_structs::Token;
use serde_json::{Value, json};

use super::support::{Cluster, call};
use crate::support::{single, until};

pub(super) const MANAGEMENT: &str = "11111111-2222-3333-4444-555555555555";

/// Starts `dc1`, or `dc2` as a secondary of this server. `replication`: its replication token.
pub(super) async fn datacenter(primary: Option<&Server>, replication: &str, with_tokens: bool) -> Cluster {
    let cluster = Cluster::start(1, |setup| {
        let mut wan = GossipConfig::dev().wan.unwrap();
        wan.port = PortAt::At(0);
        wan.retry_join.addresses.extend(primary.map(|server| server.serf_wan_address().unwrap().to_string()));
        setup.gossip.wan = Some(wan);
        setup.config.datacenter = if primary.is_some() { "dc2" } else { "dc1" }.into();
        (setup.features.primary_datacenter, setup.features.connect_disabled) = ("dc1".into(), true);
        let acl = &mut setup.features.acl;
        (acl.enabled, acl.default_allow, acl.enable_token_replication) = (true, false, with_tokens);
        (acl.tokens.initial_management, acl.tokens.replication) = (Token::new(MANAGEMENT), Token::new(replication));
    })
    .await;
    let read = async || acl(cluster.server(0), "PolicyList", json!({"Datacenter": "dc1"})).await.is_ok();
    until("the primary datacenter", read).await;
    cluster
}

pub(super) async fn acl(server: &Server, name: &str, mut request: Value) -> Result<Value, String> {
    request["Token"] = MANAGEMENT.into();
    call(server, &format!("ACL.{name}"), request).await
}

async fn status(server: &Server) -> Value {
    acl(server, "ReplicationStatus", json!({})).await.unwrap()
}

fn stores(server: &Server, token: &Value) -> bool {
    let secret = token["SecretID"].as_str().unwrap();
    server.store().snapshot().token_by_secret(secret.as_bytes(), &mut WatchSet::off()).1.is_some()
}

#[tokio::test]
async fn global_records_are_written_in_the_primary_datacenter_and_come_back() {
    let first = datacenter(None, "", false).await;
    let second = datacenter(Some(first.server(0)), MANAGEMENT, true).await;
    let (primary, secondary) = (first.server(0), second.server(0));
    let policy =
        acl(secondary, "PolicySet", json!({"Policy": {"Name": "p", "Rules": "acl = \"read\""}})).await.unwrap();
    let role = acl(secondary, "RoleSet", json!({"Role": {"Name": "r", "Policies": [{"Name": "p"}]}})).await.unwrap();
    let global = acl(secondary, "TokenSet", json!({"ACLToken": {"Roles": [{"Name": "r"}]}})).await.unwrap();
    let indexes = [("ReplicatedIndex", &policy), ("ReplicatedRoleIndex", &role), ("ReplicatedTokenIndex", &global)];
    for (field, record) in indexes {
        until(field, async || status(secondary).await[field] == record["ModifyIndex"]).await;
    }
    assert_eq!([&status(primary).await["Running"], &status(secondary).await["Running"]], [false, true]);

    let local =
        acl(secondary, "TokenSet", json!({"ACLToken": {"Local": true, "Roles": [{"Name": "r"}]}})).await.unwrap();
    let may_read = async || call(secondary, "ACL.RoleList", json!({"Token": local["SecretID"]})).await.is_ok();
    let clone = acl(secondary, "TokenClone", json!({"ACLToken": {"AccessorID": global["AccessorID"]}})).await.unwrap();
    assert!(may_read().await && stores(primary, &clone) && !stores(primary, &local));

    acl(secondary, "TokenDelete", json!({"TokenID": global["AccessorID"]})).await.unwrap();
    acl(secondary, "PolicyDelete", json!({"PolicyID": policy["ID"]})).await.unwrap();
    until("the deletions", async || !stores(secondary, &global) && !may_read().await).await;
    assert!(stores(secondary, &local));
}

#[tokio::test]
async fn redacted_tokens_are_not_stored_and_a_better_replication_token_takes_over() {
    let first = datacenter(None, "", false).await;
    let reader = json!({"ACLToken": {"Policies": [{"Name": "builtin/global-read-only"}]}});
    let reader = acl(first.server(0), "TokenSet", reader).await.unwrap();
    let second = datacenter(Some(first.server(0)), reader["SecretID"].as_str().unwrap(), true).await;
    let secondary = second.server(0);
    let complains = async || status(secondary).await["LastErrorMessage"].to_string().contains("not grant acl:write");
    until("the error in the status", complains).await;
    assert!(!stores(secondary, &json!({"SecretID": "<hidden>"})));
    let mut tokens = (*secondary.services().acl.tokens()).clone();
    tokens.replication = Token::new(MANAGEMENT);
    secondary.services().acl.set_tokens(tokens);
    until("the token", async || stores(secondary, &reader)).await;
}

#[tokio::test]
async fn a_datacenter_without_tokens_shows_the_global_ones_of_the_primary() {
    let first = datacenter(None, "", false).await;
    let second = datacenter(Some(first.server(0)), MANAGEMENT, false).await;
    let (secondary, local) = (second.server(0), json!({"ACLToken": {"Local": true}}));
    acl(first.server(0), "TokenSet", local.clone()).await.unwrap();
    assert!(acl(secondary, "TokenSet", local).await.unwrap_err().contains("Local tokens are disabled"));
    assert!(acl(secondary, "BootstrapTokens", json!({})).await.unwrap_err().contains("ACL support disabled"));
    assert_eq!(acl(secondary, "TokenRead", json!({"TokenID": MANAGEMENT})).await.unwrap()["SourceDatacenter"], "dc1");
    let listed = acl(secondary, "TokenList", json!({"IncludeLocal": true})).await.unwrap();
    let localities: Vec<_> = listed["Tokens"].as_array().unwrap().iter().map(|token| &token["Local"]).collect();
    assert!(!localities.is_empty() && localities.iter().all(|local| **local == false), "{listed}");
    assert_eq!(status(secondary).await["ReplicationType"], "policies");
}

#[tokio::test]
async fn the_secret_of_a_local_token_stays_in_its_datacenter() {
    let first = datacenter(None, "", false).await;
    let second = datacenter(Some(first.server(0)), MANAGEMENT, true).await;
    let secondary = second.server(0);
    let local = acl(secondary, "TokenSet", json!({"ACLToken": {"Local": true}})).await.unwrap();
    let request = json!({"Datacenter": "dc1", "Key": "k", "Token": local["SecretID"]});
    let mut repeating = [to_vec(&request).unwrap(), b"\xa3Key\xa1k".to_vec()].concat();
    repeating[0] += 1;
    assert!(call(secondary, "KVS.Get", request).await.unwrap_err().contains("anonymous token lacks"));
    let refused = single(secondary, &Via::Plain).await.call_raw("KVS.Get", &repeating, None).await.unwrap_err();
    assert!(refused.to_string().contains("each field once"), "{refused}");
}
