//! A map of cache entries with limits on their number and their bytes.
use std::{cmp::Reverse, collections::HashMap};

use metrics::Gauge;
use proconsul_structs::Token;
use proconsul_types::internal::metric;
use tokio::time::Instant;

use crate::remote::encoded::QueryKey;

/// Bytes that an entry takes beside its key and its reply.
const SLOT_BYTES: usize = 256;

/// Value of a [`Store`].
pub(super) trait Evictable {
    /// True while a caller waits on the entry, so that it must stay.
    fn is_in_use(&self) -> bool;
}

/// Entries by their queries.
///
/// Room is made an eighth at a time. The token with the most entries loses them first, so that one client cannot push out the entries of
/// the others. Among a token's entries, those that were read only once go first, so that a scan of names does not push out the names in
/// use, and then those that were read longest ago.
///
/// Callers pile up on the entries of a datacenter that does not respond, and an entry in use cannot be evicted. So a datacenter whose
/// entries in use fill half of the store gets no room at the expense of other datacenters.
pub(super) struct Store<V> {
    slots: HashMap<QueryKey, Slot<V>>,
    bytes: usize,
    entries_max: usize,
    bytes_max: usize,
    count: Gauge,
}

struct Slot<V> {
    value: V,
    bytes: usize,
    used: Instant,
    is_reused: bool,
}

impl<V: Evictable> Store<V> {
    pub(super) fn new(entries_max: usize, bytes_max: usize, count: Gauge) -> Self {
        Self { slots: HashMap::new(), bytes: 0, entries_max, bytes_max, count }
    }

    /// Returns an entry without counting that as a read.
    pub(super) fn peek(&mut self, key: &QueryKey) -> Option<&mut V> {
        self.slots.get_mut(key).map(|slot| &mut slot.value)
    }

    /// Returns an entry for a reader.
    pub(super) fn read(&mut self, key: &QueryKey) -> Option<&mut V> {
        let slot = self.slots.get_mut(key)?;
        (slot.used, slot.is_reused) = (Instant::now(), true);
        Some(&mut slot.value)
    }

    /// Makes room for the entry of a query. Returns false if the entries in use leave none.
    pub(super) fn reserve(&mut self, key: &QueryKey) -> bool {
        let is_full = |store: &Self| store.slots.len() >= store.entries_max || store.bytes >= store.bytes_max;
        if is_full(self) {
            let datacenter = key.datacenter();
            let in_use =
                self.slots.iter().filter(|(other, slot)| slot.value.is_in_use() && other.datacenter() == datacenter);
            let is_greedy = in_use.count() >= self.entries_max / 2;
            self.evict(|other| !is_greedy || other.datacenter() == datacenter);
        }
        !is_full(self)
    }

    /// Adds an entry for which room was reserved, or replaces one.
    pub(super) fn insert(&mut self, key: &QueryKey, value: V) {
        self.remove(key);
        let bytes = SLOT_BYTES + key.bytes();
        self.slots.insert(key.clone(), Slot { value, bytes, used: Instant::now(), is_reused: false });
        self.bytes += bytes;
        self.count.increment(1);
    }

    /// Records the size of an entry's reply. If the store is too large then, entries are evicted, and this one may be among them.
    pub(super) fn resize(&mut self, key: &QueryKey, reply_bytes: usize) {
        let Some(slot) = self.slots.get_mut(key) else { return };
        let bytes = SLOT_BYTES + key.bytes() + reply_bytes;
        self.bytes = self.bytes - std::mem::replace(&mut slot.bytes, bytes) + bytes;
        if self.bytes > self.bytes_max {
            self.evict(|_| true);
        }
    }

    pub(super) fn remove(&mut self, key: &QueryKey) {
        if let Some(slot) = self.slots.remove(key) {
            self.bytes -= slot.bytes;
            self.count.decrement(1);
        }
    }

