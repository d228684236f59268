//! The handle `Remote`, which assembles a client agent's router, cache and token resolver.
use std::{fmt, sync::Arc, time::Duration};

use proconsul_agent::host::{GrpcReply, GrpcRequest, GrpcStatus, SnapshotStream};
use proconsul_backend::{CallError, SharedBackend};
use proconsul_router::{
    Area, Connect, Router, RpcSessionOptions, TcpConnect,
    internal::{CLIENT_IDLE_STREAMS_MAX, TcpConnectExt},
};
use proconsul_services::{Rights, acl::Resolver};
use proconsul_structs::{Token, query::QueryMeta, snapshot::SnapshotRequest};
use proconsul_tls::Tls;

use crate::remote::{
    RateLimit, RemoteSettings,
    backend::{Queries, RemoteBackend},
    grpc::Grpc,
    servers::Servers,
    snapshot,
    tokens::Tokens,
};

/// A client agent's link to the servers of its datacenter. Clones are the same link.
///
/// Report gossip's member events to its [`router`](Self::router), and keep [`run`](Self::run) running beside the calls.
#[derive(Clone)]
pub(crate) struct Remote(pub(crate) Arc<Parts>);

pub(crate) struct Parts {
    pub(crate) servers: Arc<Servers>,
    pub(crate) queries: Queries,
    pub(crate) tokens: Arc<Tokens>,
    grpc: Grpc,
}

impl Remote {
    /// Creates a link that knows no server yet. `connect` is usually [`Remote::tcp`]. Must be called within a tokio runtime, on which
    /// the cache's tasks run.
    pub(crate) fn new(settings: &RemoteSettings, connect: impl Connect) -> Self {
        let servers = Arc::new(Servers::new(settings, connect));
        let grpc = Grpc::new(&servers);
        let subscriptions = settings.use_streaming_backend.then(|| grpc.subscriptions());
        let tokens = Arc::new(Tokens::new(settings, &servers));
        let queries = Queries::new(Arc::clone(&servers) as _, &tokens, subscriptions, settings.entry_fetch_rate);
        Self(Arc::new(Parts { servers, queries, tokens, grpc }))
    }

    /// Returns the dialler of a client agent of this datacenter. Without `tls`, connections are in clear.
    pub(crate) fn tcp(datacenter: &str, tls: Option<Tls>) -> TcpConnect {
        let options = RpcSessionOptions { idle_streams_max: CLIENT_IDLE_STREAMS_MAX, ..RpcSessionOptions::default() };
        TcpConnect::new(datacenter, tls).with_session_options(options).with_ordered_writes()
    }

    /// Returns the typed entry for the agent, the HTTP API, DNS and xDS.
    pub(crate) fn backend(&self) -> SharedBackend {
        SharedBackend::new(RemoteBackend(self.clone()))
    }

    /// Returns the router. Report each member event of the LAN pool to [`Router::member_changed`], with [`Area::Lan`].
    pub(crate) fn router(&self) -> &Router {
        &self.0.servers.router
    }

    /// Returns the resolver of tokens, which also holds `acl.tokens`.
    pub(crate) fn resolver(&self) -> &Arc<Resolver> {
        &self.0.tokens.resolver
    }

    /// Resolves a token as [`Host::rights`](proconsul_agent::host::Host::rights) describes. While no server responds,
    /// `acl.down_policy` decides.
    ///
    /// # Errors
    /// The token does not exist, or `limits.rpc_rate` is reached.
    pub(crate) async fn rights(&self, token: &Token) -> Result<Rights, CallError> {
        self.0.tokens.rights(token).await
    }

    /// Saves or restores a snapshot through a server, as [`Host::snapshot`](proconsul_agent::host::Host::snapshot) describes.
    ///
    /// # Errors
    /// The request was refused, `input` failed, or no server was reached.
    pub(crate) async fn snapshot(
        &self,
        request: SnapshotRequest,
        input: Option<SnapshotStream>,
    ) -> Result<(QueryMeta, SnapshotStream), CallError> {
        snapshot::through_server(&self.0.servers, &request, input).await
    }

    /// Calls a unary gRPC method of a server, as [`Host::grpc`](proconsul_agent::host::Host::grpc) describes.
    ///
    /// # Errors
    /// The status of the call, unless it is `OK`.
    pub(crate) async fn grpc(&self, request: GrpcRequest) -> Result<GrpcReply, GrpcStatus> {
        Box::pin(self.0.grpc.unary(request)).await
    }

    /// Sets the number of members of the LAN pool. The more there are, the more rarely the agent changes its server, and the longer
    /// the time over which agents return after an outage.
    pub(crate) fn set_cluster_size(&self, members: usize) {
        self.router().set_members(Area::Lan, members);
        self.0.servers.set_cluster_size(members);
    }

    /// Replaces `limits.rpc_rate` and `limits.rpc_max_burst`, with a full bucket.
    pub(crate) fn set_rpc_rate(&self, limit: RateLimit) {
        self.0.servers.set_rate(limit);
    }

    /// Replaces `limits.rpc_client_timeout`; zero: none.
    pub(crate) fn set_call_timeout(&self, timeout: Duration) {
        self.0.servers.set_call_timeout(timeout);
    }

    /// Replaces `cache.entry_fetch_rate` and `cache.entry_fetch_max_burst`.
    pub(crate) fn set_entry_fetch_rate(&self, limit: RateLimit) {
        self.0.queries.cache.set_fetch_rate(limit);
    }

    /// Rebalances, probes servers that failed, renews tokens and expires cache entries, until the future is dropped.
    pub(crate) async fn run(&self) {
        let Parts { servers, queries, tokens, .. } = &*self.0;
        let (routing, tokens) = (Box::pin(servers.router.run()), Box::pin(tokens.resolver.run_on_client()));
        tokio::join!(routing, Box::pin(servers.probe_during_outages()), tokens, queries.cache.expire());
    }

    /// Empties the cache and closes the connections. Calls in flight fail, and later calls are refused.
    pub(crate) async fn close(&self) {
        self.0.queries.cache.clear();
        self.router().pool().close().await;
    }
}

impl fmt::Debug for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Remote").field("datacenter", &self.0.servers.datacenter).finish_non_exhaustive()
    }
}
