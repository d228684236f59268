//! The body of a plain HTTP response. It fails if the user's body fails, panics, or differs from its `Content-Length`.
use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::{
    HeaderMap,
    header::{CONTENT_LENGTH, TRANSFER_ENCODING},
};
use http_body::{Body as _, Frame, SizeHint};
use tonic::{Status, body::Body};

use super::{
    is_oversized,
    isolated::Isolated,
    measured::{AbortReason, RequestTimer},
};

pub(super) struct CheckedBody {
    body: Isolated<Body>,
    /// Bytes that are still to come, if the length is known.
    remaining: Option<u64>,
    timer: RequestTimer,
}

impl CheckedBody {
    pub(super) fn wrap(body: Body, headers: &HeaderMap, timer: RequestTimer) -> Body {
        let declared = headers.get(CONTENT_LENGTH).filter(|_| !headers.contains_key(TRANSFER_ENCODING));
        let remaining = declared.and_then(|length| length.to_str().ok()?.parse().ok()).or(body.size_hint().exact());
        Body::new(Self { body: Isolated::new(body), remaining, timer })
    }

    /// Checks the next frame against the declared length. A `frame` of `None` is the end of the body.
    fn check(&mut self, frame: Option<Frame<Bytes>>) -> Result<Option<Frame<Bytes>>, Status> {
        if let Some(data) = frame.as_ref().and_then(Frame::data_ref) {
            if let Some(remaining) = &mut self.remaining {
                let too_long = || Status::internal("the body is longer than its Content-Length");
                *remaining = remaining.checked_sub(data.len() as u64).ok_or_else(too_long)?;
            }
        } else if self.lacks_bytes() {
            return Err(Status::internal("the body is shorter than its Content-Length"));
        } else if frame.as_ref().and_then(Frame::trailers_ref).is_some_and(is_oversized) {
            return Err(Status::internal("the trailers are too large"));
        } else {
            self.timer.finish(None);
        }
        Ok(frame)
    }

    fn lacks_bytes(&self) -> bool {
        matches!(self.remaining, Some(1..))
    }
}

impl http_body::Body for CheckedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let _entered = self.timer.span.enter();
        let frame = match self.body.run(|body| Pin::new(body).poll_frame(cx)) {
            Some(polled) => ready!(polled).transpose().and_then(|frame| self.check(frame)),
            None => Err(Status::internal("the body panicked")),
        };
        if let Err(status) = &frame {
            tracing::debug!(cause = status.message(), "an HTTP response is aborted");
            self.timer.finish(Some(AbortReason::BodyFailed));
        }
        Poll::Ready(frame.transpose())
    }

    fn is_end_stream(&self) -> bool {
        !self.lacks_bytes() && self.body.get().is_some_and(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.remaining.map(SizeHint::with_exact).unwrap_or_default()
    }
}

impl Drop for CheckedBody {
    /// Records a complete response. A connection may drop the body after its last byte without polling for the end,
    /// which must not count as a cancellation.
    fn drop(&mut self) {
        if self.remaining == Some(0) || self.is_end_stream() {
            self.timer.finish(None);
        }
    }
}
