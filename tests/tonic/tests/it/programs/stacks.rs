//! The pairings of clients and servers, each with its defaults, behind one interface.
use std::{
    any::Any,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::{FutureExt, Stream, StreamExt, TryStreamExt, future::BoxFuture, stream};
use proconsul_rpc::{BoxError, CallError, Client, Server, Streaming};
use tokio::{net::TcpListener, sync::oneshot};
use tonic::{
    Code, Request, Response, Status,
    body::Body,
    client::GrpcService,
    codegen::BoxStream,
    transport::{self, Endpoint, server::TcpIncoming},
};

use super::{
    handlers::{Error, Messages},
    plan::Kind,
};
use crate::fixture::{ANY_PORT, Echo, EchoClient, EchoServer, Text};

/// The text of [`Error::OfHandler`].
const PLANNED: &str = "as planned";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stack {
    Tonic,
    /// With tonic's client.
    OurServer,
    /// With tonic's server.
    OurClient,
    OurGrpc,
    ServiceTrait,
}

#[derive(Clone)]
pub(crate) enum Stub {
    Tonic(transport::Channel),
    Ours(proconsul_rpc::Channel),
    ServiceTrait(PlannedClient),
}

impl Stack {
    /// Returns true if the server is tonic's.
    pub(crate) fn has_tonics_server(self) -> bool {
        matches!(self, Self::Tonic | Self::OurClient)
    }

    /// Returns a client with a connection of its own, on the current runtime.
    pub(crate) async fn connect(self, address: &str) -> Stub {
        let ours = async |server: &str| Client::builder().servers([server]).build().await.unwrap();
        let url = format!("http://{address}");
        match self {
            Self::Tonic | Self::OurServer => Stub::Tonic(Endpoint::from_shared(url).unwrap().connect_lazy()),
            Self::OurClient | Self::OurGrpc => Stub::Ours(ours(&url).await.channel()),
            Self::ServiceTrait => Stub::ServiceTrait(PlannedClient::new(&ours(address).await)),
        }
    }

    /// Starts a server, which stops when its guard is dropped, and returns its address. tonic's server has no limit on memory.
    pub(crate) async fn serve(self, handlers: Handlers, memory_max: Option<usize>) -> (Box<dyn Any + Send>, String) {
        let builder =
            memory_max.into_iter().fold(Server::builder(), |builder, bytes| builder.request_memory_max(bytes));
        let builder = match self {
            Self::OurServer | Self::OurGrpc => builder.grpc(EchoServer::new(handlers)),
            Self::ServiceTrait => builder.service(PlannedServer::new(handlers)),
            Self::Tonic | Self::OurClient => {
                let listener = TcpListener::bind(ANY_PORT).await.unwrap();
                let address = listener.local_addr().unwrap().to_string();
                let (stop, stopped) = oneshot::channel::<()>();
                let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
                let router = transport::Server::builder().add_service(EchoServer::new(handlers));
                tokio::spawn(router.serve_with_incoming_shutdown(incoming, async { _ = stopped.await }));
                return (Box::new(stop), address);
            }
        };
        let server = builder.bind(ANY_PORT).await.unwrap();
        let address = server.address().to_string();
        (Box::new(server), address)
    }
}

impl Stub {
    /// Makes a call, and returns its replies once they have begun.
    pub(crate) async fn call(self, kind: Kind, requests: Vec<String>) -> Result<Messages, Error> {
        self.call_with(kind, stream::iter(requests)).await
    }

    /// As [`call`](Self::call), with requests that are made as they are sent.
    pub(crate) async fn call_with(
        self,
        kind: Kind,
        requests: impl Stream<Item = String> + Send + 'static,
    ) -> Result<Messages, Error> {
        let mut requests = requests.boxed();
        let client = match self {
            Self::Tonic(channel) => return call_grpc(channel, kind, GrpcRequests(requests)).await,
            Self::Ours(channel) => return call_grpc(channel, kind, GrpcRequests(requests)).await,
            Self::ServiceTrait(client) => client,
        };
        let many = |replies: Streaming<String, CallError>| replies.map_err(Error::from).boxed();
        Ok(match kind {
            Kind::Unary => one(client.say(requests.next().await.unwrap()).await?),
            Kind::Download => many(client.split(requests.next().await.unwrap()).await?),
            Kind::Upload => one(client.join(Streaming::new(requests.map(Ok))).await?),
            Kind::Chat => many(client.chat(Streaming::new(requests.map(Ok))).await?),
        })
    }
}

/// The compiler cannot prove that tonic's future is `Send` if the type of its requests has a lifetime.
struct GrpcRequests(stream::BoxStream<'static, String>);

impl Stream for GrpcRequests {
    type Item = Text;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Text>> {
        self.0.poll_next_unpin(cx).map(|next| next.map(|text| Text { text }))
    }
}

async fn call_grpc<C>(channel: C, kind: Kind, mut requests: GrpcRequests) -> Result<Messages, Error>
where
    C: GrpcService<Body, ResponseBody = Body, Error: Into<BoxError>>,
{
    let mut client = EchoClient::new(channel);
    Ok(match kind {
        Kind::Unary => one(client.say(requests.next().await.unwrap()).await?.into_inner().text),
        Kind::Download => texts(client.split(requests.next().await.unwrap()).await?.into_inner()),
        Kind::Upload => one(client.join(requests).await?.into_inner().text),
        Kind::Chat => texts(client.chat(requests).await?.into_inner()),
    })
}

pub(crate) fn one(text: String) -> Messages {
    stream::iter([Ok(text)]).boxed()
}

fn texts(messages: tonic::Streaming<Text>) -> Messages {
    messages.map_ok(|message| message.text).map_err(Error::from).boxed()
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        let text = status.to_string();
        match status.code() {
            Code::NotFound if status.message() == PLANNED => Self::OfHandler,
            // Only the source of tonic's status has the reason.
            Code::Unavailable if format!("{status:?}").contains("REFUSED_STREAM") => Self::NotRun,
            Code::Unavailable if matches!(status.into(), CallError::NotRun(_)) => Self::NotRun,
            _ => Self::Broken(text),
        }
    }
}

impl From<CallError> for Error {
    fn from(error: CallError) -> Self {
        let text = error.to_string();
        match error {
            _ if text == PLANNED => Self::OfHandler,
            CallError::NotRun(_) if text.contains("`request_memory_max`") => Self::NotRun,
            _ => Self::Broken(text),
        }
    }
}

impl Error {
    fn text(self) -> String {
        match self {
            Self::OfHandler => PLANNED.to_owned(),
            Self::NotRun => "a call of the handler was refused".to_owned(),
            Self::Broken(text) => text,
        }
    }
}

/// The handlers of both RPC systems.
#[derive(Clone)]
pub(crate) struct Handlers(Arc<dyn Fn(Messages) -> BoxFuture<'static, Result<Messages, Error>> + Send + Sync>);

impl Handlers {
    /// Makes `handle` the handler of every method.
    pub(crate) fn new<F: Future<Output = Result<Messages, Error>> + Send + 'static>(
        handle: impl Fn(Messages) -> F + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(move |requests| handle(requests).boxed()))
    }

    async fn replies(&self, requests: Messages) -> Result<Messages, String> {
        self.0(requests).await.map_err(Error::text)
    }

    async fn reply(&self, requests: Messages) -> Result<String, String> {
        self.replies(requests).await?.next().await.unwrap().map_err(Error::text)
    }

    async fn grpc_reply(&self, requests: Messages) -> Result<Response<Text>, Status> {
        self.reply(requests).await.map(|text| Response::new(Text { text })).map_err(Status::not_found)
    }

    async fn grpc_replies(&self, requests: Messages) -> Result<Response<BoxStream<Text>>, Status> {
        let replies = self.replies(requests).await.map_err(Status::not_found)?;
        Ok(Response::new(replies.map_ok(|text| Text { text }).map_err(|error| Status::not_found(error.text())).boxed()))
    }

    async fn items(&self, requests: Messages) -> proconsul_rpc::Result<Streaming<String>> {
        Ok(Streaming::new(self.replies(requests).await?.map_err(|error| error.text().into())))
    }
}

