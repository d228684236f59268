//! Events about the catalog.
use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_state::{
    Comparison, Difference, InstanceSelector, KindName, Peer, StoredCheck, StoredHealth, StoredInstance, Tables, Watch,
    WatchSet,
};
use proconsul_structs::{
    Shared,
    check::CRITICAL,
    health::CheckServiceNode,
    node::Node,
    service::{CONSUL_SERVICE, ServiceKind},
};

use super::{Found, Source, updates};
use crate::events::{Op, Payload, ReadyServer, Selection, event::Event};

/// Metadata of a server's service: the ports of its external gRPC interface, the preferred one first.
const GRPC_PORTS: [&str; 2] = ["grpc_tls_port", "grpc_port"];
/// Metadata of a server's service: its version.
const VERSION: &str = "version";

/// Instances of a service.
pub(in crate::events) struct Health;

impl Source for Health {
    fn read(&self, tables: &Tables, of: &Selection) -> Found {
        let (peer, name) = of.peer_and_name();
        let (index, found) =
            tables.health_instances(peer, name.unwrap_or_default(), InstanceSelector::ALL, &mut WatchSet::off());
        // The second index covers instances that took another name, which the first one does not show.
        Found { index: index.max(tables.passed_over_index(peer)), events: registered(tables, found) }
    }

    fn changes(&self, compared: &Comparison<'_>, of: &Selection) -> Vec<Event> {
        let (peer, name) = of.peer_and_name();
        instances(compared.stored_instances(peer, name.unwrap_or_default()))
    }

    fn watch(&self, _: &Tables, of: &Selection, watches: &mut WatchSet) {
        let (peer, name) = of.peer_and_name();
        watches.add(|| Watch::health(peer, name.unwrap_or_default()));
    }

    fn sends_one_by_one(&self) -> bool {
        true
    }
}

/// Endpoints by which the mesh reaches a service.
pub(in crate::events) struct Endpoints;

impl Source for Endpoints {
    fn read(&self, tables: &Tables, of: &Selection) -> Found {
        let (peer, name) = of.peer_and_name();
        let name = name.unwrap_or_default();
        let (index, found) = tables.health_instances(peer, name, InstanceSelector::Connect, &mut WatchSet::off());
        // The second index covers endpoints that left, which the first one does not show.
        Found { index: index.max(tables.connect_index(peer, name)), events: registered(tables, found) }
    }

    fn changes(&self, compared: &Comparison<'_>, of: &Selection) -> Vec<Event> {
        let (peer, name) = of.peer_and_name();
        instances(compared.stored_endpoints(peer, name.unwrap_or_default()))
    }

    fn watch(&self, tables: &Tables, of: &Selection, watches: &mut WatchSet) {
        let (peer, name) = of.peer_and_name();
        tables.watch_connect(peer, name.unwrap_or_default(), watches);
    }

    fn sends_one_by_one(&self) -> bool {
        true
    }
}

fn registered(tables: &Tables, instances: Vec<&Arc<StoredInstance>>) -> Vec<Event> {
    instances.into_iter().map(|instance| Event::Instance(Op::Set, tables.stored_health(instance))).collect()
}

fn instances(changes: Vec<Difference<StoredHealth>>) -> Vec<Event> {
    updates(changes, |old, new| is_same_instance(old.instance(), new.instance()), Event::Instance)
}

/// True if subscribers take both for one instance. They compare names and ids exactly, unlike the store.
fn is_same_instance(old: &StoredInstance, new: &StoredInstance) -> bool {
    old.node().node == new.node().node && old.id() == new.id()
}

/// Names of typical services.
pub(in crate::events) struct ServiceNames;

impl Source for ServiceNames {
    fn read(&self, tables: &Tables, _: &Selection) -> Found {
        let (index, names) = tables.names_of_kind(&ServiceKind::Typical, &mut WatchSet::off());
        Found {
            index,
            events: names.iter().map(|row| Payload::ServiceName(Op::Set, row.name.clone()).into()).collect(),
        }
    }

    fn changes(&self, compared: &Comparison<'_>, _: &Selection) -> Vec<Event> {
        let is_same = |old: &&Arc<KindName>, new: &&Arc<KindName>| old.name == new.name;
        let event = |op, row: &Arc<KindName>| Payload::ServiceName(op, row.name.clone());
        updates(compared.names_of_kind(&ServiceKind::Typical), is_same, event)
    }

    fn watch(&self, _: &Tables, _: &Selection, watches: &mut WatchSet) {
        watches.add(|| Watch::kind_names(&GoStr::from(&ServiceKind::Typical)));
    }
}

