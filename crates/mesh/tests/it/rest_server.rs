//! A server for plain HTTP: its errors, uploads that it does not read, escaped paths, and its metrics.
use std::{convert::Infallible, future::pending, io, time::Duration};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::{HeaderMap, Request, Response, Version, body::Frame, client::conn, header::HeaderName};
use hyper_util::rt::{TokioExecutor, TokioIo};
use proconsul_rpc::{Denied, Listener, Result, Server, ServerBuilder};
use proconsul_telemetry::MemoryRecorder;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    time::{Instant, sleep},
};
use tonic::{Status, body::Body};
use tower::{layer::layer_fn, service_fn};

use crate::{
    datacenter::{Datacenter, soon, until},
    service::{ANY_PORT, RawCaller},
};

const VERSIONS: [Version; 2] = [Version::HTTP_11, Version::HTTP_2];
const LARGE_BYTES: usize = 2 << 20;

/// Returns a body that sends five bytes, and after a pause the result of `last`.
fn ending_with(last: fn() -> io::Result<Frame<Bytes>>) -> Body {
    let last = stream::once(sleep(Duration::from_millis(1))).map(move |()| last());
    Body::new(StreamBody::new(stream::iter([Ok(Frame::data("bread".into()))]).chain(last)))
}

fn large_headers() -> HeaderMap {
    HeaderMap::from_iter([(HeaderName::from_static("large"), "x".repeat(LARGE_BYTES).try_into().unwrap())])
}

/// It reads no request's body.
async fn application(request: Request<Body>) -> std::result::Result<Response<Body>, Infallible> {
    let mut head = Response::builder();
    if let Some(length) = request.uri().query() {
        head = head.header("content-length", length);
    }
    let body = match request.uri().path() {
        "/panic" => panic!("the handler has a bug"),
        "/hang" => pending().await,
        "/large-headers" => {
            *head.headers_mut().unwrap() = large_headers();
            Body::empty()
        }
        "/large-trailers" => ending_with(|| Ok(Frame::trailers(large_headers()))),
        "/body-error" => ending_with(|| Err(io::Error::other("the disk has failed"))),
        "/body-panic" => ending_with(|| panic!("the body has a bug")),
        "/empty" => Body::empty(),
        "/large" => Body::new("x".repeat(LARGE_BYTES)),
        _ => Body::new("bread".to_owned()),
    };
    Ok(head.body(body).unwrap())
}

fn builder() -> ServerBuilder {
    Server::builder().http(service_fn(application))
}

/// Starts a server with one connection, and returns the client's end of it.
async fn piped(builder: ServerBuilder) -> (Server, DuplexStream) {
    let (near, far) = tokio::io::duplex(16 * 1024);
    let connections = stream::iter([io::Result::Ok(far)]).chain(stream::pending());
    (builder.listen(Listener::incoming(connections)).await.unwrap(), near)
}

/// Makes a request such as `GET /` with hyper's client, and reads the whole response.
async fn fetch(builder: ServerBuilder, version: Version, line: &str) -> Result<Response<Bytes>> {
    let (_server, pipe) = piped(builder).await;
    let (method, path) = line.split_once(' ').unwrap();
    let request = Request::builder().method(method).uri(format!("http://billing{path}")).body(Body::empty())?;
    let response = if version == Version::HTTP_2 {
        let (mut sender, connection) = conn::http2::handshake(TokioExecutor::new(), TokioIo::new(pipe)).await?;
        tokio::spawn(connection);
        soon(sender.send_request(request)).await?
    } else {
        let (mut sender, connection) = conn::http1::handshake(TokioIo::new(pipe)).await?;
        tokio::spawn(connection);
        soon(sender.send_request(request)).await?
    };
    let (head, body) = response.into_parts();
    Ok(Response::from_parts(head, soon(body.collect()).await?.to_bytes()))
}

async fn read_to_end(pipe: &mut DuplexStream) -> String {
    let mut text = String::new();
    soon(pipe.read_to_string(&mut text)).await.unwrap();
    text
}

