//! First configurations of agents.
use bytes::Bytes;
use proconsul_ca::{KeyKind, Names, PrivateKey};
use proconsul_mux::Route;
use proconsul_netrpc::client::Client;
use proconsul_proto::pbautoconf::{AutoConfigRequest, AutoConfigResponse};
use proconsul_server::{EncryptionKey, Server};
use prost::Message;
use serde_json::json;

use super::{
    login::{JWT, KEY, guarded},
    support::{Cluster, Setup, call},
};
use crate::support::{Certs, Dialler, connect, promptly, until};

fn authorizing(setup: &mut Setup, certs: &Certs) {
    guarded(setup);
    setup.config.tls = certs.strict("server");
    setup.config.tls.internal_rpc.verify_incoming = false;
    setup.gossip.encrypt = EncryptionKey::new(vec![0; 16]);
    let settings = &mut setup.features.auto_config;
    (settings.enabled, settings.claim_assertions) = (true, vec![r#"value.name == "${node}""#.into()]);
    settings.jwt =
        serde_json::from_value(json!({"JWTValidationPubKeys": KEY, "ClaimMappings": {"sub": "name"}})).unwrap();
}

/// Request as `node`, for a certificate with this path in its SPIFFE ID.
fn request(node: &str, path: &str) -> AutoConfigRequest {
    let names = Names::of_uri(format!("spiffe://unknown.consul/{path}"));
    let csr = PrivateKey::generate(KeyKind::P256).unwrap().request(&names).unwrap();
    AutoConfigRequest { node: node.into(), jwt: JWT.into(), csr, ..Default::default() }
}

async fn ask(server: &Server, certs: &Certs, request: &AutoConfigRequest) -> Result<AutoConfigResponse, String> {
    let via = Dialler::new(certs.strict("client")).type_byte();
    let mut client = Client::new(connect(server, Route::RpcInsecure, &via).await.unwrap());
    let body = Bytes::from(request.encode_to_vec());
    let reply: Result<Bytes, _> = promptly("an answer", client.call("AutoConfig.InitialConfiguration", &body)).await;
    reply.map(|reply| AutoConfigResponse::decode(reply).unwrap()).map_err(|error| error.to_string())
}

#[tokio::test]
async fn an_agent_gets_all_for_the_node_of_its_jwt_and_nothing_for_another() {
    let certs = Certs::new();
    let cluster = Cluster::start(2, |setup| authorizing(setup, &certs)).await;
    let follower = cluster.server(1 - cluster.leader().await);
    let good = request("Web", "agent/client/dc/dc1/id/Web");
    until("the certificate authority", async || ask(follower, &certs, &good).await.is_ok()).await;

    let reply = ask(follower, &certs, &good).await.unwrap();
    let uri = format!("spiffe://{}/agent/client/dc/dc1/id/Web", reply.ca_roots.unwrap().trust_domain);
    assert_eq!((reply.certificate.unwrap().agent_uri, reply.extra_ca_certificates.len()), (uri, 1));
    let config = reply.config.unwrap();
    let (gossip, acl) = (config.gossip.unwrap(), config.acl.unwrap());
    assert_eq!((gossip.retry_join_lan.len(), gossip.encryption.unwrap().key), (2, "AAAAAAAAAAAAAAAAAAAAAA==".into()));
    assert!(config.tls.unwrap().verify_server_hostname && acl.default_policy == "deny");
    let token = acl.tokens.unwrap().agent;
    for (node, is_allowed) in [("Web", true), ("db", false)] {
        let registration = json!({"Node": node, "Address": "127.0.0.1", "Token": token});
        assert_eq!(call(follower, "Catalog.Register", registration).await.is_ok(), is_allowed);
    }

    for (bad, part) in [
        (AutoConfigRequest { jwt: "e30.e30.".into(), ..good.clone() }, "Failed JWT authorization: no known key"),
        (AutoConfigRequest { node: r#"db" or value.name != ""#.into(), ..good.clone() }, "Invalid request field. node"),
        (AutoConfigRequest { node: r"\x77eb".into(), ..good.clone() }, "Invalid request field. node"),
        (AutoConfigRequest { partition: "-".into(), ..good.clone() }, "Invalid request field. partition"),
        (AutoConfigRequest { segment: "s".into(), ..good.clone() }, "segments are not supported"),
        (AutoConfigRequest { datacenter: "dc2".into(), ..good.clone() }, "cannot target a remote datacenter"),
        (request("db", "agent/client/dc/dc1/id/db"), "Failed JWT claim assertion"),
        (request("web", "agent/client/dc/dc1/id/db"), "is not for the correct node (web)"),
        (request("web", "agent/server/dc/dc1"), "is not an Agent ID"),
    ] {
        let refusal = ask(follower, &certs, &bad).await.unwrap_err();
        assert!(refusal.contains(part), "{part}: {refusal}");
    }
}
