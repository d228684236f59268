//! The bodies of gRPC responses, and the statuses of calls that get no gRPC response.
//!
//! A body fails at the call's deadline, unless it is a unary reply that has already arrived in full.
use std::{
    collections::VecDeque,
    fmt,
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use http::{HeaderMap, StatusCode, header::CONTENT_LENGTH};
use http_body::{Body as HttpBody, Frame};
use parking_lot::Mutex;
use proconsul_http2::{
    client::{Failure, Piece},
    fields,
    frame::{ErrorCode, PAYLOAD_BYTES_MAX},
};
use tokio::{
    sync::OwnedSemaphorePermit,
    time::{Instant, Sleep, sleep_until},
};
use tonic::{Code, Status, metadata::MetadataMap};

use super::{
    connection::{Connection, ResponseReader},
    overload::Overload,
    replay::REPEATABLE_BYTES_MAX,
    timeouts::ResponseTimer,
};
use crate::{
    Cause,
    cause::{
        Fact,
        origin::{of_possible_proxy, with_outcome},
    },
    liveness::InFlight,
};

/// Metadata key with which a server marks a call that it has rejected before any handler ran.
const NOT_RUN_KEY: &str = "proconsul-not-run";

/// Size of gRPC's message prefix: a compression flag and a four-byte length.
pub(crate) const PREFIX_BYTES: usize = 5;

/// Maximum number of frames of the first message that are buffered before the response is returned to the caller.
const READ_AHEAD_FRAMES_MAX: usize = 4096;

/// A failure up to this long before the deadline counts as `DEADLINE_EXCEEDED`, because proxies round a deadline down to milliseconds.
const DEADLINE_SLACK: Duration = Duration::from_millis(1);

/// Observes the data and the end of a response's body. If the caller drops the response, the observer is dropped without a call of
/// [`ended`](Self::ended).
pub(crate) trait BodyObserver: Send + Sync {
    fn data(&mut self, data: &[u8]);

    /// The response has ended with these trailers, or has failed.
    fn ended(&mut self, end: Result<Option<&HeaderMap>, &Status>);

    /// The response is about to end, after its server has announced a graceful stop.
    fn server_stops(&mut self);
}

/// Finds out whether a body consists of exactly one message, by comparing the length in the first message's prefix with the size of all
/// data.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MessageCount {
    first_bytes: Option<u64>,
    all_bytes: u64,
}

impl MessageCount {
    pub(crate) fn count(&mut self, data: &[u8]) {
        if let (0, &[_compressed, a, b, c, d, ..]) = (self.all_bytes, data) {
            self.first_bytes = Some(u64::from(u32::from_be_bytes([a, b, c, d])) + PREFIX_BYTES as u64);
        }
        self.all_bytes = self.all_bytes.saturating_add(data.len() as u64);
    }

    /// Returns true if the data so far is exactly the prefix of a first message that is not empty.
    pub(crate) fn is_only_prefix(self) -> bool {
        self.all_bytes == PREFIX_BYTES as u64 && !self.is_one()
    }

    fn is_none(self) -> bool {
        self.all_bytes == 0
    }

    pub(crate) fn is_one(self) -> bool {
        self.first_bytes == Some(self.all_bytes)
    }
}

/// The body of a channel's response. The call counts as in flight until the body is dropped. `Default` gives an empty body, which tonic
/// needs for `with_interceptor`.
#[derive(Default)]
pub struct AnswerBody {
    /// `None`: the response has ended.
    open: Option<Box<OpenStream>>,
    pub(crate) overload: Option<Overload>,
    pub(crate) permit: Option<OwnedSemaphorePermit>,
}

