//! The socket as the `h2` crate reads it.
use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::paths::PathEscaper;
use crate::connection::Stream;

/// Bytes of header blocks after which `h2` has to hand over its requests. It would otherwise decode all that the socket has, before any
/// head is charged to the client.
const BLOCK_BYTES_PER_TURN: usize = 64 << 10;

/// A stream whose input passes through a [`PathEscaper`].
pub(super) struct EscapedStream {
    stream: Stream,
    escaper: PathEscaper,
    unread: Bytes,
    block_bytes_in_turn: usize,
}

impl EscapedStream {
    /// A head of up to twice `header_bytes_max` reaches `h2`, which responds with status 431. A larger one closes the connection.
    pub(super) fn new(stream: Stream, header_bytes_max: usize) -> Self {
        let escaper = PathEscaper::new(header_bytes_max.max(BLOCK_BYTES_PER_TURN).saturating_mul(2));
        Self { stream, escaper, unread: Bytes::new(), block_bytes_in_turn: 0 }
    }
}

impl AsyncRead for EscapedStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        while this.unread.is_empty() {
            if this.block_bytes_in_turn >= BLOCK_BYTES_PER_TURN {
                this.block_bytes_in_turn = 0;
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            if this.stream.input().is_empty() {
                match ready!(this.stream.poll_read_ahead(cx)) {
                    Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Poll::Ready(Ok(())),
                    read => read?,
                }
            }
            let (mut input, mut output) = (this.stream.input(), Vec::new());
            this.block_bytes_in_turn += this.escaper.feed(&mut input, &mut output).map_err(io::Error::other)?;
            this.stream.consume_input(this.stream.input().len() - input.len());
            this.unread = output.into();
        }
        buffer.put_slice(&this.unread.split_to(this.unread.len().min(buffer.remaining())));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for EscapedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
