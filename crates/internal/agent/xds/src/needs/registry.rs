//! A map of shared values. All users of a key get the same value, which is removed when its last user drops it.
use std::{
    collections::HashMap,
    hash::Hash,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;

/// Capacity up to which a map is never shrunk.
const KEPT_CAPACITY: usize = 64;

/// The values by key. Each value calls [`forget`](Self::forget) when it is dropped.
pub(super) struct Registry<K, V>(Mutex<HashMap<K, Weak<V>>>);

impl<K, V> Default for Registry<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Clone + Eq + Hash, V> Registry<K, V> {
    /// Returns the value of a key. `make` runs under the lock, so it must be short and must not use this registry.
    pub(super) fn get_or_make(&self, key: &K, make: impl FnOnce() -> Arc<V>) -> Arc<V> {
        let mut values = self.0.lock();
        if let Some(value) = values.get(key).and_then(Weak::upgrade) {
            return value;
        }
        let value = make();
        values.insert(key.clone(), Arc::downgrade(&value));
        value
    }

    /// Removes a key, unless it has a new value already.
    pub(super) fn forget(&self, key: &K) {
        let mut values = self.0.lock();
        if values.get(key).is_some_and(|value| value.strong_count() == 0) {
            values.remove(key);
            shrink(&mut values);
        }
    }

    pub(super) fn values(&self) -> Vec<Arc<V>> {
        self.0.lock().values().filter_map(Weak::upgrade).collect()
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.0.lock().len()
    }
}

/// Returns the memory of a map that has lost most of its entries.
pub(super) fn shrink<K: Eq + Hash, V>(map: &mut HashMap<K, V>) {
    if map.capacity() > KEPT_CAPACITY.max(4 * map.len()) {
        map.shrink_to(2 * map.len());
    }
}
