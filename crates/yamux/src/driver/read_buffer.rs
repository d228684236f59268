//! The buffer into which a thread reads from its connections.

use crate::frame::HEADER_BYTES;
use crate::window::INITIAL_WINDOW_BYTES;
use std::ops::{Deref, DerefMut};

const PAGE_BYTES: usize = 4096;

/// A buffer that holds a frame as large as a stream's initial window, so that one system call can read such a frame.
///
/// The buffer is aligned to a page. Linux copies from its own pages with `rep movsb`, which AMD's Zen 3 runs twelve
/// times slower if the destination's offset in its page is 1 to 31 bytes larger than the source's. An unaligned buffer
/// would hit that case, because glibc starts every large allocation 16 bytes into a page.
#[derive(Debug)]
pub struct ReadBuffer {
    bytes: Box<[u8]>,
    start: usize,
}

impl ReadBuffer {
    /// The length of the buffer.
    pub const BYTES: usize = HEADER_BYTES + INITIAL_WINDOW_BYTES as usize;
}

impl Default for ReadBuffer {
    fn default() -> Self {
        let bytes = vec![0; Self::BYTES + PAGE_BYTES].into_boxed_slice();
        Self { start: bytes.as_ptr().addr().wrapping_neg() % PAGE_BYTES, bytes }
    }
}

impl Deref for ReadBuffer {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.bytes[self.start..][..Self::BYTES]
    }
}

impl DerefMut for ReadBuffer {
    #[inline]
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.bytes[self.start..][..Self::BYTES]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_room_begins_at_a_page_boundary() {
        assert_eq!(ReadBuffer::default().as_mut_ptr().addr() % PAGE_BYTES, 0);
    }
}
