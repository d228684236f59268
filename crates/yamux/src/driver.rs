//! Tokio driver: one task owns the connection, and streams are handles to the session that it drives.
//!
//! Reading does not depend on writing: the task keeps reading while the socket is not writable. It stops reading only
//! when [`OUTPUT_BYTES_MAX`] bytes of output are queued.

mod batch;
pub(crate) mod control;
mod read_buffer;
pub(crate) mod request;
mod rest;
mod shared;
pub(crate) mod stream;

use crate::error::SessionError;
use crate::frame::HEADER_BYTES;
use crate::session::{NextRead, earliest};
use crate::stall::Stall;
use crate::{
    config::{Code, Config, Side},
    session::writes::WritesExt as _,
};
use batch::Batch;
use bytes::BufMut;
pub use control::{Control, Incoming, PingError};
use proconsul_flow::Gather;
pub use read_buffer::ReadBuffer;
use rest::{IoOrder, Rest};
pub use shared::ReplyBuffer;
use shared::{Inner, Shared, Status};
use std::cell::Cell;
use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Instant;
pub use stream::Stream;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

/// Amount of unwritten output at which writes to streams start to wait.
///
/// Streams share this space round robin. In each write to the connection, one stream gets as many bytes as the connection accepts in a
/// short time, which is 16 KiB on a slow link. A net/rpc client's queued requests do not count towards this limit. Each write may add this
/// many bytes again for the first frames of new requests, and once more for the later frames of unfinished requests.
pub const OUTPUT_WRITERS_MAX: usize = 256 * 1024;
/// Amount of unwritten output at which the driver stops reading from the connection. The space above the streams' data
/// is for pongs, resets of refused streams, and window updates.
pub const OUTPUT_BYTES_MAX: usize = 1024 * 1024;

/// Bytes that the connection's task reads or writes before it yields to other tasks.
///
/// This is well above a stream's initial window of 256 KiB, because each yield makes tokio wake a second worker thread.
const BYTES_PER_POLL: usize = 1024 * 1024;
/// The number of socket reads after which the connection's task yields to other tasks, however small the reads are.
const READS_PER_POLL: usize = 16;
/// After a socket read that wakes several streams' readers, the connection's task lets them run first, so that their next writes share a
/// system call.
///
/// It does so only if the read averages at most this many bytes for each reader. See [`Driver::receive`].
const GATHERED_BYTES_MAX: usize = 16 * 1024;

thread_local! {
    /// The read buffer belongs to the thread, so an idle connection owns none.
    static READ_BUFFER: Cell<Option<ReadBuffer>> = const { Cell::new(None) };
    /// A reusable list of the tasks to wake after a read.
    static READERS: Cell<Vec<Waker>> = const { Cell::new(Vec::new()) };
}

/// The error with which a connection has failed. An orderly close by either side is no error.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectionError {
    /// The session ended with an error.
    #[error("the yamux session ended")]
    Session(#[from] SessionError),
    /// The underlying byte stream failed.
    #[error("the connection below yamux failed")]
    Io(#[from] io::Error),
}

/// A yamux connection over a byte stream. It has no other methods: [`new`](Self::new) returns its parts.
#[derive(Debug)]
pub struct Connection;

impl Connection {
    /// Starts yamux on `io`. Spawn or poll the [`Driver`]: without it, nothing is read or written. The caller should set
    /// `TCP_NODELAY` on a TCP connection.
    #[expect(clippy::new_ret_no_self, reason = "a connection is its parts")]
    pub fn new<IO>(io: IO, side: Side, config: impl Into<Arc<Config>>) -> (Control, Incoming, Driver<IO>)
    where
        IO: AsyncRead + AsyncWrite + Unpin,
    {
        let shared = Shared::new(side, config.into(), io.is_write_vectored(), now());
        let driver = Driver {
            io,
            shared: shared.clone(),
            writing: Batch::default(),
            is_blocked: false,
            needs_flush: false,
            stall: Stall::default(),
            sleep: None,
            ending: None,
            rest: Rest::of_current_runtime(),
            gather: Gather::default(),
        };
        (Control::new(shared.clone()), Incoming::new(shared), driver)
    }
}

/// The connection's task. It ends when the peer closes the connection, after [`Control::close`], or with an error; until
/// then it is pending. Dropping it ends the session: every stream fails.
#[derive(Debug)]
#[must_use = "nothing moves unless the driver is polled"]
pub struct Driver<IO> {
    io: IO,
    shared: Shared,
    writing: Batch,
    /// The connection has accepted only a part of the last batch of output. The rest is kept in the state that is
    /// shared with the streams, so that cancelled requests can still be removed from it.
    is_blocked: bool,
    /// The connection may still buffer bytes that it has accepted, as a TLS session does until a flush completes.
    needs_flush: bool,
    stall: Stall,
    sleep: Option<(Instant, Pin<Box<Sleep>>)>,
    ending: Option<Ending>,
    rest: Rest,
    gather: Gather,
}

/// State after the session's end: the rest of the output is written, then the connection is closed.
#[derive(Debug)]
struct Ending {
    error: Option<ConnectionError>,
    /// Time at which writing and closing are abandoned.
    deadline: Instant,
    /// The output is written, and the sending half is closed.
    is_shut_down: bool,
    /// A lingering close: input is read and discarded until the peer closes. If the socket were closed earlier, TCP
    /// would respond to further input with RST, and the peer would lose the output that it has not read yet.
    lingers: bool,
}

/// Returns the time of tokio's clock, which tests can move.
pub(crate) fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

impl<IO: AsyncRead + AsyncWrite + Unpin> Future for Driver<IO> {
    type Output = Result<(), ConnectionError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        let status = this.shared.lock().begin_poll(cx.waker());
        if this.ending.is_none()
            && let Err(end) = this.run(cx, status)
        {
            this.begin_end(end);
        }
        match &this.ending {
            None => Poll::Pending,
            Some(_) => this.poll_end(cx),
        }
    }
}

