//! A map in which all users of a key share one value, for as long as any of them holds it.
use std::{
    collections::HashMap,
    hash::Hash,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;

/// Number of keys from which on unused ones are looked for.
const PRUNED_MIN: usize = 64;

/// One value for each key, for as long as somebody holds it. Unused keys are at most as many as used ones were.
pub(super) struct InUse<K, V>(Mutex<State<K, V>>);

struct State<K, V> {
    values: HashMap<K, Weak<V>>,
    prune_at: usize,
}

impl<K, V> Default for InUse<K, V> {
    fn default() -> Self {
        Self(Mutex::new(State { values: HashMap::new(), prune_at: PRUNED_MIN }))
    }
}

impl<K: Clone + Eq + Hash, V> InUse<K, V> {
    /// Returns the value of a key. `make` runs without a lock, so that a large policy holds up only its own tokens.
    pub(super) fn get_or_make<E>(&self, key: &K, make: impl FnOnce() -> Result<V, E>) -> Result<Arc<V>, E> {
        if let Some(value) = self.0.lock().find(key) {
            return Ok(value);
        }
        let made = Arc::new(make()?);
        let mut state = self.0.lock();
        if state.values.len() >= state.prune_at {
            state.prune();
        }
        Ok(state.find(key).unwrap_or_else(|| {
            state.values.insert(key.clone(), Arc::downgrade(&made));
            made
        }))
    }

    /// Drops unused keys.
    pub(super) fn prune(&self) {
        self.0.lock().prune();
    }
}

impl<K: Eq + Hash, V> State<K, V> {
    fn find(&self, key: &K) -> Option<Arc<V>> {
        self.values.get(key)?.upgrade()
    }

    fn prune(&mut self) {
        self.values.retain(|_, value| value.strong_count() > 0);
        self.prune_at = PRUNED_MIN.max(2 * self.values.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_made_once_while_it_is_held() {
        let shared = InUse::default();
        let get = |key, value| shared.get_or_make(&key, || Ok::<_, ()>(value)).unwrap();
        let held = get(0, "first");
        (1..1000).for_each(|key| drop(get(key, "passing")));
        assert!(shared.0.lock().values.len() <= PRUNED_MIN);
        assert_eq!(*get(0, "second"), "first");
        drop(held);
        assert_eq!(*get(0, "second"), "second");
    }
}
