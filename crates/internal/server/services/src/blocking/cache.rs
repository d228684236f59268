//! A cache of encoded replies.
//!
//! Agents repeat the same large queries, and usually nothing has changed. A reply is cached as bytes, and is evicted when anything that
//! it watches changes. As in Consul, a query's index may advance although its result stays the same. So the index is computed for each
//! call, which costs a few lookups, and a cached reply with a different index is not used.
use std::{
    collections::VecDeque,
    hash::BuildHasher,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use foldhash::fast::RandomState;
use hashbrown::HashTable;
use parking_lot::Mutex;
use proconsul_state::{Changes, Store, WatchIndex, WatchKey, WatchSet};
use slab::Slab;

/// Number of cached answers, at most.
pub(crate) const KEPT_ANSWERS_MAX: usize = 1024;

/// Total length of the cached answers in bytes, at most.
pub const KEPT_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Shortest answer that is cached, in bytes. A shorter one takes about as long to find as to make.
pub(crate) const KEPT_ANSWER_BYTES_MIN: usize = 4 * 1024;

/// Cached answers of a server.
pub(super) struct AnswerCache {
    store: Arc<Store>,
    state: Mutex<State>,
    reused: AtomicU64,
}

struct Answer {
    hash: u64,
    method: u16,
    /// Bytes of the request.
    body: Box<[u8]>,
    /// Query index of the answer.
    index: u64,
    watches: Box<[WatchKey]>,
    encoded: Bytes,
    /// Tells the answer from others that had, or will have, the same slot.
    generation: u64,
}

#[derive(Default)]
struct State {
    answers: Slab<Answer>,
    by_request: HashTable<u32>,
    hasher: RandomState,
    watches: WatchIndex<u32>,
    /// Slots and generations, oldest first. Evicted answers are removed from here later.
    order: VecDeque<(u32, u64)>,
    bytes: usize,
    generation: u64,
}

impl AnswerCache {
    pub(super) fn new(store: Arc<Store>) -> Self {
        Self { store, state: Mutex::default(), reused: AtomicU64::new(0) }
    }

    /// Number of cache hits.
    pub(super) fn reused(&self) -> u64 {
        self.reused.load(Relaxed)
    }

    /// Finds the answer to this request, if it is cached and has this index.
    pub(super) fn find(&self, method: u16, body: &[u8], index: u64) -> Option<Bytes> {
        let mut state = self.state.lock();
        let key = state.find(method, body)?;
        if state.answers[key as usize].index != index {
            state.remove(key);
            return None;
        }
        self.reused.fetch_add(1, Relaxed);
        Some(state.answers[key as usize].encoded.clone())
    }

    /// Caches an answer made from the snapshot with index `at`, if it has a suitable length and is still current.
    pub(super) fn keep(
        &self,
        (method, body): (u16, &[u8]),
        (at, index): (u64, u64),
        watches: &WatchSet,
        encoded: &Bytes,
    ) {
        if !(KEPT_ANSWER_BYTES_MIN..=KEPT_BYTES_MAX / 8).contains(&encoded.len()) {
            return;
        }
        let mut state = self.state.lock();
        // A change since that snapshot was reported before this answer was here. Later ones will find it.
        if self.store.snapshot().index != at {
            return;
        }
        if let Some(key) = state.find(method, body) {
            state.remove(key);
        }
        let hash = state.hasher.hash_one((method, body));
        let watches = watches.watches().iter().map(|watch| state.watches.key(watch)).collect();
        state.generation += 1;
        let generation = state.generation;
        state.insert(Answer { hash, method, body: body.into(), index, watches, encoded: encoded.clone(), generation });
        state.evict();
    }

    /// Evicts the answers that depend on these changes.
    pub(super) fn changed(&self, changes: &Changes) {
        let mut state = self.state.lock();
        if state.answers.is_empty() {
            return;
        }
        let mut found = Vec::new();
        state.watches.affected(changes, &mut found);
        for key in found {
            state.remove(key);
        }
    }

    /// Evicts all answers, since everything may have changed.
    pub(super) fn clear(&self) {
        *self.state.lock() = State::default();
    }
}

impl State {
    fn find(&self, method: u16, body: &[u8]) -> Option<u32> {
        let hash = self.hasher.hash_one((method, body));
        let same = |key: &u32| {
            self.answers.get(*key as usize).is_some_and(|answer| answer.method == method && *answer.body == *body)
        };
        self.by_request.find(hash, same).copied()
    }

    fn insert(&mut self, answer: Answer) {
        self.bytes += answer.encoded.len() + answer.body.len();
        let (hash, generation) = (answer.hash, answer.generation);
        let key = self.answers.insert(answer) as u32;
        let answers = &self.answers;
        self.by_request.insert_unique(hash, key, |key| answers.get(*key as usize).map_or(0, |answer| answer.hash));
        for watch in &answers[key as usize].watches {
            self.watches.insert_key(*watch, key);
        }
        self.order.push_back((key, generation));
    }

    fn remove(&mut self, key: u32) {
        let Some(answer) = self.answers.try_remove(key as usize) else { return };
        self.bytes -= answer.encoded.len() + answer.body.len();
        if let Ok(found) = self.by_request.find_entry(answer.hash, |other| *other == key) {
            found.remove();
        }
        for watch in &answer.watches {
            self.watches.remove_key(*watch, key);
        }
        if self.order.len() > 2 * KEPT_ANSWERS_MAX {
            let answers = &self.answers;
            self.order.retain(|(key, generation)| {
                answers.get(*key as usize).is_some_and(|answer| answer.generation == *generation)
            });
        }
    }

    /// Evicts the oldest answers until the bounds hold.
    fn evict(&mut self) {
        while self.answers.len() > KEPT_ANSWERS_MAX || self.bytes > KEPT_BYTES_MAX {
            let Some((key, generation)) = self.order.pop_front() else { return };
            if self.answers.get(key as usize).is_some_and(|answer| answer.generation == generation) {
                self.remove(key);
            }
        }
    }
}

#[cfg(test)]
mod tests;
