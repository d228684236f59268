//! Handlers that forward their requests to a gRPC service.
use axum::{Router, routing::post};
use http::HeaderMap;
use proconsul_rpc::{CallOptions, Channel, Client, Outgoing, Server};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tonic::{Request, metadata::MetadataMap, service::InterceptorLayer};
use tower::{limit::ConcurrencyLimitLayer, util::MapRequestLayer};

use crate::fixture::*;

#[tokio::test]
async fn a_handler_can_forward_its_headers_as_metadata() {
    let (_backend, channel) = in_memory(builder()).await;
    let forward = async move |headers: HeaderMap| {
        let metadata = MetadataMap::from_headers(headers);
        let request = Request::from_parts(metadata, Default::default(), Text::from("header authorization"));
        EchoClient::new(channel).say(request).await.map_or_else(|status| status.to_string(), |it| it.into_inner().text)
    };
    let front = Server::builder().layer(ConcurrencyLimitLayer::new(100)).http(Router::new().route("/", post(forward)));
    let front = front.bind(ANY_PORT).await.unwrap();

    let mut socket = tokio::net::TcpStream::connect(front.address()).await.unwrap();
    let request =
        "POST / HTTP/1.1\r\nHost: shop\r\nAuthorization: Bearer x\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}";
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).await.unwrap();
    assert!(response.ends_with("\r\n\r\nBearer x"), "{response}");
}

/// Starts a backend that joins the values of each header, so that a forged value cannot hide behind another.
async fn backend() -> Server {
    let join = InterceptorLayer::new(|mut request: Request<()>| {
        for key in ["user", "x-consul-token"] {
            let values = Vec::from_iter(request.metadata().get_all(key).iter().map(|value| value.to_str().unwrap()));
            let joined = values.join(",").parse().unwrap();
            request.metadata_mut().insert(key, joined);
        }
        Ok(request)
    });
    builder().grpc_layer(join).in_memory().await.unwrap()
}

/// Forwards a request in which an outside caller has set the header `key` twice, and returns what the backend sees.
async fn forward_forged(channel: Channel, key: &'static str) -> String {
    let mut request = Request::new(Text { text: format!("header {key}") });
    for value in ["admin", "root"] {
        request.metadata_mut().append(key, value.parse().unwrap());
    }
    EchoClient::new(channel).say(request).await.unwrap().into_inner().text
}

#[tokio::test(start_paused = true)]
async fn the_options_of_a_caller_or_a_layer_replace_the_headers_of_a_forwarded_request() {
    let backend = backend().await;
    let options = || CallOptions::new().metadata("User", "guest").token("guest");
    let client = || Client::builder().in_memory(&backend).token("the gateway's");
    let by_caller = client().build().await.unwrap().with_options(options());
    let layer = MapRequestLayer::new(move |call: Outgoing| call.with_options(options()));
    let by_layer = client().layer(layer).build().await.unwrap();
    for key in ["user", "x-consul-token"] {
        assert_eq!(forward_forged(by_caller.channel(), key).await, "guest");
        assert_eq!(forward_forged(by_layer.channel(), key).await, "guest");
    }
    assert_eq!(forward_forged(client().build().await.unwrap().channel(), "x-consul-token").await, "admin,root");
}

#[tokio::test(start_paused = true)]
async fn a_header_that_a_layer_sets_replaces_the_options_of_the_caller() {
    let backend = backend().await;
    let layer = MapRequestLayer::new(|mut call: Outgoing| {
        call.metadata_mut().unwrap().insert("user", "of the layer".parse().unwrap());
        call
    });
    let client = Client::builder().in_memory(&backend).layer(layer).build().await.unwrap();
    let valid = client.with_options(CallOptions::new().metadata("user", "guest").token("guest"));
    assert_eq!(forward_forged(valid.channel(), "user").await, "of the layer");
    assert_eq!(forward_forged(valid.channel(), "x-consul-token").await, "guest");
    let invalid = client.with_options(CallOptions::new().metadata("host", "other"));
    assert!(say(invalid.channel(), "").await.unwrap_err().message().contains("reserved"));
}
