//! Config entries before and after a proposed change.

use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::{ConfigEntry, ConfigEntryKind};

use crate::tables::keys::compose;
use crate::tables::records::RecordTables;

/// Write or removal of one config entry.
pub(in crate::tables::records) struct Proposal<'a> {
    pub(super) kind: ConfigEntryKind,
    /// Name as the request spells it.
    pub(super) name: &'a GoStr,
    /// New entry; `None` for a removal.
    pub(super) new: Option<&'a ConfigEntry>,
}

impl<'a> Proposal<'a> {
    pub(in crate::tables::records) fn write(entry: &'a ConfigEntry) -> Self {
        Self { new: Some(entry), ..Self::removal(entry) }
    }

    pub(in crate::tables::records) fn removal(like: &'a ConfigEntry) -> Self {
        Self { kind: like.kind(), name: like.name(), new: None }
    }
}

/// Stored entries, with or without a proposal on top.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    records: &'a RecordTables,
    pub(super) proposal: Option<&'a Proposal<'a>>,
}

impl<'a> View<'a> {
    pub(super) fn of(records: &'a RecordTables) -> Self {
        Self { records, proposal: None }
    }

    pub(super) fn after(records: &'a RecordTables, proposal: &'a Proposal<'a>) -> Self {
        Self { records, proposal: Some(proposal) }
    }

    pub(super) fn before(self) -> Self {
        Self { proposal: None, ..self }
    }

    /// Looks up one entry. As in Consul, a stored entry is found in any letter case, and the proposal only in its exact spelling.
    pub(super) fn get(self, kind: &ConfigEntryKind, name: &[u8]) -> Option<&'a ConfigEntry> {
        match self.proposal {
            Some(proposal) if proposal.kind == *kind && proposal.name.as_bytes() == name => proposal.new,
            _ => self.records.config_entries.get(&compose(&[&GoStr::from(kind), name])).map(|entry| &**entry),
        }
    }

    /// Stored entries of a kind, without the proposal.
    pub(super) fn stored(self, kind: ConfigEntryKind) -> impl Iterator<Item = &'a ConfigEntry> {
        self.records.config_entries.values_below(&compose(&[&GoStr::from(&kind)])).map(|entry| &**entry)
    }

    /// Stored routers, splitters and resolvers.
    pub(super) fn stored_chain_entries(self) -> impl Iterator<Item = &'a ConfigEntry> {
        use ConfigEntryKind::{ServiceResolver, ServiceRouter, ServiceSplitter};
        [ServiceRouter, ServiceSplitter, ServiceResolver].into_iter().flat_map(move |kind| self.stored(kind))
    }
}

/// Looks up an entry as the structure of its kind.
macro_rules! find {
    ($view:expr, $kind:ident, $name:expr) => {
        match $view.get(&ConfigEntryKind::$kind, $name) {
            Some(ConfigEntry::$kind(entry)) => Some(&**entry),
            _ => None,
        }
    };
}
pub(super) use find;
