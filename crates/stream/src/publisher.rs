//! Defines the publisher, which routes batches of events to the subscribers of each subject (topic), and serves snapshots to new
//! subscribers.
use std::{collections::HashMap, hash::Hash, sync::Arc, time::Instant};

use crate::{Batch, End, Limits, Snapshot, Subscription, Wakes, subject::Subject};

/// Publishes batches of events to the subscribers of each subject.
///
/// To share it between threads, put it in a lock. Subscribers do not need that lock.
#[derive(Debug)]
pub struct Publisher<K, B> {
    limits: Limits,
    subjects: HashMap<K, Arc<Subject<B>>>,
    snapshots_built: u64,
}

/// Statistics of a publisher, for tests, benchmarks and monitoring.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Number of subjects that have subscribers.
    pub subjects: usize,
    /// Number of subscriptions that have not ended.
    pub subscribers: usize,
    /// Number of bytes that batches and snapshots hold.
    pub bytes: u64,
    /// Number of snapshots built since the start.
    pub snapshots_built: u64,
}

impl<K: Clone + Eq + Hash, B: Batch> Publisher<K, B> {
    /// Creates a publisher without subjects.
    pub fn new(limits: Limits) -> Self {
        Self { limits, subjects: HashMap::new(), snapshots_built: 0 }
    }

    /// Subscribes to a subject.
    ///
    /// `after` is the index of the state that the subscriber already has, or 0 if it has none. If it is the index of a
    /// batch that is still kept, or of a recent snapshot, the subscriber receives what follows it. Otherwise it
    /// receives a snapshot first.
    ///
    /// `read` returns the subject's state, which must include all batches published so far. It is called only if there
    /// is no snapshot to share. If you build batches by diffing two states, return the state that was last diffed. A
    /// newer state may have a change that is undone before the next diff, and no batch would then correct it.
    pub fn subscribe(
        &mut self,
        subject: &K,
        after: u64,
        now: Instant,
        read: impl FnOnce() -> Snapshot<B>,
    ) -> Subscription<B> {
        let limits = self.limits;
        // Register the subscriber first: a subject without subscribers buffers nothing.
        let mut subscription = Subscription::new(self.subject(subject));
        let placed = after > 0 && subscription.place(|state| state.resume(after))
            || subscription.place(|state| state.join_snapshot(after, now, &limits));
        if !placed {
            let snapshot = read();
            self.snapshots_built += 1;
            subscription.place(|state| Some(state.add_snapshot(snapshot, after, now, &limits)));
        }
        subscription
    }

    /// Publishes a batch of events to the subscribers of `subject` (a topic), and wakes them. If there are none, it drops the batch and
    /// returns false.
    ///
    /// A batch whose index is not higher than the index of the previous batch ends the subject's subscriptions with [`End::Reset`].
    pub fn publish(&mut self, subject: &K, batch: impl Into<Arc<B>>) -> bool {
        self.publish_quietly(subject, batch, &mut Wakes::default())
    }

    /// Like [`publish`](Self::publish), but adds the subscribers' tasks to `wakes` instead of waking them. The caller
    /// can then wake them once, after it has published all its batches and released its lock.
    pub fn publish_quietly(&mut self, subject: &K, batch: impl Into<Arc<B>>, wakes: &mut Wakes) -> bool {
        let Some(subject) = self.subjects.get(subject) else { return false };
        subject.lock().push(batch.into(), &self.limits, wakes)
    }

    /// True if a subject has subscriptions that have not ended.
    pub fn has_subscribers(&self, subject: &K) -> bool {
        self.subjects.get(subject).is_some_and(|subject| subject.lock().open() > 0)
    }

    /// Removes subjects without subscribers, and drops expired batches and snapshots. Returns the removed subjects.
    ///
    /// Call it every few seconds. A subject that lost its last subscriber takes only the memory for its key until then.
    pub fn prune(&mut self, now: Instant) -> Vec<K> {
        let unused = |subject: &Subject<B>| {
            let mut state = subject.lock();
            state.prune(now, &self.limits);
            state.open() == 0
        };
        self.subjects.extract_if(|_, subject| unused(subject)).map(|(subject, _)| subject).collect()
    }

    /// Closes every subscription of a subject, and removes the subject.
    pub fn reset(&mut self, subject: &K, why: End) {
        let mut wakes = Wakes::default();
        if let Some(subject) = self.subjects.remove(subject) {
            subject.lock().end_all(why, &mut wakes);
        }
    }

    /// Closes every subscription, and removes all subjects.
    pub fn reset_all(&mut self, why: End) {
        let mut wakes = Wakes::default();
        for (_, subject) in self.subjects.drain() {
            subject.lock().end_all(why, &mut wakes);
        }
    }

    /// Returns the current statistics.
    pub fn counts(&self) -> Counts {
        let mut counts = Counts { snapshots_built: self.snapshots_built, ..Counts::default() };
        for state in self.subjects.values().map(|subject| subject.lock()) {
            counts.subjects += usize::from(state.open() > 0);
            counts.subscribers += state.open();
            counts.bytes += state.bytes();
        }
        counts
    }

    fn subject(&mut self, subject: &K) -> &Arc<Subject<B>> {
        self.subjects.entry(subject.clone()).or_default()
    }
}
