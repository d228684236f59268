//! Reads of services.

use super::StoredInstance;
use crate::peer::Peer;
use crate::tables::Tables;
use crate::tables::keys::of_peer;
use crate::tables::nodes::{Found, ID_PREFIX_BYTES_MIN};
use crate::watch::{Watch, WatchSet};
use proconsul_msgpack::GoStr;
use proconsul_structs::Shared;
use proconsul_structs::conditions::has_tags;
use proconsul_structs::node::Node;
use proconsul_structs::service::{NodeService, ServiceKind, ServiceNode};
use std::sync::Arc;

/// Selects instances for a service name.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum InstanceSelector<'a> {
    /// The instances of the service that have all of these tags, letter case aside.
    Tagged(&'a [GoStr]),
    /// The endpoints by which the mesh reaches the service: its proxies, its native instances, and its terminating gateways.
    Connect,
}

impl InstanceSelector<'_> {
    /// All instances of the service.
    pub const ALL: Self = Self::Tagged(&[]);
}

/// Node with its services.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeWithServices {
    /// The node.
    pub node: Shared<Node>,
    /// Services in order of folded ids, with nil and empty parts as they were registered.
    pub services: Vec<Shared<NodeService>>,
}

/// Result of [`Tables::node_services`].
#[derive(Clone, Debug, PartialEq)]
pub struct NodeServicesRead {
    /// Index of the node. Without a node, the index of the last removal of any node; zero if the given text is too short for an
    /// id, or a prefix of several.
    pub index: u64,
    /// Second index to wait by, if any node may come to match: the index of the nodes table.
    pub also: Option<u64>,
    /// The node with its services.
    pub found: Option<NodeWithServices>,
}

impl Tables {
    /// Every instance, in order of folded nodes and ids. Watches the instances, but not their nodes.
    pub fn services(&self, peer: Peer<'_>, watches: &mut WatchSet) -> (u64, Vec<Shared<ServiceNode>>) {
        watches.add(|| Watch::all_services(peer));
        (self.indexes.of(peer).services, self.services.of(peer).map(shared).collect())
    }

    /// Index of the last change of any service or node.
    pub fn with_nodes_index(&self, peer: Peer<'_>) -> u64 {
        let own = self.indexes.of(peer);
        own.services.max(own.nodes)
    }

    /// Returns the instances of a service, ordered by lower-case node name and service id, and watches the service.
    ///
    /// The index is the index of the service's name. It does not advance when an instance is renamed, so a blocking
    /// query must also compare [`passed_over_index`](Self::passed_over_index). For a service without instances it is
    /// the index at which any service last lost its last instance or, if that has never happened, the highest index of
    /// the nodes and services tables.
    pub fn service_nodes(
        &self,
        peer: Peer<'_>,
        service: &[u8],
        watches: &mut WatchSet,
    ) -> (u64, Vec<Shared<ServiceNode>>) {
        self.service_tag_nodes(peer, service, &[], watches)
    }

    /// The instances of one service that have all of the tags, letter case aside. Otherwise like
    /// [`service_nodes`](Self::service_nodes).
    pub fn service_tag_nodes(
        &self,
        peer: Peer<'_>,
        service: &[u8],
        tags: &[GoStr],
        watches: &mut WatchSet,
    ) -> (u64, Vec<Shared<ServiceNode>>) {
        let (index, found) = self.catalog_instances(peer, service, InstanceSelector::Tagged(tags), watches);
        (index, found.into_iter().map(shared).collect())
    }

    /// Like [`service_tag_nodes`](Self::service_tag_nodes), without building the rows.
    ///
    /// [`InstanceSelector::Connect`] selects the endpoints by which the mesh reaches a name: its proxies, its native instances, and the
    /// terminating gateways in front of it, which are watched too. As in Consul, the index is the index of the service with this name,
    /// whatever happens to its endpoints; wait by [`connect_index`](Self::connect_index).
    pub fn catalog_instances(
        &self,
        peer: Peer<'_>,
        service: &[u8],
        selector: InstanceSelector<'_>,
        watches: &mut WatchSet,
    ) -> (u64, Vec<&Arc<StoredInstance>>) {
        watches.add(|| Watch::service(peer, service));
        if let InstanceSelector::Tagged(tags) = selector {
            return (self.service_nodes_index(peer, service), self.tagged_instances(peer, service, tags));
        }
        let (index, found) = self.mesh_endpoints(peer, service, watches);
        (index.max(self.service_index(peer, service, !found.is_empty())), found)
    }

    pub(in crate::tables) fn tagged_instances(
        &self,
        peer: Peer<'_>,
        service: &[u8],
        tags: &[GoStr],
    ) -> Vec<&Arc<StoredInstance>> {
        self.services.named(peer, service).filter(|instance| has_tags(instance.tags(), tags)).collect()
    }

    /// Returns the mesh endpoints of a service. The index and the watches cover only the terminating gateways among them.
    pub(in crate::tables) fn mesh_endpoints(
        &self,
        peer: Peer<'_>,
        service: &[u8],
        watches: &mut WatchSet,
    ) -> (u64, Vec<&Arc<StoredInstance>>) {
        let reached = self.services.reached(peer, service);
        if !peer.is_local() {
            return (0, reached.collect());
        }
        let (index, gateways) = self.gateways_serving(service, &ServiceKind::TerminatingGateway, watches);
        (index, reached.chain(gateways).collect())
    }

