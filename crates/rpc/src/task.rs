//! A task that is aborted when its handle is dropped.
use std::{
    panic::resume_unwind,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::task::JoinHandle;

/// A `JoinHandle` that aborts its task when it is dropped.
///
/// Awaiting it returns the task's output, or `None` if the runtime has shut down. If the task has panicked, the panic is resumed. An
/// aborted task is dropped by the runtime, so a panic in the task's destructors does not affect the owner of this handle.
pub(crate) struct OwnedTask<T>(pub(crate) JoinHandle<T>);

impl<T> Future for OwnedTask<T> {
    type Output = Option<T>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        let joined = ready!(Pin::new(&mut self.0).poll(cx));
        Poll::Ready(joined.map_err(|error| error.try_into_panic().map(resume_unwind)).ok())
    }
}

impl<T> Drop for OwnedTask<T> {
    #[inline]
    fn drop(&mut self) {
        if !self.0.is_finished() {
            self.0.abort();
        }
    }
}
