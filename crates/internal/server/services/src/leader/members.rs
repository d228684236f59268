//! Converts the members of the LAN gossip pool to catalog entries, which the leader appends to the log.
//!
//! Start at [`reconcile`]. Nothing here waits or writes, or changes who belongs to the Raft cluster.
//!
//! Source: `leader.go`, `leader_registrator_v1.go`.
mod server; // parses a server's gossip tags
mod version; // version out of a build tag

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use proconsul_msgpack::{Carrier, GoStr};
use proconsul_state::{Entry, Peer, Snapshot, WatchSet};
use proconsul_structs::{
    Shared,
    catalog::{DeregisterRequest, RegisterRequest},
    check::{
        CRITICAL, HealthCheck, PASSING, SERF_CHECK_ALIVE_OUTPUT, SERF_CHECK_FAILED_OUTPUT, SERF_CHECK_ID,
        SERF_CHECK_NAME,
    },
    node::Node,
    service::{CONSUL_SERVICE, NodeService},
};

use self::server::ServerTags;

/// Key of the agent's version in a node's metadata.
const NODE_VERSION: &str = "consul-version";

/// A member of the datacenter's pool, as the catalog needs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Node name.
    pub name: String,
    /// Address.
    pub address: IpAddr,
    /// Serf tags.
    pub tags: BTreeMap<String, String>,
    /// Status in the pool.
    pub status: Status,
    /// Versions of memberlist's protocol: minimum, maximum and current.
    pub protocol: [u8; 3],
}

/// Status of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// It answers probes.
    Alive,
    /// It has announced that it leaves.
    Leaving,
    /// It has left.
    Left,
    /// It does not answer probes.
    Failed,
    /// It failed or left so long ago that the pool has forgotten it.
    Reaped,
}

/// The server that reconciles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Here {
    /// Its datacenter.
    pub datacenter: String,
    /// Its node name.
    pub node: String,
}

/// Returns the log entry that brings a member's node in the catalog up to date; `None`: it is, or the member is none of this
/// datacenter's agents.
///
/// The entry follows from `snapshot`. Apply it before the same member is reconciled again.
pub fn reconcile(member: &Member, snapshot: &Snapshot, here: &Here) -> Option<Entry> {
    let server = ServerTags::parse(&member.tags);
    if !is_agent_here(member, server.as_ref(), here) {
        tracing::warn!(
            member = member.name,
            "a gossip member is no agent of this datacenter; the catalog leaves it out"
        );
        return None;
    }
    let (_, node) = snapshot.node(Peer::LOCAL, member.name.as_bytes(), &mut WatchSet::off());
    match member.status {
        Status::Alive => {
            let service = server.map(|server| server.service(member.protocol));
            register_alive(member, node, service, snapshot, here)
        }
        Status::Failed => register_failed(member, &*node?, snapshot, here),
        Status::Left | Status::Reaped => deregister(&GoStr::from(member.name.as_str()), snapshot, here),
        Status::Leaving => None,
    }
}

/// Returns the log entries that remove the nodes of agents that the pool has forgotten. Nodes without the `serfHealth` check are
/// no agents, and stay. `known` has the names of all members. Letter case does not count.
pub fn reconcile_reaped(known: &BTreeSet<String>, snapshot: &Snapshot, here: &Here) -> Vec<Entry> {
    let known: BTreeSet<String> = known.iter().map(|name| name.to_lowercase()).collect();
    let checks = snapshot.stored_checks(Peer::LOCAL).filter(|check| check.id() == SERF_CHECK_ID.as_bytes());
    let agents = checks.map(|check| GoStr::from(check.node_name()));
    let forgotten = agents.filter(|node| !known.contains(&node.to_str_lossy().to_lowercase()));
    forgotten.filter_map(|node| deregister(&node, snapshot, here)).collect()
}

/// True for clients and servers of this datacenter. Servers of a network segment belong to another edition.
fn is_agent_here(member: &Member, server: Option<&ServerTags>, here: &Here) -> bool {
    let tag = |name| member.tags.get(name).map_or("", String::as_str);
    let is_agent = tag("role") == "node" || (server.is_some() && tag("segment").is_empty());
    is_agent && tag("dc") == here.datacenter
}

