//! Keeps a client's list of Consul servers current. It either resolves seed addresses and asks a server for its Raft peers, or uses the
//! lists from the `WatchServers` gRPC stream.
use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};

use proconsul_msgpack::{GoStr, from_slice};
use proconsul_mux::driver::dial::{Cause as DialCause, DialError, Step};
use proconsul_router::{Area, Destination, Outgoing, RouteError, Router, ServerMeta};
use proconsul_structs::{Method, methods::status::Peers};
use tokio::{
    net::lookup_host,
    time::{MissedTickBehavior, interval},
};

use super::{CLUSTER_SERVERS_MAX, HERE};
use crate::{Cause, ConnectError};

/// The timeout of the call that asks a server for the addresses of its Raft peers.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// An empty msgpack map, which is the encoding of a request without fields.
const NO_FIELDS: &[u8] = &[0x80];

/// Source of the servers' addresses.
pub(super) enum AddressSource {
    /// The host names and addresses that the user gave. The servers at those addresses are asked for the addresses of the other servers.
    Seeds(Vec<String>),
    /// The lists of server addresses that the cluster sends on its `WatchServers` gRPC stream.
    #[cfg(feature = "grpc")]
    Lists {
        lists: tokio::sync::watch::Receiver<Arc<[String]>>,
        server_port: u16,
        /// Keeps the `WatchServers` stream running, which stops when its last handle is dropped.
        _watch: crate::grpc::ServerWatch,
    },
}

/// The background task that adds discovered servers to the client's router, and removes servers that are gone.
pub(super) struct ServerTracker {
    router: Router,
    source: AddressSource,
    refresh: Duration,
    known: BTreeSet<SocketAddr>,
}

impl AddressSource {
    /// Returns the names and addresses that are known without asking a server.
    fn names(&self) -> Vec<String> {
        match self {
            Self::Seeds(seeds) => seeds.clone(),
            #[cfg(feature = "grpc")]
            Self::Lists { lists, server_port, .. } => {
                let with_port = |address: &String| crate::grpc::with_port(address, *server_port);
                lists.borrow().iter().map(with_port).collect()
            }
        }
    }

    /// Waits until the `WatchServers` stream delivers a new list of servers. If the source is a fixed list of seed addresses, it waits
    /// forever.
    async fn changed(&mut self) {
        #[cfg(feature = "grpc")]
        if let Self::Lists { lists, .. } = self
            && lists.changed().await.is_ok()
        {
            return;
        }
        std::future::pending().await
    }
}

impl ServerTracker {
    pub(super) fn new(router: Router, source: AddressSource, refresh: Duration) -> Self {
        Self { router, source, refresh, known: BTreeSet::new() }
    }

    /// Runs the router's background work, and refreshes the list of servers periodically and whenever its source changes. It never returns.
    pub(super) async fn run(mut self) {
        let router = self.router.clone();
        let follow = async {
            let mut ticks = interval(self.refresh.max(Duration::from_millis(1)));
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            ticks.tick().await; // the first tick is immediate, and `Cluster::start` has just refreshed
            loop {
                tokio::select! {
                    () = self.source.changed() => {}
                    // Refresh periodically even if the source is unchanged, because names may resolve differently.
                    _ = ticks.tick() => {}
                }
                if let Err(error) = self.refresh().await {
                    tracing::debug!(%error, "no server lists the cluster's servers");
                }
            }
        };
        tokio::join!(router.run(), follow);
    }

    /// Refreshes the list of servers by resolving the source's host names, and asking a server for its Raft peers. If no server replies, it
    /// keeps the known servers and returns an error.
    pub(super) async fn refresh(&mut self) -> Result<(), Arc<ConnectError>> {
        let (named, mut tried) = self.look_up().await;
        self.set(self.known.union(&named).copied().collect());
        match self.listed().await {
            Ok(listed) => {
                self.set(named.into_iter().chain(listed).collect());
                Ok(())
            }
            Err(error) => {
                tried.push(error.into_dial_error(self.source.names().join(", ")));
                Err(Arc::new(ConnectError { tried }))
            }
        }
    }

    /// Resolves the configured seeds, or the server addresses from the `WatchServers` stream. Returns the socket addresses, and an error
    /// for each name that could not be resolved.
    async fn look_up(&self) -> (BTreeSet<SocketAddr>, Vec<DialError>) {
        let (mut found, mut failed) = (BTreeSet::new(), Vec::new());
        for name in self.source.names() {
            let resolved = lookup_host(&name).await.map(Vec::from_iter);
            match resolved {
                Ok(addresses) => found.extend(addresses),
                Err(error) => failed.push(DialError { server: name, step: Step::Resolve, cause: DialCause::Io(error) }),
            }
        }
        (found, failed)
    }

    /// Asks a server for the cluster's Raft peers.
    ///
    /// If the addresses come from the `WatchServers` stream, which lists all servers already, the call only checks that a server responds,
    /// and no peers are returned.
    async fn listed(&self) -> Result<Vec<SocketAddr>, RouteError> {
        let question = Outgoing {
            method: Peers::ROW.name,
            body: NO_FIELDS,
            repeatable: true,
            timeout: Some(LIST_TIMEOUT),
            ..Outgoing::default()
        };
        match self.router.call(Destination::Datacenter(HERE), question).await {
            Ok(answer) if matches!(self.source, AddressSource::Seeds(_)) => {
                let peers: Vec<GoStr> = from_slice(&answer).unwrap_or_default();
                Ok(peers.iter().filter_map(|peer| peer.to_str_lossy().parse().ok()).collect())
            }
            Ok(_) => Ok(Vec::new()),
            // An error reply still shows that a server was reached. It may just have no leader.
            Err(RouteError::Call { cause: Cause::Answered(_), .. }) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    fn set(&mut self, servers: BTreeSet<SocketAddr>) {
        let servers: BTreeSet<SocketAddr> = servers.into_iter().take(CLUSTER_SERVERS_MAX).collect();
        for gone in self.known.difference(&servers) {
            self.router.remove(Area::Wan, HERE, &server(*gone).name);
        }
        for new in servers.difference(&self.known) {
            tracing::debug!(server = %new, "a server of the cluster is known now");
            self.router.upsert(Area::Wan, server(*new));
        }
        self.known = servers;
    }
}

fn server(address: SocketAddr) -> ServerMeta {
    ServerMeta::at(HERE, &address.to_string(), address)
}
