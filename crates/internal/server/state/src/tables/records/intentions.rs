//! Intentions: legacy intentions, and changes of one source within a config entry. Source: `intention.go`.

pub(super) mod normalize; // stored form of an entry
pub(super) mod validate; // checks of an entry

use proconsul_msgpack::GoStr;
use proconsul_structs::Shared;
use proconsul_structs::config_entry::{ConfigEntry, ConfigEntryKind, ServiceIntentions};
use proconsul_structs::intention::{Intention, IntentionMutation, IntentionOp, IntentionRequest, SourceIntention};
use proconsul_structs::system_metadata::SystemMetadataEntry;
use proconsul_types::{WireText, internal::GoQuoted};

use super::{Record, entry_hash, refused};
use crate::Outcome;
use crate::Tables;
use crate::tables::transaction::Transaction;
use crate::watch::{Change, RecordTable, WatchSet};

/// Key of the metadata that names the form in which intentions are stored.
const FORMAT_KEY: &str = "intention-format";
/// Value of that metadata if they are stored as config entries.
const AS_CONFIG_ENTRIES: &str = "config-entry";
/// Name that stands for every service.
const WILDCARD: &str = "*";

impl Tables {
    /// True once a leader has moved the intentions of the older form into config entries. Watches that.
    pub fn intentions_are_entries(&self, watches: &mut WatchSet) -> bool {
        let (_, note) = self.record::<SystemMetadataEntry>(&[FORMAT_KEY.as_bytes()], watches);
        note.is_some_and(|note| note.value == AS_CONFIG_ENTRIES)
    }
}

impl Transaction<'_> {
    pub(super) fn apply_intention(&mut self, request: &IntentionRequest) -> Result<Outcome, WireText> {
        let op = &request.op;
        if let Some(mutation) = &request.mutation {
            return self.mutate_intentions(op, mutation).map(|()| Outcome::Nothing);
        }
        let intention = || request.intention.as_ref().ok_or_else(|| refused("missing intention"));
        match op {
            IntentionOp::Create | IntentionOp::Update => {
                let intention = intention()?.clone();
                self.legacy_is_enabled()?;
                self.store_legacy_intention(intention)?;
            }
            IntentionOp::Delete => {
                let id = &intention()?.id;
                self.legacy_is_enabled()?;
                self.remove_legacy_intention(id)
                    .map_err(|cause| refused(format!("failed intention delete: {cause}")))?;
            }
            IntentionOp::DeleteAll => self.delete_legacy_intentions()?,
            other => return Err(refused(format!("Invalid Intention operation '{other}'"))),
        }
        Ok(Outcome::Nothing)
    }

    fn legacy_is_enabled(&self) -> Result<(), WireText> {
        match self.tables.intentions_are_entries(&mut WatchSet::off()) {
            true => Err(refused("Legacy intention modifications are disabled after the config entry migration.")),
            false => Ok(()),
        }
    }

    /// Stores an intention of the older form, unless another one has the same source and destination.
    pub(in crate::tables) fn store_legacy_intention(&mut self, mut intention: Intention) -> Result<(), WireText> {
        if intention.id.is_empty() {
            return Err(refused("Missing Intention ID"));
        }
        intention.precedence = legacy_precedence(&intention);
        let found = self.stored::<Intention>(&[&intention.id]);
        if let Some(old) = found.map_err(|cause| refused(format!("failed intention lookup: {cause}")))? {
            intention.created_at = old.created_at;
        }
        let mut others = self.tables.records.intentions.values();
        if let Some(other) = others.find(|other| other.id != intention.id && have_same_ends(other, &intention)) {
            return Err(refused(format!("duplicate intention found: {}", describe(other))));
        }
        intention.meta.get_or_insert_default();
        self.store_record(intention).map_err(|cause| refused(cause.to_string()))
    }

    /// Removes an intention of the older form, if there is one with this id.
    pub(in crate::tables) fn remove_legacy_intention(&mut self, id: &GoStr) -> Result<(), WireText> {
        let key = Intention::key_of(&[id]).map_err(|cause| refused(format!("failed intention lookup: {cause}")))?;
        self.remove_record::<Intention>(key);
        Ok(())
    }

    /// Removes all intentions of the older form, and records that there will be no more: the last step of a migration.
    fn delete_legacy_intentions(&mut self) -> Result<(), WireText> {
        let old = std::mem::take(&mut self.tables.records.intentions);
        for intention in old.values() {
            self.changes.note(Change::Record(RecordTable::Intentions, intention.id.clone()));
        }
        self.tables.indexes.raise("connect-intentions", self.index);
        self.tables.indexes.raise("config-entries", self.index);
        let note =
            SystemMetadataEntry { key: FORMAT_KEY.into(), value: AS_CONFIG_ENTRIES.into(), ..Default::default() };
        self.store_record(note).map_err(|cause| refused(cause.to_string()))
    }

    fn mutate_intentions(&mut self, op: &IntentionOp, mutation: &IntentionMutation) -> Result<(), WireText> {
        if !self.tables.intentions_are_entries(&mut WatchSet::off()) {
            return Err(refused(
                "state: IntentionMutation() is not allowed when intentions are not stored in config entries",
            ));
        }
        let value = || mutation.value.clone().ok_or_else(|| refused("missing intention"));
        match op {
            IntentionOp::Create => {
                let mut entry = self.intentions_for(&mutation.destination.name, true)?;
                entry.sources.get_or_insert_default().push(value()?);
                self.put_intentions(entry, true)
            }
            IntentionOp::Update => {
                let mut entry = self.intentions_with(&mutation.id, "modify")?;
                let value = value()?;
                let sources = entry.sources.iter_mut().flatten();
                for source in sources.filter(|source| source.legacy_id == mutation.id) {
                    *source = value.clone();
                }
                self.put_intentions(entry, true)
            }
            IntentionOp::Upsert => {
                let mut entry = self.intentions_for(&mutation.destination.name, false)?;
                let (value, sources) = (value()?, entry.sources.get_or_insert_default());
                match sources.iter_mut().find(|source| source.name == mutation.source.name) {
                    Some(source) => *source = value,
                    None => sources.push(value),
                }
                self.put_intentions(entry, false)
            }
            IntentionOp::Delete if mutation.id.is_empty() => {
                let entry = self.intentions_for(&mutation.destination.name, false)?;
                self.without_source(entry, false, |source| source.name == mutation.source.name)
            }
            IntentionOp::Delete => {
                let entry = self.intentions_with(&mutation.id, "delete")?;
                self.without_source(entry, true, |source| source.legacy_id == mutation.id)
            }
            other => Err(refused(format!("Invalid Intention mutation operation '{other}'"))),
        }
    }

    /// Config entry with the intentions for this destination; a new one if there is none.
    fn intentions_for(&self, destination: &GoStr, legacy: bool) -> Result<ServiceIntentions, WireText> {
        let kind = GoStr::from(&ConfigEntryKind::ServiceIntentions);
        match self.stored::<ConfigEntry>(&[&kind, destination]).ok().flatten().map(|entry| &**entry) {
            Some(ConfigEntry::ServiceIntentions(held)) => {
                if legacy {
                    may_be_changed_by_id(held)?;
                }
                Ok(normalize::working_copy(held))
            }
            _ => Ok(ServiceIntentions { kind: kind.into(), name: destination.clone(), ..ServiceIntentions::default() }),
        }
    }

    /// Config entry with the source that has this id of the older form.
    fn intentions_with(&self, id: &GoStr, verb: &str) -> Result<ServiceIntentions, WireText> {
        let mut entries = self.tables.records.config_entries.values().filter_map(|entry| match &**entry {
            ConfigEntry::ServiceIntentions(entry) => Some(entry),
            _ => None,
        });
        let has = |entry: &&Shared<ServiceIntentions>| {
            !id.is_empty() && entry.sources.iter().flatten().any(|source| source.legacy_id == *id)
        };
        let held = entries.find(has);
        let held = held.ok_or_else(|| refused(format!("Cannot {verb} non-existent intention: '{id}'")))?;
        may_be_changed_by_id(held)?;
        Ok(normalize::working_copy(held))
    }

    /// Removes the first matching source, and the whole entry with its last one.
    fn without_source(
        &mut self,
        mut entry: ServiceIntentions,
        legacy: bool,
        is_it: impl Fn(&SourceIntention) -> bool,
    ) -> Result<(), WireText> {
        let sources = entry.sources.get_or_insert_default();
        let Some(at) = sources.iter().position(is_it) else { return Ok(()) };
        sources.remove(at);
        if sources.is_empty() {
            return self.delete_config_entry(&ConfigEntry::from(entry));
        }
        self.put_intentions(entry, legacy)
    }

    /// Stores the result of a mutation, if it is valid.
    fn put_intentions(&mut self, mut entry: ServiceIntentions, legacy: bool) -> Result<(), WireText> {
        normalize::normalize(&mut entry, legacy);
        validate::check(&entry, legacy)?;
        entry.hash = entry_hash::hash(&entry.clone().into());
        self.set_config_entry(ConfigEntry::from(entry), false)
    }
}

