//! Stream of a session that carries one call after another.
use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, Waker, ready},
};

use bytes::{Bytes, BytesMut};
use proconsul_yamux::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A stream for calls. Its next call is not written if the server has gone away meanwhile.
pub(super) struct CallStream {
    stream: Stream,
    /// The stream was used before, and the next write begins another call.
    begins: bool,
}

impl CallStream {
    /// A stream that the server takes, and so its first call.
    pub(super) fn new(stream: Stream) -> Self {
        Self { stream, begins: false }
    }

    /// Notes that a call has ended.
    pub(super) fn ended(&mut self) {
        self.begins = true;
    }

    /// Returns whether the stream has neither bytes nor an end to read.
    pub(super) fn is_silent(&mut self) -> bool {
        let mut byte = [0];
        let mut buffer = ReadBuf::new(&mut byte);
        Pin::new(&mut self.stream).poll_read(&mut Context::from_waker(Waker::noop()), &mut buffer).is_pending()
    }

    pub(super) fn poll_read_all(&mut self, cx: &mut Context<'_>, into: &mut BytesMut) -> Poll<io::Result<usize>> {
        self.stream.poll_read_all(cx, into)
    }

    pub(super) fn lend(&mut self, bytes: &Bytes) {
        self.stream.lend(bytes);
    }

    pub(super) fn reset(&mut self) {
        self.stream.reset();
    }
}

impl AsyncRead for CallStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, into)
    }
}

impl AsyncWrite for CallStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if !self.begins {
            return Pin::new(&mut self.stream).poll_write_vectored(cx, parts);
        }
        let written = ready!(self.stream.poll_begin_vectored(cx, parts))?;
        self.begins = false;
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
