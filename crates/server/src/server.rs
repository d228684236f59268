//! Start and stop of a server.
mod reload; // configuration changes at run time
pub(crate) mod served; // lists the methods and routes of a server
mod start; // assembly of a server

use std::{net::SocketAddr, path::Path, pin::pin, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use proconsul_admin::{Address, Token};
use proconsul_dns::driver::Answerer;
use proconsul_gossip::Pool;
use proconsul_grpc::Health;
use proconsul_layers::{RequestLimits, RequestRates};
use proconsul_mux::driver;
use proconsul_netrpc::server::Stop;
use proconsul_raft::Raft;
use proconsul_services::{ServerBackend, Services, blocking::ParkedQueries, events::Feed};
use proconsul_state::Store;
use proconsul_structs::catalog::RegisterRequest;
use proconsul_tls::Tls;
use proconsul_types::MethodRow;
use tokio::{
    sync::{Notify, watch},
    task::{JoinHandle, JoinSet},
    time::{Instant as Deadline, sleep, timeout, timeout_at},
};

use crate::{
    Config, Setup, StartError,
    admin::Admins,
    agent_tokens::AgentTokens,
    cluster::Cluster,
    forwarding::Forwarder,
    gossip::Pools,
    local::{ClientBackend, LocalNode, LocalServer},
    rpc_port::RpcPort,
    supervisor::Supervisor,
};

/// Time between two looks whether the last call of a server that stops has ended.
const DRAIN_POLL: Duration = Duration::from_millis(10);

/// Time that connections have to end after they were told to close at once.
const FORCED_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Reason for a server to stop by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// It has left its pools: an operator asked for it.
    Left,
    /// No member that it was to join was reached (`retry_max`).
    JoinedNobody,
}

/// A running server.
pub struct Server {
    rpc_address: SocketAddr,
    advertised: SocketAddr,
    node_name: String,
    datacenter: String,
    services: Arc<Services>,
    agent_tokens: Arc<AgentTokens>,
    /// The node as its agent registers it.
    registration: watch::Sender<RegisterRequest>,
    backend: ServerBackend,
    client_backend: ClientBackend,
    /// `None`: no other server is known.
    forwarder: Option<Arc<Forwarder>>,
    parked_queries: Arc<ParkedQueries>,
    feed: Arc<Feed>,
    store: Arc<Store>,
    port: Arc<RpcPort>,
    registry: Arc<driver::Registry>,
    served: Vec<&'static MethodRow>,
    request_limits: Arc<RequestLimits>,
    tls: Tls,
    admins: Admins,
    stop_accepting: watch::Sender<bool>,
    accepting: JoinHandle<()>,
    grpc_accepting: JoinSet<()>,
    grpc_addresses: [Option<SocketAddr>; 2],
    /// Gossip pools; `None`: the server has none.
    pools: Option<Arc<Pools>>,
    /// `None`: the server keeps its data in memory.
    cluster: Option<Arc<Cluster>>,
    /// Says that the server has left its pools because an operator asked for it.
    left: Arc<Notify>,
    health: Health,
    dns: Arc<Answerer<ServerBackend>>,
    /// Task that keeps `health` up to date; `None`: it never changes.
    reporting: Option<JoinHandle<()>>,
    /// Tasks that run the leader tasks, and that evaluate parked queries, publish events, remove old slow calls and watch the certificate files.
    background_tasks: Vec<JoinHandle<()>>,
    /// `None`: the server keeps no counts of token usage on disk.
    usage_file: Option<Arc<crate::token_usage::UsageFile>>,
    supervisor: Supervisor,
}

