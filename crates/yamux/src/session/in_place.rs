//! Lets the connection's owner read the payload of a large frame into its message's own buffer, instead of copying it
//! there from a read buffer.
//!
//! Such a read also takes the header of the next frame, so a series of large frames needs only one read for each. That
//! header and the payload's last byte go through [`Session::receive`] as usual. The end of a frame and its events are
//! therefore always handled in that one place.
use std::time::Instant;

use super::{Session, StreamKey};
use crate::frame::HEADER_BYTES;

/// The minimum length of a frame whose payload is read directly into its message's buffer, with a system call of its
/// own.
pub(super) const LARGE_FRAME_BYTES: u32 = 128 * 1024;

/// What the next read should take, within or after a large frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextRead {
    /// Read only the next frame's header, because the previous frame was large and the next one probably is too.
    Header,
    /// The given number of bytes, which are the rest of this stream's frame and the next header.
    Payload(StreamKey, usize),
}

/// Extra methods of a [`Session`] for reading the payload of a large frame directly into its message's buffer, without
/// a copy.
pub trait InPlaceExt {
    /// Returns what to read next, or `None` if the next read should take whatever is available.
    fn next_read(&self) -> Option<NextRead>;

    /// Records that `read` bytes were read for a [`NextRead::Payload`], and returns how many of them stay in the
    /// message's buffer.
    ///
    /// Treat those like an [`Event::Data`](super::Event::Data) with `more` set. Pass the remaining bytes to
    /// [`receive`](Session::receive).
    fn receive_in_place(&mut self, read: usize, now: Instant) -> usize;
}

impl<T> InPlaceExt for Session<T> {
    #[inline]
    fn next_read(&self) -> Option<NextRead> {
        match (self.is_frame_large, self.body.remaining()) {
            (false, _) => None,
            (true, 0) => Some(NextRead::Header),
            (true, rest) => Some(NextRead::Payload(self.body.stream?, rest + HEADER_BYTES)),
        }
    }

    fn receive_in_place(&mut self, read: usize, now: Instant) -> usize {
        let count = read.min(self.body.remaining().saturating_sub(1));
        if let Some(stream) = self.body.stream.filter(|_| count > 0) {
            (self.clock, self.last_input) = (now, now);
            self.body.remaining -= count as u32;
            self.confirm_reading(stream);
        }
        count
    }
}
