//! Peerings between clusters of our servers, over TLS.
use proconsul_backend::{Backend, Origin};
use proconsul_client::{
    Transport,
    grpc::{GrpcChannel, GrpcOptions},
};
use proconsul_msgpack::{from_slice, to_vec};
use proconsul_peering::Token;
use proconsul_proto::{
    pbconfigentry::config_entry_service_client::ConfigEntryServiceClient,
    pbpeering::{
        EstablishRequest, GenerateTokenRequest, PeeringDeleteRequest, PeeringListRequest, PeeringState,
        TrustBundleListByServiceRequest, peering_service_client::PeeringServiceClient,
    },
};
use proconsul_server::{PortAt, Server, internal::ServerInternals};
use proconsul_structs::{
    config_entry::{ConfigEntryOp, ConfigEntryRequest},
    methods::config_entry::Apply,
};
use serde_json::{Value, json};
use tonic::{Code, Status};

use super::{
    membership::until_peers,
    support::{Cluster, call},
};
use crate::support::{start, until};

async fn dev() -> Server {
    start(|config| config.grpc_tls = PortAt::At(0)).await
}

fn channel(server: &Server) -> GrpcChannel {
    GrpcChannel::new(server.rpc_address().to_string(), Transport::Plain, GrpcOptions::default())
}

fn peerings(server: &Server) -> PeeringServiceClient<GrpcChannel> {
    PeeringServiceClient::new(channel(server))
}

/// Makes a token. Every cluster here calls its peer `other`.
async fn token(server: &Server) -> Result<Token, Status> {
    let request = GenerateTokenRequest { peer_name: "other".into(), ..Default::default() };
    Ok(Token::decode(&peerings(server).generate_token(request).await?.into_inner().peering_token).unwrap())
}

async fn establish(server: &Server, token: &Token) -> Result<(), Status> {
    let request = EstablishRequest { peer_name: "other".into(), peering_token: token.encode(), ..Default::default() };
    peerings(server).establish(request).await.map(drop)
}

async fn peered() -> [Server; 2] {
    let servers = [dev().await, dev().await];
    establish(&servers[1], &token(&servers[0]).await.unwrap()).await.unwrap();
    servers
}

async fn configure(server: &Server, document: Value) {
    let entry = proconsul_entries::from_document(&from_slice(&to_vec(&document).unwrap()).unwrap()).unwrap();
    let (datacenter, write_request) = Default::default();
    let request = ConfigEntryRequest { op: ConfigEntryOp::Upsert, entry, datacenter, write_request };
    server.backend().call::<Apply>(Origin::local(), request).await.unwrap();
}

async fn export(server: &Server, name: &str) {
    let services = json!([{"Name": name, "Consumers": [{"Peer": "other"}]}]);
    configure(server, json!({"Kind": "exported-services", "Name": "default", "Services": services})).await;
}

async fn register(server: &Server, service: Value) {
    call(server, "Catalog.Register", json!({"Node": "n", "Address": "127.0.0.1", "Service": service})).await.unwrap();
}

async fn until_imported(server: &Server, names: &[&str]) {
    let has = async || {
        let reply = call(server, "Catalog.ServiceList", json!({"PeerName": "other"})).await;
        reply.is_ok_and(|reply| reply["Services"].as_array().into_iter().flatten().map(|it| &it["Name"]).eq(names))
    };
    until(&format!("the imports {names:?}"), has).await;
}

async fn until_state(server: &Server, state: Option<PeeringState>) {
    let listed = async || peerings(server).peering_list(PeeringListRequest::default()).await.unwrap().into_inner();
    until(&format!("{state:?}"), async || listed().await.peerings.first().map(|it| it.state()) == state).await;
}

#[tokio::test]
async fn services_flow_both_ways_until_either_side_deletes_the_peering() {
    for deleting in 0..2 {
        let servers = peered().await;
        for (from, name) in ["web", "db"].into_iter().enumerate() {
            export(&servers[from], "*").await;
            register(&servers[from], json!({"Service": name})).await;
            until_imported(&servers[1 - from], &[name]).await;
            until_state(&servers[from], Some(PeeringState::Active)).await;
        }
        let request = PeeringDeleteRequest { name: "other".into(), ..Default::default() };
        peerings(&servers[deleting]).peering_delete(request).await.unwrap();
        for (side, state) in [(deleting, None), (1 - deleting, Some(PeeringState::Terminated))] {
            until_state(&servers[side], state).await;
            until_imported(&servers[side], &[]).await;
        }
    }
}

