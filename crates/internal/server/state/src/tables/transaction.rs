//! The working copy of the tables while one log entry is applied, and the changes that the entry has made so far.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{StoredInstance, Tables};
use crate::peer::{Peer, PeeredName};
use crate::watch::{Change, Changes};
use crate::{LockDelay, ResourceEvent};
pub(super) use proconsul_structs::__private::folded;

/// Tables that an entry is changing, with its changes so far.
pub(super) struct Transaction<'a> {
    /// The entry's index in the log.
    pub(super) index: u64,
    pub(super) tables: &'a mut Tables,
    pub(super) changes: Changes,
    pub(super) lock_delays: Vec<LockDelay>,
    pub(super) resource: Option<ResourceEvent>,
    /// Within [`batched`](Self::batched): the nodes whose instances are touched already, and whether their rows are outdated.
    pub(super) visited_nodes: Option<BTreeMap<PeeredName, bool>>,
    /// The instance that was stored last, or is being removed. That write touches its names, so the writes of its checks need not.
    pub(super) written_instance: Option<Arc<StoredInstance>>,
}

impl<'a> Transaction<'a> {
    /// Creates a transaction without changes.
    pub(super) fn new(index: u64, tables: &'a mut Tables) -> Self {
        Transaction {
            index,
            tables,
            changes: Changes::default(),
            lock_delays: Vec::new(),
            resource: None,
            visited_nodes: None,
            written_instance: None,
        }
    }
}

impl Transaction<'_> {
    /// Moves the index of a service. Called after a change of an instance, of its node, or of a check of either.
    pub(super) fn touch_service(&mut self, peer: Peer<'_>, name: &[u8]) {
        self.tables.indexes.touch_service(peer, name, self.index);
        self.changes.note(Change::Health(PeeredName::new(peer, name)));
    }

    /// Moves the index of a mesh destination. Called after such a change of one of its endpoints.
    pub(super) fn touch_connect(&mut self, peer: Peer<'_>, name: &[u8]) {
        self.tables.indexes.touch_connect(peer, name, self.index);
        self.changes.note(Change::Connect(PeeredName::new(peer, name)));
    }

    /// Moves the index of a node. Called after a change of its record, or of a service on it.
    pub(super) fn touch_node(&mut self, peer: Peer<'_>, name: &[u8]) {
        let index = self.index;
        self.tables.indexes.touch(peer, |own| own.nodes = index);
        self.tables.indexes.touch_node(peer, name, index);
        self.changes.note(Change::Node(PeeredName::new(peer, name)));
    }

    /// Moves the index of all services.
    pub(super) fn touch_services(&mut self, peer: Peer<'_>) {
        let index = self.index;
        self.tables.indexes.touch(peer, |own| own.services = index);
    }

    /// Moves the index of all checks.
    pub(super) fn touch_checks(&mut self, peer: Peer<'_>) {
        let index = self.index;
        self.tables.indexes.touch(peer, |own| own.checks = index);
    }

    /// Moves the index for changes that a name's own index misses.
    pub(super) fn pass_over(&mut self, peer: Peer<'_>) {
        let index = self.index;
        self.tables.indexes.touch(peer, |own| own.passed_over = index);
    }
}
