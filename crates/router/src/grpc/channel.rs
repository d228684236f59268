//! The channel for tonic's clients: to the servers of a router, or to one server.
use std::{
    fmt,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::future::BoxFuture;
use http::{Request, Response};
use proconsul_types::Secret;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, watch::Receiver},
    time::timeout_at,
};
use tonic::{Status, body::Body};
use tower_service::Service;

use super::{
    Http2Settings,
    routed::{Gate, Routed},
    span,
};
use crate::{
    Backoff, ConnectByName, DIAL_TIMEOUT, Dialler, Directory, Order, Persistence, PoolOptions, Router, RouterOptions,
    http2::{
        answer::{self, AnswerBody},
        connections::origin_of,
        overload::Overload,
        transport::GrpcRequest,
    },
    policy::service_config::ServiceConfig,
    pool::DATACENTER_CALLS_MAX,
    router::{Connector, connected::Unconnected, ext::RouterExt, named::named_server},
};

/// Name of the list in the router of a channel to one server.
const ONE_SERVER: &str = "channel";
/// Silence of a server with calls in progress after which it is pinged; as in Consul's agents.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
/// Wait for the answer to a ping; as in Consul's agents.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Wait for a server's first frame; as in Consul's agents.
const CONSUL_CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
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
pub struct GrpcChannel(Arc<Inner>, Option<Arc<dyn Fn() -> Secret + Send + Sync>>);

struct Inner {
    /// The server, or the router's datacenter.
    server: Arc<str>,
    routed: Routed,
    permits: Arc<Semaphore>,
}

impl Router {
    /// Returns a channel to the servers of a datacenter. Its calls are balanced, held and retried one by one, by the same rules as net/rpc
    /// calls. A request may have the extensions [`Repeatable`](super::Repeatable), [`BalanceKey`](super::BalanceKey) and
    /// [`RetryPolicy`](crate::RetryPolicy).
    ///
    /// ```
    /// # fn example(router: proconsul_router::Router) {
    /// let channel = router.grpc("billing", proconsul_router::grpc::Http2Settings::default());
    /// # }
    /// ```
    pub fn grpc(&self, datacenter: &str, settings: Http2Settings) -> GrpcChannel {
        let calls_max = settings.streams_max.saturating_mul(settings.connections_max).max(DATACENTER_CALLS_MAX);
        GrpcChannel::of(datacenter.into(), self.routed(datacenter, settings), calls_max)
    }

    /// As [`grpc`](Self::grpc), with the settings for Consul's servers.
    pub fn consul_grpc(&self, datacenter: &str, options: GrpcOptions) -> GrpcChannel {
        let settings = Http2Settings {
            // A further connection opens only at the server's own limit of streams.
            streams_max: usize::MAX,
            connections_max: 4,
            connect_timeout: CONSUL_CONNECT_TIMEOUT,
            ..Http2Settings::for_consul()
        };
        GrpcChannel::of(datacenter.into(), self.routed(datacenter, settings), options.calls_max)
    }

    fn routed(&self, datacenter: &str, settings: Http2Settings) -> Routed {
        let settings = Arc::new(settings);
        Routed {
            router: self.clone(),
            datacenter: datacenter.into(),
            connector: Connector::http2(&self.0, Arc::clone(&settings)),
            settings,
            policy: self.0.policy,
            persistence: Persistence::Hold,
            gate: None,
        }
    }
}

/// As [`consul_grpc`](Router::consul_grpc), for servers that are dialled by name. A call tries each server once, and is not held.
pub fn named_grpc(router: &Router, datacenter: &str, options: GrpcOptions) -> GrpcChannel {
    let settings = Http2Settings {
        origin: Some(Arc::new(|server| origin_of(&server.name))),
        connect_timeout: options.dial_timeout,
        ..Http2Settings::for_consul()
    };
    let policy = router.0.policy.with_redial(options.redial);
    let routed = Routed { policy, persistence: Persistence::EachServerOnce, ..router.routed(datacenter, settings) };
    GrpcChannel::of(datacenter.into(), routed, options.calls_max)
}

impl GrpcChannel {
    /// A channel to `server` (`host:port`). Nothing is connected yet.
    pub fn new(server: impl Into<Arc<str>>, dialler: impl Dialler, options: GrpcOptions) -> Self {
        // No other server could take a call, so an early suspicion would be of no use.
        let settings = Http2Settings {
            first_probe: KEEPALIVE_INTERVAL,
            keepalive_interval: KEEPALIVE_INTERVAL,
            keepalive_timeout: KEEPALIVE_INTERVAL + KEEPALIVE_TIMEOUT,
            origin: Some(Arc::new(|server| origin_of(&server.name))),
            connect_timeout: options.dial_timeout,
            cancels_upload_with_response: false,
            ..Http2Settings::for_consul()
        };
        let mut connect = ConnectByName::new(dialler);
        connect.dial_timeout = options.dial_timeout;
        let pool = PoolOptions { connect_timeout: options.dial_timeout, ..PoolOptions::default() };
        // Consul's order has no breaker. Nothing runs this router's maintenance, so the channel needs no runtime yet.
        let directory = Directory::new(ONE_SERVER, "", Order::Consul, 0);
        let policy = ServiceConfig::of_channel(options.retries).with_redial(options.redial);
        let router =
            Router::with_policy(directory, connect, RouterOptions { pool, ..RouterOptions::default() }, policy);
        router.0.own_random.get_or_init(|| options.random);
        let channel = Self::of(server.into(), router.routed(ONE_SERVER, settings), options.calls_max);
        channel.set_server(channel.server());
        channel
    }

