//! Lets the payload of a large yamux frame be read from the socket directly into the buffer that collects the RPC message, which saves a
//! copy.
//!
//! Such a read also takes the header of the next frame, so a series of large frames needs only one read for each. That header and the
//! payload's last byte go through [`Session::receive`] as usual, so only that method handles the end of a frame and its events.
use std::time::Instant;

use super::{Session, StreamKey};
use crate::frame::HEADER_BYTES;

/// The minimum length of a frame whose payload is read directly into its message's buffer, with a system call of its
/// own.
pub(super) const LARGE_FRAME_BYTES: u32 = 128 * 1024;

/// Which bytes to read from the socket next, so that the payloads of large frames can go directly into their destination buffers.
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
    /// During or after a large frame, returns which bytes to read from the socket next: the rest of the payload, or only a header. `None`
    /// means an ordinary read of whatever is available.
    fn next_read(&self) -> Option<NextRead>;

    /// Records that `read` bytes of a large frame were read from the socket directly into a message's buffer. Returns how many of them stay
    /// there as payload.
    ///
    /// Treat those as stream data whose frame is not complete yet: no [`Event::Data`](super::Event::Data) reports them. Pass the remaining
    /// bytes to [`receive`](Session::receive).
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
