//! [`Cluster`], a client that discovers all servers of a cluster and tracks them as they join and leave.
mod follow; // the list of servers, kept up to date

use std::{fmt, ops::Deref, sync::Arc, time::Duration};

use proconsul_router::{
    CONNECT_TIMEOUT, ConnectByName, Directory, Order, PoolOptions, Router, RouterOptions, ServerView,
};

use self::follow::{AddressSource, ServerTracker};
use crate::{Client, ConnectError, Dialler, Options, task::Task};

/// The default interval at which a [`Cluster`] refreshes its list of servers.
pub const CLUSTER_REFRESH: Duration = Duration::from_secs(30);
/// The maximum number of servers that a `Cluster` client tracks. Any further servers are ignored.
const CLUSTER_SERVERS_MAX: usize = 256;

/// The placeholder datacenter name under which the router lists the servers. A client talks to only one datacenter,
/// whose servers forward the requests for other datacenters.
pub(crate) const HERE: &str = "cluster";

/// The settings of a [`Cluster`], which is a client that discovers Consul's servers.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// The settings for the calls, such as timeouts, retries and the ACL token.
    pub client: Options,
    /// How calls are distributed. [`Order::Balanced`], the default, spreads reads over the servers. [`Order::Consul`]
    /// stays with one server, and switches when it fails and every few minutes.
    pub order: Order,
    /// How often the list of servers is refreshed. The default is [`CLUSTER_REFRESH`].
    pub refresh: Duration,
}

impl Default for ClusterOptions {
    fn default() -> Self {
        Self { client: Options::default(), order: Order::default(), refresh: CLUSTER_REFRESH }
    }
}

/// A client that discovers the servers of a cluster, and tracks them as they join and leave.
///
/// It dereferences to [`Client`], so it has all of that type's methods. Clones share their state.
///
/// It starts with a few addresses, and asks those servers for all others. Reads are balanced by latency and load, and
/// fail over at once when a server fails. Stale reads stay with one server. A write is retried only if no server can
/// have applied it.
#[derive(Clone)]
pub struct Cluster {
    client: Client,
    found: DiscoveredServers,
}

/// The router that balances calls over the discovered servers, and the background task that keeps its list of servers current.
#[derive(Clone)]
pub(crate) struct DiscoveredServers {
    pub(crate) router: Router,
    /// The name that errors give for the cluster if no server had been chosen yet.
    pub(crate) name: Arc<str>,
    _task: Arc<Task>,
}

impl Cluster {
    /// Discovers the servers of a cluster, starting from some of their addresses.
    ///
    /// Each address is `HOST:PORT`, with the server port (8300). A host name stands for all of its IP addresses, and is
    /// resolved again at each refresh. This must be called within a tokio runtime.
    ///
    /// # Errors
    /// [`ConnectError`]: no server answered.
    pub async fn discover<S: Into<String>>(
        addresses: impl IntoIterator<Item = S>,
        dialler: impl Dialler,
        options: ClusterOptions,
    ) -> Result<Self, Arc<ConnectError>> {
        let seeds: Vec<String> = addresses.into_iter().map(Into::into).collect();
        Self::start(seeds.join(", ").into(), AddressSource::Seeds(seeds), dialler, options).await
    }

    /// Creates a client that takes its servers from `watch`, which receives them through Consul's `WatchServers` gRPC stream.
    ///
    /// That list has no ports, so `server_port` gives the port for net/rpc, which is normally 8300.
    ///
    /// # Errors
    /// [`ConnectError`]: no list came within [`Options::dial_timeout`], or no server in it answers.
    #[cfg(feature = "grpc")]
    pub async fn follow(
        watch: &crate::grpc::ServerWatch,
        server_port: u16,
        dialler: impl Dialler,
        options: ClusterOptions,
    ) -> Result<Self, Arc<ConnectError>> {
        let mut lists = watch.lists();
        // Ignore a timeout here. Without a list there are no servers, and `start` reports that as its error.
        drop(tokio::time::timeout(options.client.dial_timeout, lists.wait_for(|list| !list.is_empty())).await);
        let source = AddressSource::Lists { lists, server_port, _watch: watch.clone() };
        Self::start("the servers of WatchServers".into(), source, dialler, options).await
    }

    async fn start(
        name: Arc<str>,
        source: AddressSource,
        dialler: impl Dialler,
        options: ClusterOptions,
    ) -> Result<Self, Arc<ConnectError>> {
        let directory = Directory::new(HERE, "", options.order, (options.client.random)()).with_leader_checks();
        let router = Router::new(directory, connect_by_name(dialler, &options.client), router_options(&options.client));
        let mut tracker = ServerTracker::new(router.clone(), source, options.refresh);
        tracker.refresh().await?;
        let task = Arc::new(Task(tokio::spawn(tracker.run())));
        let found = DiscoveredServers { router, name, _task: task };
        Ok(Self { client: Client::of(found.clone(), options.client), found })
    }

    /// Returns a channel for generated gRPC clients, which calls the servers on their server port.
    ///
    /// The router chooses a server for each call. A read-only stream fails with `UNAVAILABLE` when its server is
    /// removed or is cut off from its leader, so that you can restart it on another server.
    ///
    /// gRPC calls and streaming subscriptions that carry no ACL token are sent with [`Options::token`].
    #[cfg(feature = "grpc")]
    pub fn grpc(&self, options: crate::grpc::GrpcOptions) -> crate::grpc::GrpcChannel {
        let token = self.options().token.clone().unwrap_or_default();
        self.found
            .router
            .consul_grpc(HERE, options)
            .with_token(move || crate::Secret::new(token.get().reveal().to_str_lossy()))
    }

    /// Returns the client, for functions that take one, such as `Session::create`.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Returns the known servers with their health.
    pub fn servers(&self) -> Vec<ServerView> {
        self.found.router.view()
    }
}

impl Deref for Cluster {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").field("servers", &self.servers()).finish_non_exhaustive()
    }
}

/// Converts a client's options to the options of its router, which picks servers and retries calls.
pub(crate) fn router_options(options: &Options) -> RouterOptions {
    // The router needs no limit on concurrent calls, because the client enforces that limit itself, in `Gates`.
    let pool = PoolOptions {
        calls_max: usize::MAX,
        connect_timeout: CONNECT_TIMEOUT.max(options.dial_timeout),
        ..PoolOptions::default()
    };
    RouterOptions { pool, hold: options.hold, backoff: options.backoff, seed: (options.random)() }
}

/// Creates the connector that opens yamux connections to servers, with the dial timeout and the connection settings from the client's
/// options.
pub(crate) fn connect_by_name(dialler: impl Dialler, options: &Options) -> ConnectByName {
    let mut connect = ConnectByName::new(dialler);
    connect.dial_timeout = options.dial_timeout;
    connect.session.yamux = Arc::new(options.yamux.clone());
    connect.session.idle_streams_max = options.idle_streams_max;
    connect
}
