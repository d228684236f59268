//! The certificate authority across leaders, over gRPC, and in the servers' TLS.
use proconsul_ca::{Certificate, KeyKind, Names, PrivateKey};
use proconsul_client::{
    Transport,
    grpc::{GrpcChannel, GrpcOptions},
};
use proconsul_mux::Route;
use proconsul_netrpc::client::Client;
use proconsul_proto_public::pbconnectca::{
    SignRequest, WatchRootsRequest, connect_ca_service_client::ConnectCaServiceClient,
};
use proconsul_server::{PortAt, Server, internal::ServerInternals};
use proconsul_services::connect::{StoredCa, peering_server_name};
use proconsul_structs::{Token, connect_ca::SignedResponse};
use proconsul_tls::provider;
use serde_json::json;
use tokio::net::TcpStream;
use tokio_rustls::{
    TlsConnector,
    rustls::{
        ClientConfig, RootCertStore,
        pki_types::{CertificateDer, pem::PemObject},
    },
};
use tonic::{Code, Request};

use super::{
    membership::until_peers,
    replication::answers_raft,
    support::{Cluster, call},
};
use crate::support::{self, Certs, Dialler, promptly, until};

fn client(server: &Server) -> ConnectCaServiceClient<GrpcChannel> {
    ConnectCaServiceClient::new(GrpcChannel::new(
        server.rpc_address().to_string(),
        Transport::Plain,
        GrpcOptions::default(),
    ))
}

async fn authority(server: &Server) -> StoredCa {
    until("a root", async || StoredCa::current(server.services()).active().is_some()).await;
    StoredCa::current(server.services())
}

async fn web_request(server: &Server) -> SignRequest {
    let uri = format!("spiffe://{}/ns/default/dc/dc1/svc/web", authority(server).await.trust_domain().unwrap());
    SignRequest { csr: PrivateKey::generate(KeyKind::P256).unwrap().request(&Names::of_uri(uri)).unwrap() }
}

/// True if the gRPC port proves the peering name to a client that trusts only the active root.
async fn is_known_to_peers(server: &Server) -> bool {
    let (stored, mut roots) = (authority(server).await, RootCertStore::empty());
    roots.add(CertificateDer::from_pem_slice(&stored.active().unwrap().root_cert).unwrap()).unwrap();
    let config = ClientConfig::builder_with_provider(provider().clone()).with_safe_default_protocol_versions().unwrap();
    let connector = TlsConnector::from(std::sync::Arc::new(config.with_root_certificates(roots).with_no_client_auth()));
    let name = peering_server_name("dc1", &stored.trust_domain().unwrap()).try_into().unwrap();
    connector.connect(name, TcpStream::connect(server.grpc_tls_address().unwrap()).await.unwrap()).await.is_ok()
}

#[tokio::test]
async fn a_follower_serves_through_a_rotation_and_a_change_of_leader() {
    let mut cluster = Cluster::start(3, |setup| setup.config.grpc_tls = PortAt::At(0)).await;
    let [leader, number, _] = cluster.roles().await;
    let follower = cluster.server(number);
    until_peers(follower, "s0 s1 s2").await;
    until("the first leaf", async || is_known_to_peers(follower).await).await;
    let (mut client, request) = (client(follower), web_request(follower).await);
    let mut watch = client.watch_roots(WatchRootsRequest {}).await.unwrap().into_inner();
    assert_eq!(promptly("roots", watch.message()).await.unwrap().unwrap().roots.len(), 1);

    let rotation = json!({"Config": {"Provider": "consul", "Config": {"PrivateKeyBits": 384}}});
    call(follower, "ConnectCA.ConfigurationSet", rotation).await.unwrap();
    let rotated = promptly("new roots", watch.message()).await.unwrap().unwrap();
    let root = rotated.roots.iter().find(|root| root.id == rotated.active_root_id).unwrap();
    assert_eq!((rotated.roots.len(), root.intermediate_certs.len()), (2, 1));
    until("a leaf of the new root", async || is_known_to_peers(follower).await).await;

    let mut sign =
        async || Certificate::parse(client.sign(request.clone()).await.unwrap().get_ref().cert_pem.as_bytes()).unwrap();
    let before = sign().await;
    cluster.stop(leader).await;
    cluster.settled().await;
    let after = sign().await;
    assert!(after.is_signed_by(root.root_cert.as_bytes()) && after.terms.serial > before.terms.serial);
}

