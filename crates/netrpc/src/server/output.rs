//! Buffers the output that the socket has not accepted yet.
use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use bytes::{Buf, Bytes, buf::Chain};
use proconsul_budget::spare;
use proconsul_yamux::{Stall, StreamKey};
use tokio::io::AsyncWrite;

use super::{End, unbudgeted};

/// Once this many bytes wait for the socket, the connection starts no further call. Buffered requests get no flow-control credit, so the
/// peer eventually has to stop sending.
pub(crate) const OUTPUT_BYTES_STOP_SERVING: usize = 1024 * 1024;

/// Once this many bytes wait for the socket, the connection stops reading.
///
/// This is above the limit at which it stops starting calls, so that the window updates and pings of a slow reader are still processed and
/// acknowledged.
pub const OUTPUT_BYTES_STOP_READING: usize = 2 * OUTPUT_BYTES_STOP_SERVING;

/// Up to this many unwritten bytes are copied into a small buffer. With more, the connection takes over the whole write buffer instead,
/// provided that they fill at least half of it.
const COPY_BYTES_MAX: usize = 4 * 1024;

/// Output that the socket did not accept during the poll that produced it.
#[derive(Debug, Default)]
pub(super) struct Unsent {
    /// A frame whose payload is written without a copy. It is sent before `bytes`.
    shared: Option<Box<SharedFrame>>,
    bytes: Vec<u8>,
    start: usize,
    stall: Stall,
    /// The transport has accepted bytes since its last completed flush. It may still be buffering them, as TLS does.
    needs_flush: bool,
}

/// A frame whose payload is written directly from the buffer of its response, without a copy.
#[derive(Debug)]
struct SharedFrame {
    stream: StreamKey,
    /// First all earlier output up to and including the frame's header, and then the frame's payload.
    parts: Chain<Bytes, Bytes>,
}

impl Unsent {
    pub(super) fn len(&self) -> usize {
        self.shared.as_ref().map_or(0, |shared| shared.parts.remaining()) + self.bytes.len() - self.start
    }

    pub(super) fn needs_flush(&self) -> bool {
        self.needs_flush
    }

    pub(super) fn has_shared(&self) -> bool {
        self.shared.is_some()
    }

    /// Queues `output`, followed by a stream's `payload`, which is not copied. At most one such payload may be queued at a time.
    pub(super) fn push_shared(&mut self, output: &mut Vec<u8>, stream: StreamKey, payload: Bytes) {
        if !payload.is_empty() {
            let before = [&self.bytes[self.start..], output].concat();
            self.shared = Some(Box::new(SharedFrame { stream, parts: Bytes::from(before).chain(payload) }));
            self.bytes.clear();
            self.start = 0;
            output.clear();
        }
    }

    /// If the queued payload belongs to `stream`, which is being reset, replaces the payload with a copy.
    ///
    /// The payload is a slice of a larger response, and would keep all of that response in memory although no limit counts it any more.
    pub(super) fn copy_shared(&mut self, stream: StreamKey) {
        if let Some(shared) = self.shared.as_mut().filter(|shared| shared.stream == stream) {
            *shared.parts.last_mut() = Bytes::copy_from_slice(shared.parts.last_ref());
        }
    }

    /// Writes the output that is left from earlier polls, then `output`, and flushes the connection. Bytes that the socket does not accept
    /// are buffered. `output` is empty afterwards.
    pub(super) fn write<IO: AsyncWrite + Unpin>(
        &mut self,
        io: &mut IO,
        output: &mut Vec<u8>,
        now: Instant,
        cx: &mut Context<'_>,
    ) -> io::Result<()> {
        let before = self.len() + output.len();
        self.write_shared(io, cx)?;
        while !self.has_shared() && self.start < self.bytes.len() {
            match write_some(io, &self.bytes[self.start..], cx)? {
                0 => break,
                count => self.start += count,
            }
        }
        if self.len() == 0 {
            let mut taken = 0;
            while taken < output.len() {
                match write_some(io, &output[taken..], cx)? {
                    0 => break,
                    count => taken += count,
                }
            }
            spare::recycle(std::mem::take(&mut self.bytes));
            self.start = 0;
            let left = output.len() - taken;
            if left > COPY_BYTES_MAX && output.capacity() / 2 <= left {
                // Take over the buffer instead of copying from it. The caller continues with a new buffer.
                (self.bytes, self.start) = (std::mem::take(output), taken);
            } else if left > 0 {
                spare::reserve(&mut self.bytes, left);
                self.bytes.extend_from_slice(&output[taken..]);
            }
        } else {
            if self.start > self.bytes.len() / 2 {
                self.bytes.drain(..self.start);
                self.start = 0;
            }
            self.bytes.extend_from_slice(output);
        }
        output.clear();
        self.stall.after_write(before - self.len(), self.len(), now);
        self.needs_flush |= self.len() < before;
        if self.needs_flush && self.len() == 0 {
            self.needs_flush = unbudgeted(cx, |cx| Pin::new(&mut *io).poll_flush(cx))?.is_pending();
        }
        Ok(())
    }

