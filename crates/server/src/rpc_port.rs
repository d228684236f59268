//! Serves each connection of the server port, once its first byte or its ALPN name has selected a route.
use std::{
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use proconsul_connections::{OpenConnections, record_end};
use proconsul_gossip::Pool;
use proconsul_mux::{
    Reason, Route,
    driver::{Accepted, Serve, Stream},
};
use proconsul_netrpc::{
    Answer, Fault,
    internal::ServerExt as _,
    server::{Connection, End, RpcService, Server, SessionServer, SingleServer, Stop},
};
use tracing::Instrument;

use crate::{
    cluster::Cluster, gossip::gateway, grpc_routes::GrpcRoutes, methods::TracedHandlers, snapshots::Snapshots,
    stream_resets::StreamResets,
};

/// Serves the routes of the server port and keeps a list of its connections.
pub(crate) struct RpcPort {
    rpc: Server<TracedHandlers>,
    /// Serves type byte 7: only the methods for clients that have no certificate yet.
    insecure: Server<TracedHandlers>,
    /// Serves type byte 5.
    snapshots: Snapshots,
    /// Serves type bytes 8 and 9, and the gRPC ports.
    grpc: Arc<GrpcRoutes>,
    /// net/rpc connections by their id in the port's registry.
    connections: OpenConnections<Connection>,
    /// Gossip pool between datacenters; `None`: the server has none.
    wan_pool: Option<Pool>,
    /// Serves type byte 1; `None`: the server keeps its data in memory.
    cluster: Option<Arc<Cluster>>,
    resets: Arc<StreamResets>,
}

impl RpcPort {
    pub(crate) fn new(
        rpc: Server<TracedHandlers>,
        insecure: Server<TracedHandlers>,
        snapshots: Snapshots,
        grpc: GrpcRoutes,
    ) -> Self {
        let resets = Arc::new(StreamResets::new());
        let noted = Arc::clone(&resets);
        Self {
            rpc: rpc.on_stream_reset(move |connection, reset| noted.note(connection, reset)),
            insecure,
            snapshots,
            grpc: Arc::new(grpc),
            connections: OpenConnections::default(),
            wan_pool: None,
            cluster: None,
            resets,
        }
    }

    /// Returns true if this server serves the route.
    pub(crate) const fn is_served(route: Route) -> bool {
        GrpcRoutes::carries(route)
            || matches!(route, Route::RpcSingle | Route::RpcMulti | Route::RpcInsecure | Route::Snapshot | Route::Raft)
            || Self::needs_wan_pool(route)
    }

    /// Returns true for gossip that comes through mesh gateways.
    const fn needs_wan_pool(route: Route) -> bool {
        matches!(route, Route::WanPacket | Route::WanStream)
    }

    /// Adds the gossip pool between datacenters, for what comes through mesh gateways.
    pub(crate) fn with_wan_pool(self, wan_pool: Option<Pool>) -> Self {
        Self { wan_pool, ..self }
    }

    /// Adds the cluster, for Raft's connections.
    pub(crate) fn with_cluster(self, cluster: Option<Arc<Cluster>>) -> Self {
        Self { cluster, ..self }
    }

    /// Asks every connection to end, including later ones.
    pub(crate) fn stop(&self, how: Stop) {
        self.connections.stop(how);
        self.snapshots.stop(how);
        self.grpc.stop(how);
    }

    /// Returns true after [`stop`](Self::stop).
    pub(crate) fn is_stopping(&self) -> bool {
        self.connections.is_stopping()
    }

    /// Number of open net/rpc and gRPC connections.
    pub(crate) fn connections(&self) -> usize {
        self.connections.count() + self.grpc.connections()
    }

    /// Streams that yamux sessions reset.
    pub(crate) fn resets(&self) -> &StreamResets {
        &self.resets
    }

    /// Saves and restores of snapshots.
    pub(crate) fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }

    /// gRPC connections.
    pub(crate) fn grpc(&self) -> &Arc<GrpcRoutes> {
        &self.grpc
    }

    /// The net/rpc connection with this id in the port's registry.
    pub(crate) fn connection(&self, id: u64) -> Option<Arc<Connection>> {
        self.connections.get(id)
    }

    /// Serves a connection that does not carry net/rpc.
    async fn other(&self, accepted: Accepted) -> Reason {
        match accepted.route {
            Route::Snapshot => {
                let Accepted { io, entry, peer, .. } = accepted;
                self.snapshots.serve_peer(io, Some(peer), |why| entry.note(why)).await
            }
            Route::Raft => match &self.cluster {
                Some(cluster) => cluster.replicated.serve(accepted).await,
                None => Reason::NotServed,
            },
            route if GrpcRoutes::carries(route) => self.grpc.serve_accepted(accepted).await,
            route if Self::needs_wan_pool(route) => {
                let (Accepted { io, peer, .. }, Some(pool)) = (accepted, &self.wan_pool) else {
                    return Reason::NotServed;
                };
                match route {
                    Route::WanPacket => gateway::packets(pool, io, peer).await,
                    _ => gateway::stream(pool, io, peer).await,
                }
            }
            _ => Reason::NotServed,
        }
    }
}

