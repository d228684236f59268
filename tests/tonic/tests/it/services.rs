//! Wrapped services, layers, and who has made a status.
use futures_util::{future::try_join_all, stream};
use proconsul_rpc::{CallError, Response, Server};
use tokio::time::Instant;
use tonic::{
    Code, Request, Status,
    service::{InterceptorLayer, LayerExt},
    transport::{Certificate, ClientTlsConfig, Endpoint, Identity},
};
use tonic_web::GrpcWebLayer;
use tower::{limit::ConcurrencyLimitLayer, load_shed::LoadShedLayer, timeout::TimeoutLayer, util::MapResponseLayer};
use tower_http::trace::TraceLayer;

use crate::{fixture::*, interop::call_path};

#[track_caller]
fn assert_status<T: std::fmt::Debug>(result: Result<T, Status>, code: Code, outcome: &str) {
    let status = result.unwrap_err();
    assert_eq!(status.code(), code, "{status:?}");
    let error = format!("{:?}", CallError::from(status));
    assert!(error.starts_with(outcome), "{error}");
}

fn stamp(mut request: Request<()>) -> Result<Request<()>, Status> {
    request.metadata_mut().insert("stamp", 7.into());
    Ok(request)
}

#[tokio::test(start_paused = true)]
async fn interceptors_and_http_layers_wrap_one_service_or_all() {
    let intercepted = EchoServer::with_interceptor(Scripted::default(), stamp);
    let one = Server::builder().grpc(TraceLayer::new_for_grpc().named_layer(intercepted));
    let all = builder().grpc_layer(TraceLayer::new_for_grpc()).grpc_layer(InterceptorLayer::new(stamp));
    for builder in [one, all] {
        let (_server, channel) = in_memory(builder).await;
        assert_eq!(say(channel.clone(), "header stamp").await.unwrap(), "7");
        assert_status(call_path(channel.clone(), "/echo.Echo/Missing").await, Code::Unimplemented, "NotRun");
        assert_status(call_path(channel.clone(), "/echo.Missing/Say").await, Code::Unimplemented, "NotRun");
        assert_status(say(channel.clone(), "panic").await, Code::Internal, "MayHaveRun");
        assert_status(EchoClient::new(channel).join(stream::empty()).await, Code::Unimplemented, "Failed");
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_waits_until_its_service_is_ready() {
    let (_server, channel) = in_memory(Server::builder().grpc(ConcurrencyLimitLayer::new(1).named_layer(echo()))).await;
    let began = Instant::now();
    try_join_all((0..3).map(|_| say(channel.clone(), "sleep"))).await.unwrap();
    assert_eq!(began.elapsed().as_secs(), 3);
}

#[tokio::test(start_paused = true)]
async fn the_error_of_an_http_layer_says_whether_the_service_was_called() {
    let limited = builder().grpc_layer(LoadShedLayer::new()).grpc_layer(ConcurrencyLimitLayer::new(1));
    let (_server, channel) = in_memory(limited.grpc_layer(TimeoutLayer::new(SECOND / 2))).await;
    let late = tokio::spawn(say(channel.clone(), "sleep"));
    tokio::time::sleep(SECOND / 4).await;
    assert_status(say(channel, "sleep").await, Code::ResourceExhausted, "NotRun");
    assert_status(late.await.unwrap(), Code::DeadlineExceeded, "MayHaveRun");
}

#[tokio::test(start_paused = true)]
async fn a_status_arrives_unchanged_with_a_layers_metadata_and_neither_can_mark_it() {
    let layer = MapResponseLayer::new(|mut response: Response| {
        response.metadata_mut().unwrap().insert(MARKS[0], 1.into());
        response.on_status(|status, trailers| {
            trailers.insert("seen", (status.code() as i32).into());
            trailers.insert(MARKS[0], 1.into());
        })
    });
    let (_server, channel) = in_memory(builder().layer(layer)).await;
    let in_trailers = count(split(&channel, "corrupt").await).await.unwrap_err();
    for status in [in_trailers, say(channel, "corrupt").await.unwrap_err()] {
        assert_eq!(status.message(), CORRUPT);
        assert_eq!(["hint", "seen"].map(|key| status.metadata().get(key).unwrap()), ["1", "13"]);
        assert_status(Err::<(), _>(status), Code::Internal, "Failed");
    }

    let (_server, mut client) = Http2::to(builder()).await;
    let mut body = client.call("Split", "corrupt", ("user-agent", "grpc-rust-proconsul/0")).await.into_body();
    let trailers = body.trailers().await.unwrap().unwrap();
    assert!(trailers.contains_key("hint") && !MARKS.iter().any(|key| trailers.contains_key(*key)), "{trailers:?}");
}

#[tokio::test(start_paused = true)]
async fn another_client_learns_the_known_compressions_and_gets_no_mark_to_pass_on() {
    let (_server, mut client) = Http2::to(builder()).await;
    assert!(client.call("Say", "", ("grpc-encoding", "deflate")).await.headers().contains_key("grpc-accept-encoding"));
    for (user_agent, is_marked) in [
        ("tonic/0.14.9", false),
        ("grpc-rust-proconsul/0.2.0 tonic/0.14.9", false),
        ("shop/1 grpc-rust-proconsul/0.2.0", true),
    ] {
        assert_eq!(
            client.call("Missing", "", ("user-agent", user_agent)).await.headers().contains_key(MARKS[0]),
            is_marked,
            "{user_agent}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn grpc_web_is_served_over_http2() {
    for builder in
        [Server::builder().grpc(GrpcWebLayer::new().named_layer(echo())), builder().grpc_layer(GrpcWebLayer::new())]
    {
        let (_server, mut client) = Http2::to(builder.http(axum::Router::new())).await;
        let body = text_of(client.call("Say", "browser", ("content-type", "application/grpc-web+proto")).await).await;
        assert!(body.contains("browser") && body.ends_with("grpc-status:0\r\n"), "{body:?}");
    }
}

#[tokio::test]
async fn a_request_has_its_addresses_and_the_clients_certificates() {
    let pki = Pki::new().unwrap();
    let server = builder().tls(mutual(&pki).optional_client_certificates()).bind(ANY_PORT).await.unwrap();
    let anonymous = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&pki.ca));
    let known = anonymous.clone().identity(Identity::from_pem(&pki.client.cert_pem, &pki.client.key_pem));
    for (tls, chain) in [(anonymous, None), (known, Some([der(&pki.client.cert_pem)]))] {
        let channel = Endpoint::from_shared(format!("https://{}", server.address()))
            .unwrap()
            .tls_config(tls)
            .unwrap()
            .connect_lazy();
        assert_eq!(say(channel.clone(), "addresses").await.unwrap(), format!("127.0.0.1 {}", server.address()));
        assert_eq!(say(channel, "certificates").await.unwrap(), format!("{chain:?}"));
    }
}
