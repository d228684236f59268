//! Implements reading, writing and closing for a stream's handle, on the state that the handle shares with the
//! connection's task.

use super::exchanges::ExchangePhase;
use super::{Cell, CellId, Inner, over, was_reset};
use crate::frame::HEADER_BYTES;
use crate::session::StreamKey;
use crate::{
    driver::{OUTPUT_WRITERS_MAX, now},
    session::{growth::GrowthExt as _, send::BatchingExt as _},
};
use bytes::{Buf, BytesMut};
use std::io::{self, IoSlice};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::io::ReadBuf;

/// The delay before a stream is reset whose handle was dropped and whose peer has exhausted its send window.
///
/// The peer can read the reply in that time; after the reset, Go's yamux discards it. Go's HTTP server delays the reset
/// of a socket by the same time.
const RESET_DELAY: Duration = Duration::from_millis(500);

const OVERDUE: &str = "the yamux stream was reset, because the peer did not acknowledge or close it in time";

/// The number of bytes that a stream has added to one batch, which is the output for one write to the connection. It is
/// counted so that no stream takes more than its share of a batch.
#[derive(Debug, Default)]
pub(super) struct BatchShare {
    batch_number: u64,
    bytes: usize,
}

impl BatchShare {
    pub(super) fn bytes_in(&self, batch_number: u64) -> usize {
        if self.batch_number == batch_number { self.bytes } else { 0 }
    }
}

impl Cell {
    /// Returns the error of a stream that was reset, or whose session is over.
    fn error(&self, is_over: bool) -> io::Error {
        match self.exchange.progress {
            ExchangePhase::Unread(cause) => io::Error::new(io::ErrorKind::NotConnected, cause),
            _ if self.is_overdue => io::Error::new(io::ErrorKind::ConnectionReset, OVERDUE),
            _ if is_over => over(),
            _ => was_reset(),
        }
    }

    /// Returns what a reader gets at the peer's FIN.
    fn end_of_input(&self) -> io::Result<usize> {
        match self.exchange.progress {
            ExchangePhase::Unread(_) => Err(self.error(false)),
            ExchangePhase::Accepted if !self.exchange.request.is_empty() => {
                Err(io::Error::new(io::ErrorKind::BrokenPipe, "the server closed it during the request"))
            }
            _ => Ok(0),
        }
    }
}

impl Inner {
    pub(in crate::driver) fn stream_key(&self, id: CellId) -> Option<StreamKey> {
        self.cells.get(id).map(|cell| cell.key)
    }

    pub(in crate::driver) fn poll_read(
        &mut self,
        id: CellId,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if into.remaining() == 0 {
            return Poll::Ready(Ok(()));
        }
        let copy = |input: &mut BytesMut| {
            let count = input.len().min(into.remaining());
            into.put_slice(&input[..count]);
            input.advance(count);
        };
        self.poll_input(id, cx, copy).map_ok(drop)
    }

    /// Lets `take` remove bytes from the stream's input once there are any, and returns their number. 0 is the end of the stream.
    pub(in crate::driver) fn poll_input(
        &mut self,
        id: CellId,
        cx: &mut Context<'_>,
        take: impl FnOnce(&mut BytesMut),
    ) -> Poll<io::Result<usize>> {
        let is_over = !self.is_running();
        let Some(cell) = self.cells.get_mut(id) else { return Poll::Ready(Err(over())) };
        if cell.input.is_empty() || cell.is_within_reply() {
            // A reset after the peer's FIN does not turn the end of the data into an error.
            return match cell {
                Cell { is_finished: true, .. } => Poll::Ready(cell.end_of_input()),
                Cell { is_reset: true, .. } => Poll::Ready(Err(cell.error(is_over))),
                Cell { reader, .. } => {
                    *reader = Some(cx.waker().clone());
                    Poll::Pending
                }
            };
        }
        let available = cell.input.len();
        take(&mut cell.input);
        let count = available - cell.input.len();
        if cell.input.is_empty() {
            cell.input = BytesMut::new(); // an idle stream holds no buffer
        }
        let (key, credited) = (cell.key, cell.reply.on_read(count));
        let before = self.session.output_len();
        self.session.consumed_adaptively(key, count - credited, 0, || (now(), usize::MAX));
        if credited > 0 {
            self.session.end_reply(key);
        }
        if self.session.output_len() > before {
            self.session.probe_round_trip(now);
            self.wake_driver();
        }
        Poll::Ready(Ok(count))
    }

