//! Tracks each exchange, which is a request and its response on a stream. A caller needs to know whether the peer may
//! have read its request, because an unread request is safe to retry.
//!
//! ```text
//!  queued ──▶ in the write buffer ────▶ taken by the connection ──▶ accepted by the peer ──▶ response
//!  │ cancel: withdrawn               │ cancel: CANCEL now,        │ cancel: RST
//!  │ end: unread                     │   and RST later            │ graceful stop of the peer: unread
//!                                    │ RST of the peer: unread
//! ```
//!
//! Cancellation needs care with a Consul server. It accepts streams one at a time: it sends ACK, and then reads the
//! stream's first byte. If that read fails, it closes the whole connection, and HashiCorp's yamux fails a read after
//! RST even if data has arrived. So SYN is never sent without data, and RST is delayed until the server has read that
//! first byte. It certainly has once it has responded, or has accepted a later stream.

use super::{CellId, ExchangeId, Inner};
use crate::driver::request::Request;
use crate::error::OpenError;
use crate::session::StreamKey;
use std::time::{Duration, Instant};

/// Time after its ACK by which a peer is assumed to have read a stream's first byte.
const FIRST_READ_MAX: Duration = Duration::from_secs(1);

/// The connection-wide state for its exchanges, each of which is one request and its response on a stream.
#[derive(Debug, Default)]
pub(super) struct Exchanges {
    /// The stream that the peer has acknowledged last, and the time from which RST is safe on it. A Consul server closes the whole
    /// connection if RST arrives before it has read a new stream's first byte.
    accepted_last: Option<(StreamKey, Instant)>,
    /// Cancelled streams whose RST is delayed, because an early RST would make a Consul server close the connection.
    ///
    /// The list is bounded: at most one of them is acknowledged, and the accept backlog limits the number of unacknowledged streams.
    cancelled: Vec<StreamKey>,
    /// The time of the ping that checks, after a pause of this process, whether the peer still has the session. No new
    /// request is sent until the pong arrives.
    doubted_at: Option<Instant>,
}

/// The state of a stream's latest exchange, which is one request and its response.
#[derive(Debug, Default)]
pub(super) struct Exchange {
    /// The number that distinguishes this request from all others on the connection. See [`ExchangeId`].
    pub(super) number: u64,
    pub(super) progress: ExchangePhase,
    /// The bytes of the request that have not been put into data frames yet.
    pub(super) request: Request,
    /// True while the request is in the round-robin queue of requests that wait to send their next frame.
    pub(super) awaits_turn: bool,
    /// True if each reply on this stream is read into memory whole, so that the stream may start with a larger receive window.
    pub(super) is_unary: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ExchangePhase {
    /// The stream has had no request, or the peer has begun to respond to it.
    #[default]
    Idle,
    /// The request is queued, and none of its bytes has been put into a frame.
    Queued,
    /// The request has opened the stream, and the peer has sent nothing on it.
    Unaccepted,
    /// The request's first frame is in the output or sent, the peer has acknowledged the stream, and no response data
    /// has arrived.
    Accepted,
    /// The peer has certainly not read the request, for this reason.
    Unread(OpenError),
}

impl Exchanges {
    pub(super) fn is_in_doubt(&self) -> bool {
        self.doubted_at.is_some()
    }

    /// Returns the time at which a delayed RST is due.
    pub(super) fn timeout(&self) -> Option<Instant> {
        self.accepted_last.filter(|(key, _)| self.cancelled.contains(key)).map(|(_, due)| due)
    }
}

/// The methods that a `Stream` calls for its current RPC request, for example to cancel it.
impl Inner {
    pub(in crate::driver) fn is_reusable(&self, id: CellId) -> bool {
        self.cells.get(id).is_some_and(|cell| {
            let is_idle = cell.input.is_empty() && cell.exchange.request.is_empty();
            is_idle && !cell.is_finished && !cell.is_reset && !self.session.has_excess_window(cell.key)
        })
    }

    /// Returns true while the session is in doubt, which means that this process has been paused for so long that the
    /// peer's keepalive may have closed the session.
    ///
    /// A request would then be lost, and the caller could not know that the peer never read it. So exchanges wait for a
    /// pong. If the session closes instead, their requests are unsent and can be retried on another connection.
    #[inline]
    pub(super) fn check_pause(&mut self, now: Instant) -> bool {
        if self.session.has_missed_keepalive(now) {
            self.doubt(now);
        }
        self.exchanges.is_in_doubt()
    }

    pub(super) fn doubt(&mut self, now: Instant) {
        if self.exchanges.doubted_at.is_none() {
            self.exchanges.doubted_at = Some(now);
            self.session.ping(now);
            self.wake_driver();
        }
    }

    /// Cancels a stream. If the connection has accepted no byte of its request yet, the request is never sent.
    pub(in crate::driver) fn cancel(&mut self, id: CellId, now: Instant) {
        let Some(cell) = self.cells.get(id).filter(|cell| !cell.is_reset) else { return };
        if !self.withdraw(ExchangeId { cell: id, number: cell.exchange.number }) {
            self.abort(id, now);
        }
    }

