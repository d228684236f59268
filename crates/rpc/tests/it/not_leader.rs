//! Which errors of a handler or a layer refuse a call as "not the leader", and what clients of other libraries get.
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use proconsul_proto_public::pbdns::{
    QueryRequest, QueryResponse,
    dns_service_server::{DnsService, DnsServiceServer},
};
use proconsul_rpc::{
    CallError, Client, Incoming, NotLeader, Result, Schema, Server, ServerBuilder, Streaming, TypedError,
    internal::ServerExt,
};
use serde::{Deserialize, Serialize};
use tonic::{Request, Response, Status};
use tower::filter::FilterLayer;

use crate::fixture::{LaboratoryClient, Node, assert_not_run, query};

const TEXT: &str = "the server is not the leader";

#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
enum StoreError {
    #[error(transparent)]
    #[serde(skip)]
    Transparent(#[from] NotLeader),
    #[error("ask another server")]
    #[serde(skip)]
    Sourced(#[source] NotLeader),
    #[error("the first half is written")]
    #[serde(skip)]
    Partial(#[source] Box<StoreError>),
    #[error("{0}")]
    Other(String),
}

type StoreResult<T> = Result<T, StoreError>;

#[proconsul_rpc::service(typed_error)]
trait Store {
    async fn typed(&self, variant: u8) -> Result<(), StoreError>;
    async fn aliased(&self) -> StoreResult<()>;
    async fn late_item(&self) -> Result<Streaming<u8, StoreError>, StoreError>;
    async fn late_reply(&self, items: Streaming<u8>) -> Result<(), StoreError>;
    #[rpc(typed_error = false)]
    async fn plain(&self) -> Result<()>;
}

/// Refuses every call, or forwards it to a backend that does.
#[derive(Default)]
struct Follower {
    backend: Option<Client>,
    calls: AtomicUsize,
}

impl Store for Follower {
    async fn typed(&self, variant: u8) -> Result<(), StoreError> {
        Err(match variant {
            0 => NotLeader.into(),
            1 => StoreError::Sourced(NotLeader),
            2 => StoreError::Partial(Box::new(StoreError::Sourced(NotLeader))),
            _ => StoreError::Other(TEXT.to_owned()),
        })
    }

    async fn aliased(&self) -> StoreResult<()> {
        Err(NotLeader.into())
    }

    async fn late_item(&self) -> Result<Streaming<u8, StoreError>, StoreError> {
        Ok(Streaming::new(futures_util::stream::iter([Err(NotLeader.into())])))
    }

    async fn late_reply(&self, mut items: Streaming<u8>) -> Result<(), StoreError> {
        items.message().await.unwrap();
        Err(NotLeader.into())
    }

    async fn plain(&self) -> Result<()> {
        self.calls.fetch_add(1, SeqCst);
        Ok(StoreClient::new(self.backend.as_ref().ok_or(NotLeader)?).plain().await?)
    }
}

#[tonic::async_trait]
impl DnsService for Follower {
    async fn query(&self, _: Request<QueryRequest>) -> Result<Response<QueryResponse>, Status> {
        self.calls.fetch_add(1, SeqCst);
        let wrapped = || Status::from_error(Box::new(StoreError::Sourced(NotLeader)));
        query::<()>(self.backend.as_ref().ok_or_else(wrapped)?.channel(), "name").await?;
        Ok(Response::new(QueryResponse::default()))
    }
}

fn builder(follower: &Arc<Follower>) -> ServerBuilder {
    let store = StoreServer::from_arc(Arc::clone(follower));
    Server::builder().service(store).grpc(DnsServiceServer::from_arc(Arc::clone(follower)))
}

async fn start(builder: ServerBuilder, hold: Duration) -> (Server, Client) {
    let server = builder.in_memory().await.unwrap();
    let client = Client::builder().in_memory(&server).hold(hold).build().await.unwrap();
    (server, client)
}

#[tokio::test(start_paused = true)]
async fn a_typed_error_refuses_a_call_only_if_it_wraps_not_leader_directly() {
    let (_server, client) = start(builder(&Arc::default()), Duration::ZERO).await;
    let store = StoreClient::new(&client);
    for result in [store.typed(0).await, store.typed(1).await, store.aliased().await] {
        let Err(TypedError::Call(error)) = result else { panic!("{result:?}") };
        assert_not_run(Err::<(), _>(error), TEXT);
    }
    assert!(matches!(store.typed(2).await, Err(TypedError::Call(CallError::Failed(_)))));
    assert!(matches!(store.typed(3).await, Err(TypedError::Declared(StoreError::Other(_)))));
    let schema = Schema::of::<StoreClient>().to_string();
    assert!(schema.contains("Other") && !schema.contains("Transparent"), "{schema}");
}

#[tokio::test(start_paused = true)]
async fn after_a_stream_has_begun_it_is_an_ordinary_failure() {
    let (_server, client) = start(builder(&Arc::default()), Duration::from_secs(7)).await;
    let store = StoreClient::new(&client);
    let of_item = store.late_item().await.unwrap().message().await.unwrap_err();
    for error in [of_item, store.late_reply(Streaming::of([1])).await.unwrap_err()] {
        assert!(matches!(&error, TypedError::Call(CallError::Failed(text)) if text == TEXT), "{error:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_refusal_of_a_backend_is_an_ordinary_failure_of_the_handler_that_returns_it() {
    let (_backend, backend) = start(builder(&Arc::default()), Duration::ZERO).await;
    let gateway = Arc::new(Follower { backend: Some(backend), ..Follower::default() });
    let (_server, client) = start(builder(&gateway), Duration::from_secs(7)).await;
    let of_grpc = query::<()>(client.channel(), "name").await.unwrap_err().into();
    for error in [StoreClient::new(&client).plain().await.unwrap_err(), of_grpc] {
        assert!(matches!(&error, CallError::Failed(text) if text.contains(TEXT)), "{error:?}");
    }
    assert_eq!(gateway.calls.load(SeqCst), 2);
}

#[tokio::test(start_paused = true)]
async fn a_layer_can_refuse_calls_until_its_server_leads() {
    let refusals = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&refusals);
    let admit = move |call: Incoming| if counted.fetch_add(1, SeqCst) % 6 < 5 { Err(NotLeader) } else { Ok(call) };
    let builder = Node::new("alpha").builder().layer(FilterLayer::new(admit));
    let (_server, client) = start(builder, Duration::from_secs(7)).await;
    assert_eq!(LaboratoryClient::new(&client).sleep(Duration::ZERO).await.unwrap(), "alpha");
    assert_eq!(query::<String>(client.channel(), "name").await.unwrap(), "alpha");
    assert_eq!(refusals.load(SeqCst), 12);
}

#[tokio::test]
async fn other_clients_get_unavailable_or_an_error_text() {
    let server = builder(&Arc::default()).in_memory().await.unwrap();
    let io = server.connect_in_memory(proconsul_rpc::Route::InternalGrpc).unwrap();
    let (mut sender, connection) = h2::client::handshake(io).await.unwrap();
    tokio::spawn(connection);
    let request = http::Request::post("http://server/hashicorp.consul.dns.DNSService/Query");
    let request = request.header("content-type", "application/grpc").body(()).unwrap();
    let (response, mut body) = sender.send_request(request, false).unwrap();
    body.send_data(vec![0; 5].into(), true).unwrap();
    let response = response.await.unwrap();
    let status = Status::from_header_map(response.headers()).unwrap();
    assert_eq!((status.code(), status.message()), (tonic::Code::Unavailable, TEXT));
    assert!(!response.headers().contains_key("proconsul-not-run"));

    // A client with Consul's rules reads the header as Go's net/rpc does.
    let server = builder(&Arc::default()).bind(crate::fixture::ANY_PORT).await.unwrap();
    let client = proconsul_router::Client::builder().servers([server.address()]).build().unwrap();
    let error = client.write::<()>("Store.Plain", &()).await.unwrap_err();
    assert!(!error.may_have_run() && error.to_string().contains(&format!("rpc: refused: {TEXT}")), "{error}");
}
