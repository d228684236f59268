//! W3C Trace Context and Baggage across hops, and OpenTelemetry's conventions for spans. The tracer belongs to the process.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]
use std::sync::{Arc, Once};

use futures_util::{TryStreamExt, future::join_all, stream};
use parking_lot::Mutex;
use proconsul_proto_public::pbdns::{
    QueryRequest, QueryResponse,
    dns_service_client::DnsServiceClient,
    dns_service_server::{DnsService, DnsServiceServer},
};
use proconsul_router::{
    Destination, Directory, Order, Outgoing, Policy, Router, RouterOptions, ServerMeta, TcpConnect,
    grpc::{GrpcChannel, GrpcOptions},
};
use proconsul_rpc::{
    CallOptions, Client, Context, GrpcServerSettings, Result, Server, ServerBuilder, Streaming,
    trace::{self, Kind, Record, Sampler, Sink, Span, TraceParent, Tracer, Value},
};
use proconsul_testkit::until;
use tonic::{Request, Response, Status};

const ANY_PORT: &str = "127.0.0.1:0";
const TRACES_PER_SECOND: u32 = 100;

static SPANS: Mutex<Vec<Record>> = Mutex::new(Vec::new());

struct AllSpans;

impl Sink for AllSpans {
    fn record(&self, span: Record) {
        SPANS.lock().push(span);
    }
}

/// Traces that begin in this process have a limit of their own, which no test reaches.
fn install_tracer() {
    static INSTALL: Once = Once::new();
    let tracer = || Tracer::new(Sampler::ratio(1.0).parent_based(), TRACES_PER_SECOND, AllSpans);
    INSTALL.call_once(|| assert!(tracer().install()));
}

/// Begins a recorded trace, and returns its span and its ID.
fn new_trace() -> (Span, u128) {
    install_tracer();
    let span = Span::server(|| "test".into(), None);
    assert!(span.is_recording());
    let id = span.context().unwrap().parent().trace_id;
    (span, id)
}

fn attribute(span: &Record, key: &str) -> Option<String> {
    let mut values = span.attributes.iter().filter(|(own, _)| *own == key).map(|(_, value)| match value {
        Value::Text(text) => text.to_string(),
        Value::Number(number) => number.to_string(),
        other => unreachable!("{other:?}"),
    });
    values.next().inspect(|_| assert_eq!(values.next(), None, "{key} is repeated"))
}

#[derive(Clone, Copy, Debug)]
enum System {
    Grpc,
    NetRpc,
    NetRpcStream,
}

const SYSTEMS: [System; 3] = [System::Grpc, System::NetRpc, System::NetRpcStream];

#[proconsul_rpc::service]
trait Headers {
    async fn get(&self, context: &Context, key: String) -> Result<String>;
    async fn stream(&self, context: &Context, key: String) -> Result<Streaming<String>>;
}

/// Returns the header `key` that reaches the last server of a chain.
async fn ask(client: &Client, system: System, key: &str) -> Result<String> {
    let headers = HeadersClient::new(client);
    Ok(match system {
        System::Grpc => text_of(DnsServiceClient::new(client.channel()).query(query(key)).await?),
        System::NetRpc => headers.get(key.into()).await?,
        System::NetRpcStream => headers.stream(key.into()).await?.try_next().await?.unwrap(),
    })
}

fn query(key: &str) -> QueryRequest {
    QueryRequest { msg: key.as_bytes().to_vec().into(), ..QueryRequest::default() }
}

fn text_of(response: Response<QueryResponse>) -> String {
    String::from_utf8(response.into_inner().msg.to_vec()).unwrap()
}

/// A server of both systems, which asks the next server if it has one.
struct Hop(Option<(Client, System)>);

impl Hop {
    fn builder(next: Option<(Client, System)>) -> ServerBuilder {
        install_tracer();
        let hop = Arc::new(Self(next));
        Server::builder().service(HeadersServer::from_arc(Arc::clone(&hop))).grpc(DnsServiceServer::from_arc(hop))
    }
}

impl Headers for Hop {
    async fn get(&self, context: &Context, key: String) -> Result<String> {
        Ok(match &self.0 {
            Some((next, system)) => Box::pin(ask(next, *system, &key)).await?,
            None if key == "sampled" => trace::Context::current().unwrap().parent().is_sampled.to_string(),
            None => context.metadata(&key).unwrap_or_default().to_owned(),
        })
    }

    async fn stream(&self, context: &Context, key: String) -> Result<Streaming<String>> {
        Ok(Streaming::new(stream::iter([self.get(context, key).await])))
    }
}

#[tonic::async_trait]
impl DnsService for Hop {
    async fn query(&self, request: Request<QueryRequest>) -> Result<Response<QueryResponse>, Status> {
        let key = String::from_utf8(request.get_ref().msg.to_vec()).unwrap();
        let value = self.get(request.extensions().get().unwrap(), key).await.map_err(Status::from_error)?;
        Ok(Response::new(QueryResponse { msg: value.into_bytes().into() }))
    }
}

