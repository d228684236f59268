//! gRPC calls through a router, which chooses a server for each call and decides on its attempts.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::FutureExt;
use http::Response;
use parking_lot::Mutex;
use proconsul_mux::Route;
use tokio::time::Instant;
use tonic::{Code, Status};

use super::{
    AnswerBody, GrpcOptions, Http2Settings, answer,
    connections::{Connections, origin_of},
    retry,
    transport::{GrpcRequest, retryable_status},
};
use crate::{
    Cause, Destination, Io, Outgoing, Peer, Persistence, Router, SendOptions,
    engine::Fact,
    liveness::Standing,
    pool::{CONNECT_TIMEOUT, Progress},
    router::{Attempt, Exchange, Plan},
};

/// Extension of a request: the [hash](crate::key_of) of the key by which its server is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BalanceKey(u64);

impl From<u64> for BalanceKey {
    fn from(hash: u64) -> Self {
        Self(hash)
    }
}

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

    /// Returns the test of a server that has been called by gRPC.
    pub(crate) fn probe(&self, server: &Peer) -> Option<impl Exchange + use<>> {
        self.0.lock().get(server).cloned().map(Probe)
    }

    fn connections(&self, attempt: &Attempt<'_>, Routed { settings, redial, .. }: &Routed) -> Arc<Connections> {
        let mut servers = self.0.lock();
        if let Some(connections) = servers.get(attempt.server()) {
            return Arc::clone(connections);
        }
        let peer = Arc::clone(attempt.server());
        let pool = attempt.pool().clone();
        // A server that is known by name has a made-up address.
        let server = if peer.address.ip().is_unspecified() { peer.name.to_string() } else { pool.name_of(&peer) };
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
            redial: redial.clone(),
            state: Mutex::default(),
        };
        Arc::clone(servers.entry(Arc::clone(attempt.server())).or_insert(Arc::new(connections)))
    }
}

/// The servers of a channel.
pub(super) struct Routed {
    pub(super) router: Router,
    pub(super) settings: Arc<Http2Settings>,
    /// Time limit up to the head of the response, for a request without a deadline.
    pub(super) timeout: Option<Duration>,
    /// With these pauses between dials, calls fail at once instead of being held.
    pub(super) redial: Option<GrpcOptions>,
}

impl Routed {
    pub(super) async fn send(&self, datacenter: &str, request: &GrpcRequest) -> Result<Response<AnswerBody>, Status> {
        let inner = &self.router.0;
        let call = GrpcCall { routed: self, request };
        inner
            .make(Destination::Datacenter(datacenter), &call)
            .await
            .map_err(|error| answer::status_of(error, inner.policy))
    }

    pub(super) async fn connect(&self, datacenter: &str) -> Result<(), Status> {
        let inner = &self.router.0;
        inner
            .make(Destination::Datacenter(datacenter), self)
            .await
            .map_err(|error| answer::status_of(error, inner.policy))
    }
}

struct GrpcCall<'a> {
    routed: &'a Routed,
    request: &'a GrpcRequest,
}

impl GrpcCall<'_> {
    fn is_repeatable(&self) -> bool {
        self.request.is_repeatable
            || self.routed.router.0.policy.is_consul && retry::only_reads(self.request.parts.uri.path())
    }
}

impl Exchange for GrpcCall<'_> {
    type Output = Response<AnswerBody>;

    fn plan(&self) -> Plan {
        let GrpcRequest { parts, deadline, .. } = self.request;
        let timeout =
            deadline.map(|deadline| deadline.saturating_duration_since(Instant::now())).or(self.routed.timeout);
        let key = parts.extensions.get::<BalanceKey>().map(|key| key.0);
        // Consul's gRPC calls are subscriptions and blocking queries above all, whose time says nothing about their server.
        let waits = self.routed.router.0.policy.is_consul && timeout.is_none();
        let call = Outgoing { repeatable: self.is_repeatable(), timeout, waits, ..Outgoing::default() };
        let persistence = if self.routed.redial.is_some() { Persistence::EachServerOnce } else { Persistence::Hold };
        Plan::new(&call, &SendOptions { key, persistence, ..SendOptions::default() })
    }

    fn can_send_again(&self) -> bool {
        self.request.body.is_whole()
    }

    fn can_hedge(&self) -> bool {
        self.request.body.is_complete()
    }

    async fn run(&self, attempt: &Attempt<'_>) -> Result<Self::Output, Cause> {
        let inner = &self.routed.router.0;
        let connections = inner.grpc.connections(attempt, self.routed);
        let mut response = self.request.attempt(&connections, attempt).await?;
        if self.is_repeatable() {
            response.body_mut().complete_first_message().await?;
        }
        if !inner.policy.is_consul || !self.is_repeatable() {
            return Ok(response);
        }
        if inner.policy.is_agent
            && let Some(status) = retryable_status(&response).filter(|status| status.code() == Code::Unavailable)
        {
            return Err(Cause::Grpc(Fact::Answered, status));
        }
        // The reader of a subscription starts it again on another server.
        let inner = Arc::clone(inner);
        let server = Arc::clone(attempt.server());
        let liveness = response.body().liveness();
        response.body_mut().fail_with(async move { inner.until_stream_moves(&server, Some(&liveness)).await }.boxed());
        Ok(response)
    }
}

/// Connects to the server that the next call would go to.
impl Exchange for Routed {
    type Output = ();

    fn plan(&self) -> Plan {
        Probe::plan()
    }

    async fn run(&self, attempt: &Attempt<'_>) -> Result<(), Cause> {
        self.router.0.grpc.connections(attempt, self).get(attempt).await.map(drop)
    }
}

/// Waits for a connection on which the server responds.
struct Probe(Arc<Connections>);

impl Probe {
    fn plan() -> Plan {
        let call = Outgoing { repeatable: true, waits: true, timeout: Some(CONNECT_TIMEOUT), ..Outgoing::default() };
        Plan::new(&call, &SendOptions::default())
    }
}

impl Exchange for Probe {
    type Output = ();

    fn plan(&self) -> Plan {
        Self::plan()
    }

    async fn run(&self, attempt: &Attempt<'_>) -> Result<(), Cause> {
        let connection = self.0.get(attempt).await?;
        let liveness = &connection.shared.liveness;
        attempt.sending(Some(liveness))?;
        liveness.until(|standing| (standing == Standing::Responsive).then_some(Ok(()))).await
    }
}
