//! A REST handler in front of a gRPC service.
use axum::{Router, routing::post};
use http::HeaderMap;
use proconsul_rpc::Server;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tonic::{Request, metadata::MetadataMap};
use tower::limit::ConcurrencyLimitLayer;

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
