//! Views of our own server, over its server port.
use std::time::Duration;

use futures_util::future::BoxFuture;
use proconsul_client::{
    Client, Cluster, ClusterOptions, Dialler, Io, Options, SharedToken, Transport,
    grpc::GrpcOptions,
    structs::{
        Token,
        catalog::{RegisterRequest, ServiceSpecificRequest},
        methods::{catalog::Register, health::ServiceNodes},
        service::NodeService,
    },
    views::{ServerPorts, ServiceHealth, View, ViewOptions, Views},
};
use proconsul_convert::Mirror;
use proconsul_mux::{Route, driver::dial::DialError};
use proconsul_proto::{
    pbpeering::{PeeringListRequest, peering_service_client::PeeringServiceClient},
    pbservice::CheckServiceNode as Message,
};
use proconsul_server::{Config, Server};
use proconsul_testkit::{ReservedPort, until};

use crate::{
    fake_cluster::{FakeCluster, World},
    support::{ROOT, config, promptly, start, start_on, start_with_acls},
};

async fn register(client: &Client, node: &str, port: i64) {
    let service = NodeService { id: "w".into(), service: "web".into(), port, ..NodeService::default() };
    let request = RegisterRequest {
        node: node.into(),
        address: "10.0.0.1".into(),
        service: Some(service),
        ..RegisterRequest::default()
    };
    client.call::<Register>(&request).await.expect("it is registered");
}

/// Compares a view with the answer of `Health.ServiceNodes`, whose index the view reaches.
async fn compare(view: &View<ServiceHealth>, client: &Client) {
    let request = ServiceSpecificRequest { service_name: "web".into(), ..ServiceSpecificRequest::default() };
    let answer = client.call::<ServiceNodes>(&request).await.expect("an answer");
    let index = answer.query_meta.index;
    let reading = promptly("its index", view.newer_than(index - 1)).await.expect("no failure");
    // Messages do not tell nil from empty.
    let nodes = answer.nodes.unwrap_or_default();
    let through = nodes.iter().map(|one| {
        let message: Message = one.to_proto().expect("it is plain text");
        Mirror::from_proto(message).expect("it was converted above")
    });
    assert_eq!((reading.index, &*reading.value), (index, &through.collect()));
}

#[tokio::test]
async fn a_view_equals_health_and_follows_a_restart() {
    let reserved = ReservedPort::new();
    let (server, client) = start_on(reserved.address.port()).await;
    let address = server.rpc_address();
    let ports = ServerPorts::new([address.to_string()], Transport::Plain, ServerPorts::options());
    let views = Views::new(ports, ViewOptions::default());
    let view = views.get(&ServiceHealth::new("web")).expect("there is no filter");
    for port in 0..20 {
        register(&client, ["b", "A", "a-1"][port as usize % 3], port).await;
        compare(&view, &client).await;
    }

    // The next server begins with an empty store, so that its indexes are lower.
    server.stop(Duration::ZERO).await;
    let again = Config { server_port: address.port(), ..config() };
    let _server = Server::start(again).await.expect("the port is free");
    let client = Client::connect([address.to_string()], Transport::Plain).await.expect("a connection");
    register(&client, "new", 7).await;
    until("the new state", async || view.now().is_some_and(|now| now.value.len() == 1)).await;
    compare(&view, &client).await;
}

/// Dials real servers, but the leader checks of one address reach a fake server.
#[derive(Clone)]
struct FakeChecks(String, FakeCluster);

impl Dialler for FakeChecks {
    fn dial<'a>(&'a self, server: &'a str, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        let is_faked = server == self.0 && route == Route::RpcMulti;
        if is_faked { self.1.dial(server, route) } else { Transport::Plain.dial(server, route) }
    }
}

#[tokio::test]
async fn a_view_leaves_a_server_that_is_cut_off() {
    let (stale, _) = start().await;
    let (current, client) = start().await;
    let addresses = [&stale, &current].map(|server| server.rpc_address().to_string());
    let checked = FakeCluster::new(World { index: 1, content: 1 });
    let dialler = FakeChecks(addresses[0].clone(), checked.clone());
    let ports = ServerPorts::new(addresses, dialler, GrpcOptions { random: || 0, ..ServerPorts::options() });
    let views = Views::new(ports, ViewOptions::default());
    let view = views.get(&ServiceHealth::new("web")).unwrap();
    register(&client, "a", 1).await;
    assert!(promptly("a snapshot", view.newer_than(0)).await.unwrap().value.is_empty());
    checked.cut_off();
    until("the state of the other server", async || view.now().is_some_and(|now| !now.value.is_empty())).await;
}

#[tokio::test]
async fn a_view_of_a_cluster_uses_its_token() {
    let server = start_with_acls().await;
    let token = SharedToken::new(ROOT);
    let options = ClusterOptions {
        client: Options { token: Some(token.clone()), ..Options::default() },
        ..ClusterOptions::default()
    };
    let cluster = Cluster::discover([server.rpc_address().to_string()], Transport::Plain, options).await.unwrap();
    register(&cluster, "a", 80).await;
    let channel = cluster.grpc(GrpcOptions::default());
    let views = Views::new(channel.clone(), ViewOptions::default());
    let instances = async |topic: ServiceHealth| views.get(&topic).unwrap().newer_than(0).await.unwrap().value.len();
    assert_eq!(instances(ServiceHealth::new("web")).await, 1);
    let with_own_token = ServiceHealth { token: Token::new("anonymous"), ..ServiceHealth::new("web") };
    assert_eq!(instances(with_own_token).await, 0);

    // Other calls have the token in their metadata, and follow its changes.
    let mut peerings = PeeringServiceClient::new(channel);
    peerings.peering_list(PeeringListRequest::default()).await.unwrap();
    token.set("");
    let denial = peerings.peering_list(PeeringListRequest::default()).await.unwrap_err();
    assert!(denial.message().contains("Permission denied"), "{denial}");
}
