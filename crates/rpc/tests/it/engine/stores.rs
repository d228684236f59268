//! Replicas of a store on both RPC systems, for tests of balancing and retries. Each can have a defect, and records the calls that reach it.
use std::{
    convert::Infallible,
    future::pending,
    io,
    marker::PhantomData,
    net::SocketAddr,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::{Buf, BufMut};
use futures_util::{
    FutureExt, Stream, StreamExt, TryStreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use proconsul_rpc::{
    BoxError, CallError, CallOptions, Client, ClientBuilder, Denied, Incoming, Server, ServingStatus, Streaming,
    TypedError, internal::ServerExt,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use tonic::{
    Code, Status,
    body::Body,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};
use tower::filter::FilterLayer;

use super::{
    link::{Link, relay},
    world::{MS, SECOND, System, address},
};

/// Time that a healthy store needs for a look-up.
pub(crate) const LOOKUP_TIME: Duration = Duration::from_millis(20);
/// Time limit of a look-up.
pub(crate) const LOOKUP_TIMEOUT: Duration = SECOND;
/// Pause before each of the three messages of an upload or a stream.
const MESSAGE_PAUSE: Duration = Duration::from_secs(2);

/// What a call asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Ask {
    Hit,
    /// A key that no store has: `NOT_FOUND`, or the declared error.
    Miss,
    /// A look-up with a wrong password.
    Denial,
    Upload,
    Stream,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Defect {
    #[default]
    None,
    Hangs,
    /// Each call fails at once with this status, or with an untyped error. The number is a pushback in milliseconds.
    Fails(Code, Option<i32>),
    /// As a Go server with a header: gRPC's `UNAVAILABLE` follows in the trailers.
    FailsInTrailers,
    /// A look-up takes ten times as long.
    Lags,
    /// The store is empty, and says so at once.
    MissesAtOnce,
    /// A layer refuses each call for overload.
    Refuses,
    /// A layer rejects each call with this status and this pushback.
    Rejects(Code, Option<i32>),
    /// A layer rejects the first attempt of each call with this status.
    RejectsOnce(Code),
}

impl Defect {
    pub(crate) const UNAVAILABLE: Self = Self::Fails(Code::Unavailable, None);
}

/// How a call has ended for its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    Found,
    NotFound,
    Denied,
    TimedOut,
    Failed,
}

/// A call that has reached a store's layers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrival {
    pub(crate) call: usize,
    pub(crate) at: Instant,
}

#[derive(Default)]
pub(crate) struct Replica {
    pub(crate) defect: Mutex<Defect>,
    pub(crate) arrivals: Mutex<Vec<Arrival>>,
    pub(crate) link: watch::Sender<Link>,
    server: Mutex<Option<Server>>,
}

#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[error("no such key")]
pub(crate) struct NoSuchKey;

/// A handler's error is either declared or untyped, so the store has a method for each kind of result.
#[proconsul_rpc::service]
trait Store {
    async fn get(&self, ask: Ask) -> proconsul_rpc::Result<()>;
    #[rpc(typed_error)]
    async fn find(&self, ask: Ask) -> Result<(), NoSuchKey>;
    async fn put(&self, parts: Streaming<Ask>) -> proconsul_rpc::Result<()>;
    async fn list(&self) -> proconsul_rpc::Result<Streaming<u8>>;
}

impl Store for Replica {
    async fn get(&self, ask: Ask) -> proconsul_rpc::Result<()> {
        Ok(self.look_up(ask).await.map_err(|status| status.message().to_owned())?)
    }

    async fn find(&self, ask: Ask) -> Result<(), NoSuchKey> {
        match self.look_up(ask).await {
            Ok(()) => Ok(()),
            Err(status) if status.code() == Code::NotFound => Err(NoSuchKey),
            // A method with a declared error can only fail in another way by a panic, which this one does without a message.
            Err(_) => std::panic::resume_unwind(Box::new("no database")),
        }
    }

    async fn put(&self, parts: Streaming<Ask>) -> proconsul_rpc::Result<()> {
        self.get(Ask::Hit).await?;
        parts.try_for_each(async |_| Ok(())).await
    }

    async fn list(&self) -> proconsul_rpc::Result<Streaming<u8>> {
        let defect = *self.defect.lock();
        if defect == Defect::FailsInTrailers {
            return Ok(Streaming::new(stream::iter([Err("no database".into())])));
        }
        self.get(Ask::Hit).await?;
        Ok(Streaming::new(slowly(0).map(Ok)))
    }
}

/// Returns three copies of an item, each after a long pause.
fn slowly<T: Copy + Send + 'static>(item: T) -> impl Stream<Item = T> + Send + 'static {
    stream::repeat(item).take(3).then(|item| sleep(MESSAGE_PAUSE).map(move |()| item))
}

fn failure(code: Code, pushback: Option<i32>) -> Status {
    let mut status = Status::new(code, "no database");
    pushback.map(|millis| status.metadata_mut().insert("grpc-retry-pushback-ms", millis.into()));
    status
}

impl Replica {
    async fn look_up(&self, ask: Ask) -> Result<(), Status> {
        let defect = *self.defect.lock();
        match defect {
            Defect::None | Defect::Refuses | Defect::Rejects(..) | Defect::RejectsOnce(_) => sleep(LOOKUP_TIME).await,
            Defect::Lags => sleep(LOOKUP_TIME * 10).await,
            Defect::Hangs => pending().await,
            Defect::MissesAtOnce => return Err(Status::not_found("no such key")),
            Defect::FailsInTrailers => return Err(Status::unavailable("no database")),
            Defect::Fails(code, pushback) => return Err(failure(code, pushback)),
        }
        if ask == Ask::Miss { Err(Status::not_found("no such key")) } else { Ok(()) }
    }

    /// Handles each gRPC method. On the wire, a unary call is a stream of one message.
    async fn respond(&self, mut asks: tonic::Streaming<Ask>) -> Result<BoxStream<'static, Result<u8, Status>>, Status> {
        if *self.defect.lock() == Defect::FailsInTrailers {
            return Ok(stream::iter([Err(Status::unavailable("no database"))]).boxed());
        }
        let ask = asks.message().await?.unwrap();
        self.look_up(ask).await?;
        while asks.message().await?.is_some() {}
        if ask != Ask::Stream {
            return Ok(stream::iter([Ok(0)]).boxed());
        }
        // The headers of this stream come late, as those of a Go server come with the first message.
        sleep(MESSAGE_PAUSE).await;
        Ok(slowly(0).map(Ok).boxed())
    }

    fn admit(&self, call: Incoming) -> Result<Incoming, BoxError> {
        let Some(number) = call.context().metadata("call") else { return Ok(call) };
        let number = number.parse().unwrap();
        let is_first = || self.arrivals.lock().iter().filter(|arrival| arrival.call == number).count() == 1;
        self.arrivals.lock().push(Arrival { call: number, at: Instant::now() });
        match (call.context().token(), *self.defect.lock()) {
            (Some("wrong"), _) => Err(Denied::new("wrong password").into()),
            (_, Defect::Rejects(code, pushback)) => Err(failure(code, pushback).into()),
            (_, Defect::RejectsOnce(code)) if is_first() => Err(failure(code, None).into()),
            (_, Defect::Refuses) => Err(Status::resource_exhausted("overloaded").into()),
            _ => Ok(call),
        }
    }

    pub(crate) async fn start(self: &Arc<Self>) {
        let replica = Arc::clone(self);
        let builder = Server::builder()
            .service(StoreServer::from_arc(Arc::clone(self)))
            .grpc(GrpcStore(Arc::clone(self)))
            .layer(FilterLayer::new(move |call| replica.admit(call)));
        let server = builder.in_memory().await.unwrap();
        *self.server.lock() = Some(server);
    }

    pub(crate) fn kill(&self) {
        self.link.send_modify(|link| link.cuts += 1);
        *self.server.lock() = None;
    }

    pub(crate) async fn set_serving(&self, is_serving: bool) {
        let health = self.server.lock().as_ref().unwrap().health().clone();
        health
            .set_service_status("", if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing })
            .await;
    }
}