    /// Fails a stream's request, and records that the peer's application will never read it, so that a retry is safe.
    pub(super) fn fail_unread(&mut self, id: CellId, cause: OpenError) {
        self.cells[id].exchange.progress = ExchangePhase::Unread(cause);
        self.abort(id, crate::driver::now());
    }

    /// Fails a stream locally at once, and sends RST. For a new stream the RST is delayed, because a Consul server closes the whole
    /// connection if RST arrives before it has read the stream's first byte.
    fn abort(&mut self, id: CellId, now: Instant) {
        let cell = &mut self.cells[id];
        let key = cell.key;
        cell.mark_reset();
        if !self.is_running() || self.session.state(key).is_none() {
            return;
        }
        if self.may_reset(key, now) {
            self.session.reset(key);
        } else {
            self.session.announce_cancel(key);
            self.exchanges.cancelled.push(key);
        }
        self.wake_driver();
    }

    fn may_reset(&self, key: StreamKey, now: Instant) -> bool {
        !self.session.is_unacknowledged(key)
            && self.exchanges.accepted_last.is_none_or(|(last, due)| last != key || due <= now)
    }
}

/// The operations on requests that the connection's task calls when frames arrive or timers fire.
impl Inner {
    pub(super) fn on_accepted(&mut self, key: StreamKey, now: Instant) {
        self.exchanges.accepted_last = Some((key, now + FIRST_READ_MAX));
        if let Some(cell) = self.cell_of(key) {
            cell.exchange.on_accepted();
        }
    }

    /// Handles a pong, which shows that the session has survived a pause of this process, so that new requests may be
    /// sent again. A pong for a ping from before the pause was noticed does not count.
    pub(super) fn on_pong(&mut self, round_trip: Duration, now: Instant) {
        self.exchanges.doubted_at.take_if(|at| *at + round_trip <= now);
    }

    /// Records that the peer has sent data or FIN on a stream. The peer has thus begun to read the request, so a RST on that stream can no
    /// longer make a Consul server close the connection.
    #[inline]
    pub(super) fn on_response(&mut self, key: StreamKey) {
        self.exchanges.accepted_last.take_if(|(last, _)| *last == key);
    }

    /// Handles the peer's FIN. A request that is still queued for that stream fails as unread, so that its caller can
    /// use another stream.
    pub(super) fn on_finished(&mut self, id: CellId) {
        let Some(cell) = self.cells.get_mut(id) else { return };
        cell.exchange.on_accepted();
        cell.finish_input();
        if cell.exchange.progress == ExchangePhase::Queued {
            self.fail_unread(id, OpenError::RemoteGoAway);
        }
    }

    /// Sends RST for the cancelled streams that the peer has begun to read by now. Their RST was delayed, because a Consul server closes
    /// the connection if a stream is reset before its first read.
    #[inline]
    pub(super) fn reset_cancelled(&mut self, now: Instant) {
        if self.exchanges.cancelled.is_empty() {
            return;
        }
        let mut cancelled = std::mem::take(&mut self.exchanges.cancelled);
        cancelled.retain(|&key| {
            let waits = !self.may_reset(key, now);
            if !waits {
                self.session.reset(key);
            }
            waits
        });
        self.exchanges.cancelled = cancelled;
    }

    /// Fails all requests that have no response, and marks them as unread and thus safe to retry. The peer has finished
    /// a graceful shutdown, and has promised that it never began to handle them.
    pub(super) fn on_drained(&mut self) {
        for (_, cell) in self.cells.iter_mut().filter(|(_, cell)| !cell.is_reset && !cell.is_finished) {
            if matches!(cell.exchange.progress, ExchangePhase::Unaccepted | ExchangePhase::Accepted) {
                cell.exchange.progress = ExchangePhase::Unread(OpenError::RemoteGoAway);
                cell.mark_reset();
            }
        }
    }
}

impl Exchange {
    pub(super) fn is_queued(&self, id: ExchangeId) -> bool {
        self.number == id.number && self.progress == ExchangePhase::Queued
    }

    fn on_accepted(&mut self) {
        if self.progress == ExchangePhase::Unaccepted {
            self.progress = ExchangePhase::Accepted;
        }
    }

    /// Records that response data has arrived. The peer has thus read the request, so a later failure is never reported as safe to retry.
    #[inline]
    pub(super) fn on_data(&mut self) {
        if matches!(self.progress, ExchangePhase::Unaccepted | ExchangePhase::Accepted) {
            self.progress = ExchangePhase::Idle;
        }
    }

    /// Records a RST from the peer. A RST in place of the ACK refuses the stream, so the request is unread.
    pub(super) fn on_reset(&mut self) {
        if matches!(self.progress, ExchangePhase::Queued | ExchangePhase::Unaccepted) {
            self.progress = ExchangePhase::Unread(OpenError::RemoteGoAway);
        }
    }
}
