//! gRPC calls through a router, which chooses a server for each call and decides on its attempts.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::FutureExt;
use http::Response;
use parking_lot::Mutex;
use proconsul_http2::fields;
use proconsul_mux::Route;
use tokio::time::Instant;
use tonic::Status;

use super::{
    AnswerBody, Http2Settings, answer,
    connections::{Connections, origin_of},
    final_status,
    transport::{GrpcRequest, retryable_status},
};
use crate::{
    Cause, Destination, Io, Outgoing, Peer, Persistence, Policy, RetryPolicy, Router, SendOptions,
    attempts::Attempt,
    liveness::Standing,
    policy::consul::service_config::{is_subscription, only_reads},
    pool::{CONNECT_TIMEOUT, Progress},
    router::{MethodName, OpenCall, RoutedCall},
    transport::{Exchange, Fact},
};

/// Extension of a request: the [hash](crate::key_of) of the key by which its server is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BalanceKey(u64);

impl From<u64> for BalanceKey {
    fn from(hash: u64) -> Self {
        Self(hash)
    }
}

/// Extension of a request that may run twice. After a lost connection, the channel sends it again at once, on a new connection.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Repeatable;

/// A router's connections, by server. They have the settings of the channel that called that server first.
#[derive(Default)]
pub(crate) struct GrpcPool(Mutex<BTreeMap<Arc<Peer>, Arc<Connections>>>);

impl GrpcPool {
    pub(crate) fn remove(&self, server: &Peer) {
        self.0.lock().remove(server);
    }

    /// Closes idle connections, and forgets the servers that have left or changed their address.
    pub(crate) fn reap(&self, idle_max: Duration, is_listed: impl Fn(&Peer) -> bool) {
        self.0.lock().retain(|server, connections| {
            connections.reap(idle_max);
            is_listed(server)
        });
    }

    /// Returns true if streams wait on a silent connection. Their server may respond on others, as after a NAT has forgotten this one.
    pub(crate) fn has_stalled_streams(&self) -> bool {
        self.0.lock().values().any(|connections| connections.has_stalled_streams())
    }

    /// Returns the test of a server that has been called by gRPC. `not_serving`: what it has reported so, as the directory names it.
    pub(crate) fn probe(&self, server: &Peer, not_serving: Vec<Box<str>>) -> Option<impl Exchange + use<>> {
        Some(Probe { connections: self.0.lock().get(server).cloned()?, not_serving })
    }

    fn connections(&self, attempt: &Attempt<'_>, Routed { router, settings, .. }: &Routed) -> Arc<Connections> {
        let mut servers = self.0.lock();
        if let Some(connections) = servers.get(attempt.server()) {
            return Arc::clone(connections);
        }
        let peer = Arc::clone(attempt.server());
        let pool = attempt.pool().clone();
        // A server that is known by name has a made-up address.
        let server = if peer.address.ip().is_unspecified() { peer.name.to_string() } else { pool.name_of(&peer) };
        let (router, watched) = (Arc::downgrade(&router.0), Arc::clone(&peer));
        let on_health = move |service: &str, is_serving| {
            router.upgrade().into_iter().for_each(|it| it.set_serving(&watched, &format!("/{service}"), is_serving));
        };
        let connections = Connections {
            origin: settings
                .origin
                .as_ref()
                .map_or_else(|| origin_of(&peer.address.to_string()), |origin| origin(&peer)),
            server: server.into(),
            settings: Arc::clone(settings),
            open: Box::new(move || {
                let pool = pool.clone();
                let peer = Arc::clone(&peer);
                async move { Ok(Box::new(pool.open(&peer, Route::InternalGrpc).await?) as Box<dyn Io>) }.boxed()
            }),
            dial_timeout: settings.connect_timeout,
            on_health: Some(Arc::new(on_health)),
            state: Mutex::default(),
        };
        Arc::clone(servers.entry(Arc::clone(attempt.server())).or_insert(Arc::new(connections)))
    }
}

/// The servers of a channel.
pub(super) struct Routed {
    pub(super) router: Router,
    pub(super) settings: Arc<Http2Settings>,
    pub(super) policy: Policy,
    pub(super) persistence: Persistence,
}

/// The call that only connects.
pub(crate) const CONNECT: Outgoing<'_> =
    Outgoing { method: "", body: &[], repeatable: true, waits: true, timeout: Some(CONNECT_TIMEOUT), caller: None };

