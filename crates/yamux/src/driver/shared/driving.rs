//! What the connection's task (the driver) does to the state that it shares with the stream handles. It takes output,
//! delivers input, handles timeouts, wakes waiting tasks and ends the session.

use super::{Cell, CellId, Inner, LARGE_WRITE_BYTES, Phase, Status, wake};
use crate::error::{OpenError, SessionError};
use crate::session::{Event, StreamKey, earliest};
use crate::{
    driver::{OUTPUT_WRITERS_MAX, batch::Batch},
    session::{in_place::InPlaceExt as _, send::BatchingExt as _},
};
use std::task::Waker;
use std::time::Instant;

impl Inner {
    pub(in crate::driver) fn begin_poll(&mut self, waker: &Waker) -> Status {
        (self.is_driver_woken, self.has_woken_openers) = (false, false);
        match &mut self.driver {
            Some(known) => known.clone_from(waker),
            none => *none = Some(waker.clone()),
        }
        self.status()
    }

    pub(in crate::driver) fn status(&self) -> Status {
        let begins_exchange = self.can_begin();
        Status {
            waiting: self.output_waiting(),
            has_writers: !self.output_waiters.is_empty() || self.openers_to_wake() > 0,
            can_frame: self.writing == 0 && (begins_exchange || self.can_continue()),
            request_bytes: self.request_bytes,
            next_read: self.session.next_read(),
            // A peer that has announced the end of its graceful shutdown counts as closed, because EOF may never follow
            // its last frame. A transport over standard output, for example, stays open.
            is_closing: self.is_closing() || self.session.is_remote_drained(),
            begins_exchange,
            timeout: earliest(self.session.poll_timeout(), earliest(self.exchanges.timeout(), self.blocked.next())),
        }
    }

    /// Returns the number of bytes that wait to be written to the connection.
    pub(in crate::driver) fn output_waiting(&self) -> usize {
        self.writing + self.output_len()
    }

    /// Returns the number of buffered output bytes that are not yet part of a write to the socket.
    pub(super) fn output_len(&self) -> usize {
        self.parts.len() + self.session.output_len()
    }

    /// Returns the number of bytes that streams may add to the output.
    pub(super) fn room(&self) -> usize {
        OUTPUT_WRITERS_MAX.saturating_sub(self.output_waiting() - self.request_bytes.min(self.writing))
    }

    /// Moves all output into `batch`, which is empty.
    pub(in crate::driver) fn take_output(&mut self, batch: &mut Batch) {
        let before = self.output_len();
        self.frame_requests();
        self.request_bytes = self.output_len() - before;
        std::mem::swap(&mut self.parts, &mut batch.parts);
        self.session.swap_output(&mut batch.frames);
        self.last_output_bytes = batch.frames.len();
        self.writing = batch.len();
        self.batch_number += 1;
    }

    pub(in crate::driver) fn is_closing(&self) -> bool {
        matches!(self.phase, Phase::Closing { .. })
    }

    pub(in crate::driver) fn closes_lingering(&self) -> bool {
        self.phase == Phase::Closing { lingers: true }
    }

    /// Handles input. `readers` gets the tasks that have new data, which the caller wakes after it has released the lock.
    pub(in crate::driver) fn receive(
        &mut self,
        mut input: &[u8],
        now: Instant,
        readers: &mut Vec<Waker>,
    ) -> Result<(), SessionError> {
        // Check whether this process was suspended past the keepalive, before the input updates the session's clock. Input that sat in the
        // socket meanwhile does not prove that the peer still has the session.
        self.check_pause(now);
        while let Some(event) = self.session.receive(&mut input, now)? {
            self.on_event(event, now, readers);
        }
        self.reset_cancelled(now);
        Ok(())
    }

    pub(in crate::driver) fn handle_timeout(&mut self, now: Instant) -> Result<(), SessionError> {
        let streams = self.session.streams();
        let has_paused = self.session.has_missed_keepalive(now);
        self.session.handle_timeout(now)?;
        if has_paused {
            self.doubt(now);
        }
        self.reset_cancelled(now);
        while let Some(key) = self.blocked.pop_due(now) {
            self.session.reset(key);
        }
        // Timeouts have removed streams from the session. Fail the handles that still refer to them.
        if self.session.streams() < streams {
            for (_, cell) in &mut self.cells {
                if cell.key != StreamKey::NONE && self.session.state(cell.key).is_none() {
                    cell.is_overdue |= !cell.is_reset && !cell.is_finished;
                    cell.mark_reset();
                }
            }
        }
        Ok(())
    }