/// Starts `last`, and a relay that calls it by `system`. Returns a client of the relay.
async fn relay(last: ServerBuilder, system: System, options: CallOptions) -> (Client, [Server; 2]) {
    let last = last.in_memory().await.unwrap();
    let next = last.client().await.unwrap().with_options(options);
    let relay = Hop::builder(Some((next, system))).in_memory().await.unwrap();
    (relay.client().await.unwrap(), [relay, last])
}

/// Returns the span of a caller in another process, whose trace is sampled.
fn sampled_caller(trace_id: u128) -> Span {
    Span::carrying(trace::Context::remote(TraceParent::new(trace_id, 0xaa, 1).unwrap(), false))
}

#[tokio::test]
async fn a_busy_server_passes_the_sampled_flag_on_and_records_within_its_limit() {
    const CALLS: usize = 600;
    for (trace_id, system) in (1..).zip([System::Grpc, System::NetRpc]) {
        let (client, _servers) = relay(Hop::builder(None), system, CallOptions::new()).await;
        let began = std::time::Instant::now();
        let flags = sampled_caller(trace_id).instrument(join_all((0..CALLS).map(|_| ask(&client, system, "sampled"))));
        let unsampled = flags.await.into_iter().filter(|flag| flag.as_ref().unwrap() != "true").count();
        assert_eq!(unsampled, 0, "{system:?}");
        let recorded = SPANS.lock().iter().filter(|it| it.id.trace_id == trace_id && it.kind == Kind::Server).count();
        assert!(recorded as f64 <= f64::from(TRACES_PER_SECOND) * (1.0 + began.elapsed().as_secs_f64()), "{recorded}");
    }
}

#[tokio::test]
async fn every_call_of_a_handler_stays_sampled_below_a_recorded_span() {
    let server = Hop::builder(None).in_memory().await.unwrap();
    let (client, (span, trace_id)) = (server.client().await.unwrap(), new_trace());
    let handler = async {
        let mut parents = Vec::new();
        for _ in 0..2 * trace::SPANS_PER_CALL_MAX {
            parents.push(ask(&client, System::Grpc, "traceparent").await.unwrap());
        }
        parents
    };
    let parents = span.instrument(handler).await;
    let spans = SPANS.lock();
    for parent in parents.iter().map(|text| TraceParent::parse(text.as_bytes()).unwrap()) {
        assert!(parent.is_sampled && spans.iter().any(|span| span.id == parent), "{parent}");
    }
    let clients = spans.iter().filter(|it| it.id.trace_id == trace_id && it.kind == Kind::Client).count();
    assert!(clients <= trace::SPANS_PER_CALL_MAX as usize);
}

/// Asks for the baggage at the end of a chain, in a call that has this baggage.
async fn baggage_at_the_end(client: &Client, system: System, baggage: &str) -> String {
    let client = client.with_options(CallOptions::new().metadata("baggage", baggage));
    sampled_caller(9).instrument(ask(&client, system, "baggage")).await.unwrap()
}

#[tokio::test]
async fn baggage_reaches_the_next_service_unless_the_user_sets_other_baggage() {
    const BAGGAGE: &str = "tenant=7,user=Am%C3%A9lie;ttl=3";
    for (first, second) in SYSTEMS.into_iter().flat_map(|first| SYSTEMS.map(|second| (first, second))) {
        for (options, expected) in
            [(CallOptions::new(), BAGGAGE), (CallOptions::new().metadata("Baggage", "own=1"), "own=1")]
        {
            let (client, _servers) = relay(Hop::builder(None), second, options).await;
            assert_eq!(baggage_at_the_end(&client, first, BAGGAGE).await, expected, "{first:?} {second:?}");
        }
    }
}

#[tokio::test]
async fn baggage_beyond_a_servers_limit_is_left_out_and_fails_no_call() {
    let large = format!("a={}", "x".repeat(5000));
    let narrow = || Hop::builder(None).grpc_settings(GrpcServerSettings::default().max_header_list_size(4096));
    // These leave 3 KiB of a net/rpc header.
    let crowded = CallOptions::new().token("t".repeat(8000)).metadata("note", "n".repeat(5000));
    for (system, last, options) in [
        (System::Grpc, narrow(), CallOptions::new()),
        (System::NetRpc, Hop::builder(None), crowded.clone()),
        (System::NetRpcStream, Hop::builder(None), crowded),
    ] {
        let (client, _servers) = relay(last, system, options).await;
        assert_eq!(baggage_at_the_end(&client, System::Grpc, &large).await, "", "{system:?}");
        assert_eq!(baggage_at_the_end(&client, System::Grpc, "a=1").await, "a=1", "{system:?}");
    }
    // The user's own baggage is metadata like any other.
    let server = narrow().in_memory().await.unwrap();
    let client = server.client().await.unwrap().with_options(CallOptions::new().metadata("baggage", large));
    let error = sampled_caller(9).instrument(ask(&client, System::Grpc, "baggage")).await.unwrap_err();
    assert!(error.to_string().contains("max_header_list_size"), "{error}");
}

