//! Responses of another library's server that end without a gRPC status, or have headers that tonic cannot parse.
use std::{future::poll_fn, net::SocketAddr, pin::Pin, time::Duration};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use http_body::Body as _;
use proconsul_proto_public::pbdns::{QueryRequest, dns_service_client::DnsServiceClient};
use proconsul_rpc::{Balance, CallError, Channel, Client, Server};
use tokio::{
    io::{DuplexStream, duplex},
    time::sleep,
};
use tonic::{Code, Status, body::Body};
use tower::{ServiceExt, util::MapResponseLayer};

use crate::fixture::*;

const DETAILS: &str = "grpc-status-details-bin";
const EMPTY_MESSAGE: &[u8] = &[0; 5];

/// What a server sends for each request. The last part that is present ends the stream.
#[derive(Clone, Debug, Default)]
struct Script {
    head: HeaderMap,
    /// The time between the head and the rest.
    pause: Duration,
    data: Option<&'static [u8]>,
    trailers: Option<HeaderMap>,
}

fn fields<const N: usize>(fields: [(&'static str, &'static str); N]) -> HeaderMap {
    fields.into_iter().map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value))).collect()
}

fn reply(trailers: HeaderMap) -> Script {
    let head = fields([("content-type", "application/grpc")]);
    Script { head, pause: Duration::ZERO, data: Some(EMPTY_MESSAGE), trailers: Some(trailers) }
}

fn healthy() -> Script {
    reply(fields([("grpc-status", "0")]))
}

async fn play(script: Script, pipe: DuplexStream) -> Result<(), h2::Error> {
    let mut connection = h2::server::handshake(pipe).await?;
    while let Some((request, mut respond)) = connection.accept().await.transpose()? {
        let Script { head, pause, data, trailers } = script.clone();
        tokio::spawn(async move {
            let mut request = request.into_body();
            while request.data().await.is_some() {}
            let mut response = http::Response::new(());
            *response.headers_mut() = head;
            let mut stream = respond.send_response(response, data.is_none() && trailers.is_none())?;
            if !pause.is_zero() {
                sleep(pause).await;
            }
            if let Some(data) = data {
                stream.send_data(Bytes::from_static(data), trailers.is_none())?;
            }
            trailers.map_or(Ok(()), |trailers| stream.send_trailers(trailers))
        });
    }
    Ok(())
}

/// Returns a channel to one server for each script.
async fn channel_to(balance: Balance, scripts: &[&Script]) -> Channel {
    let scripts: Vec<Script> = scripts.iter().copied().cloned().collect();
    let servers: Vec<_> = (1..=scripts.len()).map(|port| SocketAddr::from(([127, 0, 0, 1], port as u16))).collect();
    let builder = Client::builder().servers(servers).balance(balance).connect_with(move |server, _| {
        let (near, far) = duplex(1 << 20);
        tokio::spawn(play(scripts[usize::from(server.port()) - 1].clone(), far));
        async { Ok(near) }
    });
    builder.build().await.unwrap().channel()
}

async fn call(channel: &Channel) -> Result<(), Status> {
    DnsServiceClient::new(channel.clone()).query(QueryRequest::default()).await.map(drop)
}

async fn call_only(script: &Script) -> Result<(), Status> {
    call(&channel_to(Balance::RoundRobin, &[script]).await).await
}

/// Responses that end at once, before a whole message.
fn cut_early() -> [Script; 5] {
    [
        Script::default(),
        Script { data: None, trailers: None, ..healthy() },
        Script { data: Some(b""), trailers: None, ..healthy() },
        Script { data: Some(b"\0\0\0\0\x09abc"), trailers: None, ..healthy() },
        Script { data: None, ..reply(fields([("region", "eu")])) },
    ]
}

