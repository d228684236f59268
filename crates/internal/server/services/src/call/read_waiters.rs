//! Reads that wait for a change in the store.
//!
//! A read that waits has read the store and knows what its answer depends on. It registers with that and is woken when any of that data
//! changes. A change between read and registration wakes nobody, so the caller compares snapshots after it has registered.
use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;
use proconsul_state::{Applied, Follower, WatchIndex, WatchSet};
use slab::Slab;
use tokio::sync::Notify;

/// Reads that wait at once in one [`ReadWaiters`]. One more is answered without a wait.
pub const WAITING_MAX: usize = 65_536;

/// Waiting reads of a server, woken by the changes they depend on.
#[derive(Default)]
pub struct ReadWaiters(Mutex<State>);

#[derive(Default)]
struct State {
    waiters: Slab<Arc<Signal>>,
    index: WatchIndex<usize>,
    /// The server stops, and no read waits any more.
    has_ended: bool,
}

/// Wakes one read.
#[derive(Default)]
struct Signal {
    changed: Notify,
    /// The read must reply with the current state instead of waiting again.
    has_ended: AtomicBool,
}

impl ReadWaiters {
    /// Registers a read whose answer depends on `watches`. `None`: [`WAITING_MAX`] reads wait, or the server stops.
    pub fn register(self: &Arc<Self>, watches: WatchSet) -> Option<Waiter> {
        let mut state = self.0.lock();
        if state.has_ended || state.waiters.len() >= WAITING_MAX {
            return None;
        }
        let signal = Arc::new(Signal::default());
        let key = state.waiters.insert(Arc::clone(&signal));
        for watch in watches.watches() {
            state.index.insert(watch, key);
        }
        Some(Waiter { all: Arc::clone(self), watches, signal, key })
    }

    /// Ends all waits and accepts no more.
    pub fn end_all(&self) {
        let mut state = self.0.lock();
        state.has_ended = true;
        state.end_waits();
    }

    /// Returns the number of waiting reads.
    pub fn waiting(&self) -> usize {
        self.0.lock().waiters.len()
    }
}

impl State {
    fn end_waits(&self) {
        for (_, signal) in &self.waiters {
            signal.has_ended.store(true, Relaxed);
            signal.changed.notify_one();
        }
    }
}

impl Follower for ReadWaiters {
    fn applied(&self, applied: &Applied) {
        let state = self.0.lock();
        if state.waiters.is_empty() {
            return;
        }
        let mut affected = Vec::new();
        state.index.affected(&applied.changes, &mut affected);
        affected.into_iter().filter_map(|key| state.waiters.get(key)).for_each(|signal| signal.changed.notify_one());
    }

    fn replaced(&self) {
        // The new state may have lower indexes, and a wait for the old one might never end.
        self.0.lock().end_waits();
    }
}

impl fmt::Debug for ReadWaiters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReadWaiters").finish_non_exhaustive()
    }
}

/// Registration of one read. Its drop removes it.
pub struct Waiter {
    all: Arc<ReadWaiters>,
    watches: WatchSet,
    signal: Arc<Signal>,
    key: usize,
}

impl Waiter {
    /// Waits for a change.
    pub async fn changed(&self) {
        self.signal.changed.notified().await;
    }

    /// Returns true when the wait has ended without a change: the store's state was replaced, or the server stops.
    pub fn has_ended(&self) -> bool {
        self.signal.has_ended.load(Relaxed)
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let mut state = self.all.0.lock();
        for watch in self.watches.watches() {
            state.index.remove(watch, self.key);
        }
        state.waiters.try_remove(self.key);
    }
}
