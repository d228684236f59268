//! Shares the JSON of equal values among requests.
//!
//! An encoding is found by the content of its msgpack, which the server has filtered by the caller's permissions already. A request
//! therefore only ever receives the JSON of bytes that it holds itself.
//!
//! The end of a value inside a reply is not known without reading the whole value. But no msgpack value is a prefix of another, so if the
//! rest of the reply starts with the bytes of a cached value, it is that value. A hit costs one `memcmp`, or only a comparison of addresses
//! for blocking queries that were woken with the same buffer.
use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash, Hasher},
    sync::{
        Arc, LazyLock, Weak,
        atomic::{AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::{
    EncodeError, Style,
    tokens::{Malformed, Tokens},
};

/// Size from which on a value is shared. A smaller one is encoded faster than it is found.
pub(crate) const SHARED_BYTES_MIN: usize = 1024;

/// Bytes of replies and their JSON in one generation of the cache. There are two generations.
const GENERATION_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Size of the largest reply that is cached. A larger one is shared only among requests that are in flight together.
const CACHED_REPLY_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Encodings of one value, at most. Further ones are not shared.
const ENCODINGS_MAX: usize = 4;

/// Bytes at the start and in the middle of a value that its hash covers.
const SAMPLE_BYTES: usize = 128;

pub(crate) static CACHE: LazyLock<Cache> = LazyLock::new(Cache::default);

/// Everything but the msgpack that decides the JSON.
#[derive(Clone, PartialEq)]
pub(crate) struct Form {
    /// Address of the plan.
    pub(crate) plan: usize,
    pub(crate) kind: Option<Box<[u8]>>,
    pub(crate) never_nil: &'static [&'static str],
    pub(crate) style: Style,
}

/// The JSON of a value. The first request that needs it fills it, and the others wait.
pub(crate) type Encoding = Arc<OnceCell<Result<Bytes, EncodeError>>>;

/// One msgpack value and its encodings.
pub(crate) struct SharedValue {
    pub(crate) msgpack: Bytes,
    hash: u64,
    /// Bytes that the value keeps alive: its whole reply, and its JSON.
    weight: AtomicUsize,
    encodings: Mutex<Vec<(Form, Encoding)>>,
}

/// Values in two generations. When the young one is full it replaces the old one, and a value that is used moves to the young one.
#[derive(Default)]
pub(crate) struct Cache(Mutex<Generations>);

#[derive(Default)]
struct Generations {
    young: HashMap<u64, Arc<SharedValue>>,
    young_bytes: usize,
    old: HashMap<u64, Arc<SharedValue>>,
    /// Values that are too large to cache, while a request holds them.
    in_flight: HashMap<u64, Weak<SharedValue>>,
}

impl Cache {
    /// Returns the value that `rest` begins with. `rest` is a part of `reply`.
    pub(crate) fn value(&self, reply: &Bytes, rest: &[u8]) -> Result<Arc<SharedValue>, Malformed> {
        let hash = hash_of(rest);
        let candidate = self.0.lock().get(hash);
        if let Some(value) = candidate.filter(|value| value.begins(rest)) {
            return Ok(value);
        }
        let msgpack = reply.slice_ref(Tokens(rest).skip()?);
        let value = Arc::new(SharedValue { msgpack, hash, weight: reply.len().into(), encodings: Mutex::default() });
        let mut generations = self.0.lock();
        if reply.len() > CACHED_REPLY_BYTES_MAX {
            generations.in_flight.retain(|_, value| value.strong_count() > 0);
            generations.in_flight.insert(hash, Arc::downgrade(&value));
        } else if value.msgpack.len() >= SHARED_BYTES_MIN {
            generations.insert(Arc::clone(&value));
        }
        Ok(value)
    }

    /// Counts the JSON of a value towards the limit.
    pub(crate) fn charge(&self, value: &Arc<SharedValue>, json_bytes: usize) {
        let weight = value.weight.fetch_add(json_bytes, Ordering::Relaxed) + json_bytes;
        let mut generations = self.0.lock();
        if generations.young.get(&value.hash).is_some_and(|cached| Arc::ptr_eq(cached, value)) {
            if weight > GENERATION_BYTES_MAX {
                generations.young.remove(&value.hash);
            } else {
                generations.grow(json_bytes);
            }
        }
    }

    /// Returns the bytes that the cache keeps alive.
    #[cfg(test)]
    pub(crate) fn bytes(&self) -> usize {
        let generations = self.0.lock();
        generations.young.values().chain(generations.old.values()).map(|value| value.weight()).sum()
    }
}

impl Generations {
    fn get(&mut self, hash: u64) -> Option<Arc<SharedValue>> {
        if let Some(value) = self.young.get(&hash) {
            return Some(Arc::clone(value));
        }
        match self.old.remove(&hash) {
            Some(value) => {
                self.insert(Arc::clone(&value));
                Some(value)
            }
            None => self.in_flight.get(&hash)?.upgrade(),
        }
    }

    fn insert(&mut self, value: Arc<SharedValue>) {
        if self.young_bytes + value.weight() > GENERATION_BYTES_MAX {
            self.age();
        }
        self.young_bytes += value.weight();
        if let Some(replaced) = self.young.insert(value.hash, value) {
            self.young_bytes = self.young_bytes.saturating_sub(replaced.weight());
        }
    }

    fn grow(&mut self, bytes: usize) {
        self.young_bytes += bytes;
        if self.young_bytes > GENERATION_BYTES_MAX {
            self.age();
        }
    }

    fn age(&mut self) {
        self.old = std::mem::take(&mut self.young);
        self.young_bytes = 0;
    }
}

impl SharedValue {
    fn weight(&self) -> usize {
        self.weight.load(Ordering::Relaxed)
    }

    fn begins(&self, rest: &[u8]) -> bool {
        rest.get(..self.msgpack.len()).is_some_and(|start| std::ptr::eq(start, &*self.msgpack) || start == self.msgpack)
    }

    /// Returns the place for the JSON in one form.
    pub(crate) fn encoding(&self, form: Form) -> Encoding {
        let mut encodings = self.encodings.lock();
        if let Some((_, encoding)) = encodings.iter().find(|(known, _)| *known == form) {
            return Arc::clone(encoding);
        }
        let encoding = Encoding::default();
        if encodings.len() < ENCODINGS_MAX {
            encodings.push((form, Arc::clone(&encoding)));
        }
        encoding
    }
}

/// Hashes a sample. Values with one hash displace each other, which costs time but never gives the wrong JSON.
fn hash_of(rest: &[u8]) -> u64 {
    let sample = |start: usize| rest.get(start..start + SAMPLE_BYTES).unwrap_or_default();
    let mut hasher = DefaultHasher::new();
    (rest.len(), sample(0), sample(rest.len() / 2)).hash(&mut hasher);
    hasher.finish()
}
