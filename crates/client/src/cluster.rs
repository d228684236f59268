//! Servers of a cluster, found and followed.
mod follow; // the list of servers, kept up to date

use std::{fmt, ops::Deref, sync::Arc, time::Duration};

use proconsul_router::{
    CONNECT_TIMEOUT, ConnectByName, Directory, Order, PoolOptions, Router, RouterOptions, ServerView,
};

use self::follow::{Follower, Source};
use crate::{Client, ConnectError, Dialler, Options, task::Task};

/// Time between two looks for new servers.
pub const CLUSTER_REFRESH: Duration = Duration::from_secs(30);
/// Number of servers that are kept of a list; the others are ignored.
const CLUSTER_SERVERS_MAX: usize = 256;

/// Name under which the router has the servers: a client knows one datacenter, and servers forward requests for other datacenters.
pub(crate) const HERE: &str = "cluster";

/// Settings of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// Settings of its client.
    pub client: Options,
    /// [`Order::Balanced`], the default, spreads reads over the servers. [`Order::Consul`] uses one server until it fails, and another one
    /// every few minutes.
    pub order: Order,
    /// See [`CLUSTER_REFRESH`].
    pub refresh: Duration,
}

impl Default for ClusterOptions {
    fn default() -> Self {
        Self { client: Options::default(), order: Order::default(), refresh: CLUSTER_REFRESH }
    }
}

/// A client of a cluster whose servers come and go. It has all methods of [`Client`]. Clones are the same cluster.
///
/// It starts with a few addresses, and learns of all other servers from these. Reads are spread by latency and load, and go
/// to another one at once when a server fails. Stale reads stay with one server. A write is made again only if no server can have applied it.
#[derive(Clone)]
pub struct Cluster {
    client: Client,
    found: Found,
}

/// Servers that were found, and the task that follows them.
#[derive(Clone)]
pub(crate) struct Found {
    pub(crate) router: Router,
    /// Name for errors, before a server was chosen.
    pub(crate) name: Arc<str>,
    _task: Arc<Task>,
}

impl Cluster {
    /// Finds the servers of a cluster by some of their addresses: `HOST:PORT`, where the port is the server port (8300). A name stands for
    /// all its addresses, and is looked up again and again. Must be used within a tokio runtime.
    ///
    /// # Errors
    /// [`ConnectError`]: no server answered.
    pub async fn discover<S: Into<String>>(
        addresses: impl IntoIterator<Item = S>,
        dialler: impl Dialler,
        options: ClusterOptions,
    ) -> Result<Self, Arc<ConnectError>> {
        let seeds: Vec<String> = addresses.into_iter().map(Into::into).collect();
        Self::start(seeds.join(", ").into(), Source::Seeds(seeds), dialler, options).await
    }

    /// Follows the list of servers that a cluster sends to its data planes (`WatchServers`). `server_port`: the port of net/rpc, 8300, which
    /// that list does not tell.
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
        // Without a list there is no server, which the start says.
        drop(tokio::time::timeout(options.client.dial_timeout, lists.wait_for(|list| !list.is_empty())).await);
        let source = Source::Lists { lists, server_port, _watch: watch.clone() };
        Self::start("the servers of WatchServers".into(), source, dialler, options).await
    }

    async fn start(
        name: Arc<str>,
        source: Source,
        dialler: impl Dialler,
        options: ClusterOptions,
    ) -> Result<Self, Arc<ConnectError>> {
        let directory = Directory::new(HERE, "", options.order, (options.client.random)()).with_leader_checks();
        let router = Router::new(directory, connect_by_name(dialler, &options.client), router_options(&options.client));
        let mut follower = Follower::new(router.clone(), source, options.refresh);
        follower.refresh().await?;
        let task = Arc::new(Task(tokio::spawn(follower.run())));
        let found = Found { router, name, _task: task };
        Ok(Self { client: Client::of(found.clone(), options.client), found })
    }

    /// A channel for generated clients of gRPC on the server port. Each call goes to the server that suits best. A stream that only reads
    /// fails with `UNAVAILABLE` when its server is removed or cut off from its leader, so that it can start again elsewhere.
    ///
    /// Calls and views without a token of their own get [`Options::token`].
    #[cfg(feature = "grpc")]
    pub fn grpc(&self, options: crate::grpc::GrpcOptions) -> crate::grpc::GrpcChannel {
        let token = self.options().token.clone().unwrap_or_default();
        self.found
            .router
            .consul_grpc(HERE, options)
            .with_token(move || crate::Secret::new(token.get().reveal().to_str_lossy()))
    }

    /// The client, for what takes one: watches, sessions, locks.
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

/// Returns the router's part of a client's settings.
pub(crate) fn router_options(options: &Options) -> RouterOptions {
    // The client's gates limit the calls.
    let pool = PoolOptions {
        calls_max: usize::MAX,
        connect_timeout: CONNECT_TIMEOUT.max(options.dial_timeout),
        ..PoolOptions::default()
    };
    RouterOptions { pool, hold: options.hold, backoff: options.backoff, seed: (options.random)() }
}

/// Returns the connections' part of a client's settings.
pub(crate) fn connect_by_name(dialler: impl Dialler, options: &Options) -> ConnectByName {
    let mut connect = ConnectByName::new(dialler);
    connect.dial_timeout = options.dial_timeout;
    connect.session.yamux = Arc::new(options.yamux.clone());
    connect.session.idle_streams_max = options.idle_streams_max;
    connect
}