#[derive(Clone)]
struct GrpcStore(Arc<Replica>);

impl tonic::server::NamedService for GrpcStore {
    const NAME: &'static str = "test.Store";
}

impl tower::Service<http::Request<Body>> for GrpcStore {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let replica = Arc::clone(&self.0);
        let handler = tower::service_fn(move |request: tonic::Request<tonic::Streaming<Ask>>| {
            let replica = Arc::clone(&replica);
            async move { replica.respond(request.into_inner()).await.map(tonic::Response::new) }.boxed()
        });
        Box::pin(
            async move { Ok(tonic::server::Grpc::new(MessagePack(PhantomData)).streaming(handler, request).await) },
        )
    }
}

/// A codec that sends `S` and receives `R`.
struct MessagePack<S, R>(PhantomData<fn(S) -> R>);

impl<S: Serialize + Send + 'static, R: DeserializeOwned + Send + 'static> Codec for MessagePack<S, R> {
    type Encode = S;
    type Decode = R;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self(PhantomData)
    }

    fn decoder(&mut self) -> Self {
        Self(PhantomData)
    }
}

impl<S: Serialize, R> Encoder for MessagePack<S, R> {
    type Item = S;
    type Error = Status;

    fn encode(&mut self, item: S, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put_slice(&proconsul_msgpack::to_vec(&item).unwrap());
        Ok(())
    }
}

impl<S, R: DeserializeOwned> Decoder for MessagePack<S, R> {
    type Item = R;
    type Error = Status;

    fn decode(&mut self, input: &mut DecodeBuf<'_>) -> Result<Option<R>, Status> {
        Ok(Some(proconsul_msgpack::from_slice(&input.copy_to_bytes(input.remaining())).unwrap()))
    }
}

