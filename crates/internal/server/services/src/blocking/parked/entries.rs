//! Entries and waiters of the table of parked queries.
use std::{
    collections::{BTreeSet, HashMap, VecDeque},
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
    Cost, ErasedQuery,
    one_or_many::{Waiters, Watched},
};

/// Number of further entries to make room for, at least; a quarter of the present ones if that is more. Doubling, as vectors do,
/// would leave half of a hundred thousand slots empty.
const ROOM_MIN: usize = 16;

/// Length up to which a request does not count against [`PARKED_LARGE_BYTES_MAX`].
const SMALL_REQUEST_BYTES_MAX: usize = 1024;

/// Total length in bytes of the parked requests that are longer than 1 KiB. A further one is answered as if its wait were over.
pub(crate) const PARKED_LARGE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Returns the bytes of a request that count against [`PARKED_LARGE_BYTES_MAX`].
fn large_bytes(body: &[u8]) -> usize {
    if body.len() > SMALL_REQUEST_BYTES_MAX { body.len() } else { 0 }
}

/// Identical queries that wait: same method and same request. The request has the token, so their permissions are the same.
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
    pub(super) cost: Cost,
    pub(super) flags: Flags,
}

impl Entry {
    /// True if the entry's next answer shows every change so far, so that a new query may join it. An evaluation that is under way may
    /// be a shared one, from an older snapshot.
    pub(super) fn is_current(&self) -> bool {
        let may_be_older = self.flags.has(Flag::Evaluating) && self.flags.has(Flag::OnlyChanged);
        !self.flags.has(Flag::Dirty) && !may_be_older
    }
}

/// A fact about an entry. They share one byte, because a server may have a million entries.
#[derive(Clone, Copy)]
pub(super) enum Flag {
    /// A watch has fired or a wait has ended since the last evaluation began. The entry is in a queue, unless it is being evaluated.
    Dirty = 1,
    /// An evaluation is under way. The next one is queued when it ends, so that an older result never replaces a newer one.
    Evaluating = 2,
    /// The wait is over for all waiters, even if nothing has changed.
    WaitEnded = 4,
    /// The entry was woken by a change, and nothing else has happened to it since. Any snapshot that shows the change can answer it.
    OnlyChanged = 8,
}

/// A set of [`Flag`]s.
#[derive(Clone, Copy, Default)]
pub(super) struct Flags(u8);

impl Flags {
    pub(super) fn has(self, flag: Flag) -> bool {
        self.0 & flag as u8 != 0
    }

    pub(super) fn set(&mut self, flag: Flag) {
        self.0 |= flag as u8;
    }

    fn clear(&mut self, flag: Flag) {
        self.0 &= !(flag as u8);
    }
}

pub(super) struct Waiter {
    pub(super) to: ReplyTo,
    /// End of the wait, in milliseconds of the table's clock.
    pub(super) until: u64,
    /// Tells the waiter from others that had, or will have, the same slot.
    pub(super) stamp: u64,
}

