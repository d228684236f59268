//! Defines the traits of the application's state machine, to which Raft applies committed entries and of which it takes snapshots.
use std::{any::Any, io, sync::Arc};

use crate::Entry;

/// Result of a command, for its proposer. The state machine chooses the type, and the proposer downcasts to it.
pub type Output = Box<dyn Any + Send>;

/// State that committed entries change. It is kept in memory, and built from a snapshot and the log at each start.
pub trait StateMachine: Send + Sync + 'static {
    /// Applies committed entries of every kind, in the log's order, and returns one output for each.
    ///
    /// Entries that are not commands need an output too, for example `Box::new(())`. If this method panics or returns another number of
    /// outputs, the server stops with a [`failure`](crate::View::failure).
    ///
    /// # Errors
    /// An entry cannot be applied; the text names it. The server stops.
    fn apply(&self, entries: &[Entry]) -> Result<Vec<Output>, String>;

    /// Applies committed entries like [`apply`](Self::apply), but may skip building outputs that nobody reads.
    ///
    /// `awaited[i]` is true if a caller on this server waits for the output of `entries[i]`. The other outputs are dropped unread, so a
    /// placeholder such as `Box::new(())` is enough for each of them.
    ///
    /// # Errors
    /// As [`apply`](Self::apply).
    fn apply_awaited(&self, entries: &[Entry], awaited: &[bool]) -> Result<Vec<Output>, String> {
        let _ = awaited;
        self.apply(entries)
    }

    /// Runs a job that applies entries. Only one job runs at a time. Entries that are committed meanwhile wait in the
    /// log.
    ///
    /// By default the job runs at once, on the server's runtime. A machine whose entries can take long runs it on another
    /// thread, so that heartbeats, votes and commits do not wait for it.
    fn schedule(&self, job: Box<dyn FnOnce() + Send>) {
        job();
    }

    /// True if applying these entries usually costs less than waking another thread for them.
    ///
    /// On a [`RaftRuntime`](crate::RaftRuntime) they are then applied without [`schedule`](Self::schedule), unless the log already has
    /// later entries, or recent entries of this kind have turned out to be slow. A wrong guess delays heartbeats and votes by 25 ms at
    /// most.
    fn are_light(&self, entries: &[Entry]) -> bool {
        let _ = entries;
        false
    }

    /// Returns an immutable snapshot (an image) of the state after the last applied entry. No entry is applied during this call, so it
    /// should be cheap, such as a clone of an `Arc`.
    fn image(&self) -> Arc<dyn Image>;

    /// Parses what [`Image::write`] wrote, reading to the end. It must not change this machine's state, and it may
    /// block.
    ///
    /// # Errors
    /// The bytes cannot be read, or are not a valid image.
    fn read(&self, from: &mut dyn io::Read) -> io::Result<Arc<dyn Image>>;

    /// Replaces the state with `image`, which represents the log up to `index`.
    fn replace(&self, index: u64, image: Arc<dyn Image>);
}

/// State of a [`StateMachine`] at one moment. Later entries do not change it.
pub trait Image: Any + Send + Sync {
    /// Writes the content of a snapshot. It may block.
    ///
    /// # Errors
    /// The writer failed.
    fn write(&self, to: &mut dyn io::Write) -> io::Result<()>;
}