/// Checks that an entry may be changed by ids of the older form. Once changed as a config entry, it has sources without one.
fn may_be_changed_by_id(entry: &ServiceIntentions) -> Result<(), WireText> {
    if entry.sources.iter().flatten().all(|source| !source.legacy_id.is_empty()) {
        return Ok(());
    }
    let destination = entry.name.to_str_lossy();
    Err(refused(format!(
        "cannot use legacy intention API to edit intentions with a destination of {} after editing them via a \
         service-intentions config entry",
        GoQuoted(&destination)
    )))
}

/// Precedence of an intention: exact names count for more than wildcards, and the destination's name for most.
fn precedence(destination: &GoStr, source: &GoStr) -> i64 {
    let most = if destination == WILDCARD { 6 } else { 9 };
    if source == WILDCARD { most - 1 } else { most }
}

/// Like [`precedence`], for an intention of the older form, whose namespaces may be wildcards too.
fn legacy_precedence(intention: &Intention) -> i64 {
    let wildcards =
        |namespace: &GoStr, name: &GoStr| if namespace == WILDCARD { 2 } else { i64::from(name == WILDCARD) };
    let Intention { source_ns, source_name, destination_ns, destination_name, .. } = intention;
    9 - 3 * wildcards(destination_ns, destination_name) - wildcards(source_ns, source_name)
}

/// True if two intentions have the same source and destination. Consul's index leaves out an intention that lacks a part of either.
fn have_same_ends(left: &Intention, right: &Intention) -> bool {
    fn ends(of: &Intention) -> [&GoStr; 4] {
        [&of.source_ns, &of.source_name, &of.destination_ns, &of.destination_name]
    }
    ends(left).into_iter().zip(ends(right)).all(|(left, right)| !left.is_empty() && crate::fold::same(left, right))
}

fn describe(intention: &Intention) -> String {
    let Intention { source_ns, source_name, destination_ns, destination_name, id, action, .. } = intention;
    format!(
        "{action} {source_ns}/{source_name} => {destination_ns}/{destination_name} (ID: {id}, Precedence: {})",
        intention.precedence
    )
}
