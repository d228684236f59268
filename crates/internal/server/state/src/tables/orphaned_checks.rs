//! Reproduces a quirk of Consul: an instance cannot be removed while one of its checks spells the instance's ID in another letter case.
//!
//! Consul's tables ignore letter case, but the code that turns a commit's changes into events does not. It takes the check's spelling for
//! another instance, fails to read that instance, and rolls back the whole entry. All servers of a cluster must agree, so proconsul keeps
//! the instance too. To remove it, remove the check first. Source: `ServiceHealthEventsFromChanges` in `catalog_events.go`.

use std::sync::Arc;

use proconsul_structs::catalog::DeregisterRequest;
use proconsul_structs::txn::{TxnError, TxnResponse};
use proconsul_types::WireText;

use super::keys::of_peer;
use super::{StoredCheck, Tables, checks};
use crate::peer::Peer;
use crate::watch::{Change, Changes};
use crate::{Entry, Outcome};

const MISSING_SERVICE: &str = "Missing service registration";

impl Tables {
    /// True if a deregistration names an instance that has such a check.
    pub(super) fn may_orphan_check(&self, request: &DeregisterRequest) -> bool {
        let peer = Peer::named(&request.peer_name);
        self.services.get(peer, &request.node, &request.service_id).is_some_and(|instance| {
            let mut checks = self.checks.of_instance(peer, &request.node, &request.service_id);
            checks.any(|check| check.service_id() != instance.id())
        })
    }

    /// Returns the outcome of an entry that led from `before` to these tables, if Consul rolls it back.
    pub(super) fn refusal_at_commit(&self, before: &Tables, entry: &Entry, changes: &Changes) -> Option<Outcome> {
        let has_orphan = |change: &Change| match change {
            Change::NodeChecks(node) => self.has_orphaned_check(before, Peer::named(&node.peer), &node.name),
            _ => false,
        };
        let may_remove = matches!(entry, Entry::Deregister(_) | Entry::Txn(_))
            && changes.iter().any(|change| matches!(change, Change::AllServices(_)));
        if !(may_remove && self.is_of_cluster() && changes.iter().any(has_orphan)) {
            return None;
        }
        Some(match entry {
            Entry::Txn(_) => {
                let errors = Some(vec![TxnError { op_index: 0, what: MISSING_SERVICE.into() }]);
                Outcome::Txn(Box::new(TxnResponse { errors, ..TxnResponse::default() }))
            }
            _ => Outcome::Error(WireText::other(MISSING_SERVICE)),
        })
    }

    /// True if a node has lost an instance that a check named in another spelling. A change of the node, or of a check of the node
    /// itself, makes Consul read all of the node's instances instead, which succeeds.
    fn has_orphaned_check(&self, before: &Tables, peer: Peer<'_>, node: &[u8]) -> bool {
        // The checks of a removed instance were removed with it, so they are among the changed checks.
        let changed = self.checks.by_node.since(&before.checks.by_node, &of_peer(peer, [node]), &checks::BY_NODE);
        let is_orphaned = |check: &Arc<StoredCheck>| {
            before.services.get(peer, node, check.service_id()).is_some_and(|it| it.id() != check.service_id())
                && self.services.get(peer, node, check.service_id()).is_none()
        };
        let is_of_node = |check: &&Arc<StoredCheck>| check.service_id().is_empty();
        changed.iter().any(|(old, _)| old.is_some_and(is_orphaned))
            && before.nodes.by_name(peer, node) == self.nodes.by_name(peer, node)
            && changed.iter().all(|(old, new)| old.filter(is_of_node) == new.filter(is_of_node))
    }
}
