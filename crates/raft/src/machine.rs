//! The state that the log replicates.
use std::{any::Any, io, sync::Arc};

use crate::Entry;

/// Result of a command, for its proposer. Its type is the state machine's.
pub type Output = Box<dyn Any + Send>;

/// State that committed entries change. It is kept in memory, and built from a snapshot and the log at each start.
pub trait StateMachine: Send + Sync + 'static {
    /// Applies committed entries of every kind, in the log's order, and returns one output for each.
    ///
    /// # Errors
    /// An entry cannot be applied; the text names it. The server stops.
    fn apply(&self, entries: &[Entry]) -> Result<Vec<Output>, String>;

    /// Returns the state after the last applied entry. The next entry waits for this call.
    fn image(&self) -> Arc<dyn Image>;

    /// Reads the bytes of [`Image::write`] to their end, and leaves the state as it is. It may block.
    ///
    /// # Errors
    /// The bytes cannot be read, or are no image.
    fn read(&self, from: &mut dyn io::Read) -> io::Result<Arc<dyn Image>>;

    /// Replaces the state by an image of this machine, as the state after the entry with `index`.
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
