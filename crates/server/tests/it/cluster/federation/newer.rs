//! Fields of newer Consul on their way through a follower, to the primary datacenter, and back by replication.
use proconsul_msgpack::{GoStr, to_vec};
use proconsul_mux::driver::dial::Via;
use proconsul_server::{Bootstrap, GossipConfig, PortAt, Server};
use proconsul_structs::Token;
use serde_json::{Value, json};

use crate::cluster::support::{Cluster, Setup, call};
use crate::support::{single, until};

const MANAGEMENT: &str = "11111111-2222-3333-4444-555555555555";

#[tokio::test]
async fn a_follower_forwards_unknown_fields_and_stores_them() {
    let cluster = Cluster::start(2, |_| {}).await;
    let follower = cluster.server(1 - cluster.leader().await);
    let ports = json!([{"Name": "http", "Port": 8080, "Default": true}]);
    let request = json!({"Node": "n", "Address": "127.0.0.1", "Service": {"Service": "web", "Ports": ports}});
    call(follower, "Catalog.Register", request).await.unwrap();
    for stale in [false, true] {
        until("the ports", async || {
            let found = call(follower, "Health.ServiceNodes", json!({"ServiceName": "web", "AllowStale": stale})).await;
            found.unwrap()["Nodes"][0]["Service"]["Ports"] == ports
        })
        .await;
    }
}

fn federate(setup: &mut Setup, datacenter: &str, primary: Option<&Server>) {
    let wan = setup.gossip.wan.insert(GossipConfig::dev().wan.unwrap());
    wan.port = PortAt::At(0);
    wan.retry_join.addresses.extend(primary.map(|server| server.serf_wan_address().unwrap().to_string()));
    (setup.config.datacenter, setup.cluster.bootstrap) = (datacenter.into(), Bootstrap::Alone);
    setup.features.primary_datacenter = "dc1".into();
    let acl = &mut setup.features.acl;
    (acl.enabled, acl.enable_token_replication) = (true, true);
    (acl.tokens.initial_management, acl.tokens.replication) = (Token::new(MANAGEMENT), Token::new(MANAGEMENT));
}

async fn manage(server: &Server, method: &str, mut request: Value) -> Option<Value> {
    request["Token"] = MANAGEMENT.into();
    call(server, method, request).await.ok()
}

/// Calls a method whose reply is not text.
async fn reply_bytes(server: &Server, method: &str, body: &[u8]) -> Vec<u8> {
    single(server, &Via::Plain).await.call_raw(method, body, None).await.unwrap().to_vec()
}

#[tokio::test]
async fn a_change_of_an_unknown_field_alone_is_replicated() {
    let first = Cluster::start(1, |setup| federate(setup, "dc1", None)).await;
    let second = Cluster::start(1, |setup| federate(setup, "dc2", Some(first.server(0)))).await;
    let secondary = second.server(0);
    until("the primary", async || manage(secondary, "ACL.TokenSet", json!({"ACLToken": {}})).await.is_some()).await;
    let mut id = json!("");
    for mark in ["first mark", "second mark"] {
        let token = json!({"ACLToken": {"AccessorID": id, "Name": mark}});
        id = manage(secondary, "ACL.TokenSet", token).await.unwrap()["AccessorID"].take();
        let entry = json!({"Entry": {"Name": "web", "MeshGateway": {"New": mark}}, "Token": MANAGEMENT});
        let request = GoStr::from([to_vec("service-defaults").unwrap(), to_vec(&entry).unwrap()].concat());
        reply_bytes(secondary, "ConfigEntry.Apply", &to_vec(&request).unwrap()).await;

        until("the replicated token", async || {
            let read = manage(secondary, "ACL.TokenRead", json!({"TokenID": id, "TokenIDType": "accessor"})).await;
            read.is_some_and(|read| read["Token"]["Name"] == mark)
        })
        .await;
        let query = to_vec(&json!({"Kind": "service-defaults", "Name": "web", "Token": MANAGEMENT})).unwrap();
        until("the replicated entry", async || {
            String::from_utf8_lossy(&reply_bytes(secondary, "ConfigEntry.Get", &query).await).contains(mark)
        })
        .await;
    }
}
