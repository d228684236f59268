//! Holds the buffered events, snapshots and subscribers of one subject (a topic that can be subscribed to), and tracks each subscriber's
//! read position.
use std::{sync::Arc, task::Waker, time::Instant};

use parking_lot::Mutex;

use crate::{
    Batch, End, Limits, Message, Snapshot, Wakes,
    history::{BatchPosition, Evicted, History, OutOfOrder},
    snapshots::SnapshotCache,
    subscribers::{SlotKey, Subscribers},
};

/// State that the publisher and the subscribers of one subject (topic) share.
pub(crate) type Subject<B> = Mutex<SubjectState<B>>;

/// The buffered event batches, the snapshots and the subscribers of one subject (topic). Without open subscriptions it keeps no batch and
/// no snapshot.
#[derive(Debug)]
pub(crate) struct SubjectState<B> {
    history: History<B>,
    snapshots: SnapshotCache<B>,
    subscribers: Subscribers,
}

/// Position of a subscriber.
#[derive(Debug)]
pub(crate) struct Cursor {
    /// Index that the subscriber has. Batches up to it are skipped.
    index: u64,
    next: NextRead,
}

/// What a subscriber reads next.
#[derive(Clone, Copy, Debug)]
enum NextRead {
    /// The subscriber is next told to discard its state ([`Message::NewSnapshotToFollow`]). It then reads the cached snapshot with this
    /// number.
    Notice(u32),
    /// The subscriber next reads the event batch at offset `at` in the cached snapshot `number`, or [`Message::EndOfSnapshot`] if it has
    /// read them all.
    Snapshot { number: u32, at: u32 },
    /// The subscriber follows live events, and next reads the event batch at this position in the buffer of published batches.
    Live(BatchPosition),
}

impl<B> Default for SubjectState<B> {
    fn default() -> Self {
        Self { history: History::default(), snapshots: SnapshotCache::default(), subscribers: Subscribers::default() }
    }
}

impl Cursor {
    pub(crate) const START: Self = Self { index: 0, next: NextRead::Live(0) };

    /// Creates a cursor at the start of snapshot `number`. `after` is the index of the state that the subscriber has,
    /// or 0 if it has none. A subscriber that has a state is first told to discard it.
    fn at_snapshot(number: u32, after: u64) -> Self {
        let next = if after == 0 { NextRead::Snapshot { number, at: 0 } } else { NextRead::Notice(number) };
        Self { index: 0, next }
    }

    /// Number of the snapshot that the subscriber reads.
    fn snapshot(&self) -> Option<u32> {
        match self.next {
            NextRead::Notice(number) | NextRead::Snapshot { number, .. } => Some(number),
            NextRead::Live(_) => None,
        }
    }
}

impl<B> SubjectState<B> {
    /// Number of open subscriptions.
    pub(crate) fn open(&self) -> usize {
        self.subscribers.open()
    }

    /// Number of bytes that batches and snapshots hold.
    pub(crate) fn bytes(&self) -> u64 {
        self.history.bytes() + self.snapshots.bytes()
    }

    pub(crate) fn add_subscriber(&mut self) -> SlotKey {
        self.subscribers.add()
    }

    /// Removes a subscriber, and releases the snapshot that its read position `cursor` is in, if any. Returns the waker of the subscriber's
    /// task, if one is registered.
    ///
    /// The caller must unlock the mutex around `self` before it drops that waker, because that can drop a task that owns other
    /// subscriptions.
    pub(crate) fn remove_subscriber(&mut self, key: SlotKey, cursor: &Cursor) -> Option<Waker> {
        if let Some(number) = cursor.snapshot() {
            self.snapshots.leave(number);
        }
        let waker = self.subscribers.remove(key);
        self.forget_if_unused();
        waker
    }

    /// Closes a subscription if it is still open, and returns the waker of its task.
    pub(crate) fn end(&mut self, key: SlotKey, why: End) -> Option<Waker> {
        let waker = self.subscribers.end(key, why);
        self.forget_if_unused();
        waker
    }

    /// Closes all subscriptions.
    pub(crate) fn end_all(&mut self, why: End, wakes: &mut Wakes) {
        self.subscribers.end_all(why, wakes);
        self.forget_if_unused();
    }

    pub(crate) fn is_open(&self, key: SlotKey) -> bool {
        self.subscribers.why_ended(key).is_none()
    }

