//! Reads from and writes to a connection's byte stream. This module needs the feature `tokio`.
mod reader; // reads into buffers that bodies can share

use std::{
    cell::Cell,
    future::poll_fn,
    io::{self, IoSlice},
    pin::{Pin, pin},
    task::{Context, Poll, ready},
};

use proconsul_flow::BatchSize;
pub use proconsul_flow::Gather;
use tokio::{io::AsyncWrite, task::coop, time::Instant};

pub use self::reader::{Input, Reader};
use crate::Output;

/// Size of a thread's read buffer.
pub const READ_BYTES: usize = 128 * 1024;
/// The maximum number of slices in one vectored write.
const SLICES_MAX: usize = 64;
/// If a stream does not support vectored writes, up to this many bytes are copied together for one write. A TLS stream
/// accepts about this much at once.
const GATHERED_BYTES_MAX: usize = 65 * 1024;

thread_local! {
    static GATHERED: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
    static INPUT: Cell<Option<Box<[u8]>>> = const { Cell::new(None) };
}

/// Lends the thread's read buffer, so that an idle connection holds none.
pub fn with_read_buffer<T>(work: impl FnOnce(&mut [u8]) -> T) -> T {
    let mut input = INPUT.take().unwrap_or_else(|| vec![0; READ_BYTES].into());
    let result = work(&mut input);
    INPUT.set(Some(input));
    result
}

/// Writes a connection's output.
#[derive(Debug, Default)]
pub struct Writer {
    needs_flush: bool,
    batch: BatchSize,
}

impl Writer {
    /// Returns the recommended size of the next batch of output, which adapts to how the earlier writes went.
    #[inline]
    pub fn batch(&self) -> &BatchSize {
        &self.batch
    }

    /// Writes and flushes all of `output`. It ignores tokio's cooperative budget, so `Pending` always means that the
    /// byte stream is full.
    pub fn poll_write<IO: AsyncWrite + Unpin + ?Sized>(
        &mut self,
        io: &mut IO,
        output: &mut Output,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        if output.is_empty() && !self.needs_flush {
            return Poll::Ready(Ok(()));
        }
        let before = output.len();
        let write = poll_fn(|cx| {
            while !output.is_empty() {
                match ready!(poll_write_once(Pin::new(&mut *io), output, cx))? {
                    0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                    count => output.advance(count),
                }
                self.needs_flush = true;
            }
            ready!(Pin::new(&mut *io).poll_flush(cx))?;
            self.needs_flush = false;
            Poll::Ready(Ok(()))
        });
        let polled = pin!(coop::unconstrained(write)).poll(cx);
        self.batch.after_write(before - output.len(), output.len(), || Instant::now().into_std());
        polled
    }
}

fn poll_write_once<IO: AsyncWrite + ?Sized>(
    io: Pin<&mut IO>,
    output: &Output,
    cx: &mut Context<'_>,
) -> Poll<io::Result<usize>> {
    if output.is_contiguous() {
        return io.poll_write(cx, &output.frames);
    }
    if !io.is_write_vectored() {
        let mut gathered = GATHERED.take();
        gathered.clear();
        gathered.reserve_exact(GATHERED_BYTES_MAX);
        for slice in output.slices() {
            gathered.extend_from_slice(&slice[..slice.len().min(GATHERED_BYTES_MAX - gathered.len())]);
        }
        let written = io.poll_write(cx, &gathered);
        GATHERED.set(gathered);
        return written;
    }
    let mut slices = [IoSlice::new(&[]); SLICES_MAX];
    let mut count = 0;
    for (place, slice) in slices.iter_mut().zip(output.slices()) {
        *place = IoSlice::new(slice);
        count += 1;
    }
    io.poll_write_vectored(cx, &slices[..count])
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use bytes::Bytes;

    use super::*;

    /// A stream without vectored writes, which takes a part of a large write.
    struct Unvectored(Vec<u8>);

    impl AsyncWrite for Unvectored {
        fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
            assert!(bytes.len() <= GATHERED_BYTES_MAX);
            let count = bytes.len().min(50_000);
            self.0.extend_from_slice(&bytes[..count]);
            Poll::Ready(Ok(count))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    #[test]
    fn without_vectored_writes_payloads_are_gathered_one_write_at_a_time() {
        let mut data = Bytes::from_iter((0..200_000).map(|position| (position % 251) as u8));
        let mut output = Output::default();
        [16_384, 9].repeat(12).into_iter().for_each(|count| output.put_data(1, &mut data, count));
        let expected = Vec::from_iter(output.slices()).concat();
        let mut io = Unvectored(Vec::new());
        let written = Writer::default().poll_write(&mut io, &mut output, &mut Context::from_waker(Waker::noop()));
        assert!(matches!(written, Poll::Ready(Ok(()))) && io.0 == expected);
    }
}
