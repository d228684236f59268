//! Keys of one session's locks. A key is released with the last of its locks, and locked again only after that.
use std::{collections::HashMap, mem};

use proconsul_msgpack::GoStr;
use tokio::sync::watch;

/// State of every key that the session has locked or is locking; as large as the number of its locks.
#[derive(Debug, Default)]
pub(crate) struct LockedKeys(watch::Sender<HashMap<GoStr, KeyState>>);

/// State of one key.
#[derive(Debug, Default)]
struct KeyState {
    /// Locks that exist or are being taken.
    locks: usize,
    /// The session may hold the key.
    is_taken: bool,
    /// The key is being released.
    is_releasing: bool,
    /// A new lock waits for the end of the release.
    is_wanted: bool,
}

impl LockedKeys {
    /// Counts a lock that is to be taken, once the key is not being released.
    pub(crate) async fn add_lock(&self, key: &GoStr) {
        let mut changes = self.0.subscribe();
        while !self.try_add_lock(key) {
            // The sender is here.
            let _ = changes.changed().await;
        }
    }

    fn try_add_lock(&self, key: &GoStr) -> bool {
        let mut is_added = false;
        self.0.send_if_modified(|keys| {
            let state = keys.entry(key.clone()).or_default();
            is_added = !state.is_releasing;
            state.locks += usize::from(is_added);
            !is_added && !mem::replace(&mut state.is_wanted, true)
        });
        is_added
    }

    /// Returns when a new lock waits for a key that is being released.
    pub(crate) async fn wanted(&self, key: &GoStr) {
        let mut changes = self.0.subscribe();
        let _ = changes.wait_for(|keys| keys.get(key).is_none_or(|state| state.is_wanted)).await;
    }

    /// Notes whether the session may hold the key.
    pub(crate) fn set_taken(&self, key: &GoStr, is_taken: bool) {
        self.0.send_if_modified(|keys| {
            keys.get_mut(key).into_iter().for_each(|state| state.is_taken = is_taken);
            false
        });
    }

    /// Returns true if the key has only one lock. New locks then wait until that lock is [removed](Self::remove_lock).
    pub(crate) fn begin_release(&self, key: &GoStr) -> bool {
        let mut is_last = false;
        self.0.send_if_modified(|keys| {
            if let Some(state) = keys.get_mut(key).filter(|state| state.locks == 1) {
                (state.is_releasing, is_last) = (true, true);
            }
            false
        });
        is_last
    }

    /// Takes one lock off the count. True: the caller must release the key, and call [`released`](Self::released) after that.
    pub(crate) fn remove_lock(&self, key: &GoStr) -> bool {
        let mut must_release = false;
        self.0.send_if_modified(|keys| {
            let Some(state) = keys.get_mut(key) else { return false };
            state.locks = state.locks.saturating_sub(1);
            must_release = state.locks == 0 && state.is_taken;
            state.is_releasing = must_release;
            let is_wanted = state.is_wanted;
            if state.locks == 0 && !must_release {
                keys.remove(key);
            }
            is_wanted
        });
        must_release
    }

    /// Ends the release of a key, successful or not: a lock that waits for it may take the key.
    pub(crate) fn released(&self, key: &GoStr, is_done: bool) {
        self.0.send_modify(|keys| match keys.get_mut(key) {
            Some(state) if !is_done && state.is_wanted => *state = KeyState { is_taken: true, ..KeyState::default() },
            _ => drop(keys.remove(key)),
        });
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_key_is_released_with_the_last_of_its_locks_and_taken_after_that() {
        let (keys, key) = (LockedKeys::default(), GoStr::from("k"));
        let can_add = || keys.add_lock(&key).now_or_never().is_some();
        assert!(can_add() && can_add());
        keys.set_taken(&key, true);
        assert!(!keys.remove_lock(&key), "there is another lock");
        assert!(keys.remove_lock(&key));
        assert!(keys.wanted(&key).now_or_never().is_none());
        assert!(!can_add(), "it is on its way back");
        assert!(keys.wanted(&key).now_or_never().is_some());
        let mut waits = Box::pin(keys.add_lock(&key));
        assert!(waits.as_mut().now_or_never().is_none());
        keys.released(&key, false);
        assert!(waits.now_or_never().is_some());
        assert!(keys.remove_lock(&key), "the session may still hold it");
        keys.released(&key, true);
        assert!(can_add());
        assert!(!keys.remove_lock(&key), "it was not taken");
        assert!(keys.0.borrow().is_empty());
    }
}
