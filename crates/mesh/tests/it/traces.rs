//! One trace from an HTTP/1 request through gRPC and net/rpc to a REST call.
use std::{
    convert::Infallible,
    sync::{Arc, Once},
    task::{self, Poll},
    time::Duration,
};

use axum::{Router, extract::Path, routing::get};
use futures_util::{FutureExt, TryStreamExt, future::BoxFuture, stream};
use hyper::{Request, Response, StatusCode};
use parking_lot::Mutex;
use proconsul_mesh::HttpClient;
use proconsul_rpc::{
    Client, Server, Streaming, TypedError,
    trace::{Context, Kind, Record, Sampler, Sink, Span, TraceParent, Tracer, Value},
};
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tonic::{Code, Status, body::Body, server::NamedService};
use tonic_prost::ProstCodec;

use crate::{
    datacenter::{Datacenter, response_head, until},
    service::{ANY_PORT, ProbeClient, server},
};

/// The ID of the span that begins each trace.
const ROOT_SPAN: u64 = 0xaa;

static SPANS: Mutex<Vec<Record>> = Mutex::new(Vec::new());

struct AllSpans;

impl Sink for AllSpans {
    fn record(&self, span: Record) {
        SPANS.lock().push(span);
    }
}

/// Returns the header of a sampled trace. The tracer belongs to the process, so each case needs a trace of its own.
fn trace(id: u128) -> TraceParent {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| assert!(Tracer::new(Sampler::ratio(0.0).parent_based(), 1000, AllSpans).install()));
    TraceParent::new(id, ROOT_SPAN, 1).unwrap()
}

/// Waits for a chain of so many client and server spans, each the parent of the next. Returns their kinds, names and statuses.
async fn chain(trace: TraceParent, length: usize) -> Vec<String> {
    let of_trace = || {
        Vec::from_iter(
            SPANS.lock().iter().filter(|it| it.id.trace_id == trace.trace_id && it.kind != Kind::Internal).cloned(),
        )
    };
    until("all spans have ended", async || of_trace().len() >= length).await;
    let (spans, mut parent, mut lines) = (of_trace(), ROOT_SPAN, Vec::new());
    while let Some(span) = spans.iter().find(|span| span.parent_id == parent) {
        let status = match span.attributes.iter().find(|(key, _)| key.ends_with(".response.status_code")) {
            Some((_, Value::Text(name))) => name.to_string(),
            Some((_, Value::Number(number))) => number.to_string(),
            _ => "-".to_owned(),
        };
        let has = |key| span.attributes.iter().any(|(own, _)| *own == key);
        assert!(
            has(if span.kind == Kind::Client { "server.address" } else { "client.address" }) || span.name == "test",
            "{span:?}"
        );
        assert!(!format!("{span:?}").contains("3f9a1c"), "{span:?}");
        let error = span.error_type.map(|class| format!(" error {class}")).unwrap_or_default();
        lines.push(format!("{:?} {}: {status}{error}", span.kind, span.name));
        parent = span.id.span_id;
    }
    assert_eq!(lines.len(), spans.len(), "{spans:#?}");
    lines
}

#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[error("no such item")]
struct NoSuchItem;

#[proconsul_rpc::service]
trait Stock {
    #[rpc(typed_error)]
    async fn count(&self, item: String) -> Result<(), NoSuchItem>;
}

impl Stock for HttpClient {
    async fn count(&self, item: String) -> Result<(), NoSuchItem> {
        let request = Request::get(format!("http://warehouse/items/{item}/3f9a1c")).body(String::new()).unwrap();
        match self.request(request).await.map(|response| response.status()) {
            Ok(StatusCode::OK) => Ok(()),
            Ok(StatusCode::NOT_FOUND) => Err(NoSuchItem),
            Ok(_) => panic!("on purpose"),
            Err(error) => unreachable!("{error}"),
        }
    }
}

/// A gRPC service that calls `Stock`.
#[derive(Clone)]
struct Orders(Arc<StockClient>);

impl NamedService for Orders {
    const NAME: &str = "test.Orders";
}

impl tower::Service<Request<Body>> for Orders {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut task::Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let stock = Arc::clone(&self.0);
        let handler = tower::service_fn(move |request: tonic::Request<String>| {
            let stock = Arc::clone(&stock);
            async move {
                match stock.count(request.into_inner()).await {
                    Ok(()) => Ok(tonic::Response::new(1)),
                    Err(TypedError::Call(error)) if error.is_timeout() => Err(Status::deadline_exceeded("")),
                    Err(TypedError::Call(_)) => panic!("on purpose"),
                    Err(_) => Err(Status::not_found("")),
                }
            }
            .boxed()
        });
        async { Ok(tonic::server::Grpc::new(ProstCodec::<u32, String>::default()).unary(handler, request).await) }
            .boxed()
    }
}

