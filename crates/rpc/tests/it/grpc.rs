//! tonic's services without a table, with health and reflection, on one listener or two.
use proconsul_proto_public::pbdns::{
    QueryRequest, dns_service_client::DnsServiceClient, dns_service_server::DnsServiceServer,
};
use proconsul_rpc::{CallError, Channel, Client, Server};
use tonic::{Code, Status};
use tonic_health::{
    ServingStatus,
    pb::{HealthCheckRequest, health_client::HealthClient},
};
use tonic_reflection::pb::v1::{
    ServerReflectionRequest, server_reflection_client::ServerReflectionClient,
    server_reflection_request::MessageRequest, server_reflection_response::MessageResponse,
};

use crate::fixture::*;

const DNS: &str = "hashicorp.consul.dns.DNSService";

/// Asks for the file of a symbol, or for the list of services.
pub(crate) async fn reflect(channel: Channel, symbol: Option<&str>) -> Result<MessageResponse, Status> {
    let question = symbol
        .map_or(MessageRequest::ListServices(String::new()), |name| MessageRequest::FileContainingSymbol(name.into()));
    let request = ServerReflectionRequest { message_request: Some(question), ..Default::default() };
    let responses =
        ServerReflectionClient::new(channel).server_reflection_info(futures_util::stream::iter([request])).await?;
    Ok(responses.into_inner().message().await?.unwrap().message_response.unwrap())
}

/// Returns a client that speaks plain HTTP/2, without a type byte, as any gRPC client does.
async fn plain_http2(address: std::net::SocketAddr) -> Client {
    Client::builder()
        .servers([address])
        .connect_with(|address, _| tokio::net::TcpStream::connect(address))
        .build()
        .await
        .unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_handler_knows_its_caller_and_a_bad_call_costs_only_itself() {
    let server = Node::new("alpha").builder().in_memory().await.unwrap();
    let client = Client::builder().in_memory(&server).token("secret").build().await.unwrap();
    tokio::time::sleep(MINUTE * 60).await;
    let mut request = tonic::Request::new(QueryRequest { msg: b"seen".to_vec().into(), ..Default::default() });
    request.set_timeout(MINUTE);
    let response = DnsServiceClient::new(client.channel()).query(request).await.unwrap();
    let seen: Seen = proconsul_msgpack::from_slice(&response.get_ref().msg).unwrap();
    assert_eq!(
        (seen.method, seen.seconds_left, seen.token.unwrap()),
        (format!("/{DNS}/Query"), Some(60), "secret".to_owned())
    );

    let bad_calls = async {
        assert_eq!(query::<()>(client.channel(), "panic").await.unwrap_err().code(), Code::Internal);
        let failed = CallError::from(query::<()>(client.channel(), "nothing").await.unwrap_err());
        assert!(matches!(&failed, CallError::Failed(text) if text == "no such command"), "{failed:?}");
    };
    assert_eq!(tokio::join!(query::<String>(client.channel(), "sleep"), bad_calls).0.unwrap(), "alpha");
}

#[tokio::test]
async fn health_and_reflection_come_by_themselves() {
    let server = Node::new("alpha").builder().descriptors(proconsul_proto_public::FDS).bind(ANY_PORT).await.unwrap();
    let client = plain_http2(server.address()).await;
    let request = HealthCheckRequest { service: DNS.into() };
    let mut states = HealthClient::new(client.channel()).watch(request).await.unwrap().into_inner();
    assert_eq!(states.message().await.unwrap().unwrap().status().as_str_name(), "SERVING");
    server.health().set_service_status(DNS, ServingStatus::NotServing).await;
    assert_eq!(states.message().await.unwrap().unwrap().status().as_str_name(), "NOT_SERVING");

    let MessageResponse::ListServicesResponse(list) = reflect(client.channel(), None).await.unwrap() else {
        panic!("no list")
    };
    let names: Vec<_> = list.service.iter().map(|service| &*service.name).collect();
    let reflection = ["grpc.reflection.v1.ServerReflection", "grpc.reflection.v1alpha.ServerReflection"];
    assert_eq!(names, ["grpc.health.v1.Health", reflection[0], reflection[1], DNS]);
    assert!(matches!(reflect(client.channel(), Some(DNS)).await, Ok(MessageResponse::FileDescriptorResponse(_))));

    // A stream does not hold up a stop.
    tokio::time::timeout(MINUTE, server.stop(MINUTE * 10)).await.unwrap();
    assert_eq!(states.message().await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn each_listener_has_only_its_own_services() {
    let dns = || DnsServiceServer::from_arc(Node::new("alpha"));
    for is_external in [false, true] {
        let builder = if is_external { Server::builder().external_grpc(dns()) } else { Server::builder().grpc(dns()) };
        let server = builder.external_listener(ANY_PORT).bind(ANY_PORT).await.unwrap();
        let internal = Client::connect(server.address()).await.unwrap();
        let external = plain_http2(server.external_address().unwrap()).await;
        let (with, without) = if is_external { (external, internal) } else { (internal, external) };
        assert_eq!(query::<String>(with.channel(), "name").await.unwrap(), "alpha");
        assert_eq!(query::<String>(without.channel(), "name").await.unwrap_err().code(), Code::Unimplemented);
    }
}