    #[inline]
    fn write_shared<IO: AsyncWrite + Unpin>(&mut self, io: &mut IO, cx: &mut Context<'_>) -> io::Result<()> {
        while let Some(shared) = self.shared.as_mut().map(|shared| &mut shared.parts) {
            let parts = [IoSlice::new(shared.first_ref()), IoSlice::new(shared.last_ref())];
            match written(unbudgeted(cx, |cx| Pin::new(&mut *io).poll_write_vectored(cx, &parts)))? {
                0 => break,
                count if count < shared.remaining() => shared.advance(count),
                _ => self.shared = None,
            }
        }
        Ok(())
    }

    /// Returns the time at which the socket will have accepted nothing for `limit`, or `None` if no output is waiting.
    pub(super) fn deadline(&self, limit: Duration) -> Option<Instant> {
        self.stall.deadline(limit)
    }

    /// # Errors
    /// [`End::SlowReader`] when the peer has read nothing for `limit`.
    pub(super) fn check(&self, limit: Duration, now: Instant) -> Result<(), End> {
        match self.deadline(limit) {
            Some(deadline) if deadline <= now => Err(End::SlowReader { limit }),
            _ => Ok(()),
        }
    }
}

/// Writes some bytes and returns their number. 0 means that the socket is full, and that the task will be woken when it has room.
fn write_some<IO: AsyncWrite + Unpin>(io: &mut IO, bytes: &[u8], cx: &mut Context<'_>) -> io::Result<usize> {
    written(unbudgeted(cx, |cx| Pin::new(&mut *io).poll_write(cx, bytes)))
}

fn written(polled: Poll<io::Result<usize>>) -> io::Result<usize> {
    match polled {
        Poll::Ready(Ok(0)) => Err(io::ErrorKind::WriteZero.into()),
        Poll::Ready(result) => result,
        Poll::Pending => Ok(0),
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use proconsul_yamux::{Config, Session, Side};

    use super::*;

    /// A writer that takes `room` bytes, then none until `room` grows.
    struct LimitedWriter {
        room: usize,
        got: Vec<u8>,
    }

    impl AsyncWrite for LimitedWriter {
        fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
            let count = self.room.min(bytes.len());
            if count == 0 {
                return Poll::Pending;
            }
            self.room -= count;
            self.got.extend_from_slice(&bytes[..count]);
            Poll::Ready(Ok(count))
        }

        fn poll_write_vectored(
            self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            parts: &[IoSlice<'_>],
        ) -> Poll<io::Result<usize>> {
            self.poll_write(cx, &parts.iter().flat_map(|part| part.to_vec()).collect::<Vec<_>>())
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    #[test]
    fn a_payload_follows_its_header_wherever_the_socket_stops() {
        let mut cx = Context::from_waker(Waker::noop());
        let stream = Session::new(Side::Client, Config::default(), Instant::now()).open(Instant::now(), ()).unwrap();
        for room in 0..=16 {
            let (mut io, mut unsent) = (LimitedWriter { room, got: Vec::new() }, Unsent::default());
            let payload = Bytes::from(b"abcd".to_vec());
            unsent.write(&mut io, &mut b"one:".to_vec(), Instant::now(), &mut cx).unwrap();
            unsent.push_shared(&mut b"two:".to_vec(), stream, payload.clone());
            unsent.write(&mut io, &mut b"efgh".to_vec(), Instant::now(), &mut cx).unwrap();
            assert_eq!(payload.is_unique(), room >= 12, "the payload waits where it is");
            unsent.copy_shared(stream);
            assert!(payload.is_unique());
            assert_eq!(unsent.len(), 16 - room);
            io.room = usize::MAX;
            unsent.write(&mut io, &mut Vec::new(), Instant::now(), &mut cx).unwrap();
            assert_eq!((&io.got[..], unsent.bytes.capacity()), (&b"one:two:abcdefgh"[..], 0));
        }
    }

    #[test]
    fn bytes_come_in_order_and_a_slow_peer_holds_little_more_than_they_are() {
        let mut cx = Context::from_waker(Waker::noop());
        let (mut io, mut unsent) = (LimitedWriter { room: 0, got: Vec::new() }, Unsent::default());
        let mut output = Vec::with_capacity(1024 * 1024);
        let mut sent = Vec::new();
        for (round, (length, room)) in [
            (300_000, 100_000),
            (10, 0),
            (50_000, 250_000),
            (0, 1),
            (700_000, 10_000),
            (9_000, 2_000_000),
            (6_000, 100),
        ]
        .into_iter()
        .enumerate()
        {
            let more = vec![round as u8; length];
            output.extend_from_slice(&more);
            sent.extend(more);
            io.room += room;
            unsent.write(&mut io, &mut output, Instant::now(), &mut cx).expect("it takes some");
            assert!(output.is_empty());
            assert_eq!(io.got.len() + unsent.len(), sent.len());
            assert!(unsent.bytes.capacity() / 4 <= unsent.len() + COPY_BYTES_MAX, "round {round}");
        }
        io.room = usize::MAX;
        unsent.write(&mut io, &mut output, Instant::now(), &mut cx).expect("it takes all");
        assert_eq!(io.got, sent);
        assert_eq!(unsent.bytes.capacity(), 0, "a connection that has written all holds nothing");
    }
}
