//! Queues whole requests, which the connection's task (the driver) then sends without any help from their callers.
//!
//! A caller hands over its whole request, and is not woken again until the response arrives. So a call makes progress
//! while its future is not polled, and a burst of calls costs no wake-ups while it waits for acknowledgements, for room
//! in the output, or for window. Each time the driver takes the output, it appends two groups of frames after the
//! streams' own writes:
//!
//! 1. The first frames of the queued requests, in the order of their arrival. A new stream is opened only now.
//! 2. One further frame of each request that has already begun, round robin.
//!
//! Each group has its own allowance of [`OUTPUT_WRITERS_MAX`] bytes, so a small call never waits until a large one is
//! complete.

use super::exchanges::ExchangePhase;
use super::{Cell, CellId, Inner, LARGE_WRITE_BYTES, wake};
use crate::driver::{OUTPUT_WRITERS_MAX, now, request::Request};
use crate::error::OpenError;
use crate::frame::HEADER_BYTES;
use crate::session::{StreamKey, send::BatchingExt as _};
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Instant;

/// A request queue may have this many entries beyond twice the number of streams before cancelled requests are swept
/// out. It is also the capacity that an empty queue keeps.
const QUEUE_SLACK: usize = 64;

/// Identifies one exchange, which is a request and its response on a stream. A connection never reuses a number, so a
/// stale ID cannot refer to a later exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::driver) struct ExchangeId {
    pub(in crate::driver) cell: CellId,
    pub(in crate::driver) number: u64,
}

/// The RPC requests of a connection that are not completely written. The queues need no limit of their own, because each request has a
/// caller that waits for it.
#[derive(Debug, Default)]
pub(super) struct Requests {
    last_number: u64,
    /// Queued requests that need a new stream. The sequence number orders them relative to the requests in `reusing`.
    opening: VecDeque<(u64, ExchangeId)>,
    /// Queued requests that reuse an idle stream. They overtake the requests that need a new stream while the limit of
    /// unacknowledged streams is reached.
    reusing: VecDeque<(u64, ExchangeId)>,
    /// Partly sent requests whose streams have flow-control credit for another frame, in round-robin order.
    continuing: VecDeque<ExchangeId>,
    /// The requests whose first frames are in the batch being written to the socket, each with the byte range of those frames in the batch.
    begun: Vec<(ExchangeId, Range<usize>)>,
    /// The total length of the batch of frames being written to the socket, including the bytes that are already written.
    batch_bytes: usize,
}

/// The operations with which stream handles queue and withdraw requests.
impl Inner {
    pub(in crate::driver) fn next_exchange_number(&mut self) -> u64 {
        self.requests.last_number += 1;
        self.requests.last_number
    }

    /// Allocates the local state of a stream without sending SYN. The stream is opened on the wire when its first request is sent.
    pub(in crate::driver) fn add_unopened(&mut self, is_unary: bool) -> CellId {
        let mut cell = Cell::new(StreamKey::NONE);
        cell.exchange.is_unary = is_unary;
        self.cells.insert(cell)
    }

    /// Queues an RPC request for the connection's task to send. Returns a fresh number, which will identify the following request on this
    /// stream.
    pub(in crate::driver) fn begin(&mut self, id: ExchangeId, request: Request) -> u64 {
        let place = self.next_exchange_number();
        let (is_running, takes_streams) = (self.is_running(), self.takes_streams());
        let cell = &mut self.cells[id.cell];
        cell.exchange.number = id.number;
        cell.exchange.progress = ExchangePhase::Queued;
        if !takes_streams || cell.is_reset || cell.is_finished {
            self.fail_unread(id.cell, if is_running { OpenError::RemoteGoAway } else { OpenError::Over });
            return place;
        }
        cell.exchange.request = request;
        let queue = if cell.key == StreamKey::NONE { &mut self.requests.opening } else { &mut self.requests.reusing };
        // Cancelled entries are swept out lazily. A search at each cancellation would take quadratic time when a whole
        // burst is cancelled.
        if queue.len() > 2 * self.cells.len() + QUEUE_SLACK {
            queue.retain(|(_, id)| self.cells.get(id.cell).is_some_and(|cell| cell.exchange.is_queued(*id)));
        }
        queue.push_back((place, id));
        self.wake_driver();
        place
    }

