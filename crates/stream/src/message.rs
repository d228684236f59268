use std::{error::Error, fmt, sync::Arc};

/// Batch of events of one log index. It is immutable, and all subscribers share it.
pub trait Batch {
    /// Index of the log entry that made the events: 2 or more, and higher than the index of the subject's previous batch.
    fn index(&self) -> u64;

    /// Number of bytes that it holds.
    fn weight(&self) -> usize;
}

/// State of a subject at one index, as batches that a new subscriber reads first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot<B> {
    /// Index of the state. Subscribers receive all batches above it, also those that the state covers already. Zero, the index of
    /// a state that was never written to, is announced as 1.
    pub index: u64,
    /// The state. The indexes of these batches are not looked at.
    pub batches: Vec<B>,
}

/// Message to a subscriber.
#[derive(Debug, PartialEq, Eq)]
pub enum Message<B> {
    /// The index that the subscriber had is unknown: it discards what it has, and a snapshot follows.
    NewSnapshotToFollow,
    /// Part of a snapshot before [`EndOfSnapshot`](Self::EndOfSnapshot), a change after it.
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
    /// The state was replaced, or its history is broken. The subscriber can start over.
    Reset,
    /// The permissions of the subscriber changed. It can start over, if it still may.
    RightsChanged,
    /// The subscriber was further behind than [`Limits`](crate::Limits) allow. It can start over.
    TooSlow,
    /// The publisher stops. The subscriber can turn to another one.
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
