//! A stream as `AsyncRead` and `AsyncWrite`.

use super::shared::{CellId, ExchangeId, ReplyBuffer, Shared};
use super::{now, request::Request};
use crate::stream::StreamId;
use bytes::BytesMut;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A stream of a yamux connection.
///
/// A read returns 0 bytes when the peer has sent FIN. It fails with `ConnectionReset` when the peer has reset the
/// stream, or with `ConnectionAborted` when the session has ended; data that arrived earlier can be read first.
///
/// A write accepts as many bytes as fit into both the stream's send window and its [share of the
/// output](crate::OUTPUT_WRITERS_MAX). A flush returns at once. A shutdown sends FIN and leaves the reading half open.
///
/// Dropping a stream sends FIN, and discards unread and later data. Use [`reset`](Self::reset) to abort it instead. If
/// the peer keeps writing to a dropped stream, the stream is reset half a second after the peer has exhausted its
/// window, so that the peer's writes fail. A Go peer then discards what it has not read yet.
#[derive(Debug)]
pub struct Stream {
    shared: Shared,
    cell: CellId,
    /// The number that will identify the stream's next request, and that is unique on the connection.
    next_number: u64,
}

impl Stream {
    pub(super) fn new(shared: Shared, cell: CellId) -> Self {
        let next_number = shared.lock().next_exchange_number();
        Self { shared, cell, next_number }
    }

    fn next_exchange(&self) -> ExchangeId {
        ExchangeId { cell: self.cell, number: self.next_number }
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

/// Extra methods of a [`Stream`] that carries RPCs one at a time: a request, then its reply, then the next request.
pub trait ExchangeExt {
    /// Queues a request for the connection's task, which sends it whether or not anybody polls the stream.
    ///
    /// The request must not be empty, and nothing else may be written to the stream until the response begins. A request that has not begun
    /// when a go-away arrives is never sent.
    ///
    /// Reads fail with [`io::ErrorKind::NotConnected`] and an [`OpenError`](crate::OpenError) if the peer has certainly not acted on the
    /// request: its first byte has not left, the peer has refused the stream, or a proconsul server has finished a graceful stop without
    /// a response.
    fn begin(&mut self, request: Request);

    /// Returns a handle for the stream's next request. Once [`begin`](Self::begin) has queued that request, the handle can withdraw it
    /// while it is unsent.
    fn next_request(&self) -> RequestHandle;

    /// Appends all received bytes to `into`, and returns their number. An empty `into` is replaced by the stream's own buffer, which
    /// saves a copy. It reports the end of the stream and errors as `poll_read` does.
    ///
    /// After a pending read, the connection's task receives up to `bytes_max` bytes without waiting for the reader. Pass `reply_buffer`, a
    /// callback that reads a reply's length, only if the next byte begins a reply. If the callback finds the length, the reader is woken
    /// only when the whole reply has arrived, or the stream has ended.
    fn poll_read_reply(
        &mut self,
        cx: &mut Context<'_>,
        into: &mut BytesMut,
        bytes_max: u32,
        reply_buffer: Option<ReplyBuffer>,
    ) -> Poll<io::Result<usize>>;

    /// Returns true if an idle stream may be reused for another request.
    ///
    /// It may not if it has unread bytes, or has been closed or reset. It also may not if an earlier reply has left it
    /// a larger window than the next reply should start with, because yamux cannot take granted credit back.
    fn is_reusable(&self) -> bool;

    /// Cancels a request whose caller has gone. Unlike [`reset`](Stream::reset), it withdraws a request that is still
    /// unsent, and it delays RST until that cannot make a Consul server close the session.
    fn cancel(&mut self);
}

impl ExchangeExt for Stream {
    fn begin(&mut self, request: Request) {
        self.next_number = self.shared.lock().begin(self.next_exchange(), request);
    }

    fn next_request(&self) -> RequestHandle {
        RequestHandle { shared: self.shared.clone(), id: self.next_exchange() }
    }

    fn poll_read_reply(
        &mut self,
        cx: &mut Context<'_>,
        into: &mut BytesMut,
        bytes_max: u32,
        reply_buffer: Option<ReplyBuffer>,
    ) -> Poll<io::Result<usize>> {
        let mut received = BytesMut::new();
        let mut inner = self.shared.lock();
        let polled = inner.poll_input(self.cell, cx, |input| received = std::mem::take(input));
        if polled.is_pending() {
            inner.await_reply(self.cell, bytes_max, reply_buffer);
        }
        drop(inner);
        if into.is_empty() {
            *into = received;
        } else {
            into.extend_from_slice(&received);
        }
        polled
    }

    fn is_reusable(&self) -> bool {
        self.shared.lock().is_reusable(self.cell)
    }

    fn cancel(&mut self) {
        self.shared.lock().cancel(self.cell, now());
    }
}

/// A handle with which one request can be withdrawn while it is unsent. It is valid until its stream is dropped or
/// begins another request.
#[derive(Debug)]
pub struct RequestHandle {
    shared: Shared,
    id: ExchangeId,
}

impl RequestHandle {
    /// Returns true if the request has been queued for sending, and no byte of it has been written to the socket so far.
    pub fn is_unsent(&self) -> bool {
        self.shared.lock().is_unsent(self.id)
    }

    /// Withdraws the request and returns true, if no byte of it has been sent. Otherwise, or if it is being written to the socket at this
    /// moment, returns false and lets the RPC continue.
    pub fn withdraw(&self) -> bool {
        self.shared.lock().withdraw(self.id)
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
