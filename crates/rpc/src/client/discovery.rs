//! Keeps the router's list of servers current, from names and from the user's stream.
use std::{collections::BTreeSet, future::pending, io, net::SocketAddr, sync::Arc, time::Duration};

use futures_util::{StreamExt, future::join_all, stream::BoxStream};
use parking_lot::Mutex;
use proconsul_router::{DIAL_TIMEOUT, Router, ServerMeta};
use tokio::{
    net::lookup_host,
    time::{sleep, timeout},
};

use super::target::{Scheme, Target};
use crate::BuildError;

/// Time after which the names of the servers are looked up again.
pub const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);

pub(super) type Lists = BoxStream<'static, Vec<SocketAddr>>;

/// The addresses of all sources. The router has their union.
pub(super) struct Discovery {
    router: Router,
    datacenter: Arc<str>,
    names: Vec<String>,
    /// The addresses of each name, and then those of the stream.
    found: Mutex<Vec<Vec<SocketAddr>>>,
}

impl Discovery {
    pub(super) fn new(router: Router, datacenter: Arc<str>, names: Vec<String>) -> Self {
        Self { found: Mutex::new(vec![Vec::new(); names.len() + 1]), router, datacenter, names }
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

    /// Follows the sources for ever. A name that cannot be found, and a stream that has ended, keep their last addresses.
    pub(super) async fn follow(&self, lists: Option<Lists>) {
        let names = async {
            while self.names.iter().any(|name| Target::parse(name).is_ok_and(Target::is_looked_up)) {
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
        tokio::join!(names, stream, pending::<()>());
    }

    /// Looks up all names at the same time, and returns those that fail.
    async fn look_up(&self) -> Vec<(String, io::Error)> {
        let lookups = self.names.iter().enumerate().map(|(source, name)| async move {
            addresses_of(name, source)
                .await
                .map(|addresses| self.replace(source, addresses))
                .err()
                .map(|error| (name.clone(), error))
        });
        join_all(lookups).await.into_iter().flatten().collect()
    }

    fn is_empty(&self) -> bool {
        self.found.lock().iter().all(Vec::is_empty)
    }

    /// Replaces the addresses of one source. Servers that stay keep their health and their connections.
    fn replace(&self, source: usize, addresses: Vec<SocketAddr>) {
        let mut found = self.found.lock();
        found[source] = addresses;
        let mut seen = BTreeSet::new();
        let all =
            found.iter().enumerate().flat_map(|(source, list)| list.iter().map(move |address| (source, *address)));
        let servers = all.filter(|(_, address)| seen.insert(*address)).map(|(source, address)| {
            let name = self.names.get(source).map_or_else(|| address.to_string(), |text| Target::name(text, address));
            ServerMeta::at(&self.datacenter, &name, address)
        });
        self.router.set_servers(&self.datacenter, servers.collect());
    }
}

/// Returns the addresses of the name at `position` in the list.
async fn addresses_of(name: &str, position: usize) -> io::Result<Vec<SocketAddr>> {
    let target = Target::parse(name)?;
    if target.scheme == Scheme::Unix {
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
