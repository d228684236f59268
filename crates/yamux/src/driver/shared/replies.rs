//! Receives replies whether or not their readers are polled.
//!
//! If a reply's window opened only as the reply is read, a future that is not polled for a while would force the peer
//! to buffer the reply or to drop it. The reader will load the whole reply into memory anyway, so the driver sends
//! window updates as the bytes arrive.
//!
//! A reader that took each piece as it arrived would also be woken for every read of the connection, and would copy
//! every byte once more. So a reader may register a [`ReplyBuffer`], which finds the reply's length and reserves space
//! for it. The reader is then woken only when the reply is complete.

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

/// Length from which a complete frame may be the start of a large reply. Shorter ones skip the [`ReplyBuffer`].
const FIRST_FRAME_BYTES_MIN: usize = 16 * 1024;

/// The maximum number of bytes of a new frame that are appended to a reply before the [`ReplyBuffer`] callback is asked
/// for the reply's length.
const SHOWN_BYTES: usize = 512;

/// The reply that a stream's reader waits for. The stream's input starts with the unread part of that reply.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reply {
    /// Maximum number of bytes that the driver receives without waiting for the reader. 0 if no reply is awaited.
    bytes_max: u32,
    buffer: Option<ReplyBuffer>,
    /// The reply's length in bytes, as the `buffer` callback has reported it, or 0 while it is unknown.
    length: u32,
    /// The number of bytes at the start of the stream's unread input that have already been returned to its
    /// flow-control window.
    credited: u32,
}

impl Reply {
    /// Notes that the reader has taken `count` bytes, and returns how many of them have been credited already.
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
    /// Returns true while the driver receives a reply of a known length into its buffer.
    #[inline]
    pub(super) fn is_within_reply(&self) -> bool {
        self.input.len() < self.reply.length as usize && !self.is_finished && !self.is_reset
    }

    /// Appends data to the input. `more` is true if the rest of its frame has not arrived yet.
    #[inline]
    fn receive(&mut self, mut bytes: &[u8], more: bool, window: impl FnOnce() -> usize) {
        match self.reply.buffer {
            Some(make_room) if self.reply.length == 0 && (more || bytes.len() >= FIRST_FRAME_BYTES_MIN) => {
                // Append only the start before the buffer is sized, so that the bulk of the data is copied once.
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
    /// Records that a stream's reader waits for a reply. If `buffer` is given, the reply starts at the stream's next
    /// byte.
    pub(in crate::driver) fn await_reply(&mut self, id: CellId, bytes_max: u32, buffer: Option<ReplyBuffer>) {
        if let Some(cell) = self.cells.get_mut(id).filter(|cell| cell.reply.length == 0) {
            (cell.reply.bytes_max, cell.reply.buffer) = (bytes_max, buffer);
        }
    }

    /// Delivers data to a stream that has a handle. Returns the reader's waker if the reader now has something to read.
    #[inline]
    pub(super) fn on_data(&mut self, id: CellId, bytes: &[u8], more: bool) -> Option<Waker> {
        let (session, cell) = (&mut self.session, self.cells.get_mut(id)?);
        let key = cell.key;
        cell.exchange.on_data();
        cell.receive(bytes, more, || session.outstanding(key));
        cell.credit_reply(session);
        if cell.is_within_reply() { None } else { cell.reader.take() }
    }

    /// Takes out a reply's buffer for a [read in place](crate::session::NextRead::Payload) of `bytes` bytes. Returns
    /// `None` unless they fit into the buffer and belong to that reply, apart from the next frame's header.
    pub(in crate::driver) fn take_reply(&mut self, key: StreamKey, bytes: usize) -> Option<BytesMut> {
        let cell = self.cell_of(key).filter(|cell| cell.is_within_reply())?;
        let end = cell.input.len() + bytes;
        (end <= cell.input.capacity().min(cell.reply.length as usize + HEADER_BYTES))
            .then(|| std::mem::take(&mut cell.input))
    }

    /// Puts a reply's buffer back after `read` bytes were appended to it. The last of those bytes must still go through
    /// the session's parser, so this moves them to `rest` and returns their number.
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
