//! Subscriptions over HTTP/2, with tonic's client.
mod bad_input; // requests and clients that do not behave
mod large; // changes over the limit of a message
mod private; // private topics

use std::{
    fmt,
    sync::Arc,
    task::{Context as TaskContext, Poll},
    time::Duration,
};

use http::uri::PathAndQuery;
use hyper::{body::Incoming, client::conn::http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use proconsul_layers::{RequestLimits, RequestRates};
use proconsul_proto::pbsubscribe::{NamedSubject, subscribe_request::Subject};
use proconsul_services::{AllowAll, Authorizers};
use proconsul_state::Entry;
use proconsul_structs::{catalog::RegisterRequest, service::NodeService};
use proconsul_types::GrpcListener;
use tokio::{task::AbortHandle, time::timeout};
use tonic::codegen::Service;

use super::*;
use crate::{Connection, INTERNAL_MESSAGE_BYTES_MAX, Reach, Surface, test_server};

/// Flow-control window of a subscription: HTTP/2's default. A client that does not read soon stops its server.
const WINDOW_BYTES: u32 = 65_535;

/// Server whose store tests write to. Its feed runs.
struct World {
    context: Arc<Context>,
    surface: Arc<Surface>,
    feed: AbortHandle,
    /// Flow-control window of connections.
    window: u32,
}

impl World {
    fn new() -> Self {
        Self::with(|_| Arc::new(AllowAll))
    }

    fn with(authorizers: impl FnOnce(&Context) -> Arc<dyn Authorizers>) -> Self {
        let context = Arc::unwrap_or_clone(test_server::context());
        let authorizers = authorizers(&context);
        let context = Arc::new(context.with_authorizers(authorizers));
        let limits = Arc::new(RequestLimits::new(RequestRates::default(), || true));
        let surface = Surface::new(GrpcListener::Internal, Arc::default(), limits);
        let feed = tokio::spawn(Arc::clone(&context.feed).run()).abort_handle();
        Self { surface: Arc::new(surface.with(Subscribe::new(&context, None))), context, feed, window: WINDOW_BYTES }
    }

    /// Applies an entry, and returns its index.
    fn apply(&self, entry: &Entry) -> u64 {
        let index = self.context.store.snapshot().index.max(10) + 1;
        self.context.store.apply(index, entry);
        index
    }

    async fn connect(&self) -> Client {
        let (here, there) = tokio::io::duplex(16 * 1024);
        let connection = Connection::new(([127, 0, 0, 1], 1).into(), Reach::All);
        tokio::spawn(connection.run(Arc::clone(&self.surface), there, || true));
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder.initial_stream_window_size(WINDOW_BYTES).initial_connection_window_size(self.window);
        let (sender, io) = builder.handshake(TokioIo::new(here)).await.expect("a connection");
        tokio::spawn(io);
        Client(sender)
    }
}

impl Drop for World {
    fn drop(&mut self) {
        self.feed.abort();
    }
}

/// HTTP/2 connection. It accepts messages up to grpc-go's default limit.
#[derive(Clone)]
struct Client(http2::SendRequest<Body>);

impl Service<Request<Body>> for Client {
    type Response = Response<Incoming>;
    type Error = hyper::Error;
    type Future = BoxFuture<Response<Incoming>, hyper::Error>;

    fn poll_ready(&mut self, cx: &mut TaskContext<'_>) -> Poll<Result<(), hyper::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Box::pin(self.0.send_request(request))
    }
}

impl Client {
    /// Subscribes. Events are decoded as `M`.
    async fn subscribe<M: prost::Message + Default + 'static>(
        &self,
        request: SubscribeRequest,
    ) -> Result<Streaming<M>, Status> {
        let origin = "http://server".parse().expect("a URI");
        let mut grpc = tonic::client::Grpc::with_origin(self.clone(), origin)
            .max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX);
        grpc.ready().await.expect("the connection is open");
        let path = PathAndQuery::from_static("/subscribe.StateChangeSubscription/Subscribe");
        let codec = ProstCodec::<SubscribeRequest, M>::default();
        Ok(grpc.server_streaming(tonic::Request::new(request), path, codec).await?.into_inner())
    }
}

/// Request for a subject by its name.
fn named(topic: i32, name: &str) -> SubscribeRequest {
    let subject = Subject::NamedSubject(NamedSubject { key: name.into(), ..NamedSubject::default() });
    SubscribeRequest { topic, subject: Some(subject), ..SubscribeRequest::default() }
}

/// Waits for the next message, which must come.
async fn next<M: fmt::Debug>(events: &mut Streaming<M>) -> Result<M, Status> {
    let message = timeout(Duration::from_secs(60), events.message()).await.expect("a message in time");
    message.map(|message| message.expect("it ends with a status"))
}

/// Registers an instance of the service `web`.
fn web(node: &str, id: &str, port: i64) -> Entry {
    let service = NodeService { id: id.into(), service: "web".into(), port, ..NodeService::default() };
    register(RegisterRequest { service: Some(service), ..of_node(node) })
}

fn of_node(node: &str) -> RegisterRequest {
    RegisterRequest { node: node.into(), address: "10.0.0.1".into(), ..RegisterRequest::default() }
}

fn register(request: RegisterRequest) -> Entry {
    Entry::Register(Box::new(request))
}
