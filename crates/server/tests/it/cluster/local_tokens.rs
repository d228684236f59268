//! A local token of `dc2` on each kind of call that is forwarded to `dc1`, where it must arrive as the anonymous token.
use proconsul_client::{
    Transport,
    grpc::{GrpcChannel, GrpcOptions},
};
use proconsul_msgpack::to_vec;
use proconsul_mux::{Route, driver::dial::Via};
use proconsul_proto::pbsubscribe::{
    SubscribeRequest, Topic, state_change_subscription_client::StateChangeSubscriptionClient,
    subscribe_request::Subject,
};
use proconsul_proto_public::pbacl::{LogoutRequest, acl_service_client::AclServiceClient};
use proconsul_server::Server;
use proconsul_structs::snapshot::SnapshotResponse;
use serde_json::json;

use super::{
    acl_replication::{MANAGEMENT, acl, datacenter},
    replication::exchange,
    support::{Cluster, call},
};
use crate::support::{promptly, until};

/// Starts both datacenters, and returns them with the secret of a local management token of `dc2`.
async fn federation() -> (Cluster, Cluster, String) {
    let first = datacenter(None, "", false).await;
    let second = datacenter(Some(first.server(0)), MANAGEMENT, true).await;
    let policy = json!({"ID": "00000000-0000-0000-0000-000000000001"});
    let request = json!({"PolicyID": policy["ID"]});
    until("the policy", async || {
        acl(second.server(0), "PolicyRead", request.clone()).await.is_ok_and(|reply| reply["Policy"].is_object())
    })
    .await;
    let local = acl(second.server(0), "TokenSet", json!({"ACLToken": {"Local": true, "Policies": [policy]}})).await;
    (first, second, local.unwrap()["SecretID"].as_str().unwrap().to_owned())
}

fn channel(server: &Server) -> GrpcChannel {
    GrpcChannel::new(server.rpc_address().to_string(), Transport::Plain, GrpcOptions::default())
}

#[tokio::test]
async fn a_subscription_is_forwarded_without_it() {
    let (_first, second, token) = federation().await;
    let request = SubscribeRequest {
        topic: Topic::ServiceResolver.into(),
        subject: Some(Subject::WildcardSubject(true)),
        datacenter: "dc1".into(),
        token,
        ..SubscribeRequest::default()
    };
    let mut client = StateChangeSubscriptionClient::new(channel(second.server(0)));
    let mut events = client.subscribe(request).await.unwrap().into_inner();
    assert!(promptly("the end of the snapshot", events.message()).await.unwrap().is_some());
}

#[tokio::test]
async fn a_logout_is_forwarded_without_it() {
    let (_first, second, token) = federation().await;
    let request = LogoutRequest { token, datacenter: "dc1".into() };
    let refusal = AclServiceClient::new(channel(second.server(0))).logout(request).await.unwrap_err();
    assert_eq!(refusal.message(), "token is required");
}

#[tokio::test]
async fn a_snapshot_request_is_forwarded_without_it() {
    let (_first, second, token) = federation().await;
    let request = to_vec(&json!({"Datacenter": "dc1", "Token": token})).unwrap();
    let mut answer = exchange(second.server(0), Route::Snapshot, &Via::Plain, &request).await;
    let refusal = answer.value::<SnapshotResponse>().unwrap().unwrap().error.to_string();
    assert!(refusal.contains("anonymous token lacks"), "{refusal}");
}

#[tokio::test]
async fn a_keyring_operation_is_forwarded_without_it() {
    let (_first, second, token) = federation().await;
    let request = json!({"Operation": "list", "Token": token});
    let refusal = call(second.server(0), "Internal.KeyringOperation", request).await.unwrap_err();
    assert!(refusal.contains("anonymous token lacks"), "{refusal}");
}

#[tokio::test]
async fn a_prepared_query_that_has_it_fails_over_with_the_callers_token() {
    let (first, second, token) = federation().await;
    let instance = json!({"Node": "far", "Address": "127.0.0.1", "Service": {"Service": "web"}, "Token": MANAGEMENT});
    call(first.server(0), "Catalog.Register", instance).await.unwrap();
    let query =
        json!({"Name": "q", "Token": token, "Service": {"Service": "web", "Failover": {"Datacenters": ["dc1"]}}});
    let secondary = second.server(0);
    call(secondary, "PreparedQuery.Apply", json!({"Op": "create", "Query": query, "Token": MANAGEMENT})).await.unwrap();
    let found = call(secondary, "PreparedQuery.Execute", json!({"QueryIDOrName": "q", "Token": MANAGEMENT})).await;
    assert_eq!(found.unwrap()["Nodes"][0]["Node"]["Node"], "far");
}

#[tokio::test]
async fn no_other_datacenter_is_asked_for_its_record() {
    let (_first, second, token) = federation().await;
    let read = async |datacenter: &str| {
        let request = json!({"Datacenter": datacenter, "TokenID": token, "TokenIDType": "secret"});
        call(second.server(0), "ACL.TokenRead", request).await
    };
    assert_eq!(read("dc2").await.unwrap()["Token"]["Local"], true);
    // The error of a forwarded call would begin with `rpc error`.
    assert_eq!(read("dc1").await.unwrap_err(), "token does not exist: ACL not found");
}
