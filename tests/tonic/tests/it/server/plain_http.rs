//! Plain HTTP behind the server's layers, and its public paths.
use axum::{
    Extension, Router,
    routing::{any, get},
};
use http::Version;
use proconsul_rpc::{Context, Denied, Incoming, Server, ServerBuilder};
use tonic::{Request, Status, service::InterceptorLayer};
use tonic_web::GrpcWebLayer;
use tower::{filter::FilterLayer, timeout::TimeoutLayer};

use super::fixture::*;
use crate::fixture::text_of;

const TOKEN: &str = "x-consul-token: right\r\n";

fn authenticate(mut call: Incoming) -> Result<Incoming, Denied> {
    if call.context().token() != Some("right") {
        return Err(Denied::new("unknown token"));
    }
    call.context_mut().insert("ada");
    Ok(call)
}

fn intercept(request: Request<()>) -> Result<Request<()>, Status> {
    if request.metadata().contains_key("x-consul-token") { Ok(request) } else { Err(Status::unauthenticated("")) }
}

fn with_token_layer() -> ServerBuilder {
    builder().layer(FilterLayer::new(authenticate))
}

/// Returns a router that responds to every request, and allows every origin.
fn orders() -> Router {
    Router::new().fallback(async || ([("access-control-allow-origin", "*")], "the orders"))
}

/// Returns the status and the body of a request without a token, which HTTP/1 and HTTP/2 must agree on.
async fn anonymous(piped: &Piped, method: &str, target: &str) -> (u16, String) {
    let request = http::Request::builder().method(method).uri(format!("http://echo{target}"));
    let response = Http2::over(piped.pipe(1 << 16)).await.send(request, Vec::new()).await;
    let (status, body) = (response.status().as_u16(), text_of(response).await);
    let over_http1 = piped.http1(&format!("{method} {target}"), "", b"").await;
    assert!(over_http1.starts_with(&format!("HTTP/1.1 {status}")) && over_http1.contains(&body), "{over_http1}");
    (status, body)
}

#[tokio::test(start_paused = true)]
async fn both_kinds_of_layer_reject_a_plain_request_with_an_http_status() {
    for (builder, status) in [(with_token_layer(), 403), (builder().grpc_layer(InterceptorLayer::new(intercept)), 401)]
    {
        let piped = Piped::start(builder.http(orders())).await;
        for method in ["GET", "HEAD", "POST", "OPTIONS"] {
            for target in ["/orders", "/", "/grpc.health.v1.Health/Other/1"] {
                assert_eq!(anonymous(&piped, method, target).await, (status, String::new()), "{method} {target}");
            }
        }
        assert_eq!(anonymous(&piped, "POST", "/grpc.health.v1.Health/Check").await.0, status);
        assert!(piped.http1("GET /orders", TOKEN, b"").await.ends_with("the orders"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_plain_handler_has_the_values_and_the_timeout_of_the_layers() {
    let router = Router::new()
        .route("/user", get(async |Extension(context): Extension<Context>| *context.get::<&str>().unwrap()))
        .route("/slow", get(async || tokio::time::sleep(HOUR).await));
    let piped = Piped::start(with_token_layer().layer(TimeoutLayer::new(SECOND)).http(router)).await;
    assert!(piped.http1("GET /user", TOKEN, b"").await.ends_with("ada"));
    assert!(piped.http1("GET /slow", TOKEN, b"").await.starts_with("HTTP/1.1 504"));
}

#[tokio::test(start_paused = true)]
async fn pages_over_http1_pass_the_layer_for_grpc_web() {
    let router = Router::new().route("/", get(async |version: Version| format!("{version:?}")));
    let piped = Piped::start(builder().grpc_layer(GrpcWebLayer::new()).http(router)).await;
    let response = piped.http1("GET /", "", b"").await;
    assert!(response.starts_with("HTTP/1.1 200") && response.ends_with("HTTP/1.1"), "{response}");
}

#[tokio::test(start_paused = true)]
async fn a_preflight_of_grpc_web_gets_no_page_and_runs_no_rest_handler() {
    const ANNOUNCED: &str = "access-control-request-headers: x-grpc-web\r\n";
    let (runs, count) = tokio::sync::watch::channel(0);
    let counting = any(async move || runs.send_modify(|count| *count += 1));
    let paths = ["/v1.0/orders", "/Orders/{id}", "/files/{*path}"];
    let router = paths.into_iter().fold(orders(), |router, path| router.route(path, counting.clone()));
    let piped = Piped::start(with_token_layer().http(router)).await;
    for target in ["/orders", "/v1.0/orders", "/Orders/x", "/files/echo.Echo/Say", "/echo.Echo/Say"] {
        let response = piped.http1(&format!("OPTIONS {target}"), ANNOUNCED, b"").await;
        assert!(!response.contains("the orders") && *count.borrow() == 0, "{target}: {response}");
        assert_eq!(response.contains("access-control-allow-origin"), target.ends_with("/echo.Echo/Say"), "{response}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_listed_paths_of_a_public_service_bypass_the_layers() {
    let public = |text: &'static str| Router::new().fallback(async move |_: Extension<Context>| text);
    let with_public = |builder: ServerBuilder| {
        let builder = builder.grpc_layer(InterceptorLayer::new(intercept));
        builder.public_http(["/metrics", "/live"], public("metrics")).public_http(["/ready"], public("ready"))
    };
    for (builder, other_status) in [
        (with_token_layer().http(orders()), 403),
        (with_token_layer().grpc_routes(orders()), 403),
        (with_token_layer(), 404),
    ] {
        let piped = Piped::start(with_public(builder)).await;
        for (target, text) in [("/metrics", "metrics"), ("/live?verbose", "metrics"), ("/ready", "ready")] {
            assert_eq!(anonymous(&piped, "GET", target).await, (200, text.to_owned()));
        }
        for target in ["/orders", "/metrics/", "/metrics/../orders", "/metricsx", "//metrics", "/orders?/metrics"] {
            assert_eq!(anonymous(&piped, "GET", target).await, (other_status, String::new()), "{target}");
        }
        assert_eq!(say(piped.channel().await, "").await.unwrap_err().code(), tonic::Code::PermissionDenied);
    }
}

#[tokio::test(start_paused = true)]
async fn a_public_path_must_be_exact_and_unique() {
    for paths in [&["metrics"][..], &[""], &["/files/*"], &["/files/{name}"], &["/metrics?all"], &["/a", "/a"]] {
        let error = Server::builder().public_http(paths, orders()).in_memory().await.unwrap_err();
        assert!(error.to_string().contains("cannot be a public path"), "{paths:?}: {error}");
    }
}
