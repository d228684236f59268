//! Received data of one stream, until it is read.
use std::{collections::VecDeque, mem::take};

use bytes::Bytes;

/// Length from which a chunk takes no more data.
const FULL_BYTES: usize = 8 * 1024;

/// A queue of bytes. Small frames share a chunk, so a peer cannot order an allocation for each byte. Large frames get a chunk each, so
/// they are not copied again as the queue grows.
#[derive(Debug, Default)]
pub struct Chunks {
    full: VecDeque<Vec<u8>>,
    last: Vec<u8>,
    len: usize,
}

impl Chunks {
    /// Appends a copy of `bytes`.
    #[inline]
    pub fn push(&mut self, bytes: &[u8]) {
        if self.last.len() >= FULL_BYTES && !bytes.is_empty() {
            // Spare capacity would be memory beyond the stream's window.
            self.last.shrink_to_fit();
            self.full.push_back(take(&mut self.last));
        }
        self.last.extend_from_slice(bytes);
        self.len += bytes.len();
    }

    /// Takes the oldest chunk, which is never empty.
    #[inline]
    pub fn pop(&mut self) -> Option<Bytes> {
        if self.is_empty() {
            return None;
        }
        let chunk = self.full.pop_front().unwrap_or_else(|| take(&mut self.last));
        self.len -= chunk.len();
        Some(chunk.into())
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
