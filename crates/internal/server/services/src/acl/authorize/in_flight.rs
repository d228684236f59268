//! Entries that are appended and not yet applied, and the owners that they may give to records.
use std::{
    collections::{HashMap, hash_map},
    sync::Arc,
};

use foldhash::fast::RandomState;
use parking_lot::Mutex;
use proconsul_budget::{TURN, give_up_turn, repeatable};
use proconsul_msgpack::GoStr;
use proconsul_state::{Entry, Outcome, Peer, Store, Tables, WatchSet, query_name};
use proconsul_types::{WireText, internal::fold};

use super::{
    registration,
    writes::{self, NodeWrite, Write},
};
use crate::{Appended, Log, acl::spellings::SERVICE_KINDS, call::Attempt};

/// Table of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Table {
    Nodes,
    /// Nodes by their ids.
    NodeIds,
    Services,
    /// Spellings of service names, in instances and config entries.
    ServiceNames,
    Checks,
    ConfigEntries,
    Queries,
}

/// Key of a record: its table, and one or two names without regard to letter case.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Key(Table, [GoStr; 2]);

impl Key {
    pub(super) fn one(table: Table, name: &[u8]) -> Self {
        Self::two(table, name, b"")
    }

    pub(super) fn two(table: Table, first: &[u8], second: &[u8]) -> Self {
        Self(table, [first, second].map(|name| GoStr::from(&*fold::fold(name))))
    }

    /// Key of a prepared query. The state store ignores the hyphens of its id.
    pub(super) fn query(id: &[u8]) -> Self {
        Self::one(Table::Queries, &id.iter().copied().filter(|byte| *byte != b'-').collect::<Vec<_>>())
    }
}

/// State that an entry in flight may give to a record. The entry may also fail, and leave the record as it is.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Version {
    /// The record gets this name, as spelled. A check gets this service id.
    Named(GoStr),
    /// A node gets this id.
    WithId(GoStr),
    /// A node is removed.
    Removed,
}

/// Versions of records in flight, each with the number of writes that make it. The log's own limit on entries in flight bounds it.
#[derive(Default)]
pub(super) struct InFlight(HashMap<Key, HashMap<Version, usize, RandomState>, RandomState>);

