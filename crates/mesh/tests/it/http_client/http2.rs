//! HTTP/2: no request harms the others on its connection, and messages arrive as they were sent.
use std::{future::ready, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::join_all;
use http_body_util::BodyExt;
use hyper::{HeaderMap, Method, Response};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    sync::{Notify, mpsc},
};
use tonic::body::Body;

use super::{World, application, get, post};
use crate::{
    datacenter::{soon, until},
    service::ANY_PORT,
};

#[tokio::test]
async fn paused_downloads_small_rows_and_dropped_responses_stop_no_other_request() {
    let world = World::start("http2").await;
    let _instance = world.serve("billing", application()).await;
    let client = world.shop.http_client();
    let length = async |response: Result<Response<proconsul_mesh::ResponseBody>, proconsul_mesh::Error>| {
        soon(response.unwrap().collect()).await.unwrap().to_bytes().len()
    };
    let paused = join_all(["/large", "/large", "/large", "/rows"].map(|path| client.request(get(path)))).await;
    assert_eq!(length(client.request(get("/large")).await).await, 10 << 20);
    for _ in 0..40 {
        let responses = soon(join_all((0..40).map(|_| client.request(get("/ticks"))))).await;
        assert!(responses.iter().all(Result::is_ok), "{responses:?}");
    }
    assert_eq!(join_all(paused.into_iter().map(&length)).await, [10 << 20, 10 << 20, 10 << 20, 3_000_000]);
}

#[tokio::test]
async fn a_silent_connection_is_replaced() {
    let world = World::start("http2").await;
    let billing = world.datacenter.join("billing").await;
    let instance = billing.register(application()).already_registered().bind(ANY_PORT).await.unwrap();
    let (firewall, forget) = (TcpListener::bind(ANY_PORT).await.unwrap(), Arc::new(Notify::new()));
    world.list(firewall.local_addr().unwrap().port()).await;
    let (address, forgotten) = (instance.address(), Arc::clone(&forget));
    tokio::spawn(async move {
        while let Ok((mut near, _)) = firewall.accept().await {
            let (mut far, forgotten) = (TcpStream::connect(address).await.unwrap(), Arc::clone(&forgotten));
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    () = forgotten.notified() => std::future::pending().await,
                    _ = copy_bidirectional(&mut near, &mut far) => {}
                }
            });
        }
    });
    let client = world.shop.http_client();
    client.request(get("/")).await.unwrap();
    forget.notify_waiters();
    let client = client.timeout(Duration::from_secs(1));
    until("a new connection is used", async || client.request(get("/")).await.is_ok()).await;
}

type Stream = (hyper::Request<h2::RecvStream>, h2::server::SendResponse<Bytes>);

/// Lists a bare HTTP/2 server as `billing`, and returns its streams.
async fn bare_server(world: &World) -> mpsc::Receiver<Stream> {
    let leaf = world.datacenter.get("agent/connect/ca/leaf/billing").await;
    let pem = |field: &str| leaf[field].as_str().unwrap().as_bytes();
    let chain = CertificateDer::pem_slice_iter(pem("CertPEM")).map(Result::unwrap).collect();
    let config = rustls::ServerConfig::builder_with_provider(proconsul_tls::provider().clone());
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = config.with_single_cert(chain, PrivateKeyDer::from_pem_slice(pem("PrivateKeyPEM")).unwrap()).unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind(ANY_PORT).await.unwrap();
    world.list(listener.local_addr().unwrap().port()).await;
    let (sender, streams) = mpsc::channel(1);
    tokio::spawn(async move {
        let tls = acceptor.accept(listener.accept().await.unwrap().0).await.unwrap();
        let mut connection = h2::server::handshake(tls).await.unwrap();
        while let Some(Ok(stream)) = connection.accept().await {
            sender.send(stream).await.unwrap();
        }
    });
    streams
}

#[tokio::test]
async fn a_cut_download_is_an_error() {
    let world = World::start("http2").await;
    let mut streams = bare_server(&world).await;
    for (length, resets) in [(None, true), (Some(9), true), (Some(9), false)] {
        let responding = tokio::spawn(world.shop.http_client().request(get("/")));
        let (_request, mut respond) = soon(streams.recv()).await.unwrap();
        let head = length.into_iter().fold(Response::builder(), |head, length| head.header("content-length", length));
        let mut body = respond.send_response(head.body(()).unwrap(), false).unwrap();
        body.send_data("part".into(), !resets).unwrap();
        let response = soon(responding).await.unwrap().unwrap();
        if resets {
            // Envoy does this when its application dies.
            body.send_reset(h2::Reason::NO_ERROR);
        }
        assert!(soon(response.collect()).await.unwrap_err().to_string().contains("was cut"));
    }
}

#[tokio::test]
async fn the_host_large_headers_lengths_and_trailers_arrive() {
    let world = World::start("http2").await;
    let mut streams = bare_server(&world).await;
    let request = hyper::Request::head("http://billing.virtual.consul?a").header("host", "shop.test");
    let responding = tokio::spawn(world.shop.http_client().request(request.body(String::new()).unwrap()));
    let (request, mut respond) = soon(streams.recv()).await.unwrap();
    assert_eq!((request.method(), &*request.uri().to_string()), (&Method::HEAD, "http://shop.test/?a"));
    assert!(request.body().is_end_stream() && request.headers().keys().eq(["te"]), "{request:?}");
    let head = Response::builder().header("large", "x".repeat(20_000)).header("content-length", 9);
    respond.send_response(head.body(()).unwrap(), true).unwrap();
    let response = soon(responding).await.unwrap().unwrap();
    assert_eq!(response.headers()["large"].len(), 20_000);
    response.collect().await.unwrap();

    let trailers = HeaderMap::from_iter([(hyper::header::ETAG, 7.into())]);
    let body = "bread".to_owned().with_trailers(ready(Some(Ok(trailers.clone()))));
    tokio::spawn(world.shop.http_client().request(post("/", Body::new(body))));
    let (mut request, _respond) = soon(streams.recv()).await.unwrap();
    assert_eq!(request.headers()["content-length"], "5");
    assert_eq!(soon(request.body_mut().data()).await.unwrap().unwrap(), "bread");
    assert_eq!(soon(request.body_mut().trailers()).await.unwrap(), Some(trailers));
}