pub(crate) struct Stores(pub(crate) Vec<Arc<Replica>>);

impl Stores {
    pub(crate) async fn new(defects: &[Defect]) -> Self {
        proconsul_testkit::ensure_seeded();
        let replica = |defect: &Defect| Arc::new(Replica { defect: Mutex::new(*defect), ..Replica::default() });
        let stores = Self(defects.iter().map(replica).collect());
        for replica in &stores.0 {
            replica.start().await;
        }
        stores
    }

    /// Returns a builder that can reach the stores, but does not know them.
    pub(crate) fn connecting(&self) -> ClientBuilder {
        let replicas = self.0.clone();
        Client::builder().connect_with(move |address: SocketAddr, route| {
            let replica = &replicas[usize::from(address.port() - 1)];
            let stream = match &*replica.server.lock() {
                Some(server) => server.connect_in_memory(route),
                None => Err(io::ErrorKind::ConnectionRefused.into()),
            };
            std::future::ready(stream.map(|stream| relay(replica.link.subscribe(), stream)))
        })
    }

    pub(crate) fn builder(&self) -> ClientBuilder {
        self.connecting().discover(stream::iter([(0..self.0.len()).map(address).collect()]))
    }

    pub(crate) fn set(&self, number: usize, defect: Defect) {
        *self.0[number].defect.lock() = defect;
    }

    /// Returns the number of calls that have reached each store since the last count.
    pub(crate) fn take_counts(&self) -> Vec<usize> {
        self.0.iter().map(|replica| std::mem::take(&mut *replica.arrivals.lock()).len()).collect()
    }
}

/// A server's handlers hold its replica, which holds the server.
impl Drop for Stores {
    fn drop(&mut self) {
        self.0.iter().for_each(|replica| replica.kill());
    }
}

impl Ask {
    /// Makes the call with this number.
    pub(crate) async fn send(self, client: &Client, system: System, number: usize) -> Ending {
        let limit = if matches!(self, Self::Upload | Self::Stream) { MESSAGE_PAUSE * 5 } else { LOOKUP_TIMEOUT };
        self.send_within(limit, client, system, number).await
    }

    pub(crate) async fn send_within(self, limit: Duration, client: &Client, system: System, number: usize) -> Ending {
        let options = CallOptions::new().timeout(limit).metadata("call", number.to_string());
        let client = client.with_options(if self == Self::Denial { options.token("wrong") } else { options });
        let result = match system {
            System::NetRpc => Box::pin(self.send_by_netrpc(StoreClient::new(&client))).await,
            System::Grpc => Box::pin(self.send_by_grpc(&client)).await.map_err(CallError::from),
        };
        // A caller that makes its next call at the same instant would overtake the end of this call at its server.
        sleep(MS).await;
        match result {
            Ok(()) => Ending::Found,
            Err(error) if error.is_timeout() => Ending::TimedOut,
            Err(error) if error.to_string().contains("no such key") => Ending::NotFound,
            Err(error) if error.to_string().contains("wrong password") => Ending::Denied,
            Err(_) => Ending::Failed,
        }
    }

    async fn send_by_netrpc(self, store: StoreClient) -> Result<(), CallError> {
        match self {
            Self::Hit | Self::Denial => store.get(self).await,
            Self::Miss => store.find(self).await.map_err(|error| match error {
                TypedError::Call(error) => error,
                declared => CallError::Failed(declared.to_string()),
            }),
            Self::Upload => store.put(Streaming::new(slowly(self).map(Ok))).await,
            Self::Stream => store.list().await?.try_for_each(async |_| Ok(())).await,
        }
    }

    async fn send_by_grpc(self, client: &Client) -> Result<(), Status> {
        let (path, requests) = match self {
            Self::Upload => ("/test.Store/Put", slowly(self).boxed()),
            Self::Stream => ("/test.Store/List", stream::iter([self]).boxed()),
            Self::Miss => ("/test.Store/Find", stream::iter([self]).boxed()),
            Self::Hit | Self::Denial => ("/test.Store/Get", stream::iter([self]).boxed()),
        };
        let mut grpc = tonic::client::Grpc::new(client.channel());
        let codec = MessagePack::<Self, u8>(PhantomData);
        let mut replies =
            grpc.streaming(tonic::Request::new(requests), path.parse().unwrap(), codec).await?.into_inner();
        while replies.message().await?.is_some() {}
        Ok(())
    }
}

/// Makes `count` calls, `callers` at a time, and returns their endings in order. `ask` gets the number of each call.
pub(crate) async fn ask_many(
    client: &Client,
    system: System,
    count: usize,
    callers: usize,
    ask: impl Fn(usize) -> Ask,
) -> Vec<Ending> {
    let calls =
        stream::iter(0..count).map(|number| ask(number).send(client, system, number).map(move |it| (number, it)));
    let mut endings: Vec<_> = calls.buffer_unordered(callers).collect().await;
    endings.sort_by_key(|(number, _)| *number);
    endings.into_iter().map(|(_, ending)| ending).collect()
}
