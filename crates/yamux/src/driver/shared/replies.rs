//! Receives RPC replies even while the tasks that wait for them are not polled.
//!
//! If a reply's flow-control window opened only as the reply is read, a future that is not polled for a while would force the peer to
//! buffer the reply or to drop it. The caller will load the whole reply into memory anyway, so the connection's task sends window updates
//! as the bytes arrive.
//!
//! A caller that took the bytes as they arrived would also be woken for every socket read, and would copy every byte once more. So a caller
//! may register a [`ReplyBuffer`] callback, which finds the reply's length and reserves space for it. The caller is then woken only when
//! the reply is complete.

use super::{Cell, CellId, Inner};
use crate::frame::HEADER_BYTES;
use crate::session::{Session, StreamKey};
use crate::{
    driver::now,
    session::{growth::GrowthExt as _, in_place::InPlaceExt as _},
};
use bytes::BytesMut;
use std::task::Waker;

/// A callback that finds a reply's length and reserves space for the reply.
///
/// It gets the bytes that have arrived so far, and the stream's window. If the reply is to be received whole, it
/// returns the reply's length, and reserves space for the rest of the reply or at least for one window. It is called
/// again when that space is full. If it returns `None`, it is called again when more bytes have arrived.
pub type ReplyBuffer = fn(&mut BytesMut, usize) -> Option<u32>;

/// Length from which a complete frame may be the start of a large RPC reply. A shorter frame is simply buffered, without asking the
/// [`ReplyBuffer`] callback to reserve space for the whole reply.
const FIRST_FRAME_BYTES_MIN: usize = 16 * 1024;

/// The number of bytes from the start of an RPC reply's frame that are buffered first, so that the [`ReplyBuffer`] callback can read the
/// reply's length and reserve space before the rest is copied.
const SHOWN_BYTES: usize = 512;

/// The reply that a stream's reader waits for. The stream's input starts with the unread part of that reply.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reply {
    /// The maximum number of bytes of a reply of unknown length for which window updates are sent before the caller reads them. It is 0 if
    /// no reply is awaited.
    bytes_max: u32,
    buffer: Option<ReplyBuffer>,
    /// The reply's length in bytes, as the `buffer` callback has reported it, or 0 while it is unknown.
    length: u32,
    /// The number of bytes at the start of the stream's unread input that have already been returned to its
    /// flow-control window.
    credited: u32,
}

impl Reply {
    /// Records that the application has read `count` bytes. Returns how many of them were already returned to the flow-control window when
    /// they arrived.
    #[inline]
    pub(super) fn on_read(&mut self, count: usize) -> usize {
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let credited = count.min(self.credited);
        *self =
            Self { length: self.length.saturating_sub(count), credited: self.credited - credited, ..Self::default() };
        credited as usize
    }
}

impl Cell {
    /// Returns true if the stream is open and is receiving an RPC reply whose length is known, and part of that reply is still missing.
    #[inline]
    pub(super) fn is_within_reply(&self) -> bool {
        self.input.len() < self.reply.length as usize && !self.is_finished && !self.is_reset
    }

    /// Appends data to the input. `more` is true if the rest of its frame has not arrived yet.
    #[inline]
    fn receive(&mut self, mut bytes: &[u8], more: bool, window: impl FnOnce() -> usize) {
        match self.reply.buffer {
            Some(make_room) if self.reply.length == 0 && (more || bytes.len() >= FIRST_FRAME_BYTES_MIN) => {
                // Append only the first bytes, from which `make_room` learns the reply's length and reserves space. The rest is then copied
                // only once, as the buffer need not grow again.
                let shown;
                (shown, bytes) = bytes.split_at(bytes.len().min(SHOWN_BYTES));
                self.input.extend_from_slice(shown);
                self.reply.length = make_room(&mut self.input, window()).unwrap_or(0);
            }
            Some(make_room) if self.is_within_reply() && self.input.capacity() - self.input.len() < bytes.len() => {
                make_room(&mut self.input, window());
            }
            _ => {}
        }
        if more && self.reply.length == 0 && self.input.len() < FIRST_FRAME_BYTES_MIN {
            // Reserve double. The rest of the frame then often fits without a reallocation, which would copy this part
            // again.
            self.input.reserve(2 * bytes.len());
        }
        self.input.extend_from_slice(bytes);
    }

