//! A latch: a one-time event, such as a shutdown, that any number of tasks can wait for.
use std::sync::Arc;

use tokio::sync::Semaphore;

/// An event that happens once. Waiters wake in the order in which they came, which keeps simulations repeatable.
#[derive(Clone, Debug)]
pub(crate) struct Latch(Arc<Semaphore>);

impl Default for Latch {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(0)))
    }
}

impl Latch {
    pub(crate) fn set(&self) {
        self.0.close();
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.is_closed()
    }

    pub(crate) async fn wait(&self) {
        let _ = self.0.acquire().await;
    }

    /// Runs `work` until it completes or the latch is set. Returns `None` if the latch was set first.
    pub(crate) async fn until<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.wait() => None,
            done = work => Some(done),
        }
    }
}
