//! Service instances, indexed by node and id, by service, and by mesh destination.
//!
//! An instance is stored as the row that answers show, with fields of its node. So reads copy nothing, and a change of a node
//! rewrites the rows of its instances. Source: `catalog.go`, `structs.go`; golden group `catalog`.

mod read;
mod row;

use super::keys::of_peer;
use super::kinds::index_word;
use super::topology::Callers;
use super::transaction::Transaction;
use super::usage::Counts;
use super::virtual_ip::{Release, TAGGED_ADDRESS_VIRTUAL_IP};
use super::{metadata, same};
use crate::fold;
use crate::peer::{Peer, PeeredName};
use crate::radix::Radix;
use crate::watch::Change;
use proconsul_msgpack::GoStr;
use proconsul_structs::check::HealthCheck;
use proconsul_structs::node::Node;
use proconsul_structs::raft::RaftIndex;
use proconsul_structs::service::{NodeService, ServiceAddress, ServiceKind, ServiceNode};
pub use read::{NodeServicesRead, NodeWithServices, tags_by_name};
pub(super) use row::Instance;
use std::sync::Arc;

/// Instances by node and id; by service, node and id; and by mesh destination, node and id. The peer comes first in each.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ServiceTable {
    pub(super) by_node: Radix<Instance>,
    pub(super) by_service: Radix<Instance>,
    pub(super) by_destination: Radix<Instance>,
    pub(super) callers: Callers,
    counts: Counts,
}

impl ServiceTable {
    pub(super) fn get(&self, peer: Peer<'_>, node: &[u8], id: &[u8]) -> Option<&Instance> {
        self.by_node.get(&of_peer(peer, [node, id]))
    }

    /// Ids of a node's services.
    pub(super) fn ids_on(&self, peer: Peer<'_>, node: &[u8]) -> Vec<GoStr> {
        self.on(peer, node).map(|instance| instance.row.service_id.clone()).collect()
    }

    /// A node's services, in order of folded ids.
    pub(super) fn on(&self, peer: Peer<'_>, node: &[u8]) -> impl Iterator<Item = &Instance> {
        self.by_node.values_below(&of_peer(peer, [node]))
    }

    /// Every instance of a peer, in order of folded nodes and ids.
    pub(super) fn of(&self, peer: Peer<'_>) -> impl Iterator<Item = &Instance> {
        self.by_node.values_below(&of_peer(peer, []))
    }

    /// Every instance, peer by peer.
    pub(super) fn all(&self) -> impl Iterator<Item = &Instance> {
        self.by_node.values()
    }

    /// The instances of one service, in order of folded nodes and ids.
    pub(super) fn named(&self, peer: Peer<'_>, service: &[u8]) -> impl Iterator<Item = &Instance> {
        self.by_service.values_below(&of_peer(peer, [service]))
    }

    /// Every instance of a peer, in order of folded services, nodes and ids.
    pub(super) fn by_name(&self, peer: Peer<'_>) -> impl Iterator<Item = &Instance> {
        self.by_service.values_below(&of_peer(peer, []))
    }

    /// The instances by which the mesh reaches a name, in order of folded nodes and ids.
    pub(super) fn reached(&self, peer: Peer<'_>, destination: &[u8]) -> impl Iterator<Item = &Instance> {
        self.by_destination.values_below(&of_peer(peer, [destination]))
    }

    /// Usage counts of the instances.
    pub(super) fn counts(&self) -> Counts {
        self.counts
    }

    /// Restores a service as a snapshot has it.
    pub(super) fn restore(&mut self, host: &Arc<Node>, service: NodeService) -> Arc<ServiceNode> {
        let instance = Instance::new(&host.node, service, host);
        let row = instance.row.clone();
        self.remove(peer_of(&row), &row.node, &row.service_id);
        self.insert(instance);
        row
    }

