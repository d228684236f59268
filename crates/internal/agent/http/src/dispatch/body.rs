//! The body of a response, as hyper takes it.
use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use tokio::time::Sleep;

use crate::{
    clients::{InFlight, count_rejection},
    response::ByteStream,
};

pub(crate) struct ResponseBody {
    source: Source,
    /// The request is in flight until hyper has taken the whole body.
    _in_flight: Option<InFlight>,
}

enum Source {
    Bytes(Bytes),
    Stream(ByteStream),
}

impl ResponseBody {
    pub(super) fn bytes(bytes: Bytes) -> Self {
        Self { source: Source::Bytes(bytes), _in_flight: None }
    }

    pub(super) fn stream(chunks: ByteStream) -> Self {
        Self { source: Source::Stream(chunks), _in_flight: None }
    }

    pub(super) fn holding(self, in_flight: InFlight) -> Self {
        Self { _in_flight: Some(in_flight), ..self }
    }

    /// Makes a stream fail at the deadline.
    pub(super) fn until(mut self, mut deadline: Pin<Box<Sleep>>) -> Self {
        if let Source::Stream(mut chunks) = self.source {
            self.source = Source::Stream(Box::pin(futures_util::stream::poll_fn(move |cx| {
                if deadline.as_mut().poll(cx).is_pending() {
                    return chunks.as_mut().poll_next(cx);
                }
                count_rejection("response_time");
                Poll::Ready(Some(Err(io::ErrorKind::TimedOut.into())))
            })));
        }
        self
    }

    pub(crate) fn is_stream(&self) -> bool {
        matches!(self.source, Source::Stream(_))
    }

    /// The whole body, unless it is a stream.
    pub(super) fn as_bytes_mut(&mut self) -> Option<&mut Bytes> {
        match &mut self.source {
            Source::Bytes(bytes) => Some(bytes),
            Source::Stream(_) => None,
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        match &mut self.source {
            Source::Bytes(bytes) if bytes.is_empty() => Poll::Ready(None),
            Source::Bytes(bytes) => Poll::Ready(Some(Ok(Frame::data(std::mem::take(bytes))))),
            Source::Stream(chunks) => chunks.as_mut().poll_next(cx).map_ok(Frame::data),
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(&self.source, Source::Bytes(bytes) if bytes.is_empty())
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Bytes(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Source::Stream(_) => SizeHint::default(),
        }
    }
}