    /// Keeps the entries for whose key and time of the last read `keeps` is true. Returns the number of the others.
    pub(super) fn retain(&mut self, keeps: impl Fn(&QueryKey, Instant) -> bool) -> u64 {
        let mut removed = 0_u32;
        for (_, slot) in self.slots.extract_if(|key, slot| !keeps(key, slot.used)) {
            self.bytes -= slot.bytes;
            removed += 1;
        }
        self.count.decrement(removed);
        removed.into()
    }

    fn evict(&mut self, may_go: impl Fn(&QueryKey) -> bool) {
        let mut idle: Vec<_> = self.slots.iter().filter(|(key, slot)| !slot.value.is_in_use() && may_go(key)).collect();
        idle.sort_unstable_by_key(|(_, slot)| Reverse((slot.is_reused, slot.used)));
        // An entry's weight is the share of the store that its token takes with this entry and its more valuable ones.
        let (mut shares, bytes_per_entry) = (HashMap::<&Token, usize>::new(), self.bytes_max / self.entries_max);
        let mut weighed = Vec::with_capacity(idle.len());
        for (key, slot) in idle {
            let share = shares.entry(&key.token).or_default();
            *share += slot.bytes.max(bytes_per_entry);
            weighed.push((*share, key.clone()));
        }
        weighed.sort_by_key(|(share, _)| *share);
        while (self.slots.len() > self.entries_max / 8 * 7 || self.bytes > self.bytes_max / 8 * 7)
            && let Some((_, key)) = weighed.pop()
        {
            self.remove(&key);
            metrics::counter!(metric::CACHE_EVICT_FULL.name).increment(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use proconsul_msgpack::to_vec;
    use proconsul_structs::{Method, kvs::KeyRequest, methods::kvs::Get, query::QueryOptions};

    use super::*;

    impl Evictable for bool {
        fn is_in_use(&self) -> bool {
            *self
        }
    }

    fn key(token: &str, name: usize) -> QueryKey {
        let request = KeyRequest { key: name.to_string().into(), ..KeyRequest::default() };
        let options = QueryOptions { token: Token::new(token.to_owned()), ..QueryOptions::default() };
        QueryKey::of(Get::ROW, &to_vec(&request).unwrap(), &options).unwrap()
    }

    fn add(store: &mut Store<bool>, key: &QueryKey, is_in_use: bool, bytes: usize) -> bool {
        let has_room = store.reserve(key);
        if has_room {
            store.insert(key, is_in_use);
            store.resize(key, bytes);
        }
        has_room
    }

    #[test]
    fn a_flood_evicts_neither_other_tokens_nor_entries_that_were_read_again() {
        for reply_bytes in [0, 100_000] {
            let mut store = Store::new(64, 1 << 20, Gauge::noop());
            let (other, reused) = (key("other", 0), key("flood", 0));
            add(&mut store, &other, false, 0);
            add(&mut store, &reused, false, 0);
            store.read(&reused);
            for name in 1..1000 {
                assert!(add(&mut store, &key("flood", name), false, reply_bytes));
                assert!(store.slots.len() <= 64 && store.bytes <= 1 << 20);
            }
            assert!(store.peek(&other).is_some() && store.peek(&reused).is_some());
            store.retain(|_, _| false);
            assert_eq!(store.bytes, 0);
        }
    }

    #[test]
    fn callers_that_wait_for_one_datacenter_evict_no_entries_of_another() {
        let mut store = Store::new(64, 1 << 20, Gauge::noop());
        (0..20).for_each(|name| assert!(add(&mut store, &key("", name), false, 0)));
        for name in 0..100 {
            let request =
                KeyRequest { datacenter: "silent".into(), key: name.to_string().into(), ..Default::default() };
            let key = QueryKey::of(Get::ROW, &to_vec(&request).unwrap(), &QueryOptions::default()).unwrap();
            assert_eq!(add(&mut store, &key, true, 0), name < 44);
        }
        assert!((0..20).all(|name| store.peek(&key("", name)).is_some()));
    }

    #[test]
    fn entries_in_use_stay_and_a_new_one_finds_no_room() {
        let mut store = Store::new(8, 1 << 20, Gauge::noop());
        assert_eq!((0..20).filter(|name| add(&mut store, &key("", *name), true, 0)).count(), 8);
    }
}
