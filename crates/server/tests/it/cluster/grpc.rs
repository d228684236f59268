//! gRPC on a follower.
use proconsul_client::{
    Transport,
    grpc::{GrpcChannel, GrpcOptions, GrpcPort},
};
use proconsul_proto::{
    pboperator::{TransferLeaderRequest, operator_service_client::OperatorServiceClient},
    pbpeering::{Peering, PeeringListRequest, PeeringWriteRequest, peering_service_client::PeeringServiceClient},
};
use proconsul_proto_public::{
    pbresource::{
        DeleteRequest, Id, ReadRequest, Resource, Type, WriteRequest, resource_service_client::ResourceServiceClient,
    },
    pbserverdiscovery::{WatchServersRequest, server_discovery_service_client::ServerDiscoveryServiceClient},
};
use proconsul_server::{PortAt, Server};
use tonic::{Code, Request};

use super::{membership::until_peers, support::Cluster};
use crate::support::{promptly, until};

fn server_port(server: &Server) -> GrpcChannel {
    GrpcChannel::new(server.rpc_address().to_string(), Transport::Plain, GrpcOptions::default())
}

/// Writes, reads and deletes a resource.
async fn use_resources(server: &Server) {
    let mut resources = ResourceServiceClient::new(server_port(server));
    let album = Type { group: "demo".into(), group_version: "v2".into(), kind: "Album".into() };
    let id = Some(Id { name: "a".into(), r#type: Some(album), ..Id::default() });
    let read = || {
        let mut request = Request::new(ReadRequest { id: id.clone() });
        request.metadata_mut().insert("x-consul-consistency-mode", "consistent".parse().unwrap());
        request
    };
    let resource = Some(Resource { id: id.clone(), ..Resource::default() });
    let written = resources.write(WriteRequest { resource }).await.unwrap().into_inner().resource;
    assert_eq!(resources.read(read()).await.unwrap().into_inner().resource, written);
    resources.delete(DeleteRequest { id: id.clone(), version: String::new() }).await.unwrap();
    assert_eq!(resources.read(read()).await.unwrap_err().code(), Code::NotFound);
}

#[tokio::test]
async fn a_follower_passes_calls_on_to_each_leader() {
    let cluster = Cluster::start(3, |_| {}).await;
    let [_, follower, next] = cluster.roles().await;
    let follower = cluster.server(follower);
    until_peers(follower, "s0 s1 s2").await;
    promptly("resources", use_resources(follower)).await;

    let mut operator = OperatorServiceClient::new(server_port(follower));
    let mut transfer = async |id: &str| operator.transfer_leader(TransferLeaderRequest { id: id.into() }).await;
    assert_eq!(transfer("x").await.unwrap_err().message(), "Could not find address for server id x");
    assert!(transfer(cluster.raft(next).id()).await.unwrap().into_inner().success);
    until("the next leader", async || cluster.raft(next).leads()).await;
    cluster.settled().await;

    promptly("resources", use_resources(follower)).await;
    let mut peerings = PeeringServiceClient::new(server_port(follower));
    let peering = Some(Peering { name: "east".into(), ..Peering::default() });
    peerings.peering_write(PeeringWriteRequest { peering, ..Default::default() }).await.unwrap();
    assert_eq!(peerings.peering_list(PeeringListRequest::default()).await.unwrap().into_inner().peerings.len(), 1);
}

#[tokio::test]
async fn watchers_learn_of_a_new_server() {
    let mut cluster = Cluster::start(1, |setup| setup.config.grpc = PortAt::At(0)).await;
    let address = cluster.server(0).grpc_address().unwrap().to_string();
    let mut discovery =
        ServerDiscoveryServiceClient::new(GrpcChannel::new(address, GrpcPort::Plain, GrpcOptions::default()));
    let mut lists = discovery.watch_servers(WatchServersRequest::default()).await.unwrap().into_inner();
    let mut next = async || promptly("a list", lists.message()).await.unwrap().unwrap().servers;
    assert_eq!(next().await.len(), 1);
    cluster.add(|_| {}).await;
    assert!(next().await.iter().any(|server| server.id == cluster.raft(1).id()));
}
