//! The names of local services, by kind. Consul has no such table for imported services.
//!
//! A name is listed under a kind while some instance has that name and that kind. It is listed under [`ServiceKind::ConnectEnabled`]
//! while the mesh can reach it, and under [`ServiceKind::Destination`] while its settings define a destination. Consul differs: it
//! removes a name with its last instance of any kind, and keeps the name when that instance is renamed. Source: `catalog.go`.

use super::Tables;
use super::keys::compose;
use super::transaction::{Transaction, folded};
use crate::radix::Radix;
use crate::watch::{Change, Watch, WatchSet};
use proconsul_msgpack::GoStr;
use proconsul_structs::raft::RaftIndex;
use proconsul_structs::service::ServiceKind;
use std::sync::Arc;

/// Name of a kind.
#[derive(Clone, Debug, PartialEq)]
pub struct KindName {
    /// The kind.
    pub kind: ServiceKind,
    /// Name, as its first instance spelled it.
    pub name: GoStr,
    /// Indexes of the entry that added the name.
    pub raft_index: RaftIndex,
}

/// Names by kind and folded name.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct KindNames(pub(super) Radix<Arc<KindName>>);

impl KindNames {}

impl Tables {
    /// The names of one kind, in order of folded names. Watches them. The index is the kind's; zero if it never had one.
    pub fn names_of_kind(&self, kind: &ServiceKind, watches: &mut WatchSet) -> (u64, Vec<Arc<KindName>>) {
        let word = GoStr::from(kind);
        watches.add(|| Watch::kind_names(&word));
        let names = self.kind_names.0.values_below(&compose(&[&word])).cloned().collect();
        (self.indexes.kind_names(&index_word(kind)), names)
    }

    /// True if [`names_of_kind`](Self::names_of_kind) lists this name in this spelling.
    pub fn is_name_of_kind(&self, kind: &ServiceKind, name: &GoStr) -> bool {
        self.spelling_of(kind, name).is_some_and(|listed| listed == *name)
    }

    /// Watches what [`names_of_kind`](Self::names_of_kind) watches, and returns its index without its names.
    pub fn watch_names_of_kind(&self, kind: &ServiceKind, watches: &mut WatchSet) -> u64 {
        watches.add(|| Watch::kind_names(&GoStr::from(kind)));
        self.indexes.kind_names(&index_word(kind))
    }

    /// Spelling of a name in the list of a kind; `None` if it is not there.
    pub(super) fn spelling_of(&self, kind: &ServiceKind, name: &[u8]) -> Option<GoStr> {
        self.kind_names.0.get(&compose(&[&GoStr::from(kind), name])).map(|row| row.name.clone())
    }
}

#[cfg(test)]
impl Tables {
    /// Copy in which names have no indexes.
    pub(crate) fn without_kind_indexes(&self) -> Tables {
        let mut tables = self.clone();
        let mut names = KindNames::default();
        for name in self.kind_names.0.values() {
            let always = KindName { raft_index: RaftIndex::default(), ..KindName::clone(name) };
            names.0.insert(&compose(&[&GoStr::from(&name.kind), &name.name]), Arc::new(always));
        }
        *tables.kind_names = names;
        tables
    }
}

impl Transaction<'_> {
    /// Adds a name to a kind.
    pub(super) fn add_kind_name(&mut self, kind: &ServiceKind, name: &GoStr) {
        let key = compose(&[&GoStr::from(kind), name]);
        if self.tables.kind_names.0.contains(&key) {
            return;
        }
        let raft_index = RaftIndex { create_index: self.index, modify_index: self.index };
        let row = KindName { kind: kind.clone(), name: name.clone(), raft_index };
        self.tables.kind_names.0.insert(&key, Arc::new(row));
        self.touch_kind_names(kind, name);
    }

    /// Removes a name from a kind.
    pub(super) fn remove_kind_name(&mut self, kind: &ServiceKind, name: &GoStr) {
        if self.tables.kind_names.0.remove(&compose(&[&GoStr::from(kind), name])).is_some() {
            self.touch_kind_names(kind, name);
        }
    }

    fn touch_kind_names(&mut self, kind: &ServiceKind, name: &GoStr) {
        self.note_changed_destination(name);
        self.tables.indexes.touch_kind_names(&index_word(kind), self.index);
        self.changes.note(Change::KindNames(folded(&GoStr::from(kind))));
    }
}

/// Word for a kind in the names of indexes, where typical services have one too.
pub(super) fn index_word(kind: &ServiceKind) -> GoStr {
    match kind {
        ServiceKind::Typical => GoStr::from_static("typical"),
        other => GoStr::from(other),
    }
}
