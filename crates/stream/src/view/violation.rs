//! Messages that break the rules of a subscription.
use std::{error::Error, fmt};

/// A message that contradicts the earlier messages of its subscription. The subscriber's materialized view, its local copy of the state,
/// must be rebuilt from a new snapshot.
#[derive(Debug)]
#[non_exhaustive]
pub enum Violation {
    /// A batch has the same index as the view's state.
    Duplicate {
        /// The Raft index of the batch of events that arrived twice.
        index: u64,
    },
    /// A batch of events has a lower Raft index than the subscriber has already applied.
    Backwards {
        /// Index of the batch.
        index: u64,
        /// The Raft index up to which the subscriber had already applied events.
        after: u64,
    },
    /// An event's index differs from its batch's index.
    MixedIndexes {
        /// Index of the batch.
        batch: u64,
        /// Index of the event.
        event: u64,
    },
    /// The subscriber cannot apply an event, because it is not of the subscribed topic or its content is unusable.
    Event {
        /// Index of the event.
        index: u64,
        /// The reason.
        error: Box<dyn Error + Send + Sync>,
    },
    /// An end-of-snapshot message arrived although no snapshot was in progress.
    EndWithoutSnapshot {
        /// The index in the end-of-snapshot message.
        index: u64,
    },
    /// The announcement of a snapshot within a snapshot.
    SnapshotInSnapshot,
    /// The end of a snapshot with a lower index than one of its batches.
    SnapshotBehindBatch {
        /// The index in the end-of-snapshot message.
        index: u64,
        /// The Raft index of a batch of events in the snapshot, which is higher than the snapshot's own index.
        batch: u64,
    },
    /// A snapshot is larger than the view's limit.
    EndlessSnapshot {
        /// The limit.
        bytes_max: usize,
    },
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Duplicate { index } => write!(f, "the events of index {index} came twice"),
            Self::Backwards { index, after } => write!(f, "the events of index {index} came after those of {after}"),
            Self::MixedIndexes { batch, event } => write!(f, "a batch of index {batch} has an event of index {event}"),
            // The cause is left out of this message, because `Error::source` returns it.
            Self::Event { index, .. } => write!(f, "an event of index {index} cannot be applied"),
            Self::EndWithoutSnapshot { index } => write!(f, "a snapshot ended at index {index} that had not begun"),
            Self::SnapshotInSnapshot => write!(f, "a snapshot was announced before the end of the last one"),
            Self::SnapshotBehindBatch { index, batch } => {
                write!(f, "a snapshot of index {index} has events of index {batch}")
            }
            Self::EndlessSnapshot { bytes_max } => write!(f, "a snapshot did not end within {bytes_max} bytes"),
        }
    }
}

impl Error for Violation {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Event { error, .. } => Some(&**error),
            _ => None,
        }
    }
}