/// Nodes, all or one.
pub(in crate::events) struct Nodes;

impl Source for Nodes {
    fn read(&self, tables: &Tables, of: &Selection) -> Found {
        let (peer, name) = of.peer_and_name();
        let off = &mut WatchSet::off();
        let (index, nodes) = match name {
            Some(name) => {
                let (index, node) = tables.node(peer, name, off);
                (index, node.into_iter().collect())
            }
            None => tables.nodes(peer, off),
        };
        Found { index, events: nodes.into_iter().map(|node| Payload::Node(Op::Set, node).into()).collect() }
    }

    fn changes(&self, compared: &Comparison<'_>, of: &Selection) -> Vec<Event> {
        let (peer, name) = of.peer_and_name();
        let event = |op, node: &Arc<Node>| Payload::Node(op, Shared(Arc::clone(node)));
        updates(compared.nodes(peer, name), |old, new| old.node == new.node, event)
    }

    fn watch(&self, _: &Tables, of: &Selection, watches: &mut WatchSet) {
        let (peer, name) = of.peer_and_name();
        watches.add(|| name.map_or_else(|| Watch::nodes(peer), |name| Watch::node(peer, name)));
    }
}

/// Health checks of all nodes or of one node.
pub(in crate::events) struct Checks;

impl Source for Checks {
    fn read(&self, tables: &Tables, of: &Selection) -> Found {
        let (peer, node) = of.peer_and_name();
        let off = &mut WatchSet::off();
        let (index, checks) = match node {
            Some(node) => tables.node_checks(peer, node, off),
            None => tables.checks(peer, off),
        };
        Found { index, events: checks.into_iter().map(|check| Payload::Check(Op::Set, check).into()).collect() }
    }

    fn changes(&self, compared: &Comparison<'_>, of: &Selection) -> Vec<Event> {
        let (peer, node) = of.peer_and_name();
        let is_same = |old: &&Arc<StoredCheck>, new: &&Arc<StoredCheck>| {
            old.node_name() == new.node_name() && old.id() == new.id()
        };
        let event = |op, stored: &Arc<StoredCheck>| Payload::Check(op, stored.check().into());
        updates(compared.stored_checks(peer, node), is_same, event)
    }

    fn watch(&self, _: &Tables, of: &Selection, watches: &mut WatchSet) {
        let (peer, node) = of.peer_and_name();
        watches.add(|| node.map_or_else(|| Watch::checks(peer), |node| Watch::node_checks(peer, node)));
    }
}

/// Servers in the catalog without a critical check.
pub(in crate::events) struct ReadyServers;

fn ready(tables: &Tables) -> (u64, Vec<ReadyServer>) {
    let service = CONSUL_SERVICE.as_bytes();
    let (index, found) = tables.check_service_nodes(Peer::LOCAL, service, &mut WatchSet::off());
    let is_ready = |one: &&CheckServiceNode| one.checks.iter().flatten().all(|check| check.status != CRITICAL);
    let servers = found.iter().filter(is_ready).filter_map(|one| {
        let (node, service) = (one.node.as_ref()?, one.service.as_ref()?);
        let meta = |key: &str| service.meta.as_ref()?.get(key.as_bytes()).cloned();
        let port = |key| meta(key)?.to_str()?.parse().ok();
        Some(ReadyServer {
            id: node.id.clone(),
            address: node.address.clone(),
            tagged_addresses: node.tagged_addresses.clone(),
            version: meta(VERSION).unwrap_or_default(),
            grpc_port: GRPC_PORTS.into_iter().find_map(port).unwrap_or_default(),
        })
    });
    (index.max(tables.passed_over_index(Peer::LOCAL)), servers.collect())
}

impl Source for ReadyServers {
    fn read(&self, tables: &Tables, _: &Selection) -> Found {
        let (index, servers) = ready(tables);
        Found { index, events: vec![Payload::ReadyServers(servers).into()] }
    }

    fn changes(&self, compared: &Comparison<'_>, _: &Selection) -> Vec<Event> {
        let (before, after) = (ready(compared.before()).1, ready(compared.after()).1);
        if before == after { Vec::new() } else { vec![Payload::ReadyServers(after).into()] }
    }

    fn watch(&self, _: &Tables, _: &Selection, watches: &mut WatchSet) {
        watches.add(|| Watch::health(Peer::LOCAL, CONSUL_SERVICE.as_bytes()));
    }
}
