//! Makes a buffering stream, such as a TLS session, behave like a socket.
//!
//! The kernel sends what a socket has accepted, whatever its owner does next. A TLS session keeps the records that a
//! full socket has not taken, until it is polled again. So the owner's [`Handle`] shares the stream with a [`Flusher`]
//! in another task, which sends those records, and closes the stream in good order after the handle is dropped.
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

/// Time in which the peer has to take the last bytes of a dropped connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(60);

/// The tasks that can wait for a stream at the same time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Reader,
    Writer,
    Flusher,
}

/// A socket remembers one waker for writing, and over TLS all three roles write. So that waker wakes all who wait.
#[derive(Default)]
struct Waiters(Mutex<[Option<Waker>; 3]>);

impl Wake for Waiters {
    fn wake(self: Arc<Self>) {
        let waiting = std::mem::take(&mut *self.0.lock());
        waiting.into_iter().flatten().for_each(Waker::wake);
    }
}

struct State {
    /// `None` once the flusher has ended.
    io: Option<Box<dyn Io>>,
    waiters: Arc<Waiters>,
    /// Wakes the `waiters`.
    waker: Waker,
    /// The flusher, while it has nothing to send.
    idle_flusher: Option<Waker>,
    is_dropped: bool,
}

impl State {
    fn poll<T>(
        &mut self,
        role: Role,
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

    /// Sends what is buffered. If some of it remains, the flusher is woken when the socket has room.
    fn flush(&mut self, flusher: Waker) {
        // A failure also shows in the owner's next operation.
        if self.poll(Role::Flusher, &flusher, |io, cx| io.poll_flush(cx)).is_ready() {
            self.idle_flusher = Some(flusher);
        }
    }
}

/// Shares a stream between its owner and a flusher.
pub(super) fn split(io: impl Io + 'static, is_tls: bool) -> (Handle, Flusher) {
    let waiters = Arc::<Waiters>::default();
    let waker = Arc::clone(&waiters).into();
    let state =
        Arc::new(Mutex::new(State { io: Some(Box::new(io)), waiters, waker, idle_flusher: None, is_dropped: false }));
    (Handle(Arc::clone(&state)), Flusher { state, is_tls })
}

/// The owner's access to the stream.
pub(super) struct Handle(Arc<Mutex<State>>);

impl Handle {
    pub(super) fn poll<T>(
        &self,
        role: Role,
        cx: &Context<'_>,
        operation: impl FnOnce(Pin<&mut dyn Io>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let mut state = self.0.lock();
        let polled = state.poll(role, cx.waker(), operation);
        if let Some(flusher) = state.idle_flusher.take_if(|_| role == Role::Writer) {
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

/// Sends what the owner has written. Dropping it closes the stream at once, and fails the owner's operations.
pub(in crate::driver) struct Flusher {
    state: Arc<Mutex<State>>,
    is_tls: bool,
}

impl Flusher {
    /// Runs until the handle is dropped and the stream is closed.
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
            // Records that the owner never sees, such as session tickets, would turn the close into a reset.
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
