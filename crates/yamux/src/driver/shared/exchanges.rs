//! Exchanges: a request and its response on a stream. What became of the request matters to its caller.
//!
//! ```text
//!  begun ──▶ queued in the output ──▶ taken by the driver ──▶ accepted by the peer ──▶ response
//!            │ cancel: withdrawn      │ cancel: CANCEL now,     │ cancel: RST
//!            │ end: unread            │   and RST later         │ the peer is drained: unread
//!                                     │ RST of the peer: unread
//! ```
//!
//! A Consul server accepts one stream after the other: it sends ACK, and then reads the stream's first byte. If that read fails, it closes
//! the whole connection, and HashiCorp's yamux fails a read after RST even if data has arrived. So SYN never leaves without data, and RST
//! waits until that first byte has been read. That is certain once the peer has responded, or has accepted a later stream.

use super::{CellId, Inner, unread};
use crate::error::OpenError;
use crate::session::StreamKey;
use bytes::Bytes;
use std::io::{self, IoSlice};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

/// Time after its ACK by which a peer is taken to have read a stream's first byte.
const FIRST_READ_MAX: Duration = Duration::from_secs(1);

/// Number of the batch of output that the driver takes next.
type BatchNumber = u64;

/// State of a connection's exchanges.
#[derive(Debug)]
pub(super) struct Exchanges {
    batch: BatchNumber,
    /// That batch has the beginning of an exchange.
    has_begun: bool,
    /// The stream that the peer has accepted last, and the time from which it may be reset.
    accepted_last: Option<(StreamKey, Instant)>,
    /// Cancelled streams whose RST waits. All but one of them are unacknowledged, so the accept backlog bounds their number.
    cancelled: Vec<StreamKey>,
    /// Time of the ping that has to show whether the peer still has the session. No exchange begins until its pong.
    doubted_at: Option<Instant>,
}

/// State of one stream's exchange. 0 stands for no batch.
#[derive(Debug, Default)]
pub(super) struct Exchange {
    begun_in: BatchNumber,
    written_in: BatchNumber,
    /// Bytes that the stream has added to that batch.
    written_bytes: u32,
    /// This side has opened the stream, and the peer has sent neither ACK nor data.
    is_unaccepted: bool,
    /// The reason why the peer has certainly not read the request.
    pub(super) unread: Option<OpenError>,
}

impl Default for Exchanges {
    fn default() -> Self {
        Self { batch: 1, has_begun: false, accepted_last: None, cancelled: Vec::new(), doubted_at: None }
    }
}

impl Exchanges {
    pub(super) fn has_begun(&self) -> bool {
        self.has_begun
    }

    pub(super) fn note_write(&self, exchange: &mut Exchange, bytes: usize) {
        // A turn is far shorter than 4 GiB.
        exchange.written_bytes = (self.bytes_in_batch(exchange) + bytes) as u32;
        exchange.written_in = self.batch;
    }

    /// Returns what is left of a stream's turn of `turn_bytes` in the next batch.
    pub(super) fn rest_of_turn(&self, exchange: &Exchange, turn_bytes: usize) -> usize {
        turn_bytes.saturating_sub(self.bytes_in_batch(exchange))
    }

    fn bytes_in_batch(&self, exchange: &Exchange) -> usize {
        if exchange.written_in == self.batch { exchange.written_bytes as usize } else { 0 }
    }

    /// Notes that the driver has taken the output.
    pub(super) fn end_batch(&mut self) {
        self.batch += 1;
        self.has_begun = false;
    }

    /// Returns the time at which a waiting RST is due.
    pub(super) fn timeout(&self) -> Option<Instant> {
        self.accepted_last.filter(|(key, _)| self.cancelled.contains(key)).map(|(_, due)| due)
    }
}

/// Operations of handles.
impl Inner {
    /// Opens a stream, and begins an exchange on it in the same batch of output.
    pub(in crate::driver) fn poll_open_exchange(
        &mut self,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
        lent: Option<&Bytes>,
        is_unary: bool,
        now: Instant,
    ) -> Poll<io::Result<(CellId, usize)>> {
        let id = ready!(self.poll_open(cx, is_unary, now)).map_err(unread)?;
        if let Some(lent) = lent {
            self.lend(id, lent);
        }
        // The SYN may have taken the last room in the output. A new stream has its whole window, so this write takes a byte or more.
        let written = self.write(id, parts, self.room().min(self.rest_of_turn(id)).max(1));
        let exchange = &mut self.cells[id].exchange;
        exchange.is_unaccepted = true;
        exchange.begun_in = self.exchanges.batch;
        self.exchanges.has_begun = true;
        Poll::Ready(Ok((id, written)))
    }

