//! Health checks, indexed by node and id, and by the service that they belong to.
//!
//! Source: `catalog.go`; golden cases `catalog/register-check`, `catalog/register-checks-list`,
//! `catalog/deregister-check`.

mod by_instance; // a node's checks, ordered by their instances
mod row; // a check as it is stored

use super::keys::of_peer;
use super::transaction::Transaction;
use super::{StoredInstance, Tables, same};
use crate::compact::{Groups, Index, Rows, compare_folded};
use crate::fold;
use crate::peer::{Peer, PeeredName};
use crate::watch::{Change, Watch, WatchSet};
use by_instance::ChecksByInstance;
use proconsul_msgpack::GoStr;
use proconsul_structs::Shared;
use proconsul_structs::check::{ANY, CRITICAL, HealthCheck, PASSING};
use proconsul_structs::conditions::satisfies;
pub use row::StoredCheck;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Number of nodes from which on a list of checks watches all nodes instead of single ones.
const NODE_WATCHES_MAX: usize = 64;

pub(super) const BY_NODE: Index<StoredCheck> =
    Index { group: |it| Some(of_peer(it.peer(), [it.node_name()])), order: StoredCheck::by_id };
const BY_SERVICE: Index<StoredCheck> = Index {
    group: |it| (!it.service_name().is_empty()).then(|| of_peer(it.peer(), [it.service_name()])),
    order: StoredCheck::by_node_and_id,
};
/// Leaves out passing checks. Most checks pass, so a scan finds them about as fast as an index would.
const BY_STATE: Index<StoredCheck> = Index {
    group: |it| (!is_passing(it.status())).then(|| of_peer(it.peer(), [it.status()])),
    order: StoredCheck::by_node_and_id,
};

fn is_passing(status: &[u8]) -> bool {
    compare_folded(status, PASSING.as_bytes()).is_eq()
}

/// Checks by node and id; by node, service id and check id; by service name, node and id; and by state, node and id. The peer
/// comes first in each.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct CheckTable {
    pub(super) by_node: Groups<StoredCheck, ChecksByInstance>,
    by_service: Groups<StoredCheck>,
    by_state: Groups<StoredCheck>,
}

impl CheckTable {
    pub(super) fn get(&self, peer: Peer<'_>, node: &[u8], id: &[u8]) -> Option<&Arc<StoredCheck>> {
        self.by_node.find(&of_peer(peer, [node]), &|check| compare_folded(check.id(), id))
    }

    /// A node's checks, in order of folded ids.
    pub(super) fn on(&self, peer: Peer<'_>, node: &[u8]) -> Rows<'_, StoredCheck> {
        self.by_node.rows(&of_peer(peer, [node]))
    }

    /// The checks of one service on a node, or the node's checks if the service id is empty.
    pub(super) fn of_instance(
        &self,
        peer: Peer<'_>,
        node: &[u8],
        service_id: &[u8],
    ) -> impl Iterator<Item = &Arc<StoredCheck>> {
        ChecksByInstance::of(self.by_node.memo(&of_peer(peer, [node])), service_id)
    }

    /// The checks that count for an instance: first the checks of its node, then the instance's checks.
    pub(super) fn counting_for<'a>(
        &'a self,
        instance: &'a StoredInstance,
    ) -> impl Iterator<Item = &'a Arc<StoredCheck>> {
        let checks = self.by_node.memo(&of_peer(instance.peer(), [instance.node_name()]));
        let id = instance.id();
        ChecksByInstance::of(checks, b"").chain(ChecksByInstance::of(checks.filter(|_| !id.is_empty()), id))
    }

    /// Ids of a node's checks.
    pub(super) fn ids_on(&self, peer: Peer<'_>, node: &[u8]) -> Vec<GoStr> {
        self.on(peer, node).map(|check| check.id().into()).collect()
    }

    /// Ids of the checks of one service on a node.
    pub(super) fn ids_of(&self, peer: Peer<'_>, node: &[u8], service_id: &[u8]) -> Vec<GoStr> {
        self.of_instance(peer, node, service_id).map(|check| check.id().into()).collect()
    }

    /// Restores a check as a snapshot has it.
    pub(super) fn restore(&mut self, check: HealthCheck) {
        let old = self.get(peer_of(&check), &check.node, &check.check_id).cloned();
        self.replace(old.as_ref(), Some(&Arc::new(StoredCheck::new(check))));
    }

    fn replace(&mut self, old: Option<&Arc<StoredCheck>>, new: Option<&Arc<StoredCheck>>) {
        self.by_node.replace(&BY_NODE, old, new);
        self.by_service.replace(&BY_SERVICE, old, new);
        self.by_state.replace(&BY_STATE, old, new);
    }
}

