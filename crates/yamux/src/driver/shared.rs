//! State shared by the driver, the control and the streams of one connection.

mod driving; // operations of the driver: input, timeouts, end
mod exchanges; // requests that are withdrawn, cancelled, or known to be unread
mod loans; // large writes, which are not copied
mod replies; // large replies, which are received whole
mod streams; // operations of a stream's handle: read, write, close
mod wakers; // tasks that wait for the same event

use super::batch::Parts;
use crate::deadlines::Deadlines;
use crate::error::OpenError;
use crate::session::{NextRead, PingId, Session, StreamKey};
use crate::{
    config::{Config, Side},
    session::additions::AdditionsExt as _,
};
use bytes::BytesMut;
pub use replies::ReplyBuffer;
use slab::Slab;
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Size from which a write is large: it waits for its turn at a full output, and its lent bytes are not copied.
const LARGE_WRITE_BYTES: usize = 16 * 1024;

/// Index of a [`Cell`]. The session stores it for each stream; `None` once the stream's handle is gone.
pub(super) type CellId = usize;

#[derive(Clone, Debug)]
pub(super) struct Shared(Arc<Mutex<Inner>>);

impl Shared {
    pub(super) fn new(side: Side, config: Arc<Config>, is_vectored: bool, now: Instant) -> Self {
        Self(Arc::new(Mutex::new(Inner {
            session: Session::new(side, config, now),
            cells: Slab::new(),
            accept_queue: VecDeque::new(),
            accepting: Accepting::default(),
            driver: None,
            is_driver_woken: false,
            openers: wakers::WakerSet::default(),
            output_waiters: Vec::new(),
            continued_writers: VecDeque::new(),
            pongs: Vec::new(),
            end_waiters: Vec::new(),
            parts: Parts::default(),
            is_vectored,
            last_output_bytes: 0,
            writing: 0,
            continued_bytes: 0,
            exchanges: exchanges::Exchanges::default(),
            blocked: Deadlines::default(),
            phase: Phase::Running,
        })))
    }

    #[inline]
    pub(super) fn lock(&self) -> MutexGuard<'_, Inner> {
        // A panic under the lock leaves nothing half done that others depend on.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Phase of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Running,
    /// [`super::Control::close`] was called or, without `lingers`, [`super::Control::abandon`].
    Closing {
        lingers: bool,
    },
    /// The session has ended: streams can only read buffered data. Output may still be written.
    Over,
    /// The driver is done.
    Ended,
}

/// What the driver last saw. A handle that changes any of it wakes the driver, so the driver needs no lock to look again.
#[derive(Clone, Copy, Debug)]
pub(super) struct Status {
    /// Bytes that wait to be written to the connection.
    pub(super) waiting: usize,
    /// Streams wait for room in the output.
    pub(super) has_writers: bool,
    /// The driver can [continue](loans) a write.
    pub(super) can_continue: bool,
    pub(super) next_read: Option<NextRead>,
    pub(super) is_closing: bool,
    /// The output has the beginning of an exchange.
    pub(super) begins_exchange: bool,
    pub(super) timeout: Option<Instant>,
}

#[derive(Debug, Default)]
struct Accepting {
    is_off: bool,
    waker: Option<Waker>,
}