/// A response that has not ended yet. Dropping it cancels the call at the server, by default only after the request has been sent
/// completely.
struct OpenStream {
    stream: ResponseReader,
    /// Parts of the response that were read from the stream, and that the caller has not got yet.
    read_ahead: VecDeque<Piece>,
    /// Tracks the response bytes that the caller has read so far, to tell whether they are no message, exactly one message, or more.
    delivered: MessageCount,
    /// The peer may be a proxy such as Envoy, so an `UNAVAILABLE` status before the first message [does not
    /// show](unavailable_of_possible_proxy) whether a handler has run.
    may_be_proxy: bool,
    /// This is a gRPC response whose headers had no `grpc-status`, so its trailers must have that status.
    awaits_status: bool,
    deadline: Option<Instant>,
    /// The timer for the deadline. It is `None` without a deadline, and if the whole response had already arrived with the headers.
    timer: Option<Pin<Box<Sleep>>>,
    response_timer: Option<Box<ResponseTimer>>,
    /// A future that makes the body fail when it resolves. The mutex is never contended, and exists only to make the body `Sync`.
    failure: Mutex<Option<BoxFuture<'static, Cause>>>,
    observer: Option<Box<dyn BodyObserver>>,
    call: Option<(Arc<Connection>, InFlight)>,
}

impl AnswerBody {
    /// Wraps a response stream. `call` keeps the connection open and its keepalive probes running. It is `None` for a health watch, which
    /// must do neither.
    pub(crate) fn new(
        stream: ResponseReader,
        call: Option<(Arc<Connection>, InFlight)>,
        deadline: Option<Instant>,
    ) -> Self {
        let deadline = deadline.filter(|_| !stream.is_read());
        let timer = deadline.filter(|_| !stream.has_arrived()).map(|at| Box::pin(sleep_until(at)));
        let open = OpenStream {
            stream,
            read_ahead: VecDeque::new(),
            delivered: MessageCount::default(),
            may_be_proxy: false,
            awaits_status: false,
            deadline,
            timer,
            response_timer: None,
            failure: Mutex::new(None),
            observer: None,
            call,
        };
        Self { open: Some(Box::new(open)), overload: None, permit: None }
    }

    pub(crate) fn followed_with(
        mut self,
        timer: Option<Box<ResponseTimer>>,
        may_be_proxy: bool,
        awaits_status: bool,
    ) -> Self {
        if let Some(open) = &mut self.open {
            (open.response_timer, open.may_be_proxy, open.awaits_status) = (timer, may_be_proxy, awaits_status);
        }
        self
    }

    /// Buffers the rest of the first message, if that message has begun to arrive.
    ///
    /// An idempotent call can then still be retried if the connection fails in the middle of a large reply. If only the headers have
    /// arrived, this returns at once, because a stream may send its headers long before its first message.
    pub(crate) async fn complete_first_message(&mut self) -> Result<(), Cause> {
        let Some(open) = &mut self.open else { return Ok(()) };
        let mut missing = None;
        // If the caller drops the call during this wait, it has never seen the response. So cancel the whole stream in that case, including
        // any upload.
        let cancels_request = std::mem::replace(&mut open.stream.cancels_request, true);
        poll_fn(|cx| {
            while missing != Some(0) && open.read_ahead.len() < READ_AHEAD_FRAMES_MAX {
                let polled = ResponseTimer::limit(&mut open.response_timer, open.stream.poll_body(cx), cx);
                let data = match polled.map_err(|status| Cause::Grpc(Fact::Lost, status))? {
                    Poll::Pending if missing.is_some() => return Poll::Pending,
                    Poll::Ready(Ok(Piece::Data(data))) => data,
                    Poll::Ready(Ok(Piece::End(trailers))) if open.lacks_status(trailers.as_ref()) => {
                        return Poll::Ready(Err(Cause::Grpc(Fact::Lost, missing_status(open.deadline))));
                    }
                    Poll::Ready(Ok(Piece::End(Some(trailers)))) => {
                        if let Some(status) = open.unavailable_before_message(&trailers).filter(|_| missing.is_none()) {
                            return Poll::Ready(Err(Cause::Grpc(Fact::Answered, status)));
                        }
                        open.read_ahead.push_back(Piece::End(Some(trailers)));
                        break;
                    }
                    Poll::Ready(Err(error)) if error.failure.is_of_connection() => {
                        return Poll::Ready(Err(Cause::Grpc(Fact::Lost, status(&error.failure, open.deadline))));
                    }
                    // Stop reading ahead. No result is lost: the stream reports its end or its reset again when the caller polls the body.
                    _ => break,
                };
                let expected = missing.unwrap_or_else(|| match data[..] {
                    [_compressed, a, b, c, d, ..] => {
                        (u32::from_be_bytes([a, b, c, d]) as usize).min(REPEATABLE_BYTES_MAX) + PREFIX_BYTES
                    }
                    _ => 0,
                });
                missing = Some(expected.saturating_sub(data.len()));
                open.read_ahead.push_back(Piece::Data(data));
            }
            Poll::Ready(Ok(()))
        })
        .await?;
        open.stream.cancels_request = cancels_request;
        Ok(())
    }