impl Server {
    /// Starts a single server that keeps all data in memory. It accepts requests when this returns.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start(config: Config) -> Result<Self, StartError> {
        Self::start_with_setup(config, Setup::default()).await
    }

    /// Starts a server with any of its optional parts: gossip, a cluster, ACLs, settings of the service mesh. A server with a
    /// cluster has read its data when this returns, and may still lack a leader.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start_with_setup(config: Config, setup: Setup) -> Result<Self, StartError> {
        Self::start_boxed(config, setup).await
    }

    /// An `async fn` is compiled in each crate that awaits it, together with the tasks that it spawns. Behind this box the server's
    /// tasks are compiled once, and with the optimization level of this crate.
    #[inline(never)]
    fn start_boxed(config: Config, setup: Setup) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::start_all(config, setup))
    }

    /// Address that the server port listens on.
    pub fn rpc_address(&self) -> SocketAddr {
        self.rpc_address
    }

    /// Advertised address of the server port.
    pub fn advertised_address(&self) -> SocketAddr {
        self.advertised
    }

    /// First address of the gRPC port without TLS; `None`: it has none.
    pub fn grpc_address(&self) -> Option<SocketAddr> {
        self.grpc_addresses[0]
    }

    /// First address of the gRPC port with TLS; `None`: it has none.
    pub fn grpc_tls_address(&self) -> Option<SocketAddr> {
        self.grpc_addresses[1]
    }

    /// Address of the datacenter's gossip pool; `None`: the server has no gossip.
    pub fn serf_lan_address(&self) -> Option<SocketAddr> {
        self.pools.as_ref().map(|pools| pools.lan.address())
    }

    /// Address of the gossip pool between datacenters; `None`: the server has none.
    pub fn serf_wan_address(&self) -> Option<SocketAddr> {
        self.pools.as_ref()?.wan.as_ref().map(Pool::address)
    }

    /// Leaves the cluster and the gossip pools, so that other members do not take the stop for a failure. Call it before
    /// [`stop`](Self::stop).
    pub async fn leave(&self) {
        match (&self.cluster, &self.pools) {
            (Some(cluster), _) => cluster.leave().await,
            (None, Some(pools)) => pools.leave().await,
            (None, None) => {}
        }
    }

    /// Consensus of this server; `None`: it keeps its data in memory.
    pub fn raft(&self) -> Option<&Raft> {
        self.cluster.as_deref().map(Cluster::raft)
    }

    /// Waits until the server cannot vouch for its data any more, or one of its long-lived tasks has died, and returns
    /// cause and remedy. It should be stopped then.
    pub async fn failed(&self) -> String {
        match &self.cluster {
            Some(cluster) => tokio::select! {
                biased;
                cause = cluster.failed() => cause,
                cause = self.supervisor.failed() => cause,
            },
            None => self.supervisor.failed().await,
        }
    }

    /// Compares the stores of the datacenter's proconsul servers at one index, as the leader does at intervals, and returns the
    /// names of those that differ from most. `None`: this server does not lead, or no other answered.
    pub async fn differing_stores(&self) -> Option<Vec<String>> {
        self.cluster.as_ref()?.differing_stores().await
    }

    /// Waits until there is a reason to stop: an operator asked the server to leave, or it gave up joining (`retry_max`).
    pub async fn must_stop(&self) -> StopReason {
        let gave_up = async {
            match &self.pools {
                Some(pools) => pools.gave_up.notified().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = self.left.notified() => StopReason::Left,
            () = gave_up => StopReason::JoinedNobody,
        }
    }

    /// Name of the node in the catalog.
    pub fn node_name(&self) -> &str {
        &self.node_name
    }

    /// Id of the node in the catalog.
    pub fn node_id(&self) -> String {
        self.registration.borrow().id.to_string()
    }

    /// The datacenter.
    pub fn datacenter(&self) -> &str {
        &self.datacenter
    }

    /// Methods that this server answers.
    pub fn served(&self) -> &[&'static MethodRow] {
        &self.served
    }

    /// Number of net/rpc and gRPC connections being served.
    pub fn connections(&self) -> usize {
        self.port.connections()
    }

    /// Registry of connections on the server port and the gRPC ports, with the reasons why earlier ones ended.
    pub fn registry(&self) -> &Arc<driver::Registry> {
        &self.registry
    }

    /// gRPC connections of every port.
    pub fn grpc_connections(&self) -> Vec<Arc<proconsul_grpc::Connection>> {
        self.port.grpc().list()
    }

    /// Certificates and the verification policy for clients.
    pub fn tls(&self) -> &Tls {
        &self.tls
    }

    /// Rate limits of calls that are in effect.
    pub fn request_limits(&self) -> RequestRates {
        self.request_limits.rates()
    }

    /// Replaces the rate limits, from the next call on.
    fn set_request_limits(&self, rates: RequestRates) {
        self.request_limits.set(rates);
    }

    /// Addresses of the admin listeners, in the order of [`Config::admin`]. Listeners whose port was taken are left out.
    pub fn admin_addresses(&self) -> &[Address] {
        &self.admins.addresses
    }

    /// Token that permits everything over the TCP admin listener, whatever the ACLs say; new at each start.
    pub fn admin_token(&self) -> &Token {
        &self.admins.token
    }

    /// File with the [admin token](Self::admin_token), of mode 0600; `None`: the server has no data directory, or no TCP admin listener.
    pub fn admin_token_file(&self) -> Option<&Path> {
        self.admins.token_file.as_deref()
    }

    /// Stops the server. A leader first hands leadership over.
    ///
    /// It accepts no more connections and calls, drops handshakes, answers parked queries with the current data,
    /// and lets running calls end. Connections that are left after `grace` are closed. The admin listeners finish the answers that
    /// they have begun, and end too.
    pub async fn stop(self, grace: Duration) {
        let Self {
            stop_accepting,
            accepting,
            mut grpc_accepting,
            background_tasks,
            usage_file,
            port,
            parked_queries,
            feed,
            admins,
            health,
            reporting,
            pools,
            cluster,
            ..
        } = self;
        if let Some(cluster) = &cluster {
            cluster.hand_over().await;
        }
        let end = Deadline::now() + grace;
        reporting.iter().for_each(JoinHandle::abort);
        health.stop().await;
        stop_accepting.send_replace(true);
        port.stop(Stop::Drain);
        parked_queries.close();
        feed.close();
        admins.stop();
        if let Some(cluster) = &cluster {
            // Running calls need Raft, and its connections keep the port open.
            while port.connections() > 0 && Deadline::now() < end {
                sleep(DRAIN_POLL).await;
            }
            cluster.raft().shutdown().await;
        }
        let abort = accepting.abort_handle();
        let mut ended = pin!(async {
            // A panic of the task is in the log already.
            let _ended = accepting.await;
            while grpc_accepting.join_next().await.is_some() {}
        });
        if timeout_at(end, &mut ended).await.is_err() {
            tracing::info!(connections = port.connections(), "connections are still busy; closing them");
            port.stop(Stop::Now);
            if timeout(FORCED_CLOSE_TIMEOUT, &mut ended).await.is_err() {
                abort.abort();
            }
        }
        if timeout_at(end, admins.ended()).await.is_err() {
            tracing::info!("an admin listener is still busy; closing it");
        }
        background_tasks.iter().for_each(JoinHandle::abort);
        if let Some(file) = usage_file {
            file.close().await;
        }
        if let Some(pools) = pools {
            pools.shut_down();
        }
        tracing::info!("server stopped");
    }
}

