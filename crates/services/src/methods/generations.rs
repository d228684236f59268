//! Cache with a limit in bytes that drops the entries which were not used recently.
//!
//! New and used entries go to the young generation. When that generation reaches half of the limit, it replaces the old generation,
//! whose entries are dropped. This approximates LRU eviction, and a hit in the young generation costs only one look-up.
use std::mem;

use hashbrown::HashTable;

/// Entry of [`Generations`]. Neither result may change while the entry is cached.
pub(super) trait Cached {
    /// Hash of the entry's key.
    fn key_hash(&self) -> u64;

    /// Estimated size in memory.
    fn bytes(&self) -> usize;
}

/// Entries in two generations. The caller hashes and compares their keys.
pub(super) struct Generations<E> {
    /// Entries used since the last change of generations.
    young: HashTable<E>,
    /// Entries of the generation before.
    old: HashTable<E>,
    young_bytes: usize,
    /// Size of both generations together, at most.
    bytes_max: usize,
}

impl<E: Cached> Generations<E> {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { young: HashTable::new(), old: HashTable::new(), young_bytes: 0, bytes_max }
    }

    /// Calls `visit` with the entry that has a key, and moves that entry to the young generation. `None`: there is no such entry.
    #[inline]
    pub(super) fn with_entry<R>(
        &mut self,
        hash: u64,
        has_key: impl Fn(&E) -> bool,
        visit: impl FnOnce(&mut E) -> R,
    ) -> Option<R> {
        if let Some(entry) = self.young.find_mut(hash, &has_key) {
            return Some(visit(entry));
        }
        let (mut entry, _) = self.old.find_entry(hash, &has_key).ok()?.remove();
        let result = visit(&mut entry);
        self.add(entry);
        Some(result)
    }

    /// Inserts an entry, in place of a young entry with the same key.
    pub(super) fn insert(&mut self, entry: E, has_key: impl Fn(&E) -> bool) {
        if let Ok(found) = self.young.find_entry(entry.key_hash(), has_key) {
            let (replaced, _) = found.remove();
            self.young_bytes -= replaced.bytes();
        }
        self.add(entry);
    }

    /// Adds an entry whose key is not in the young generation.
    fn add(&mut self, entry: E) {
        if self.young_bytes + entry.bytes() > self.bytes_max / 2 {
            (self.old, self.young_bytes) = (mem::take(&mut self.young), 0);
        }
        self.young_bytes += entry.bytes();
        self.young.insert_unique(entry.key_hash(), entry, E::key_hash);
    }

    /// Returns the entries of both generations.
    #[cfg(test)]
    pub(super) fn entries(&self) -> impl Iterator<Item = &E> {
        self.young.iter().chain(&self.old)
    }
}