#[tokio::test]
async fn only_the_clients_of_a_users_service_send_baggage() {
    let server = Hop::builder(None).bind(ANY_PORT).await.unwrap();
    let caller = trace::Context::remote(TraceParent::new(9, 1, 1).unwrap(), false).with_baggage(["tenant=7"]);
    assert!(!format!("{caller:?}").contains("tenant"));
    for (policy, expected) in [(Policy::SERVICE, "tenant=7"), (Policy::CONSUL, "")] {
        let directory = Directory::new("dc1", "", Order::Balanced, 1);
        let router = Router::with_policy(directory, TcpConnect::new("dc1", None), RouterOptions::default(), policy);
        router.set_servers("dc1", vec![ServerMeta::at("dc1", "a", server.address())]);
        let body = proconsul_msgpack::to_vec("baggage").unwrap();
        let call = Outgoing { method: "Headers.Get", body: &body, ..Outgoing::default() };
        let reply = Span::carrying(caller.clone()).instrument(router.call(Destination::Datacenter("dc1"), call)).await;
        assert_eq!(proconsul_msgpack::from_slice::<String>(&reply.unwrap()).unwrap(), expected);
    }
    let transport = proconsul_router::Transport::Plain;
    let mut consul =
        DnsServiceClient::new(GrpcChannel::new(server.address().to_string(), transport, GrpcOptions::default()));
    for (key, is_sent) in [("traceparent", true), ("baggage", false)] {
        let response = Span::carrying(caller.clone()).instrument(consul.query(query(key))).await.unwrap();
        assert_eq!(!text_of(response).is_empty(), is_sent, "{key}");
    }
}

#[tokio::test]
async fn a_clients_span_names_its_target_and_the_address_that_it_has_called() {
    let server = Hop::builder(None).bind(ANY_PORT).await.unwrap();
    let (address, port) = (server.address(), server.address().port().to_string());
    let to = |target: String| Client::builder().servers([target]);
    let by_name = |target: &str| to(target.into()).connect_with_name(move |_| tokio::net::TcpStream::connect(address));
    let mut cases = vec![
        (to(format!("localhost:{port}")), [Some("localhost"), Some(&*port), Some("127.0.0.1")]),
        (to(format!("http://{address}/")), [Some("127.0.0.1"), Some(&*port), Some("127.0.0.1")]),
        (by_name("stock.test:7000"), [Some("stock.test"), Some("7000"), None]),
        (by_name("http://stock.test"), [Some("stock.test"), Some("80"), None]),
        (Client::builder().in_memory(&server), [Some("in-memory server 1"), None, None]),
    ];
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a.sock").display().to_string();
    let mut _on_socket = None;
    if cfg!(unix) {
        _on_socket = Some(Hop::builder(None).bind(format!("unix://{path}")).await.unwrap());
        cases.push((to(format!("unix://{path}")), [Some(&*path), None, None]));
    }
    for (builder, expected) in cases {
        let client = builder.build().await.unwrap();
        for system in [System::Grpc, System::NetRpc] {
            let (span, trace_id) = new_trace();
            span.instrument(ask(&client, system, "")).await.unwrap();
            let is_ours =
                |it: &&Record| it.id.trace_id == trace_id && it.kind == Kind::Client && it.error_type.is_none();
            let span = until("the span has ended", async || SPANS.lock().iter().find(is_ours).cloned()).await;
            let found = ["server.address", "server.port", "network.peer.address"].map(|key| attribute(&span, key));
            assert_eq!(found.each_ref().map(Option::as_deref), expected, "{system:?}");
        }
    }
}

#[tokio::test]
async fn an_unknown_method_does_not_name_a_servers_span() {
    let server = Hop::builder(None).in_memory().await.unwrap();
    let mut channel = server.client().await.unwrap().channel();
    for method in ["hashicorp.consul.dns.DNSService/MadeUp", "made.Up/Service"] {
        let request = http::Request::post(format!("/{method}")).header("content-type", "application/grpc");
        let request = request.body(tonic::body::Body::empty()).unwrap();
        let status = tower::Service::call(&mut channel, request).await.unwrap_err();
        assert_eq!(status.code(), tonic::Code::Unimplemented);
    }
    let is_ours = |span: &&Record| format!("{span:?}").contains("DNSService/MadeUp");
    let span = until("the span has ended", async || SPANS.lock().iter().find(is_ours).cloned()).await;
    assert_eq!((&*span.name, attribute(&span, "rpc.method").as_deref()), ("_OTHER", Some("_OTHER")));
    assert_eq!(attribute(&span, "rpc.method_original").unwrap(), "hashicorp.consul.dns.DNSService/MadeUp");
    assert!(!SPANS.lock().iter().any(|span| span.name.contains("made.Up")));
}
