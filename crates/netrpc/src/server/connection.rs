//! The handle through which other tasks deliver responses to a connection, ask it to stop, or request a diagnostic snapshot of it.
use std::{
    fmt,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
    task::Context,
    time::Instant,
};

use bytes::Bytes;
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use proconsul_msgpack::GoStr;
use proconsul_types::Stop;

use super::{
    describe::{Description, DescriptionWaiters},
    duplex::Pipe,
};
use crate::{Fault, answer::SendAnswer};

/// The flag that requests a diagnostic snapshot. It shares one atomic byte with [`Stop`], so that each poll of the connection needs only
/// one load.
const DESCRIBE: u8 = 4;
/// The flag that asks a session to close unless its peer has opened a stream. [`ConnectionExt::close_if_unused`] sets it.
const CLOSE_IF_UNUSED: u8 = 8;
/// The flag that the connection's task sets when the peer opens its first yamux stream.
const USED: u8 = 16;

/// The state that a connection's task shares with other tasks: the peer's address, the responses of parked calls, and requests to stop or
/// to take a diagnostic snapshot.
pub struct Connection {
    id: u64,
    peer: SocketAddr,
    since: Instant,
    /// The requested [`Stop`] mode, combined with the flags `DESCRIBE`, `CLOSE_IF_UNUSED` and `USED`.
    asked: AtomicU8,
    waker: AtomicWaker,
    /// Responses and streaming notifications that other tasks have queued for this connection's task, each with its call's number.
    ///
    /// Each pending call has at most two entries, so the limit on streams also limits this queue.
    answers: Mutex<Vec<(u64, Delivery)>>,
    asking: DescriptionWaiters,
}

impl Connection {
    /// Creates the handle of a connection from `peer`.
    pub fn new(peer: SocketAddr) -> Arc<Self> {
        Self::with_id(0, peer)
    }

    /// Creates the handle of a connection from `peer`, with an ID that the caller chooses.
    pub fn with_id(id: u64, peer: SocketAddr) -> Arc<Self> {
        Arc::new(Self {
            id,
            peer,
            since: super::now(),
            asked: AtomicU8::new(Stop::No as u8),
            waker: AtomicWaker::new(),
            answers: Mutex::new(Vec::new()),
            asking: DescriptionWaiters::default(),
        })
    }

    /// Returns the ID that was passed to [`with_id`](Self::with_id), or 0 if there was none.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns the peer's address.
    pub fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// Returns the time when the connection was accepted.
    pub fn since(&self) -> Instant {
        self.since
    }

    /// Asks the connection to end. A later, less urgent request does not weaken an earlier one.
    pub fn stop(&self, how: Stop) {
        self.asked.fetch_or(how as u8, Ordering::AcqRel);
        self.waker.wake();
    }

    #[inline]
    pub(super) fn mark_used(&self) {
        if !self.is_used() {
            self.asked.fetch_or(USED, Ordering::AcqRel);
        }
    }

    /// Returns whether the connection has been asked to stop, and how. If it was asked both to drain and to stop now, the result is
    /// `Stop::Now`.
    pub fn stopping(&self) -> Stop {
        self.asked().stop
    }

    /// Returns what other tasks have asked the connection's task to do.
    pub(super) fn asked(&self) -> TaskRequests {
        let bits = self.asked.load(Ordering::Acquire);
        let stop = match bits & !(DESCRIBE | CLOSE_IF_UNUSED | USED) {
            0 => Stop::No,
            1 => Stop::Drain,
            _ => Stop::Now,
        };
        TaskRequests {
            stop,
            describe: bits & DESCRIBE != 0,
            gives_way: bits & (CLOSE_IF_UNUSED | USED) == CLOSE_IF_UNUSED,
        }
    }

    /// Sends the diagnostic snapshot to all callers that are waiting for one.
    pub(super) fn tell(&self, description: Description) {
        // Clear the `DESCRIBE` request bit before sending `description`. A caller that asks in between then either receives this
        // description or sets the bit again, so no request is lost.
        self.asked.fetch_and(!DESCRIBE, Ordering::AcqRel);
        self.asking.tell(description);
    }

