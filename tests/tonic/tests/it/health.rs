//! gRPC's health protocol, and what each listener shows.
use futures_util::stream;
use proconsul_rpc::{HealthReporter, ServingStatus};
use proconsul_tonic_tests::DESCRIPTORS;
use tokio::time::timeout;
use tonic::{Code, transport::Endpoint};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tonic_reflection::pb::v1::{
    ServerReflectionRequest, server_reflection_client::ServerReflectionClient,
    server_reflection_request::MessageRequest, server_reflection_response::MessageResponse,
};

use crate::{fixture::*, interop};

fn of(service: &str) -> HealthCheckRequest {
    HealthCheckRequest { service: service.into() }
}

#[tokio::test(start_paused = true)]
async fn a_watch_follows_a_service_from_before_it_exists_until_the_stop() {
    let mut reporter = HealthReporter::new();
    reporter.set_service_status("echo.Echo", ServingStatus::NotServing).await;
    let (server, channel) = in_memory(builder().health(reporter.clone())).await;
    let mut health = HealthClient::new(channel);
    assert_eq!(health.check(of("echo.Echo")).await.unwrap().get_ref().status().as_str_name(), "NOT_SERVING");
    assert_eq!(health.check(of("later")).await.unwrap_err().code(), Code::NotFound);

    let mut watch = health.watch(of("later")).await.unwrap().into_inner();
    let mut next = async || {
        timeout(10 * SECOND, watch.message()).await.ok().map(|got| got.unwrap().unwrap().status().as_str_name())
    };
    for _ in 0..2 {
        reporter.clear_service_status("later").await;
        assert_eq!([next().await, next().await], [Some("SERVICE_UNKNOWN"), None]);
        reporter.set_service_status("later", ServingStatus::Serving).await;
        assert_eq!(next().await, Some("SERVING"));
    }
    timeout(10 * SECOND, server.stop(HOUR)).await.expect("the watch does not delay the stop");
    assert_eq!(next().await, Some("NOT_SERVING"));
}

#[tokio::test]
async fn health_and_reflection_show_only_the_listeners_own_services() {
    let builder = builder().descriptors(DESCRIPTORS).external_grpc(interop::service()).external_listener(ANY_PORT);
    let server = builder.bind(ANY_PORT).await.unwrap();
    let services = ["echo.Echo", "grpc.testing.TestService"];
    for (address, own) in [server.address(), server.external_address().unwrap()].into_iter().zip(services) {
        let channel = Endpoint::from_shared(format!("http://{address}")).unwrap().connect_lazy();
        for service in services {
            let mut health = HealthClient::new(channel.clone());
            let is_checked = health.check(of(service)).await.is_ok();
            let watched = health.watch(of(service)).await.unwrap().into_inner().message().await.unwrap().unwrap();

            let message_request = Some(MessageRequest::FileContainingSymbol(service.into()));
            let requests = stream::iter([ServerReflectionRequest { message_request, ..Default::default() }]);
            let mut responses =
                ServerReflectionClient::new(channel.clone()).server_reflection_info(requests).await.unwrap();
            let response = responses.get_mut().message().await.ok().and_then(|response| response?.message_response);
            let is_described = matches!(response, Some(MessageResponse::FileDescriptorResponse(_)));
            assert_eq!([is_checked, watched.status().as_str_name() == "SERVING", is_described], [service == own; 3]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_ping_of_netrpc_fails_while_the_server_is_not_serving() {
    let server = builder().in_memory().await.unwrap();
    let client = server.client().await.unwrap();
    for status in [ServingStatus::NotServing, ServingStatus::Serving] {
        server.health().set_service_status("", status).await;
        let pinged = client.call::<std::collections::BTreeMap<u8, u8>>("Status.Ping", &()).await;
        assert_eq!(pinged.is_ok(), status == ServingStatus::Serving, "{pinged:?}");
    }
}
