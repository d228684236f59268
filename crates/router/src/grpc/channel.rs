//! Channel to one server, which dials again when its connection is lost.
use std::{
    fmt,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::future::BoxFuture;
use http::{Request, Response, uri::Authority};
use hyper::{
    body::Incoming,
    client::conn::http2::{self, SendRequest},
};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use proconsul_mux::Route;
use tokio::{
    sync::{Mutex, OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout},
};
use tonic::{Status, body::Body};
use tower_service::Service;

use super::{
    answer::{self, AnswerBody},
    attempts::{self, Lost, Server, Target},
    overload::Overload,
    replay::Attempt,
};
use crate::{Backoff, DIAL_TIMEOUT, Dialler, ErrorChain};

/// Silence of a server with calls in progress after which it is pinged; as in Consul's agents. Servers refuse more than one ping in 15 s.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
/// Wait for the answer to a ping; as in Consul's agents.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of calls of a channel that are in progress at once; others wait. A stream counts for as long as it lasts.
pub const CALLS_MAX: usize = 4096;
/// Pauses between attempts to connect. Calls in between fail at once with the last attempt's error.
pub const REDIAL: Backoff = Backoff { first: Duration::from_secs(1), most: Duration::from_secs(120) };

/// Size of the largest headers or trailers of a response. A status may repeat its request, and h2 closes the whole connection, with the
/// calls of others, at a few times this size.
const HEADER_LIST_BYTES_MAX: u32 = 1 << 20;

/// Settings of a channel.
#[derive(Clone, Debug)]
pub struct GrpcOptions {
    /// Time limit for connecting, its TLS handshake included.
    pub dial_timeout: Duration,
    /// See [`REDIAL`].
    pub redial: Backoff,
    /// Retries calls as Consul's agents do, with [`ATTEMPTS_MAX`](super::ATTEMPTS_MAX) attempts at most: every method after
    /// `RESOURCE_EXHAUSTED`, and methods that only read after other failures, too.
    pub retries: bool,
    /// See [`CALLS_MAX`]; at least one.
    pub calls_max: usize,
    /// Source of random numbers for the jitter of pauses; tests replace it.
    pub random: fn() -> u64,
}

impl Default for GrpcOptions {
    fn default() -> Self {
        Self {
            dial_timeout: DIAL_TIMEOUT,
            redial: REDIAL,
            retries: true,
            calls_max: CALLS_MAX,
            random: || fastrand::u64(..),
        }
    }
}

/// A channel to one server, for generated clients: `ResourceServiceClient::new(channel)`. Clones are the same channel:
/// one connection, made at the first call, and again when it is lost.
///
/// `Transport` leads to gRPC on the server port (byte 8, or `consul/rpc-grpc`), [`AnyServer`](super::AnyServer) to any server of a router,
/// and `GrpcPort` of `proconsul-client` to a gRPC port. Errors are a [`Status`]; a server that cannot be reached is `UNAVAILABLE`.
#[derive(Clone)]
pub struct GrpcChannel(Arc<Inner>);

struct Inner {
    server: Arc<str>,
    authority: Authority,
    dialler: Box<dyn Dialler>,
    options: GrpcOptions,
    permits: Arc<Semaphore>,
    /// Locked while a connection is made, so that all callers which wait share it.
    state: Mutex<ConnectionState>,
}

#[derive(Default)]
struct ConnectionState {
    sender: Option<SendRequest<Attempt>>,
    failures: u32,
    /// Time until which no other attempt to connect is made, and the error of the last one.
    failed: Option<(Instant, Status)>,
}

impl GrpcChannel {
    /// A channel to `server` (`host:port`). Nothing is connected yet.
    pub fn new(server: impl Into<Arc<str>>, dialler: impl Dialler, options: GrpcOptions) -> Self {
        let server = server.into();
        // A name that is no authority is no address, either: dialling reports it.
        let authority = server.parse().unwrap_or_else(|_| Authority::from_static("server"));
        let permits = Arc::new(Semaphore::new(options.calls_max.clamp(1, Semaphore::MAX_PERMITS)));
        let dialler = Box::new(dialler);
        Self(Arc::new(Inner { server, authority, dialler, options, permits, state: Mutex::default() }))
    }

    /// The server.
    pub fn server(&self) -> &Arc<str> {
        &self.0.server
    }

    /// Connects, unless it is connected.
    ///
    /// # Errors
    /// `UNAVAILABLE`, with the step that failed.
    pub async fn connect(&self) -> Result<(), Status> {
        self.0.sender().await.map(drop)
    }

    pub(super) fn authority(&self) -> &Authority {
        &self.0.authority
    }

    /// Waits for a permit, which the call must hold while it is in progress.
    pub(super) async fn permit(&self) -> Result<OwnedSemaphorePermit, Status> {
        let closed = |_| Status::unavailable("the channel is closed");
        Arc::clone(&self.0.permits).acquire_owned().await.map_err(closed)
    }

    /// Sends one attempt of a call, and returns the head of the answer.
    pub(super) async fn send(&self, request: Request<Attempt>) -> Result<Response<Incoming>, Lost> {
        // A failure to connect is not retried at once.
        let mut sender = self.0.sender().await.map_err(Lost::Sent)?;
        sender.try_send_request(request).await.map_err(|mut refused| {
            let unseen = refused.take_message().is_some() || answer::is_unseen(refused.error());
            let status = answer::status(refused.error());
            if unseen { Lost::Unseen(status) } else { Lost::Sent(status) }
        })
    }
}

impl Inner {
    /// Returns the open connection, or a new one.
    async fn sender(&self) -> Result<SendRequest<Attempt>, Status> {
        let mut state = self.state.lock().await;
        if let Some(sender) = state.sender.as_ref().filter(|sender| !sender.is_closed()) {
            return Ok(sender.clone());
        }
        state.sender = None;
        if let Some((until, status)) = &state.failed
            && Instant::now() < *until
        {
            return Err(status.clone());
        }
        match self.dial().await {
            Ok(sender) => {
                *state = ConnectionState { sender: Some(sender.clone()), ..ConnectionState::default() };
                Ok(sender)
            }
            Err(status) => {
                state.failures = state.failures.saturating_add(1);
                let pause = self.options.redial.pause(state.failures, (self.options.random)());
                state.failed = Some((Instant::now() + pause, status.clone()));
                Err(status)
            }
        }
    }

    async fn dial(&self) -> Result<SendRequest<Attempt>, Status> {
        let limit = self.options.dial_timeout;
        let connects = async {
            let dialled = self.dialler.dial(&self.server, Route::InternalGrpc).await;
            let io = dialled.map_err(|error| answer::unsent(ErrorChain(&error).to_string()))?;
            let mut builder = http2::Builder::new(TokioExecutor::new());
            builder
                .timer(TokioTimer::new())
                .max_header_list_size(HEADER_LIST_BYTES_MAX)
                .keep_alive_interval(KEEPALIVE_INTERVAL)
                .keep_alive_timeout(KEEPALIVE_TIMEOUT);
            let shaken = builder.handshake(TokioIo::new(io)).await;
            let (sender, connection) = shaken.map_err(|error| answer::status(&error))?;
            let server = Arc::clone(&self.server);
            tokio::spawn(async move {
                let ended = connection.await;
                tracing::debug!(%server, ?ended, "the gRPC connection has ended");
            });
            Ok(sender)
        };
        let late = |_| answer::unsent(format!("connecting to {} was not done within {limit:?}", self.server));
        timeout(limit, connects).await.map_err(late)?
    }
}

impl Target for GrpcChannel {
    async fn next(&self, _: Option<Instant>) -> Option<Server> {
        Some(Server { channel: self.clone(), overload: Overload::default() })
    }
}

impl Service<Request<Body>> for GrpcChannel {
    type Response = Response<AnswerBody>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Self::Response, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let channel = self.clone();
        Box::pin(async move { attempts::call(&channel, &channel.0.options, request).await })
    }
}

impl fmt::Debug for GrpcChannel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GrpcChannel").field("server", &self.0.server).finish_non_exhaustive()
    }
}
