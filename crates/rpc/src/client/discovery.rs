//! Keeps the router's list of servers current, from names and from the user's stream.
use std::{collections::BTreeSet, io, net::SocketAddr, sync::Arc, time::Duration};

use futures_util::{
    StreamExt,
    future::{BoxFuture, join_all},
    stream::BoxStream,
};
use parking_lot::Mutex;
use proconsul_router::{DIAL_TIMEOUT, Priority, Router, ServerMeta, Split, internal::RouterExt};
use tokio::{
    net::lookup_host,
    time::{sleep, timeout},
};

use super::target::{Scheme, Target};
use crate::BuildError;

/// The interval at which a client resolves its servers' DNS names. It resolves them sooner while a server is unreachable.
///
/// It has no setting. For another interval, resolve the names yourself, and pass the lists to
/// [`ClientBuilder::discover`](crate::ClientBuilder::discover).
pub const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);

/// Least time between two look-ups while servers cannot be reached.
const LOOKUP_PAUSE: Duration = Duration::from_secs(1);

/// Returns the addresses of `host:port`.
type Resolve = fn(String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>>;

/// The user's lists. A plain list is one split with one priority.
pub(super) type Lists = BoxStream<'static, Vec<Split<NamedAddress>>>;

/// A server's address, and the DNS name by which TLS asks for it, if there is one.
pub(super) type NamedAddress = (SocketAddr, Option<Arc<str>>);

/// The addresses of all sources. The router has their union.
pub(super) struct Discovery {
    router: Router,
    datacenter: Arc<str>,
    names: Vec<String>,
    /// For each name: false if the user's function or a proxy resolves it.
    looks_up: Vec<bool>,
    resolve: Resolve,
    found: Mutex<Found>,
}

struct Found {
    /// The addresses of each name, and then the addresses of the servers in memory.
    by_source: Vec<Vec<SocketAddr>>,
    /// The latest item of the stream.
    splits: Vec<Split<NamedAddress>>,
}

impl Discovery {
    pub(super) fn new(
        router: Router,
        datacenter: Arc<str>,
        names: Vec<String>,
        looks_up: impl Fn(&str) -> bool,
    ) -> Self {
        Self {
            looks_up: names.iter().map(|name| looks_up(name)).collect(),
            resolve: ask_system,
            found: Mutex::new(Found { by_source: vec![Vec::new(); names.len() + 1], splits: Vec::new() }),
            router,
            datacenter,
            names,
        }
    }

    /// Gives each server in memory an address whose port is its position, from 1.
    pub(super) fn add_in_memory(&self, count: usize) {
        if count > 0 {
            let servers = (1..=u16::MAX).take(count).map(|port| ([0, 0, 0, 0], port).into());
            self.update(|found| found.by_source[self.names.len()] = servers.collect());
        }
    }

    /// Finds the first servers.
    ///
    /// # Errors
    /// A name has no port, or no name has an address and no stream has an item. A name that cannot be found now is no error beside others that
    /// can, or if the client `may_be_empty`.
    pub(super) async fn start(&self, lists: Option<&mut Lists>, may_be_empty: bool) -> Result<(), BuildError> {
        // The router gets all names at once, because each new list takes time in proportion to its length.
        let results = join_all((0..self.names.len()).map(|source| self.look_up(source))).await;
        if results.iter().any(Result::is_ok) {
            self.update(|_| ());
        }
        let named = self.names.iter().zip(results);
        let mut failures: Vec<_> = named.filter_map(|(name, result)| Some((name.clone(), result.err()?))).collect();
        if let Some(malformed) = failures.iter().position(|(_, error)| error.kind() == io::ErrorKind::InvalidInput) {
            failures.swap(0, malformed);
        } else if !self.is_empty() || may_be_empty && !self.names.is_empty() {
            return Ok(());
        } else if let Some(lists) = lists
            && let Ok(Some(list)) = timeout(DIAL_TIMEOUT, lists.next()).await
        {
            self.update(|found| found.splits = list);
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
            let is_in_dns =
                |(name, looks_up): (&String, &bool)| *looks_up && Target::parse(name).is_ok_and(Target::is_looked_up);
            while self.names.iter().zip(&self.looks_up).any(is_in_dns) {
                let _either = timeout(LOOKUP_INTERVAL - LOOKUP_PAUSE, self.router.until_unreachable()).await;
                // A slow look-up does not delay the addresses of the other names.
                let lookups = self.names.iter().enumerate().map(|(source, name)| async move {
                    match self.look_up(source).await {
                        Ok(true) => self.update(|_| ()),
                        Ok(false) => {}
                        Err(error) => tracing::warn!(name, %error, "the name of a server cannot be looked up"),
                    }
                });
                join_all(lookups).await;
                sleep(LOOKUP_PAUSE).await;
            }
        };
        let stream = async {
            let Some(mut lists) = lists else { return };
            while let Some(list) = lists.next().await {
                self.update(|found| found.splits = list);
            }
        };
        tokio::join!(names, stream);
    }

    /// Looks up the name in this position, and returns true if its addresses have changed. The router does not have them yet.
    async fn look_up(&self, source: usize) -> io::Result<bool> {
        let name = &self.names[source];
        let addresses = addresses_of(self.looks_up[source].then_some(self.resolve), name, source).await;
        if let Err(error) = &addresses
            && self.is_empty()
        {
            let remedy = "check that name in `servers`, or raise `hold` if it is published late";
            self.router.explain_empty_list(format!("the name {name:?} does not resolve: {error}; {remedy}").into());
        }
        let known = &mut self.found.lock().by_source[source];
        Ok(std::mem::replace(known, addresses?) != *known)
    }

    fn is_empty(&self) -> bool {
        self.found.lock().by_source.iter().all(Vec::is_empty)
    }

    /// Changes one source, and gives the router the servers of all sources. Servers that stay keep their health and their connections.
    ///
    /// Named servers and servers in memory join the first priority of the first split, with the weight 1.
    fn update(&self, change: impl FnOnce(&mut Found)) {
        let mut found = self.found.lock();
        change(&mut found);
        let server = |name: String, address| {
            let server = ServerMeta::at(&self.datacenter, &name, address);
            ServerMeta { id: identity(&server), ..server }
        };
        let of_stream = |(address, host): &NamedAddress| match host {
            Some(host) => server(Target::name(&format!("{host}:{}", address.port()), *address), *address),
            None => server(address.to_string(), *address),
        };
        let mut splits: Vec<_> = found.splits.iter().map(|split| split.map(of_stream)).collect();
        if splits.is_empty() {
            splits.push(Split::new(1, []));
        }
        if splits[0].priorities.is_empty() {
            splits[0].priorities.push(Priority::new([]));
        }

        let first = &mut splits[0].priorities[0].servers;
        let of_stream = std::mem::take(first);
        for (name, addresses) in self.names.iter().zip(&found.by_source) {
            first.extend(addresses.iter().map(|address| (server(Target::name(name, *address), *address), 1)));
        }
        first.extend(of_stream);
        let in_memory = found.by_source[self.names.len()].iter();
        first.extend(in_memory.map(|address| (server(format!("in-memory server {}", address.port()), *address), 1)));
        let mut known = BTreeSet::new();
        first.retain(|(server, _)| known.insert(server.address));
        self.router.set_splits(&self.datacenter, &splits);
    }
}

/// Returns what all clients know a server by, however they spell it: its address or, if that is made up, its name without a scheme.
fn identity(ServerMeta { address, short_name, .. }: &ServerMeta) -> String {
    match Target::of_name(short_name) {
        _ if !address.ip().is_unspecified() => SocketAddr::new(address.ip().to_canonical(), address.port()).to_string(),
        Ok(target) => target.host_and_port(),
        Err(_) => short_name.clone(),
    }
}

pub(super) fn unnamed(splits: Vec<Split>) -> Vec<Split<NamedAddress>> {
    splits.iter().map(|split| split.map(|address| (*address, None))).collect()
}

pub(super) fn one_split(servers: Vec<(SocketAddr, u32)>) -> Vec<Split> {
    vec![Split::new(1, [Priority::new(servers)])]
}

pub(super) fn unweighted(addresses: Vec<SocketAddr>) -> Vec<(SocketAddr, u32)> {
    addresses.into_iter().map(|address| (address, 1)).collect()
}

fn ask_system(name: String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
    Box::pin(async { Ok(lookup_host(name).await?.collect()) })
}

/// Returns the addresses of the name at `position` in the list.
async fn addresses_of(resolve: Option<Resolve>, name: &str, position: usize) -> io::Result<Vec<SocketAddr>> {
    let target = Target::parse(name)?;
    if target.scheme == Scheme::Unix || resolve.is_none() && target.is_looked_up() {
        // The router tells servers apart by their addresses. This one is never dialled, and errors show the name in its place.
        let port = u16::try_from(position + 1).map_err(io::Error::other)?;
        return Ok(vec![([0, 0, 0, 0], port).into()]);
    }
    let addresses = timeout(DIAL_TIMEOUT, resolve.unwrap_or(ask_system)(target.host_and_port())).await??;
    if addresses.iter().any(|address| address.port() == 0) {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "no server has port 0"));
    }
    Ok(addresses)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use proconsul_router::{Destination, Directory, Order, Outgoing, Policy, RouterOptions};

    use super::{super::connector::Connector, *};

    thread_local! {
        /// Port of the name's only address, and the number of look-ups.
        static RECORD: Cell<(Option<u16>, u32)> = const { Cell::new((None, 0)) };
    }

    /// Returns the discovery of a name that has the address in [`RECORD`], at which no server listens.
    fn refusing_servers() -> (Router, Discovery) {
        let refuse = Box::new(|_, _| Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) }) as _);
        let connector =
            Connector { open: Some(refuse), dialler: Arc::default(), given: None, session: Default::default() };
        let directory = Directory::new("dc1", "", Order::Balanced, 1);
        let router = Router::with_policy(directory, connector, RouterOptions::default(), Policy::SERVICE);
        let resolve: Resolve = |_| {
            let (port, lookups) = RECORD.get();
            RECORD.set((port, lookups + 1));
            Box::pin(async move { Ok(vec![([127, 0, 0, 1], port.ok_or(io::ErrorKind::NotFound)?).into()]) })
        };
        let discovery =
            Discovery { resolve, ..Discovery::new(router.clone(), "dc1".into(), vec!["shop.test:1".into()], |_| true) };
        (router, discovery)
    }

    #[tokio::test(start_paused = true)]
    async fn a_name_may_be_unknown_at_first_and_is_looked_up_again_at_a_limited_rate_when_its_address_fails() {
        let (router, discovery) = refusing_servers();
        discovery.start(None, false).await.unwrap_err();
        discovery.start(None, true).await.unwrap();
        tokio::spawn(async move { discovery.follow(None).await });

        for port in [1, 2] {
            RECORD.set((Some(port), 0));
            let call = router.call(Destination::Datacenter("dc1"), Outgoing::default());
            timeout(LOOKUP_PAUSE * 2, call).await.expect_err("the call is held");
            assert_eq!(router.view()[0].address.map(|address| address.port()), Some(port));
            assert!(RECORD.get().1 <= 3);
            sleep(LOOKUP_PAUSE * 3).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_for_a_connection_keeps_looking_up_a_name_that_is_still_unknown() {
        let (router, discovery) = refusing_servers();
        discovery.start(None, true).await.unwrap();
        tokio::spawn(async move { discovery.follow(None).await });
        let publish = async {
            sleep(LOOKUP_PAUSE * 5).await;
            RECORD.set((Some(1), RECORD.get().1));
        };
        let servers = tokio::join!(proconsul_router::internal::wait_for_session(&router, LOOKUP_PAUSE * 8), publish)
            .0
            .unwrap_err();
        assert!(matches!(&servers[..], [(_, Some(_refused))]), "{servers:?}");
        assert!(RECORD.get().1 <= 10);
    }
}
