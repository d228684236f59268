//! The channel for tonic's clients: to the servers of a router, or to one server.
use std::{
    fmt,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use http::{Request, Response};
use parking_lot::Mutex;
use proconsul_mux::Route;
use tokio::{sync::Semaphore, time::Instant};
use tonic::{Status, body::Body};
use tower_service::Service;

use super::{
    Http2Settings,
    answer::{self, AnswerBody},
    attempts::{self, Server, Target},
    connections::{Connections, origin_of},
    overload::Overload,
    routed::Routed,
    span,
    transport::GrpcRequest,
};
use crate::{
    Backoff, Cause, DIAL_TIMEOUT, Dialler, Router,
    engine::RetryBudget,
    pool::{DATACENTER_CALLS_MAX, Unrouted},
};

/// Silence of a server with calls in progress after which it is pinged; as in Consul's agents.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
/// Wait for the answer to a ping; as in Consul's agents.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of calls of a channel that are in progress at once; others wait. A stream counts for as long as it lasts.
pub const CALLS_MAX: usize = 4096;
/// Pauses between attempts to connect. Calls in between fail at once with the last attempt's error.
pub const REDIAL: Backoff = Backoff { first: Duration::from_secs(1), most: Duration::from_secs(120) };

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
/// `Transport` leads to gRPC on the server port (byte 8, or `consul/rpc-grpc`), [`Router::grpc`] to the servers of a router,
/// and `GrpcPort` of `proconsul-client` to a gRPC port. Errors are a [`Status`]; a server that cannot be reached is `UNAVAILABLE`.
#[derive(Clone)]
pub struct GrpcChannel(Arc<Inner>);

struct Inner {
    /// The server, or the router's datacenter.
    server: Arc<str>,
    servers: Servers,
    options: GrpcOptions,
    permits: Arc<Semaphore>,
    /// A router has its own.
    budget: Mutex<RetryBudget>,
}

enum Servers {
    One(Arc<Connections>),
    Routed(Routed),
}

impl Router {
    /// Returns a channel to the servers of a datacenter. Its calls are balanced, held and retried one by one, by the same rules as net/rpc
    /// calls. A request may have the extensions [`Repeatable`](super::Repeatable) and [`BalanceKey`](super::BalanceKey).
    ///
    /// ```
    /// # fn example(router: proconsul_router::Router) {
    /// let channel = router.grpc("billing", proconsul_router::grpc::Http2Settings::default());
    /// # }
    /// ```
    pub fn grpc(&self, datacenter: &str, settings: Http2Settings) -> GrpcChannel {
        self.grpc_with_timeout(datacenter, settings, None)
    }

    /// As [`grpc`](Self::grpc). A request without a deadline waits at most `timeout` for the head of its response.
    #[doc(hidden)]
    pub fn grpc_with_timeout(
        &self,
        datacenter: &str,
        settings: Http2Settings,
        timeout: Option<Duration>,
    ) -> GrpcChannel {
        let calls_max = settings.streams_max.saturating_mul(settings.connections_max).max(DATACENTER_CALLS_MAX);
        let options = GrpcOptions { retries: false, calls_max, ..GrpcOptions::default() };
        GrpcChannel::of(datacenter.into(), Servers::Routed(Routed { timeout, ..self.routed(settings) }), options)
    }

    /// As [`grpc`](Self::grpc), with the settings for Consul's servers.
    #[doc(hidden)]
    pub fn consul_grpc(&self, datacenter: &str, options: GrpcOptions) -> GrpcChannel {
        GrpcChannel::of(datacenter.into(), Servers::Routed(self.routed(Http2Settings::for_consul())), options)
    }

    /// As [`consul_grpc`](Self::consul_grpc), for servers that are dialled by name. A call tries each server once, and is not held.
    #[doc(hidden)]
    pub fn named_grpc(&self, datacenter: &str, options: GrpcOptions) -> GrpcChannel {
        let settings = Http2Settings {
            origin: Some(Arc::new(|server| origin_of(&server.name))),
            connect_timeout: options.dial_timeout,
            ..Http2Settings::for_consul()
        };
        let routed = Routed { redial: Some(options.clone()), ..self.routed(settings) };
        GrpcChannel::of(datacenter.into(), Servers::Routed(routed), options)
    }

    fn routed(&self, settings: Http2Settings) -> Routed {
        Routed { router: self.clone(), settings: Arc::new(settings), timeout: None, redial: None }
    }
}

impl GrpcChannel {
    /// A channel to `server` (`host:port`). Nothing is connected yet.
    pub fn new(server: impl Into<Arc<str>>, dialler: impl Dialler, options: GrpcOptions) -> Self {
        let server: Arc<str> = server.into();
        // No other server could take a call, so an early suspicion would be of no use.
        let settings = Http2Settings {
            first_probe: KEEPALIVE_INTERVAL,
            keepalive_interval: KEEPALIVE_INTERVAL,
            keepalive_timeout: KEEPALIVE_TIMEOUT,
            ..Http2Settings::for_consul()
        };
        let target = Arc::new((dialler, Arc::clone(&server)));
        let connections = Connections {
            server: Arc::clone(&server),
            origin: origin_of(&server),
            settings: Arc::new(settings),
            open: Box::new(move || {
                let target = Arc::clone(&target);
                async move { target.0.dial(&target.1, Route::InternalGrpc).await.map_err(|it| Cause::Dial(it.into())) }
                    .boxed()
            }),
            dial_timeout: options.dial_timeout,
            redial: Some(options.clone()),
            state: Mutex::default(),
        };
        Self::of(server, Servers::One(Arc::new(connections)), options)
    }

    fn of(server: Arc<str>, servers: Servers, options: GrpcOptions) -> Self {
        let permits = Arc::new(Semaphore::new(options.calls_max.clamp(1, Semaphore::MAX_PERMITS)));
        Self(Arc::new(Inner { server, servers, options, permits, budget: Mutex::default() }))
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
        match &self.0.servers {
            Servers::One(server) => server.get(&Unrouted(None)).await.map(drop).map_err(failed),
            Servers::Routed(routed) => Box::pin(routed.connect(&self.0.server)).await,
        }
    }

    /// Waits for a place among the channel's calls, sends a request, and returns the head of its response.
    pub(super) async fn send(&self, request: &GrpcRequest) -> Result<Response<AnswerBody>, Status> {
        // The semaphore is never closed.
        let permit = match Arc::clone(&self.0.permits).try_acquire_owned() {
            Ok(permit) => Some(permit),
            Err(_) => {
                let waiting = Box::pin(attempts::until(request.deadline, Arc::clone(&self.0.permits).acquire_owned()));
                waiting.await.ok_or_else(|| answer::deadline_exceeded(true))?.ok()
            }
        };
        let mut response = match &self.0.servers {
            Servers::One(server) => request.attempt(server, &Unrouted(None)).await.map_err(failed)?,
            Servers::Routed(routed) => routed.send(&self.0.server, request).await?,
        };
        response.body_mut().permit = permit;
        Ok(response)
    }

    /// Makes a call whose attempts and deadline are all up to the router.
    ///
    /// # Errors
    /// No server has responded.
    #[doc(hidden)]
    pub async fn call_routed(&self, request: Request<Body>) -> Result<Response<AnswerBody>, Status> {
        let is_forwarded = matches!(&self.0.servers, Servers::Routed(routed) if routed.router.0.policy.is_consul);
        let (mut parts, body) = request.into_parts();
        let span = span::begin(&mut parts, is_forwarded);
        let request = GrpcRequest::new(parts, body);
        let mut result = self.send(&request).await;
        request.body.settle();
        span::end(span, &mut result);
        result
    }
}

/// Returns the status of a call that had one attempt.
fn failed(cause: Cause) -> Status {
    let may_have_run = cause.fact().may_have_run();
    answer::status_of_cause(cause, may_have_run)
}

impl Target for GrpcChannel {
    async fn next(&self, _: Option<Instant>) -> Option<Server> {
        Some(Server { channel: self.clone(), overload: Overload::default() })
    }

    fn budget(&self) -> &Mutex<RetryBudget> {
        &self.0.budget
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
        match &self.0.servers {
            Servers::Routed(_) => Box::pin(async move { channel.call_routed(request).await }),
            Servers::One(_) => Box::pin(async move { attempts::call(&channel, &channel.0.options, request).await }),
        }
    }
}

impl fmt::Debug for GrpcChannel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GrpcChannel").field("server", &self.0.server).finish_non_exhaustive()
    }
}
