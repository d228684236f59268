//! A materialized view: the subscriber's copy of a subject's state, built from its events.
//!
//! A [`View`] reads a snapshot, then live batches. It does no I/O. The caller subscribes with the index that [`View::subscribe`] returns,
//! passes every message to [`View::receive`], and wakes readers when the index has changed. After a [`Violation`] the view is empty, and
//! the caller subscribes again.
//!
//! The behaviour follows Consul's `agent/submatview`. As there, a new snapshot is accepted even if its index is lower
//! than the index of the state that it replaces.
mod violation; // messages that break the rules of a subscription

use std::sync::Arc;

use crate::{Batch, Message};

pub use violation::Violation;

/// Largest snapshot that a view accepts by default, so that a publisher that never ends one cannot exhaust the memory. Each batch counts
/// as its size in bytes plus [`BATCH_BYTES`].
pub const SNAPSHOT_BYTES_MAX: usize = 512 * 1024 * 1024;
/// The overhead in bytes that is added for each batch of events when a snapshot's size is checked against its limit, so that an endless
/// series of empty batches also reaches that limit.
pub const BATCH_BYTES: usize = 64;

/// A batch of events that exposes its individual events, so that a subscriber can apply them to its local copy of the state, a [`View`].
pub trait Events: Batch {
    /// One event.
    type Event;

    /// The events in their order, each with its own index, which should equal the batch's index.
    fn events(&self) -> impl Iterator<Item = (u64, &Self::Event)>;
}

/// The state inside a [`View`], which is built by applying one event after another.
pub trait Fold {
    /// One event.
    type Event;
    /// The value that the application reads from the accumulated state, such as a list of service instances.
    type Output;
    /// Reason why an event cannot be applied.
    type Error: std::error::Error + Send + Sync + 'static;

    /// Applies an event.
    ///
    /// # Errors
    /// The event is of another topic, or its content cannot be used.
    fn apply(&mut self, event: &Self::Event) -> Result<(), Self::Error>;

    /// Resets the state to empty.
    fn clear(&mut self);

    /// Builds the value that the application reads, from the events applied so far.
    fn output(&self) -> Self::Output;
}

/// What a subscriber's materialized view returns to its readers: the complete state of its topic at one log index.
#[derive(Debug, PartialEq, Eq)]
pub struct Reading<T> {
    /// The log index up to which `value` reflects the published events.
    pub index: u64,
    /// The state that the subscriber has built from the events up to `index`.
    pub value: Arc<T>,
}

impl<T> Clone for Reading<T> {
    fn clone(&self) -> Self {
        Self { index: self.index, value: Arc::clone(&self.value) }
    }
}

/// How applying one message of a subscription has changed the materialized view, which tells the caller whether to wake the view's readers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The message has completed a snapshot or applied a live change, so readers of the view can get a new state.
    Published,
    /// The state is discarded: readers wait for the next snapshot.
    Discarded,
    /// The message was a part of a snapshot that is still incomplete, so readers of the view see no change yet.
    Nothing,
}

/// Which messages a subscriber expects next: the parts of a snapshot, or live changes.
#[derive(Clone, Copy, Debug)]
enum Phase {
    /// Batches of a snapshot, then its end.
    Snapshot(SnapshotProgress),
    /// The snapshot is complete, and live batches of events follow. Each must have a higher log index than the view's current state.
    Live,
}

#[derive(Clone, Copy, Debug, Default)]
struct SnapshotProgress {
    /// True if the publisher has begun this snapshot with `Message::NewSnapshotToFollow`.
    is_announced: bool,
    /// The highest index among the snapshot's batches so far, or 0 before the first batch.
    newest: u64,
    bytes: usize,
}

/// A materialized view: a subscriber's local copy of a topic's state. It is built from a snapshot, and then kept up to date with live
/// events.
#[derive(Debug)]
pub struct View<F: Fold> {
    fold: F,
    phase: Phase,
    /// The log index that the view's state reflects, or 0 while the view has not received a complete snapshot.
    index: u64,
    /// The cached result of [`Fold::output`] for the state at `index`. It is computed at the first read.
    output: Option<Arc<F::Output>>,
    snapshot_bytes_max: usize,
}

impl<F: Fold> View<F> {
    /// Creates an empty view that accepts snapshots of up to [`SNAPSHOT_BYTES_MAX`].
    pub fn new(fold: F) -> Self {
        Self::with_limit(fold, SNAPSHOT_BYTES_MAX)
    }

    /// Creates an empty materialized view. It rejects a snapshot (the initial state that a publisher sends) of more than
    /// `snapshot_bytes_max` bytes.
    pub fn with_limit(fold: F, snapshot_bytes_max: usize) -> Self {
        let phase = Phase::Snapshot(SnapshotProgress::default());
        Self { fold, phase, index: 0, output: None, snapshot_bytes_max }
    }

