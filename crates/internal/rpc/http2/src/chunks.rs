//! A buffer for the data that one stream has received and that has not been read yet.
use std::{collections::VecDeque, mem::take};

use bytes::Bytes;

/// Once the last chunk of the queue has this many bytes, further data starts a new chunk. A frame of at least this size
/// may also be queued without a copy.
const FULL_BYTES: usize = 8 * 1024;

/// A queue of received bytes, stored in chunks.
///
/// Small frames are appended to a common chunk, so a peer cannot force an allocation for each byte. Large frames get a
/// chunk each, so they are not copied again as the queue grows.
#[derive(Debug, Default)]
pub struct Chunks {
    full: VecDeque<Bytes>,
    last: Vec<u8>,
    len: usize,
}

impl Chunks {
    /// Appends a copy of `bytes`.
    #[inline]
    pub fn push(&mut self, bytes: &[u8]) {
        self.push_shared(bytes, None);
    }

    /// Appends `bytes`. A large frame that lies within `buffer` shares that buffer, and any other is copied.
    #[inline]
    pub fn push_shared(&mut self, bytes: &[u8], buffer: Option<&Bytes>) {
        // `bytes` may lie outside `buffer`: a frame that spans two reads was reassembled in another buffer.
        let buffer = buffer.filter(|buffer| bytes.len() >= FULL_BYTES && is_within(bytes, buffer));
        let ends_chunk = self.last.len() >= FULL_BYTES || buffer.is_some() && !self.last.is_empty();
        if ends_chunk && !bytes.is_empty() {
            // Drop the chunk's spare capacity, which would be memory that the stream's window does not account for.
            self.full.push_back(take(&mut self.last).into_boxed_slice().into());
        }
        match buffer {
            Some(buffer) => self.full.push_back(buffer.slice_ref(bytes)),
            None => self.last.extend_from_slice(bytes),
        }
        self.len += bytes.len();
    }

    /// Takes the oldest chunk, which is never empty.
    #[inline]
    pub fn pop(&mut self) -> Option<Bytes> {
        if self.is_empty() {
            return None;
        }
        let chunk = self.full.pop_front().unwrap_or_else(|| take(&mut self.last).into());
        self.len -= chunk.len();
        Some(chunk)
    }

    /// Returns the number of bytes in all chunks.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns true if there is no byte.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }
}

fn is_within(part: &[u8], whole: &[u8]) -> bool {
    let (part, whole) = (part.as_ptr_range(), whole.as_ptr_range());
    whole.start <= part.start && part.end <= whole.end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_frames_within_the_buffer_share_it_and_the_order_stays() {
        let buffer = Bytes::from(vec![1; 2 * FULL_BYTES]);
        let frames = [&buffer[..3], &buffer[3..], &[2; FULL_BYTES], &buffer[..5]];
        let mut chunks = Chunks::default();
        for frame in frames {
            chunks.push_shared(frame, Some(&buffer));
        }
        let popped: Vec<_> = std::iter::from_fn(|| chunks.pop()).collect();
        assert_eq!(popped, frames);
        assert!(popped.iter().map(|chunk| is_within(chunk, &buffer)).eq([false, true, false, false]));
    }
}
