//! Output that the driver has taken from the session, until the connection has it.

use crate::frame::{Flags, HEADER_BYTES, Header};
use crate::stream::StreamId;
use bytes::{Buf, Bytes};
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::AsyncWrite;

/// Capacity up to which an empty write buffer is kept.
const KEPT_BYTES: usize = 4 * 1024;
/// Number of parts in one vectored write.
const PARTS_PER_WRITE: usize = 32;

/// Output in several buffers: the payloads that streams have [lent](super::stream::ExchangeExt::lend), and the bytes before each.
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

    /// Removes all frames of a stream from the parts, and from the `frames` behind them. Nothing of them may have been written. Returns true
    /// if the stream's SYN was among those frames.
    pub(super) fn withdraw(&mut self, frames: &mut Vec<u8>, stream: StreamId) -> bool {
        let mut filter = FrameFilter { stream, payload_left: 0, keeps_frame: true, had_syn: false };
        for part in std::mem::take(self).queue {
            if filter.payload_left >= part.len() {
                // A lent payload stays shared.
                filter.payload_left -= part.len();
                if filter.keeps_frame {
                    self.push(part);
                }
            } else {
                let mut kept = part.to_vec();
                filter.retain(&mut kept);
                self.push(kept.into());
            }
        }
        filter.retain(frames);
        filter.had_syn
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

/// Drops the frames of one stream from a sequence of buffers. A payload may go on in the next buffer, but a header is never split.
struct FrameFilter {
    stream: StreamId,
    /// Bytes of the current frame that are in later buffers.
    payload_left: usize,
    keeps_frame: bool,
    had_syn: bool,
}

impl FrameFilter {
    fn retain(&mut self, frames: &mut Vec<u8>) {
        let mut read = 0;
        let mut kept = 0;
        while let Some(header) = frames[read..].first_chunk::<HEADER_BYTES>()
            && let Ok(header) = Header::decode(header)
        {
            let frame_end = read + HEADER_BYTES + header.payload_bytes();
            let end = frame_end.min(frames.len());
            self.payload_left = frame_end - end;
            self.keeps_frame = header.stream != self.stream.0;
            if self.keeps_frame {
                frames.copy_within(read..end, kept);
                kept += end - read;
            } else {
                self.had_syn |= header.flags.contains(Flags::SYN);
            }
            read = end;
        }
        frames.truncate(kept);
    }
}

/// `parts` are written first, and then `frames`.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) parts: Parts,
    pub(super) frames: Vec<u8>,
    /// Bytes of `frames` that are on the connection.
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

    /// Returns a data frame with one byte.
    fn frame(stream: u8) -> Vec<u8> {
        vec![0, 0, 0, 0, 0, 0, 0, stream, 0, 0, 0, 1, b'x']
    }

    #[test]
    fn the_frames_behind_many_withdrawn_ones_are_written() {
        let mut batch = Batch::default();
        (0..2 * PARTS_PER_WRITE).for_each(|_| batch.parts.push(frame(1).into()));
        batch.parts.push(frame(3).into());
        batch.parts.withdraw(&mut batch.frames, StreamId(1));

        let mut written = Vec::new();
        batch.write(&mut written, &mut Context::from_waker(Waker::noop())).unwrap();
        assert_eq!(written, frame(3));
    }
}
