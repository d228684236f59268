//! Cache with a limit in bytes that drops the entries which were not used recently.
//!
//! New and used entries go to the young generation. When that generation reaches half of the limit, it replaces the old generation,
//! whose entries are dropped. This approximates LRU eviction, and a hit in the young generation costs only one look-up.
//!
//! The generations also change by age. Otherwise the entries of deregistered instances would fill the cache up to its limit.
use std::{mem, time::Duration};

use hashbrown::HashTable;
use tokio::time::Instant;

/// Age from which on the young generation takes no further entry.
const GENERATION_TIME: Duration = Duration::from_secs(5 * 60);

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
    young_since: Instant,
    /// Size of both generations together, at most.
    bytes_max: usize,
}

impl<E: Cached> Generations<E> {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { young: HashTable::new(), old: HashTable::new(), young_bytes: 0, young_since: Instant::now(), bytes_max }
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
        let now = Instant::now();
        if self.young_bytes + entry.bytes() > self.bytes_max / 2 || now >= self.young_since + GENERATION_TIME {
            self.old = mem::take(&mut self.young);
            self.young_bytes = 0;
            self.young_since = now;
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

#[cfg(test)]
mod tests {
    use super::*;

    impl Cached for u64 {
        fn key_hash(&self) -> u64 {
            *self
        }

        fn bytes(&self) -> usize {
            8
        }
    }

    #[tokio::test(start_paused = true)]
    async fn unused_entries_go_long_before_the_limit_is_reached() {
        const USED: u64 = 0;
        let mut cache = Generations::new(1 << 20);
        cache.insert(USED, |_| false);
        for minute in 1..60 {
            tokio::time::advance(Duration::from_secs(60)).await;
            cache.insert(minute, |_| false);
            assert_eq!(cache.with_entry(USED, |entry| *entry == USED, |entry| *entry), Some(USED));
        }
        assert_eq!(cache.entries().filter(|entry| **entry != USED).min(), Some(&50));
    }
}
