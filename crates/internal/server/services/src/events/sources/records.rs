//! Events about records that are no part of the catalog.
use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_state::{Comparison, RecordTable, Tables, Watch, WatchSet};
use proconsul_structs::{Shared, config_entry::ConfigEntry, connect_ca::CaRoot};

use super::{Found, Source, updates};
use crate::events::{Op, Payload, Selection, event::Event};

/// Config entries of the kind with this word, by name.
pub(in crate::events) struct ConfigEntries(pub(in crate::events) &'static str);

impl Source for ConfigEntries {
    fn read(&self, tables: &Tables, of: &Selection) -> Found {
        let off = &mut WatchSet::off();
        let (index, entries) = match of {
            Selection::Named(name) => {
                let (index, entry) = tables.record::<ConfigEntry>(&[self.0.as_bytes(), &name.name], off);
                (index, entry.into_iter().collect())
            }
            Selection::All => tables.config_entries_of_kind(self.0.as_bytes(), off),
        };
        let known = entries.into_iter().filter(|entry| has_message(entry));
        Found { index, events: known.map(|entry| Payload::ConfigEntry(Op::Set, entry).into()).collect() }
    }

    fn changes(&self, compared: &Comparison<'_>, of: &Selection) -> Vec<Event> {
        let kind = self.0.as_bytes();
        let changes: Vec<_> = match of {
            Selection::Named(name) => compared.records::<ConfigEntry>(&[kind, &name.name]).collect(),
            Selection::All => compared.records::<ConfigEntry>(&[kind]).collect(),
        };
        let known =
            changes.into_iter().filter(|change| change.after.or(change.before).is_some_and(|it| has_message(it)));
        updates(known, |old, new| old.name() == new.name(), |op, entry| Payload::ConfigEntry(op, Arc::clone(entry)))
    }

    fn watch(&self, tables: &Tables, of: &Selection, watches: &mut WatchSet) {
        match of {
            Selection::Named(name) => _ = tables.record::<ConfigEntry>(&[self.0.as_bytes(), &name.name], watches),
            Selection::All => watches.add(|| Watch::Records(RecordTable::ConfigEntries)),
        }
    }
}

/// False for entries that only Consul Enterprise has: there is no message for them.
fn has_message(entry: &ConfigEntry) -> bool {
    !matches!(entry, ConfigEntry::Unknown(_))
}

/// Roots of the mesh's certificate authority.
pub(in crate::events) struct CaRoots;

impl Source for CaRoots {
    fn read(&self, tables: &Tables, _: &Selection) -> Found {
        let (index, roots) = tables.records::<CaRoot>(&mut WatchSet::off());
        Found { index, events: vec![Payload::CaRoots(roots).into()] }
    }

    fn changes(&self, compared: &Comparison<'_>, of: &Selection) -> Vec<Event> {
        let changed = compared.records::<CaRoot>(&[]).next().is_some();
        if changed { self.read(compared.after(), of).events } else { Vec::new() }
    }

    fn watch(&self, _: &Tables, _: &Selection, watches: &mut WatchSet) {
        watches.add(|| Watch::Records(RecordTable::CaRoots));
    }
}

/// Entries of the key-value store by a prefix of their keys.
pub(in crate::events) struct Keys;

fn prefix(of: &Selection) -> GoStr {
    match of {
        Selection::All => GoStr::EMPTY,
        Selection::Named(name) => name.name.clone(),
    }
}

impl Source for Keys {
    /// Uses the index of the whole key table, because the index of a prefix goes back when tombstones are reaped.
    fn read(&self, tables: &Tables, of: &Selection) -> Found {
        let prefix = prefix(of);
        let (_, mut entries) = tables.kv_list(&prefix, &mut WatchSet::off());
        // The store also lists the key `a` below the prefix `a` with a zero byte, as Consul does.
        entries.retain(|entry| entry.key.starts_with(&prefix));
        let events = entries.into_iter().map(|entry| Payload::Key(Op::Set, entry).into()).collect();
        Found { index: tables.kv_index(), events }
    }

    fn changes(&self, compared: &Comparison<'_>, of: &Selection) -> Vec<Event> {
        updates(compared.keys(&prefix(of)), |_, _| true, |op, entry| Payload::Key(op, Arc::clone(entry)))
    }

    fn watch(&self, _: &Tables, of: &Selection, watches: &mut WatchSet) {
        watches.add(|| Watch::Prefix(prefix(of)));
    }
}

/// Sessions of all nodes or of one node.
pub(in crate::events) struct Sessions;

impl Source for Sessions {
    fn read(&self, tables: &Tables, of: &Selection) -> Found {
        let off = &mut WatchSet::off();
        let (index, sessions) = match of.peer_and_name().1 {
            Some(node) => tables.node_sessions(node, off),
            None => tables.sessions(off),
        };
        Found { index, events: sessions.into_iter().map(|session| Payload::Session(Op::Set, session).into()).collect() }
    }

    fn changes(&self, compared: &Comparison<'_>, of: &Selection) -> Vec<Event> {
        let changes = compared.sessions(of.peer_and_name().1);
        let event = |op, session: &Arc<_>| Payload::Session(op, Shared(Arc::clone(session)));
        updates(changes, |old, new| old.id == new.id, event)
    }

    fn watch(&self, _: &Tables, of: &Selection, watches: &mut WatchSet) {
        watches.add(|| of.peer_and_name().1.map_or(Watch::Sessions, Watch::node_sessions));
    }
}