    pub(in crate::driver) fn poll_write(
        &mut self,
        id: CellId,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let key = match self.writable_key(id) {
            Ok(key) => key,
            Err(error) => return Poll::Ready(Err(error)),
        };
        let length = length_of(parts);
        if length == 0 {
            return Poll::Ready(Ok(0));
        }
        let (in_batch, window) =
            (self.cells[id].turn.bytes_in(self.batch_number), self.session.send_window(key) as usize);
        let room = self.room().min(self.session.frame_bytes_max().saturating_sub(in_batch));
        if let count @ 1.. = length.min(room).min(window) {
            self.write_frame(key, parts, count);
            self.cells[id].turn = BatchShare { batch_number: self.batch_number, bytes: in_batch + count };
            self.wake_driver();
            return Poll::Ready(Ok(count));
        }
        self.cells[id].writer = Some(cx.waker().clone());
        if room == 0 && self.output_waiters.iter().all(|(waiting, _)| *waiting != id) {
            self.output_waiters.push((id, length.min(window)));
        }
        Poll::Pending
    }

    /// Reserves space for `bytes` more bytes in the output.
    pub(super) fn reserve_output(&mut self, bytes: usize) {
        let output = self.session.output_mut();
        if output.capacity() - output.len() < bytes {
            // Each reallocation copies all earlier frames. So grow in one step to the length of the previous batch or,
            // if the output is large already, to its limit.
            let is_large = output.len() >= OUTPUT_WRITERS_MAX / 8;
            let expected = if is_large { OUTPUT_WRITERS_MAX } else { self.last_output_bytes.min(OUTPUT_WRITERS_MAX) };
            output.reserve(bytes.max((HEADER_BYTES + expected).saturating_sub(output.len())));
        }
    }

    /// Puts the first `count` bytes of `parts` into one frame. The stream's window has room for them.
    fn write_frame(&mut self, key: StreamKey, parts: &[IoSlice<'_>], mut count: usize) {
        self.reserve_output(HEADER_BYTES + count);
        let frame = self.session.begin_data(key);
        for part in parts {
            let part = &part[..part.len().min(count)];
            self.session.output_mut().extend_from_slice(part);
            count -= part.len();
        }
        self.session.end_data(frame);
    }

    fn writable_key(&self, id: CellId) -> io::Result<StreamKey> {
        let cell = self.cells.get(id).ok_or_else(over)?;
        if cell.is_reset || !self.is_running() {
            Err(cell.error(!self.is_running()))
        } else if self.session.is_open_for_write(cell.key) {
            Ok(cell.key)
        } else {
            Err(io::Error::new(io::ErrorKind::BrokenPipe, "the yamux stream was finished"))
        }
    }

    /// Sends FIN after all written data. A repeated call changes nothing.
    pub(in crate::driver) fn finish(&mut self, id: CellId, now: Instant) -> io::Result<()> {
        let cell = self.cells.get(id).filter(|_| self.is_running()).ok_or_else(over)?;
        if cell.is_reset {
            return Err(was_reset());
        }
        let key = cell.key;
        self.session.advance(now);
        self.session.finish(key);
        self.wake_driver();
        Ok(())
    }

    pub(in crate::driver) fn reset(&mut self, id: CellId) {
        let Some(cell) = self.cells.get_mut(id) else { return };
        cell.mark_reset();
        let key = cell.key;
        if self.is_running() {
            self.session.reset(key);
            self.wake_driver();
        }
    }

    /// Handles the drop of a stream's handle. Sends FIN if that has not been done, and keeps the stream until the
    /// peer's FIN or the close timeout. Unread and later data is discarded without a window update.
    pub(in crate::driver) fn drop_handle(&mut self, id: CellId, now: Instant) {
        if self.cells.get(id).is_some_and(|cell| !cell.exchange.request.is_empty()) {
            self.cancel(id, now);
        }
        let Some(cell) = self.cells.try_remove(id) else { return };
        self.output_waiters.retain(|(waiting, _)| *waiting != id);
        if let Some(place) = self.session.get_mut(cell.key) {
            *place = None;
        }
        if self.is_running() && !cell.is_reset {
            self.session.advance(now);
            self.session.finish(cell.key);
            self.reset_if_blocked(cell.key, now);
            self.wake_driver();
        }
    }

    /// Schedules the reset of a dropped stream whose peer has exhausted its window. The peer's writer would otherwise
    /// wait for a window update that never comes.
    pub(super) fn reset_if_blocked(&mut self, key: StreamKey, now: Instant) {
        let Self { session, blocked, .. } = self;
        if session.is_peer_blocked(key) {
            blocked.push(now + RESET_DELAY, key, session.streams(), |key| session.state(key).is_some());
        }
    }
}

fn length_of(parts: &[IoSlice<'_>]) -> usize {
    parts.iter().fold(0, |sum, part| sum.saturating_add(part.len()))
}