#[tonic::async_trait]
impl Echo for Handlers {
    type SplitStream = BoxStream<Text>;
    type ChatStream = BoxStream<Text>;

    async fn say(&self, request: Request<Text>) -> Result<Response<Text>, Status> {
        self.grpc_reply(one(request.into_inner().text)).await
    }

    async fn split(&self, request: Request<Text>) -> Result<Response<BoxStream<Text>>, Status> {
        self.grpc_replies(one(request.into_inner().text)).await
    }

    async fn join(&self, requests: Request<tonic::Streaming<Text>>) -> Result<Response<Text>, Status> {
        self.grpc_reply(texts(requests.into_inner())).await
    }

    async fn chat(&self, requests: Request<tonic::Streaming<Text>>) -> Result<Response<BoxStream<Text>>, Status> {
        self.grpc_replies(texts(requests.into_inner())).await
    }
}

#[proconsul_rpc::service]
pub(crate) trait Planned {
    async fn say(&self, request: String) -> proconsul_rpc::Result<String>;
    async fn split(&self, request: String) -> proconsul_rpc::Result<Streaming<String>>;
    async fn join(&self, requests: Streaming<String>) -> proconsul_rpc::Result<String>;
    async fn chat(&self, requests: Streaming<String>) -> proconsul_rpc::Result<Streaming<String>>;
}

impl Planned for Handlers {
    async fn say(&self, request: String) -> proconsul_rpc::Result<String> {
        Ok(self.reply(one(request)).await?)
    }

    async fn split(&self, request: String) -> proconsul_rpc::Result<Streaming<String>> {
        self.items(one(request)).await
    }

    async fn join(&self, requests: Streaming<String>) -> proconsul_rpc::Result<String> {
        Ok(self.reply(uploaded(requests)).await?)
    }

    async fn chat(&self, requests: Streaming<String>) -> proconsul_rpc::Result<Streaming<String>> {
        self.items(uploaded(requests)).await
    }
}

fn uploaded(requests: Streaming<String>) -> Messages {
    requests.map_err(|error| Error::Broken(error.to_string())).boxed()
}
