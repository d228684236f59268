//! Defines the result types that the server's tower middleware sees for a gRPC call: a successful response, or an error status.
use std::{pin::Pin, task::Context, time::Instant};

use http::{HeaderMap, Response};
use proconsul_http2::fields;
use proconsul_trace::Span;
use proconsul_types::{Outcome, Rejected};
use tokio::time::{Sleep, sleep_until};
use tonic::{Code, Status, body::Body};

use crate::mark::Mark;

/// A response whose head has no error status. It is either a unary response or the start of a stream of messages.
pub(crate) struct Answer {
    pub(crate) response: Response<Body>,
    /// True for a server-streaming method, which may send any number of messages.
    pub(crate) streams: bool,
    /// The call's deadline. A stream that is still open at this time ends with `DEADLINE_EXCEEDED`.
    pub(crate) deadline: Option<Instant>,
    trace: Span,
    finish: Option<Finish>,
}

type Finish = Box<dyn FnOnce(bool) + Send>;

impl Answer {
    pub(crate) fn new(response: Response<Body>, streams: bool, deadline: Option<Instant>, trace: Span) -> Self {
        Self { response, streams, deadline, trace, finish: None }
    }

    /// Returns the response for the client. For a streaming response, it also returns the state that ends the stream.
    pub(crate) fn into_parts(self) -> (Response<Body>, Option<StreamEnd>) {
        let Self { response, streams, deadline, trace, finish } = self;
        let end = || StreamEnd { finish, deadline, timer: None, trace };
        (response, streams.then(end))
    }
}

impl Outcome for Answer {
    fn is_done(&self) -> bool {
        !self.streams
    }

    fn when_done<F: FnOnce(bool) + Send + 'static>(mut self, finish: F) -> Self {
        if self.streams {
            let earlier = self.finish.take();
            self.finish = Some(Box::new(move |ok| {
                if let Some(earlier) = earlier {
                    earlier(ok);
                }
                finish(ok);
            }));
        } else {
            finish(true);
        }
        self
    }
}

/// What the connection needs to end a streaming response: its deadline, and the callback that tells the tower middleware (such as metrics)
/// whether the call succeeded.
pub(crate) struct StreamEnd {
    finish: Option<Finish>,
    deadline: Option<Instant>,
    /// The timer for the deadline. It is created only when the stream first has to wait.
    timer: Option<Pin<Box<Sleep>>>,
    /// The span that is entered while the response's body is polled.
    pub(crate) trace: Span,
}

impl StreamEnd {
    /// Returns `DEADLINE_EXCEEDED` if the stream's deadline has passed.
    pub(crate) fn expired(&self) -> Option<Status> {
        self.deadline
            .filter(|deadline| *deadline <= tokio::time::Instant::now().into_std())
            .map(|_| deadline_exceeded())
    }

    /// Returns an error status if the stream must end early, because its deadline has passed or the server is stopping.
    /// Otherwise it arranges for `cx` to be woken at the deadline.
    pub(crate) fn poll_early(&mut self, is_stopping: bool, cx: &mut Context<'_>) -> Option<Status> {
        if let Some(deadline) = self.deadline
            && self.timer.get_or_insert_with(|| Box::pin(sleep_until(deadline.into()))).as_mut().poll(cx).is_ready()
        {
            return Some(deadline_exceeded());
        }
        is_stopping.then(|| Status::unavailable("the server stops"))
    }

    /// Ends a streaming response: truncates an overlong status message in the trailers, and tells the tower middleware whether the call
    /// succeeded.
    ///
    /// A response without trailers, as in gRPC-Web and plain HTTP, counts as a success.
    pub(crate) fn finish(self, trailers: Option<&mut HeaderMap>) {
        let ok = trailers.is_none_or(|trailers| {
            crate::long_status::shorten(trailers);
            fields::find(trailers, "grpc-status").is_some_and(|status| status == "0")
        });
        if let Some(finish) = self.finish {
            finish(ok);
        }
    }
}

/// The error response with which a layer or a service has rejected a call.
pub(crate) struct Refusal(pub(crate) Box<Response<Body>>);

impl Refusal {
    pub(crate) fn new(status: &Status) -> Self {
        Self(Box::new(status.clone().into_http()))
    }
}

impl From<Rejected> for Refusal {
    fn from(rejected: Rejected) -> Self {
        Self(Box::new(Mark::Aborted.on(status_of_rejection(rejected).into_http())))
    }
}

/// Converts a layer's rejection into a gRPC status, with the message that Consul or grpc-go would send.
pub fn status_of_rejection(rejected: Rejected) -> Status {
    match rejected {
        Rejected::Panicked => Status::internal("grpc: panic serving request"),
        Rejected::RateLimited => Status::resource_exhausted(rejected.to_string()),
        Rejected::RateLimitedAtLeader => Status::unavailable(rejected.to_string()),
        Rejected::Late { .. } => deadline_exceeded(),
    }
}

fn deadline_exceeded() -> Status {
    Status::new(Code::DeadlineExceeded, "context deadline exceeded")
}
