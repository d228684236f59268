//! Watches the instances of a service in Consul's catalog, and converts the healthy instances to socket addresses with load-balancing
//! weights.
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use futures_util::{
    FutureExt, StreamExt,
    stream::{self, BoxStream},
};
use serde::Deserialize;
use tokio::{
    net::lookup_host,
    time::{Instant, timeout},
};

use crate::{
    Agent, Error,
    agent::{Reply, Request, Retries, Watch, or_default},
};

/// The timeout for resolving an instance's host name.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum number of host names that are resolved concurrently.
const LOOKUPS_MAX: usize = 16;

/// How often an unchanged list of instances is processed again, to resolve its host names anew and to expire instances whose agent has left
/// the cluster.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// How long a service's last healthy instances are still called after their Consul agent has left the cluster. The agent may only be
/// restarting, while the instances keep serving.
const AGENT_RESTART_GRACE: Duration = Duration::from_secs(60);

/// When a service's last healthy instances vanish from the catalog, at most this many of their nodes are queried to find out whether the
/// node's agent has left the cluster.
const DEPARTURE_CHECKS_MAX: usize = 4;

/// The ID of the health check that Consul's servers maintain for each node whose agent is a gossip member.
const MEMBER_CHECK: &str = "serfHealth";

/// The API paths of lists that change whenever an instance is added, is removed or changes its health.
///
/// A watch that cannot have its own blocking query, because connections to the agent are limited, rereads its instances when one of these
/// lists changes. The lists are short, unlike the list of all health checks.
const SIGNALS: [&str; 3] = ["catalog/services", "health/state/critical", "health/state/warning"];

const TERMINATING_GATEWAY: &str = "terminating-gateway";

const HIDDEN: &str = "the token may not read some instances, or their nodes";

const OUTSIDE_MESH: &str = "they have neither a sidecar nor a registered terminating gateway";

pub(super) type Weighted = Vec<(SocketAddr, u32)>;

/// The criteria that select which instances of one service are read from Consul's catalog.
pub(super) struct Query {
    pub(super) service: String,
    /// The datacenter to query, or `None` for the local agent's datacenter.
    pub(super) other_datacenter: Option<String>,
    pub(super) tags: Vec<String>,
    pub(super) filter: Option<String>,
    pub(super) only_passing: bool,
    pub(super) is_in_mesh: bool,
}

impl Query {
    fn to(&self, route: &str, name: &str) -> Request {
        let request = Request::new(route, name).in_datacenter(self.other_datacenter.as_deref());
        request.by_reader("list the instances of", &self.service)
    }

    fn request(&self) -> Request {
        self.filtered(if self.is_in_mesh { "health/connect/" } else { "health/service/" }).signalled_by(&SIGNALS)
    }

    fn filtered(&self, route: &str) -> Request {
        self.filter.iter().fold(self.to(route, &self.service), |request, filter| request.parameter("filter", filter))
    }

    /// Returns true if the instance has all required tags, ignoring case as Consul's servers do. The client has to check this, because the
    /// servers ignore tags in a query for mesh instances.
    fn has_tags(&self, entry: &Entry) -> bool {
        self.tags.iter().all(|tag| entry.service.tags.iter().any(|other| other.to_lowercase() == tag.to_lowercase()))
    }

    /// Builds a request that tests whether the ACL token may read the service.
    ///
    /// The ordinary health query returns an empty list if the token lacks permission or cannot be looked up. This request fails with a
    /// denial instead.
    fn permission_request(&self) -> Request {
        self.to("health/connect/", &self.service)
    }
}