fn without_status() -> impl Iterator<Item = Script> {
    let after_a_message = [Script { trailers: None, ..healthy() }, reply(fields([("region", "eu")]))];
    let after_a_pause = Script { pause: Duration::from_millis(5), data: Some(b""), trailers: None, ..healthy() };
    cut_early().into_iter().chain(after_a_message).chain([after_a_pause])
}

#[tokio::test(start_paused = true)]
async fn a_call_whose_response_has_no_status_may_have_run() {
    for script in without_status() {
        let status = call_only(&script).await.unwrap_err();
        assert_eq!(status.code(), Code::Unavailable, "{script:?}");
        assert_unknown(Err::<(), _>(CallError::from(status)), "without a gRPC status");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_repeatable_call_without_a_status_goes_to_another_server() {
    for script in cut_early() {
        let channel = channel_to(Balance::FirstListed, &[&script, &healthy()]).await;
        assert!(call(&channel).await.is_err(), "{script:?}");
        let channel = channel_to(Balance::FirstListed, &[&script, &healthy()]).await.repeatable();
        assert!(call(&channel).await.is_ok(), "{script:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn calls_leave_a_server_that_sends_no_status() {
    for script in without_status() {
        let channel = channel_to(Balance::LeastRequest, &[&script, &healthy()]).await;
        let mut failed = 0;
        for _ in 0..200 {
            failed += usize::from(call(&channel).await.is_err());
            sleep(Duration::from_millis(10)).await;
        }
        assert!((1..=20).contains(&failed), "{failed} of 200 calls have failed: {script:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_of_grpc_web_needs_no_trailers() {
    let channel = channel_to(Balance::RoundRobin, &[&Script { trailers: None, ..healthy() }]).await;
    let request = http::Request::post("/a.B/C").header("content-type", "application/grpc-web").body(Body::empty());
    let mut body = channel.oneshot(request.unwrap()).await.unwrap().into_body();
    while let Some(frame) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {
        assert_eq!(frame.unwrap().into_data().unwrap(), EMPTY_MESSAGE);
    }
}

#[tokio::test(start_paused = true)]
async fn details_that_are_not_base64_are_dropped_and_the_status_stays() {
    for (details, decoded) in [(r#"{"reason": "gone"}"#, ""), ("YQ", "a"), ("YQ==", "a"), ("YR", "")] {
        for (number, code) in [("5", Code::NotFound), ("14", Code::Unavailable)] {
            let status = fields([("grpc-status", number), ("grpc-message", "gone"), (DETAILS, details)]);
            for script in [Script { head: status.clone(), ..Script::default() }, reply(status)] {
                let status = call_only(&script).await.unwrap_err();
                assert_eq!((status.code(), status.message(), status.details()), (code, "gone", decoded.as_bytes()));
            }
        }
        call_only(&reply(fields([("grpc-status", "0"), (DETAILS, details)]))).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn details_that_a_handler_has_forwarded_panic_neither_a_layer_nor_the_server() {
    let forward = MapResponseLayer::new(|mut response: proconsul_rpc::Response| {
        response.metadata_mut().unwrap().extend(fields([("grpc-status", "5"), (DETAILS, "not base64")]));
        assert_eq!(response.status().unwrap().code(), Code::NotFound);
        response.on_status(|_, _| {})
    });
    let server: Server = Node::new("alpha").builder().layer(forward).in_memory().await.unwrap();
    assert_eq!(call(&server.client().await.unwrap().channel()).await.unwrap_err().code(), Code::NotFound);
}

#[tokio::test(start_paused = true)]
async fn more_names_than_tonic_can_merge_fail_only_the_call() {
    let names =
        |first: u32| (first..first + 15_000).map(|it| (format!("{it:x}").parse().unwrap(), HeaderValue::from(1)));
    let mut script = healthy();
    script.head.extend::<Vec<(HeaderName, _)>>(names(0).collect());
    script.trailers.as_mut().unwrap().extend::<Vec<(HeaderName, _)>>(names(15_000).collect());
    assert_unknown(call_only(&script).await.map_err(CallError::from), "too many");
}