    /// Returns true if, as of its last write, the connection has accepted no byte of the request.
    pub(in crate::driver) fn is_unsent(&self, id: ExchangeId) -> bool {
        let Some(cell) = self.cells.get(id.cell).filter(|cell| cell.exchange.number == id.number) else { return false };
        match cell.exchange.progress {
            ExchangePhase::Queued | ExchangePhase::Unread(_) => true,
            ExchangePhase::Idle => false,
            ExchangePhase::Unaccepted | ExchangePhase::Accepted => {
                !cell.is_reset && self.unwritten_beginning(id).is_some()
            }
        }
    }

    /// Withdraws a request if the connection has accepted no byte of it. Returns true if the request will never be
    /// sent.
    pub(in crate::driver) fn withdraw(&mut self, id: ExchangeId) -> bool {
        if !self.is_unsent(id) {
            return false;
        }
        let progress = self.cells[id.cell].exchange.progress;
        if progress == ExchangePhase::Queued
            || !matches!(progress, ExchangePhase::Unread(_)) && self.remove_from_blocked_batch(id)
        {
            self.fail_unread(id.cell, OpenError::Over);
        }
        matches!(self.cells[id.cell].exchange.progress, ExchangePhase::Unread(_))
    }

    /// Returns the request's position in [`Requests::begun`], if its first frame is in the batch being written to the socket and the socket
    /// has accepted no byte of that frame.
    fn unwritten_beginning(&self, id: ExchangeId) -> Option<usize> {
        // Without vectored writes, the connection may be an OpenSSL stream. Such a stream encrypts, and later sends,
        // bytes of a write that it has reported as pending, so those bytes cannot count as unsent.
        if self.writing == 0 || !self.is_vectored {
            return None;
        }
        let written = self.requests.batch_bytes - self.writing;
        self.requests.begun.iter().position(|(begun, frames)| *begun == id && frames.start >= written)
    }

    /// Removes an unsent request's frames from the partly written batch that waits for the socket to become writable.
    ///
    /// Returns false if the frames are not there, or if the connection's task is writing that batch at this moment.
    fn remove_from_blocked_batch(&mut self, id: ExchangeId) -> bool {
        let Some(position) = self.unwritten_beginning(id).filter(|_| !self.blocked_batch.is_empty()) else {
            return false;
        };
        let Requests { begun, batch_bytes, .. } = &mut self.requests;
        let ((_, frames), written) = (begun.remove(position), *batch_bytes - self.writing);
        self.blocked_batch.remove(frames.start - written..frames.end - written);
        for (_, later) in &mut begun[position..] {
            *later = later.start - frames.len()..later.end - frames.len();
        }
        *batch_bytes -= frames.len();
        self.writing -= frames.len();
        let cell = &mut self.cells[id.cell];
        if cell.exchange.progress == ExchangePhase::Unaccepted {
            // The stream's SYN was removed with the request, so the peer never learns of the stream and needs no RST.
            self.session.forget(std::mem::replace(&mut cell.key, StreamKey::NONE));
        }
        self.wake_driver();
        true
    }
}

/// The operations with which the connection's task puts queued requests into frames.
impl Inner {
    /// Returns true if a queued request may send its first frame with the next write to the connection.
    pub(super) fn can_begin(&self) -> bool {
        let Requests { opening, reusing, .. } = &self.requests;
        (!reusing.is_empty() || !opening.is_empty() && self.session.opens_left() > 0)
            && self.is_running()
            && !self.exchanges.is_in_doubt()
    }

    pub(super) fn can_continue(&self) -> bool {
        !self.requests.continuing.is_empty()
    }

    /// Appends frames of the queued RPC requests to the output, just before the output is written to the socket.
    pub(super) fn frame_requests(&mut self) {
        // Count the partly sent requests before `begin_queued` adds new ones to `continuing`, so that a new request gets only its first
        // data frame in this batch. Its bytes are then contiguous, and can be removed as one range if it is cancelled.
        let turns = self.requests.continuing.len();
        self.requests.begun.clear();
        if self.can_begin() {
            self.begin_queued(now());
        }
        let limit = self.output_len() + OUTPUT_WRITERS_MAX;
        for _ in 0..turns {
            if let room @ 1.. = limit.saturating_sub(self.output_len())
                && let Some(id) = self.requests.continuing.pop_front()
                && let Some(cell) = self.cells.get_mut(id.cell).filter(|cell| cell.exchange.number == id.number)
            {
                cell.exchange.awaits_turn = false;
                self.frame_request(id, room);
            }
        }
        self.requests.batch_bytes = self.output_len();
    }