/// Reason why the session ended; `None` for a close without error.
type End = Option<ConnectionError>;

impl<IO: AsyncRead + AsyncWrite + Unpin> Driver<IO> {
    /// Reads, writes and handles timeouts until the connection blocks. `Err` ends the session.
    fn run(&mut self, cx: &mut Context<'_>, mut status: Status) -> Result<(), End> {
        let order = self.rest.order(status.begins_exchange, &self.shared);
        if order == IoOrder::Wait {
            return Ok(());
        }
        // During a burst of calls, yield once so that the other callers can add their requests to this write.
        if order == IoOrder::Usual && status.begins_exchange && self.gather.yields() {
            cx.waker().wake_by_ref();
            return Ok(());
        }
        let mut total = 0;
        for reads in 1..=READS_PER_POLL {
            let mut space = READ_BUFFER.take().unwrap_or_default();
            let read = self.poll_input(cx, &mut space, &mut status);
            READ_BUFFER.set(Some(space));
            let read = read?;
            if let Poll::Ready(count) = read {
                total += count;
                self.gather.on_input();
            }
            let reads_on = read.is_ready() && total <= BYTES_PER_POLL && reads < READS_PER_POLL;
            let has_output =
                status.waiting > 0 || status.has_writers || status.can_frame || self.is_blocked || self.needs_flush;
            // With `ReadFirst`, all input is read before anything is written, because it may show that the peer has
            // closed the connection.
            if has_output && !(reads_on && order == IoOrder::ReadFirst) {
                let frames_requests = status.can_frame;
                status = self.poll_output(cx).map_err(|error| Some(error.into()))?;
                total += if frames_requests { status.request_bytes } else { 0 };
            }
            if status.is_closing {
                return Err(None);
            }
            if read.is_pending() && !status.can_frame {
                return self.poll_timers(cx, status);
            }
            if total > BYTES_PER_POLL {
                break;
            }
        }
        cx.waker().wake_by_ref();
        self.poll_timers(cx, status)
    }

    /// Reads once, and returns the number of bytes. `Ready` means that there may be more to read. Returns `Pending`
    /// without reading while the output is full.
    fn poll_input(&mut self, cx: &mut Context<'_>, space: &mut [u8], status: &mut Status) -> Result<Poll<usize>, End> {
        let room = OUTPUT_BYTES_MAX.saturating_sub(status.waiting);
        if room == 0 {
            // Reading resumes when [`Self::poll_output`] makes room.
            return Ok(Poll::Pending);
        }
        // Read no more bytes than the output has free space for. If the input were all pings, it would queue as many bytes of pongs.
        let wanted = if status.next_read == Some(NextRead::Header) { HEADER_BYTES } else { ReadBuffer::BYTES };
        let polled = match self.poll_read_in_place(cx, status.next_read, space) {
            Some(polled) => polled,
            None => {
                let mut buffer = ReadBuf::new(&mut space[..room.min(wanted)]);
                let polled = Pin::new(&mut self.io).poll_read(cx, &mut buffer);
                polled.map_ok(|()| (buffer.filled().len(), buffer.filled().len()))
            }
        };
        match polled {
            Poll::Pending => Ok(Poll::Pending),
            Poll::Ready(Err(error)) => Err(Some(error.into())),
            Poll::Ready(Ok((0, _))) => Err(self.at_end_of_input()),
            Poll::Ready(Ok((read, in_space))) => {
                *status = self.receive(&space[..in_space], cx).map_err(|error| Some(error.into()))?;
                Ok(Poll::Ready(read))
            }
        }
    }

