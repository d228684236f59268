//! Body wrappers for the mesh's HTTP client.
//!
//! The request wrapper keeps a failure of the caller's body from counting against the server in outlier detection. The response wrapper
//! records the request's metric and trace span when the body ends.
use std::{
    fmt, io,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use proconsul_router::{ErrorChain, internal::HttpBody};
use proconsul_rpc::BoxError;
use tonic::{Code, Status};

use super::measured::Measurement;

/// Wraps the caller's request body, and turns its errors and panics into the status `CANCELLED`, so that outlier detection does not blame
/// the server for them.
pub(super) struct RequestBody<B>(pub(super) Pin<Box<B>>);

impl<B: Body<Data = Bytes, Error: Into<BoxError>>> Body for RequestBody<B> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let polled = catch_unwind(AssertUnwindSafe(|| self.0.as_mut().poll_frame(cx)));
        polled.map_err(|_| Status::cancelled("the request's body has panicked"))?.map_err(|error| {
            let error: BoxError = error.into();
            Status::cancelled(format!("the request's body has failed: {}", ErrorChain(&*error)))
        })
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

/// The streaming body of an [`HttpClient`](crate::HttpClient)'s response, including its trailers.
///
/// Reading it fails if the body is cut before its end. The error is an [`io::Error`], whose kind is `TimedOut` after a
/// timeout, and `UnexpectedEof` otherwise.
pub struct ResponseBody {
    body: Box<HttpBody>,
    /// Records the request's metric and trace span when it is dropped. It is set to `None` when the body ends or fails.
    measurement: Option<Measurement>,
}

impl ResponseBody {
    pub(super) fn new(body: HttpBody, measurement: Measurement) -> Self {
        Self { body: Box::new(body), measurement: Some(measurement) }
    }

    fn fail(&mut self, status: &Status) -> BoxError {
        let (kind, label) = match status.code() {
            Code::DeadlineExceeded => (io::ErrorKind::TimedOut, "timeout"),
            _ => (io::ErrorKind::UnexpectedEof, "body"),
        };
        self.measurement.iter_mut().for_each(|measurement| measurement.failure = Some(label));
        io::Error::new(kind, format!("the response's body was cut: {}", status.message())).into()
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let frame = ready!(Pin::new(&mut *self.body).poll_frame(cx).map_err(|status| self.fail(&status)));
        if !matches!(&frame, Some(Ok(frame)) if frame.is_data()) {
            self.measurement = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl fmt::Debug for ResponseBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResponseBody").finish_non_exhaustive()
    }
}