fn peer_of(check: &HealthCheck) -> Peer<'_> {
    Peer::named(&check.peer_name)
}

impl Tables {
    /// The checks of one node, including the checks of its services, in order of folded ids. Watches them.
    /// The index is the index of the checks table.
    pub fn node_checks(&self, peer: Peer<'_>, node: &[u8], watches: &mut WatchSet) -> (u64, Vec<Shared<HealthCheck>>) {
        watches.add(|| Watch::node_checks(peer, node));
        (self.indexes.of(peer).checks, shared(self.checks.on(peer, node)))
    }

    /// The checks that belong to one service name, in order of folded nodes and ids. Watches them.
    /// The index is the index of the checks table.
    pub fn service_checks(
        &self,
        peer: Peer<'_>,
        service: &[u8],
        watches: &mut WatchSet,
    ) -> (u64, Vec<Shared<HealthCheck>>) {
        watches.add(|| Watch::service_checks(peer, service));
        (self.indexes.of(peer).checks, shared(self.checks.by_service.rows(&of_peer(peer, [service]))))
    }

    /// Like [`service_checks`](Self::service_checks), for nodes whose metadata has all of the pairs. Watches the nodes too.
    ///
    /// The index is the service's own, as if it had an instance. It misses checks of an instance that has another name by now:
    /// wait by [`checks_with_nodes_index`](Self::checks_with_nodes_index) as well.
    pub fn service_checks_by_node_meta(
        &self,
        peer: Peer<'_>,
        service: &[u8],
        pairs: &BTreeMap<GoStr, GoStr>,
        watches: &mut WatchSet,
    ) -> (u64, Vec<Shared<HealthCheck>>) {
        watches.add(|| Watch::service_checks(peer, service));
        let mut checks = self.checks.by_service.rows(&of_peer(peer, [service])).collect();
        self.keep_on_nodes(&mut checks, pairs, watches);
        let own = match self.indexes.service(peer, service) {
            0 => self.checks_with_nodes_index(peer).max(self.indexes.of(peer).services),
            own => own,
        };
        (own, shared(checks.into_iter()))
    }

    /// The checks in one state, letter case aside, in order of folded nodes and ids; all checks if it is [`ANY`]. Watches
    /// them. The index is the index of the checks table.
    pub fn checks_in_state(
        &self,
        peer: Peer<'_>,
        state: &[u8],
        watches: &mut WatchSet,
    ) -> (u64, Vec<Shared<HealthCheck>>) {
        let (index, found) = self.stored_checks_in_state(peer, state, None, watches);
        (index, shared(found.into_iter()))
    }

    /// Like [`checks_in_state`](Self::checks_in_state), without building the result.
    ///
    /// With `pairs`, only for nodes whose metadata has all of them. The nodes are then watched too, but the index does not move with
    /// them: wait by [`checks_with_nodes_index`](Self::checks_with_nodes_index) as well.
    pub fn stored_checks_in_state(
        &self,
        peer: Peer<'_>,
        state: &[u8],
        pairs: Option<&BTreeMap<GoStr, GoStr>>,
        watches: &mut WatchSet,
    ) -> (u64, Vec<&Arc<StoredCheck>>) {
        let is_any = state == ANY.as_bytes();
        watches.add(|| if is_any { Watch::checks(peer) } else { Watch::checks_in_state(peer, state) });
        let mut found = if is_any || is_passing(state) {
            self.stored_checks(peer).filter(|check| is_any || is_passing(check.status())).collect()
        } else {
            self.checks.by_state.rows(&of_peer(peer, [state])).collect()
        };
        if let Some(pairs) = pairs {
            self.keep_on_nodes(&mut found, pairs, watches);
        }
        (self.indexes.of(peer).checks, found)
    }

