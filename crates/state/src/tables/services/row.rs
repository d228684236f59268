//! Service instance as it is stored.

use proconsul_msgpack::{Carrier, GoStr};
use proconsul_structs::node::Node;
use proconsul_structs::raft::RaftIndex;
use proconsul_structs::service::{NodeService, ServiceAddress, ServiceNode, Weights};
use std::sync::Arc;

/// Weights of a service without valid ones.
const DEFAULT_WEIGHTS: Weights = Weights { passing: 1, warning: 1 };
/// Largest weight that DNS can carry.
const WEIGHT_MAX: i64 = 65_535;

/// Instance in each of the forms in which answers show it, so that no answer has to build one. The forms consist mostly of text,
/// which they share.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::tables) struct Instance {
    /// Row of `Catalog.ServiceNodes`, with fields of the node. No list or map of the service's own is nil, except for empty
    /// tagged addresses, which are always nil.
    pub(in crate::tables) row: Arc<ServiceNode>,
    /// Service as it was registered, with the fields that the store filled in. A node's services are shown in this form.
    pub(in crate::tables) service: Arc<NodeService>,
    /// Node of the instance.
    pub(in crate::tables) node: Arc<Node>,
}

impl Instance {
    /// Creates an instance. `node` is the host's name as the registration spelled it.
    pub(in crate::tables) fn new(node: &GoStr, service: NodeService, host: &Arc<Node>) -> Self {
        let service = NodeService {
            weights: Some(service.weights.filter(makes_sense).unwrap_or(DEFAULT_WEIGHTS)),
            locally_registered_as_sidecar: false,
            ..service
        };
        let mut row = ServiceNode {
            id: host.id.clone(),
            node: node.clone(),
            address: host.address.clone(),
            datacenter: host.datacenter.clone(),
            tagged_addresses: host.tagged_addresses.clone(),
            node_meta: host.meta.clone(),
            service_kind: service.kind.clone(),
            service_id: service.id.clone(),
            service_name: service.service.clone(),
            service_tags: Some(service.tags.clone().unwrap_or_default()),
            service_address: service.address.clone(),
            service_tagged_addresses: service.tagged_addresses.clone().filter(|addresses| !addresses.is_empty()),
            service_weights: service.weights.unwrap_or(DEFAULT_WEIGHTS),
            service_meta: Some(service.meta.clone().unwrap_or_default()),
            service_port: service.port,
            service_socket_path: service.socket_path.clone(),
            service_enable_tag_override: service.enable_tag_override,
            service_proxy: service.proxy.clone(),
            service_connect: service.connect.clone(),
            service_locality: service.locality.clone(),
            peer_name: service.peer_name.clone(),
            raft_index: service.raft_index,
        };
        if service.may_have_unknown_fields() {
            // A row has each field of the service under a longer key: `Ports` is `ServicePorts`.
            row.set_unknown_fields(service.unknown_fields().with_prefix("Service"));
        }
        Instance { row: Arc::new(row), service: Arc::new(service), node: Arc::clone(host) }
    }

    pub(in crate::tables) fn add_tagged_address(&mut self, name: GoStr, address: ServiceAddress) {
        let row = Arc::make_mut(&mut self.row);
        row.service_tagged_addresses.get_or_insert_default().insert(name.clone(), address.clone());
        let service = Arc::make_mut(&mut self.service);
        service.tagged_addresses.get_or_insert_default().insert(name, address);
    }

    pub(super) fn set_indexes(&mut self, raft_index: RaftIndex) {
        Arc::make_mut(&mut self.row).raft_index = raft_index;
        Arc::make_mut(&mut self.service).raft_index = raft_index;
    }

    /// Copies a node's fields into the row.
    pub(super) fn join(&mut self, node: &Arc<Node>) {
        let row = Arc::make_mut(&mut self.row);
        row.id = node.id.clone();
        row.address = node.address.clone();
        row.datacenter = node.datacenter.clone();
        row.tagged_addresses = node.tagged_addresses.clone();
        row.node_meta = node.meta.clone();
        self.node = Arc::clone(node);
    }
}

fn makes_sense(weights: &Weights) -> bool {
    (1..=WEIGHT_MAX).contains(&weights.passing) && (0..=WEIGHT_MAX).contains(&weights.warning)
}