    /// Marks the connection as closed, so that current and future requests for a diagnostic snapshot return `None`.
    pub(super) fn over(&self) {
        self.asking.over();
    }

    /// Registers the connection's task to be woken when another task delivers a response, or asks the connection to stop or to report its
    /// state for diagnostics.
    pub(super) fn listen(&self, cx: &Context<'_>) {
        self.waker.register(cx.waker());
    }

    /// Takes the responses and streaming notifications that other tasks have queued for this connection, each with the number of its call.
    pub(super) fn take_answers(&self) -> Vec<(u64, Delivery)> {
        let mut answers = self.answers.lock();
        if answers.is_empty() { Vec::new() } else { std::mem::take(&mut *answers) }
    }
}

/// The methods of a [`Connection`] for the admission of new connections, and for operators.
pub trait ConnectionExt {
    /// Returns true once the peer has opened a stream of the connection's session.
    fn is_used(&self) -> bool;

    /// Asks a yamux session to send its final `GoAway` and close, unless the peer [has opened a stream](Self::is_used) by the time the
    /// session handles this request.
    fn close_if_unused(&self);

    /// Requests a diagnostic snapshot of the connection, which the connection's task takes in its next poll.
    ///
    /// Returns `None` if the connection has closed, or if [`ASKING_MAX`] other callers are already waiting for a snapshot. A handler that
    /// blocks the connection's task delays the result, so apply a timeout, and treat the connection as busy if it expires. Dropping the
    /// future cancels the request.
    ///
    /// [`ASKING_MAX`]: super::describe::ASKING_MAX
    fn describe(&self) -> impl Future<Output = Option<Description>> + Send;
}

impl ConnectionExt for Connection {
    fn is_used(&self) -> bool {
        self.asked.load(Ordering::Acquire) & USED != 0
    }

    fn close_if_unused(&self) {
        self.asked.fetch_or(CLOSE_IF_UNUSED, Ordering::AcqRel);
        self.waker.wake();
    }

    async fn describe(&self) -> Option<Description> {
        let told = self.asking.join()?;
        self.asked.fetch_or(DESCRIBE, Ordering::AcqRel);
        self.waker.wake();
        told.await.ok()
    }
}

/// A response or notification that another task delivers to a connection for one of that connection's pending calls.
pub(super) enum Delivery {
    Answer(Result<Bytes, Fault>),
    /// The result of a call on a server that accepts any method name. It includes the name from the request, which the response header has
    /// to repeat.
    Named(Box<(GoStr, Result<Bytes, Fault>)>),
    /// The method name and the error of a call that was rejected before any layer or handler ran. The response header gets the flag
    /// `NotRun`.
    Refusal(Box<(GoStr, Fault)>),
    /// An error whose response has an encoded body instead of the usual empty map.
    Failure(Box<(Fault, Bytes)>),
    /// The initial reply of a streaming call, and the buffers through which the call then uses its stream.
    Duplex(Bytes, Arc<Mutex<Pipe>>),
    /// A streaming call has read input, written output or finished, so the connection has to service its buffers.
    Progress,
}

/// What other tasks have asked a connection's task to do: stop, take a diagnostic snapshot, or close if unused.
#[derive(Clone, Copy, Debug)]
pub(super) struct TaskRequests {
    pub(super) stop: Stop,
    /// A diagnostic snapshot has been requested.
    pub(super) describe: bool,
    /// True if the connection should close to make room for a new one: admission control has asked for that, and the peer has never opened
    /// a yamux stream.
    pub(super) gives_way: bool,
}

impl SendAnswer for Connection {
    fn send(&self, slot: u64, answer: Result<Bytes, Fault>) {
        self.deliver(slot, Delivery::Answer(answer));
    }

    fn as_connection(&self) -> Option<&Connection> {
        Some(self)
    }
}

impl Connection {
    pub(super) fn deliver(&self, slot: u64, delivery: Delivery) {
        let first = {
            let mut answers = self.answers.lock();
            answers.push((slot, delivery));
            answers.len() == 1
        };
        if first {
            self.waker.wake();
        }
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("peer", &self.peer).field("stop", &self.stopping()).finish_non_exhaustive()
    }
}