    /// Index of the last change of any check or node.
    pub fn checks_with_nodes_index(&self, peer: Peer<'_>) -> u64 {
        let own = self.indexes.of(peer);
        own.checks.max(own.nodes)
    }

    /// Every check, in order of folded nodes and ids. Watches all checks. The index is the index of the checks table.
    pub fn checks(&self, peer: Peer<'_>, watches: &mut WatchSet) -> (u64, Vec<Shared<HealthCheck>>) {
        watches.add(|| Watch::checks(peer));
        (self.indexes.of(peer).checks, shared(self.stored_checks(peer)))
    }

    /// Every check as it is stored, in order of folded nodes and ids. Watches nothing.
    pub fn stored_checks(&self, peer: Peer<'_>) -> impl Iterator<Item = &Arc<StoredCheck>> + use<'_> {
        self.checks.by_node.below(&of_peer(peer, []))
    }

    /// Returns a number for the checks on an instance's node. If it is equal in two states, so are the rows of these checks.
    pub fn checks_version(&self, instance: &StoredInstance) -> u64 {
        self.checks.by_node.memo(&of_peer(instance.peer(), [instance.node_name()])).map_or(0, |checks| checks.version)
    }

    /// One check as it is stored. Watches nothing.
    pub fn stored_check(&self, peer: Peer<'_>, node: &[u8], id: &[u8]) -> Option<&Arc<StoredCheck>> {
        self.checks.get(peer, node, id)
    }

    /// One check. Watches the checks of its node. The index is the index of the checks table.
    pub fn node_check(
        &self,
        peer: Peer<'_>,
        node: &[u8],
        id: &[u8],
        watches: &mut WatchSet,
    ) -> (u64, Option<Shared<HealthCheck>>) {
        watches.add(|| Watch::node_checks(peer, node));
        (self.indexes.of(peer).checks, self.checks.get(peer, node, id).map(|stored| stored.check().into()))
    }

    /// Fills in the name and the tags of a check's service.
    pub(super) fn join_service(&self, check: &mut HealthCheck) -> Result<(), &'static str> {
        if !check.service_id.is_empty() {
            let service = self.services.get(peer_of(check), &check.node, &check.service_id);
            let service = service.ok_or("Missing service registration")?;
            check.service_name = service.name().clone();
            check.service_tags.clone_from(service.tags());
        }
        Ok(())
    }

    /// Keeps the checks on nodes with this metadata, and watches every node that was looked up.
    fn keep_on_nodes(
        &self,
        checks: &mut Vec<&Arc<StoredCheck>>,
        pairs: &BTreeMap<GoStr, GoStr>,
        watches: &mut WatchSet,
    ) {
        let mut nodes = 0;
        let mut last: Option<(GoStr, bool)> = None;
        checks.retain(|check| {
            if let Some((node, fits)) = &last
                && node.as_bytes() == check.node_name()
            {
                return *fits;
            }
            let (peer, name) = (check.peer(), check.node_name());
            nodes += 1;
            watches.add(|| if nodes < NODE_WATCHES_MAX { Watch::node(peer, name) } else { Watch::nodes(peer) });
            let node = self.nodes.by_name(peer, name);
            let fits = node.is_some_and(|node| satisfies(&node.meta, pairs));
            last = Some((name.into(), fits));
            fits
        });
    }
}

/// Builds checks as responses show them.
pub(super) fn shared<'a>(checks: impl Iterator<Item = &'a Arc<StoredCheck>>) -> Vec<Shared<HealthCheck>> {
    checks.map(|stored| stored.check().into()).collect()
}