impl Serve for RpcPort {
    fn serves(&self, route: Route) -> bool {
        Self::is_served(route)
            && (self.wan_pool.is_some() || !Self::needs_wan_pool(route))
            && (self.cluster.is_some() || route != Route::Raft)
    }

    /// Serves a connection until it ends. An `async fn` would keep its argument beside the values derived from that argument, and this
    /// future is the memory that an idle connection takes.
    fn serve(&self, accepted: Accepted) -> impl Future<Output = Reason> + Send {
        let span = tracing::debug_span!("conn", peer = %accepted.peer, route = accepted.entry.label());
        let route = accepted.route;
        let is_net_rpc = matches!(route, Route::RpcSingle | Route::RpcMulti | Route::RpcInsecure);
        let mut net_rpc = None;
        let mut other: Option<Pin<Box<dyn Future<Output = Reason> + Send + '_>>> = None;
        if is_net_rpc {
            let id = accepted.entry.id();
            let guard = self.connections.register(id, Connection::with_id(id, accepted.peer));
            let connection = Arc::clone(&guard);
            let Accepted { io, entry, .. } = accepted;
            let serving = match route {
                Route::RpcMulti => Serving::Session(self.rpc.session(io, connection)),
                Route::RpcInsecure => Serving::Single(self.insecure.single(io, connection)),
                _ => Serving::Single(self.rpc.single(io, connection)),
            };
            net_rpc = Some((serving, guard, entry));
        } else {
            // Boxed: otherwise an idle net/rpc connection would take as much memory as the largest of these futures.
            other = Some(Box::pin(self.other(accepted)));
        }
        async move {
            match (&mut net_rpc, &mut other) {
                (Some((serving, guard, entry)), _) => {
                    let ended = serving.await;
                    record_end(guard, ended, entry)
                }
                (None, Some(other)) => other.await,
                (None, None) => Reason::NotServed,
            }
        }
        .instrument(span)
    }
}

/// Future that serves a net/rpc connection until it ends.
#[allow(clippy::large_enum_variant, reason = "it is all that a connection keeps: a box would only add to it")]
enum Serving<F> {
    Single(SingleServer<Stream, TracedHandlers, F>),
    Session(SessionServer<Stream, TracedHandlers, F>),
}

impl<F> Future for Serving<F>
where
    TracedHandlers: RpcService<F>,
    F: Future<Output = Result<Answer, Fault>> + Unpin,
{
    type Output = Result<(), End>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match self.get_mut() {
            Self::Single(single) => Pin::new(single).poll(cx),
            Self::Session(session) => Pin::new(session).poll(cx),
        }
    }
}