#[tokio::test(start_paused = true)]
async fn a_panic_and_oversized_headers_give_500() {
    for version in VERSIONS {
        for line in ["POST /panic", "HEAD /panic", "GET /large-headers"] {
            assert_eq!(fetch(builder(), version, line).await.unwrap().status(), 500, "{version:?} {line}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_refusal_of_a_layer_has_an_http_status() {
    let refusing = service_fn(async |request: Request<Body>| {
        Result::<Response<Body>>::Err(match request.uri().path() {
            "/401" => Status::unauthenticated("no token").into(),
            "/403" => Denied::new("no permission").into(),
            "/429" => Status::resource_exhausted("too many").into(),
            "/503" => Status::unavailable("not ready").into(),
            "/504" => Status::deadline_exceeded("too late").into(),
            _ => "any other error".into(),
        })
    });
    for version in VERSIONS {
        for status in [401, 403, 429, 500, 503, 504] {
            let routes = Server::builder().grpc_routes(service_fn(application)).grpc_layer(layer_fn(move |_| refusing));
            assert_eq!(fetch(routes, version, &format!("GET /{status}")).await.unwrap().status(), status);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_that_is_cut_or_has_the_wrong_length_is_an_error() {
    for version in VERSIONS {
        for path in ["/body-error", "/body-panic", "/large-trailers", "/empty?5", "/?6", "/?4"] {
            let result = fetch(builder(), version, &format!("GET {path}")).await;
            assert!(result.is_err(), "{version:?} {path}: {result:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_has_a_date_and_for_head_no_body() {
    for version in VERSIONS {
        for (line, expected) in [("GET /?5", "bread"), ("HEAD /", ""), ("HEAD /empty?5", "")] {
            let response = fetch(builder(), version, line).await.unwrap();
            assert!(response.headers()["date"].as_bytes().ends_with(b" GMT"));
            assert_eq!(response.headers()["content-length"], "5");
            assert_eq!(response.body(), expected, "{version:?} {line}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_writes_an_ignored_upload_before_it_reads_gets_its_response_and_keeps_its_connection() {
    for (path, status) in [("/", 200), ("/large", 200), ("/panic", 500)] {
        let (_server, mut pipe) = piped(builder()).await;
        let upload =
            format!("POST {path} HTTP/1.1\r\nContent-Length: {LARGE_BYTES}\r\n\r\n{}", "x".repeat(LARGE_BYTES));
        soon(pipe.write_all(upload.as_bytes())).await.unwrap();
        soon(pipe.write_all(b"GET / HTTP/1.1\r\nConnection: close\r\n\r\n")).await.unwrap();
        let responses = read_to_end(&mut pipe).await;
        assert!(responses.starts_with(&format!("HTTP/1.1 {status}")) && responses.ends_with("bread"), "{path}");
        assert_eq!(responses.matches("HTTP/1.1").count(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_expects_100_continue_is_not_asked_for_an_ignored_upload() {
    let (_server, mut pipe) = piped(builder()).await;
    pipe.write_all(b"POST / HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 9\r\n\r\n").await.unwrap();
    let response = read_to_end(&mut pipe).await;
    assert!(response.starts_with("HTTP/1.1 200") && response.contains("connection: close"), "{response}");
}

#[tokio::test(start_paused = true)]
async fn an_endless_upload_is_discarded_for_a_limited_time() {
    let (_server, mut pipe) = piped(builder()).await;
    pipe.write_all(b"POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n").await.unwrap();
    let started = Instant::now();
    while started.elapsed().as_secs() < 60 && pipe.write_all(b"1\r\nx\r\n").await.is_ok() {
        sleep(Duration::from_secs(1)).await;
    }
    assert!((30..=32).contains(&started.elapsed().as_secs()), "{:?}", started.elapsed());
    assert!(read_to_end(&mut pipe).await.ends_with("bread"));
}

#[tokio::test]
async fn a_permission_for_get_allows_escaped_paths_and_gives_403_to_every_upload() {
    let datacenter = Datacenter::start().await;
    datacenter.protocol("billing", "http").await;
    let permissions = json!([{"Action": "allow", "HTTP": {"Methods": ["GET"]}}]);
    datacenter.intentions("billing", json!([{"Name": "shop", "Permissions": permissions}])).await;
    let instance = datacenter.join("billing").await.register(builder()).bind(ANY_PORT).await.unwrap();
    let raw = RawCaller::new(&datacenter, Some("shop")).await;
    for (path, status) in [("/api/50%25", 200), ("/api/group%2Fname", 200), ("/api/..%2Fadmin", 403)] {
        assert_eq!(raw.status(instance.address(), &format!("GET {path}"), &[]).await, Some(status), "{path}");
    }
    assert_eq!(raw.status(instance.address(), "POST /", &["content-type: application/grpc"]).await, Some(403));

    let client = datacenter.join("shop").await.http_client();
    for version in VERSIONS.repeat(10) {
        let upload = Request::post("http://billing/").version(version).body("x".repeat(LARGE_BYTES)).unwrap();
        let response = soon(client.request(upload)).await.unwrap();
        assert_eq!(response.status(), 403);
        let text = soon(response.into_body().collect()).await.unwrap().to_bytes();
        assert!(text.ends_with(b"allows this call\n"), "{text:?}");
    }
}

#[tokio::test]
async fn requests_are_recorded_by_service_method_and_status() {
    let recorder = MemoryRecorder::default();
    let _installed = metrics::set_default_local_recorder(&recorder);
    let datacenter = Datacenter::start().await;
    datacenter.shop_to("billing", "allow").await;
    let _instance = datacenter.join("billing").await.register(builder()).bind(ANY_PORT).await.unwrap();
    let (shop, stranger) = (datacenter.join("shop").await, datacenter.join("stranger").await);
    for (caller, method, path, labels) in [
        (&shop, "GET", "/", "http.request.method=GET,http.response.status_code=200"),
        (&shop, "BAKE", "/empty", "http.request.method=_OTHER,http.response.status_code=200"),
        (&shop, "POST", "/panic", "error.type=500,http.request.method=POST,http.response.status_code=500"),
        (&shop, "GET", "/body-error", "error.type=body,http.request.method=GET,http.response.status_code=200"),
        (&stranger, "GET", "/", "http.request.method=GET,http.response.status_code=403"),
    ] {
        for version in VERSIONS {
            let head = Request::builder().method(method).version(version).uri(format!("http://billing{path}"));
            if let Ok(response) = caller.http_client().request(head.body(Body::empty()).unwrap()).await {
                let _may_be_cut = response.into_body().collect().await;
            }
        }
        let labels = format!("{labels},server.address=billing");
        until(&labels, async || has_two_samples(&recorder, &labels)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_client_leaves_is_recorded_as_cancelled() {
    let recorder = MemoryRecorder::default();
    let _installed = metrics::set_default_local_recorder(&recorder);
    for version in VERSIONS {
        let request = Box::pin(fetch(builder(), version, "GET /hang"));
        tokio::time::timeout(Duration::from_secs(1), request).await.unwrap_err();
    }
    sleep(Duration::from_secs(1)).await;
    assert!(has_two_samples(&recorder, "error.type=cancelled,http.request.method=GET"), "{}", recorder.dump());
}

fn has_two_samples(recorder: &MemoryRecorder, labels: &str) -> bool {
    recorder.dump().replace('"', "").contains(&format!("http.server.request.duration{{{labels}}} count 2 "))
}
