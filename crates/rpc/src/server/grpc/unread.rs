//! Finds out whether a tower layer or a gRPC service has dropped a request without reading its body. That shows that the call has neither
//! run nor been forwarded.
use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use http::Request;
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;
use tonic::{Status, body::Body};

/// Holds a request's body until the body is first polled.
type Slot = Arc<Mutex<Option<Body>>>;

/// A handle that can recover a request's body if the request is dropped before anything has read the body.
pub(super) struct UnreadBody(Slot);

impl UnreadBody {
    pub(super) fn observe(request: Request<Body>) -> (Request<Body>, Self) {
        let (head, body) = request.into_parts();
        let size = http_body::Body::size_hint(&body);
        let slot = Arc::new(Mutex::new(Some(body)));
        (Request::from_parts(head, Body::new(ObservedBody::Unread(Arc::clone(&slot), size))), Self(slot))
    }

    /// Returns the body if the request was dropped without being read.
    ///
    /// Returns `None` if the body has been read, and also if the request still exists, because its holder could still forward it.
    pub(super) fn take(self) -> Option<Body> {
        Arc::into_inner(self.0)?.into_inner()
    }
}

/// A request body that records whether it has been polled.
///
/// `is_end_stream` always returns false, even for an empty body. Code that forwards the request therefore has to poll the body, which marks
/// the request as read.
enum ObservedBody {
    Unread(Slot, SizeHint),
    Read(Body),
}

impl http_body::Body for ObservedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            let body = match &mut *self {
                Self::Read(body) => return Pin::new(body).poll_frame(cx),
                Self::Unread(slot, _) => slot.lock().take().unwrap_or_default(),
            };
            *self = Self::Read(body);
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Unread(_, size) => *size,
            Self::Read(body) => body.size_hint(),
        }
    }
}