    /// Makes the body fail with `UNAVAILABLE` when `failure` resolves.
    pub(crate) fn fail_with(&mut self, failure: BoxFuture<'static, Cause>) {
        if let Some(open) = &mut self.open {
            *open.failure.get_mut() = Some(failure);
        }
    }

    pub(crate) fn observe(&mut self, observer: Box<dyn BodyObserver>) {
        if let Some(open) = &mut self.open {
            open.observer = Some(observer);
        }
    }
}

impl OpenStream {
    fn lacks_status(&self, trailers: Option<&HeaderMap>) -> bool {
        self.awaits_status && !trailers.is_some_and(has_status)
    }

    fn unavailable_before_message(&self, trailers: &HeaderMap) -> Option<Status> {
        if self.may_be_proxy && self.delivered.is_none() { unavailable_of_possible_proxy(trailers) } else { None }
    }

    /// Returns true if the whole response has arrived and has at most one message. This stands in for "is unary", because a channel does
    /// not know the methods' types.
    fn is_complete_unary_reply(&mut self, cx: &mut Context<'_>) -> bool {
        if !self.stream.has_arrived() {
            return false;
        }
        while !matches!(self.read_ahead.back(), Some(Piece::End(_))) {
            let Poll::Ready(Ok(piece)) = self.stream.poll_body(cx) else { return false };
            self.read_ahead.push_back(piece);
        }
        let mut whole = self.delivered;
        for piece in &self.read_ahead {
            if let Piece::Data(data) = piece {
                whole.count(data);
            }
        }
        whole.is_none() || whole.is_one()
    }

    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        // Check the deadline first. Otherwise a busy stream, which always has a frame ready, would never time out.
        let has_expired = match &mut self.timer {
            Some(timer) => timer.poll_unpin(cx).is_ready(),
            None => self.deadline.is_some_and(|deadline| deadline <= Instant::now()),
        };
        if has_expired {
            if !self.is_complete_unary_reply(cx) {
                return Poll::Ready(Some(Err(deadline_exceeded(false))));
            }
            // The whole reply has arrived, and only the caller is late in reading it, as happens in `buffer_unordered`. Deliver the reply
            // despite the deadline.
            (self.timer, self.deadline) = (None, None);
        }
        let piece =
            self.read_ahead.pop_front().map_or_else(|| self.stream.poll_body(cx), |piece| Poll::Ready(Ok(piece)));
        Poll::Ready(match ResponseTimer::limit(&mut self.response_timer, piece, cx)? {
            Poll::Ready(Ok(Piece::Data(mut data))) => {
                // A full frame is usually the start of a larger message, so deliver its length prefix separately. tonic's decoder grows its
                // buffer when it sees the prefix, and would have to copy again any data that came with the prefix.
                if self.delivered.is_none() && data.len() >= PAYLOAD_BYTES_MAX {
                    self.read_ahead.push_front(Piece::Data(data.split_off(PREFIX_BYTES)));
                }
                self.delivered.count(&data);
                Some(Ok(Frame::data(data)))
            }
            Poll::Ready(Ok(Piece::End(trailers))) if self.lacks_status(trailers.as_ref()) => {
                Some(Err(missing_status(self.deadline)))
            }
            // A proxy may end the stream without trailers at the deadline, even in the middle of a message.
            Poll::Ready(Ok(Piece::End(None))) if is_due(self.deadline) => Some(Err(deadline_exceeded(false))),
            Poll::Ready(Ok(Piece::End(trailers))) => trailers.map(|mut trailers| {
                take_not_run_mark(&mut trailers);
                match self.unavailable_before_message(&trailers) {
                    Some(status) => Err(status),
                    None => Ok(Frame::trailers(trailers)),
                }
            }),
            Poll::Ready(Err(error)) => Some(Err(status(&error.failure, self.deadline))),
            Poll::Pending => {
                let Some(failure) = self.failure.get_mut() else { return Poll::Pending };
                Some(Err(no_answer(Code::Unavailable, ready!(failure.poll_unpin(cx)).to_string())))
            }
        })
    }
}

