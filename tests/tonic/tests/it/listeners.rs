//! Listeners of the user, and plain HTTP on the port.
use axum::{Extension, Router, routing::any};
use proconsul_rpc::{Client, Context, Listener};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::{sleep, timeout},
};
use tokio_rustls::TlsConnector;
use tonic::transport::{Endpoint, server::TcpIncoming};

use crate::fixture::*;

#[tokio::test]
async fn every_kind_of_tcp_listener_serves_both_systems_and_knows_the_addresses() {
    let kinds: [fn(TcpListener) -> Listener; 3] = [
        Listener::from,
        |tcp| Listener::incoming(TcpIncoming::from(tcp)),
        |tcp| Listener::connected(TcpIncoming::from(tcp)),
    ];
    for kind in kinds {
        let tcp = TcpListener::bind(ANY_PORT).await.unwrap();
        let address = tcp.local_addr().unwrap();
        let server = builder().listen(kind(tcp)).await.unwrap();
        let client = Client::connect(address).await.unwrap();
        assert_eq!(say(client.channel(), "addresses").await.unwrap(), format!("127.0.0.1 {address}"));
        SessionClient::new(&client).has_certificate().await.unwrap();
        assert!(server.connections().entries()[0].peer().ip().is_loopback());
    }
}

#[tokio::test]
async fn a_unix_socket_tells_its_peer_and_is_removed_by_its_own_server_only() {
    let folder = tempfile::tempdir().unwrap();
    let address = format!("unix://{}/echo.sock", folder.path().display());
    for _ in 0..2 {
        let server = builder().bind(&address).await.unwrap();
        builder().bind(&address).await.unwrap_err();
        let channel = Endpoint::from_shared(address.clone()).unwrap().connect_lazy();
        assert_eq!(say(channel, "process").await.unwrap(), std::process::id().to_string());
        server.stop(HOUR).await;
    }
}

fn pages() -> Router {
    let page =
        async |Extension(context): Extension<Context>, body: String| format!("{} {body}", context.address().ip());
    Router::new().route("/page", any(page)).route("/slow", any(|| sleep(10 * SECOND)))
}

async fn http1(mut io: impl AsyncRead + AsyncWrite + Unpin) -> String {
    let mut response = String::new();
    let _may_be_refused =
        io.write_all(b"POST /page HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\nConnection: close\r\n\r\nhi").await;
    let _may_be_refused = io.read_to_string(&mut response).await;
    response
}

#[tokio::test]
async fn plain_http_shares_the_port_and_its_tls_policy() {
    let pki = Pki::new().unwrap();
    let without = builder().bind(ANY_PORT).await.unwrap();
    let clear = builder().http(pages()).bind(ANY_PORT).await.unwrap();
    let secure = builder().http(pages()).tls(server_only(&pki)).bind(ANY_PORT).await.unwrap();
    let closed = builder().http(pages()).tls(mutual(&pki)).bind(ANY_PORT).await.unwrap();
    for (server, expected) in [(&without, "`ServerBuilder::http`"), (&clear, "127.0.0.1 hi"), (&secure, "use https://")]
    {
        let response = http1(TcpStream::connect(server.address()).await.unwrap()).await;
        assert!(response.contains(expected), "{response}");
    }
    let handshake = async |address, alpn| {
        let tcp = TcpStream::connect(address).await.unwrap();
        TlsConnector::from(rustls_client(&pki, alpn)).connect("echo.example".try_into().unwrap(), tcp).await.unwrap()
    };
    for alpn in [None, Some("http/1.1")] {
        assert!(http1(handshake(secure.address(), alpn).await).await.ends_with("127.0.0.1 hi"));
        assert_eq!(http1(handshake(closed.address(), alpn).await).await, "");
    }
    let mut client = Http2::over(handshake(secure.address(), Some("h2")).await).await;
    assert_eq!(text_of(client.send(http::Request::put("https://a/page"), b"hi".into()).await).await, "127.0.0.1 hi");
    assert!(text_of(client.call("Say", "grpc", ("te", "trailers")).await).await.ends_with("grpc"));
}

#[tokio::test(start_paused = true)]
async fn an_http1_request_may_come_byte_by_byte_and_finishes_at_a_stop() {
    let (mut near, far) = tokio::io::duplex(1);
    let listener = Listener::incoming(futures_util::stream::iter([Err("skipped"), Ok(far)]));
    let server = builder().http(pages()).listen(listener).await.unwrap();
    near.write_all(b"GET /slow HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
    sleep(SECOND).await;
    let mut response = String::new();
    let (stopped, read) = tokio::join!(timeout(20 * SECOND, server.stop(HOUR)), near.read_to_string(&mut response));
    assert!(stopped.is_ok() && read.is_ok() && response.starts_with("HTTP/1.1 200"), "{response}");
}

#[tokio::test(start_paused = true)]
async fn an_upgraded_connection_is_counted_until_its_end_and_closed_after_the_grace_period() {
    for client_leaves in [true, false] {
        let (ended, mut handler_ended) = tokio::sync::mpsc::channel(1);
        let mirror = async move |request: axum::extract::Request| {
            tokio::spawn(async move {
                let socket = hyper_util::rt::TokioIo::new(hyper::upgrade::on(request).await.unwrap());
                let (mut from, mut to) = tokio::io::split(socket);
                ended.send(tokio::io::copy(&mut from, &mut to).await.is_ok()).await
            });
            http::StatusCode::SWITCHING_PROTOCOLS
        };
        let (mut near, far) = tokio::io::duplex(1000);
        let listener = Listener::incoming(futures_util::stream::iter([std::io::Result::Ok(far)]));
        let server = builder().http(Router::new().route("/", any(mirror))).listen(listener).await.unwrap();
        near.write_all(b"GET / HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: mirror\r\n\r\n").await.unwrap();
        sleep(HOUR).await;
        near.write_all(b"!").await.unwrap();
        while near.read_u8().await.unwrap() != b'!' {}
        assert_eq!(server.connections().entries().len(), 1);
        if client_leaves {
            near.shutdown().await.unwrap();
        }
        let began = tokio::time::Instant::now();
        server.stop(60 * SECOND).await;
        assert_eq!(began.elapsed().as_secs(), if client_leaves { 0 } else { 60 });
        assert_eq!(timeout(SECOND, handler_ended.recv()).await.unwrap(), Some(client_leaves));
        timeout(SECOND, near.read_u8()).await.unwrap().unwrap_err();
    }
}
