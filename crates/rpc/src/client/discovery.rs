//! Keeps the router's list of servers up to date, from DNS names and from the user's discovery stream.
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
/// The interval is not configurable. To use another interval, resolve the names yourself, and pass the lists to
/// [`ClientBuilder::discover`](crate::ClientBuilder::discover).
pub const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);

/// The minimum time between two DNS lookups. It limits the rate of lookups while servers are unreachable.
const LOOKUP_PAUSE: Duration = Duration::from_secs(1);

/// Returns the addresses of `host:port`.
type Resolve = fn(String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>>;

/// The user's discovery stream. Each item is a complete list of servers, grouped into traffic splits and priorities. A plain list of
/// addresses becomes one split with one priority.
pub(super) type Lists = BoxStream<'static, Vec<Split<NamedAddress>>>;

/// A server's address, and optionally the DNS name to send as the TLS server name (SNI).
pub(super) type NamedAddress = (SocketAddr, Option<Arc<str>>);

/// Collects server addresses from configured names, in-memory servers and the user's discovery stream, and gives their union to the router.
pub(super) struct Discovery {
    router: Router,
    datacenter: Arc<str>,
    names: Vec<String>,
    /// For each entry of `names`, whether the client resolves the name itself. It is false if a custom connector or a proxy resolves the
    /// name.
    looks_up: Vec<bool>,
    resolve: Resolve,
    found: Mutex<DiscoveryResults>,
}

struct DiscoveryResults {
    /// The addresses of each configured name, in the order of `names`, followed by one entry with the addresses of the in-memory servers.
    by_source: Vec<Vec<SocketAddr>>,
    /// The latest list of server addresses, grouped into weighted traffic splits, from the stream that the user has supplied for service
    /// discovery.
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
            found: Mutex::new(DiscoveryResults { by_source: vec![Vec::new(); names.len() + 1], splits: Vec::new() }),
            router,
            datacenter,
            names,
        }
    }

    /// Adds `count` in-memory servers. Each gets the placeholder address `0.0.0.0:N`, where N is its position, counted from 1.
    pub(super) fn add_in_memory(&self, count: usize) {
        if count > 0 {
            let servers = (1..=u16::MAX).take(count).map(|port| ([0, 0, 0, 0], port).into());
            self.update(|found| found.by_source[self.names.len()] = servers.collect());
        }
    }

    /// Resolves the configured names for the first time. If that yields no server, it waits for the first list from the discovery stream.
    ///
    /// # Errors
    /// Fails if a name is malformed, for example because it has no port. It also fails if no name resolves and the discovery stream yields
    /// no list in time. A name that does not resolve is not an error if other servers are known, or if `may_be_empty` is true.
    pub(super) async fn start(&self, lists: Option<&mut Lists>, may_be_empty: bool) -> Result<(), BuildError> {
        // Resolve all names before updating the router once, because each update takes time in proportion to the length of the list.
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

    /// Keeps resolving the DNS names and reading the discovery stream, and returns once neither can change any more.
    ///
    /// If a lookup fails or the stream ends, the last known addresses stay in use.
    pub(super) async fn follow(&self, lists: Option<Lists>) {
        let names = async {
            let is_in_dns =
                |(name, looks_up): (&String, &bool)| *looks_up && Target::parse(name).is_ok_and(Target::is_looked_up);
            while self.names.iter().zip(&self.looks_up).any(is_in_dns) {
                // Resolve the names again after the interval, or sooner if a server is unreachable.
                let _ = timeout(LOOKUP_INTERVAL - LOOKUP_PAUSE, self.router.until_unreachable()).await;
                // Update the router after each lookup separately, so that a slow lookup does not delay the other names.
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

    /// Resolves the name at index `source`, stores its addresses, and returns true if they have changed. The caller must then call `update`
    /// to pass them to the router.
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

    /// Applies `change` to the known addresses, and passes the complete list of servers to the router. Servers that remain in the list keep
    /// their health state and their connections.
    ///
    /// Servers from configured names, and in-memory servers, join the first priority of the first split, with the weight 1.
    fn update(&self, change: impl FnOnce(&mut DiscoveryResults)) {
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

/// Returns an ID for a server that is the same on all clients, however each of them has spelled the server's name.
///
/// The ID is the server's canonical address. If that address is only a placeholder, the ID is the server's name without a scheme.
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

/// Returns the addresses of `name`, which is at index `position` among the configured names. `resolve` is `None` if the client must not use
/// DNS.
async fn addresses_of(resolve: Option<Resolve>, name: &str, position: usize) -> io::Result<Vec<SocketAddr>> {
    let target = Target::parse(name)?;
    if target.scheme == Scheme::Unix || resolve.is_none() && target.is_looked_up() {
        // The router identifies servers by address, so make up a unique placeholder for a Unix socket or a name that the client does not
        // resolve. The placeholder is never dialled, and errors show the name instead.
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
        /// The fake DNS record: the port of the name's only address, or `None` if the name does not resolve, and the number of lookups so
        /// far.
        static RECORD: Cell<(Option<u16>, u32)> = const { Cell::new((None, 0)) };
    }

    /// Returns a router and a `Discovery` for one name that resolves according to [`RECORD`]. Every connection attempt is refused.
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
