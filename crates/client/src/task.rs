//! Tasks that are aborted when their handle is dropped.
use tokio::task::JoinHandle;

/// A handle that aborts its task when it is dropped.
pub(crate) struct Task(pub(crate) JoinHandle<()>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}
