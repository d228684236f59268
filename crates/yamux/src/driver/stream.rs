//! A stream as `AsyncRead` and `AsyncWrite`.

use super::now;
use super::shared::{CellId, ReplyBuffer, Shared};
use crate::stream::StreamId;
use bytes::{Bytes, BytesMut};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A stream of a yamux connection.
///
/// Reading ends with 0 bytes when the peer has finished. It fails with `ConnectionReset` when the peer reset the stream, or
/// `ConnectionAborted` when the session ended; earlier data can be read first. A write takes as many bytes as the stream's window
/// and its [turn in the output](crate::OUTPUT_WRITERS_MAX) have room for; a flush returns at once. Shutting down sends FIN and leaves the reading half open.
///
/// Dropping a stream finishes it, and discards its unread and later data; [`reset`](Self::reset) cuts it off. A dropped
/// stream is reset half a second after the peer has used up its window, so that the peer's writes fail. A Go peer then
/// discards what it has not read yet.
#[derive(Debug)]
pub struct Stream {
    shared: Shared,
    cell: CellId,
}

impl Stream {
    pub(super) fn new(shared: Shared, cell: CellId) -> Self {
        Self { shared, cell }
    }

    /// Returns the stream's ID on the wire; `None` once both sides have closed it.
    pub fn id(&self) -> Option<StreamId> {
        let inner = self.shared.lock();
        inner.session.stream_id(inner.stream_key(self.cell)?)
    }

    /// Ends the stream in both directions at once.
    pub fn reset(&mut self) {
        self.shared.lock().reset(self.cell);
    }
}

/// The methods of a [`Stream`] that carries one request and its reply after another.
pub trait ExchangeExt {
    /// Writes as `poll_write_vectored` does, unless the peer has sent a go-away or the session is over: for a stream that is used for one
    /// exchange after another. What this has written was sent before the answer to any ping behind a go-away.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotConnected`]: nothing was written for that reason; otherwise as `poll_write`. Later reads and writes fail with
    /// that kind too, if the peer has certainly not acted on this exchange: the session ended before the first byte had left, or a proconsul
    /// server has finished a graceful stop without a response.
    fn poll_begin(&mut self, cx: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>>;

    /// Appends all received bytes to `into`, and returns their number. An empty `into` is replaced by the stream's own buffer, which
    /// saves a copy. It reports the end of the stream and errors as `poll_read` does.
    ///
    /// With a `reply_buffer`, the next byte begins a reply. If it accepts that reply, the stream is ready only when all of the reply
    /// has arrived, or the stream has ended.
    fn poll_read_reply(
        &mut self,
        cx: &mut Context<'_>,
        into: &mut BytesMut,
        reply_buffer: Option<ReplyBuffer>,
    ) -> Poll<io::Result<usize>>;

    /// Lets the next writes share `bytes` instead of copying them, if their last part is the rest of `bytes`. The loan ends when such a
    /// write takes all its parts. A stream may have several loans. Such a write may go on while it is pending, so repeat it until it
    /// is ready, or give the stream up.
    fn lend(&mut self, bytes: &Bytes);

    /// Returns true if an idle stream may carry another exchange. It may not if it has bytes or an end to read, or if an earlier reply has
    /// left it a larger window than the next reply should begin with: yamux cannot take a window back.
    fn is_reusable(&self) -> bool;

    /// As [`reset`](Stream::reset), for an exchange whose caller has gone. Bytes that have not left are withdrawn, and a Consul server gets the
    /// reset only when that cannot end its session.
    fn cancel(&mut self);
}

impl ExchangeExt for Stream {
    fn poll_begin(&mut self, cx: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        self.shared.lock().poll_begin(self.cell, cx, parts, now())
    }

    fn poll_read_reply(
        &mut self,
        cx: &mut Context<'_>,
        into: &mut BytesMut,
        reply_buffer: Option<ReplyBuffer>,
    ) -> Poll<io::Result<usize>> {
        let mut received = BytesMut::new();
        let mut inner = self.shared.lock();
        let polled = inner.poll_input(self.cell, cx, |input| received = std::mem::take(input));
        if let (Poll::Pending, Some(reply_buffer)) = (&polled, reply_buffer) {
            inner.await_reply(self.cell, reply_buffer);
        }
        drop(inner);
        if into.is_empty() {
            *into = received;
        } else {
            into.extend_from_slice(&received);
        }
        polled
    }

    fn lend(&mut self, bytes: &Bytes) {
        self.shared.lock().lend(self.cell, bytes);
    }

    fn is_reusable(&self) -> bool {
        self.shared.lock().is_reusable(self.cell)
    }

    fn cancel(&mut self) {
        self.shared.lock().cancel(self.cell, now());
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.shared.lock().poll_read(self.cell, cx, into)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.shared.lock().poll_write(self.cell, cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.shared.lock().finish(self.cell, now()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.shared.lock().drop_handle(self.cell, now());
    }
}
