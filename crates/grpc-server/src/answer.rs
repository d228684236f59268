//! Answers and refusals of calls, as the layers see them.
use std::{
    future::Future,
    pin::Pin,
    task::{Context, Poll},
    time::Instant,
};

use bytes::Bytes;
use http::{HeaderMap, Response};
use http_body::{Frame, SizeHint};
use proconsul_types::{Outcome, Rejected};
use tonic::{Code, Status, body::Body};

/// Answer of a service that did not refuse the call: complete, or a stream of messages.
pub struct Answer {
    pub(crate) response: Response<Body>,
    /// True when the service may send any number of messages.
    pub(crate) streams: bool,
    /// Latest end of the stream. Later, the client gets `DEADLINE_EXCEEDED`.
    pub(crate) deadline: Option<Instant>,
    finish: Vec<Finish>,
}

type Finish = Box<dyn FnOnce(bool) + Send>;

impl Answer {
    pub(crate) fn new(response: Response<Body>, streams: bool, deadline: Option<Instant>) -> Self {
        Self { response, streams, deadline, finish: Vec::new() }
    }

    /// Makes the response that goes to the client. A stream of messages ends at its deadline, or when `stopped` is ready. `guard` is
    /// dropped after the last byte, or when the client disconnects.
    pub(crate) fn into_response(
        self,
        stopped: impl Future<Output = ()> + Send + 'static,
        guard: impl Send + 'static,
    ) -> Response<Body> {
        if !self.streams {
            return self.response;
        }
        let (finish, guard, deadline) = (self.finish, Box::new(guard), self.deadline);
        let ended = Box::pin(async move {
            let expired = async {
                match deadline {
                    Some(at) => tokio::time::sleep_until(at.into()).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = expired => deadline_exceeded(),
                () = stopped => Status::unavailable("the server stops"),
            }
        });
        self.response.map(|inner| Body::new(Streaming { inner, finish, ended, done: false, _guard: guard }))
    }
}

impl Outcome for Answer {
    fn is_done(&self) -> bool {
        !self.streams
    }

    fn when_done<F: FnOnce(bool) + Send + 'static>(mut self, finish: F) -> Self {
        if self.streams {
            self.finish.push(Box::new(finish));
        } else {
            finish(true);
        }
        self
    }
}

/// Body of a stream of messages, with callbacks for its end.
struct Streaming<G> {
    inner: Body,
    finish: Vec<Finish>,
    /// Ready when the stream ends before its last message, with the status that says why.
    ended: Pin<Box<dyn Future<Output = Status> + Send>>,
    done: bool,
    _guard: Box<G>,
}

impl<G> Streaming<G> {
    fn end(&mut self, trailers: &HeaderMap) {
        self.done = true;
        let ok = trailers.get(Status::GRPC_STATUS).is_some_and(|status| status == "0");
        self.finish.drain(..).for_each(|finish| finish(ok));
    }
}

impl<G: Send> http_body::Body for Streaming<G> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.done {
            return Poll::Ready(None);
        }
        let mut polled = Pin::new(&mut self.inner).poll_frame(cx);
        match &mut polled {
            Poll::Ready(Some(Ok(frame))) => {
                if let Some(trailers) = frame.trailers_mut() {
                    crate::long_status::shorten(trailers);
                    self.end(trailers);
                }
            }
            Poll::Ready(Some(Err(_)) | None) => self.done = true,
            Poll::Pending => {
                if let Poll::Ready(status) = self.ended.as_mut().poll(cx) {
                    let mut trailers = HeaderMap::new();
                    if let Err(error) = status.add_header(&mut trailers) {
                        return Poll::Ready(Some(Err(error)));
                    }
                    self.end(&trailers);
                    return Poll::Ready(Some(Ok(Frame::trailers(trailers))));
                }
            }
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.done
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

/// Refusal of a call by a layer or a service, as the response that goes to the client.
pub struct Refusal(pub(crate) Box<Response<Body>>);

impl Refusal {
    pub(crate) fn new(status: &Status) -> Self {
        Self(Box::new(status.clone().into_http()))
    }
}

impl From<Rejected> for Refusal {
    fn from(rejected: Rejected) -> Self {
        Self::new(&status_of(rejected))
    }
}

/// Translates the refusal of a layer into a status with the text of Consul or grpc-go.
fn status_of(rejected: Rejected) -> Status {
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
