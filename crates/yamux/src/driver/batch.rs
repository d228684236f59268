//! Buffers the encoded yamux frames that the connection's task is writing to the socket, and tracks partial writes.

use bytes::{Buf, Bytes};
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::AsyncWrite;

/// An empty write buffer is kept for reuse only if its capacity is at most this many bytes.
const KEPT_BYTES: usize = 4 * 1024;
/// The maximum number of slices in one vectored write.
const PARTS_PER_WRITE: usize = 32;

/// Output for a vectored write: large pieces of requests, which are not copied, and the bytes between them.
#[derive(Debug, Default)]
pub(super) struct Parts {
    queue: VecDeque<Bytes>,
    bytes: usize,
}

impl Parts {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.bytes
    }

    /// Appends a part. An empty one is left out, because a write of only such parts would look like a closed connection.
    pub(super) fn push(&mut self, part: Bytes) {
        if !part.is_empty() {
            self.bytes += part.len();
            self.queue.push_back(part);
        }
    }

    /// Removes up to `count` bytes from the front, and returns the rest of `count`.
    #[inline]
    fn advance(&mut self, mut count: usize) -> usize {
        while let Some(part) = self.queue.front_mut() {
            let taken = count.min(part.len());
            part.advance(taken);
            self.bytes -= taken;
            count -= taken;
            if !part.is_empty() {
                break;
            }
            self.queue.pop_front();
        }
        count
    }
}

/// The output for one write to the connection: first `parts`, then `frames`.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) parts: Parts,
    pub(super) frames: Vec<u8>,
    /// Number of bytes of `frames` that have been written.
    written: usize,
}

impl Batch {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.parts.len() + self.frames.len() - self.written
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Removes a range of the unwritten bytes.
    pub(super) fn remove(&mut self, range: Range<usize>) {
        let Self { parts, frames, written } = std::mem::take(self);
        let mut position = 0;
        for part in parts.queue.into_iter().chain([Bytes::from(frames).slice(written..)]) {
            let [start, end] = [range.start, range.end].map(|at| at.saturating_sub(position).min(part.len()));
            position += part.len();
            self.parts.push(part.slice(..start));
            self.parts.push(part.slice(end..));
        }
    }

    /// Writes until the batch is empty or the connection is full, and returns the number of bytes.
    pub(super) fn write(&mut self, io: &mut (impl AsyncWrite + Unpin), cx: &mut Context<'_>) -> io::Result<usize> {
        let before = self.len();
        while !self.is_empty() {
            match self.poll_write(Pin::new(&mut *io), cx)? {
                Poll::Ready(0) => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(count) => self.written += self.parts.advance(count),
                Poll::Pending => return Ok(before - self.len()),
            }
        }
        self.written = 0;
        self.frames.clear();
        if self.frames.capacity() > KEPT_BYTES {
            self.frames = Vec::new();
        }
        Ok(before)
    }

    fn poll_write(&self, io: Pin<&mut impl AsyncWrite>, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let frames = &self.frames[self.written..];
        if self.parts.len() == 0 {
            return io.poll_write(cx, frames);
        }
        let mut slices = [IoSlice::new(&[]); PARTS_PER_WRITE];
        let parts = self.parts.queue.iter().map(Bytes::as_ref).chain([frames]);
        for (slice, part) in slices.iter_mut().zip(parts) {
            *slice = IoSlice::new(part);
        }
        io.poll_write_vectored(cx, &slices[..PARTS_PER_WRITE.min(self.parts.queue.len() + 1)])
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn any_range_can_be_removed_from_a_batch_that_is_partly_written() {
        let mut cx = Context::from_waker(Waker::noop());
        let all = Vec::from_iter(0..12);
        for (written, start, end) in (0..12 * 12 * 13).map(|case| (case % 12, case / 12 % 12, case / 144)) {
            if written > start || start > end {
                continue;
            }
            let mut batch = Batch { frames: all[7..].to_vec(), ..Batch::default() };
            [0..3, 3..7].into_iter().for_each(|part| batch.parts.push(all[part].to_vec().into()));
            batch.written = batch.parts.advance(written);
            batch.remove(start - written..end - written);
            let mut rest = Vec::new();
            batch.write(&mut rest, &mut cx).unwrap();
            assert_eq!(rest, [&all[written..start], &all[end..]].concat());
        }
    }
}