/// The discovered instances of one service, or of a subset of it, in one datacenter.
#[derive(Default)]
pub(super) struct Instances {
    /// The addresses of the healthy instances.
    pub(super) addresses: Weighted,
    pub(super) healthy: usize,
    /// The number of instances in the catalog that match the query, including unhealthy instances.
    pub(super) listed: usize,
    /// The addresses of the last healthy instances, if they vanished from the catalog because their agent has recently left the cluster.
    ///
    /// A graceful restart of an agent removes its instances from the catalog, although they keep serving.
    pub(super) departed: Weighted,
    /// True if the catalog lists a terminating gateway (a proxy for services outside the mesh) in place of the service's own instances.
    pub(super) is_behind_gateway: bool,
    /// One reason why this client cannot use some instances that may be healthy, or `None` if it has skipped no such instance.
    pub(super) omission: Option<&'static str>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    node: Node,
    service: Service,
    #[serde(default, deserialize_with = "or_default")]
    checks: Vec<Check>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Node {
    #[serde(rename = "Node")]
    name: String,
    address: String,
    #[serde(default, deserialize_with = "or_default")]
    tagged_addresses: BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Service {
    kind: String,
    #[serde(deserialize_with = "or_default")]
    tags: Vec<String>,
    address: String,
    /// The instance's port. It is an `i64` because the catalog also accepts numbers outside the range of ports.
    port: i64,
    #[serde(deserialize_with = "or_default")]
    tagged_addresses: BTreeMap<String, TaggedAddress>,
    weights: Option<Weights>,
    connect: Option<Connect>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct TaggedAddress {
    address: String,
    port: i64,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Weights {
    passing: i64,
    warning: i64,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Connect {
    native: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Check {
    #[serde(rename = "CheckID")]
    id: String,
    status: String,
}

impl Entry {
    /// Returns the host and the port to dial, chosen as a sidecar proxy would.
    ///
    /// The service's address is preferred to the node's address. If `is_remote`, the instance is in another datacenter, and the tagged
    /// address `wan` of the service or node is preferred to its ordinary address.
    fn place(&self, is_remote: bool) -> (&str, i64) {
        let Self { node, service, .. } = self;
        let wan = service.tagged_addresses.get("wan").filter(|_| is_remote);
        let port = wan.map(|wan| wan.port).filter(|port| *port != 0).unwrap_or(service.port);
        let of_node =
            node.tagged_addresses.get("wan").filter(|wan| is_remote && !wan.is_empty()).unwrap_or(&node.address);
        let host = wan.map_or(&service.address, |wan| &wan.address);
        (if host.is_empty() { of_node } else { host }, port)
    }

    fn is_native(&self) -> bool {
        self.service.connect.as_ref().is_some_and(|connect| connect.native)
    }

    /// Returns the instance's load-balancing weight for its current health, or `None` if it should get no calls.
    fn weight(&self, only_passing: bool) -> Option<u32> {
        let has = |status| self.checks.iter().any(|check| check.status == status);
        if has("critical") || (only_passing && self.checks.iter().any(|check| check.status != "passing")) {
            return None;
        }
        let weight = self.service.weights.as_ref().map_or(1, |it| if has("warning") { it.warning } else { it.passing });
        (weight > 0).then(|| u32::try_from(weight).unwrap_or(u32::MAX))
    }
}

#[derive(Default)]
struct Listing {
    entries: Vec<Entry>,
    is_filtered: bool,
}

impl Listing {
    fn read(reply: &Reply) -> Result<Self, Error> {
        Ok(Self { entries: reply.json::<Option<_>>()?.unwrap_or_default(), is_filtered: reply.is_filtered })
    }
}

/// Returns a stream that yields the instances selected by `query` whenever they may have changed. If the initial read fails, the first item
/// is that error, and the stream continues.
pub(super) fn follow(agent: Agent, query: Query) -> BoxStream<'static, Result<Instances, Error>> {
    let starting = async move {
        let (first, watch, listing) = match first_listing(&agent, &query).await {
            Ok((listing, watch)) => (Ok(()), watch, listing),
            Err(error) => (Err(error), agent.watch_later(&query.request()), Listing::default()),
        };
        let mut follower = Follower { agent, query, watch, listing, last: Last::default() };
        let first = match first {
            Ok(()) => Ok(follower.evaluate().await),
            Err(error) => Err(error),
        };
        stream::iter([first]).chain(stream::unfold(follower, |mut follower| async move {
            follower.await_listing().await;
            Some((Ok(follower.evaluate().await), follower))
        }))
    };
    starting.flatten_stream().boxed()
}

async fn first_listing(agent: &Agent, query: &Query) -> Result<(Listing, Watch), Error> {
    let request = query.request();
    let (reply, watch) = agent.watch(&request).await?;
    let listing = Listing::read(&reply)?;
    if listing.entries.is_empty() && !query.is_in_mesh {
        agent.first_read(&query.permission_request()).await?;
    }
    if listing.entries.is_empty() && listing.is_filtered {
        return Err(request.denied("ACLs hide the instances, or their nodes".into()));
    }
    Ok((listing, watch))
}

struct Follower {
    agent: Agent,
    query: Query,
    watch: Watch,
    listing: Listing,
    last: Last,
}

/// The state that is remembered from earlier lists of a service's instances.
#[derive(Default)]
struct Last {
    /// The addresses of the last healthy instances.
    addresses: Weighted,
    was_behind_gateway: bool,
    /// The names of the nodes that hosted the last healthy instances and ran a Consul agent.
    agents: BTreeSet<String>,
    /// When the service had no healthy instance left because the Consul agent on an instance's node had left the cluster. The last
    /// addresses stay in use for a grace period from then.
    departure: Option<Instant>,
    /// The IP addresses to which each instance's host name last resolved.
    hosts: BTreeMap<String, Vec<IpAddr>>,
    /// The reasons why instances in the previous list were skipped, so that a warning is logged only for a new reason.
    omissions: BTreeSet<&'static str>,
}

impl Follower {
    /// Waits for the next list of instances and stores it. If none arrives within the refresh interval, it returns anyway, so that the
    /// caller processes the old list again.
    async fn await_listing(&mut self) {
        let Ok(mut listing) = timeout(REFRESH_INTERVAL, self.watch.next(Listing::read)).await else { return };
        let mut retries = Retries::default();
        // During an ACL outage, the agent returns an empty list instead of an error. So accept an empty list only after confirming that the
        // token can still read the service.
        while listing.entries.is_empty() && !self.listing.entries.is_empty() {
            match self.read_with_permission().await {
                Ok(confirmed) => {
                    listing = confirmed;
                    break;
                }
                Err(error) => {
                    listing = timeout(retries.failed(&error), self.watch.next(Listing::read)).await.unwrap_or(listing);
                }
            }
        }
        self.listing = listing;
    }

    /// Verifies that the ACL token may read the service, and then reads its instances again.
    ///
    /// While the agent cannot look tokens up, it returns an empty list instead of an error. So only a list that is read after a successful
    /// check can be trusted.
    async fn read_with_permission(&mut self) -> Result<Listing, Error> {
        self.agent.send(&self.query.permission_request()).await?;
        Listing::read(&self.agent.send(&self.query.request()).await?)
    }

    async fn evaluate(&mut self) -> Instances {
        let Self { agent, query, listing, last, .. } = self;
        let tagged = listing.entries.iter().filter(|entry| query.has_tags(entry));
        let weighed = tagged.clone().filter_map(|entry| Some((entry, entry.weight(query.only_passing)?)));
        let weighed: Vec<_> = weighed.collect();
        let is_remote = query.other_datacenter.is_some();
        last.look_up(weighed.iter().map(|(entry, _)| entry.place(is_remote).0.to_owned()).collect()).await;

        let is_behind_gateway = tagged.clone().any(|entry| entry.service.kind == TERMINATING_GATEWAY);
        let mut instances = Instances { listed: tagged.count(), is_behind_gateway, ..Instances::default() };
        let mut omissions = BTreeSet::from_iter(listing.is_filtered.then_some(HIDDEN));
        for &(entry, weight) in &weighed {
            match last.addresses_of(entry, query) {
                Ok(addresses) => {
                    instances.addresses.extend(addresses.into_iter().map(|address| (address, weight)));
                    instances.healthy += 1;
                }
                Err(reason) => drop(omissions.insert(reason)),
            }
        }
        if query.is_in_mesh && listing.entries.is_empty() {
            let was_outside = last.was_behind_gateway || last.omissions.contains(OUTSIDE_MESH);
            omissions.extend(serves_outside_mesh(agent, query).await.unwrap_or(was_outside).then_some(OUTSIDE_MESH));
        }
        for reason in omissions.difference(&last.omissions) {
            tracing::warn!(service = query.service, reason, "instances of a service are left out");
        }
        instances.omission = omissions.first().copied();
        last.omissions = omissions;

        if instances.addresses.is_empty() {
            let mut gone = std::mem::take(&mut last.agents);
            gone.retain(|node| listing.entries.iter().all(|entry| entry.node.name != *node));
            if has_left(agent, query, gone).await {
                tracing::info!(
                    service = query.service,
                    "the agent of the last instances has left, so they stay in use"
                );
                last.departure = Some(Instant::now());
            }
            if last.departure.is_some_and(|departure| departure.elapsed() < AGENT_RESTART_GRACE) {
                instances.departed.clone_from(&last.addresses);
                instances.is_behind_gateway = last.was_behind_gateway;
            }
        } else {
            let with_agent = weighed.iter().filter(|(entry, _)| entry.checks.iter().any(|it| it.id == MEMBER_CHECK));
            last.agents = with_agent.map(|(entry, _)| entry.node.name.clone()).collect();
            last.addresses.clone_from(&instances.addresses);
            last.was_behind_gateway = is_behind_gateway;
            last.departure = None;
        }
        instances
    }
}

impl Last {
    /// Resolves `hosts`, and caches their IP addresses. A name that fails to resolve keeps its previous addresses.
    async fn look_up(&mut self, hosts: BTreeSet<String>) {
        self.hosts.retain(|host, _| hosts.contains(host));
        let lookups = stream::iter(hosts).map(|host| async move {
            let found = timeout(LOOKUP_TIMEOUT, lookup_host((host.clone(), 0))).await.ok()?.ok()?;
            Some((host, found.map(|address| address.ip()).collect()))
        });
        let found: Vec<_> = lookups.buffer_unordered(LOOKUPS_MAX).collect().await;
        self.hosts.extend(found.into_iter().flatten());
    }

    /// Returns the addresses of an instance, or the reason for which it cannot be called.
    fn addresses_of(&self, entry: &Entry, query: &Query) -> Result<Vec<SocketAddr>, &'static str> {
        if !query.is_in_mesh && entry.is_native() {
            return Err("they accept only callers in the mesh: use `Mesh::client`");
        }
        let (host, port) = entry.place(query.other_datacenter.is_some());
        let port = u16::try_from(port).ok().filter(|port| *port != 0).ok_or("they have no port")?;
        let addresses = self.hosts.get(host).ok_or("their host names cannot be found")?;
        Ok(addresses.iter().map(|ip| SocketAddr::new(*ip, port)).collect())
    }
}

/// Returns true if the service has a healthy instance that can be reached from the mesh only through a proxy.
///
/// This tells a service whose terminating gateway has deregistered from a service that is down. The query for mesh instances returns an
/// empty list in both cases.
async fn serves_outside_mesh(agent: &Agent, query: &Query) -> Result<bool, Error> {
    let listing = Listing::read(&agent.send(&query.filtered("health/service/").stale()).await?)?;
    let mut outside = listing.entries.iter().filter(|entry| query.has_tags(entry) && !entry.is_native());
    Ok(outside.any(|entry| entry.weight(query.only_passing).is_some()))
}

/// Returns true if the Consul agent on one of `nodes` has left its cluster, or if the local agent is unreachable. Only the first few nodes
/// are checked.
async fn has_left(agent: &Agent, query: &Query, nodes: BTreeSet<String>) -> bool {
    for node in nodes.into_iter().take(DEPARTURE_CHECKS_MAX) {
        let has_left = match agent.send(&query.to("health/node/", &node)).await.and_then(|reply| reply.json()) {
            Ok::<Option<Vec<Check>>, _>(checks) => checks.iter().flatten().all(|check| check.id != MEMBER_CHECK),
            Err(error) => matches!(error, Error::NoAgent { .. }),
        };
        if has_left {
            return true;
        }
    }
    false
}