    /// Registers the waker for the next message, and returns the waker that it replaces. The caller must release the
    /// lock before it drops that one.
    pub(crate) fn wait(&mut self, key: SlotKey, waker: &Waker) -> Option<Waker> {
        self.subscribers.wait(key, waker)
    }

    /// Returns a cursor at the start of the newest snapshot, if new subscribers can still share it.
    pub(crate) fn join_snapshot(&mut self, after: u64, now: Instant, limits: &Limits) -> Option<Cursor> {
        let number = self.snapshots.join(now, &self.history, limits)?;
        Some(Cursor::at_snapshot(number, after))
    }

    /// Drops expired batches and snapshots.
    pub(crate) fn prune(&mut self, now: Instant, limits: &Limits) {
        self.history.age(now, limits);
        self.snapshots.forget_before(self.history.start());
        self.snapshots.prune(now, limits);
    }

    fn forget_if_unused(&mut self) {
        if self.open() == 0 {
            self.history = History::default();
            self.snapshots.clear();
        }
    }
}

impl<B: Batch> SubjectState<B> {
    /// Appends a batch, and returns true if the subject still has subscribers. A batch that is out of order closes all
    /// subscriptions, because they would miss it or see an index twice.
    pub(crate) fn push(&mut self, batch: Arc<B>, limits: &Limits, wakes: &mut Wakes) -> bool {
        if self.open() == 0 {
            return false;
        }
        match self.history.push(batch, limits) {
            Ok(()) => {
                self.snapshots.forget_before(self.history.start());
                self.subscribers.take_waiting(wakes);
            }
            Err(OutOfOrder) => self.end_all(End::Reset, wakes),
        }
        self.open() > 0
    }

    /// Returns the read position for a subscriber that resumes after the log index `after`. Returns `None` unless a buffered event batch or
    /// a recent snapshot has exactly that index.
    pub(crate) fn resume(&self, after: u64) -> Option<Cursor> {
        let known = self.history.has(after) || self.snapshots.is_resumable(after);
        known.then(|| Cursor { index: after, next: NextRead::Live(self.history.above(after)) })
    }

    /// Adds a snapshot, and returns the cursor for its first reader.
    pub(crate) fn add_snapshot(&mut self, snapshot: Snapshot<B>, after: u64, now: Instant, limits: &Limits) -> Cursor {
        let number = self.snapshots.add(snapshot, now, &self.history, limits);
        Cursor::at_snapshot(number, after)
    }

    /// Returns the next message of a subscription and moves its cursor; `None` if there is nothing new.
    pub(crate) fn next(&mut self, key: SlotKey, cursor: &mut Cursor) -> Result<Option<Message<B>>, End> {
        if let Some(why) = self.subscribers.why_ended(key) {
            return Err(why);
        }
        self.read(cursor).map_err(|Evicted| {
            // Discard the waker that `end` returns. There is no task to wake, because this subscriber is polling right now.
            drop(self.end(key, End::TooSlow));
            End::TooSlow
        })
    }

    fn read(&mut self, cursor: &mut Cursor) -> Result<Option<Message<B>>, Evicted> {
        match cursor.next {
            NextRead::Notice(number) => {
                cursor.next = NextRead::Snapshot { number, at: 0 };
                Ok(Some(Message::NewSnapshotToFollow))
            }
            NextRead::Snapshot { number, at } => {
                let snapshot = self.snapshots.get(number).ok_or(Evicted)?;
                if let Some(batch) = snapshot.batches.get(at as usize) {
                    cursor.next = NextRead::Snapshot { number, at: at + 1 };
                    return Ok(Some(Message::Batch(Arc::clone(batch))));
                }
                let index = snapshot.index;
                *cursor = Cursor { index, next: NextRead::Live(snapshot.then) };
                self.snapshots.leave(number);
                Ok(Some(Message::EndOfSnapshot { index }))
            }
            NextRead::Live(position) => self.read_live(position, cursor),
        }
    }

    fn read_live(&self, mut position: BatchPosition, cursor: &mut Cursor) -> Result<Option<Message<B>>, Evicted> {
        while let Some(batch) = self.history.get(position)? {
            position += 1;
            cursor.next = NextRead::Live(position);
            // A snapshot can be ahead of the published batches. Skip the batches that it already includes.
            if batch.index() > cursor.index {
                cursor.index = batch.index();
                return Ok(Some(Message::Batch(Arc::clone(batch))));
            }
        }
        Ok(None)
    }
}
