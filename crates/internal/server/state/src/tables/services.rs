//! Service instances, indexed by node and id, by service, and by mesh destination.
//!
//! An instance is stored as a compact row that points to its node, and reads build the forms that responses show. A change of a node
//! replaces the rows of its instances. Source: `catalog.go`, `structs.go`; golden group `catalog`.

mod read; // reads of services
mod row; // an instance as it is stored
mod summary; // names and tags of all services

use super::keys::of_peer;
use super::kinds::index_word;
use super::topology::Callers;
use super::transaction::Transaction;
use super::usage::Counts;
use super::virtual_ip::{Release, TAGGED_ADDRESS_VIRTUAL_IP};
use super::{StoredCheck, metadata, same};
use crate::compact::{Groups, Index, Rows, compare_folded};
use crate::fold;
use crate::peer::{Peer, PeeredName};
use crate::watch::Change;
use proconsul_msgpack::GoStr;
use proconsul_structs::node::Node;
use proconsul_structs::raft::RaftIndex;
use proconsul_structs::service::{NodeService, ServiceAddress, ServiceKind};
pub(super) use read::registered;
pub use read::{InstanceSelector, NodeServicesRead, NodeWithServices};
pub use row::StoredInstance;
pub(super) use row::destination_of;
use std::sync::Arc;
pub use summary::merged_tags;

const BY_NODE: Index<StoredInstance> =
    Index { group: |it| Some(of_peer(it.peer(), [it.node_name()])), order: StoredInstance::by_id };
pub(super) const BY_SERVICE: Index<StoredInstance> =
    Index { group: |it| Some(of_peer(it.peer(), [it.name()])), order: StoredInstance::by_node_and_id };
pub(super) const BY_DESTINATION: Index<StoredInstance> =
    Index { group: |it| Some(of_peer(it.peer(), [it.destination()?])), order: StoredInstance::by_node_and_id };

/// Instances by node and id; by service, node and id; and by mesh destination, node and id. The peer comes first in each.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ServiceTable {
    by_node: Groups<StoredInstance>,
    pub(super) by_service: Groups<StoredInstance, summary::Summary>,
    pub(super) by_destination: Groups<StoredInstance>,
    pub(super) callers: Callers,
    counts: Counts,
}

impl ServiceTable {
    pub(super) fn get(&self, peer: Peer<'_>, node: &[u8], id: &[u8]) -> Option<&Arc<StoredInstance>> {
        self.by_node.find(&of_peer(peer, [node]), &|instance| compare_folded(instance.id(), id))
    }

    /// Ids of a node's services.
    pub(super) fn ids_on(&self, peer: Peer<'_>, node: &[u8]) -> Vec<GoStr> {
        self.on(peer, node).map(|instance| instance.id().into()).collect()
    }