#[tokio::test]
async fn a_watch_of_the_roots_ends_with_its_token() {
    const ID: &str = "00000000-0000-0000-0001-00000000000a";
    const SECRET: &str = "00000000-0000-0000-0001-00000000000b";
    fn with_token<T>(message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert("x-consul-token", SECRET.parse().unwrap());
        request
    }
    let cluster = Cluster::start(1, |setup| {
        let acl = &mut setup.features.acl;
        (acl.enabled, acl.default_allow, acl.tokens.initial_management) = (true, false, Token::new("root"));
    })
    .await;
    let server = cluster.server(0);
    let create = json!({"Token": "root", "Create": true, "ACLToken": {"AccessorID": ID, "SecretID": SECRET}});
    until("a token", async || call(server, "ACL.TokenSet", create.clone()).await.is_ok()).await;
    let (mut client, request) = (client(server), web_request(server).await);
    assert_eq!(client.sign(with_token(request.clone())).await.unwrap_err().code(), Code::PermissionDenied);
    let mut watch = client.watch_roots(with_token(WatchRootsRequest {})).await.unwrap().into_inner();
    promptly("roots", watch.message()).await.unwrap().unwrap();

    call(server, "ACL.TokenDelete", json!({"Token": "root", "TokenID": ID})).await.unwrap();
    assert_eq!(promptly("the end", watch.message()).await.unwrap_err().code(), Code::Unauthenticated);
    assert_eq!(client.sign(with_token(request)).await.unwrap_err().code(), Code::Unauthenticated);
}

#[tokio::test]
async fn an_agent_gets_a_certificate_that_opens_rpc_but_not_raft() {
    let certs = Certs::new();
    let cluster = Cluster::start(1, |setup| {
        (setup.config.tls, setup.features.connect.auto_encrypt) = (certs.strict("server"), true)
    })
    .await;
    let server = cluster.server(0);
    let domain = authority(server).await.trust_domain().unwrap();
    let key = PrivateKey::generate(KeyKind::P256).unwrap();
    let names =
        Names { dns: vec!["server.dc1.consul".into()], ..Names::of_uri("spiffe://unknown/agent/client/dc/dc1/id/n") };
    let request = |datacenter: &str| json!({"Datacenter": datacenter, "CSR": key.request(&names).unwrap()});
    let via = Dialler::new(certs.strict("client")).type_byte();
    let mut insecure = Client::new(support::connect(server, Route::RpcInsecure, &via).await.unwrap());
    let elsewhere: Result<SignedResponse, _> = insecure.call("AutoEncrypt.Sign", &request("dc2")).await;
    assert!(elsewhere.unwrap_err().to_string().contains("mismatched datacenter"));
    let signed: SignedResponse = insecure.call("AutoEncrypt.Sign", &request("dc1")).await.unwrap();
    assert_eq!(signed.issued_cert.agent_uri.to_string(), format!("spiffe://{domain}/agent/client/dc/dc1/id/n"));
    assert_eq!(signed.manual_ca_roots.unwrap(), [std::fs::read_to_string(certs.path("ca.pem")).unwrap().as_str()]);
    assert!(signed.verify_server_hostname);

    certs.write("agent.pem", &signed.issued_cert.cert_pem.to_string());
    certs.write("agent-key.pem", &key.reveal_pem().unwrap());
    let via = Dialler::new(certs.strict("agent")).type_byte();
    let is_served = async || {
        let Ok(io) = support::connect(server, Route::RpcSingle, &via).await else { return false };
        Client::new(io).call::<String>("Status.Leader", &json!({})).await.is_ok()
    };
    until("trust in the mesh's root", is_served).await;
    assert!(!answers_raft(server, &via).await);
}

#[tokio::test]
async fn a_proxy_that_outlasts_its_service_does_not_share_its_virtual_ip_with_the_next_service() {
    let cluster = Cluster::start(1, |_| {}).await;
    let server = cluster.server(cluster.leader().await);
    let register = async |service| {
        call(server, "Catalog.Register", json!({"Node": "n", "Address": "192.0.2.1", "Service": service}))
            .await
            .unwrap()
    };
    let proxy = |name| json!({"Kind": "connect-proxy", "Service": format!("{name}-proxy"), "Port": 1, "Proxy": {"DestinationServiceName": name}});
    let shown = async |name| {
        let found = call(server, "Catalog.ServiceNodes", json!({"ServiceName": name, "Connect": true})).await.unwrap();
        found["ServiceNodes"][0]["ServiceTaggedAddresses"]["consul-virtual"]["Address"].as_str().unwrap().to_owned()
    };
    let deregister =
        async |id| call(server, "Catalog.Deregister", json!({"Node": "n", "ServiceID": id})).await.unwrap();
    for (old, new, is_concurrent) in [("web", "db", false), ("shop", "cart", true)] {
        register(json!({"Service": old})).await;
        register(proxy(old)).await;
        let before = shown(old).await;
        if is_concurrent {
            tokio::join!(deregister(old), register(proxy(new)));
        } else {
            deregister(old).await;
            register(proxy(new)).await;
        }
        assert_ne!(shown(new).await, before);
        assert_eq!(shown(old).await, before);
    }
}
