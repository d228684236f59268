//! The body of a request, in either version of HTTP.
use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use h2::RecvStream;
use http::{HeaderMap, header::CONTENT_LENGTH};
use http_body::Body;
use hyper::body::Incoming;
use tokio::sync::oneshot;

/// The body of a request, before it is read.
pub(crate) enum IncomingBody {
    Http1(Incoming),
    Http2(Box<Http2Body>),
}

/// The data of an HTTP/2 stream.
pub(crate) struct Http2Body {
    stream: RecvStream,
    /// Bytes of the declared length that have not arrived.
    missing: Option<u64>,
    /// Asks for `100 Continue` at the first read.
    wanted: Option<oneshot::Sender<()>>,
}

impl From<Incoming> for IncomingBody {
    fn from(body: Incoming) -> Self {
        Self::Http1(body)
    }
}

impl IncomingBody {
    pub(super) fn http2(headers: &HeaderMap, stream: RecvStream, wanted: Option<oneshot::Sender<()>>) -> Self {
        let missing = headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
        Self::Http2(Box::new(Http2Body { stream, missing, wanted }))
    }

    /// Bytes of the declared length that have not been read; `None` if no length was declared.
    pub(crate) fn remaining(&self) -> Option<u64> {
        match self {
            Self::Http1(body) => body.size_hint().exact(),
            Self::Http2(body) if body.stream.is_end_stream() => Some(0),
            Self::Http2(body) => body.missing,
        }
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.remaining() == Some(0)
    }

    /// Returns the next chunk; `None` at the end.
    pub(crate) fn poll_chunk(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<Bytes>>> {
        let chunk = match self {
            Self::Http1(body) => {
                // A frame without data has the trailers, which end the body.
                let frame = ready!(Pin::new(body).poll_frame(cx)).transpose().ok();
                frame.map(|frame| frame.and_then(|frame| frame.into_data().ok()))
            }
            Self::Http2(body) => ready!(body.poll_chunk(cx)).ok(),
        };
        Poll::Ready(chunk.ok_or_else(|| io::Error::new(io::ErrorKind::UnexpectedEof, "unexpected EOF")))
    }
}

impl Http2Body {
    fn poll_chunk(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, h2::Error>> {
        if let Some(wanted) = self.wanted.take() {
            let _the_stream_may_be_gone = wanted.send(());
        }
        let chunk = match ready!(self.stream.poll_data(cx)).transpose() {
            // The whole body has arrived, so a later reset does not take the request back.
            Err(_) if self.missing == Some(0) => None,
            chunk => chunk?,
        };
        if let Some(chunk) = &chunk {
            self.missing = self.missing.map(|missing| missing.saturating_sub(chunk.len() as u64));
            let _the_stream_may_be_gone = self.stream.flow_control().release_capacity(chunk.len());
        }
        Poll::Ready(Ok(chunk))
    }
}