#[tokio::test]
async fn gateways_and_proxies_learn_of_exports_and_imports() {
    let [from, to] = peered().await;
    configure(&from, json!({"Kind": "service-resolver", "Name": "old", "Redirect": {"Service": "web"}})).await;
    register(&from, json!({"Kind": "mesh-gateway", "Service": "gateway", "Port": 1})).await;
    register(&from, json!({"Service": "web"})).await;
    export(&from, "old").await;
    until_imported(&to, &["old-sidecar-proxy"]).await;
    let bundles = async |name: &str| {
        let request = TrustBundleListByServiceRequest { service_name: name.into(), ..Default::default() };
        peerings(&from).trust_bundle_list_by_service(request).await.unwrap().into_inner().bundles.len()
    };
    until("the bundle for the chain's target", async || bundles("web").await == 1).await;
    assert_eq!([bundles("old").await, bundles("db").await], [0, 0]);
    let ask =
        async |server, method| call(server, method, json!({"Datacenter": "dc1", "PeerName": "other"})).await.unwrap();
    assert_eq!(
        ask(&to, "Internal.PeeredUpstreams").await["Services"],
        json!([{"Peer": "other", "ServiceName": {"Name": "old"}}])
    );
    let dump = async |method| call(&to, method, json!({})).await.unwrap();
    assert_eq!(dump("Internal.NodeDump").await["ImportedDump"][0]["PeerName"], "other");
    assert_eq!(dump("Internal.ServiceDump").await["ImportedNodes"][0]["Service"]["Service"], "old-sidecar-proxy");
    assert_eq!(ask(&to, "Internal.ServiceDump").await["Gateways"], json!([]));

    let index = ask(&from, "Internal.ExportedPeeredServices").await["Index"].take();
    let waiting = call(&from, "Internal.ExportedPeeredServices", json!({"Datacenter": "dc1", "MinQueryIndex": index}));
    let (changed, ()) = tokio::join!(waiting, export(&from, "*"));
    assert_eq!(changed.unwrap()["Services"], json!({"other": [{"Name": "old"}, {"Name": "web"}]}));
    assert_eq!(ask(&from, "Internal.ExportedServicesForPeer").await["Services"], json!([{"Name": "web"}]));
    let request = tonic::Request::new(Default::default());
    let resolved = ConfigEntryServiceClient::new(channel(&from)).get_resolved_exported_services(request).await.unwrap();
    let resolved = resolved.into_inner().services.into_iter().map(|it| (it.service, it.consumers.unwrap().peers));
    assert_eq!(resolved.collect::<Vec<_>>(), [("web".to_owned(), vec!["other".to_owned()])]);
}

#[tokio::test]
async fn a_token_works_once_with_the_cluster_that_its_roots_verify() {
    let (accepting, dialling, third) = (dev().await, dev().await, dev().await);
    let good = token(&accepting).await.unwrap();
    let forged = Token { ca: token(&third).await.unwrap().ca, ..good.clone() };
    for (server, token, expected) in [
        (&accepting, &good, "within the same cluster"),
        (&third, &good, "an existing peering expecting to be dialed"),
        (&dialling, &forged, "certificate"),
    ] {
        let refused = establish(server, token).await.unwrap_err();
        assert!(refused.message().contains(expected), "{refused}");
    }
    establish(&dialling, &good).await.unwrap();
    assert_eq!(establish(&dialling, &good).await.unwrap_err().code(), Code::PermissionDenied);
    let in_clear = token(&start(|_| {}).await).await.err().unwrap();
    assert_eq!(in_clear.message(), "TLS for gRPC must be enabled when generating peering tokens");
}

#[tokio::test]
async fn a_stream_follows_the_leader_in_either_role() {
    for accepts in [true, false] {
        let (mut cluster, single) =
            (Cluster::start(3, |setup| setup.config.grpc_tls = PortAt::At(0)).await, dev().await);
        let [leader, follower, _] = cluster.roles().await;
        let member = cluster.server(follower);
        until_peers(member, "s0 s1 s2").await;
        let (accepting, dialling, addresses) = if accepts { (member, &single, 3) } else { (&single, member, 1) };
        until("roots, certificates and the servers' addresses", async || match token(accepting).await {
            Ok(token) if token.server_addresses.iter().flatten().count() == addresses => {
                establish(dialling, &token).await.is_ok()
            }
            _ => false,
        })
        .await;
        export(&single, "*").await;
        register(&single, json!({"Service": "a"})).await;
        until_imported(member, &["a"]).await;
        cluster.stop(leader).await;
        register(&single, json!({"Service": "b"})).await;
        until_imported(cluster.server(follower), &["a", "b"]).await;
    }
}
