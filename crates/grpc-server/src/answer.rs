//! Answers and refusals of calls, as the layers see them.
use std::{pin::Pin, task::Context, time::Instant};

use http::{HeaderMap, Response};
use proconsul_http2::fields;
use proconsul_trace::Span;
use proconsul_types::{Outcome, Rejected};
use tokio::time::{Sleep, sleep_until};
use tonic::{Code, Status, body::Body};

use crate::mark::Mark;

/// Answer of a service that did not refuse the call: complete, or a stream of messages.
pub(crate) struct Answer {
    pub(crate) response: Response<Body>,
    /// True when the service may send any number of messages.
    pub(crate) streams: bool,
    /// Latest end of the stream. Later, the client gets `DEADLINE_EXCEEDED`.
    pub(crate) deadline: Option<Instant>,
    trace: Span,
    finish: Option<Finish>,
}

type Finish = Box<dyn FnOnce(bool) + Send>;

impl Answer {
    pub(crate) fn new(response: Response<Body>, streams: bool, deadline: Option<Instant>, trace: Span) -> Self {
        Self { response, streams, deadline, trace, finish: None }
    }

    /// Returns the response that goes to the client and, for a stream of messages, what belongs to the stream's end.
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
                earlier.into_iter().for_each(|earlier| earlier(ok));
                finish(ok);
            }));
        } else {
            finish(true);
        }
        self
    }
}

/// Deadline of a stream of messages, and the callbacks for its end.
pub(crate) struct StreamEnd {
    finish: Option<Finish>,
    deadline: Option<Instant>,
    /// Only a stream that has to wait gets a timer.
    timer: Option<Pin<Box<Sleep>>>,
    /// The trace in which the stream makes its messages.
    pub(crate) trace: Span,
}

impl StreamEnd {
    /// Returns the status of a stream whose deadline has passed.
    pub(crate) fn expired(&self) -> Option<Status> {
        self.deadline
            .filter(|deadline| *deadline <= tokio::time::Instant::now().into_std())
            .map(|_| deadline_exceeded())
    }

    /// Returns the status of a stream that ends before its last message: at its deadline, or because the server stops.
    pub(crate) fn poll_early(&mut self, is_stopping: bool, cx: &mut Context<'_>) -> Option<Status> {
        if let Some(deadline) = self.deadline
            && self.timer.get_or_insert_with(|| Box::pin(sleep_until(deadline.into()))).as_mut().poll(cx).is_ready()
        {
            return Some(deadline_exceeded());
        }
        is_stopping.then(|| Status::unavailable("the server stops"))
    }

    /// Shortens the status in the stream's trailers, and runs the callbacks. gRPC-Web and plain HTTP end without trailers.
    pub(crate) fn finish(self, trailers: Option<&mut HeaderMap>) {
        let ok = trailers.is_none_or(|trailers| {
            crate::long_status::shorten(trailers);
            fields::find(trailers, "grpc-status").is_some_and(|status| status == "0")
        });
        self.finish.into_iter().for_each(|finish| finish(ok));
    }
}

/// Refusal of a call by a layer or a service, as the response that goes to the client.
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

/// Translates the refusal of a layer into a status with the text of Consul or grpc-go.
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
