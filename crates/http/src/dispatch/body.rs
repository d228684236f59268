//! The body of a response, as hyper takes it.
use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};

use crate::{clients::InFlight, response::ByteStream};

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
