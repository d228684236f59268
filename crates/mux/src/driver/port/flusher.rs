//! Makes a buffering stream, such as a TLS session, behave like a socket.
//!
//! Once a socket has accepted a write, the kernel sends the data without further help. A TLS session is different: if the socket is
//! full, the session buffers its records until it is polled again. So the application's [`Handle`] shares the stream with a [`Flusher`]
//! in another task. The flusher sends the buffered records, and closes the stream gracefully after the handle is dropped.
use std::{
    future::poll_fn,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{io::AsyncWriteExt, time::timeout};

use crate::{
    Reason,
    driver::{lingering_close, transport::Io},
};

/// How long a background task tries to send a connection's buffered bytes after the application has dropped the connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(60);

/// The tasks that can wait for a stream at the same time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TaskRole {
    Reader,
    Writer,
    Flusher,
}

/// The wakers of the reader, the writer and the flusher, combined into one waker that wakes all of them.
///
/// A socket stores only one waker for writability, but over TLS all three tasks may need to write.
#[derive(Default)]
struct Waiters(Mutex<[Option<Waker>; 3]>);

impl Wake for Waiters {
    fn wake(self: Arc<Self>) {
        let waiting = std::mem::take(&mut *self.0.lock());
        waiting.into_iter().flatten().for_each(Waker::wake);
    }
}

struct State {
    /// The shared stream. It is `None` once the background task that flushes it has ended.
    io: Option<Box<dyn Io>>,
    waiters: Arc<Waiters>,
    /// Wakes the `waiters`.
    waker: Waker,
    /// The waker of the background task that flushes buffered TLS records. It is stored here while that task has nothing to send.
    idle_flusher: Option<Waker>,
    is_dropped: bool,
}

impl State {
    fn poll<T>(
        &mut self,
        role: TaskRole,
        task: &Waker,
        operation: impl FnOnce(Pin<&mut dyn Io>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let closed = || io::Error::new(io::ErrorKind::ConnectionAborted, "the port has closed this connection");
        let io = self.io.as_deref_mut().ok_or_else(closed)?;
        self.waiters.0.lock()[role as usize] = Some(task.clone());
        let polled = operation(Pin::new(io), &mut Context::from_waker(&self.waker));
        if polled.is_ready() {
            self.waiters.0.lock()[role as usize] = None;
        }
        polled
    }

    /// Sends the buffered records. If some remain, the flusher is woken when the socket becomes writable.
    fn flush(&mut self, flusher: Waker) {
        // A flush error can be ignored here, because the application's next read or write also fails.
        if self.poll(TaskRole::Flusher, &flusher, |io, cx| io.poll_flush(cx)).is_ready() {
            self.idle_flusher = Some(flusher);
        }
    }
}

/// Splits a stream into a handle, through which the application reads and writes, and a flusher, which must run in another task.
pub(super) fn split(io: impl Io + 'static, is_tls: bool) -> (Handle, Flusher) {
    let waiters = Arc::<Waiters>::default();
    let waker = Arc::clone(&waiters).into();
    let state =
        Arc::new(Mutex::new(State { io: Some(Box::new(io)), waiters, waker, idle_flusher: None, is_dropped: false }));
    (Handle(Arc::clone(&state)), Flusher { state, is_tls })
}

/// The handle through which the application reads and writes the shared stream.
pub(super) struct Handle(Arc<Mutex<State>>);

impl Handle {
    pub(super) fn poll<T>(
        &self,
        role: TaskRole,
        cx: &Context<'_>,
        operation: impl FnOnce(Pin<&mut dyn Io>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let mut state = self.0.lock();
        let polled = state.poll(role, cx.waker(), operation);
        if let Some(flusher) = state.idle_flusher.take_if(|_| role == TaskRole::Writer) {
            state.flush(flusher);
        }
        polled
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.is_dropped = true;
        let flusher = state.idle_flusher.take().unwrap_or_else(|| state.waker.clone());
        drop(state);
        flusher.wake();
    }
}

/// Sends the application's buffered writes in the background. Dropping the flusher closes the stream immediately, after which the
/// application's reads and writes fail.
pub(in crate::driver) struct Flusher {
    state: Arc<Mutex<State>>,
    is_tls: bool,
}

impl Flusher {
    /// Flushes the stream's buffered writes until the application drops its [`Handle`] to the stream, and then closes the stream
    /// gracefully.
    pub(in crate::driver) async fn run(self) -> Reason {
        let dropped = poll_fn(|cx| {
            let mut state = self.state.lock();
            if state.is_dropped {
                return Poll::Ready(state.io.take());
            }
            state.flush(cx.waker().clone());
            Poll::Pending
        });
        let Some(mut io) = dropped.await else { return Reason::Stopped };
        match timeout(CLOSE_TIMEOUT, io.shutdown()).await {
            // The socket may hold unread TLS records that the application never sees, such as session tickets. Drain them, because
            // closing a socket with unread data sends a TCP reset.
            Ok(Ok(())) if self.is_tls => Box::pin(lingering_close::close(io, &[])).await,
            Ok(_) => {}
            Err(_) => return Reason::SlowReader,
        }
        Reason::PeerClosed
    }
}

impl Drop for Flusher {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        let (_io, waker) = (state.io.take(), state.waker.clone());
        drop(state);
        waker.wake();
    }
}
