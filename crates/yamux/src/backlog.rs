//! Queue of bytes that a stream wrote beyond its send window, until the peer grants more.

use bytes::{Buf, Bytes};
use std::collections::VecDeque;
use std::time::Instant;

/// Small writes are appended to the backlog's last chunk as long as that chunk stays within this size, in bytes.
const COPIED_CHUNK_BYTES: usize = 16 * 1024;

#[derive(Debug)]
enum Chunk {
    /// Bytes that were copied from the writer, of which `sent` have been sent. Later small writes are appended to them.
    Copied { bytes: Vec<u8>, sent: usize },
    /// A reference-counted buffer of the writer, which is queued without a copy.
    Shared(Bytes),
}

impl Chunk {
    fn rest(&self) -> &[u8] {
        match self {
            Self::Copied { bytes, sent } => &bytes[*sent..],
            Self::Shared(bytes) => bytes,
        }
    }

    fn advance(&mut self, count: usize) {
        match self {
            Self::Copied { sent, .. } => *sent += count,
            Self::Shared(bytes) => bytes.advance(count),
        }
    }
}

/// The bytes that a stream has written and that wait for send window. A stream drops its backlog once that is empty.
#[derive(Debug)]
pub(crate) struct Backlog {
    chunks: VecDeque<Chunk>,
    len: usize,
    /// Time at which bytes last left the backlog, or at which the backlog was created if none have left yet.
    pub(crate) moved: Instant,
}

impl Backlog {
    pub(crate) fn new(now: Instant) -> Self {
        Self { chunks: VecDeque::new(), len: 0, moved: now }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn push_copy(&mut self, bytes: &[u8]) {
        self.len += bytes.len();
        match self.chunks.back_mut() {
            Some(Chunk::Copied { bytes: tail, .. }) if tail.len() + bytes.len() <= COPIED_CHUNK_BYTES => {
                tail.extend_from_slice(bytes);
            }
            _ => self.chunks.push_back(Chunk::Copied { bytes: bytes.to_vec(), sent: 0 }),
        }
    }

    pub(crate) fn push_shared(&mut self, bytes: Bytes) {
        self.len += bytes.len();
        self.chunks.push_back(Chunk::Shared(bytes));
    }

    /// Removes the first `count` bytes without a copy. Returns `None` unless they lie in one shared chunk and exceed
    /// [`COPIED_CHUNK_BYTES`].
    pub(crate) fn pop_shared(&mut self, count: usize) -> Option<Bytes> {
        let Some(Chunk::Shared(front)) = self.chunks.front_mut() else { return None };
        let taken = (COPIED_CHUNK_BYTES < count && count <= front.len()).then(|| front.split_to(count))?;
        if front.is_empty() {
            self.chunks.pop_front();
        }
        self.len -= count;
        Some(taken)
    }

    /// Moves the first `count` bytes (at most [`Self::len`]) to the end of `output`.
    pub(crate) fn pop_into(&mut self, mut count: usize, output: &mut Vec<u8>) {
        self.len -= count;
        output.reserve(count);
        while count > 0 {
            let Some(front) = self.chunks.front_mut() else { return };
            let rest = front.rest();
            let piece = rest.len().min(count);
            output.extend_from_slice(&rest[..piece]);
            count -= piece;
            if piece == rest.len() {
                self.chunks.pop_front();
            } else {
                front.advance(piece);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_bytes_of_one_shared_chunk_come_out_without_a_copy() {
        let (mut backlog, shared) = (Backlog::new(Instant::now()), Bytes::from(vec![1; 100_000]));
        backlog.push_shared(shared.clone());
        backlog.push_copy(&shared);
        assert!(backlog.pop_shared(10).is_none() && backlog.pop_shared(100_001).is_none());
        for start in [0, 50_000] {
            assert_eq!(backlog.pop_shared(50_000).unwrap().as_ptr(), shared[start..].as_ptr());
        }
        assert_eq!((backlog.pop_shared(50_000), backlog.len()), (None, 100_000));
    }

    #[test]
    fn bytes_come_out_in_the_order_they_went_in_whatever_the_cuts() {
        let mut backlog = Backlog::new(Instant::now());
        backlog.push_copy(b"abc");
        backlog.push_copy(b"def");
        backlog.push_shared(Bytes::from_static(b"ghij"));
        backlog.push_copy(b"kl");
        assert_eq!((backlog.len(), backlog.chunks.len()), (12, 3));
        let mut output = Vec::new();
        for count in [1, 6, 2, 3] {
            backlog.pop_into(count, &mut output);
        }
        assert_eq!((output.as_slice(), backlog.len(), backlog.chunks.len()), (&b"abcdefghijkl"[..], 0, 0));
    }
}
