//! Converts the catalog's entries to addresses and weights.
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

/// Time limit for looking up the host name of an instance.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Most host names that are looked up at the same time.
const LOOKUPS_MAX: usize = 16;

/// Time after which an unchanged list is evaluated again, for its host names and its departed instances.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// Time for which the last instances stay in use after their agent has left.
const AGENT_RESTART_GRACE: Duration = Duration::from_secs(60);

/// Most nodes of the last instances for which the catalog is asked whether their agents have left.
const DEPARTURE_CHECKS_MAX: usize = 4;

/// The check that the servers keep for each member of the gossip pool.
const MEMBER_CHECK: &str = "serfHealth";

/// The lists that change when an instance comes, goes, or changes its health. They are short, unlike the list of all checks.
const SIGNALS: [&str; 3] = ["catalog/services", "health/state/critical", "health/state/warning"];

const TERMINATING_GATEWAY: &str = "terminating-gateway";

const HIDDEN: &str = "the token may not read some instances, or their nodes";

const OUTSIDE_MESH: &str = "they have neither a sidecar nor a registered terminating gateway";

pub(super) type Weighted = Vec<(SocketAddr, u32)>;

/// The choice of the instances of one target.
pub(super) struct Query {
    pub(super) service: String,
    /// `None`: the agent's own datacenter.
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

    /// Tags are compared here, because the servers ignore them in a query for the mesh. Like the servers, it ignores their case.
    fn has_tags(&self, entry: &Entry) -> bool {
        self.tags.iter().all(|tag| entry.service.tags.iter().any(|other| other.to_lowercase() == tag.to_lowercase()))
    }

    /// The catalog shows an empty list to a token that may not read the service, or that cannot be resolved. This request denies it.
    fn permission_request(&self) -> Request {
        self.to("health/connect/", &self.service)
    }
}

/// The instances of one target.
#[derive(Default)]
pub(super) struct Instances {
    /// The addresses of the healthy instances.
    pub(super) addresses: Weighted,
    pub(super) healthy: usize,
    /// Number of all instances.
    pub(super) listed: usize,
    /// The last healthy instances, if their agent has left. An agent that restarts gracefully takes its instances out of the catalog,
    /// although they go on serving.
    pub(super) departed: Weighted,
    /// A terminating gateway is listed in place of the instances.
    pub(super) is_behind_gateway: bool,
    /// One of the reasons for which this client leaves out instances that may be healthy.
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
    /// The catalog also stores numbers that are no port.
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
    /// Returns the host and the port that a sidecar dials. The service's address precedes the node's, and for another datacenter, the
    /// tagged address `wan` of each precedes its ordinary one.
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

    /// Returns the weight by the instance's health; `None`: it gets no calls.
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

/// Returns the instances of a target whenever they may have changed. If the first read fails, its error is the first item.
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

/// What is kept of earlier lists.
#[derive(Default)]
struct Last {
    /// The addresses of the last healthy instances.
    addresses: Weighted,
    was_behind_gateway: bool,
    /// The nodes of those instances that had an agent.
    agents: BTreeSet<String>,
    /// The time at which their agent was found to have left.
    departure: Option<Instant>,
    /// The addresses of each listed host.
    hosts: BTreeMap<String, Vec<IpAddr>>,
    /// The reasons for which the last list has left instances out.
    omissions: BTreeSet<&'static str>,
}

impl Follower {
    /// Waits for the next list, or for the time to evaluate the last one again.
    async fn await_listing(&mut self) {
        let Ok(mut listing) = timeout(REFRESH_INTERVAL, self.watch.next(Listing::read)).await else { return };
        let mut retries = Retries::default();
        // While the ACL system is down, every list is empty. So the last instances go only if the token can still read them.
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

    /// Reads the list after the permission, because an outage may have ended since the watch has got its list.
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
    /// Finds the addresses of `hosts`. A name that cannot be found keeps its last addresses.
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

/// Returns true if a target has a healthy instance that needs a proxy. Once a terminating gateway has deregistered, the mesh lists nothing for
/// its services, just as for a service that is down.
async fn serves_outside_mesh(agent: &Agent, query: &Query) -> Result<bool, Error> {
    let listing = Listing::read(&agent.send(&query.filtered("health/service/").stale()).await?)?;
    let mut outside = listing.entries.iter().filter(|entry| query.has_tags(entry) && !entry.is_native());
    Ok(outside.any(|entry| entry.weight(query.only_passing).is_some()))
}

/// Returns true if the agent of one of `nodes` has left its cluster, or the local agent has just gone.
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
