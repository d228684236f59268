//! Entries and waiters of the lot.
use std::{
    collections::{BTreeSet, HashMap},
    hash::BuildHasher,
    num::NonZeroU64,
    sync::Arc,
};

use foldhash::fast::RandomState;
use hashbrown::HashTable;
use proconsul_netrpc::ReplyTo;
use proconsul_state::{WatchIndex, WatchSet};
use slab::Slab;

use super::{
    ErasedQuery,
    one_or_many::{Waiters, Watched},
};

/// Number of further entries to make room for, at least; a quarter of the present ones if that is more. Doubling, as vectors do,
/// would leave half of a hundred thousand slots empty.
const ROOM_MIN: usize = 16;

/// Identical queries that wait: same method and same request. The request has the token, so their rights are the same.
pub(super) struct Entry {
    pub(super) method: u16,
    /// Request without fields at their defaults.
    pub(super) body: Box<[u8]>,
    /// Index that the answer's must exceed.
    pub(super) past: u64,
    /// Second index, as of the last evaluation.
    pub(super) also: u64,
    pub(super) watches: Watched,
    pub(super) waiters: Waiters,
    /// Tells the entry from others that had, or will have, the same slot.
    pub(super) generation: u32,
    /// Fingerprint of the answer at the last evaluation, if it had one.
    pub(super) content: Option<NonZeroU64>,
    /// A watch has fired since the last evaluation.
    pub(super) dirty: bool,
    /// The wait is over for all waiters, even if nothing has changed.
    pub(super) over: bool,
}

pub(super) struct Waiter {
    pub(super) to: ReplyTo,
    /// End of the wait, in milliseconds of the lot's clock.
    pub(super) until: u64,
    /// Tells the waiter from others that had, or will have, the same slot.
    pub(super) stamp: u64,
}

/// Identifies a waiter in the lot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::blocking) struct Ticket {
    pub(super) entry: u32,
    pub(super) waiter: u32,
    pub(super) stamp: u64,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) entries: Slab<Entry>,
    /// Queries by method, as long as the method has entries.
    queries: HashMap<u16, Arc<dyn ErasedQuery>, RandomState>,
    /// Slots of entries, by method and request.
    by_identity: HashTable<u32>,
    hasher: RandomState,
    pub(super) watches: WatchIndex<u32>,
    /// Every wait, by its end.
    pub(super) waits: BTreeSet<(u64, u32, u32)>,
    /// Entries to evaluate again; each at most once.
    pub(super) dirty: Vec<u32>,
    pub(super) generation: u32,
    /// Number of waiters so far. It makes every stamp unique, across entries.
    pub(super) stamps: u64,
    pub(super) parked: usize,
    /// The server stops: no further query is parked.
    pub(super) closed: bool,
}

impl State {
    /// Finds the entry for this method and request.
    pub(super) fn find(&self, method: u16, body: &[u8]) -> Option<u32> {
        let hash = self.hasher.hash_one((method, body));
        let same = |key: &u32| {
            self.entries.get(*key as usize).is_some_and(|entry| entry.method == method && *entry.body == *body)
        };
        self.by_identity.find(hash, same).copied()
    }

    /// Finds the query of a method that has entries.
    pub(super) fn query(&self, method: u16) -> Option<Arc<dyn ErasedQuery>> {
        self.queries.get(&method).cloned()
    }

    /// Adds an entry without waiters, and sets its generation.
    pub(super) fn insert(&mut self, mut entry: Entry, query: Arc<dyn ErasedQuery>) -> u32 {
        self.queries.entry(entry.method).or_insert(query);
        self.generation = self.generation.wrapping_add(1);
        entry.generation = self.generation;
        if self.entries.len() == self.entries.capacity() {
            self.entries.reserve_exact(ROOM_MIN.max(self.entries.len() / 4));
        }
        let hash = self.hasher.hash_one((entry.method, &*entry.body));
        let key = self.entries.insert(entry) as u32;
        let (entries, hasher) = (&self.entries, &self.hasher);
        self.by_identity.insert_unique(hash, key, |key| {
            entries.get(*key as usize).map_or(0, |entry| hasher.hash_one((entry.method, &*entry.body)))
        });
        self.watch(key);
        key
    }

    /// Converts watches to keys of this lot's index.
    pub(super) fn watched(&self, watches: &WatchSet) -> Watched {
        watches.watches().iter().map(|watch| self.watches.key(watch)).collect()
    }

    /// Marks an entry for evaluation. True if it was not marked.
    pub(super) fn mark(&mut self, key: u32) -> bool {
        match self.entries.get_mut(key as usize) {
            Some(entry) if !entry.dirty => {
                entry.dirty = true;
                self.dirty.push(key);
                true
            }
            _ => false,
        }
    }

    /// Ends the waits for a list when a subtree was deleted, whatever the list's new index is.
    pub(super) fn end_list(&mut self, key: u32) {
        if let Some(entry) = self.entries.get_mut(key as usize) {
            entry.over |= entry.watches.as_slice().iter().any(|watch| watch.is_prefix());
        }
    }

    pub(super) fn add(&mut self, key: u32, to: ReplyTo, until: u64) -> Ticket {
        self.stamps += 1;
        let stamp = self.stamps;
        let place = self.entries[key as usize].waiters.insert(Waiter { to, until, stamp });
        self.waits.insert((until, key, place));
        self.parked += 1;
        Ticket { entry: key, waiter: place, stamp }
    }

    fn watch(&mut self, key: u32) {
        for watch in self.entries[key as usize].watches.as_slice() {
            self.watches.insert_key(*watch, key);
        }
    }

    fn unwatch(&mut self, watched: &Watched, key: u32) {
        for watch in watched.as_slice() {
            self.watches.remove_key(*watch, key);
        }
    }

    pub(super) fn watch_anew(&mut self, key: u32, watches: Watched) {
        let before = std::mem::replace(&mut self.entries[key as usize].watches, watches);
        self.unwatch(&before, key);
        self.watch(key);
    }

    pub(super) fn remove(&mut self, key: u32) -> Option<Entry> {
        let entry = self.entries.try_remove(key as usize)?;
        let hash = self.hasher.hash_one((entry.method, &*entry.body));
        if let Ok(found) = self.by_identity.find_entry(hash, |other| *other == key) {
            found.remove();
        }
        self.unwatch(&entry.watches, key);
        for (place, waiter) in entry.waiters.iter() {
            self.waits.remove(&(waiter.until, key, place));
        }
        self.parked -= entry.waiters.len();
        if self.entries.is_empty() {
            // A burst of waiters is over: frees its memory.
            self.entries.shrink_to_fit();
            self.by_identity = HashTable::new();
            self.watches.shrink();
            self.dirty.shrink_to_fit();
            self.queries.clear();
        }
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A hundred thousand entries may wait, each with one waiter.
    #[test]
    fn an_entry_is_small() {
        let bytes = size_of::<Entry>();
        assert!(bytes <= 120, "{bytes}");
    }
}