    /// Credits the bytes of the reply that have arrived to the stream's window. A small reply needs no further window,
    /// so it is credited only when it is read.
    #[inline]
    fn credit_reply<T>(&mut self, session: &mut Session<T>) {
        let (arrived, Reply { bytes_max, length, credited, .. }) = (self.input.len(), self.reply);
        let limit = match length {
            0 if arrived < FIRST_FRAME_BYTES_MIN => return,
            0 => bytes_max,
            _ => length,
        };
        let due = arrived.min(limit as usize).saturating_sub(credited as usize);
        if due == 0 {
            return;
        }
        self.reply.credited += due as u32;
        if length > 0 {
            session.expect_rest(self.key, (length as usize).saturating_sub(arrived));
        }
        session.consumed_adaptively(self.key, due, 0, || (now(), usize::MAX));
    }
}

impl Inner {
    /// Records that a task waits for an RPC reply on a stream. Pass `buffer`, the callback that reads the reply's length, only if the
    /// stream's next byte is the start of a reply.
    pub(in crate::driver) fn await_reply(&mut self, id: CellId, bytes_max: u32, buffer: Option<ReplyBuffer>) {
        if let Some(cell) = self.cells.get_mut(id).filter(|cell| cell.reply.length == 0) {
            (cell.reply.bytes_max, cell.reply.buffer) = (bytes_max, buffer);
        }
    }

    /// Appends received data to the input buffer of a stream that the application has not dropped. Returns the reading task's waker, unless
    /// a reply of known length is still incomplete.
    #[inline]
    pub(super) fn on_data(&mut self, id: CellId, bytes: &[u8], more: bool) -> Option<Waker> {
        let (session, cell) = (&mut self.session, self.cells.get_mut(id)?);
        let key = cell.key;
        cell.exchange.on_data();
        cell.receive(bytes, more, || session.outstanding(key));
        cell.credit_reply(session);
        if cell.is_within_reply() { None } else { cell.reader.take() }
    }

    /// Takes the buffer in which a stream collects an RPC reply, so that `bytes` bytes can be read from the socket directly into it.
    ///
    /// Returns `None` unless they fit into the buffer and belong to that reply, apart from the next frame's header.
    pub(in crate::driver) fn take_reply(&mut self, key: StreamKey, bytes: usize) -> Option<BytesMut> {
        let cell = self.cell_of(key).filter(|cell| cell.is_within_reply())?;
        let end = cell.input.len() + bytes;
        (end <= cell.input.capacity().min(cell.reply.length as usize + HEADER_BYTES))
            .then(|| std::mem::take(&mut cell.input))
    }

    /// Returns a stream's reply buffer after a socket read has appended `read` bytes directly to it.
    ///
    /// The frame's final byte and the next frame's header must still go through the session's parser. If they were read, this moves them to
    /// `rest`, and returns their number.
    pub(in crate::driver) fn return_reply(
        &mut self,
        key: StreamKey,
        mut reply: BytesMut,
        read: usize,
        rest: &mut [u8],
    ) -> usize {
        let now = now();
        self.check_pause(now);
        let in_place = self.session.receive_in_place(read, now);
        let end = reply.len() - read + in_place;
        rest[..read - in_place].copy_from_slice(&reply[end..]);
        reply.truncate(end);
        if let Some(cell) = self.session.get(key).copied().flatten().and_then(|id| self.cells.get_mut(id)) {
            cell.input = reply;
            cell.credit_reply(&mut self.session);
        }
        read - in_place
    }
}
