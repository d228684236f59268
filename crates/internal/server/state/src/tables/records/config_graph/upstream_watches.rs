//! Watches the set of services that intentions allow one service to call.
//!
//! That depends on every `service-intentions` entry that names the service or `*` as a source, and on whether each entry's
//! destination exists. A query cannot watch entries that do not name it yet, and should not hold a watch for each that does. So the
//! write works out which sources it concerns, and a query watches only its own source and `*`.
//!
//! Sources are noted as records of [`RecordTable::Intentions`]. Their keys end in a zero byte, so they cannot collide with an intention's
//! ID.

use std::collections::BTreeMap;

use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::{ConfigEntry, ServiceIntentions};
use proconsul_structs::intention::{IntentionAction, SourceIntention};

use super::WILDCARD;
use crate::tables::Tables;
use crate::tables::keys::compose;
use crate::tables::records::Record;
use crate::tables::transaction::Transaction;
use crate::watch::{Change, RecordTable, Watch, WatchSet};

/// Most sources that are noted one by one when their destination appears or disappears. Beyond that `*` is noted, which concerns
/// all: a transaction can add and remove a service many times.
const NOTED_SOURCES_MAX: usize = 64;

/// Parts of a source that decide whether it may connect: destination, peer, action, presence of permissions, and precedence.
type Decision<'a> = (&'a GoStr, &'a GoStr, &'a IntentionAction, bool, i64);

impl Tables {
    /// Watches the decisions of all intentions that cover a local source, and whether the destinations that they name are
    /// services, destinations outside the mesh, or have virtual IPs. Descriptions, metadata and the details of permissions are not
    /// watched, nor services that only a wildcard covers.
    pub fn watch_allowed_destinations(&self, source: &[u8], watches: &mut WatchSet) {
        if !self.intentions_are_entries(watches) {
            watches.add(|| Watch::Records(RecordTable::Intentions));
        }
        for source in [source, WILDCARD.as_bytes()] {
            watches.add(|| Watch::Record(RecordTable::Intentions, key_of(source)));
        }
    }
}

impl Transaction<'_> {
    /// Notes the sources whose decisions differ between two versions of a config entry.
    pub(in crate::tables) fn note_changed_sources(&mut self, old: Option<&ConfigEntry>, new: Option<&ConfigEntry>) {
        let (old, new) = (decisions(old), decisions(new));
        let changed = old.iter().filter(|(name, decisions)| new.get(*name) != Some(decisions)).map(|(name, _)| name);
        for name in changed.chain(new.keys().filter(|name| !old.contains_key(*name))) {
            self.changes.note(Change::Record(RecordTable::Intentions, key_of(name)));
        }
    }

    /// Notes the sources of a name that has got or lost a kind of service, or a virtual IP.
    pub(in crate::tables) fn note_changed_destination(&mut self, name: &[u8]) {
        let key = ConfigEntry::key_of(&[b"service-intentions", name]).unwrap_or_default();
        let entry = self.tables.records.get::<ConfigEntry>(&key).and_then(|entry| intentions_of(entry));
        let keys = match entry.map_or(&[][..], sources_of) {
            sources if sources.len() > NOTED_SOURCES_MAX => vec![key_of(WILDCARD.as_bytes())],
            sources => sources.iter().map(|source| key_of(&source.name)).collect(),
        };
        for key in keys {
            self.changes.note(Change::Record(RecordTable::Intentions, key));
        }
    }
}

fn key_of(source: &[u8]) -> GoStr {
    compose(&[source]).as_slice().into()
}

fn intentions_of(entry: &ConfigEntry) -> Option<&ServiceIntentions> {
    if let ConfigEntry::ServiceIntentions(entry) = entry { Some(entry) } else { None }
}

fn sources_of(entry: &ServiceIntentions) -> &[SourceIntention] {
    entry.sources.as_deref().unwrap_or_default()
}

/// Decisions of an entry by the source's name. Sources of peers count: Consul lists them with a local source of their name.
fn decisions(entry: Option<&ConfigEntry>) -> BTreeMap<&GoStr, Vec<Decision<'_>>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    let Some(entry) = entry.and_then(intentions_of) else { return all };
    for SourceIntention { name, peer, action, permissions, precedence, .. } in sources_of(entry) {
        let has_permissions = permissions.as_ref().is_some_and(|permissions| !permissions.is_empty());
        all.entry(name).or_default().push((&entry.name, peer, action, has_permissions, *precedence));
    }
    all
}
