//! Caches the snapshots of the state of one subject (topic), which new subscribers read before live events. Subscribers that arrive at
//! about the same time share a snapshot, so it is built only once.
use std::{collections::VecDeque, sync::Arc, time::Instant};

use crate::{
    Batch, Limits, RESUMABLE_SNAPSHOTS_MAX, Snapshot,
    history::{BatchPosition, History},
};

/// The cached snapshots of the state of one subject (topic), oldest first.
#[derive(Debug)]
pub(crate) struct SnapshotCache<B> {
    shared: VecDeque<SharedSnapshot<B>>,
    /// The index of each recent snapshot, with the position of the first batch after it. An entry outlives its
    /// snapshot, so that a subscriber can resume from that index for as long as the later batches are buffered.
    resumable: VecDeque<(u64, BatchPosition)>,
    /// Count of the snapshots added so far. Snapshots are numbered by it, so it also identifies the newest one.
    added: u32,
}

/// Snapshot that subscribers read together.
#[derive(Debug)]
pub(crate) struct SharedSnapshot<B> {
    number: u32,
    pub(crate) index: u64,
    pub(crate) batches: Box<[Arc<B>]>,
    bytes: u64,
    /// Position of the first batch that the snapshot does not cover.
    pub(crate) then: BatchPosition,
    built: Instant,
    readers: usize,
}

impl<B> Default for SnapshotCache<B> {
    fn default() -> Self {
        Self { shared: VecDeque::new(), resumable: VecDeque::new(), added: 0 }
    }
}

impl<B> SnapshotCache<B> {
    /// Registers a new subscriber as a reader of the newest snapshot, and returns the snapshot's number. Returns `None` if there is no
    /// snapshot, or if it is too old to share.
    ///
    /// It is too old after `Limits::snapshot_for`, or once the events published since then fill more than half of the event buffer. A new
    /// reader would then risk being closed for falling behind.
    pub(crate) fn join(&mut self, now: Instant, history: &History<B>, limits: &Limits) -> Option<u32> {
        let newest = self.shared.back_mut()?;
        let shared = newest.is_young(now, limits) && history.is_recent(newest.then, limits);
        shared.then(|| {
            newest.readers += 1;
            newest.number
        })
    }

    /// Returns the snapshot with this number, or `None` if it was dropped because its readers were too slow.
    pub(crate) fn get(&self, number: u32) -> Option<&SharedSnapshot<B>> {
        self.shared.iter().find(|shared| shared.number == number)
    }

    /// Records that one subscriber has stopped reading the snapshot `number`, so that the snapshot can be dropped once it has no readers.
    pub(crate) fn leave(&mut self, number: u32) {
        if let Some(shared) = self.shared.iter_mut().find(|shared| shared.number == number) {
            shared.readers -= 1;
        }
    }

    /// True if a subscriber whose state is at the log index `index` can continue without a new snapshot: a recent snapshot had exactly this
    /// index, and all event batches since then are still buffered.
    pub(crate) fn is_resumable(&self, index: u64) -> bool {
        self.resumable.iter().any(|(known, _)| *known == index)
    }

    /// Drops snapshots that nobody reads and nobody will share.
    pub(crate) fn prune(&mut self, now: Instant, limits: &Limits) {
        let newest = self.added;
        self.shared.retain(|shared| shared.readers > 0 || shared.number == newest && shared.is_young(now, limits));
    }

    /// Drops the snapshots whose readers could not continue with live events, because the first event batch after the snapshot has been
    /// evicted.
    ///
    /// `start` is the position of the oldest batch that is still buffered.
    pub(crate) fn forget_before(&mut self, start: BatchPosition) {
        self.shared.retain(|shared| shared.then >= start);
        self.resumable.retain(|(_, then)| *then >= start);
    }

    /// Drops all snapshots. Their numbers are not reused, because the cursors of closed subscriptions may still refer
    /// to them.
    pub(crate) fn clear(&mut self) {
        *self = Self { added: self.added, ..Self::default() };
    }

    /// Number of bytes that the snapshots hold.
    pub(crate) fn bytes(&self) -> u64 {
        self.shared.iter().map(|shared| shared.bytes).sum()
    }

    fn note_index(&mut self, index: u64, then: BatchPosition) {
        self.resumable.retain(|(known, _)| *known != index);
        if self.resumable.len() >= RESUMABLE_SNAPSHOTS_MAX {
            self.resumable.pop_front();
        }
        self.resumable.push_back((index, then));
    }
}

impl<B: Batch> SnapshotCache<B> {
    /// Adds a snapshot with one reader and returns its number. If that would exceed [`Limits::snapshots`], it drops the
    /// oldest snapshot first.
    pub(crate) fn add(&mut self, snapshot: Snapshot<B>, now: Instant, history: &History<B>, limits: &Limits) -> u32 {
        self.shared.retain(|shared| shared.readers > 0);
        while !self.shared.is_empty() && self.shared.len() >= limits.snapshots {
            self.shared.pop_front();
        }
        self.added = self.added.wrapping_add(1);
        // For a subscriber, index 0 means that it has no state.
        let index = snapshot.index.max(1);
        let then = history.above(index);
        self.note_index(index, then);
        self.shared.push_back(SharedSnapshot {
            number: self.added,
            index,
            bytes: snapshot.batches.iter().map(|batch| batch.weight() as u64).sum(),
            batches: snapshot.batches.into_iter().map(Arc::new).collect(),
            then,
            built: now,
            readers: 1,
        });
        self.added
    }
}

impl<B> SharedSnapshot<B> {
    fn is_young(&self, now: Instant, limits: &Limits) -> bool {
        now.saturating_duration_since(self.built) < limits.snapshot_for
    }
}