    /// Every instance as it is stored, in order of folded nodes and ids. Watches nothing.
    pub fn stored_instances(&self, peer: Peer<'_>) -> impl Iterator<Item = &Arc<StoredInstance>> + use<'_> {
        self.services.by_node.below(&of_peer(peer, []))
    }

    /// One instance as it is stored. Watches nothing.
    pub fn stored_instance(&self, peer: Peer<'_>, node: &[u8], id: &[u8]) -> Option<&Arc<StoredInstance>> {
        self.services.get(peer, node, id)
    }

    /// Index of the last change of a name's mesh endpoints, or of the service with that name.
    pub fn connect_index(&self, peer: Peer<'_>, service: &[u8]) -> u64 {
        let exists = self.services.has_way_to(peer, service);
        let own = self.service_index(peer, service, exists).max(self.indexes.connect(peer, service));
        let gateways = if peer.is_local() { self.indexes.gateway_services } else { 0 };
        own.max(gateways).max(self.passed_over_index(peer))
    }

    /// Returns the Raft index of the last write that removed an instance or mesh endpoint from some service without
    /// advancing that service's index, such as renaming an instance. A blocking query compares it in addition to the
    /// index of its result.
    pub fn passed_over_index(&self, peer: Peer<'_>) -> u64 {
        self.indexes.of(peer).passed_over
    }

    /// The instances that have this address, their own or a tagged one. Watches all services and nodes. The index is zero, as in
    /// Consul: such a query cannot wait.
    pub fn service_address_nodes(
        &self,
        peer: Peer<'_>,
        address: &GoStr,
        watches: &mut WatchSet,
    ) -> (u64, Vec<Shared<ServiceNode>>) {
        watches.add(|| Watch::nodes(peer));
        watches.add(|| Watch::all_services(peer));
        (0, self.services.of(peer).filter(|instance| instance.has_address(address)).map(shared).collect())
    }

    /// One service on one node. Watches the node. The index is the index of the services table.
    pub fn node_service(
        &self,
        peer: Peer<'_>,
        node: &[u8],
        id: &[u8],
        watches: &mut WatchSet,
    ) -> (u64, Option<Shared<NodeService>>) {
        watches.add(|| Watch::node(peer, node));
        (self.indexes.of(peer).services, self.services.get(peer, node, id).map(registered))
    }

    /// One node, by name or by a prefix of its id, with its services. Watches the node. Watches all nodes if the id was
    /// incomplete or matched no node.
    pub fn node_services(&self, peer: Peer<'_>, name_or_id: &[u8], watches: &mut WatchSet) -> NodeServicesRead {
        let own = self.indexes.of(peer);
        let none = |index, also| NodeServicesRead { index, also, found: None };
        match self.find_node(peer, name_or_id, watches) {
            Found::Several => none(0, Some(own.nodes)),
            Found::None { could_be_id: true } => none(own.node_extinction, Some(own.nodes)),
            Found::None { could_be_id: false } if name_or_id.len() < ID_PREFIX_BYTES_MIN => none(0, Some(own.nodes)),
            Found::None { could_be_id: false } => none(own.node_extinction, Some(own.nodes)),
            Found::One { node, by_prefix } => NodeServicesRead {
                index: self.indexes.node(peer, &node.node),
                also: by_prefix.then_some(own.nodes),
                found: Some(NodeWithServices {
                    node: Shared(node.clone()),
                    services: self.services.on(peer, &node.node).map(registered).collect(),
                }),
            },
        }
    }

    /// The names of all services, each as its first instance spells it, in order of folded names. Watches all instances. The
    /// index is the index of the services table.
    pub fn service_names(&self, peer: Peer<'_>, watches: &mut WatchSet) -> (u64, Vec<GoStr>) {
        watches.add(|| Watch::all_services(peer));
        // Spellings that differ are separate names in this list, as in Consul.
        let names = self.service_tags(peer).map(|(name, _)| name.clone()).collect();
        (self.indexes.of(peer).services, names)
    }

    /// The index of [`service_nodes`](Self::service_nodes), without its answer.
    pub fn service_nodes_index(&self, peer: Peer<'_>, service: &[u8]) -> u64 {
        self.service_index(peer, service, self.services.has_instance_of(peer, service))
    }

    pub(in crate::tables) fn service_index(&self, peer: Peer<'_>, service: &[u8], exists: bool) -> u64 {
        let own = self.indexes.of(peer);
        match (exists, own.service_extinction, self.indexes.service(peer, service)) {
            (false, extinction, _) if extinction != 0 => extinction,
            (_, _, service) if service != 0 => service,
            _ => own.services.max(own.nodes),
        }
    }
}

pub(in crate::tables) fn registered(instance: &Arc<StoredInstance>) -> Shared<NodeService> {
    instance.service().into()
}

fn shared(instance: &Arc<StoredInstance>) -> Shared<ServiceNode> {
    instance.row().into()
}
