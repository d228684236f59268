//! Cache status of `?cached` queries.
//!
//! A server reads its state store directly, so it caches no results of its own datacenter: a `?cached` query is a stale read with the
//! caller's own token. Clients still look at `X-Cache`, so the queries seen recently are remembered by a hash, and a repeated one is
//! reported as a hit. On a client agent, and for other datacenters, the report of the backend's cache replaces that status.
use std::{
    collections::HashSet,
    hash::{BuildHasher, Hash, RandomState},
    mem,
};

use parking_lot::Mutex;

/// Number of queries in one generation. Two generations are remembered.
const GENERATION_QUERIES_MAX: usize = 16 * 1024;

/// Hashes of the recent `?cached` queries.
#[derive(Default)]
pub(crate) struct CachedQueries {
    hasher: RandomState,
    /// The current generation and the previous generation.
    generations: Mutex<(HashSet<u64>, HashSet<u64>)>,
}

impl CachedQueries {
    /// Remembers a query, and returns true if it was known.
    pub(crate) fn insert(&self, query: impl Hash) -> bool {
        let hash = self.hasher.hash_one(query);
        let (current, previous) = &mut *self.generations.lock();
        let was_known = !current.insert(hash) || previous.contains(&hash);
        if current.len() >= GENERATION_QUERIES_MAX {
            *previous = mem::take(current);
        }
        was_known
    }
}
