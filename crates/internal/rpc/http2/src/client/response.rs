//! The methods with which callers read responses. The receive windows reopen only as they read.
use std::{
    mem::take,
    task::{Context, Poll},
};

use bytes::Bytes;
use http::{HeaderMap, StatusCode};

use super::{Failure, Receiving, Session, StreamError, register};

const RELEASED: StreamError = StreamError { failure: Failure::Cancelled, is_unprocessed: false };

/// The next part of a response's body.
#[derive(Debug, PartialEq, Eq)]
pub enum Piece {
    /// Bytes of the body, without regard to the boundaries of messages.
    Data(Bytes),
    /// The response is complete, with these trailers.
    End(Option<HeaderMap>),
}

impl Session {
    /// Takes the head of a response.
    pub fn poll_head(&mut self, id: u32, cx: &mut Context<'_>) -> Poll<Result<(StatusCode, HeaderMap), StreamError>> {
        let stream = self.streams.get_mut(&id).ok_or(RELEASED)?;
        match (stream.head.take(), &stream.response) {
            (Some(head), _) => Poll::Ready(Ok(head)),
            (None, Receiving::Failed(error)) => Poll::Ready(Err(error.clone())),
            (None, _) => {
                register(&mut stream.reader, cx.waker());
                Poll::Pending
            }
        }
    }

    /// Takes the next part of a response's body. Data that arrived before a failure comes first, and every later poll reports the failure.
    pub fn poll_body(&mut self, id: u32, cx: &mut Context<'_>) -> Poll<Result<Piece, StreamError>> {
        let stream = self.streams.get_mut(&id).ok_or(RELEASED)?;
        if let Some(data) = stream.data.pop() {
            self.release_data(id, data.len());
            return Poll::Ready(Ok(Piece::Data(data)));
        }
        match &stream.response {
            Receiving::Complete => Poll::Ready(Ok(Piece::End(stream.trailers.take()))),
            Receiving::Failed(error) => Poll::Ready(Err(error.clone())),
            Receiving::Head | Receiving::Body => {
                register(&mut stream.reader, cx.waker());
                Poll::Pending
            }
        }
    }

    /// Returns true if the whole response has arrived.
    pub fn has_arrived(&self, id: u32) -> bool {
        self.streams.get(&id).is_none_or(|stream| matches!(stream.response, Receiving::Complete))
    }

    /// Returns true if the response is complete, and has no data or trailers left.
    pub fn is_read(&self, id: u32) -> bool {
        self.streams.get(&id).is_none_or(|stream| {
            matches!(stream.response, Receiving::Complete) && stream.data.is_empty() && stream.trailers.is_none()
        })
    }

    /// Releases a stream's reader. If the writer is still active, the stream stays open and the response's data is
    /// discarded.
    pub fn release_reader(&mut self, id: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.has_reader = false;
        stream.reader = None;
        let unread = take(&mut stream.data).len();
        self.forget_if_unused(id);
        if unread > 0 {
            self.release_data(id, unread);
        }
    }

    fn release_data(&mut self, id: u32, bytes: usize) {
        let before = self.output.frames.len();
        self.windows.unread -= bytes;
        if let Some(stream) = self.streams.get_mut(&id).filter(|stream| matches!(stream.response, Receiving::Body)) {
            stream.receive_window.unread -= bytes as u32;
            self.windows.measure(id, &stream.receive_window, bytes as u32);
            self.windows.reopen(id, &mut stream.receive_window, &mut self.output.frames);
        }
        self.receive_window.unread -= self.config.shared_part(bytes);
        self.reopen_connection();
        self.reply_bytes += self.output.frames.len() - before;
    }
}