    fn on_event(&mut self, event: Event<'_>, now: Instant, readers: &mut Vec<Waker>) {
        match event {
            Event::Opened(key) => self.on_opened(key),
            Event::Acked(key) => self.on_accepted(key, now),
            Event::GoAway(_) => {
                if self.session.is_remote_drained() {
                    self.on_drained();
                }
                self.fail_queued(OpenError::RemoteGoAway);
                self.openers.wake_first(usize::MAX);
            }
            Event::Data { stream, bytes, more } => {
                self.on_response(stream);
                if let Some(&Some(id)) = self.session.get(stream) {
                    readers.extend(self.on_data(id, bytes, more));
                } else if !more {
                    self.reset_if_blocked(stream, now);
                }
            }
            Event::Writable(stream) => {
                if let Some(&Some(id)) = self.session.get(stream) {
                    self.on_writable(id);
                }
            }
            Event::Finished(stream) => {
                self.on_response(stream);
                if let Some(&Some(id)) = self.session.get(stream) {
                    self.on_finished(id);
                }
            }
            Event::Reset(stream) => {
                if let Some(cell) = self.cell_of(stream) {
                    cell.exchange.on_reset();
                    cell.mark_reset();
                }
                self.session.release(stream);
            }
            Event::Pong { id, rtt } => {
                self.on_pong(rtt, now);
                if let Some(place) = self.pongs.iter().position(|(asked, _)| *asked == id) {
                    let (_, answer) = self.pongs.swap_remove(place);
                    // The caller may have stopped waiting.
                    let _ = answer.send(rtt);
                }
            }
        }
    }

    fn on_opened(&mut self, key: StreamKey) {
        let is_full = self.accept_queue.len() >= self.session.config().accept_backlog as usize;
        if self.accepting.is_off || is_full {
            return self.session.reset(key);
        }
        let cell = self.add_cell(key);
        self.accept_queue.push_back(cell);
        wake(&mut self.accepting.waker);
    }

    pub(super) fn add_cell(&mut self, key: StreamKey) -> CellId {
        let id = self.cells.insert(Cell::new(key));
        if let Some(place) = self.session.get_mut(key) {
            *place = Some(id);
        }
        id
    }

    pub(super) fn cell_of(&mut self, stream: StreamKey) -> Option<&mut Cell> {
        let id = (*self.session.get(stream)?)?;
        self.cells.get_mut(id)
    }

    /// Returns how many of the tasks that wait to open a stream could do so now.
    fn openers_to_wake(&self) -> usize {
        let must_wait = self.openers.is_empty() || self.exchanges.is_in_doubt() || self.room() == 0;
        if must_wait { 0 } else { self.session.opens_left() }
    }

    /// Wakes as many of the tasks that wait to open a stream as can proceed.
    pub(in crate::driver) fn wake_openers(&mut self) {
        if let count @ 1.. = self.openers_to_wake() {
            // Wake the tasks that wait to open a stream only once in each poll. They run after this poll, so their slots in the accept
            // backlog still look free until then.
            if !std::mem::replace(&mut self.has_woken_openers, true) {
                self.openers.wake_first(count);
            }
            if !self.openers.is_empty() {
                // A woken task may have been cancelled, and never open its stream. Schedule another poll of the connection, which then
                // wakes another waiting task in its place.
                self.wake_driver();
            }
        }
    }

    /// Wakes the stream writers that wait for room in the output buffer, unless that buffer is still full.
    ///
    /// Small writes are all woken, and large ones as far as the room lasts. A stream that has already added a maximum-size frame to the
    /// next socket write waits for the write after it.
    pub(in crate::driver) fn wake_writers(&mut self) {
        let mut room = self.room();
        if room == 0 {
            return;
        }
        let (turn_bytes, waiters) = (self.session.frame_bytes_max(), self.output_waiters.len());
        self.output_waiters.retain(|&(id, bytes)| {
            let Some(cell) = self.cells.get_mut(id) else { return false };
            let turn = turn_bytes.saturating_sub(cell.turn.bytes_in(self.batch_number));
            if turn == 0 || room == 0 && bytes >= LARGE_WRITE_BYTES {
                return true;
            }
            room = room.saturating_sub(bytes.min(turn));
            wake(&mut cell.writer);
            false
        });
        if (1..waiters).contains(&self.output_waiters.len()) {
            // A woken writer may never write. Schedule another poll of the connection, which offers the unused buffer space to the writers
            // that still wait.
            self.wake_driver();
        }
    }

    /// Ends the session: from now on, streams can only read buffered data.
    pub(in crate::driver) fn end(&mut self) {
        if matches!(self.phase, Phase::Over | Phase::Ended) {
            return;
        }
        self.phase = Phase::Over;
        self.withdraw_all();
        for (_, cell) in &mut self.cells {
            cell.mark_reset();
        }
        self.output_waiters.clear();
        self.pongs.clear();
        wake(&mut self.accepting.waker);
        self.openers.wake_first(usize::MAX);
    }

    /// Marks the connection as closed, and wakes the tasks that wait for that.
    pub(in crate::driver) fn finish_end(&mut self) {
        self.phase = Phase::Ended;
        self.driver = None;
        self.end_waiters.drain(..).for_each(Waker::wake);
    }

    pub(super) fn is_running(&self) -> bool {
        self.phase == Phase::Running
    }

    pub(in crate::driver) fn wake_driver(&mut self) {
        if let Some(driver) = &self.driver
            && !std::mem::replace(&mut self.is_driver_woken, true)
        {
            driver.wake_by_ref();
        }
    }
}
