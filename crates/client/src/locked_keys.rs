//! Tracks the keys that one Consul session locks, and makes the session's lock and unlock writes to each key run one at a time, in order.
//!
//! A write that overtakes another one can undo it: a late release would free the next lock, and a late attempt would
//! lock a key that was just released. So each write takes a ticket, and waits until all earlier writes to its key have ended.
use std::collections::HashMap;

use parking_lot::Mutex;
use proconsul_msgpack::GoStr;
use tokio::sync::Notify;

/// The state of every key that the session holds, is locking or is releasing.
#[derive(Debug, Default)]
pub(crate) struct LockedKeys {
    keys: Mutex<HashMap<GoStr, KeyState>>,
    write_ended: Notify,
}

#[derive(Debug, Default)]
struct KeyState {
    /// The number of this session's lock handles for the key, plus its attempts to acquire the key that are in progress.
    uses: usize,
    /// The session has locked the key, and has not released it.
    is_taken: bool,
    /// The sequence number (ticket) that the next queued write to this key will get.
    next_ticket: u64,
    /// The sequence number (ticket) of the write to this key that may run. It equals `next_ticket` if no write is queued or in flight.
    current_ticket: u64,
}

/// A write's place in the queue of its key. Each ticket has to be [returned](LockedKeys::end_write).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ticket(u64);

impl KeyState {
    fn queue_write(&mut self) -> Ticket {
        self.next_ticket += 1;
        Ticket(self.next_ticket - 1)
    }

    fn has_writes(&self) -> bool {
        self.current_ticket < self.next_ticket
    }
}

impl LockedKeys {
    /// Increments the key's reference count, for a new attempt to lock the key.
    pub(crate) fn begin_use(&self, key: &GoStr) {
        self.change(key, |state| state.uses += 1);
    }

    /// Decrements the key's reference count. If it reaches zero while the session holds the key, the caller must send an unlock request,
    /// and gets that request's position in the key's queue of writes.
    pub(crate) fn end_use(&self, key: &GoStr) -> Option<Ticket> {
        self.change(key, |state| {
            state.uses -= 1;
            (state.uses == 0 && state.is_taken).then(|| state.queue_write())
        })
    }

    pub(crate) fn queue_write(&self, key: &GoStr) -> Ticket {
        self.change(key, KeyState::queue_write)
    }

    /// Queues a release again after it has failed without being applied. Returns `None` if a newer lock or release of
    /// the key has superseded it.
    pub(crate) fn queue_retry(&self, key: &GoStr, failed: Ticket) -> Option<Ticket> {
        self.change(key, |state| {
            let is_latest_write = state.next_ticket == failed.0 + 1;
            (state.uses == 0 && state.is_taken && is_latest_write).then(|| state.queue_write())
        })
    }

    /// Waits until all earlier writes to the key have ended.
    pub(crate) async fn wait_for_turn(&self, key: &GoStr, ticket: Ticket) {
        self.wait_until(|keys| keys.get(key).is_some_and(|state| state.current_ticket == ticket.0)).await;
    }

    /// Marks the write with this ticket as finished, so that the next queued write to the key can run.
    pub(crate) fn end_write(&self, key: &GoStr, ticket: Ticket) {
        self.change(key, |state| state.current_ticket = ticket.0 + 1);
        self.write_ended.notify_waiters();
    }

    pub(crate) fn is_taken(&self, key: &GoStr) -> bool {
        self.keys.lock().get(key).is_some_and(|state| state.is_taken)
    }

    pub(crate) fn set_taken(&self, key: &GoStr, is_taken: bool) {
        self.change(key, |state| state.is_taken = is_taken);
    }

    /// Waits until no write to any key is queued or in flight.
    pub(crate) async fn wait_for_writes(&self) {
        self.wait_until(|keys| !keys.values().any(KeyState::has_writes)).await;
    }

    async fn wait_until(&self, condition: impl Fn(&HashMap<GoStr, KeyState>) -> bool) {
        loop {
            // Create the future before the check, so that a notification between the check and the wait is not lost.
            let write_ended = self.write_ended.notified();
            if condition(&self.keys.lock()) {
                return;
            }
            write_ended.await;
        }
    }

    /// Changes a key's state, and removes the key from the map once it is unused, not held, and has no queued writes.
    fn change<T>(&self, key: &GoStr, change: impl FnOnce(&mut KeyState) -> T) -> T {
        let mut keys = self.keys.lock();
        let state = keys.entry(key.clone()).or_default();
        let result = change(state);
        if state.uses == 0 && !state.is_taken && !state.has_writes() {
            keys.remove(key);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_key_is_released_with_the_last_of_its_locks_and_taken_after_that() {
        let (keys, key) = (LockedKeys::default(), GoStr::from("k"));
        let may_run = |ticket| keys.wait_for_turn(&key, ticket).now_or_never().is_some();
        keys.begin_use(&key);
        keys.begin_use(&key);
        keys.set_taken(&key, true);
        assert_eq!(keys.end_use(&key), None, "there is another lock");
        let release = keys.end_use(&key).unwrap();

        keys.begin_use(&key);
        let lock = keys.queue_write(&key);
        assert!(may_run(release) && !may_run(lock));
        keys.end_write(&key, release);
        assert_eq!(keys.queue_retry(&key, release), None, "the new lock has taken the key over");
        assert!(may_run(lock) && keys.wait_for_writes().now_or_never().is_none());
        keys.end_write(&key, lock);

        let release = keys.end_use(&key).expect("the session still holds the key");
        keys.end_write(&key, release);
        let retry = keys.queue_retry(&key, release).unwrap();
        keys.set_taken(&key, false);
        keys.end_write(&key, retry);
        assert!(keys.keys.lock().is_empty());
    }
}
