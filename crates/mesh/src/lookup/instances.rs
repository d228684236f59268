//! From the catalog's entries to addresses and weights.
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use futures_util::{Stream, StreamExt, stream};
use serde::Deserialize;
use tokio::{
    net::lookup_host,
    time::{Instant, timeout},
};

use crate::{
    Agent, Error,
    agent::{Reply, Request, Session, Watch},
};

/// Time limit for looking up the host name of an instance.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Most host names that are looked up at the same time.
const LOOKUPS_MAX: usize = 16;

/// Time for which empty lists are ignored after the agent of the last instances has left.
const AGENT_RESTART_GRACE: Duration = Duration::from_secs(60);

/// The statuses `leaving` and `left` of a gossip member.
const LEFT_STATUSES: [u8; 2] = [2, 3];

const HIDDEN: &str = "the token may not read some instances, or their nodes";

type Weighted = Vec<(SocketAddr, u32)>;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    node: Node,
    service: Service,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Node {
    #[serde(rename = "Node")]
    name: String,
    address: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Service {
    kind: String,
    address: String,
    /// The catalog also stores numbers that are no port.
    port: i64,
    weights: Option<Weights>,
    connect: Option<Connect>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Weights {
    passing: i64,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Connect {
    native: bool,
}

impl Entry {
    fn host(&self) -> &str {
        if self.service.address.is_empty() { &self.node.address } else { &self.service.address }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Member {
    name: String,
    status: u8,
}

struct Listing {
    entries: Vec<Entry>,
    is_filtered: bool,
}

impl Listing {
    fn read(reply: &Reply) -> Result<Self, Error> {
        Ok(Self { entries: reply.json::<Option<_>>()?.unwrap_or_default(), is_filtered: reply.is_filtered })
    }
}

/// The passing instances of one service.
pub(super) struct Instances {
    agent: Agent,
    watch: Watch,
    service: String,
    is_in_mesh: bool,
    /// The nodes of the listed instances.
    nodes: BTreeSet<String>,
    /// The addresses of each listed host.
    hosts: BTreeMap<String, Vec<IpAddr>>,
    /// The reasons for which the last list has left instances out.
    omissions: BTreeSet<&'static str>,
}

impl Instances {
    /// Returns the lists of instances, of which the first is ready.
    pub(super) async fn follow(
        agent: &Agent,
        request: Request,
        service: String,
        is_in_mesh: bool,
    ) -> Result<impl Stream<Item = Weighted> + use<>, Error> {
        let mut watch = Watch::new(agent, request.clone());
        let listing = Listing::read(&watch.first().await?)?;
        if listing.entries.is_empty() && listing.is_filtered {
            return Err(request.denied("ACLs hide the instances, or their nodes".into()));
        }
        let mut instances = Self {
            agent: agent.clone(),
            watch,
            service,
            is_in_mesh,
            nodes: BTreeSet::new(),
            hosts: BTreeMap::new(),
            omissions: BTreeSet::new(),
        };
        let first = instances.resolve(listing).await;
        Ok(stream::iter([first]).chain(stream::unfold(instances, |mut instances| async move {
            let listing = instances.next_listing().await;
            Some((instances.resolve(listing).await, instances))
        })))
    }

    /// Waits for the next list. An agent that restarts gracefully takes its instances out of the catalog, although they go on serving.
    /// If no others are listed, the client keeps them for a while.
    async fn next_listing(&mut self) -> Listing {
        let mut listing = self.watch.next(Listing::read).await;
        if listing.entries.is_empty() && !self.nodes.is_empty() && has_left(&self.agent, &self.nodes).await {
            tracing::info!(service = self.service, "the agent of the last instances has left, so they stay in use");
            let left = Instant::now();
            while listing.entries.is_empty() && left.elapsed() < AGENT_RESTART_GRACE {
                listing = self.watch.next(Listing::read).await;
            }
        }
        listing
    }

    async fn resolve(&mut self, Listing { entries, is_filtered }: Listing) -> Weighted {
        self.look_up(entries.iter().map(|entry| entry.host().to_owned()).collect()).await;
        self.nodes = entries.iter().map(|entry| entry.node.name.clone()).collect();
        let mut omissions = BTreeSet::from_iter(is_filtered.then_some(HIDDEN));
        let mut list = Vec::new();
        for entry in &entries {
            match self.servers_of(entry) {
                Ok(servers) => list.extend(servers),
                Err(reason) => drop(omissions.insert(reason)),
            }
        }
        for reason in omissions.difference(&self.omissions) {
            tracing::warn!(service = self.service, reason, "instances of a service are left out");
        }
        self.omissions = omissions;
        tracing::debug!(service = self.service, instances = list.len(), "the instances of a service are listed");
        list
    }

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

    /// Returns the addresses of an instance with its weight, or the reason for which it cannot be called.
    fn servers_of(&self, entry: &Entry) -> Result<Weighted, &'static str> {
        let Service { kind, port, weights, connect, .. } = &entry.service;
        if self.is_in_mesh && kind.ends_with("gateway") {
            return Err("they are behind a gateway, which only a sidecar can call");
        }
        if !self.is_in_mesh && connect.as_ref().is_some_and(|connect| connect.native) {
            return Err("they accept only callers in the mesh: use `Mesh::client`");
        }
        let port = u16::try_from(*port).ok().filter(|port| *port != 0).ok_or("they have no port")?;
        let addresses = self.hosts.get(entry.host()).ok_or("their host names cannot be found")?;
        let weight = weights.as_ref().and_then(|weights| u32::try_from(weights.passing).ok()).unwrap_or(1);
        Ok(addresses.iter().map(|ip| (SocketAddr::new(*ip, port), weight)).collect())
    }
}

/// Returns true if the agent of one of `nodes` has left the cluster, or the local agent has just gone.
async fn has_left(agent: &Agent, nodes: &BTreeSet<String>) -> bool {
    let reply = Session::new(agent).send(&Request::new("agent/members", "")).await;
    match reply.and_then(|reply| reply.json::<Vec<Member>>()) {
        Ok(members) => members.iter().any(|it| nodes.contains(&it.name) && LEFT_STATUSES.contains(&it.status)),
        Err(error) => matches!(error, Error::NoAgent { .. }),
    }
}
