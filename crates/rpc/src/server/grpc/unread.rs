//! Finds out whether a request was dropped unread, which shows that it has neither run nor been forwarded.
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

/// Has a request's body until its first read.
type Slot = Arc<Mutex<Option<Body>>>;

/// The claim to a request's body, in case nobody reads it.
pub(super) struct Unread(Slot);

impl Unread {
    pub(super) fn observe(request: Request<Body>) -> (Request<Body>, Self) {
        let (head, body) = request.into_parts();
        let size = http_body::Body::size_hint(&body);
        let slot = Arc::new(Mutex::new(Some(body)));
        (Request::from_parts(head, Body::new(ObservedBody::Unread(Arc::clone(&slot), size))), Self(slot))
    }

    /// Returns the body if its request has been dropped without a read. A request that somebody still holds may yet be sent anywhere.
    pub(super) fn take(self) -> Option<Body> {
        Arc::into_inner(self.0)?.into_inner()
    }
}

/// It never reports its end before a read, so that whoever forwards an empty request reads it too.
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