/// State of a stream that its handle uses.
#[derive(Debug)]
struct Cell {
    key: StreamKey,
    /// Received data that was not read yet.
    input: BytesMut,
    /// The peer has sent FIN.
    is_finished: bool,
    /// The stream was reset by either side, or its session ended.
    is_reset: bool,
    /// This side has reset the stream at its open timeout or its close timeout.
    is_overdue: bool,
    exchange: exchanges::Exchange,
    /// See [`super::stream::ExchangeExt::lend`]. Few streams have a loan, and the others pay for one pointer.
    loans: Option<Box<loans::Loans>>,
    /// The reader waits for a [reply](replies).
    reply_buffer: Option<ReplyBuffer>,
    /// Length of the reply with which `input` begins, if that is received whole. Its bytes are credited as they arrive.
    reply_bytes: u32,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Cell {
    fn new(key: StreamKey) -> Self {
        Self {
            key,
            input: BytesMut::new(),
            is_finished: false,
            is_reset: false,
            is_overdue: false,
            exchange: exchanges::Exchange::default(),
            loans: None,
            reply_buffer: None,
            reply_bytes: 0,
            reader: None,
            writer: None,
        }
    }

    fn finish_input(&mut self) {
        self.is_finished = true;
        wake(&mut self.reader);
    }

    fn mark_reset(&mut self) {
        self.is_reset = true;
        wake(&mut self.reader);
        wake(&mut self.writer);
    }
}

#[derive(Debug)]
pub(super) struct Inner {
    pub(super) session: Session<Option<CellId>>,
    cells: Slab<Cell>,
    /// Streams of the peer that were not accepted yet.
    accept_queue: VecDeque<CellId>,
    accepting: Accepting,
    driver: Option<Waker>,
    /// The driver has been woken since its last poll began.
    is_driver_woken: bool,
    /// Tasks that wait to open a stream, or to begin an exchange.
    openers: wakers::WakerSet,
    /// Streams whose writers wait for output to be written, oldest first, with the bytes that each would write.
    output_waiters: Vec<(CellId, usize)>,
    /// Streams whose writes the driver [continues](loans), in the order of their turns.
    continued_writers: VecDeque<CellId>,
    pongs: Vec<(PingId, oneshot::Sender<Duration>)>,
    end_waiters: Vec<Waker>,
    /// Output that comes before the session's output.
    parts: Parts,
    /// The connection takes several parts in one write.
    is_vectored: bool,
    /// Length of the session's output when the driver last took it.
    last_output_bytes: usize,
    /// Bytes that the driver took from the session's output and has not written yet.
    pub(super) writing: usize,
    /// Bytes of continued writes with which that output ends.
    continued_bytes: usize,
    exchanges: exchanges::Exchanges,
    /// Dropped streams whose peers have used up their windows, with the times of their resets.
    blocked: Deadlines,
    phase: Phase,
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

fn over() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "the yamux session is over")
}

/// Error of an exchange whose request the peer has not read.
pub(super) fn unread(cause: OpenError) -> io::Error {
    io::Error::new(io::ErrorKind::NotConnected, cause)
}

fn was_reset() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionReset, "the yamux stream was reset")
}

/// Operations of [`super::Control`] and [`super::Incoming`].
impl Inner {
    /// Opens a stream. Pending while the limit of unacknowledged streams is reached, while nothing could be written to
    /// it, or while the session is [in doubt](Self::check_pause).
    pub(super) fn poll_open(
        &mut self,
        cx: &mut Context<'_>,
        is_unary: bool,
        now: Instant,
    ) -> Poll<Result<CellId, OpenError>> {
        if !self.is_running() {
            return Poll::Ready(Err(OpenError::Over));
        }
        if self.check_pause(now) || self.room() == 0 {
            self.openers.register(cx.waker());
            return Poll::Pending;
        }
        match self.session.open_as(now, None, is_unary) {
            Ok(key) => {
                self.wake_driver();
                Poll::Ready(Ok(self.add_cell(key)))
            }
            Err(OpenError::Unacknowledged(_)) => {
                self.openers.register(cx.waker());
                Poll::Pending
            }
            Err(error) => Poll::Ready(Err(error)),
        }
    }

    pub(super) fn takes_streams(&self) -> bool {
        self.is_running() && !self.session.is_remote_gone()
    }

    pub(super) fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<Option<CellId>> {
        if let Some(id) = self.accept_queue.pop_front() {
            return Poll::Ready(Some(id));
        }
        if !self.is_running() {
            return Poll::Ready(None);
        }
        self.accepting.waker = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Resets the streams that were not accepted yet, and all that the peer starts later.
    pub(super) fn stop_accepting(&mut self) {
        self.accepting.is_off = true;
        while let Some(id) = self.accept_queue.pop_front() {
            let cell = self.cells.remove(id);
            self.session.reset(cell.key);
        }
        self.wake_driver();
    }

    pub(super) fn ping(&mut self, now: Instant) -> Option<oneshot::Receiver<Duration>> {
        if !self.is_running() {
            return None;
        }
        let (answer, answered) = oneshot::channel();
        self.pongs.retain(|(_, waiting)| !waiting.is_closed());
        self.pongs.push((self.session.ping(now), answer));
        self.wake_driver();
        Some(answered)
    }

    pub(super) fn provoke_http_server(&mut self) {
        self.session.provoke_http_server();
        self.wake_driver();
    }

    pub(super) fn go_away(&mut self) {
        if self.is_running() && !self.session.is_local_gone() {
            self.session.go_away(crate::Code::Normal);
            self.wake_driver();
        }
    }

    pub(super) fn close(&mut self, lingers: bool) {
        if self.is_running() {
            self.phase = Phase::Closing { lingers };
            self.wake_driver();
        }
    }

    pub(super) fn poll_ended(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.phase == Phase::Ended {
            return Poll::Ready(());
        }
        self.end_waiters.retain(|waker| !waker.will_wake(cx.waker()));
        self.end_waiters.push(cx.waker().clone());
        Poll::Pending
    }
}
