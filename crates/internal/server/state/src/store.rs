//! Holds the newest snapshot of the tables, which many readers share while one writer applies the log.

use crate::{Applied, Entry, Tables};
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, Weak};

/// Tables after one log entry. Immutable; reads are methods of [`Tables`], to which it derefs.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// Index of the last applied entry; zero before the first.
    pub index: u64,
    /// The tables.
    pub tables: Tables,
}

impl Deref for Snapshot {
    type Target = Tables;

    fn deref(&self) -> &Tables {
        &self.tables
    }
}

/// Subscriber to applied entries, in the order of the log. The next entry waits for each call: be quick, and do not apply.
pub trait Follower: Send + Sync {
    /// Handles an applied entry. The store already shows it.
    fn applied(&self, applied: &Applied);

    /// Handles entries that were applied together. The store already shows the last entry.
    fn applied_all(&self, applied: &[Applied]) {
        applied.iter().for_each(|applied| self.applied(applied));
    }

    /// Handles a replacement of all tables. The store already shows it.
    fn replaced(&self);
}

/// Holds the newest [`Snapshot`]. Readers take it without waiting and keep it as long as they like; writers wait for
/// each other only.
#[derive(Default)]
pub struct Store {
    newest: ArcSwap<Snapshot>,
    /// Subscribers. Writers hold this lock.
    followers: Mutex<Vec<Weak<dyn Follower>>>,
}

impl Store {
    /// Creates a store with empty tables.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a store that continues from these tables.
    pub fn from_snapshot(snapshot: Snapshot) -> Self {
        Store { newest: ArcSwap::from_pointee(snapshot), followers: Mutex::default() }
    }

    /// Returns the newest snapshot.
    pub fn snapshot(&self) -> Arc<Snapshot> {
        self.newest.load_full()
    }

    /// Subscribes `follower` to every entry from now on, until it is dropped. Followers are called in the order in which they
    /// subscribed, while the next entry waits.
    pub fn follow(&self, follower: &Arc<impl Follower + 'static>) {
        let follower: Arc<dyn Follower> = Arc::clone(follower) as _;
        let mut followers = self.followers.lock();
        followers.retain(|follower| follower.strong_count() > 0);
        followers.push(Arc::downgrade(&follower));
    }

    /// Applies the log's next entry. When this returns, [`snapshot`](Self::snapshot) shows the entry, so that a waiter woken by
    /// the changes finds them there.
    ///
    /// Indexes must grow from call to call, as in the log.
    pub fn apply(&self, index: u64, entry: &Entry) -> Applied {
        self.publish(index, |tables| tables.apply(index, entry))
    }

    /// Like [`apply`](Self::apply), for a log that no other server applies, as in `--dev`. Virtual IPs are then always assigned,
    /// without the flags that a cluster's leader sets.
    pub fn apply_unreplicated(&self, index: u64, entry: &Entry) -> Applied {
        self.publish(index, |tables| tables.apply_unreplicated(index, entry))
    }

    fn publish(&self, index: u64, apply: impl FnOnce(&Tables) -> (Tables, Applied)) -> Applied {
        let followers = self.followers.lock();
        let (tables, applied) = apply(&self.newest.load().tables);
        self.newest.store(Arc::new(Snapshot { index, tables }));
        tell(&followers, |follower| follower.applied(&applied));
        applied
    }

    /// Applies several of the log's entries, which readers see all at once or not at all. Cheaper for each than
    /// [`apply`](Self::apply), since later entries reuse the nodes that earlier ones copied.
    pub fn apply_all<'a>(&self, entries: impl IntoIterator<Item = (u64, &'a Entry)>) -> Vec<Applied> {
        let followers = self.followers.lock();
        let mut next = Snapshot::clone(&self.newest.load());
        let advance = |(index, entry)| {
            next.index = index;
            next.tables.advance(index, entry)
        };
        let applied: Vec<Applied> = entries.into_iter().map(advance).collect();
        self.newest.store(Arc::new(next));
        tell(&followers, |follower| follower.applied_all(&applied));
        applied
    }

    /// Replaces all tables, as a restore from a snapshot file does. Every parked query must be evaluated again.
    pub fn replace(&self, snapshot: Snapshot) {
        let followers = self.followers.lock();
        self.newest.store(Arc::new(snapshot));
        tell(&followers, |follower| follower.replaced());
    }

    /// Ends all that waits for a change, as [`replace`](Self::replace) does, but keeps the tables.
    pub fn end_waits(&self) {
        tell(&self.followers.lock(), |follower| follower.replaced());
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("newest", &self.newest).finish_non_exhaustive()
    }
}

fn tell(followers: &[Weak<dyn Follower>], tell: impl Fn(&dyn Follower)) {
    followers.iter().filter_map(Weak::upgrade).for_each(|follower| tell(&*follower));
}

#[cfg(test)]
mod tests;