    fn of(server: Arc<str>, routed: Routed, calls_max: usize) -> Self {
        let permits = Arc::new(Semaphore::new(calls_max.clamp(1, Semaphore::MAX_PERMITS)));
        Self(Arc::new(Inner { server, routed, permits }), None)
    }

    /// Sends Consul's ACL token, as `x-consul-token`, with each call that has none. `token` is asked at each call, so its result
    /// may change. An empty token is not sent.
    ///
    /// ```
    /// # fn example(channel: proconsul_router::grpc::GrpcChannel) {
    /// let channel = channel.with_token(|| proconsul_router::Secret::new("my-secret-id"));
    /// # }
    /// ```
    #[must_use]
    pub fn with_token(self, token: impl Fn() -> Secret + Send + Sync + 'static) -> Self {
        Self(self.0, Some(Arc::new(token)))
    }

    /// Returns the current result of [`with_token`](Self::with_token), for a method that takes its token in its message.
    pub fn token(&self) -> Option<Secret> {
        self.1.as_ref().map(|token| token()).filter(|token| !token.is_empty())
    }

    fn add_token(&self, request: &mut Request<Body>) -> Result<(), Status> {
        if let Some(token) = self.token() {
            let mut value = http::HeaderValue::from_bytes(token.reveal().as_bytes())
                .map_err(|_| Status::invalid_argument("the token has a control character, such as a newline"))?;
            value.set_sensitive(true);
            request.headers_mut().entry("x-consul-token").or_insert(value);
        }
        Ok(())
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
        Box::pin(self.0.routed.connect()).await
    }

    /// Waits for a place among the channel's calls. The semaphore is never closed.
    async fn permit(&self) -> Option<OwnedSemaphorePermit> {
        Box::pin(Arc::clone(&self.0.permits).acquire_owned()).await.ok()
    }
}

/// The methods of a [`GrpcChannel`] that only this workspace's crates call.
pub trait GrpcChannelExt {
    /// Replaces the server of a channel from [`new`](GrpcChannel::new). Even if the server is the same, the next call dials
    /// it at once, and the previous connection closes after its last call.
    fn set_server(&self, server: &str);

    /// Returns a channel that shares the server and the connection of a channel from [`new`](GrpcChannel::new). Each of its
    /// attempts waits, for up to `wait_max`, until `in_use` has the signal of a server that does not shed load.
    fn gated(&self, options: &GrpcOptions, in_use: Receiver<Option<Overload>>, wait_max: Duration) -> Self;

    /// Waits until one of the servers has a connection. Unlike [`connect`](GrpcChannel::connect), it dials until `limit`.
    ///
    /// # Errors
    /// `limit` has passed.
    fn wait_for_connection(&self, limit: Duration) -> impl Future<Output = Result<(), Unconnected>> + Send;

    /// Makes a call. `timeout` limits the wait for the head of the response.
    ///
    /// # Errors
    /// No server has responded.
    fn send(
        &self,
        request: Request<Body>,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<Response<AnswerBody>, Status>> + Send;
}

impl GrpcChannelExt for GrpcChannel {
    fn set_server(&self, server: &str) {
        let router = &self.0.routed.router;
        router.set_servers(ONE_SERVER, vec![named_server(ONE_SERVER, server)]);
        router.0.grpc.reap(Duration::MAX, |_| false, |_| false);
        router.0.dial_pauses.lock().clear();
    }

    fn gated(&self, options: &GrpcOptions, in_use: Receiver<Option<Overload>>, wait_max: Duration) -> Self {
        let policy = ServiceConfig::of_channel(options.retries).with_redial(options.redial);
        let routed = Routed { policy, gate: Some(Gate { in_use, wait_max }), ..self.0.routed.clone() };
        Self::of(Arc::clone(&self.0.server), routed, options.calls_max)
    }

    async fn wait_for_connection(&self, limit: Duration) -> Result<(), Unconnected> {
        let Routed { router, connector, datacenter, .. } = &self.0.routed;
        router.wait_for_connection(connector, datacenter, limit).await
    }

    async fn send(
        &self,
        mut request: Request<Body>,
        timeout: Option<Duration>,
    ) -> Result<Response<AnswerBody>, Status> {
        self.add_token(&mut request)?;
        let routed = &self.0.routed;
        let is_forwarded = routed.policy.forwards_grpc_calls();
        let (span, request) = {
            let (mut parts, body) = request.into_parts();
            (span::begin(&mut parts, is_forwarded), GrpcRequest::new(parts, body))
        };
        let permit = match (Arc::clone(&self.0.permits).try_acquire_owned(), request.deadline) {
            (Ok(permit), _) => Ok(Some(permit)),
            (Err(_), None) => Ok(self.permit().await),
            (Err(_), Some(at)) => routed.router.in_runtime(|| timeout_at(at, self.permit())).await,
        };
        let mut result = match permit {
            Ok(_) => routed.send(&request, timeout, &span).await,
            Err(_) => Err(answer::deadline_exceeded(true)),
        };
        if let (Ok(response), Ok(permit)) = (&mut result, permit) {
            response.body_mut().permit = permit;
        }
        request.body.settle();
        span::responded(&span, &mut result, is_forwarded);
        result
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
        Box::pin(async move { channel.send(request, None).await })
    }
}

impl fmt::Debug for GrpcChannel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GrpcChannel").field("server", &self.0.server).finish_non_exhaustive()
    }
}
