//! Flushes a buffered stream, such as a TLS session, without explicit calls of `flush`.
use std::{
    io,
    pin::Pin,
    task::{Context, Poll, Waker, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Wraps a stream that buffers writes, and flushes it during every read and write. Callers can then treat it like a socket, which needs
/// no flush.
#[derive(Debug)]
pub(crate) struct AutoFlush<IO> {
    io: IO,
    /// The inner stream may still have written bytes in its buffer.
    unflushed: bool,
    /// The waker of a task that is blocked in a write or a flush.
    ///
    /// When a reader in another task continues the flush, the inner stream replaces the writer's waker with the reader's. So the reader
    /// must wake the writer once the flush completes.
    writer: Option<Waker>,
}

impl<IO> AutoFlush<IO> {
    /// Wraps `io`.
    pub(crate) fn new(io: IO) -> Self {
        Self { io, unflushed: false, writer: None }
    }
}

impl<IO: AsyncWrite + Unpin> AutoFlush<IO> {
    /// Flushes the inner stream, if anything has been written since the last completed flush.
    fn poll_drain(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.unflushed {
            ready!(Pin::new(&mut self.io).poll_flush(cx))?;
            self.unflushed = false;
        }
        Poll::Ready(Ok(()))
    }

    /// Flushes the inner stream on behalf of a writing task. While the flush is pending, it stores that task's waker, so that a reader
    /// which completes the flush can wake the writer.
    fn poll_drain_for_writer(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let drained = self.poll_drain(cx);
        self.writer = drained.is_pending().then(|| cx.waker().clone());
        drained
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncRead for AutoFlush<IO> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        // Continue any pending flush. This also registers the reader to be woken when the socket becomes writable, so the flush makes
        // progress while the caller only reads.
        if let Poll::Ready(drained) = self.poll_drain(cx) {
            if let Some(writer) = self.writer.take() {
                writer.wake();
            }
            drained?;
        }
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

impl<IO: AsyncWrite + Unpin> AsyncWrite for AutoFlush<IO> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_drain_for_writer(cx))?;
        let written = ready!(Pin::new(&mut self.io).poll_write(cx, buf))?;
        self.unflushed = true;
        match self.poll_drain(cx) {
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            _ => Poll::Ready(Ok(written)),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_drain_for_writer(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, BufWriter, duplex};

    use super::*;

    #[tokio::test]
    async fn written_bytes_arrive_without_a_flush_while_the_writer_reads() {
        let (near, mut far) = duplex(16);
        let mut near = AutoFlush::new(BufWriter::with_capacity(64, near));
        near.write_all(&[7; 40]).await.expect("it fits");
        let mut answer = [0];
        let reads = async {
            near.read_exact(&mut answer).await.expect("an answer");
        };
        let takes = async {
            let mut taken = [0; 40];
            far.read_exact(&mut taken).await.expect("all that was written");
            far.write_all(&[1]).await.expect("an answer");
            taken
        };
        let ((), taken) = tokio::join!(reads, takes);
        assert_eq!((taken, answer), ([7; 40], [1]));
    }

    #[tokio::test]
    async fn a_peer_that_does_not_read_blocks_the_writer() {
        let (near, _far) = duplex(16);
        let mut near = AutoFlush::new(BufWriter::with_capacity(64, near));
        near.write_all(&[7; 40]).await.expect("it fits");
        let more = std::future::poll_fn(|cx| Poll::Ready(Pin::new(&mut near).poll_write(cx, &[7])));
        assert!(more.await.is_pending());
    }
}