impl InFlight {
    /// Names that a record may get; service ids for a check.
    pub(super) fn names<'a>(&'a self, key: &Key) -> impl Iterator<Item = &'a GoStr> + use<'a> {
        self.versions(key).filter_map(|version| if let Version::Named(name) = version { Some(name) } else { None })
    }

    /// True if a write leaves its node as it is, whichever of the entries in flight take effect.
    pub(super) fn keeps_node(&self, tables: &Tables, write: &NodeWrite<'_>) -> bool {
        let stored = tables.node(Peer::LOCAL, write.name, &mut WatchSet::off()).1;
        // A node goes when another name is registered with its id.
        let is_renamed =
            |id: &GoStr| self.names(&Key::one(Table::NodeIds, id)).any(|name| !fold::same(name, write.name));
        stored.is_some_and(|stored| write.keeps(&stored) && !is_renamed(&stored.id))
            && self.versions(&Key::one(Table::Nodes, write.name)).all(|version| match version {
                Version::Named(_) => write.skips_update(),
                Version::WithId(id) => !is_renamed(id),
                Version::Removed => false,
            })
    }

    fn versions<'a>(&'a self, key: &Key) -> impl Iterator<Item = &'a Version> + use<'a> {
        self.0.get(key).into_iter().flat_map(HashMap::keys)
    }

    /// Adds the versions that an entry's writes make, and returns them.
    fn add(&mut self, tables: &Tables, writes: &[(usize, Write<'_>)]) -> Vec<(Key, Version)> {
        let mut added = Vec::new();
        for (_, write) in writes {
            for (key, version) in self.versions_of(tables, write) {
                *self.0.entry(key.clone()).or_default().entry(version.clone()).or_default() += 1;
                added.push((key, version));
            }
        }
        added
    }

    /// Versions that a write makes. The removal of a record needs none, as it adds no owner; but a registration would bring a
    /// removed node back.
    fn versions_of(&self, tables: &Tables, write: &Write<'_>) -> Vec<(Key, Version)> {
        let named = |key, name: &GoStr| (key, Version::Named(name.clone()));
        let spelling = |name: &GoStr| named(Key::one(Table::ServiceNames, name), name);
        match write {
            Write::PutNode(node) if !self.keeps_node(tables, node) => {
                let key = Key::one(Table::Nodes, node.name);
                let mut versions = vec![named(key.clone(), node.name)];
                if !node.id.is_empty() {
                    versions.push((key, Version::WithId(node.id.clone())));
                    versions.push(named(Key::one(Table::NodeIds, node.id), node.name));
                }
                versions
            }
            Write::RemoveNode(name) => vec![(Key::one(Table::Nodes, name), Version::Removed)],
            Write::PutService { node, service } => {
                let instance = named(Key::two(Table::Services, node, &service.id), &service.service);
                registration::names(service).map(spelling).chain([instance]).collect()
            }
            Write::PutCheck(check) => {
                vec![named(Key::two(Table::Checks, &check.node, &check.check_id), &check.service_id)]
            }
            Write::ConfigEntry { kind, name } => {
                let entry = named(Key::two(Table::ConfigEntries, &GoStr::from(kind), name), name);
                SERVICE_KINDS.contains(kind).then(|| spelling(name)).into_iter().chain([entry]).collect()
            }
            Write::Query(query) => {
                query_name(query).map(|name| named(Key::query(&query.id), name)).into_iter().collect()
            }
            _ => Vec::new(),
        }
    }

    fn remove(&mut self, added: Vec<(Key, Version)>) {
        for (key, version) in added {
            let hash_map::Entry::Occupied(mut record) = self.0.entry(key) else { continue };
            if let hash_map::Entry::Occupied(mut count) = record.get_mut().entry(version) {
                *count.get_mut() -= 1;
                if *count.get() == 0 {
                    count.remove();
                }
            }
            if record.get().is_empty() {
                record.remove();
            }
        }
    }
}

/// Log of a server with ACLs. It tracks the entries that are appended and not yet applied, so that a write is authorized against
/// the state that it will be applied to.
pub struct GuardedLog {
    inner: Arc<dyn Log>,
    store: Arc<Store>,
    /// Held from the check of an entry until the entry has its place in the log.
    in_flight: Arc<Mutex<InFlight>>,
}

impl GuardedLog {
    /// Wraps the log of a state store, unless it is guarded already.
    pub(crate) fn around(inner: Arc<dyn Log>, store: &Arc<Store>) -> Arc<dyn Log> {
        if inner.guarded().is_some() {
            return inner;
        }
        Arc::new(Self { inner, store: Arc::clone(store), in_flight: Arc::default() })
    }

    /// Waits for up to a turn while another entry is checked and appended, which takes long for a large entry. After that, a call
    /// that runs in its connection's turn starts again on the pool. So call this only before a call's first effect.
    pub(crate) fn wait_for_turn(&self) {
        if self.in_flight.is_locked() && self.in_flight.try_lock_for(TURN).is_none() {
            repeatable(give_up_turn);
        }
    }

    /// Appends an entry if `check` accepts its writes. No other entry with writes is appended in between, and a snapshot that `check`
    /// takes shows every earlier entry that is no longer in flight.
    pub(super) fn append_if<Refusal>(
        &self,
        entry: Entry,
        check: impl FnOnce(&[(usize, Write<'_>)], &InFlight) -> Result<(), Refusal>,
    ) -> Result<Attempt<Outcome>, Refusal> {
        let writes = writes::of_entry(&entry);
        if writes.is_empty() {
            return Ok(self.inner.propose(entry));
        }
        let mut in_flight = self.in_flight.lock();
        check(&writes, &in_flight)?;
        let added = in_flight.add(&self.store.snapshot(), &writes);
        let outcome = match self.inner.propose(entry) {
            Attempt::Pending(outcome) if !added.is_empty() => outcome,
            appended => {
                in_flight.remove(added);
                return Ok(appended);
            }
        };
        drop(in_flight);
        // The entry stays in flight when its caller goes away, and must not stay longer because its caller is slow.
        let in_flight = Arc::clone(&self.in_flight);
        let applied = tokio::spawn(async move {
            let outcome = outcome.await;
            in_flight.lock().remove(added);
            outcome
        });
        Ok(Attempt::pending(async { applied.await.map_err(|_| WireText::SHUTTING_DOWN)? }))
    }
}

impl Log for GuardedLog {
    fn append(&self, entry: Entry) -> Appended {
        self.propose(entry).into()
    }

    fn propose(&self, entry: Entry) -> Attempt<Outcome> {
        let Ok(appended) = self.append_if(entry, |_, _| Ok::<_, std::convert::Infallible>(()));
        appended
    }

    fn guarded(&self) -> Option<&GuardedLog> {
        Some(self)
    }
}
