//! Keeps the router's list of servers current, from names and from the user's stream.
use std::{
    collections::BTreeMap,
    hash::{BuildHasher, RandomState},
    io,
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use futures_util::{StreamExt, future::join_all, stream::BoxStream};
use parking_lot::Mutex;
use proconsul_router::{DIAL_TIMEOUT, Router, SERVERS_MAX, ServerMeta};
use tokio::{
    net::lookup_host,
    time::{sleep, timeout},
};

use super::target::{Scheme, Target};
use crate::BuildError;

/// Time after which the names of the servers are looked up again.
pub const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);

/// Lists of addresses with their weights.
pub(super) type Lists = BoxStream<'static, Vec<(SocketAddr, u32)>>;

/// The addresses of all sources. The router has their union.
pub(super) struct Discovery {
    router: Router,
    datacenter: Arc<str>,
    names: Vec<String>,
    /// False if the user's function connects by name.
    looks_up: bool,
    /// The addresses and weights by source: each name, the stream, and the servers in memory.
    found: Mutex<Vec<Vec<(SocketAddr, u32)>>>,
}

impl Discovery {
    pub(super) fn new(router: Router, datacenter: Arc<str>, names: Vec<String>, looks_up: bool) -> Self {
        Self { found: Mutex::new(vec![Vec::new(); names.len() + 2]), router, datacenter, names, looks_up }
    }

    /// Gives each server in memory an address whose port is its position, from 1.
    pub(super) fn add_in_memory(&self, count: usize) {
        if count > 0 {
            let servers = (1..=u16::MAX).take(count).map(|port| (([0, 0, 0, 0], port).into(), 1));
            self.replace(self.names.len() + 1, servers.collect());
        }
    }

    /// Finds the first servers.
    ///
    /// # Errors
    /// A name has no port, or no name has an address and no stream has an item. A name that cannot be found now is no error beside others that can.
    pub(super) async fn start(&self, lists: Option<&mut Lists>) -> Result<(), BuildError> {
        let mut failures = self.look_up().await;
        if let Some(malformed) = failures.iter().position(|(_, error)| error.kind() == io::ErrorKind::InvalidInput) {
            failures.swap(0, malformed);
        } else if !self.is_empty() {
            return Ok(());
        } else if let Some(lists) = lists
            && let Ok(Some(list)) = timeout(DIAL_TIMEOUT, lists.next()).await
        {
            self.replace(self.names.len(), list);
            return Ok(());
        }
        Err(failures
            .into_iter()
            .next()
            .map_or(BuildError::NoServers, |(name, error)| BuildError::Lookup { name, error }))
    }

    /// Follows the sources for as long as they can change. A name that cannot be found, and a stream that has ended, keep their last addresses.
    pub(super) async fn follow(&self, lists: Option<Lists>) {
        let names = async {
            while self.looks_up && self.names.iter().any(|name| Target::parse(name).is_ok_and(Target::is_looked_up)) {
                sleep(LOOKUP_INTERVAL).await;
                for (name, error) in self.look_up().await {
                    tracing::warn!(name, %error, "the name of a server cannot be looked up");
                }
            }
        };
        let stream = async {
            let Some(mut lists) = lists else { return };
            while let Some(list) = lists.next().await {
                self.replace(self.names.len(), list);
            }
        };
        tokio::join!(names, stream);
    }

    /// Looks up all names at the same time, and returns those that fail.
    async fn look_up(&self) -> Vec<(String, io::Error)> {
        let lookups = self.names.iter().enumerate().map(|(source, name)| async move {
            addresses_of(name, source, self.looks_up)
                .await
                .map(|addresses| self.replace(source, unweighted(addresses)))
                .err()
                .map(|error| (name.clone(), error))
        });
        join_all(lookups).await.into_iter().flatten().collect()
    }

    fn is_empty(&self) -> bool {
        self.found.lock().iter().all(Vec::is_empty)
    }

    /// Replaces the addresses of one source. Servers that stay keep their health and their connections.
    fn replace(&self, source: usize, addresses: Vec<(SocketAddr, u32)>) {
        let mut found = self.found.lock();
        found[source] = addresses;
        let mut weights = BTreeMap::new();
        let mut servers = Vec::new();
        for (source, list) in found.iter().enumerate() {
            for &(address, weight) in list {
                weights.entry(address).or_insert_with(|| {
                    servers.push(ServerMeta::at(&self.datacenter, &self.name_of(source, address), address));
                    weight
                });
            }
        }
        self.router.set_weighted_servers(&self.datacenter, servers, |server| {
            weights.get(&server.address).copied().unwrap_or(1)
        });
    }

    /// Returns the name by which errors and the router know a server.
    fn name_of(&self, source: usize, address: SocketAddr) -> String {
        match self.names.get(source) {
            Some(text) => Target::name(text, address),
            None if source == self.names.len() => address.to_string(),
            None => format!("in-memory server {}", address.port()),
        }
    }
}

pub(super) fn unweighted(addresses: Vec<SocketAddr>) -> Vec<(SocketAddr, u32)> {
    addresses.into_iter().map(|address| (address, 1)).collect()
}

/// Cuts a list to the router's limit. Each client keeps another subset, which changes little from list to list.
pub(super) fn subset(mut list: Vec<(SocketAddr, u32)>, of_client: &RandomState) -> Vec<(SocketAddr, u32)> {
    if list.len() > SERVERS_MAX {
        list.sort_by_cached_key(|(address, weight)| (*weight == 0, of_client.hash_one(address)));
        list.truncate(SERVERS_MAX);
    }
    list
}

/// Returns the addresses of the name at `position` in the list.
async fn addresses_of(name: &str, position: usize, looks_up: bool) -> io::Result<Vec<SocketAddr>> {
    let target = Target::parse(name)?;
    if target.scheme == Scheme::Unix || !looks_up && target.is_looked_up() {
        // The router tells servers apart by their addresses. This one is never dialled, and errors show the name in its place.
        let port = u16::try_from(position + 1).map_err(io::Error::other)?;
        return Ok(vec![([0, 0, 0, 0], port).into()]);
    }
    let addresses: Vec<_> = timeout(DIAL_TIMEOUT, lookup_host(target.host_and_port())).await??.collect();
    if addresses.iter().any(|address| address.port() == 0) {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "no server has port 0"));
    }
    Ok(addresses)
}
