//! Life of a process. Its disk and connections fail from the instant of its end, while its tasks still wind down.
use std::sync::Arc;

use tokio::sync::Semaphore;

#[derive(Clone)]
pub(crate) struct Life(Arc<Semaphore>);

impl Default for Life {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(0)))
    }
}

impl Life {
    pub(crate) fn end(&self) {
        self.0.close();
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.0.is_closed()
    }

    /// Runs a future until the process ends. A result that comes after the end is seen by nobody.
    pub(crate) async fn during<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            _ = self.0.acquire() => None,
            result = future => (!self.has_ended()).then_some(result),
        }
    }
}
