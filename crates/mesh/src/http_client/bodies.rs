//! A request's body, which an attempt takes only when it begins to send it, and a response's body, whose end finishes the attempt.
use std::{
    fmt,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body, Frame, SizeHint};
use http_body_util::{BodyExt, combinators::UnsyncBoxBody};
use hyper::body::Incoming;
use parking_lot::Mutex;
use proconsul_rpc::{BoxError, Code, PickedAttempt};

type AnyBody = UnsyncBoxBody<Bytes, BoxError>;

/// The body of a request. hyper drops a request that it could not send, so each attempt only borrows the body until it first reads it.
pub(super) struct UnsentBody(Arc<Mutex<Slot>>);

struct Slot {
    /// `None`: an attempt has begun to read it.
    body: Option<AnyBody>,
    /// The number of the attempt that may read it.
    attempt: u32,
}

impl UnsentBody {
    pub(super) fn new(body: impl Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static) -> Self {
        Self(Arc::new(Mutex::new(Slot { body: Some(body.map_err(Into::into).boxed_unsync()), attempt: 0 })))
    }

    pub(super) fn for_attempt(&self) -> AttemptBody {
        let slot = self.0.lock();
        let (is_empty, size) =
            slot.body.as_ref().map(|body| (body.is_end_stream(), body.size_hint())).unwrap_or_default();
        AttemptBody { slot: Arc::clone(&self.0), attempt: slot.attempt, is_empty, size, taken: None }
    }

    /// Keeps the last attempt from reading the body. Returns false if it has begun to.
    pub(super) fn take_back(&self) -> bool {
        let mut slot = self.0.lock();
        slot.attempt = slot.attempt.wrapping_add(1);
        slot.body.is_some()
    }
}

pub(crate) struct AttemptBody {
    slot: Arc<Mutex<Slot>>,
    attempt: u32,
    is_empty: bool,
    size: SizeHint,
    taken: Option<AnyBody>,
}

impl Body for AttemptBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let Self { slot, attempt, taken, .. } = &mut *self;
        if taken.is_none() {
            let mut slot = slot.lock();
            *taken = if slot.attempt == *attempt { slot.body.take() } else { None };
        }
        match taken {
            Some(body) => Pin::new(body).poll_frame(cx),
            None => Poll::Ready(Some(Err("the request has gone to another instance".into()))),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.taken.as_ref().map_or(self.is_empty, Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.taken.as_ref().map_or(self.size, Body::size_hint)
    }
}

/// The streaming body of an [`HttpClient`](crate::HttpClient)'s response, including its trailers.
///
/// Reading it fails if the connection is lost before its end.
pub struct ResponseBody {
    body: Incoming,
    /// `None`: the picker has the final status.
    attempt: Option<PickedAttempt>,
    /// The status so far. gRPC's trailers, or a lost connection, replace it.
    code: Code,
}

impl ResponseBody {
    pub(super) fn new(body: Incoming, attempt: PickedAttempt, code: Code) -> Self {
        let mut new = Self { body, attempt: Some(attempt), code };
        if code != Code::Ok {
            new.finish();
        }
        new
    }

    /// The time of a request is no sample of latency, because nothing tells a download from a short response.
    fn finish(&mut self) {
        if let Some(attempt) = self.attempt.take() {
            attempt.finish_stream(self.code);
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        match &frame {
            Some(Ok(frame)) if frame.is_data() => {}
            Some(Ok(frame)) => self.code = frame.trailers_ref().and_then(grpc_code).unwrap_or(self.code),
            Some(Err(error)) => self.code = if error.is_user() { Code::Cancelled } else { Code::Unavailable },
            None => {}
        }
        if !matches!(&frame, Some(Ok(frame)) if frame.is_data()) {
            self.finish();
        }
        Poll::Ready(frame.map(|frame| frame.map_err(Into::into)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Many callers read only the status of a response.
impl Drop for ResponseBody {
    fn drop(&mut self) {
        self.finish();
    }
}

impl fmt::Debug for ResponseBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResponseBody").finish_non_exhaustive()
    }
}

/// Returns gRPC's status in the headers or the trailers.
pub(super) fn grpc_code(fields: &HeaderMap) -> Option<Code> {
    Some(Code::from_number(fields.get("grpc-status")?.to_str().ok()?.parse().ok()?))
}