    /// Begins another exchange on a stream.
    pub(in crate::driver) fn poll_begin(
        &mut self,
        id: CellId,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
        now: Instant,
    ) -> Poll<io::Result<usize>> {
        if !self.takes_streams() {
            return Poll::Ready(Err(unread(OpenError::RemoteGoAway)));
        }
        self.session.advance(now);
        if self.check_pause(now) {
            self.openers.register(cx.waker());
            return Poll::Pending;
        }
        let written = ready!(self.poll_write(id, cx, parts))?;
        self.session.expect_reply(self.cells[id].key);
        self.cells[id].exchange.begun_in = self.exchanges.batch;
        self.exchanges.has_begun = true;
        Poll::Ready(Ok(written))
    }

    pub(in crate::driver) fn is_reusable(&self, id: CellId) -> bool {
        self.cells.get(id).is_some_and(|cell| {
            cell.input.is_empty() && !cell.is_finished && !cell.is_reset && !self.session.has_excess_window(cell.key)
        })
    }

    /// Returns true while the session is in doubt, because this process has paused for so long that the peer's keepalive
    /// may have closed it. A request would then be lost, and nobody could tell that it was not read. So exchanges wait for
    /// a pong. If the session ends instead, they have not begun, and can take another connection.
    #[inline]
    pub(super) fn check_pause(&mut self, now: Instant) -> bool {
        if self.session.has_missed_keepalive(now) {
            self.doubt(now);
        }
        self.exchanges.doubted_at.is_some()
    }

    pub(super) fn doubt(&mut self, now: Instant) {
        if self.exchanges.doubted_at.is_none() {
            self.exchanges.doubted_at = Some(now);
            self.session.ping(now);
            self.wake_driver();
        }
    }

    /// Gives a stream up. Its output that the driver has not taken is never sent.
    pub(in crate::driver) fn cancel(&mut self, id: CellId, now: Instant) {
        let is_running = self.is_running();
        let Some(cell) = self.cells.get_mut(id).filter(|cell| !cell.is_reset) else { return };
        cell.mark_reset();
        if !is_running {
            return;
        }
        let key = cell.key;
        if cell.exchange.written_in == self.exchanges.batch && self.withdraw(key) {
            self.session.forget(key);
        } else if self.may_reset(key, now) {
            self.session.reset(key);
        } else {
            self.session.announce_cancel(key);
            self.exchanges.cancelled.push(key);
        }
        self.wake_openers();
        self.wake_writers();
        self.wake_driver();
    }

    /// Removes a stream's frames from the output. Returns true if its SYN was among them.
    fn withdraw(&mut self, key: StreamKey) -> bool {
        self.session.stream_id(key).is_some_and(|id| self.parts.withdraw(self.session.output_mut(), id))
    }

    fn may_reset(&self, key: StreamKey, now: Instant) -> bool {
        !self.session.is_unacknowledged(key)
            && self.exchanges.accepted_last.is_none_or(|(last, due)| last != key || due <= now)
    }
}

/// Operations of the driver.
impl Inner {
    pub(super) fn on_accepted(&mut self, key: StreamKey, now: Instant) {
        self.exchanges.accepted_last = Some((key, now + FIRST_READ_MAX));
        if let Some(cell) = self.cell_of(key) {
            cell.exchange.is_unaccepted = false;
        }
    }

    /// Ends the doubt about the session, unless the pong is for an earlier ping.
    pub(super) fn on_pong(&mut self, round_trip: Duration, now: Instant) {
        if self.exchanges.doubted_at.take_if(|at| *at + round_trip <= now).is_some() {
            self.wake_openers();
        }
    }

    /// Notes that the peer has sent data or FIN on a stream.
    #[inline]
    pub(super) fn on_response(&mut self, key: StreamKey) {
        self.exchanges.accepted_last.take_if(|(last, _)| *last == key);
    }

    /// Sends the RSTs that have become safe.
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
        self.wake_openers();
    }

    /// Fails the exchanges without a response, after the peer has said that it is drained.
    pub(super) fn on_drained(&mut self) {
        for (_, cell) in self.cells.iter_mut().filter(|(_, cell)| !cell.is_reset && cell.exchange.begun_in != 0) {
            cell.exchange.unread = Some(OpenError::RemoteGoAway);
            cell.mark_reset();
        }
    }

    /// Withdraws the exchanges that are still in the output when the session ends.
    pub(super) fn withdraw_queued(&mut self) {
        let batch = self.exchanges.batch;
        let queued = self.cells.iter_mut().filter(|(_, cell)| !cell.is_reset && cell.exchange.begun_in == batch);
        let keys = queued.map(|(_, cell)| {
            cell.exchange.unread = Some(OpenError::Over);
            cell.key
        });
        for key in keys.collect::<Vec<_>>() {
            self.withdraw(key);
        }
    }
}

impl Exchange {
    /// Notes that the peer has sent data, which only an accepted stream can have.
    #[inline]
    pub(super) fn on_data(&mut self) {
        self.is_unaccepted = false;
    }

    /// Notes a RST of the peer. In place of an ACK, it refuses the stream.
    pub(super) fn on_reset(&mut self) {
        if self.is_unaccepted {
            self.unread = Some(OpenError::RemoteGoAway);
        }
    }
}
