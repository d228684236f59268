//! Access to a running server for the agent and the listeners of its own process.
mod client_backend; // the typed entry behind the limits and metrics of a client's call

use std::{
    net::SocketAddr,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use proconsul_admin::{Proxies, view::AgentTokenRequest};
use proconsul_backend::SharedBackend;
use proconsul_gossip::Pool;
use proconsul_grpc::Handler;
use proconsul_raft::Raft;
use proconsul_services::{Consensus, Services, autopilot::ready_servers};
use proconsul_structs::{Token, catalog::RegisterRequest};
use proconsul_tls::Tls;
use tokio::{
    io::DuplexStream,
    sync::{Notify, watch},
    task::spawn_blocking,
};

pub(crate) use self::client_backend::ClientBackend;
use crate::{agent_tokens::AgentTokens, cluster::Cluster, gossip::Pools, rpc_port::RpcPort};

/// Handle of a running server that outlives a borrow of the [`Server`](crate::Server). Clones are cheap.
#[doc(hidden)]
#[derive(Clone)]
pub struct LocalServer {
    pub(crate) services: Arc<Services>,
    pub(crate) backend: ClientBackend,
    pub(crate) registration: watch::Receiver<RegisterRequest>,
    pub(crate) agent_tokens: Arc<AgentTokens>,
    pub(crate) port: Arc<RpcPort>,
    pub(crate) tls: Tls,
    pub(crate) pools: Option<Arc<Pools>>,
    pub(crate) cluster: Option<Arc<Cluster>>,
    pub(crate) left: Arc<Notify>,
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

    /// The node's registration in the catalog: id, addresses and metadata. It changes with a reload.
    pub fn registration(&self) -> watch::Receiver<RegisterRequest> {
        self.registration.clone()
    }

    /// Certificates.
    pub fn tls(&self) -> &Tls {
        &self.tls
    }

    /// Consensus; `None`: the server keeps its data in memory.
    pub fn raft(&self) -> Option<&Raft> {
        self.cluster.as_deref().map(Cluster::raft)
    }

    /// Gossip pool of the datacenter; `None`: the server has no gossip.
    pub fn lan(&self) -> Option<&Pool> {
        self.pools.as_ref().map(|pools| &pools.lan)
    }

    /// Gossip pool between datacenters; `None`: the server has none.
    pub fn wan(&self) -> Option<&Pool> {
        self.pools.as_ref()?.wan.as_ref()
    }

    /// True if other datacenters are reached through mesh gateways, so that the WAN pool cannot be joined by address.
    pub fn federates_through_gateways(&self) -> bool {
        self.pools.as_ref().is_some_and(|pools| pools.through_gateways)
    }

    /// Number of known datacenters, this one included.
    pub fn datacenter_count(&self) -> usize {
        self.pools.as_ref().map_or(1, |pools| pools.router.datacenters().len().max(1))
    }

    /// Calls `listener` with the Lamport time, name and payload of each user event of the datacenter's pool. It replaces an earlier
    /// listener, and must not block.
    pub fn on_user_event(&self, listener: impl Fn(u64, &str, &Bytes) + Send + 'static) {
        if let Some(pools) = &self.pools {
            *pools.user_events.lock() = Some(Box::new(listener));
        }
    }

    /// Leaves the cluster and the pools, then makes [`Server::must_stop`](crate::Server::must_stop) return. The leave continues if the
    /// future is dropped.
    pub async fn leave_and_stop(&self) {
        let Self { pools, cluster, left, .. } = self.clone();
        // A panic of the task is in the log already.
        let _ended = crate::gossip::leave_and_stop(pools, cluster, left).await;
    }

    /// Sets the token with this key of `acl.tokens`, and persists it if the settings say so.
    ///
    /// # Errors
    /// ACLs are off, the key is unknown, or the file cannot be written. Nothing changes then.
    pub async fn set_token(&self, kind: &str, token: &Token) -> Result<(), String> {
        let request = AgentTokenRequest { kind: kind.to_owned(), secret: token.reveal().to_string() };
        let tokens = Arc::clone(&self.agent_tokens);
        spawn_blocking(move || tokens.set(request).map(drop)).await.map_err(|error| error.to_string())?
    }

    /// The token `config_file_service_registration`, if it was set at run time or is persisted. It overrides the configured token.
    pub fn registration_token(&self) -> Option<Token> {
        self.agent_tokens.registration()
    }

    /// Receiver that is marked as changed whenever a token is set or reloaded.
    pub fn token_changes(&self) -> watch::Receiver<()> {
        self.agent_tokens.changes()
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
        let service: Weak<S> = Arc::downgrade(service);
        self.port.grpc().serve_xds(service.clone(), service);
    }

    /// Number of servers of the datacenter that autopilot finds ready, this one included if it is.
    pub fn ready_server_count(&self) -> usize {
        self.cluster.as_ref().map_or(1, |cluster| ready_servers(&Consensus::state(&*cluster.membership)).count())
    }

    /// Serves HTTP/2 on `io` for the client at `peer`, with the internal gRPC services or with those of the gRPC ports.
    pub async fn serve_grpc(&self, io: DuplexStream, peer: SocketAddr, is_internal: bool) {
        self.port.grpc().serve_local(io, peer, is_internal).await;
    }
}

impl std::fmt::Debug for LocalServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LocalServer").finish_non_exhaustive()
    }
}
