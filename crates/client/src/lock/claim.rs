//! Local mutexes that keep two tasks which share one Consul session from holding the same distributed lock at once.
//!
//! The servers grant a key to a session, so they would grant it to all tasks that share the session at once.
use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use proconsul_msgpack::GoStr;
use tokio::sync::{Mutex as KeyMutex, OwnedMutexGuard};

/// A mutex for each key that a task of the session holds or waits for.
#[derive(Debug, Default)]
pub(crate) struct Claims(Mutex<HashMap<GoStr, Weak<KeyMutex<()>>>>);

/// A task's exclusive right to lock a key. It lasts until it is dropped or [given up](Self::give_up).
pub(super) struct Claim(Mutex<Option<OwnedMutexGuard<()>>>);

impl Claims {
    /// Acquires the local mutex of `key`, which excludes the session's other tasks from locking that key. Waiting tasks are served in the
    /// order of their arrival.
    pub(super) async fn claim(&self, key: &GoStr) -> Claim {
        Claim::new(self.mutex_of(key).lock_owned().await)
    }

    pub(super) fn try_claim(&self, key: &GoStr) -> Option<Claim> {
        self.mutex_of(key).try_lock_owned().ok().map(Claim::new)
    }

    fn mutex_of(&self, key: &GoStr) -> Arc<KeyMutex<()>> {
        let mut keys = self.0.lock();
        keys.get(key).and_then(Weak::upgrade).unwrap_or_else(|| {
            // Remove the entries of unused keys just before the map would have to grow.
            if keys.len() == keys.capacity() {
                keys.retain(|_, mutex| mutex.strong_count() > 0);
            }
            let mutex = Arc::default();
            keys.insert(key.clone(), Arc::downgrade(&mutex));
            mutex
        })
    }
}

impl Claim {
    fn new(guard: OwnedMutexGuard<()>) -> Self {
        Self(Mutex::new(Some(guard)))
    }

    pub(super) fn give_up(&self) {
        self.0.lock().take();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_keys_in_use_are_remembered() {
        let claims = Claims::default();
        let _held = claims.try_claim(&"held".into());
        for number in 0..1000 {
            assert!(claims.try_claim(&number.to_string().into()).is_some());
        }
        assert!(claims.0.lock().len() < 10 && claims.try_claim(&"held".into()).is_none());
    }
}