    fn insert(&mut self, instance: Instance) {
        let row = instance.row.clone();
        let peer = peer_of(&row);
        if peer.is_local() && !self.has_instance_of(peer, &row.service_name) {
            self.counts.names += 1;
        }
        self.counts.count(&row, 1);
        self.callers.count(&row, 1);
        self.by_service.insert(&of_peer(peer, [&row.service_name, &row.node, &row.service_id]), instance.clone());
        if let Some(destination) = destination_of(&row) {
            self.by_destination.insert(&of_peer(peer, [destination, &row.node, &row.service_id]), instance.clone());
        }
        if let Some(old) = self.by_node.insert(&of_peer(peer, [&row.node, &row.service_id]), instance) {
            self.counts.count(&old.row, -1);
            self.callers.count(&old.row, -1);
        }
    }

    fn remove(&mut self, peer: Peer<'_>, node: &[u8], id: &[u8]) -> Option<Instance> {
        let instance = self.by_node.remove(&of_peer(peer, [node, id]))?;
        let row = &instance.row;
        self.by_service.remove(&of_peer(peer, [&row.service_name, &row.node, &row.service_id]));
        if let Some(destination) = destination_of(row) {
            self.by_destination.remove(&of_peer(peer, [destination, &row.node, &row.service_id]));
        }
        self.counts.count(row, -1);
        self.callers.count(row, -1);
        if peer.is_local() && !self.has_instance_of(peer, &row.service_name) {
            self.counts.names -= 1;
        }
        Some(instance)
    }

    pub(super) fn has_instance_of(&self, peer: Peer<'_>, service: &[u8]) -> bool {
        self.by_service.any_below(&of_peer(peer, [service]))
    }

    pub(super) fn has_way_to(&self, peer: Peer<'_>, destination: &[u8]) -> bool {
        self.by_destination.any_below(&of_peer(peer, [destination]))
    }
}

fn peer_of(row: &ServiceNode) -> Peer<'_> {
    Peer::named(&row.peer_name)
}

/// Name that the mesh reaches through an instance: a proxy's destination, or the service itself if it is native.
pub(super) fn destination_of(row: &ServiceNode) -> Option<&GoStr> {
    let name = match row.service_kind {
        ServiceKind::ConnectProxy => &row.service_proxy.destination_service_name,
        _ if row.service_connect.native => &row.service_name,
        _ => return None,
    };
    (!name.is_empty()).then_some(name)
}

impl super::Tables {
    /// Counts the service instances on a node.
    pub fn instance_count(&self, peer: Peer<'_>, node: &[u8]) -> usize {
        self.services.on(peer, node).count()
    }
}