    /// Prepares for the first message of a new subscription. Returns the log index to resume from, or 0 if the view has no complete state,
    /// so that the publisher must send all of it as a snapshot.
    pub fn subscribe(&mut self) -> u64 {
        // A snapshot that was cut off cannot be continued.
        if self.index == 0 {
            self.discard();
        }
        self.index
    }

    /// Applies the next message of the subscription.
    ///
    /// # Errors
    /// The message breaks the rules. The view is empty now, and the caller must subscribe again.
    pub fn receive<B: Events<Event = F::Event>>(&mut self, message: &Message<B>) -> Result<Effect, Violation> {
        let taken = match (message, self.phase) {
            (Message::NewSnapshotToFollow, phase) => self.begin(phase),
            (Message::Batch(batch), Phase::Snapshot(progress)) => self.read(&**batch, progress),
            (Message::Batch(batch), Phase::Live) => self.update(&**batch),
            (Message::EndOfSnapshot { index }, Phase::Snapshot(progress)) => self.complete(*index, progress),
            (Message::EndOfSnapshot { index }, Phase::Live) => Err(Violation::EndWithoutSnapshot { index: *index }),
        };
        taken.inspect_err(|_| self.discard())
    }

    /// Empties this local copy of the publisher's state. The next subscription then begins with a snapshot of the whole state instead of
    /// resuming.
    pub fn discard(&mut self) {
        self.fold.clear();
        self.output = None;
        self.index = 0;
        self.phase = Phase::Snapshot(SnapshotProgress::default());
    }

    /// Returns the log index that the view's state reflects, or 0 while the view has not received a complete snapshot.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Returns the state if it is complete and its index is above `after`. On `None`, a blocking reader should wait for
    /// the next [`Effect::Published`].
    pub fn newer_than(&mut self, after: u64) -> Option<Reading<F::Output>> {
        if self.index <= after {
            return None;
        }
        let fold = &self.fold;
        let value = Arc::clone(self.output.get_or_insert_with(|| Arc::new(fold.output())));
        Some(Reading { index: self.index, value })
    }

    fn begin(&mut self, phase: Phase) -> Result<Effect, Violation> {
        if let Phase::Snapshot(progress) = phase
            && (progress.is_announced || progress.bytes > 0)
        {
            return Err(Violation::SnapshotInSnapshot);
        }
        self.discard();
        self.phase = Phase::Snapshot(SnapshotProgress { is_announced: true, ..SnapshotProgress::default() });
        Ok(Effect::Discarded)
    }

    /// Applies a batch of a snapshot.
    fn read<B: Events<Event = F::Event>>(&mut self, batch: &B, before: SnapshotProgress) -> Result<Effect, Violation> {
        let bytes = before.bytes.saturating_add(BATCH_BYTES).saturating_add(batch.weight());
        if bytes > self.snapshot_bytes_max {
            return Err(Violation::EndlessSnapshot { bytes_max: self.snapshot_bytes_max });
        }
        self.phase = Phase::Snapshot(SnapshotProgress { bytes, newest: before.newest.max(batch.index()), ..before });
        self.apply(batch)?;
        Ok(Effect::Nothing)
    }

    fn complete(&mut self, index: u64, progress: SnapshotProgress) -> Result<Effect, Violation> {
        if index < progress.newest {
            return Err(Violation::SnapshotBehindBatch { index, batch: progress.newest });
        }
        // Servers announce an empty state as 1. Index 0 would mean that there is no state.
        self.index = index.max(1);
        self.phase = Phase::Live;
        Ok(Effect::Published)
    }

    /// Applies a live batch of events, which arrives after the initial snapshot is complete. Fails unless its log index is higher than the
    /// view's.
    fn update<B: Events<Event = F::Event>>(&mut self, batch: &B) -> Result<Effect, Violation> {
        let index = batch.index();
        if index == self.index {
            return Err(Violation::Duplicate { index });
        }
        if index < self.index {
            return Err(Violation::Backwards { index, after: self.index });
        }
        self.apply(batch)?;
        self.index = index;
        self.output = None;
        Ok(Effect::Published)
    }

    fn apply<B: Events<Event = F::Event>>(&mut self, batch: &B) -> Result<(), Violation> {
        for (index, event) in batch.events() {
            if index != batch.index() {
                return Err(Violation::MixedIndexes { batch: batch.index(), event: index });
            }
            self.fold.apply(event).map_err(|error| Violation::Event { index, error: Box::new(error) })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod properties;
#[cfg(test)]
mod tests;
