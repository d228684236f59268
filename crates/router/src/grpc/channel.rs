//! Defines `GrpcChannel`, the transport for tonic's generated clients. It sends calls either to the servers of a router or to a single
//! server.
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

/// The datacenter name under which a channel to a single server lists that server in its private router.
const ONE_SERVER: &str = "channel";
/// A server with calls in flight is pinged after it has sent nothing for this long. The value is the same as in Consul's agents.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
/// Time to wait for the response to a keepalive ping, as in Consul's agents.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time to wait for a server's first HTTP/2 frame, as in Consul's agents.
const CONSUL_CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// Default limit on a channel's calls in flight. Further calls wait. A stream counts for as long as it lasts.
pub const CALLS_MAX: usize = 4096;
/// Default reconnect backoff. During the backoff, calls fail at once with the error of the last dial.
pub const REDIAL: Backoff = Backoff { first: Duration::from_secs(1), most: Duration::from_secs(120) };

/// Settings of a channel.
#[derive(Clone, Debug)]
pub struct GrpcOptions {
    /// Time limit for connecting, its TLS handshake included.
    pub dial_timeout: Duration,
    /// The reconnect backoff after a failed dial. The default is [`REDIAL`].
    pub redial: Backoff,
    /// Retries calls as Consul's agents do, with at most [`ATTEMPTS_MAX`](super::ATTEMPTS_MAX) attempts.
    ///
    /// Every method is retried after `RESOURCE_EXHAUSTED`, and read-only methods are retried after other failures too.
    pub retries: bool,
    /// The maximum number of calls in flight, which is at least one. Further calls wait. The default is [`CALLS_MAX`].
    pub calls_max: usize,
    /// Source of random numbers for the jitter of backoffs. Tests replace it.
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

/// A gRPC channel for tonic's generated clients, as in `ResourceServiceClient::new(channel)`.
///
/// A channel to one server has one connection, which its clones share. It connects at the first call, and reconnects when the connection is
/// lost.
///
/// To reach gRPC on Consul's server port (type byte 8, or the ALPN name `consul/rpc-grpc`), dial with a `Transport`. To reach a dedicated
/// gRPC port, dial with `GrpcPort` of `proconsul-client`. To balance over the servers of a router, use [`Router::grpc`]. Errors are a
/// [`Status`], which is `UNAVAILABLE` if the server cannot be reached.
#[derive(Clone)]
pub struct GrpcChannel(Arc<Inner>, Option<Arc<dyn Fn() -> Secret + Send + Sync>>);

struct Inner {
    /// The name of the channel's only server or, for a channel to a router's servers, the name of their datacenter.
    server: Arc<str>,
    routed: Routed,
    permits: Arc<Semaphore>,
}

impl Router {
    /// Returns a channel to the servers of a datacenter.
    ///
    /// Each call is balanced and retried separately, by the same rules as a net/rpc call. A request may have the extensions
    /// [`Repeatable`](super::Repeatable), [`BalanceKey`](super::BalanceKey) and [`RetryPolicy`](crate::RetryPolicy).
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
            // Set no client-side limit, so that another connection is opened only when the server's limit of streams is reached.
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

/// Returns a gRPC channel to a datacenter's Consul servers, which the router dials by host name. A call tries each server once, without a
/// backoff.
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
        // Use the normal keepalive interval for the first probe too. There is no other server to fail over to, so detecting silence early
        // would not help.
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
        // Use `Order::Consul`, the way of choosing servers that has no circuit breaker, and so needs no background probes. `Router::run` is
        // never started for this private router, so creating the channel needs no tokio runtime.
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

    /// Sends Consul's ACL token as `x-consul-token` with each call that lacks this header. `token` is called for each call, so the token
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

    /// Returns the current token from [`with_token`](Self::with_token). Use it for a method that takes its token in the request message.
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

    /// Returns the name of the channel's server or, for a channel to a router's servers, the name of their datacenter.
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

    /// Waits until the channel is below its limit of calls in flight. The semaphore is never closed, so the result is always `Some`.
    async fn permit(&self) -> Option<OwnedSemaphorePermit> {
        Box::pin(Arc::clone(&self.0.permits).acquire_owned()).await.ok()
    }
}

/// The methods of a [`GrpcChannel`] that only this workspace's crates call.
pub trait GrpcChannelExt {
    /// Replaces the server of a channel from [`new`](GrpcChannel::new). Even if the server is the same, the next call dials
    /// it at once, and the previous connection closes after its last call.
    fn set_server(&self, server: &str);

    /// Returns a second channel on the connection of this single-server channel, whose calls wait while the client is switching servers.
    ///
    /// `in_use` holds `None` while the client has not selected a server, and otherwise that server's overload signal. Each attempt waits,
    /// for up to `wait_max`, until there is a server that is not shedding load.
    fn gated(&self, options: &GrpcOptions, in_use: Receiver<Option<Overload>>, wait_max: Duration) -> Self;

    /// Waits until one of the servers is connected. Unlike [`connect`](GrpcChannel::connect), this keeps redialling until `limit` has
    /// passed.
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