    /// Reads the payload of a large frame from the socket directly into the buffer in which its stream collects an RPC reply.
    ///
    /// Returns `None` if there is no such buffer. Otherwise returns the number of bytes read, and how many of them were moved to the
    /// general read buffer, `space`, and still need parsing.
    #[inline]
    fn poll_read_in_place(
        &mut self,
        cx: &mut Context<'_>,
        next_read: Option<NextRead>,
        space: &mut [u8],
    ) -> Option<Poll<io::Result<(usize, usize)>>> {
        let NextRead::Payload(key, wanted) = next_read? else { return None };
        let mut reply = self.shared.lock().take_reply(key, wanted)?;
        let polled = pin!(self.io.read_buf(&mut (&mut reply).limit(wanted))).poll(cx);
        let read = if let Poll::Ready(Ok(read)) = polled { read } else { 0 };
        let in_space = self.shared.lock().return_reply(key, reply, read, space);
        Some(polled.map_ok(|read| (read, in_space)))
    }

    /// Passes input to the streams, and wakes their readers.
    ///
    /// A reader usually writes next, which wakes the driver. tokio's LIFO slot runs the most recently woken task first,
    /// so each of those writes would get a system call of its own. When the driver wakes several readers, it therefore
    /// queues itself behind them, and then sends all their writes at once.
    fn receive(&mut self, input: &[u8], cx: &Context<'_>) -> Result<Status, SessionError> {
        let mut readers = READERS.take();
        let mut inner = self.shared.lock();
        let received = inner.receive(input, now(), &mut readers).map(|()| inner.status());
        drop(inner);
        if readers.len() > 1 && input.len() <= readers.len() * GATHERED_BYTES_MAX {
            cx.waker().wake_by_ref();
        }
        readers.drain(..).for_each(Waker::wake);
        READERS.set(readers);
        received
    }

    fn at_end_of_input(&self) -> End {
        let is_clean = self.shared.lock().session.is_between_frames();
        (!is_clean).then(|| io::Error::from(io::ErrorKind::UnexpectedEof).into())
    }

    /// Writes as much of the pending output as the connection accepts.
    fn poll_output(&mut self, cx: &mut Context<'_>) -> io::Result<Status> {
        let (was_blocked, mut total) = (std::mem::take(&mut self.is_blocked), 0);
        if was_blocked {
            // If the write fails, the batch is not put back. It is unknown how much of it was sent, so no request may
            // be withdrawn from it as unsent.
            self.writing = std::mem::take(&mut self.shared.lock().blocked_batch);
            total = self.writing.write(&mut self.io, cx)?;
        }
        if self.writing.is_empty() {
            self.shared.lock().take_output(&mut self.writing);
            total += self.writing.write(&mut self.io, cx)?;
        }
        if total > 0 || self.needs_flush {
            self.needs_flush = Pin::new(&mut self.io).poll_flush(cx)?.is_pending();
        }
        let mut inner = self.shared.lock();
        inner.writing = self.writing.len();
        if inner.writing > 0 {
            self.is_blocked = true;
            inner.blocked_batch = std::mem::take(&mut self.writing);
        }
        if was_blocked || inner.writing > 0 {
            self.stall.after_write(total, inner.writing, now());
        }
        // Streams may have added frames during the write. Those count as unwritten only if the connection is full.
        let unwritten = if inner.writing > 0 { inner.output_waiting() } else { 0 };
        inner.session.after_write(total, unwritten, now);
        inner.wake_writers();
        inner.wake_openers();
        let status = inner.status();
        if status.waiting + total >= OUTPUT_BYTES_MAX && status.waiting < OUTPUT_BYTES_MAX {
            cx.waker().wake_by_ref(); // reading was paused
        }
        Ok(status)
    }

    fn poll_timers(&mut self, cx: &mut Context<'_>, mut status: Status) -> Result<(), End> {
        loop {
            let stalled = self.stall_deadline();
            let Some(deadline) = earliest(status.timeout, stalled) else {
                self.sleep = None;
                return Ok(());
            };
            if self.poll_sleep(cx, deadline).is_pending() {
                return Ok(());
            }
            let now = now();
            if stalled.is_some_and(|at| at <= now) {
                return Err(Some(SessionError::WriteTimeout.into()));
            }
            self.shared.lock().handle_timeout(now).map_err(|error| Some(error.into()))?;
            status = self.poll_output(cx).map_err(|error| Some(error.into()))?;
            if status.can_frame {
                cx.waker().wake_by_ref();
            }
        }
    }

