//! Access to a running server for the agent and the listeners of its own process.
mod client_backend; // applies limits and metrics to calls from the same process
mod node; // the parts that servers and client agents share

use std::{net::SocketAddr, sync::Arc};

use http::{Request, Response};
use proconsul_admin::{Proxies, view::Snapshot};
use proconsul_backend::SharedBackend;
use proconsul_client::grpc::GrpcChannel;
use proconsul_grpc::Handler;
use proconsul_raft::Raft;
use proconsul_services::{Consensus, Services, autopilot::ready_servers};
use tokio::io::DuplexStream;
use tonic::body::Body;

pub use self::node::LocalNode;
pub(crate) use self::{client_backend::ClientBackend, node::AgentViewSlot};
use crate::{admin::AdminSource, cluster::Cluster, rpc_port::RpcPort};

/// Handle of a running server that outlives a borrow of the [`Server`](crate::Server). Clones are cheap.
#[derive(Clone)]
pub struct LocalServer {
    pub(crate) services: Arc<Services>,
    pub(crate) backend: ClientBackend,
    pub(crate) port: Arc<RpcPort>,
    pub(crate) admin: AdminSource,
    pub(crate) node: LocalNode,
}

impl LocalServer {
    /// The state store, the ACL resolver and the settings.
    pub fn services(&self) -> &Arc<Services> {
        &self.services
    }

    /// Typed entry whose calls count against `limits.rpc_rate` and `limits.request_limits`, and in `rpc.server.call`.
    pub fn backend(&self) -> SharedBackend {
        SharedBackend::new(self.backend.clone())
    }

    /// Sets `limits.rpc_rate` (calls a second; negative: no limit) and `limits.rpc_max_burst` of the [backend](Self::backend).
    pub fn set_client_rate(&self, rate: f64, burst: u32) {
        self.backend.set_rate(rate, burst);
    }

    /// Consensus; `None`: the server keeps its data in memory.
    pub fn raft(&self) -> Option<&Raft> {
        self.node.cluster.as_deref().map(Cluster::raft)
    }

    /// The parts that a client agent has too.
    pub fn node(&self) -> &LocalNode {
        &self.node
    }

    /// Describes the connections and calls of the server port, as the admin page shows them.
    pub async fn port_view(&self) -> Snapshot {
        proconsul_admin::snapshot(&self.admin).await
    }

    /// Serves one snapshot request on `io`, as on a connection with type byte 5.
    ///
    /// # Errors
    /// The exchange ended early. A file that was being sent is incomplete then.
    pub async fn serve_snapshot(&self, io: &mut DuplexStream) -> Result<(), String> {
        let cause = std::sync::OnceLock::new();
        self.port.snapshots().serve(io, |why| drop(cause.set(why))).await;
        cause.into_inner().map_or(Ok(()), Err)
    }

    /// Serves xDS on the gRPC ports with `service`, and its streams on the admin listeners, for as long as the service exists. Only the
    /// first call has an effect.
    pub fn serve_xds<S: Handler + Proxies>(&self, service: &Arc<S>) {
        self.port.grpc().serve_xds(service);
    }

    /// Number of servers of the datacenter that autopilot finds ready, this one included if it is.
    pub fn ready_server_count(&self) -> usize {
        self.node.cluster.as_ref().map_or(1, |cluster| ready_servers(&Consensus::state(&*cluster.membership)).count())
    }

    /// Waits until this server loses its leader while the other servers have one, or may have one. It resolves once for each such loss.
    pub async fn cut_off(&self) {
        match &self.node.cluster {
            Some(cluster) => Box::pin(cluster.cut_off()).await,
            None => std::future::pending().await,
        }
    }

    /// Returns a gRPC channel to the live servers of this datacenter; `None`: this server runs without a cluster.
    pub fn servers_channel(&self) -> Option<GrpcChannel> {
        self.node.cluster.as_ref().map(|cluster| cluster.servers_channel())
    }

    /// Serves a unary gRPC call of the client at `peer`, with the internal services or with the services of the gRPC ports.
    pub async fn call_grpc(&self, request: Request<Body>, peer: SocketAddr, is_internal: bool) -> Response<Body> {
        self.port.grpc().call_locally(request, peer, is_internal).await
    }
}

impl std::fmt::Debug for LocalServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LocalServer").finish_non_exhaustive()
    }
}
