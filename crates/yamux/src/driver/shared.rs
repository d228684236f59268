//! The state of one yamux connection behind a mutex. The connection's task (the driver), the `Control` handles and the
//! stream handles all share it.

mod driving; // operations of the driver: input, timeouts, end
mod exchanges; // requests that are cancelled, or known to be unread
mod replies; // replies, which arrive whether or not their reader is polled
mod requests; // requests, which the driver sends by itself
mod streams; // operations of a stream's handle: read, write, close
mod wakers; // tasks that wait for the same resource

use super::batch::{Batch, Parts};
use crate::deadlines::Deadlines;
use crate::error::OpenError;
use crate::session::{NextRead, PingId, Session, StreamKey};
use crate::{
    config::{Config, Side},
    session::additions::AdditionsExt as _,
};
use bytes::BytesMut;
pub use replies::ReplyBuffer;
pub(super) use requests::ExchangeId;
use slab::Slab;
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Size from which a write to a stream counts as large. Waiting writers of less are woken whenever the connection's output buffer has any
/// room, even if other writers have claimed that room.
const LARGE_WRITE_BYTES: usize = 16 * 1024;

/// The index of a [`Cell`], which holds the state that a stream's handle uses. The session stores this index for each
/// stream, or `None` once the stream's handle is gone.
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
            openers: wakers::WakerQueue::default(),
            has_woken_openers: false,
            output_waiters: Vec::new(),
            requests: requests::Requests::default(),
            pongs: Vec::new(),
            end_waiters: Vec::new(),
            parts: Parts::default(),
            is_vectored,
            last_output_bytes: 0,
            writing: 0,
            blocked_batch: Batch::default(),
            request_bytes: 0,
            batch_number: 0,
            exchanges: exchanges::Exchanges::default(),
            blocked: Deadlines::default(),
            phase: Phase::Running,
        })))
    }

    #[inline]
    pub(super) fn lock(&self) -> MutexGuard<'_, Inner> {
        // Poisoning is ignored: a panic under the lock leaves no state that other handles depend on half updated.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Phase of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Running,
    /// The application has asked to close the connection, and the connection's task has yet to end the session. `lingers` is true if the
    /// task then waits for the peer to close too.
    Closing {
        lingers: bool,
    },
    /// The session has ended: streams can only read buffered data. Output may still be written.
    Over,
    /// The connection's task has finished, and nothing more is written.
    Ended,
}

/// The connection task's snapshot of the state that it shares with the streams. Whoever changes any of this wakes that task, so the task
/// can rely on the snapshot without taking the lock again.
#[derive(Clone, Copy, Debug)]
pub(super) struct Status {
    /// Bytes that wait to be written to the connection.
    pub(super) waiting: usize,
    /// True if tasks are waiting for room in the output, or if a task that waits to open a stream could proceed.
    pub(super) has_writers: bool,
    /// True if the previous write to the socket is complete, and queued RPC [requests] have data that can go into the next one.
    pub(super) can_frame: bool,
    /// The number of bytes of queued RPC requests in the latest batch of frames that was assembled for the socket.
    pub(super) request_bytes: usize,
    pub(super) next_read: Option<NextRead>,
    pub(super) is_closing: bool,
    /// True if the next write to the connection will contain the first frame of a new request.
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
    /// The stream's key in the session. For a stream that is opened lazily, it is [`StreamKey::NONE`] until the first
    /// request opens the stream.
    key: StreamKey,
    /// Received data that was not read yet.
    input: BytesMut,
    /// The peer has sent FIN.
    is_finished: bool,
    /// The stream was reset by either side, or its session ended.
    is_reset: bool,
    /// This side has reset the stream, because the peer did not acknowledge or close it within the timeout.
    is_overdue: bool,
    exchange: exchanges::Exchange,
    reply: replies::Reply,
    turn: streams::BatchShare,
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
            reply: replies::Reply::default(),
            turn: streams::BatchShare::default(),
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
        self.exchange.request = super::request::Request::default();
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
    /// True if the connection's task has been woken since its last poll began, so that it need not be woken again.
    is_driver_woken: bool,
    /// Tasks that wait to open a stream.
    openers: wakers::WakerQueue,
    /// The driver's current poll has already woken some of the tasks that wait to open a stream.
    has_woken_openers: bool,
    /// Streams whose writers wait for output to be written, oldest first, with the bytes that each would write.
    output_waiters: Vec<(CellId, usize)>,
    requests: requests::Requests,
    pongs: Vec<(PingId, oneshot::Sender<Duration>)>,
    end_waiters: Vec<Waker>,
    /// Buffers that are written before the session's own output.
    parts: Parts,
    /// The connection supports vectored writes.
    is_vectored: bool,
    /// The length of the frame buffer in the latest batch that was assembled for the socket.
    last_output_bytes: usize,
    /// The number of bytes that the connection's task has taken from the output buffer and not yet written to the socket.
    pub(super) writing: usize,
    /// The rest of a batch of frames that the socket has accepted only in part. It is kept here until the next attempt to write.
    pub(super) blocked_batch: Batch,
    /// The number of bytes at the end of the batch being written to the socket that come from queued RPC requests, as opposed to plain
    /// stream writes.
    request_bytes: usize,
    /// The sequence number of the next batch, which is the frames that are assembled for one write to the socket.
    batch_number: u64,
    exchanges: exchanges::Exchanges,
    /// Dropped streams whose peers have exhausted their send windows, each with the time at which it will be reset.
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

fn was_reset() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionReset, "the yamux stream was reset")
}

/// The operations on the whole connection: opening and accepting streams, pinging and closing. The public handles [`super::Control`] and
/// [`super::Incoming`] call them.
impl Inner {
    /// Opens a stream.
    ///
    /// Pending while the limit of unacknowledged streams is reached, while the output is full, or while a ping
    /// [checks](Self::check_pause) that the session has survived a pause of this process.
    pub(super) fn poll_open(&mut self, cx: &mut Context<'_>, now: Instant) -> Poll<Result<CellId, OpenError>> {
        if !self.is_running() {
            return Poll::Ready(Err(OpenError::Over));
        }
        if self.check_pause(now) || self.room() == 0 {
            self.openers.register(cx.waker());
            return Poll::Pending;
        }
        match self.session.open(now, None) {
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
