//! A connection's part in a limit on the request bytes of the whole server. Consul's ports have no such limit.
//!
//! The rule is gRPC's too, and `proconsul-layers` implements it. This crate does not depend on that one, so it reaches the rule through a
//! [`MemoryAccount`]. A connection charges what it holds, and asks its account how each unfinished message goes on. Such a message is a
//! request, which is read before its call begins, or an item that a call has [asked for](super::duplex::Duplex::whole).
use std::{
    any::Any,
    sync::Arc,
    task::Context,
    time::{Duration, Instant},
};

use proconsul_msgpack::GoStr;
use proconsul_yamux::StreamKey;

/// Bytes that are not credited to a stream's window, from which on its sender may have used the window up. A window is opened by halves.
pub(super) const HALF_WINDOW_BYTES: usize = proconsul_yamux::INITIAL_WINDOW_BYTES as usize / 2;

/// Time between two checks of a session with unread responses.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Opens the account of a connection.
pub type OpenAccount = Arc<dyn Fn() -> Box<dyn MemoryAccount> + Send + Sync>;

/// A stream of a session, or with `None` the only stream of a connection.
pub type AccountStream = Option<StreamKey>;

/// Memory that is reserved for a request until this is dropped.
pub type Admission = Box<dyn Any + Send + Sync>;

/// The state of an unfinished message.
#[derive(Clone, Copy, Debug)]
pub struct Unfinished {
    /// Whether it is a request or an item.
    pub kind: MessageKind,
    /// Bytes that have arrived.
    pub arrived: usize,
    /// The sender has window to spare.
    pub has_window: bool,
}

/// What an unfinished message is.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum MessageKind {
    /// A request for the method with this place in the table, once its header has arrived. It lacks at least so many
    /// bytes, by its own account.
    Request { method: Option<u16>, missing: usize },
    /// An item that lacks so many bytes. The number tells the items of a stream apart.
    Item { number: u32, missing: usize },
}

/// What a connection does with an unfinished message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    /// It opens the window for what has arrived.
    Continue,
    /// It opens no window.
    Hold,
    /// It gives the message up, because its sender has stalled.
    GiveUp,
}

/// The memory of one connection.
pub trait MemoryAccount: Send + Sync {
    /// Sets the bytes that the connection holds.
    fn set(&mut self, bytes: usize);
    /// Returns true if the server is at its limit, and `bytes` are more than a connection may hold then.
    fn is_excess(&self, bytes: usize) -> bool;
    /// Returns true if the server has so much memory to spare that it can promise `bytes` to a sender.
    fn can_promise(&self, bytes: usize) -> bool;
    /// Sets the bytes by which the connection's receive windows have grown.
    fn set_growth(&mut self, _bytes: usize) {}
    /// Returns the bytes by which the connection's receive windows may grow in all.
    fn growth_allowance(&self) -> usize {
        0
    }
    /// Returns the error for a new call, if the server is at its limit and this connection holds much. That counts as
    /// a refusal.
    fn refusal(&self) -> Option<GoStr>;
    /// Returns the error for a request that is given up.
    fn stalled_text(&self) -> GoStr;
    /// Notes the progress of a stream's message, and decides how it goes on.
    fn pace(&mut self, stream: AccountStream, message: Unfinished) -> Flow;
    /// Forgets a stream's message, which is whole with `bytes` or given up. Returns the memory that was reserved for it.
    fn end(&mut self, stream: AccountStream, bytes: usize) -> Option<Admission>;
    /// Returns the streams whose messages have to be paced again. Once it has returned none, the task is woken when there are more.
    fn poll_due(&mut self, cx: &mut Context<'_>) -> Vec<AccountStream>;
}

/// The time at which a session next looks at its unread responses. Nothing tells a session when the server's memory changes.
#[derive(Debug, Default)]
pub(super) struct BacklogCheck(pub(super) Option<Instant>);

impl BacklogCheck {
    /// Returns true at intervals, for as long as the session `is_concerned`.
    pub(super) fn is_due(&mut self, is_concerned: bool, now: Instant) -> bool {
        let is_due = self.0.is_some_and(|due| due <= now);
        if is_due || self.0.is_none() {
            self.0 = is_concerned.then(|| now + CHECK_INTERVAL);
        }
        is_due
    }
}
