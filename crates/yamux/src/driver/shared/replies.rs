//! Large replies, which the driver receives whole before it wakes their reader.
//!
//! A reader that takes each piece as it arrives is woken for every read of the connection, and copies every byte once more. And if its
//! future is not polled for a while, the peer has to keep the reply, or give it up. So a reader may leave a [`ReplyBuffer`], which makes
//! room for the reply. The reader would take all of it into memory anyway, so the driver opens the window by itself as the bytes arrive.

use super::{Cell, CellId, Inner};
use crate::frame::HEADER_BYTES;
use crate::session::{Session, StreamKey};
use crate::{
    driver::now,
    session::{growth::GrowthExt as _, in_place::InPlaceExt as _},
};
use bytes::BytesMut;
use std::task::Waker;

/// Gets the bytes of a reply that have arrived, and the stream's window. If the reply is to be received whole, it returns the reply's
/// length, and makes room for its rest or at least for that window. It is called again when that room is used up.
pub type ReplyBuffer = fn(&mut BytesMut, usize) -> Option<u32>;

/// Length from which a whole frame may be the beginning of a large reply.
const FIRST_FRAME_BYTES_MIN: usize = 16 * 1024;

/// Bytes of a reply that a [`ReplyBuffer`] gets to see, beyond those of earlier frames.
const SHOWN_BYTES: usize = 512;

impl Cell {
    /// Returns true while the driver receives a reply into its buffer.
    #[inline]
    pub(super) fn is_within_reply(&self) -> bool {
        self.input.len() < self.reply_bytes as usize && !self.is_finished && !self.is_reset
    }

    /// Appends data to the input. `more`: its frame goes on. Returns the number of bytes that a reply's buffer has taken.
    #[inline]
    fn receive(&mut self, mut bytes: &[u8], more: bool, window: impl FnOnce() -> usize) -> usize {
        let in_reply = |cell: &Self| cell.input.len().min(cell.reply_bytes as usize);
        let before = in_reply(self);
        match self.reply_buffer {
            Some(make_room) if self.reply_bytes == 0 && (more || bytes.len() >= FIRST_FRAME_BYTES_MIN) => {
                let shown;
                (shown, bytes) = bytes.split_at(bytes.len().min(SHOWN_BYTES));
                self.input.extend_from_slice(shown);
                self.reply_bytes = make_room(&mut self.input, window()).unwrap_or(0);
                self.reply_buffer.take_if(|_| self.reply_bytes == 0);
            }
            Some(make_room) if self.is_within_reply() && self.input.capacity() - self.input.len() < bytes.len() => {
                make_room(&mut self.input, window());
            }
            _ => {}
        }
        if more && self.reply_bytes == 0 && self.input.len() < FIRST_FRAME_BYTES_MIN {
            // The rest of the frame often fits then, and this part is not copied again.
            self.input.reserve(2 * bytes.len());
        }
        self.input.extend_from_slice(bytes);
        in_reply(self) - before
    }

    fn credit_reply<T>(&self, session: &mut Session<T>, bytes: usize) {
        session.expect_rest(self.key, (self.reply_bytes as usize).saturating_sub(self.input.len()));
        session.consumed_adaptively(self.key, bytes, 0, || (now(), usize::MAX));
    }
}

impl Inner {
    /// Leaves a [`ReplyBuffer`] for a stream whose next byte begins a reply.
    pub(in crate::driver) fn await_reply(&mut self, id: CellId, reply_buffer: ReplyBuffer) {
        if let Some(cell) = self.cells.get_mut(id).filter(|cell| cell.reply_bytes == 0) {
            cell.reply_buffer = Some(reply_buffer);
        }
    }

    /// Gives data to a stream that has a handle. Returns its reader, if that has something to read.
    #[inline]
    pub(super) fn on_data(&mut self, id: CellId, bytes: &[u8], more: bool) -> Option<Waker> {
        let (session, cell) = (&mut self.session, self.cells.get_mut(id)?);
        let key = cell.key;
        cell.exchange.on_data();
        let in_reply = cell.receive(bytes, more, || session.outstanding(key));
        if in_reply > 0 {
            cell.credit_reply(session, in_reply);
        }
        if cell.is_within_reply() { None } else { cell.reader.take() }
    }

    /// Takes the buffer of a reply for a [read in place](crate::session::NextRead::Payload) of so many bytes, if they are all for that reply.
    pub(in crate::driver) fn take_reply(&mut self, key: StreamKey, bytes: usize) -> Option<BytesMut> {
        let cell = self.cell_of(key).filter(|cell| cell.is_within_reply())?;
        let end = cell.input.len() + bytes;
        (end <= cell.input.capacity().min(cell.reply_bytes as usize + HEADER_BYTES))
            .then(|| std::mem::take(&mut cell.input))
    }

    /// Puts that buffer back, to which so many bytes were `read`. Those that do not stay in place move to `rest`; returns their number.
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
            cell.credit_reply(&mut self.session, in_place);
        }
        read - in_place
    }
}
