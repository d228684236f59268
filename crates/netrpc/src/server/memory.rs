//! The interface through which a connection obeys a server-wide limit on the memory of requests. Consul's ports have no such limit.
//!
//! `proconsul-layers` implements the limit, for gRPC as well. This crate does not depend on `proconsul-layers`, so it uses the limit
//! through the trait [`MemoryAccount`]. A connection reports the bytes that it buffers to its account, and asks the account whether it may
//! receive more of each partially received message. Such a message is either a request, which is read completely before its call starts, or
//! an item that a streaming call is [waiting for](super::duplex::Duplex::whole).
use std::{
    any::Any,
    sync::Arc,
    task::Context,
    time::{Duration, Instant},
};

use proconsul_msgpack::GoStr;
use proconsul_yamux::StreamKey;

/// Once this many received bytes have not been credited back to a stream's flow-control window, the sender may be blocked.
///
/// The other half of the window may be used up too, because yamux sends a window update only for at least half a window.
pub(super) const HALF_WINDOW_BYTES: usize = proconsul_yamux::INITIAL_WINDOW_BYTES as usize / 2;

/// Interval at which a yamux session with unread responses checks whether the server has reached its memory limit.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A function that creates the memory account for a new connection.
pub type OpenAccount = Arc<dyn Fn() -> Box<dyn MemoryAccount> + Send + Sync>;

/// Identifies a stream to the server's memory limiter: a yamux stream, or `None` for the only stream of a connection without yamux.
pub type AccountStream = Option<StreamKey>;

/// A guard for the memory that is reserved for a request. Dropping it releases the reservation.
pub type Admission = Box<dyn Any + Send + Sync>;

/// The progress of a message that has been received only in part.
#[derive(Clone, Copy, Debug)]
pub struct Unfinished {
    /// Whether it is a request or an item.
    pub kind: MessageKind,
    /// Bytes that have arrived.
    pub arrived: usize,
    /// True if the sender still has flow-control credit, and so is not waiting for the server.
    pub has_window: bool,
}

/// The kind of a partially received message.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum MessageKind {
    /// A request. `method` is the index in the method table, which is known once the header has arrived. At least `missing` bytes are still
    /// to come, according to the lengths that the sender has declared.
    Request { method: Option<u16>, missing: usize },
    /// An item of a streaming call, of which `missing` bytes are still to come. `number` distinguishes the items of one stream.
    Item { number: u32, missing: usize },
}

/// What a connection does with an unfinished message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    /// The connection grants flow-control credit for the bytes that have arrived, so the sender can continue.
    Continue,
    /// The connection grants no flow-control credit, so the sender has to pause.
    Hold,
    /// The connection discards the message, because its sender has stalled.
    GiveUp,
}

/// Tracks one connection's share of the server-wide memory limit.
pub trait MemoryAccount: Send + Sync {
    /// Reports the number of bytes that the connection currently buffers.
    fn set(&mut self, bytes: usize);
    /// Returns true if the server has reached its memory limit, and `bytes` exceeds the share that one connection may use in that state.
    fn is_excess(&self, bytes: usize) -> bool;
    /// Returns true if the server has enough free memory to grant a sender `bytes` of extra flow-control window in advance.
    fn can_promise(&self, bytes: usize) -> bool;
    /// Sets the bytes by which the connection's receive windows have grown.
    fn set_growth(&mut self, _bytes: usize) {}
    /// Returns the limit on the total growth of the connection's receive windows, in bytes.
    fn growth_allowance(&self) -> usize {
        0
    }
    /// Returns the error with which to reject a new call, if the server has reached its memory limit and this connection uses more than its
    /// share. Each returned error is counted as a rejected call.
    fn refusal(&self) -> Option<GoStr>;
    /// Returns the error text for a request that is discarded because its sender has stalled.
    fn stalled_text(&self) -> GoStr;
    /// Records the progress of a stream's partially received message, and decides whether to receive more of it, pause it or discard it.
    fn pace(&mut self, stream: AccountStream, message: Unfinished) -> Flow;
    /// Stops tracking a stream's message, because it is complete with a size of `bytes` or has been discarded. Returns the message's memory
    /// reservation, if it has one.
    fn end(&mut self, stream: AccountStream, bytes: usize) -> Option<Admission>;
    /// Returns the streams for which [`pace`](Self::pace) has to be called again. If there are none, the task is woken when that changes.
    fn poll_due(&mut self, cx: &mut Context<'_>) -> Vec<AccountStream>;
}

/// The time at which a session next checks the responses that its client has not read against the server's memory limit.
///
/// The session has to poll, because it is not notified when the server's memory use changes.
#[derive(Debug, Default)]
pub(super) struct BacklogCheck(pub(super) Option<Instant>);

impl BacklogCheck {
    /// Returns true if it is time to check the session's unsent responses against the server's memory limit.
    ///
    /// `is_concerned` says that the session has many unsent bytes. While it is true, a check is scheduled every [`CHECK_INTERVAL`].
    pub(super) fn is_due(&mut self, is_concerned: bool, now: Instant) -> bool {
        let is_due = self.0.is_some_and(|due| due <= now);
        if is_due || self.0.is_none() {
            self.0 = is_concerned.then(|| now + CHECK_INTERVAL);
        }
        is_due
    }
}