async fn order(orders: Client, item: String) -> StatusCode {
    let (path, codec) = ("/test.Orders/Place".parse().unwrap(), ProstCodec::<String, u32>::default());
    let result = tonic::client::Grpc::new(orders.channel()).unary(tonic::Request::new(item), path, codec).await;
    match result.map_err(|status| status.code()) {
        Ok(_) => StatusCode::OK,
        Err(Code::NotFound) => StatusCode::NOT_FOUND,
        Err(Code::DeadlineExceeded) => StatusCode::GATEWAY_TIMEOUT,
        Err(_) => panic!("on purpose"),
    }
}

async fn look_up(Path((item, _secret)): Path<(String, String)>) -> StatusCode {
    match &*item {
        "found" => StatusCode::OK,
        "missing" => StatusCode::NOT_FOUND,
        "slow" => std::future::pending().await,
        _ => panic!("on purpose"),
    }
}

#[tokio::test]
async fn a_trace_crosses_http_grpc_netrpc_and_a_rest_call() {
    let datacenter = Datacenter::start().await;
    datacenter.shop_to("warehouse", "allow").await;
    let warehouse = Server::builder().http(Router::new().route("/items/{item}/{secret}", get(look_up)));
    let _warehouse = datacenter.join("warehouse").await.register(warehouse).bind(ANY_PORT).await.unwrap();
    let rest = datacenter.join("shop").await.http_client();
    let warm_up = || Request::get("http://warehouse/items/found/x").body(String::new()).unwrap();
    until("the warehouse serves", async || rest.request(warm_up()).await.is_ok_and(|it| it.status() == 200)).await;

    let stock = Server::builder().service(StockServer::new(rest)).in_memory().await.unwrap();
    let to_stock = Client::builder().in_memory(&stock).timeout(Duration::from_secs(3)).build().await.unwrap();
    let orders = Server::builder().grpc(Orders(Arc::new(StockClient::new(&to_stock)))).in_memory().await.unwrap();
    let to_orders = orders.client().await.unwrap();
    let front = Router::new().route("/orders/{item}", get(move |Path(item)| order(to_orders, item)));
    let front = Server::builder().http(front).bind(ANY_PORT).await.unwrap();

    let names = [
        "Server GET /orders/{item}",
        "Client test.Orders/Place",
        "Server test.Orders/Place",
        "Client Stock.Count",
        "Server Stock.Count",
        "Client GET",
        "Server GET /items/{item}/{secret}",
    ];
    let (late, internal) = ("DEADLINE_EXCEEDED error DEADLINE_EXCEEDED", "INTERNAL error INTERNAL");
    let (miss, declared) = ("NOT_FOUND error NOT_FOUND", "FAILED_PRECONDITION error FAILED_PRECONDITION");
    let cases = [
        ("found", ["200", "OK", "OK", "OK", "OK", "200", "200"]),
        ("missing", ["404", miss, "NOT_FOUND", declared, "FAILED_PRECONDITION", "404 error 404", "404"]),
        ("slow", ["504 error 504", late, late, late, late, "- error cancelled", "-"]),
        ("panic", ["500 error 500", internal, internal, internal, internal, "500 error 500", "500 error 500"]),
    ];
    for (id, (item, statuses)) in (1..).zip(cases) {
        let header = String::from_utf8(trace(id).to_bytes().into()).unwrap();
        let head = format!("GET /orders/{item} HTTP/1.1\r\ntraceparent: {header}");
        response_head(TcpStream::connect(front.address()).await.unwrap(), &head).await.unwrap();
        let mut seen = chain(trace(id), names.len()).await;
        // A client cancels its call at the deadline, and that may reach the server before its own timer fires.
        if item == "slow" && seen[4] == "Server Stock.Count: CANCELLED" {
            seen[4] = format!("Server Stock.Count: {late}");
        }
        assert_eq!(seen, Vec::from_iter(names.iter().zip(statuses).map(|(name, status)| format!("{name}: {status}"))));
    }
}

#[tokio::test]
async fn the_spans_of_a_stream_have_the_status_of_its_end() {
    let server = server("a").in_memory().await.unwrap();
    let probe = ProbeClient::new(&server.client().await.unwrap());
    for (id, last, status) in [(11, Ok(2), "OK"), (12, Err("on purpose".into()), "INTERNAL error INTERNAL")] {
        let call = async {
            let (sent, wait) = tokio::sync::oneshot::channel::<()>();
            let numbers = futures_util::StreamExt::chain(stream::iter([Ok(1)]), wait.map(|_| last).into_stream());
            let mut echoed = probe.echo(Streaming::new(numbers)).await.unwrap();
            assert_eq!(echoed.try_next().await.unwrap(), Some(1));
            drop(sent);
            while let Ok(Some(_)) = echoed.try_next().await {}
        };
        Span::server(|| "test".into(), Some(Context::remote(trace(id), false))).instrument(call).await;
        let expected = [format!("Client Probe.Echo: {status}"), format!("Server Probe.Echo: {status}")];
        assert_eq!(chain(trace(id), 3).await[1..], expected);
    }
}
