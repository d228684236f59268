//! The shared handle of a connection: answers one of its calls, asks it to stop, or describes it.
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

/// Bit that asks for a description. It shares a byte with [`Stop`], so that a turn loads one number.
const DESCRIBE: u8 = 4;
/// Bit of [`ConnectionExt::close_if_unused`].
const CLOSE_IF_UNUSED: u8 = 8;
/// Bit that the task sets at a session's first stream.
const USED: u8 = 16;

/// The part of a connection that is shared between its task and others: address, answers, and requests to stop or describe.
pub struct Connection {
    id: u64,
    peer: SocketAddr,
    since: Instant,
    /// The bits of [`Stop`], and the bits above.
    asked: AtomicU8,
    waker: AtomicWaker,
    /// Answers that the task has not written yet. At most two for each parked call, which the number of streams bounds.
    answers: Mutex<Vec<(u64, Delivery)>>,
    asking: DescriptionWaiters,
}

impl Connection {
    /// Creates the handle of a connection from `peer`.
    pub fn new(peer: SocketAddr) -> Arc<Self> {
        Self::with_id(0, peer)
    }

    /// Creates the handle of a connection from `peer`, with a number that the embedder chose.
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

    /// Returns the embedder's number for the connection; 0 without one.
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

    /// Returns the most urgent request to end so far.
    pub fn stopping(&self) -> Stop {
        self.asked().stop
    }

    /// Returns the requests from outside.
    pub(super) fn asked(&self) -> Asked {
        let bits = self.asked.load(Ordering::Acquire);
        let stop = match bits & !(DESCRIBE | CLOSE_IF_UNUSED | USED) {
            0 => Stop::No,
            1 => Stop::Drain,
            _ => Stop::Now,
        };
        Asked { stop, describe: bits & DESCRIBE != 0, gives_way: bits & (CLOSE_IF_UNUSED | USED) == CLOSE_IF_UNUSED }
    }

    /// Sends `description` to all who wait for it.
    pub(super) fn tell(&self, description: Description) {
        // Cleared first: a later request is answered by this turn or asks for another.
        self.asked.fetch_and(!DESCRIBE, Ordering::AcqRel);
        self.asking.tell(description);
    }

    /// Marks the connection as over: no description will follow.
    pub(super) fn over(&self) {
        self.asking.over();
    }

    /// Registers the connection's task to be woken by answers and requests.
    pub(super) fn listen(&self, cx: &Context<'_>) {
        self.waker.register(cx.waker());
    }

    /// Takes the answers of parked calls since the last turn.
    pub(super) fn take_answers(&self) -> Vec<(u64, Delivery)> {
        let mut answers = self.answers.lock();
        if answers.is_empty() { Vec::new() } else { std::mem::take(&mut *answers) }
    }
}

/// The methods of a [`Connection`] for the admission of new connections, and for operators.
pub trait ConnectionExt {
    /// Returns true once the peer has opened a stream of the connection's session.
    fn is_used(&self) -> bool;

    /// Asks a session to send its last `GoAway` and to close, unless it [is used](Self::is_used) by then.
    fn close_if_unused(&self);

    /// Describes the connection: its task answers in its next turn. Returns `None` when the connection is over, or when
    /// [`ASKING_MAX`] others already wait for a description. A handler that blocks the task delays the answer: the caller sets a
    /// timeout, after which the connection counts as busy. Dropping the future cancels the request.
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

/// What a parked call sends to its connection.
pub(super) enum Delivery {
    Answer(Result<Bytes, Fault>),
    /// The result of a method that has no row, with the name that its response repeats.
    Named(Box<(GoStr, Result<Bytes, Fault>)>),
    /// The same for a call that the server has refused before any layer or handler, which the response's header says.
    Refusal(Box<(GoStr, Fault)>),
    /// An error with a body.
    Failure(Box<(Fault, Bytes)>),
    /// A reply after which the call keeps its stream.
    Duplex(Bytes, Arc<Mutex<Pipe>>),
    /// The call has read from its pipe, or written to it.
    Progress,
}

/// Requests to a connection's task from outside.
#[derive(Clone, Copy, Debug)]
pub(super) struct Asked {
    pub(super) stop: Stop,
    /// A description is wanted.
    pub(super) describe: bool,
    /// The session is unused, and has to close.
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
