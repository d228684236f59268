//! The request writer and the response reader of one HTTP/2 stream. A caller uses them in its own task, and not in the connection's task.
use std::{
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use proconsul_http2::client::{Failure, Piece, StreamError};

use super::Shared;
use crate::pool::queued::StreamQueue;

impl Shared {
    /// Opens a stream with this header block. The stream is cancelled when both halves are dropped, at the latest.
    pub(crate) fn open(
        self: &Arc<Self>,
        block: Vec<u8>,
        has_body: bool,
    ) -> Result<(RequestWriter, ResponseReader), Failure> {
        let opened = self.state.lock().session.open_request(block, has_body);
        let id = opened.inspect_err(|_| self.retire())?;
        let writer = RequestWriter { shared: Arc::clone(self), id, is_complete: false };
        Ok((writer, ResponseReader { shared: Arc::clone(self), id, cancels_request: true }))
    }
}

/// Lets a call take back a request that is still queued on this HTTP/2 connection.
///
/// That is possible until the connection's background task moves the request's headers into the bytes that it writes to the socket.
impl StreamQueue for Shared {
    fn is_unsent(&self, id: u32) -> bool {
        self.state.lock().session.is_unsent(id)
    }

    fn withdraw(&self, id: u32) -> bool {
        self.update(|session| session.withdraw(id))
    }
}

/// The sending half of a stream. Only [`flush`](Self::flush) and dropping the writer wake the connection's task, so the headers and the
/// body of a unary call go out in one write.
pub(crate) struct RequestWriter {
    shared: Arc<Shared>,
    id: u32,
    /// If this is true, dropping the writer ends the request normally. Otherwise dropping it cancels the stream.
    pub(crate) is_complete: bool,
}

impl RequestWriter {
    /// Hands `piece` to the connection once the connection has taken the previous chunk. Returns false if the stream has closed.
    pub(crate) fn poll_send(&mut self, piece: &mut Bytes, cx: &mut Context<'_>) -> Poll<bool> {
        self.shared.state.lock().session.poll_send(self.id, piece, cx)
    }

    pub(crate) fn set_trailers(&mut self, trailers: HeaderMap) {
        self.shared.state.lock().session.set_trailers(self.id, trailers);
    }

    pub(crate) fn poll_closed(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.shared.state.lock().session.poll_closed(self.id, cx)
    }

    /// Returns true if the server has begun to read the request.
    pub(crate) fn is_being_read(&self) -> bool {
        self.shared.state.lock().session.is_being_read(self.id)
    }

    pub(crate) fn flush(&self) {
        self.shared.update(|_| ());
    }
}

impl Drop for RequestWriter {
    fn drop(&mut self) {
        self.shared.update(|session| session.release_writer(self.id, self.is_complete));
    }
}

/// Reads a response.
pub(crate) struct ResponseReader {
    pub(in crate::http2) shared: Arc<Shared>,
    pub(in crate::http2) id: u32,
    /// If this is true, dropping the reader cancels the stream, even if the request is still being sent.
    pub(crate) cancels_request: bool,
}

impl ResponseReader {
    pub(crate) fn head(&mut self) -> impl Future<Output = Result<(StatusCode, HeaderMap), StreamError>> {
        poll_fn(|cx| self.shared.state.lock().session.poll_head(self.id, cx))
    }

    pub(crate) fn poll_body(&mut self, cx: &mut Context<'_>) -> Poll<Result<Piece, StreamError>> {
        self.shared.update(|session| session.poll_body(self.id, cx))
    }

    pub(crate) fn has_arrived(&self) -> bool {
        self.shared.state.lock().session.has_arrived(self.id)
    }

    pub(crate) fn is_read(&self) -> bool {
        self.shared.state.lock().session.is_read(self.id)
    }
}

impl Drop for ResponseReader {
    fn drop(&mut self) {
        self.shared.update(|session| {
            if self.cancels_request {
                session.cancel(self.id);
            }
            session.release_reader(self.id);
        });
    }
}