impl HttpBody for AnswerBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Some(open) = &mut self.open else { return Poll::Ready(None) };
        let frame = ready!(open.poll_frame(cx));
        open.stream.cancels_request |= matches!(frame, Some(Err(_)));
        if let Some(observer) = &mut open.observer {
            match frame.as_ref().map(Result::as_ref).transpose() {
                Ok(Some(frame)) if frame.is_data() => {
                    if let Some(data) = frame.data_ref() {
                        observer.data(data);
                    }
                }
                end => {
                    if open.call.as_ref().is_some_and(|(connection, _)| connection.is_going_away()) {
                        observer.server_stops();
                    }
                    observer.ended(end.map(|frame| frame.and_then(Frame::trailers_ref)));
                }
            }
        }
        if !matches!(&frame, Some(Ok(frame)) if frame.is_data()) {
            self.open = None;
        }
        match (&self.overload, &frame) {
            (Some(overload), Some(Err(status))) => overload.ended_with(status.code()),
            (Some(overload), Some(Ok(frame))) => {
                frame.trailers_ref().and_then(Status::from_header_map).inspect(|it| overload.ended_with(it.code()));
            }
            _ => {}
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.open.as_ref().is_none_or(|open| !open.awaits_status && open.read_ahead.is_empty() && open.stream.is_read())
    }
}

impl fmt::Debug for AnswerBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AnswerBody").finish_non_exhaustive()
    }
}

/// Removes the header with which a server marks a call as rejected before any handler, and returns true if the header was present.
pub(crate) fn take_not_run_mark(metadata: &mut HeaderMap) -> bool {
    fields::find(metadata, NOT_RUN_KEY).is_some() && metadata.remove(NOT_RUN_KEY).is_some()
}

/// Parses the gRPC status in headers or trailers, ignoring a malformed `grpc-status-details-bin`.
///
/// Use it for metadata from another library's connection. This library's connections have already removed such a header.
pub fn status_in(metadata: &HeaderMap) -> Option<Status> {
    if !fields::has_malformed_details(metadata) {
        return Status::from_header_map(metadata);
    }
    let mut metadata = metadata.clone();
    fields::remove_malformed_details(&mut metadata);
    Status::from_header_map(&metadata)
}

/// Returns a status for a call that got no response from a handler. The status is marked as "may have run".
pub(crate) fn no_answer(code: Code, why: impl Into<String>) -> Status {
    with_outcome(Status::new(code, why), true)
}

/// Status of a call whose deadline has passed.
pub(crate) fn deadline_exceeded(is_unsent: bool) -> Status {
    with_outcome(Status::deadline_exceeded("context deadline exceeded"), !is_unsent)
}

pub(crate) fn has_status(metadata: &HeaderMap) -> bool {
    fields::find(metadata, "grpc-status").is_some()
}

/// Returns the status of a call whose response has ended without `grpc-status`, as happens when etcd stops. No handler has reported a
/// result, so this is treated like a lost connection.
pub(crate) fn missing_status(deadline: Option<Instant>) -> Status {
    if is_due(deadline) {
        return deadline_exceeded(false);
    }
    no_answer(Code::Unavailable, "the response has ended without a gRPC status: its server or a proxy may have stopped")
}

