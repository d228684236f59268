//! Finds the differences between the catalog and the local state. The local state is the authority, with two exceptions: the tags of a
//! service with `enable_tag_override`, and the tagged addresses that the servers assign.

use std::{collections::BTreeMap, sync::Arc};

use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Map, Shared, catalog::NodeServiceList, check::HealthCheck, node::Node, raft::RaftIndex, service::NodeService,
};

use super::LocalState;

/// Prefix of the tagged addresses that the servers assign, such as virtual IPs.
const RESERVED_PREFIX: &[u8] = b"consul-";

impl LocalState {
    /// True once the state has been compared with the catalog.
    pub(crate) fn has_compared(&self) -> bool {
        self.has_compared
    }

    /// Schedules a sync of exactly what differs from the catalog's records of this node. No write may be in flight. Returns true if a local
    /// service has taken over something from the catalog.
    pub(crate) fn compare(&mut self, catalog: &NodeServiceList, checks: &[Shared<HealthCheck>]) -> bool {
        self.is_node_pending = match &catalog.node {
            Some(node) => !is_same_node(&self.node, node),
            // A server that was started on a snapshot shows that catalog as it is, until something is registered with its agent.
            None => self.since_index == 0 || !self.services.is_empty() || !self.checks.is_empty(),
        };
        let has_adopted = self.compare_services(catalog.services.as_deref().unwrap_or_default());
        self.compare_checks(checks);
        self.has_compared = true;
        has_adopted
    }

    /// True for a record that a version without an agent has acknowledged. Removing it would lose data at the upgrade.
    fn predates_agent(&self, record: &RaftIndex) -> bool {
        (1..=self.since_index).contains(&record.create_index)
    }

    fn compare_services(&mut self, catalog: &[Shared<NodeService>]) -> bool {
        let mut has_adopted = false;
        // A record that is to be deleted stays pending even if it is not listed, since the agent's token may be unable to read it.
        let was_pending = self.pending_services.clone();
        self.pending_services.extend(self.services.keys().cloned());
        for remote in catalog {
            let Some(local) = self.services.get_mut(&remote.id) else {
                if !self.predates_agent(&remote.raft_index) {
                    self.pending_services.insert(remote.id.clone());
                }
                continue;
            };
            let mut service = NodeService::clone(&local.service);
            // The tags of a registration that has just been acknowledged are newer than the catalog's.
            if service.enable_tag_override && !(self.has_compared && was_pending.contains(&remote.id)) {
                service.tags.clone_from(&remote.tags);
            }
            let assigned = remote.tagged_addresses.iter().flatten().filter(|(tag, _)| tag.starts_with(RESERVED_PREFIX));
            let assigned = assigned.map(|(tag, address)| (tag.clone(), address.clone()));
            service.tagged_addresses.get_or_insert_default().extend(assigned);
            if is_same_service(&service, remote) {
                self.pending_services.remove(&remote.id);
            }
            if service != *local.service {
                local.service = Arc::new(service.clone());
                self.copy_into_checks(&service);
                has_adopted = true;
            }
        }
        has_adopted
    }

    fn compare_checks(&mut self, catalog: &[Shared<HealthCheck>]) {
        self.pending_checks.extend(self.checks.keys().cloned());
        for remote in catalog {
            let is_in_sync = self.checks.get(&remote.check_id).is_some_and(|local| {
                is_same_check(&local.check, remote)
                    && (local.deferred_until.is_some() || local.check.output == remote.output)
            });
            if is_in_sync {
                self.pending_checks.remove(&remote.check_id);
            } else if !self.predates_agent(&remote.raft_index) {
                // A local check is pending already.
                self.pending_checks.insert(remote.check_id.clone());
            }
        }
    }
}

fn is_same_node(local: &Node, remote: &Node) -> bool {
    local.id == remote.id
        && local.locality == remote.locality
        && is_same_map(&local.tagged_addresses, &remote.tagged_addresses)
        && is_same_map(&local.meta, &remote.meta)
}

/// Nil and empty lists and maps count as equal, since the catalog does not keep them apart everywhere.
pub(super) fn is_same_service(local: &NodeService, remote: &NodeService) -> bool {
    // Numbers in opaque settings may change their Rust type on the way, but not their encoding.
    let encoded_proxy = |service: &NodeService| proconsul_msgpack::to_vec(&service.proxy).ok();
    (&local.kind, &local.service, &local.address) == (&remote.kind, &remote.service, &remote.address)
        && (local.port, &local.socket_path, local.weights) == (remote.port, &remote.socket_path, remote.weights)
        && (local.enable_tag_override, &local.locality) == (remote.enable_tag_override, &remote.locality)
        && local.ports() == remote.ports()
        && local.connect == remote.connect
        && local.tags.iter().flatten().eq(remote.tags.iter().flatten())
        && is_same_map(&local.tagged_addresses, &remote.tagged_addresses)
        && is_same_map(&local.meta, &remote.meta)
        && (local.proxy == remote.proxy || encoded_proxy(local) == encoded_proxy(remote))
}

/// Compares the fields for which the catalog updates a check, except the output.
pub(super) fn is_same_check(local: &HealthCheck, remote: &HealthCheck) -> bool {
    (&local.name, &local.status, &local.notes) == (&remote.name, &remote.status, &remote.notes)
        && (&local.service_id, &local.service_name) == (&remote.service_id, &remote.service_name)
        && local.service_tags.iter().flatten().eq(remote.service_tags.iter().flatten())
        && local.definition == remote.definition
}

fn is_same_map<V: PartialEq>(left: &Map<V>, right: &Map<V>) -> bool {
    let empty = BTreeMap::<GoStr, V>::new();
    left.as_ref().unwrap_or(&empty) == right.as_ref().unwrap_or(&empty)
}
