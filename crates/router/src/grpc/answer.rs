//! Response bodies: they end with the call's deadline, and their failures are statuses.
use std::{
    error::Error,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use h2::Reason;
use http_body::{Body as HttpBody, Frame, SizeHint};
use hyper::body::Incoming;
use tokio::{
    sync::OwnedSemaphorePermit,
    time::{Instant, Sleep, sleep_until},
};
use tonic::{Code, Status};

use super::overload::Overload;

/// Body of a channel's response. The call counts as in progress until it is dropped.
#[derive(Debug)]
pub struct AnswerBody {
    incoming: Incoming,
    deadline: Option<Pin<Box<Sleep>>>,
    overload: Overload,
    _permit: OwnedSemaphorePermit,
}

impl AnswerBody {
    pub(super) fn new(
        incoming: Incoming,
        deadline: Option<Instant>,
        permit: OwnedSemaphorePermit,
        overload: Overload,
    ) -> Self {
        Self { incoming, deadline: deadline.map(|at| Box::pin(sleep_until(at))), overload, _permit: permit }
    }
}

/// Source of a status that no server sent.
#[derive(Debug, thiserror::Error)]
#[error("no server has answered")]
struct NoAnswer {
    /// No server can have received the call.
    is_unsent: bool,
}

/// Returns whether a server answered with this status; else a channel of this crate made it, since no answer came.
pub fn is_answer(status: &Status) -> bool {
    !status.source().is_some_and(|source| source.is::<NoAnswer>())
}

/// Returns true if no server can have received the call that ended with this status, because none could be connected to.
pub fn is_unsent(status: &Status) -> bool {
    status.source().and_then(|source| source.downcast_ref::<NoAnswer>()).is_some_and(|source| source.is_unsent)
}

/// Status of a call without an answer.
pub(super) fn no_answer(code: Code, why: impl Into<String>) -> Status {
    with_source(Status::new(code, why), NoAnswer { is_unsent: false })
}

/// Status of an attempt for which there was no connection.
pub(super) fn unsent(why: impl Into<String>) -> Status {
    with_source(Status::unavailable(why), NoAnswer { is_unsent: true })
}

fn with_source(mut status: Status, source: NoAnswer) -> Status {
    status.set_source(Arc::new(source));
    status
}

/// Status of a call whose deadline has passed.
pub(super) fn deadline_exceeded() -> Status {
    no_answer(Code::DeadlineExceeded, "context deadline exceeded")
}

/// Status that Go's library gives this failure of HTTP/2. A lost connection is `UNAVAILABLE`, so that a retry may help.
pub(super) fn status(error: &hyper::Error) -> Status {
    let reason = h2_error(error).and_then(h2::Error::reason);
    let code = match reason {
        None | Some(Reason::REFUSED_STREAM) => Code::Unavailable,
        Some(Reason::CANCEL) => Code::Cancelled,
        Some(Reason::ENHANCE_YOUR_CALM) => Code::ResourceExhausted,
        Some(Reason::INADEQUATE_SECURITY) => Code::PermissionDenied,
        // A server that closes the connection gives no reason beyond that.
        Some(Reason::NO_ERROR) if h2_error(error).is_some_and(h2::Error::is_go_away) => Code::Unavailable,
        Some(_) => Code::Internal,
    };
    let why = error.source().map_or_else(|| error.to_string(), ToString::to_string);
    no_answer(code, why)
}

/// Returns whether the server says that it has not processed the call.
pub(super) fn is_unseen(error: &hyper::Error) -> bool {
    let Some(error) = h2_error(error) else { return false };
    error.reason() == Some(Reason::REFUSED_STREAM)
        || (error.is_go_away() && error.is_remote() && error.reason() == Some(Reason::NO_ERROR))
}

fn h2_error(error: &hyper::Error) -> Option<&h2::Error> {
    error.source()?.downcast_ref()
}

impl HttpBody for AnswerBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.incoming).poll_frame(cx) {
            let frame = frame.map(|frame| frame.map_err(|error| status(&error)));
            let ended = match &frame {
                Some(Ok(frame)) => frame.trailers_ref().and_then(Status::from_header_map),
                Some(Err(status)) => Some(status.clone()),
                None => None,
            };
            ended.iter().for_each(|status| self.overload.ended_with(status.code()));
            return Poll::Ready(frame);
        }
        let is_late = self.deadline.as_mut().is_some_and(|deadline| deadline.as_mut().poll(cx).is_ready());
        if is_late { Poll::Ready(Some(Err(deadline_exceeded()))) } else { Poll::Pending }
    }

    fn is_end_stream(&self) -> bool {
        self.incoming.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.incoming.size_hint()
    }
}