impl Transaction<'_> {
    /// Adds or changes an instance, of the peer that its record names. The error lacks the prefix that names the step.
    pub(super) fn ensure_service(&mut self, node: &GoStr, service: &NodeService) -> Result<(), String> {
        if let Some(meta) = &service.meta {
            metadata::validate(&service.kind, meta).map_err(|fault| {
                format!("Invalid Service Meta for node {node} and serviceID {}: {fault}", service.id)
            })?;
        }
        let peer = Peer::named(&service.peer_name);
        let host = self.tables.nodes.by_name(peer, node).cloned().ok_or("Missing node registration")?;
        let mut instance = Instance::new(node, self.with_service_addresses(service.clone())?, &host);
        self.add_virtual_ip(&mut instance)?;
        let existing = self.tables.services.get(peer, node, &service.id);
        if !existing.is_some_and(|existing| same::service(&existing.service, &instance.service)) {
            self.put_instance(instance);
        }
        Ok(())
    }

    /// Stores an instance, whether or not it differs from the stored one.
    pub(super) fn put_instance(&mut self, mut instance: Instance) {
        let existing = self.tables.services.get(peer_of(&instance.row), &instance.row.node, &instance.service.id);
        let create_index = existing.map_or(self.index, |existing| existing.row.raft_index.create_index);
        instance.set_indexes(RaftIndex { create_index, modify_index: self.index });
        let old = self.tables.services.remove(peer_of(&instance.row), &instance.row.node, &instance.service.id);
        self.tables.services.insert(instance.clone());
        self.add_kind_names(&instance.row);
        self.instance_changed(&instance.row);
        if let Some(old) = &old {
            self.touch_links_of_instance(&old.row);
            self.names_removed(&old.row, Some(&instance.row));
        }
        self.update_gateways_of_instance(old.as_ref(), Some(&instance));
    }

    /// Removes an instance with its checks. Does nothing if there is none.
    pub(super) fn delete_service(&mut self, peer: Peer<'_>, node: &[u8], id: &[u8]) {
        if self.tables.services.get(peer, node, id).is_none() {
            return;
        }
        for check in self.tables.checks.ids_of(peer, node, id) {
            self.delete_check(peer, node, &check);
        }
        self.touch_checks(peer);
        let Some(old) = self.tables.services.remove(peer, node, id) else { return };
        self.instance_changed(&old.row);
        self.names_removed(&old.row, None);
        self.update_gateways_of_instance(Some(&old), None);
    }

    /// Runs several writes, and visits the instances of a node at most twice, however often the node or its checks change. All
    /// writes have one index, so a second touch changes nothing. No write reads the node's fields in a row, so rows are updated last.
    pub(super) fn batched<T>(&mut self, writes: impl FnOnce(&mut Self) -> T) -> T {
        self.visited_nodes = Some(std::collections::BTreeMap::new());
        let result = writes(self);
        for (node, _) in self.visited_nodes.take().into_iter().flatten().filter(|(_, is_outdated)| *is_outdated) {
            if let Some(node) = self.tables.nodes.by_name(Peer::named(&node.peer), &node.name).cloned() {
                self.node_of_services_changed(&node);
            }
        }
        result
    }

    /// Records a visit of a node's instances. True if this batch has visited them before.
    fn is_visited(&mut self, peer: Peer<'_>, node: &[u8], outdates_rows: bool) -> bool {
        let Some(visited) = &mut self.visited_nodes else { return false };
        let known = visited.len();
        visited.entry(PeeredName::new(peer, node)).and_modify(|is_outdated| *is_outdated |= outdates_rows).or_default();
        visited.len() == known
    }

    /// Updates the rows of a node's instances, which have fields of the node.
    pub(super) fn node_of_services_changed(&mut self, node: &Arc<Node>) {
        let peer = Peer::named(&node.peer_name);
        if self.is_visited(peer, &node.node, true) {
            return;
        }
        let instances: Vec<Instance> = self.tables.services.on(peer, &node.node).cloned().collect();
        for mut instance in instances {
            instance.join(node);
            self.tables.services.insert(instance.clone());
            self.touch_names_of(&instance.row);
            self.note_names_of(&instance.row);
        }
    }

    /// Touches every service on a node, after a change that counts for all of them but is in no row.
    pub(super) fn touch_services_on(&mut self, peer: Peer<'_>, node: &[u8]) {
        if self.is_visited(peer, node, false) {
            return;
        }
        let rows: Vec<_> = self.tables.services.on(peer, node).map(|instance| instance.row.clone()).collect();
        rows.iter().for_each(|row| self.touch_names_of(row));
    }

    /// Touches the service of a check that changed. Its row stays the same.
    pub(super) fn touch_service_of_check(&mut self, check: &HealthCheck) {
        let peer = Peer::named(&check.peer_name);
        if let Some(instance) = self.tables.services.get(peer, &check.node, &check.service_id) {
            let row = instance.row.clone();
            self.touch_names_of(&row);
        }
    }

    fn add_virtual_ip(&mut self, instance: &mut Instance) -> Result<(), String> {
        let row = instance.row.clone();
        let Some(destination) = destination_of(&row).filter(|_| self.tables.assigns_virtual_ips()) else {
            return Ok(());
        };
        let address = self
            .assign_virtual_ip(peer_of(&row), destination)
            .map_err(|cause| format!("failed updating virtual IP: failed updating virtual IP: {cause}"))?;
        let address = ServiceAddress { address: GoStr::from(address.to_string()), port: row.service_port };
        instance.add_tagged_address(GoStr::from_static(TAGGED_ADDRESS_VIRTUAL_IP), address);
        Ok(())
    }

    pub(super) fn add_kind_names(&mut self, row: &ServiceNode) {
        if peer_of(row).is_local() {
            self.add_kind_name(&row.service_kind, &row.service_name);
            if let Some(destination) = destination_of(row) {
                self.add_kind_name(&ServiceKind::ConnectEnabled, destination);
            }
        }
    }

    /// Touches everything that an added, changed or removed instance belongs to.
    fn instance_changed(&mut self, row: &ServiceNode) {
        let peer = peer_of(row);
        if peer.is_local() {
            self.tables.indexes.instances = self.index;
        }
        self.touch_services(peer);
        self.changes.note(Change::AllServices(peer.folded()));
        self.touch_node(peer, &row.node);
        self.touch_links_of_instance(row);
        self.touch_names_of(row);
        self.note_names_of(row);
    }

    fn touch_names_of(&mut self, row: &ServiceNode) {
        let peer = peer_of(row);
        self.touch_service(peer, &row.service_name);
        if let Some(destination) = destination_of(row) {
            self.touch_connect(peer, destination);
        }
        self.touch_kind(row);
    }

    fn touch_kind(&mut self, row: &ServiceNode) {
        let (peer, word) = (peer_of(row), index_word(&row.service_kind));
        self.tables.indexes.touch_service_kind(peer, &word, self.index);
        self.changes.note(Change::ServiceKind(PeeredName::new(peer, &GoStr::from(&row.service_kind))));
    }

    fn note_names_of(&mut self, row: &ServiceNode) {
        let peer = peer_of(row);
        self.changes.note(Change::Service(PeeredName::new(peer, &row.service_name)));
        if let Some(destination) = destination_of(row) {
            self.changes.note(Change::Service(PeeredName::new(peer, destination)));
        }
    }

    /// Handles names that an instance no longer has. A name that lost its last instance keeps only the index of its extinction.
    /// Consul counts only removals: when an instance takes another name, or the last proxy for a name goes, the indexes of the
    /// old name stay as they are. Waiters are then woken through `passed_over`.
    fn names_removed(&mut self, old: &ServiceNode, new: Option<&ServiceNode>) {
        let peer = peer_of(old);
        if !new.is_some_and(|new| fold::same(&old.service_name, &new.service_name)) {
            self.name_removed(old, new.is_some());
        }
        if !new.is_some_and(|new| old.service_kind == new.service_kind) {
            self.touch_kind(old);
        }
        self.kind_removed(old);
        let Some(destination) = destination_of(old) else { return };
        let kept = new.and_then(destination_of).is_some_and(|new| fold::same(destination, new));
        if kept {
            return;
        }
        self.changes.note(Change::Service(PeeredName::new(peer, destination)));
        if self.tables.services.has_way_to(peer, destination) {
            self.touch_connect(peer, destination);
            return;
        }
        self.changes.note(Change::Connect(PeeredName::new(peer, destination)));
        self.tables.indexes.forget_connect(peer, destination);
        self.pass_over(peer);
        self.release_virtual_ip(peer, destination, Release::Unreachable);
        if peer.is_local() {
            self.remove_kind_name(&ServiceKind::ConnectEnabled, destination);
        }
    }

    /// Handles an instance that no longer has its name. It may have another one.
    fn name_removed(&mut self, old: &ServiceNode, renamed: bool) {
        let (peer, name) = (peer_of(old), &old.service_name);
        self.changes.note(Change::Service(PeeredName::new(peer, name)));
        self.changes.note(Change::Health(PeeredName::new(peer, name)));
        let is_left = self.tables.services.has_instance_of(peer, name);
        if renamed {
            self.pass_over(peer);
        } else if is_left {
            self.touch_service(peer, name);
        } else {
            self.tables.indexes.forget_service(peer, name);
            let index = self.index;
            self.tables.indexes.touch(peer, |own| own.service_extinction = index);
        }
        if !is_left {
            self.release_virtual_ip(peer, name, if renamed { Release::Renamed } else { Release::Removed });
        }
    }

    /// Removes a name from its kind if no instance has both any longer.
    fn kind_removed(&mut self, old: &ServiceNode) {
        let (peer, kind) = (peer_of(old), &old.service_kind);
        let mut same_name = self.tables.services.named(peer, &old.service_name);
        let is_left = same_name.any(|instance| instance.row.service_kind == *kind);
        drop(same_name);
        let is_destination = *kind == ServiceKind::Destination && self.tables.is_destination(&old.service_name);
        if peer.is_local() && !is_left && !is_destination {
            self.remove_kind_name(kind, &old.service_name);
        }
    }
}