/// The parts of a server that its node and the tests use.
pub trait ServerInternals {
    /// ACLs and service mesh of this server.
    fn services(&self) -> &Arc<Services>;

    /// Typed entry to this server's methods. Its calls are forwarded and authorized as a client's are, and pass no rate limit.
    fn backend(&self) -> &ServerBackend;

    /// Handle for the agent and the listeners of this process.
    fn local(&self) -> LocalServer;

    /// Answerer of the gRPC DNS service, for the DNS ports of the same process.
    fn dns(&self) -> &Arc<Answerer<ServerBackend>>;

    /// Parked blocking queries.
    fn parked_queries(&self) -> &Arc<ParkedQueries>;

    /// The state store.
    fn store(&self) -> &Arc<Store>;

    /// As [`Server::reconfigure`], but it closes no connection.
    fn reconfigure_for_new_connections(&self, config: Config) -> impl Future<Output = Result<(), StartError>> + Send;
}

impl ServerInternals for Server {
    fn reconfigure_for_new_connections(&self, config: Config) -> impl Future<Output = Result<(), StartError>> + Send {
        self.apply_settings(config)
    }

    fn services(&self) -> &Arc<Services> {
        &self.services
    }

    fn backend(&self) -> &ServerBackend {
        &self.backend
    }

    fn local(&self) -> LocalServer {
        LocalServer {
            services: Arc::clone(&self.services),
            backend: self.client_backend.clone(),
            port: Arc::clone(&self.port),
            admin: self.admins.source.clone(),
            node: LocalNode {
                registration: self.registration.subscribe(),
                agent_tokens: Arc::clone(&self.agent_tokens),
                tls: self.tls.clone(),
                pools: self.pools.clone(),
                cluster: self.cluster.clone(),
                left: Arc::clone(&self.left),
                agent_view: Arc::clone(self.admins.source.agent_view()),
            },
        }
    }

    fn dns(&self) -> &Arc<Answerer<ServerBackend>> {
        &self.dns
    }

    fn parked_queries(&self) -> &Arc<ParkedQueries> {
        &self.parked_queries
    }

    fn store(&self) -> &Arc<Store> {
        &self.store
    }
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server").field("rpc_address", &self.rpc_address).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{GossipConfig, PortAt};

    #[tokio::test]
    async fn a_server_whose_gossip_has_died_fails() {
        let config = Config { server_port: 0, grpc: PortAt::Off, grpc_tls: PortAt::Off, ..Config::dev() };
        let mut gossip = GossipConfig { wan: None, ..GossipConfig::dev() };
        gossip.lan.port = PortAt::At(0);
        let server =
            Server::start_with_setup(config, Setup { gossip: Some(gossip), ..Setup::default() }).await.unwrap();
        server.pools.as_ref().unwrap().lan.shut_down();
        let cause = timeout(Duration::from_secs(30), server.failed()).await.unwrap();
        assert!(cause.contains("LAN gossip"), "{cause}");
    }
}
