//! Reads and writes of a connection's byte stream. The feature `tokio`.
use std::{
    cell::Cell,
    future::poll_fn,
    io::{self, IoSlice},
    pin::{Pin, pin},
    task::{Context, Poll, ready},
};

use tokio::{io::AsyncWrite, task::coop};

use crate::Output;

/// Size of a thread's read buffer.
pub const READ_BYTES: usize = 128 * 1024;
/// Slices of one vectored write at most.
const SLICES_MAX: usize = 64;

thread_local! {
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
}

impl Writer {
    /// Writes and flushes all of `output`, also if the task has used up its budget with the runtime.
    pub fn poll_write<IO: AsyncWrite + Unpin + ?Sized>(
        &mut self,
        io: &mut IO,
        output: &mut Output,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        if output.is_empty() && !self.needs_flush {
            return Poll::Ready(Ok(()));
        }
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
        pin!(coop::unconstrained(write)).poll(cx)
    }
}

fn poll_write_once<IO: AsyncWrite + ?Sized>(
    io: Pin<&mut IO>,
    output: &mut Output,
    cx: &mut Context<'_>,
) -> Poll<io::Result<usize>> {
    if output.is_contiguous() || !io.is_write_vectored() {
        return io.poll_write(cx, output.make_contiguous());
    }
    let mut slices = [IoSlice::new(&[]); SLICES_MAX];
    let mut count = 0;
    for (place, slice) in slices.iter_mut().zip(output.slices()) {
        *place = IoSlice::new(slice);
        count += 1;
    }
    io.poll_write_vectored(cx, &slices[..count])
}
