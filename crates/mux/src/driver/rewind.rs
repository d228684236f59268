//! A stream wrapper that returns the bytes that protocol detection has already read, so that a handler sees them before the rest of the
//! connection.
use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A stream that first replays the bytes that protocol detection has already read, and then reads from the inner stream.
#[derive(Debug)]
pub(crate) struct Rewind<IO> {
    ahead: Bytes,
    io: IO,
}

impl<IO> Rewind<IO> {
    /// Creates a stream that returns `ahead`, then the bytes of `io`.
    pub(crate) fn new(ahead: Bytes, io: IO) -> Self {
        Self { ahead, io }
    }

    pub(super) fn get_mut(&mut self) -> &mut IO {
        &mut self.io
    }
}

impl<IO: AsyncRead + Unpin> AsyncRead for Rewind<IO> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.ahead.is_empty() {
            return Pin::new(&mut self.io).poll_read(cx, buf);
        }
        let count = self.ahead.len().min(buf.remaining());
        buf.put_slice(&self.ahead[..count]);
        self.ahead.advance(count);
        if self.ahead.is_empty() {
            self.ahead = Bytes::new(); // frees the buffer
        }
        Poll::Ready(Ok(()))
    }
}

/// Forwards all methods, including vectored writes, so that several TLS records can be sent in one system call.
impl<IO: AsyncWrite + Unpin> AsyncWrite for Rewind<IO> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn bytes_read_ahead_come_first_and_once() {
        let mut stream = Rewind::new(Bytes::from_static(b"ab"), &b"cd"[..]);
        let mut one = [0];
        stream.read_exact(&mut one).await.expect("a byte");
        let mut rest = Vec::new();
        stream.read_to_end(&mut rest).await.expect("the rest");
        assert_eq!((&one[..], &rest[..]), (&b"a"[..], &b"bcd"[..]));
    }
}