fn is_due(deadline: Option<Instant>) -> bool {
    deadline.is_some_and(|deadline| deadline <= Instant::now() + DEADLINE_SLACK)
}

/// If these headers or trailers have the status `UNAVAILABLE`, returns that status, marked as possibly coming from a proxy.
///
/// Envoy reports its own failures to gRPC clients as `UNAVAILABLE` with the HTTP status 200. So if the peer may be a proxy and no message
/// has arrived yet, this status does not show whether a handler has run.
pub(crate) fn unavailable_of_possible_proxy(fields: &HeaderMap) -> Option<Status> {
    fields::find(fields, "grpc-status").filter(|code| *code == "14")?;
    Some(of_possible_proxy(Status::from_header_map(fields)?))
}

/// Returns the gRPC status for a response that does not come from a gRPC server, such as a proxy's error page. Returns `None` for a gRPC
/// response.
///
/// Source: gRPC's `http-grpc-status-mapping.md`.
pub(crate) fn status_of_page(http_status: StatusCode, headers: &HeaderMap) -> Option<Status> {
    let content_type = fields::find(headers, "content-type");
    if http_status == StatusCode::OK && !content_type.is_some_and(|kind| kind.as_bytes().starts_with(b"text/")) {
        return None;
    }
    let content_type = content_type.and_then(|value| value.to_str().ok());
    let is_of_gateway = matches!(http_status.as_u16(), 502..=504);
    // The headers become the status's metadata, which a handler may forward. Remove the page's `content-length`, which would make that
    // forwarded response malformed.
    let mut headers = headers.clone();
    headers.remove(CONTENT_LENGTH);
    if let Some(status) = Status::from_header_map(&headers) {
        // With HTTP 502 to 504, a proxy has lost its backend, and cannot know whether a handler has run. So keep the proxy's gRPC status,
        // but mark it as "may have run".
        return (is_of_gateway && status.code() != Code::Ok).then(|| with_outcome(status, true));
    }
    let code = match http_status.as_u16() {
        400 => Code::Internal,
        401 => Code::Unauthenticated,
        403 => Code::PermissionDenied,
        404 => Code::Unimplemented,
        429 | 502..=504 => Code::Unavailable,
        _ => Code::Unknown,
    };
    let content_type = content_type.map_or(String::new(), |kind| format!(" and the content type {kind:.80}"));
    let text = format!(
        "the response has the HTTP status {http_status}{content_type}, and no gRPC status: it may be a proxy's"
    );
    Some(with_outcome(Status::with_metadata(code, text, MetadataMap::from_headers(headers)), true))
}

/// Returns the status that grpc-go uses for this HTTP/2 failure. A lost connection is `UNAVAILABLE`, which is retryable.
pub(crate) fn status(failure: &Failure, deadline: Option<Instant>) -> Status {
    let code = match *failure {
        Failure::Reset(code) if code == ErrorCode::RefusedStream as u32 => Code::Unavailable,
        // The server has the same deadline, and its reset can arrive before the client's timer fires. The upload's timer can also cancel
        // the stream first. Both mean that the deadline has passed.
        Failure::Reset(_) | Failure::Cancelled if is_due(deadline) => return deadline_exceeded(false),
        Failure::Reset(code) if code == ErrorCode::Cancel as u32 => Code::Cancelled,
        Failure::Reset(code) if code == ErrorCode::EnhanceYourCalm as u32 => Code::ResourceExhausted,
        Failure::Reset(code) if code == ErrorCode::InadequateSecurity as u32 => Code::PermissionDenied,
        Failure::Reset(_) | Failure::Violation(_) | Failure::Malformed(_) | Failure::HeadersTooLarge(_) => {
            Code::Internal
        }
        Failure::Cancelled => Code::Cancelled,
        Failure::GoAway(_) | Failure::Disconnected { .. } | Failure::Silent | Failure::Retired => Code::Unavailable,
    };
    no_answer(code, failure.to_string())
}