    /// A node's services, in order of folded ids.
    pub(super) fn on(&self, peer: Peer<'_>, node: &[u8]) -> Rows<'_, StoredInstance> {
        self.by_node.rows(&of_peer(peer, [node]))
    }

    /// Every instance of a peer, in order of folded nodes and ids.
    pub(super) fn of(&self, peer: Peer<'_>) -> impl Iterator<Item = &Arc<StoredInstance>> {
        self.by_node.below(&of_peer(peer, []))
    }

    /// Every instance, peer by peer.
    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<StoredInstance>> {
        self.by_node.below(&[])
    }

    /// The instances of one service, in order of folded nodes and ids.
    pub(super) fn named(&self, peer: Peer<'_>, service: &[u8]) -> Rows<'_, StoredInstance> {
        self.by_service.rows(&of_peer(peer, [service]))
    }

    /// The instances by which the mesh reaches a name, in order of folded nodes and ids.
    pub(super) fn reached(&self, peer: Peer<'_>, destination: &[u8]) -> Rows<'_, StoredInstance> {
        self.by_destination.rows(&of_peer(peer, [destination]))
    }

    /// Usage counts of the instances.
    pub(super) fn counts(&self) -> Counts {
        self.counts
    }

    /// Restores a service as a snapshot has it.
    pub(super) fn restore(&mut self, host: &Arc<Node>, service: NodeService) -> Arc<StoredInstance> {
        let new = Arc::new(StoredInstance::new(&host.node, service, Arc::clone(host)));
        let old = self.get(new.peer(), new.node_name(), new.id()).cloned();
        self.replace(old.as_ref(), Some(&new));
        new
    }

    /// Adds an instance, removes a stored one, or replaces it by an instance with the same peer, node and id.
    fn replace(&mut self, old: Option<&Arc<StoredInstance>>, new: Option<&Arc<StoredInstance>>) {
        let lacks_name = |table: &Self, instance: Option<&Arc<StoredInstance>>| {
            i64::from(instance.is_some_and(|it| it.peer().is_local() && !table.has_instance_of(it.peer(), it.name())))
        };
        self.counts.names += lacks_name(self, new);
        self.by_node.replace(&BY_NODE, old, new);
        self.by_service.replace(&BY_SERVICE, old, new);
        self.by_destination.replace(&BY_DESTINATION, old, new);
        self.counts.names -= lacks_name(self, old);
        if old.zip(new).is_some_and(|(old, new)| old.has_profile_of(new)) {
            return;
        }
        if let Some(new) = new {
            self.counts.count(new, 1);
            self.callers.count(new, 1);
        }
        if let Some(old) = old {
            self.counts.count(old, -1);
            self.callers.count(old, -1);
        }
    }

    pub(super) fn has_instance_of(&self, peer: Peer<'_>, service: &[u8]) -> bool {
        self.by_service.has(&of_peer(peer, [service]))
    }

    pub(super) fn has_way_to(&self, peer: Peer<'_>, destination: &[u8]) -> bool {
        self.by_destination.has(&of_peer(peer, [destination]))
    }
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
        let mut service = self.with_service_addresses(service.clone())?;
        row::normalize(&mut service);
        self.add_virtual_ip(&mut service)?;
        let existing = self.tables.services.get(peer, node, &service.id);
        if !existing.is_some_and(|existing| same::service(&existing.service(), &service)) {
            self.replace_instance(existing.cloned(), node, service, host);
        }
        Ok(())
    }

    /// Stores an instance, whether or not it differs from the stored one. `node` is the host's name as the registration spelled it.
    pub(super) fn put_instance(&mut self, node: &[u8], service: NodeService, host: Arc<Node>) {
        let old = self.tables.services.get(Peer::named(&service.peer_name), node, &service.id).cloned();
        self.replace_instance(old, node, service, host);
    }

    /// Like [`put_instance`](Self::put_instance), for a caller that has looked up the stored row.
    fn replace_instance(
        &mut self,
        old: Option<Arc<StoredInstance>>,
        node: &[u8],
        mut service: NodeService,
        host: Arc<Node>,
    ) {
        let create_index = old.as_ref().map_or(self.index, |old| old.raft_index().create_index);
        service.raft_index = RaftIndex { create_index, modify_index: self.index };
        let new = Arc::new(StoredInstance::new(node, service, host));
        self.tables.services.replace(old.as_ref(), Some(&new));
        self.add_kind_names(&new);
        self.instance_changed(&new);
        self.written_instance = Some(Arc::clone(&new));
        if let Some(old) = &old {
            self.touch_links_of_instance(old);
            self.names_removed(old, Some(&new));
        }
        self.update_gateways_of_instance(old.as_deref(), Some(&new));
    }

    /// Removes an instance with its checks. Does nothing if there is none.
    pub(super) fn delete_service(&mut self, peer: Peer<'_>, node: &[u8], id: &[u8]) {
        let Some(old) = self.tables.services.get(peer, node, id).cloned() else { return };
        self.written_instance = Some(Arc::clone(&old));
        for check in self.tables.checks.ids_of(peer, node, id) {
            self.delete_check(peer, node, &check);
        }
        self.written_instance = None;
        self.touch_checks(peer);
        self.tables.services.replace(Some(&old), None);
        self.instance_changed(&old);
        self.names_removed(&old, None);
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

    /// Updates the rows of a node's instances, which point to the node.
    pub(super) fn node_of_services_changed(&mut self, node: &Arc<Node>) {
        let peer = Peer::named(&node.peer_name);
        if self.is_visited(peer, &node.node, true) {
            return;
        }
        let instances: Vec<_> = self.tables.services.on(peer, &node.node).cloned().collect();
        for old in instances {
            self.tables.services.replace(Some(&old), Some(&Arc::new(old.on(Arc::clone(node)))));
            self.touch_names_of(&old);
            self.note_names_of(&old);
        }
    }

    /// Touches every service on a node, after a change that counts for all these services but is in no row.
    pub(super) fn touch_services_on(&mut self, peer: Peer<'_>, node: &[u8]) {
        if self.is_visited(peer, node, false) {
            return;
        }
        let rows: Vec<_> = self.tables.services.on(peer, node).cloned().collect();
        for of_one_kind in rows.chunk_by(|one, next| one.kind() == next.kind()) {
            of_one_kind.iter().for_each(|row| self.touch_service_and_destination(row));
            self.touch_kind(&of_one_kind[0]);
        }
    }

    /// Touches the service of a check that changed. Its row stays the same.
    pub(super) fn touch_service_of_check(&mut self, check: &StoredCheck) {
        if self.written_instance_of(check).is_none()
            && let Some(instance) =
                self.tables.services.get(check.peer(), check.node_name(), check.service_id()).cloned()
        {
            self.touch_names_of(&instance);
        }
    }

    /// Returns the [written instance](Self::written_instance) if a check names it in the same spelling.
    pub(super) fn written_instance_of(&self, check: &StoredCheck) -> Option<&StoredInstance> {
        self.written_instance.as_deref().filter(|instance| {
            instance.id() == check.service_id()
                && instance.node_name() == check.node_name()
                && instance.peer_name() == check.peer_name()
        })
    }

    fn add_virtual_ip(&mut self, service: &mut NodeService) -> Result<(), String> {
        let destination = destination_of(&service.service, service);
        let Some(destination) = destination.filter(|_| self.tables.assigns_virtual_ips()) else { return Ok(()) };
        let address = self
            .assign_virtual_ip(Peer::named(&service.peer_name), destination)
            .map_err(|cause| format!("failed updating virtual IP: failed updating virtual IP: {cause}"))?;
        let address = ServiceAddress { address: GoStr::from(address.to_string()), port: service.port };
        service.tagged_addresses.get_or_insert_default().insert(GoStr::from_static(TAGGED_ADDRESS_VIRTUAL_IP), address);
        Ok(())
    }

    pub(super) fn add_kind_names(&mut self, row: &StoredInstance) {
        if row.peer().is_local() {
            self.add_kind_name(row.kind(), row.name());
            if let Some(destination) = row.destination() {
                self.add_kind_name(&ServiceKind::ConnectEnabled, destination);
            }
        }
    }

    /// Touches everything that an added, changed or removed instance belongs to.
    fn instance_changed(&mut self, row: &StoredInstance) {
        let peer = row.peer();
        if peer.is_local() {
            self.tables.indexes.instances = self.index;
        }
        self.touch_services(peer);
        self.changes.note(Change::AllServices(peer.folded()));
        self.touch_node(peer, row.node_name());
        self.touch_links_of_instance(row);
        self.touch_names_of(row);
        self.note_names_of(row);
    }

    fn touch_names_of(&mut self, row: &StoredInstance) {
        self.touch_service_and_destination(row);
        self.touch_kind(row);
    }

    fn touch_service_and_destination(&mut self, row: &StoredInstance) {
        let peer = row.peer();
        self.touch_service(peer, row.name());
        if let Some(destination) = row.destination() {
            self.touch_connect(peer, destination);
        }
    }

    fn touch_kind(&mut self, row: &StoredInstance) {
        let (peer, word) = (row.peer(), index_word(row.kind()));
        self.tables.indexes.touch_service_kind(peer, &word, self.index);
        self.changes.note(Change::ServiceKind(PeeredName::new(peer, &GoStr::from(row.kind()))));
    }

    fn note_names_of(&mut self, row: &StoredInstance) {
        let peer = row.peer();
        self.changes.note(Change::Service(PeeredName::new(peer, row.name())));
        if let Some(destination) = row.destination() {
            self.changes.note(Change::Service(PeeredName::new(peer, destination)));
        }
    }

    /// Handles names that an instance no longer has. A name that lost its last instance keeps only the index of its extinction.
    /// Consul counts only removals: when an instance takes another name, or the last proxy for a name goes, the indexes of the
    /// old name stay as they are. Waiters are then woken through `passed_over`.
    ///
    /// The caller has [touched](Self::instance_changed) the new instance or, if there is none, the old one.
    fn names_removed(&mut self, old: &StoredInstance, new: Option<&StoredInstance>) {
        let peer = old.peer();
        if !new.is_some_and(|new| fold::same(old.name(), new.name())) {
            self.name_removed(old, new.is_some());
        }
        if new.is_some_and(|new| old.kind() != new.kind()) {
            self.touch_kind(old);
        }
        self.kind_removed(old);
        let Some(destination) = old.destination() else { return };
        let kept = new.and_then(StoredInstance::destination).is_some_and(|new| fold::same(destination, new));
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
    fn name_removed(&mut self, old: &StoredInstance, renamed: bool) {
        let (peer, name) = (old.peer(), old.name());
        let is_left = self.tables.services.has_instance_of(peer, name);
        if renamed {
            self.changes.note(Change::Service(PeeredName::new(peer, name)));
            self.changes.note(Change::Health(PeeredName::new(peer, name)));
            self.pass_over(peer);
        } else if !is_left {
            self.tables.indexes.forget_service(peer, name);
            let index = self.index;
            self.tables.indexes.touch(peer, |own| own.service_extinction = index);
        }
        if !is_left {
            self.release_virtual_ip(peer, name, if renamed { Release::Renamed } else { Release::Removed });
        }
    }

    /// Removes a name from its kind if no instance has both any longer.
    fn kind_removed(&mut self, old: &StoredInstance) {
        let (peer, kind) = (old.peer(), old.kind());
        let mut same_name = self.tables.services.named(peer, old.name());
        let is_left = same_name.any(|instance| instance.kind() == kind);
        drop(same_name);
        let is_destination = *kind == ServiceKind::Destination && self.tables.is_destination(old.name());
        if peer.is_local() && !is_left && !is_destination {
            self.remove_kind_name(kind, old.name());
        }
    }
}