impl Transaction<'_> {
    /// Adds or changes a check, of the peer that its record names. The error lacks the prefix that names the step.
    pub(super) fn ensure_check(&mut self, mut check: HealthCheck) -> Result<(), String> {
        if check.node.is_empty() || check.check_id.is_empty() {
            return Err("failed health check lookup: index error: object is missing a value for this index".into());
        }
        if check.status.is_empty() {
            check.status = GoStr::from_static(CRITICAL);
        }
        let peer_name = check.peer_name.clone();
        let peer = Peer::named(&peer_name);
        if !self.tables.has_node(peer, &check.node) {
            return Err("Missing node registration".into());
        }
        self.tables.join_service(&mut check)?;
        let existing = self.tables.checks.get(peer, &check.node, &check.check_id);
        let is_changed = existing
            .is_none_or(|existing| existing.has_other_result(&check) || !same::check(&existing.check(), &check));
        check.raft_index.create_index = existing.map_or(self.index, |existing| existing.raft_index().create_index);
        check.raft_index.modify_index = self.index;
        if check.status == CRITICAL && peer.is_local() {
            // A session that ends may change this very check, so its row is looked up again.
            self.end_sessions_of_check(&check.node, &check.check_id);
            if is_changed {
                self.put_check(check);
            }
        } else if is_changed {
            self.replace_check(existing.cloned(), check);
        }
        Ok(())
    }

    /// Stores a check as it is.
    pub(super) fn put_check(&mut self, check: HealthCheck) {
        let old = self.tables.checks.get(peer_of(&check), &check.node, &check.check_id).cloned();
        self.replace_check(old, check);
    }

    /// Like [`put_check`](Self::put_check), for a caller that has looked up the stored row.
    fn replace_check(&mut self, old: Option<Arc<StoredCheck>>, check: HealthCheck) {
        let check = Arc::new(StoredCheck::new(check));
        self.tables.checks.replace(old.as_ref(), Some(&check));
        self.touch_checks(check.peer());
        if let Some(old) = old {
            self.check_moved(&old, &check);
        }
        self.touch_affected_services(&check);
        self.note_check(&check);
    }

    /// Removes a check. Does nothing if there is none.
    pub(super) fn delete_check(&mut self, peer: Peer<'_>, node: &[u8], id: &[u8]) {
        let Some(old) = self.tables.checks.get(peer, node, id).cloned() else { return };
        self.tables.checks.replace(Some(&old), None);
        self.changes.note_removed_check(old.node_name(), old.id());
        self.touch_checks(peer);
        if old.service_id().is_empty() {
            self.touch_services(peer);
        } else if self.written_instance_of(&old).is_none_or(|instance| instance.name() != old.service_name()) {
            // This is the service's name as of the check's last change. The service may have another one by now.
            self.touch_service(peer, old.service_name());
        }
        self.touch_affected_services(&old);
        self.note_check(&old);
        if peer.is_local() {
            self.end_sessions_of_check(node, id);
        }
    }

    /// Touches the services that a check counted for, if it now counts for others.
    fn check_moved(&mut self, old: &StoredCheck, new: &StoredCheck) {
        self.note_check(old);
        if !fold::same(old.service_id(), new.service_id()) {
            self.touch_affected_services(old);
        }
    }

    /// Touches the services that a check counts for: the check's service, or every service on its node.
    fn touch_affected_services(&mut self, check: &StoredCheck) {
        if check.service_id().is_empty() {
            self.touch_services_on(check.peer(), check.node_name());
        } else {
            self.touch_service_of_check(check);
        }
    }

    fn note_check(&mut self, check: &StoredCheck) {
        let peer = check.peer();
        self.changes.note(Change::Checks(peer.folded()));
        self.changes.note(Change::NodeChecks(PeeredName::new(peer, check.node_name())));
        self.changes.note(Change::ChecksInState(PeeredName::new(peer, check.status())));
        if !check.service_name().is_empty() {
            self.changes.note(Change::ServiceChecks(PeeredName::new(peer, check.service_name())));
        }
    }
}