    fn begin_queued(&mut self, now: Instant) {
        if self.check_pause(now) {
            return;
        }
        self.session.advance(now);
        let limit = self.output_len() + OUTPUT_WRITERS_MAX + LARGE_WRITE_BYTES;
        while let room @ 1.. = limit.saturating_sub(self.output_len()) {
            let Requests { opening, reusing, .. } = &mut self.requests;
            // Requests on new streams may not use the batch's last `LARGE_WRITE_BYTES`, so that a request on a reused stream need not wait
            // behind a whole burst of large requests.
            let may_open = room > LARGE_WRITE_BYTES && self.session.opens_left() > 0;
            let is_older = |(place, _): &(u64, _)| reusing.front().is_none_or(|(other, _)| place < other);
            let queue = if may_open && opening.front().is_some_and(is_older) { opening } else { reusing };
            let Some((_, id)) = queue.pop_front() else { break };
            if queue.is_empty() {
                queue.shrink_to(QUEUE_SLACK);
            }
            if self.cells.get(id.cell).is_some_and(|cell| cell.exchange.is_queued(id)) {
                self.begin_request(id, room, now);
            }
        }
    }

    /// Frames the start of a request. A new stream's SYN is framed right before it, so SYN is never sent without data.
    fn begin_request(&mut self, id: ExchangeId, mut room: usize, now: Instant) {
        let start = self.output_len();
        self.reserve_output(2 * HEADER_BYTES + self.cells[id.cell].exchange.request.head_len());
        let cell = &mut self.cells[id.cell];
        if cell.key == StreamKey::NONE {
            match self.session.open_as(now, Some(id.cell), cell.exchange.is_unary) {
                Ok(key) => cell.key = key,
                Err(error) => return self.fail_unread(id.cell, error),
            }
            cell.exchange.progress = ExchangePhase::Unaccepted;
            room -= LARGE_WRITE_BYTES;
        } else {
            self.session.expect_reply(cell.key);
            cell.exchange.progress = ExchangePhase::Accepted;
        }
        self.frame_request(id, room);
        let frames = start..self.output_len();
        self.requests.begun.push((id, frames));
    }

    /// Frames up to `room` bytes of a request, and queues the request for its next frame. If its window is exhausted,
    /// [`Self::on_writable`] queues it later.
    fn frame_request(&mut self, id: ExchangeId, room: usize) {
        let cell = &mut self.cells[id.cell];
        let window = self.session.send_window(cell.key) as usize;
        let count = cell.exchange.request.len().min(room).min(window).min(self.session.frame_bytes_max());
        if count == 0 {
            return;
        }
        self.session.announce_data(cell.key, count);
        cell.exchange.request.pop_into(count, self.session.output_mut(), self.is_vectored.then_some(&mut self.parts));
        if !cell.exchange.request.is_empty() && count < window {
            cell.exchange.awaits_turn = true;
            self.requests.continuing.push_back(id);
        }
    }

    /// Resumes a stream whose send window has opened again.
    pub(super) fn on_writable(&mut self, id: CellId) {
        let Some(Cell { exchange, writer, .. }) = self.cells.get_mut(id) else { return };
        wake(writer);
        let has_rest = !exchange.request.is_empty() && exchange.progress != ExchangePhase::Queued;
        if has_rest && !std::mem::replace(&mut exchange.awaits_turn, true) {
            self.requests.continuing.push_back(ExchangeId { cell: id, number: exchange.number });
        }
    }

    /// Fails the queued requests as unread, because the peer accepts no more requests.
    pub(super) fn fail_queued(&mut self, cause: OpenError) {
        let Requests { opening, reusing, .. } = &mut self.requests;
        for (_, id) in std::mem::take(reusing).into_iter().chain(std::mem::take(opening)) {
            if self.cells.get(id.cell).is_some_and(|cell| cell.exchange.is_queued(id)) {
                self.fail_unread(id.cell, cause);
            }
        }
    }

    /// When the session ends, fails the requests of which no byte was written to the socket, and marks them as unread, so that their
    /// callers can safely retry them.
    pub(super) fn withdraw_all(&mut self) {
        self.fail_queued(OpenError::Over);
        self.requests.continuing.clear();
        for (id, _) in self.requests.begun.clone() {
            self.withdraw(id);
        }
    }
}
