//! Differences between a peer's resources and its part of the catalog.
use std::collections::{BTreeMap, BTreeSet};

use proconsul_convert::Mirror;
use proconsul_msgpack::GoStr;
use proconsul_proto::pbpeering::{Peering, PeeringState, PeeringTrustBundle};
use proconsul_state::{Entry, Peer, PeeringFacts, Tables, WatchSet, limits::TAGGED_ADDRESS_VIRTUAL_IP};
use proconsul_structs::{
    catalog::{DeregisterRequest, RegisterRequest},
    health::CheckServiceNode,
    node::Node,
    txn::{RecordOp, TxnNodeOp, TxnOp, TxnRequest},
};
use proconsul_types::internal::fold::fold;

use super::decode::registration;
use crate::entry;

/// Nodes that one entry removes.
const REMOVED_NODES_MAX: usize = 128;
/// Bytes of their names after which the entry ends.
const REMOVED_NAMES_BYTES: usize = 64 * 1024;

/// Folded name of a node, and folded id of an instance or check on it.
type Place = (Vec<u8>, Vec<u8>);

/// Entries that replace the instances of a service. Registrations come first, so that a service which moves is never empty. Each has
/// node, instance and check together, so that a failed instance is never seen without its check.
pub(super) fn replace(tables: &Tables, peer: Peer<'_>, name: &str, sent: Vec<RegisterRequest>) -> Vec<Entry> {
    let (_, stored) = tables.check_service_nodes(peer, name.as_bytes(), &mut WatchSet::off());
    let mut stored: BTreeMap<_, _> = stored.iter().filter_map(|it| Some((place_of(it)?, it))).collect();
    let nodes: BTreeSet<_> = sent.iter().map(|it| fold(&it.node).into_owned()).collect();
    let checks = sent.iter().flat_map(|it| it.checks.iter().flatten());
    let checks: BTreeSet<_> = checks.map(|check| place(&check.node, &check.check_id)).collect();
    let renamed = |node: &[u8], id: &[u8]| tables.node_service(peer, node, id, &mut WatchSet::off()).1.is_some();
    let mut entries = Vec::new();
    for request in sent {
        let id = request.service.as_ref().map(|service| service.id.clone()).unwrap_or_default();
        let before = stored.remove(&place(&request.node, &id));
        // An instance that had another name would keep its check.
        if before.is_none() && renamed(&request.node, &id) {
            entries.push(deregistration(peer, &request.node, &id, b""));
        }
        if !before.is_some_and(|before| is_same(before, &request)) {
            entries.push(Entry::Register(Box::new(request)));
        }
        let dropped = before.iter().flat_map(|it| it.checks.iter().flatten());
        let dropped = dropped.filter(|check| !checks.contains(&place(&check.node, &check.check_id)));
        entries.extend(dropped.map(|check| deregistration(peer, &check.node, b"", &check.check_id)));
    }
    entries.extend(remove(tables, peer, stored.into_values(), &nodes));
    entries
}

/// Entries that remove the services which are not to be kept.
pub(super) fn retain(tables: &Tables, peer: Peer<'_>, keeps: impl Fn(&[u8]) -> bool) -> Vec<Entry> {
    let watches = &mut WatchSet::off();
    let (_, names) = tables.service_names(peer, watches);
    let dropped: BTreeSet<_> = names.iter().filter(|name| !keeps(name)).map(|name| fold(name)).collect();
    let gone: Vec<_> = dropped.iter().flat_map(|name| tables.check_service_nodes(peer, name, watches).1).collect();
    remove(tables, peer, gone.iter(), &BTreeSet::new())
}