    /// Returns the time at which the session ends unless the connection takes more bytes.
    fn stall_deadline(&self) -> Option<Instant> {
        if !self.is_blocked {
            return None;
        }
        let session = &self.shared.lock().session;
        self.stall.deadline(session.stall_limit(session.config().write_timeout).unwrap_or(session.patience()))
    }

    fn poll_sleep(&mut self, cx: &mut Context<'_>, deadline: Instant) -> Poll<()> {
        let at = tokio::time::Instant::from_std(deadline);
        let (set, sleep) = self.sleep.get_or_insert_with(|| (deadline, Box::pin(tokio::time::sleep_until(at))));
        if *set != deadline {
            *set = deadline;
            sleep.as_mut().reset(at);
        }
        ready!(sleep.as_mut().poll(cx));
        // A tokio timer fires only once, so the next deadline needs a new timer.
        self.sleep = None;
        Poll::Ready(())
    }

    fn begin_end(&mut self, error: End) {
        let mut inner = self.shared.lock();
        if error.is_none() && inner.is_closing() && !inner.session.is_local_gone() {
            inner.session.go_away(Code::Normal);
        }
        let lingers = error.is_none() && inner.closes_lingering();
        inner.end();
        let deadline = now() + inner.session.config().write_timeout;
        self.ending = Some(Ending { error, deadline, is_shut_down: false, lingers });
    }

    /// Writes the rest of the output, then closes the connection. Gives up at the deadline or on an error.
    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ConnectionError>> {
        let deadline = self.ending.as_ref().map_or_else(now, |ending| ending.deadline);
        if !self.is_broken() && self.poll_sleep(cx, deadline).is_pending() {
            // Reading comes first, because a peer may not read while its own write is blocked.
            let closed_by_peer = self.poll_discard(cx);
            let is_closed = self.poll_shut_down(cx).is_ready() && closed_by_peer.is_ready();
            if !is_closed && !self.has_peer_left() {
                return Poll::Pending;
            }
        }
        self.shared.lock().finish_end();
        let error = self.ending.take().and_then(|ending| ending.error);
        self.ending = Some(Ending { error: None, deadline, is_shut_down: true, lingers: false });
        Poll::Ready(error.map_or(Ok(()), Err))
    }

    /// Writes the rest of the output, and closes the sending half. Also ready after an error.
    fn poll_shut_down(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.ending.as_ref().is_some_and(|ending| ending.is_shut_down) {
            return Poll::Ready(());
        }
        let is_written = self.poll_output(cx).is_err() || self.shared.lock().output_waiting() == 0;
        if !is_written || Pin::new(&mut self.io).poll_shutdown(cx).is_pending() {
            return Poll::Pending;
        }
        if let Some(ending) = &mut self.ending {
            ending.is_shut_down = true;
        }
        Poll::Ready(())
    }

    /// Reads and discards input during a lingering close. Ready when the peer has closed, or the connection has failed.
    fn poll_discard(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(ending) = self.ending.as_mut().filter(|ending| ending.lingers) else { return Poll::Ready(()) };
        let mut space = [0; 4096];
        for _ in 0..READS_PER_POLL {
            let mut buffer = ReadBuf::new(&mut space);
            if ready!(Pin::new(&mut self.io).poll_read(cx, &mut buffer)).is_err() || buffer.filled().is_empty() {
                ending.lingers = false;
                return Poll::Ready(());
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Returns true if the peer has sent its last frame, and so may never read the rest of the output.
    fn has_peer_left(&self) -> bool {
        let error = self.ending.as_ref().and_then(|ending| ending.error.as_ref());
        matches!(error, Some(ConnectionError::Session(SessionError::GoAway(_))))
            || self.shared.lock().session.is_remote_drained()
    }

    /// Returns true if writing to the connection has failed or stalled, so that it is dropped without a final write.
    fn is_broken(&self) -> bool {
        let error = self.ending.as_ref().and_then(|ending| ending.error.as_ref());
        match error {
            Some(ConnectionError::Io(_) | ConnectionError::Session(SessionError::WriteTimeout)) => true,
            Some(ConnectionError::Session(SessionError::KeepaliveTimeout)) => self.is_blocked,
            _ => false,
        }
    }
}

impl<IO> Drop for Driver<IO> {
    fn drop(&mut self) {
        let mut inner: std::sync::MutexGuard<'_, Inner> = self.shared.lock();
        inner.end();
        inner.finish_end();
    }
}
