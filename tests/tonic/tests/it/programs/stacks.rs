//! The pairings of clients and servers, each with its defaults, behind one interface.
use std::{any::Any, sync::Arc};

use futures_util::{StreamExt, TryStreamExt, stream};
use proconsul_rpc::{BoxError, CallError, Client, Server, Streaming};
use tokio::{net::TcpListener, runtime::Handle, sync::oneshot};
use tonic::{
    Code, Request, Response, Status,
    body::Body,
    client::GrpcService,
    codegen::BoxStream,
    transport::{self, Endpoint, server::TcpIncoming},
};

use super::{
    handlers::{Error, Messages, World},
    plan::Kind,
};
use crate::fixture::{ANY_PORT, Echo, EchoClient, EchoServer, Text};

/// The text of [`Error::OfHandler`].
const PLANNED: &str = "as planned";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stack {
    Tonic,
    /// With tonic's client.
    OurServer,
    /// With tonic's server.
    OurClient,
    OurGrpc,
    ServiceTrait,
}

#[derive(Clone)]
pub(super) enum Stub {
    Tonic(transport::Channel),
    Ours(proconsul_rpc::Channel),
    ServiceTrait(PlannedClient),
}

impl Stack {
    /// Starts a server on the runtime of the handlers, and a client on the current runtime. The server stops when its guard is dropped.
    pub(super) async fn start(self, world: Arc<World>, handlers: &Handle) -> (Box<dyn Any + Send>, Stub) {
        let (server, address) = handlers.spawn(self.serve(Handlers(world))).await.unwrap();
        let ours = || Client::builder().servers([&address]).build();
        let stub = match self {
            Self::Tonic | Self::OurServer => {
                Stub::Tonic(Endpoint::from_shared(format!("http://{address}")).unwrap().connect_lazy())
            }
            Self::OurClient | Self::OurGrpc => {
                let builder = Client::builder().servers([format!("http://{address}")]);
                Stub::Ours(builder.build().await.unwrap().channel())
            }
            Self::ServiceTrait => Stub::ServiceTrait(PlannedClient::new(&ours().await.unwrap())),
        };
        (server, stub)
    }

    async fn serve(self, handlers: Handlers) -> (Box<dyn Any + Send>, String) {
        let builder = match self {
            Self::OurServer | Self::OurGrpc => Server::builder().grpc(EchoServer::new(handlers)),
            Self::ServiceTrait => Server::builder().service(PlannedServer::new(handlers)),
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
    pub(super) async fn call(self, kind: Kind, mut requests: Vec<String>) -> Result<Messages, Error> {
        let client = match self {
            Self::Tonic(channel) => return call_grpc(channel, kind, requests).await,
            Self::Ours(channel) => return call_grpc(channel, kind, requests).await,
            Self::ServiceTrait(client) => client,
        };
        let many = |replies: Streaming<String, CallError>| replies.map_err(Error::from).boxed();
        Ok(match kind {
            Kind::Unary => one(client.say(requests.remove(0)).await?),
            Kind::Download => many(client.split(requests.remove(0)).await?),
            Kind::Upload => one(client.join(Streaming::of(requests)).await?),
            Kind::Chat => many(client.chat(Streaming::of(requests)).await?),
        })
    }
}

async fn call_grpc<C>(channel: C, kind: Kind, requests: Vec<String>) -> Result<Messages, Error>
where
    C: GrpcService<Body, ResponseBody = Body, Error: Into<BoxError>>,
{
    let mut client = EchoClient::new(channel);
    let mut requests: Vec<_> = requests.into_iter().map(|text| Text { text }).collect();
    Ok(match kind {
        Kind::Unary => one(client.say(requests.remove(0)).await?.into_inner().text),
        Kind::Download => texts(client.split(requests.remove(0)).await?.into_inner()),
        Kind::Upload => one(client.join(stream::iter(requests)).await?.into_inner().text),
        Kind::Chat => texts(client.chat(stream::iter(requests)).await?.into_inner()),
    })
}

fn one(text: String) -> Messages {
    stream::iter([Ok(text)]).boxed()
}

fn texts(messages: tonic::Streaming<Text>) -> Messages {
    messages.map_ok(|message| message.text).map_err(Error::from).boxed()
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        let is_planned = status.code() == Code::NotFound && status.message() == PLANNED;
        if is_planned { Self::OfHandler } else { Self::Broken(status.to_string()) }
    }
}

impl From<CallError> for Error {
    fn from(error: CallError) -> Self {
        let text = error.to_string();
        if text == PLANNED { Self::OfHandler } else { Self::Broken(text) }
    }
}

impl Error {
    fn text(self) -> String {
        match self {
            Self::OfHandler => PLANNED.to_owned(),
            Self::Broken(text) => text,
        }
    }
}

/// The handlers of both RPC systems.
struct Handlers(Arc<World>);

impl Handlers {
    async fn replies(&self, requests: Messages) -> Result<Messages, String> {
        Arc::clone(&self.0).handle(requests).await.map_err(Error::text)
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
pub(super) trait Planned {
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