/// Entries that remove what a deleted peering has left: nodes, trust bundle, and the peering unless it was the peer that deleted it.
pub fn removal(tables: &Tables, peering: &Peering, datacenter: &GoStr) -> Vec<Entry> {
    if peering.is_active() {
        return Vec::new();
    }
    let (name, watches) = (peering.name.as_bytes(), &mut WatchSet::off());
    // `PeeringWrite` takes any name, also the name that stands for this cluster.
    let nodes = if Peer::named(name).is_local() { Vec::new() } else { tables.nodes(Peer::named(name), watches).1 };
    let longest = nodes.iter().map(|node| node.node.len()).fold(1, usize::max);
    let batches = nodes.chunks((REMOVED_NAMES_BYTES / longest).clamp(1, REMOVED_NODES_MAX)).map(|nodes| {
        let ops = Some(nodes.iter().map(|node| deletion(node)).collect());
        Entry::Txn(Box::new(TxnRequest { datacenter: datacenter.clone(), ops, ..TxnRequest::default() }))
    });
    let bundle =
        tables.record::<PeeringTrustBundle>(&[name], watches).1.map(|_| entry::delete_trust_bundle(&peering.name));
    let record = (peering.state() != PeeringState::Terminated).then(|| entry::delete(&peering.name));
    batches.chain(bundle).chain(record).collect()
}

/// Entries that remove instances. A node goes with its last one, unless it is `needed`.
fn remove<'a>(
    tables: &Tables,
    peer: Peer<'_>,
    gone: impl Iterator<Item = &'a CheckServiceNode>,
    needed: &BTreeSet<Vec<u8>>,
) -> Vec<Entry> {
    let mut by_node = BTreeMap::<_, Vec<_>>::new();
    for (node, service) in gone.filter_map(|it| it.node.as_ref().zip(it.service.as_ref())) {
        by_node.entry(&node.node).or_default().push(&service.id);
    }
    let mut entries = Vec::new();
    for (node, ids) in by_node {
        let stored = || tables.node_services(peer, node, &mut WatchSet::off()).found.map_or(0, |it| it.services.len());
        if needed.contains(&*fold(node)) || stored() > ids.len() {
            entries.extend(ids.into_iter().map(|id| deregistration(peer, node, id, b"")));
        } else {
            entries.push(deregistration(peer, node, b"", b""));
        }
    }
    entries
}

/// True if a registration would change nothing.
fn is_same(stored: &CheckServiceNode, sent: &RegisterRequest) -> bool {
    let has_same_ports = stored.service.as_ref().map(|it| it.ports()) == sent.service.as_ref().map(|it| it.ports());
    let stored = stored.to_proto().and_then(|stored| registration(stored, &sent.peer_name.to_str_lossy()));
    has_same_ports && stored.is_ok_and(|stored| comparable(stored) == comparable(sent.clone()))
}

/// A registration without the parts that the store fills in, and those that only show how it was decoded.
fn comparable(mut request: RegisterRequest) -> RegisterRequest {
    if let Some(service) = &mut request.service {
        service.tagged_addresses.get_or_insert_default().remove(TAGGED_ADDRESS_VIRTUAL_IP.as_bytes());
        if service.proxy.destination_service_name.is_empty() {
            service.proxy = Default::default();
        }
    }
    request.checks.iter_mut().flatten().for_each(|check| check.service_tags = None);
    request
}

fn place(node: &[u8], id: &[u8]) -> Place {
    (fold(node).into_owned(), fold(id).into_owned())
}

fn place_of(instance: &CheckServiceNode) -> Option<Place> {
    Some(place(&instance.node.as_ref()?.node, &instance.service.as_ref()?.id))
}

fn deregistration(peer: Peer<'_>, node: &GoStr, service_id: &[u8], check_id: &[u8]) -> Entry {
    Entry::Deregister(Box::new(DeregisterRequest {
        node: node.clone(),
        service_id: service_id.into(),
        check_id: check_id.into(),
        peer_name: peer.name().into(),
        ..DeregisterRequest::default()
    }))
}

fn deletion(node: &Node) -> TxnOp {
    let node = Node { node: node.node.clone(), peer_name: node.peer_name.clone(), ..Node::default() };
    TxnOp { node: Some(Box::new(TxnNodeOp { verb: RecordOp::Delete, node })), ..TxnOp::default() }
}
