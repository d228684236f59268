//! A task that belongs to its handle.
use std::{
    panic::resume_unwind,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::task::JoinHandle;

/// Resolves to the output of a task, and resumes its panic. `None`: its runtime has shut down. Dropping this cancels the task, which is then
/// dropped by its runtime, so that a panic there harms nobody else.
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
