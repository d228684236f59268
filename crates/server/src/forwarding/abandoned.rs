//! Lets a forwarded write finish after its client has disconnected, unless it could overwrite that client's next write.
use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use proconsul_backend::could_overwrite;
use proconsul_types::MethodRow;
use tokio::{runtime::Handle, sync::Semaphore};

/// Bytes that the writes without a client may hold together. Beyond that, a write is cancelled with its client.
pub(super) const ABANDONED_BYTES_MAX: usize = 16 << 20;

/// Bytes that each such write counts beside its request.
pub(super) const TASK_BYTES: usize = 4096;

/// The room for writes whose clients have gone. Each ends with its hold time or its timeout.
#[derive(Clone)]
pub(crate) struct AbandonedWrites(Arc<Semaphore>);

impl Default for AbandonedWrites {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(ABANDONED_BYTES_MAX)))
    }
}

/// A write that is being forwarded. If it is dropped before its end, it may go on in a task of its own.
pub(super) struct ForwardedWrite<T: Send + 'static> {
    pub(super) running: Option<BoxFuture<'static, T>>,
    pub(super) method: &'static MethodRow,
    pub(super) body: Bytes,
    pub(super) abandoned: AbandonedWrites,
}

impl<T: Send + 'static> Future for ForwardedWrite<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let result = ready!(self.running.as_mut().map_or(Poll::Pending, |running| running.poll_unpin(cx)));
        self.running = None;
        Poll::Ready(result)
    }
}

impl<T: Send + 'static> Drop for ForwardedWrite<T> {
    fn drop(&mut self) {
        let Some(running) = self.running.take() else { return };
        if std::thread::panicking() || could_overwrite(self.method, &self.body) {
            return;
        }
        let bytes = u32::try_from(self.body.len() + TASK_BYTES).unwrap_or(u32::MAX);
        let room = Arc::clone(&self.abandoned.0).try_acquire_many_owned(bytes);
        tracing::debug!(method = self.method.name, goes_on = room.is_ok(), "the client of a forwarded write has gone");
        if let (Ok(room), Ok(runtime)) = (room, Handle::try_current()) {
            runtime.spawn(running.map(|_| drop(room)));
        }
    }
}
