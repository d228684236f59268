//! The messages that a subscriber receives, and the reasons why a subscription is closed.
use std::{error::Error, fmt, sync::Arc};

/// The events that one log entry caused for one subject (a topic that can be subscribed to). A batch is immutable, and all subscribers
/// share it.
pub trait Batch {
    /// Index of the log entry that caused the events. It must be higher than the index of the previous batch for the same topic, and at
    /// least 2, because the snapshot of an empty state has index 1.
    fn index(&self) -> u64;

    /// Size of the batch in bytes, which counts towards [`Limits::bytes`](crate::Limits::bytes).
    fn weight(&self) -> usize;
}

/// The complete state of a subject (topic) at one log index, expressed as batches of events that rebuild it. A new subscriber reads these
/// before any live changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot<B> {
    /// The log index at which the snapshot was taken.
    ///
    /// After the snapshot, subscribers receive every batch with a higher index, even if the snapshot already includes its changes. A state
    /// that was never written to has index 0, which subscribers receive as 1.
    pub index: u64,
    /// The events that rebuild the snapshot's state. The publisher ignores the log indexes of these batches, and uses the snapshot's
    /// `index`.
    pub batches: Vec<B>,
}

/// Message to a subscriber.
#[derive(Debug, PartialEq, Eq)]
pub enum Message<B> {
    /// The publisher cannot resume from the subscriber's index. The subscriber must discard its state, and a snapshot
    /// follows.
    NewSnapshotToFollow,
    /// Before [`EndOfSnapshot`](Self::EndOfSnapshot), a part of the snapshot. After it, a change.
    Batch(Arc<B>),
    /// The snapshot is complete.
    EndOfSnapshot {
        /// Index of the state that the subscriber has now.
        index: u64,
    },
}

impl<B> Clone for Message<B> {
    fn clone(&self) -> Self {
        match self {
            Self::NewSnapshotToFollow => Self::NewSnapshotToFollow,
            Self::Batch(batch) => Self::Batch(Arc::clone(batch)),
            Self::EndOfSnapshot { index } => Self::EndOfSnapshot { index: *index },
        }
    }
}

/// Reason why a subscription ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum End {
    /// The state was replaced, or a batch was published out of order. The subscriber can subscribe again.
    Reset,
    /// The permissions of the subscriber changed. It can subscribe again if its new permissions allow that.
    RightsChanged,
    /// The subscriber fell further behind than [`Limits`](crate::Limits) allow. It can subscribe again.
    TooSlow,
    /// The publisher is shutting down. The subscriber can connect to another one.
    Stopped,
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Reset => "the state was replaced",
            Self::RightsChanged => "the subscriber's permissions changed",
            Self::TooSlow => "the subscriber was too far behind",
            Self::Stopped => "the publisher stops",
        })
    }
}

impl Error for End {}