impl Routed {
    /// Sends a request. `timeout` limits the wait for the head of the response, beside the request's own deadline.
    pub(super) async fn send(
        &self,
        datacenter: &str,
        request: &GrpcRequest,
        timeout: Option<Duration>,
    ) -> Result<Response<AnswerBody>, Status> {
        let GrpcRequest { parts, deadline, is_repeatable, .. } = request;
        let timeout = deadline
            .map(|deadline| deadline.saturating_duration_since(Instant::now()))
            .into_iter()
            .chain(timeout)
            .min();
        let knows_methods = self.policy.knows_methods;
        let repeatable = *is_repeatable || knows_methods && only_reads(parts.uri.path());
        let is_subscription = knows_methods && is_subscription(parts.uri.path());
        // Consul's gRPC calls are subscriptions and blocking queries above all, whose time says nothing about their server.
        let waits = is_subscription || knows_methods && timeout.is_none();
        let call = Outgoing { repeatable, timeout, waits, ..Outgoing::default() };
        let key = parts.extensions.get::<BalanceKey>().map(|key| key.0);
        let retry = parts.extensions.get::<RetryPolicy>();
        let options = SendOptions { key, retry, is_sticky: is_subscription, ..self.persistence.into() };
        let exchange = GrpcCall { routed: self, request, repeatable, is_subscription };
        self.run(datacenter, parts.uri.path(), &call, &options, &exchange).await
    }

    pub(super) async fn connect(&self, datacenter: &str) -> Result<(), Status> {
        self.run(datacenter, "", &CONNECT, &SendOptions::default(), self).await
    }

    async fn run<E: Exchange>(
        &self,
        datacenter: &str,
        method: &str,
        call: &Outgoing<'_>,
        options: &SendOptions<'_>,
        exchange: &E,
    ) -> Result<E::Output, Status> {
        let mut call =
            RoutedCall::new(&self.router.0, &self.policy, Destination::Datacenter(datacenter), call, options);
        call.method = method;
        call.run(exchange).await.map_err(|error| answer::status_of(error, self.policy))
    }
}

/// Returns the error of a response that ends with its headers.
pub(super) fn error_in(response: &Response<AnswerBody>) -> Option<Cause> {
    fields::find(response.headers(), "grpc-status").filter(|code| *code != "0")?;
    retryable_status(response).map(|status| Cause::Grpc(Fact::Answered, status))
}

struct GrpcCall<'a> {
    routed: &'a Routed,
    request: &'a GrpcRequest,
    repeatable: bool,
    is_subscription: bool,
}

impl Exchange for GrpcCall<'_> {
    type Output = Response<AnswerBody>;

    fn can_send_again(&self) -> bool {
        self.request.body.is_whole()
    }

    /// A hedged request of a subscription would win before its first event could show whether its server lags.
    fn can_hedge(&self) -> bool {
        self.request.body.is_complete() && !self.is_subscription
    }

    fn error_in(response: &Self::Output) -> Option<Cause> {
        error_in(response)
    }

    fn follow(&self, response: &mut Self::Output, attempt: &Attempt<'_>) -> bool {
        let call = OpenCall::new(&self.routed.router.0, attempt, MethodName::Grpc(self.request.parts.uri.clone()));
        final_status::follow(call, self.request.body.latency_starts(attempt.pick.began), response);
        true
    }

    async fn run(&self, attempt: &Attempt<'_>) -> Result<Self::Output, Cause> {
        let router = &self.routed.router.0;
        let connections = router.grpc.connections(attempt, self.routed);
        let mut response = self.request.attempt(&connections, attempt).await?;
        if self.repeatable {
            response.body_mut().complete_first_message().await?;
        }
        // The reader of a subscription starts it again on another server.
        if self.repeatable && self.routed.policy.knows_methods {
            let (router, server) = (Arc::clone(router), Arc::clone(attempt.server()));
            response.body_mut().fail_with(async move { router.until_stream_moves(&server).await }.boxed());
        }
        Ok(response)
    }
}

/// Connects to the server that the next call would go to.
impl Exchange for Routed {
    type Output = ();

    async fn run(&self, attempt: &Attempt<'_>) -> Result<(), Cause> {
        self.router.0.grpc.connections(attempt, self).get(attempt).await.map(drop)
    }
}

/// Waits for a connection on which the server responds, and renews its health reports.
///
/// A health watch ends with its connection, and a server that is not serving gets no call that would start a new watch.
struct Probe {
    connections: Arc<Connections>,
    not_serving: Vec<Box<str>>,
}

impl Exchange for Probe {
    type Output = ();

    async fn run(&self, attempt: &Attempt<'_>) -> Result<(), Cause> {
        let connection = self.connections.get(attempt).await?;
        let liveness = &connection.shared.liveness;
        attempt.sending(Some(liveness))?;
        liveness.until(|standing| (standing == Standing::Responsive).then_some(())).await;
        for name in &self.not_serving {
            if self.connections.not_serving(name.trim_start_matches('/'), &connection).await.is_none() {
                attempt.call.router.set_serving(attempt.server(), name, true);
            }
        }
        Ok(())
    }
}
