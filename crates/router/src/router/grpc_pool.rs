//! Holds a router's HTTP/2 connections to each server, and probes over gRPC whether a server responds and is serving.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;

use super::{Attempt, Exchange, Inner};
use crate::{
    Cause, Outgoing, Peer,
    http2::{
        connections::{Connections, origin_of},
        settings::Http2Settings,
    },
    liveness::Standing,
    pool::{AttemptCallbacks, CONNECT_TIMEOUT},
};

/// A request without a method, which only establishes a connection.
pub(crate) const CONNECT: Outgoing<'_> =
    Outgoing { method: "", body: &[], repeatable: true, waits: true, timeout: Some(CONNECT_TIMEOUT), caller: None };

/// A router's HTTP/2 connections, by server. A server's connections use the settings of the first channel that called that server.
#[derive(Default)]
pub(crate) struct GrpcPool(Mutex<BTreeMap<Arc<Peer>, Arc<Connections>>>);

impl GrpcPool {
    pub(crate) fn remove(&self, server: &Peer) {
        self.0.lock().remove(server);
    }

    /// Drains the connections to a server. Unlike [`remove`](Self::remove), this keeps the server's entry, so that the server can still be
    /// probed.
    pub(crate) fn retire(&self, server: &Peer) {
        let connections = self.0.lock().get(server).cloned();
        if let Some(connections) = connections {
            connections.retire();
        }
    }

    /// Closes idle connections, except to servers for which `is_kept` is true. Also removes the entries of servers that have left or
    /// changed their address.
    pub(crate) fn reap(&self, idle_max: Duration, is_kept: impl Fn(&Peer) -> bool, is_listed: impl Fn(&Peer) -> bool) {
        self.0.lock().retain(|server, connections| {
            connections.reap(idle_max, is_kept(server));
            is_listed(server)
        });
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.0.lock().values().any(|connections| connections.is_connected())
    }

    pub(crate) fn has_calls(&self) -> bool {
        self.0.lock().values().any(|connections| connections.has_calls())
    }

    /// Returns true if streams are waiting on a connection that has stopped responding. The server may still respond on other connections,
    /// for example if a NAT has dropped only this connection.
    pub(crate) fn has_stalled_streams(&self) -> bool {
        self.0.lock().values().any(|connections| connections.has_stalled_streams())
    }

    /// Returns the exchange that probes a server over gRPC, or `None` if the server has never been called by gRPC. `not_serving` lists the
    /// services whose `NOT_SERVING` reports the probe checks again.
    pub(crate) fn probe(&self, server: &Peer, not_serving: Vec<Box<str>>) -> Option<impl Exchange + use<>> {
        Some(HealthProbe { connections: self.0.lock().get(server).cloned()?, not_serving })
    }

    /// Returns the connections to a server.
    pub(crate) fn connections(
        &self,
        peer: &Arc<Peer>,
        router: &Arc<Inner>,
        settings: &Arc<Http2Settings>,
    ) -> Arc<Connections> {
        let mut servers = self.0.lock();
        if let Some(connections) = servers.get(peer) {
            return Arc::clone(connections);
        }
        let (weak, aging) = (Arc::downgrade(router), Arc::clone(peer));
        let on_max_age = move || {
            if let Some(router) = weak.upgrade() {
                router.directory.lock().connection_aged(&aging);
            }
        };
        let pool = &router.pool;
        let (router, watched) = (Arc::downgrade(router), Arc::clone(peer));
        let on_health = move |service: &str, is_serving| {
            if let Some(router) = router.upgrade() {
                router.set_serving(&watched, &format!("/{service}"), is_serving);
            }
        };
        let connections = Connections {
            origin: settings
                .origin
                .as_ref()
                .map_or_else(|| origin_of(&peer.address.to_string()), |origin| origin(peer)),
            server: pool.name_of(peer).into(),
            settings: Arc::clone(settings),
            pool: pool.clone(),
            peer: Arc::clone(peer),
            on_health: Arc::new(on_health),
            on_max_age: Arc::new(on_max_age),
            state: Mutex::default(),
        };
        Arc::clone(servers.entry(Arc::clone(peer)).or_insert(Arc::new(connections)))
    }
}

/// A probe that waits for a responsive connection to a server, and then refreshes the server's `NOT_SERVING` reports.
///
/// Without this, such a report could stay forever. A health watch ends with its connection, and a server that is not serving gets no call
/// that would start a new watch.
struct HealthProbe {
    connections: Arc<Connections>,
    not_serving: Vec<Box<str>>,
}

impl Exchange for HealthProbe {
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