fn register_alive(
    member: &Member,
    node: Option<Shared<Node>>,
    service: Option<NodeService>,
    snapshot: &Snapshot,
    here: &Here,
) -> Option<Entry> {
    let is_current = node.as_ref().is_some_and(|node| {
        has_status(member, node, PASSING, snapshot)
            && service.as_ref().is_none_or(|service| has_service(&node.node, service, snapshot))
    });
    if is_current {
        return None;
    }
    let build = member.tags.get("build").map_or("", String::as_str);
    let Some(version) = version::of(build) else {
        tracing::warn!(member = member.name, build, "an agent's build tag has no version; the catalog leaves it out");
        return None;
    };
    // The agent itself registers the rest, which is kept.
    let (tagged_addresses, node_meta) = match &node {
        Some(node) => (node.tagged_addresses.clone(), node.meta.clone()),
        None => (None, Some(BTreeMap::from([(GoStr::from_static(NODE_VERSION), version.into())]))),
    };
    let mut request = RegisterRequest {
        tagged_addresses,
        node_meta,
        service,
        ..with_health(member, PASSING, SERF_CHECK_ALIVE_OUTPUT, here)
    };
    if let Some(node) = node {
        request.copy_unknown_fields(&*node);
    }
    Some(Entry::Register(Box::new(request)))
}

fn register_failed(member: &Member, node: &Node, snapshot: &Snapshot, here: &Here) -> Option<Entry> {
    if has_status(member, node, CRITICAL, snapshot) {
        return None;
    }
    let request =
        RegisterRequest { skip_node_update: true, ..with_health(member, CRITICAL, SERF_CHECK_FAILED_OUTPUT, here) };
    Some(Entry::Register(Box::new(request)))
}

/// Removes a node, unless it is unknown or this server's own: that one is for the next leader to remove.
fn deregister(name: &GoStr, snapshot: &Snapshot, here: &Here) -> Option<Entry> {
    if name.to_str_lossy().to_lowercase() == here.node.to_lowercase() || !snapshot.has_node(Peer::LOCAL, name) {
        return None;
    }
    let datacenter = GoStr::from(here.datacenter.as_str());
    let request = DeregisterRequest { datacenter, node: name.clone(), ..DeregisterRequest::default() };
    Some(Entry::Deregister(Box::new(request)))
}

/// Registration of a member with its `serfHealth` check.
fn with_health(member: &Member, status: &'static str, output: &'static str, here: &Here) -> RegisterRequest {
    let node = GoStr::from(member.name.as_str());
    RegisterRequest {
        datacenter: here.datacenter.as_str().into(),
        id: member.tags.get("id").map_or("", String::as_str).into(),
        node: node.clone(),
        address: address(member),
        check: Some(HealthCheck {
            node,
            check_id: GoStr::from_static(SERF_CHECK_ID),
            name: GoStr::from_static(SERF_CHECK_NAME),
            status: GoStr::from_static(status),
            output: GoStr::from_static(output),
            ..HealthCheck::default()
        }),
        ..RegisterRequest::default()
    }
}

/// True if the node has the member's address, and its `serfHealth` check this status.
fn has_status(member: &Member, node: &Node, status: &str, snapshot: &Snapshot) -> bool {
    let (_, check) = snapshot.node_check(Peer::LOCAL, &node.node, SERF_CHECK_ID.as_bytes(), &mut WatchSet::off());
    node.address == address(member) && check.is_some_and(|check| check.status == status)
}

/// True if the node has the service that servers register, with the same metadata.
fn has_service(node: &GoStr, service: &NodeService, snapshot: &Snapshot) -> bool {
    let (_, known) = snapshot.node_service(Peer::LOCAL, node, CONSUL_SERVICE.as_bytes(), &mut WatchSet::off());
    known.is_some_and(|known| known.meta == service.meta)
}

/// Address as Go writes it: an IPv4 address within IPv6 is an IPv4 address.
fn address(member: &Member) -> GoStr {
    member.address.to_canonical().to_string().into()
}

#[cfg(test)]
mod tests;