/// Identifies a waiter in the table of parked queries.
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
    /// For each [`Cost`], the entries to evaluate again, oldest first: slot, generation, and the store's index when the entry was queued.
    queues: [VecDeque<(u32, u32, u64)>; Cost::ALL.len()],
    /// Index of the store at the last change that was reported.
    index: u64,
    /// Waiters whose wait is over, by entry. They get the result of its next evaluation.
    pub(super) expired: HashMap<u32, Vec<Ticket>, RandomState>,
    /// Length of the entries' requests that are longer than [`SMALL_REQUEST_BYTES_MAX`].
    large_request_bytes: usize,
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
        self.large_request_bytes += large_bytes(&entry.body);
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

    /// Converts watches to keys of the index of parked queries.
    pub(super) fn watched(&self, watches: &WatchSet) -> Watched {
        watches.watches().iter().map(|watch| self.watches.key(watch)).collect()
    }

    /// Returns true if a new entry with this request is within [`PARKED_LARGE_BYTES_MAX`].
    pub(super) fn has_room_for(&self, body: &[u8]) -> bool {
        self.large_request_bytes + large_bytes(body) <= PARKED_LARGE_BYTES_MAX
    }

    /// Marks an entry for evaluation on the newest snapshot. An entry that is marked already keeps its place in its queue.
    pub(super) fn mark(&mut self, key: u32) {
        self.mark_changed(key, self.index);
        self.need_newest(key);
    }

    /// Makes the next evaluation of an entry use the newest snapshot.
    pub(super) fn need_newest(&mut self, key: u32) {
        if let Some(entry) = self.entries.get_mut(key as usize) {
            entry.flags.clear(Flag::OnlyChanged);
        }
    }

    /// Like [`mark`](Self::mark), for a change that the store shows at `index`.
    pub(super) fn mark_changed(&mut self, key: u32, index: u64) {
        self.index = index;
        if let Some(entry) = self.entries.get_mut(key as usize)
            && !entry.flags.has(Flag::Dirty)
        {
            entry.flags.set(Flag::Dirty);
            entry.flags.set(Flag::OnlyChanged);
            if !entry.flags.has(Flag::Evaluating) {
                self.enqueue(key);
            }
        }
    }

    fn enqueue(&mut self, key: u32) {
        let (entries, entry) = (&self.entries, &self.entries[key as usize]);
        let queue = &mut self.queues[entry.cost as usize];
        // Entries whose callers have gone stay in the queue. Removing them now and then bounds it while its worker is busy.
        if queue.len() > 2 * entries.len() + ROOM_MIN {
            queue.retain(|(key, generation, _)| {
                entries.get(*key as usize).is_some_and(|it| it.generation == *generation)
            });
        }
        queue.push_back((key, entry.generation, self.index));
    }

    /// Returns true if entries of this class wait for their evaluation.
    pub(super) fn has_queued(&self, cost: Cost) -> bool {
        !self.queues[cost as usize].is_empty()
    }

    /// Takes the oldest entry of a class out of its queue. [`end_evaluation`](Self::end_evaluation) must follow. With the entry comes
    /// the index of the oldest snapshot that can answer it, unless only the newest can.
    pub(super) fn begin_evaluation(&mut self, cost: Cost) -> Option<(u32, Option<u64>)> {
        loop {
            let (key, generation, index) = self.queues[cost as usize].pop_front()?;
            if let Some(entry) = self.entries.get_mut(key as usize).filter(|entry| entry.generation == generation) {
                entry.flags.clear(Flag::Dirty);
                entry.flags.set(Flag::Evaluating);
                return Some((key, entry.flags.has(Flag::OnlyChanged).then_some(index)));
            }
        }
    }

    /// Records the cost of an evaluation, and queues the entry again if it was marked meanwhile.
    pub(super) fn end_evaluation(&mut self, key: u32, cost: Cost) {
        let Some(entry) = self.entries.get_mut(key as usize) else { return };
        entry.flags.clear(Flag::Evaluating);
        entry.cost = cost;
        if entry.flags.has(Flag::Dirty) {
            self.enqueue(key);
        }
    }

    /// Removes one waiter, and its entry if it was the last. `None` if it has been answered: its slot may belong to another now.
    pub(super) fn take_waiter(&mut self, ticket: Ticket) -> Option<Waiter> {
        let entry = self.entries.get_mut(ticket.entry as usize)?;
        entry.waiters.get(ticket.waiter).filter(|waiter| waiter.stamp == ticket.stamp)?;
        let waiter = entry.waiters.remove(ticket.waiter)?;
        let was_last = entry.waiters.is_empty();
        self.waits.remove(&(waiter.until, ticket.entry, ticket.waiter));
        self.parked -= 1;
        if was_last {
            self.remove(ticket.entry);
        }
        Some(waiter)
    }

    /// Ends the waits for a list when a subtree was deleted, whatever the list's new index is.
    pub(super) fn end_list(&mut self, key: u32) {
        if let Some(entry) = self.entries.get_mut(key as usize)
            && entry.watches.as_slice().iter().any(|watch| watch.is_prefix())
        {
            entry.flags.set(Flag::WaitEnded);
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
        self.expired.remove(&key);
        self.large_request_bytes -= large_bytes(&entry.body);
        for (place, waiter) in entry.waiters.iter() {
            self.waits.remove(&(waiter.until, key, place));
        }
        self.parked -= entry.waiters.len();
        if self.entries.is_empty() {
            // A burst of waiters is over: frees its memory.
            self.entries.shrink_to_fit();
            self.by_identity = HashTable::new();
            self.watches.shrink();
            self.queues = Default::default();
            self.expired.shrink_to_fit();
            self.queries.clear();
        }
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use proconsul_netrpc::Fault;

    use super::{super::erased::Evaluated, *};
    use crate::blocking::shared::{Moment, Need};

    struct Failing;

    impl ErasedQuery for Failing {
        fn evaluate(&self, _: &[u8], _: &Moment, _: Need<'_>, _: &mut WatchSet) -> Result<Evaluated, Fault> {
            Err(Fault::answer("not evaluated"))
        }
    }

    #[test]
    fn large_requests_share_a_limit_that_small_ones_ignore() {
        let mut state = State { large_request_bytes: PARKED_LARGE_BYTES_MAX - 3000, ..State::default() };
        let large = [7; 2000];
        assert!(state.has_room_for(&large));
        let entry = Entry {
            method: 0,
            body: large.into(),
            past: 1,
            also: 0,
            watches: Watched::Many([].into()),
            waiters: Waiters::NONE,
            generation: 0,
            content: None,
            cost: Cost::Cheap,
            flags: Flags::default(),
        };
        let key = state.insert(entry, Arc::new(Failing));
        assert!(!state.has_room_for(&large));
        assert!(state.has_room_for(&large[..SMALL_REQUEST_BYTES_MAX]));
        state.remove(key);
        assert!(state.has_room_for(&large));
    }

    /// A hundred thousand entries may wait, each with one waiter.
    #[test]
    fn an_entry_is_small() {
        let bytes = size_of::<Entry>();
        assert!(bytes <= 120, "{bytes}");
    }
}
