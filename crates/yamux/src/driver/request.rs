//! The unsent bytes of a request, which the connection's task (the driver) cuts into data frames piece by piece.

use super::batch::Parts;
use bytes::Bytes;
use std::collections::VecDeque;

/// Size from which a piece of a request is written from its own buffer, instead of being copied into the output.
const SHARED_BYTES_MIN: usize = 16 * 1024;

/// A frame's payload is copied, instead of written from the request's buffer, if that buffer is more than this many times larger.
///
/// Without the copy, the payload keeps the whole buffer alive until it is written, even after its stream has been reset.
const BUFFER_PER_PIECE_MAX: usize = 256;

/// The bytes of a whole RPC request, which a stream [queues](super::stream::ExchangeExt::begin) for the connection's task to send.
#[derive(Debug, Default)]
pub struct Request {
    head: Vec<u8>,
    /// The buffers that follow `head` in the request, without the bytes that have already been put into frames.
    parts: VecDeque<Bytes>,
    /// Number of bytes that have been framed from the first of `parts`.
    framed: usize,
    bytes: usize,
}

impl Request {
    /// Creates a request of `head`, which is short enough to be copied, and of further parts. A large part is not copied, if the
    /// connection has vectored writes.
    #[inline]
    pub fn new(head: Vec<u8>, parts: Vec<Bytes>) -> Self {
        let bytes = head.len() + parts.iter().map(Bytes::len).sum::<usize>();
        Self { head, parts: parts.into(), framed: 0, bytes }
    }

    pub(super) fn len(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    pub(super) fn head_len(&self) -> usize {
        self.head.len()
    }

    /// Moves the first `count` bytes to the end of `output`.
    ///
    /// `shared` is the list of buffers that are written before `output`. If it is given, a large piece is appended to
    /// that list without a copy, after the bytes that `output` holds so far.
    pub(super) fn pop_into(&mut self, mut count: usize, output: &mut Vec<u8>, mut shared: Option<&mut Parts>) {
        self.bytes -= count;
        let of_head = count.min(self.head.len());
        output.extend(self.head.drain(..of_head).as_slice());
        count -= of_head;
        while count > 0
            && let Some(part) = self.parts.front_mut()
        {
            let buffer_bytes = self.framed + part.len();
            let piece = part.split_to(count.min(part.len()));
            count -= piece.len();
            self.framed += piece.len();
            let is_worth_sharing = piece.len() >= SHARED_BYTES_MIN.max(buffer_bytes / BUFFER_PER_PIECE_MAX);
            match &mut shared {
                Some(shared) if is_worth_sharing => {
                    shared.push(Bytes::copy_from_slice(output));
                    output.clear();
                    shared.push(piece);
                }
                _ => output.extend_from_slice(&piece),
            }
            if part.is_empty() {
                self.parts.pop_front();
                self.framed = 0;
            }
        }
        if self.is_empty() {
            // Free the buffers now, because a blocking query may wait minutes for its response.
            *self = Self::default();
        }
    }
}
