//! One request on one connection.
use std::{
    error::Error,
    future::poll_fn,
    io,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker},
};

use bytes::Bytes;
use futures_util::task::AtomicWaker;
use http::{HeaderMap, Request, StatusCode, header::LOCATION, response::Parts};
use http_body_util::{BodyExt, Full};
use hyper::ext::ReasonPhrase;
use hyper_util::rt::TokioIo;
use tokio::time::{Instant, timeout_at};

use super::{dial::Stream, go_error_text, tail::Tail};

/// Size of a response's status line and header fields. A larger head fails the request.
const HEAD_BYTES_MAX: u32 = 256 << 10;

/// Bytes of a response body that are read. The connection is closed then, and the status counts.
pub(crate) const BODY_BYTES_MAX: usize = 8 << 20;

/// Polls of a connection before its task yields to others.
const POLLS_IN_A_ROW_MAX: usize = 16;

/// Limits of one request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) deadline: Instant,
    /// Bytes at the end of the body that are kept.
    pub(crate) kept_bytes: usize,
    /// The body of a redirect is not read.
    pub(crate) follows_redirects: bool,
}

/// Reason why a request has no response.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    TimedOut,
    Other(String),
}

/// A response. Its body may be incomplete.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) head: Parts,
    pub(crate) body: Tail,
    /// Reason why the body is incomplete, unless that is its size.
    pub(crate) body_failure: Option<Failure>,
    /// Only HTTP/2 fills them.
    pub(crate) trailers: HeaderMap,
}

impl Response {
    fn new(head: Parts, limits: Limits) -> Self {
        Self { head, body: Tail::new(limits.kept_bytes), body_failure: None, trailers: HeaderMap::new() }
    }

    /// Returns the code with its reason phrase: `200 OK`.
    pub(crate) fn status_text(&self) -> String {
        let sent = self.head.extensions.get::<ReasonPhrase>().map(|reason| String::from_utf8_lossy(reason.as_bytes()));
        let reason = sent.as_deref().or(self.head.status.canonical_reason()).unwrap_or_default();
        let reason: String = reason.chars().take(128).collect();
        format!("{} {reason}", self.head.status.as_u16())
    }

    /// Returns the target of a redirect.
    pub(crate) fn location(&self) -> Option<&[u8]> {
        let is_redirect = matches!(self.head.status.as_u16(), 301 | 302 | 303 | 307 | 308);
        self.head.headers.get(LOCATION).map(|value| value.as_bytes()).filter(|value| is_redirect && !value.is_empty())
    }

    fn wants_more(&self, limits: Limits) -> bool {
        let is_skipped = limits.follows_redirects && self.location().is_some();
        !is_skipped && self.head.status != StatusCode::SWITCHING_PROTOCOLS && self.body.total() < BODY_BYTES_MAX
    }
}

/// Awaits one step of a request.
pub(crate) async fn before<T>(deadline: Instant, step: impl Future<Output = Result<T, String>>) -> Result<T, Failure> {
    timeout_at(deadline, step).await.map_err(|_| Failure::TimedOut)?.map_err(Failure::Other)
}

/// Sends a request over HTTP/1.1. Its URI is written as it is, and it must have a `Host` field.
pub(crate) async fn http1(
    stream: Box<dyn Stream>,
    request: Request<Bytes>,
    limits: Limits,
) -> Result<Response, Failure> {
    let mut builder = hyper::client::conn::http1::Builder::new();
    builder.title_case_headers(true).max_buf_size(HEAD_BYTES_MAX as usize);
    builder.allow_obsolete_multiline_headers_in_responses(true).allow_spaces_after_header_name_in_responses(true);
    let handshake = builder.handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(|error| Failure::Other(hyper_error_text(&error)))?;
    let sent = sender.send_request(request.map(Full::new));
    drive(connection, async {
        let received = before(limits.deadline, async { sent.await.map_err(|error| hyper_error_text(&error)) }).await?;
        let (head, mut body) = received.into_parts();
        let mut response = Response::new(head, limits);
        let read = before(limits.deadline, async {
            while response.wants_more(limits) {
                let Some(frame) = body.frame().await else { break };
                if let Some(chunk) = frame.map_err(|error| hyper_error_text(&error))?.data_ref() {
                    response.body.push(chunk);
                }
            }
            Ok(())
        });
        let body_failure = read.await.err();
        Ok(Response { body_failure, ..response })
    })
    .await
}

type H2Connection = h2::client::Connection<Box<dyn Stream>, Bytes>;

/// Sends HTTP/2's preface.
pub(crate) async fn h2_handshake(
    stream: Box<dyn Stream>,
) -> Result<(h2::client::SendRequest<Bytes>, H2Connection), String> {
    let handshake =
        h2::client::Builder::new().enable_push(false).max_header_list_size(HEAD_BYTES_MAX).handshake(stream);
    Box::pin(handshake).await.map_err(h2_error_text)
}

/// Sends a request over HTTP/2. Its URI must be absolute.
pub(crate) async fn http2(
    stream: Box<dyn Stream>,
    request: Request<Bytes>,
    limits: Limits,
) -> Result<Response, Failure> {
    let (sender, connection) = before(limits.deadline, h2_handshake(stream)).await?;
    drive(Box::pin(connection), async {
        let received = before(limits.deadline, async {
            let (head, content) = request.into_parts();
            let mut sender = sender.ready().await.map_err(h2_error_text)?;
            let sent = sender.send_request(Request::from_parts(head, ()), content.is_empty());
            let (response, mut upload) = sent.map_err(h2_error_text)?;
            if !content.is_empty() {
                upload.send_data(content, true).map_err(h2_error_text)?;
            }
            response.await.map_err(h2_error_text)
        });
        let (head, mut body) = received.await?.into_parts();
        let mut response = Response::new(head, limits);
        let read = before(limits.deadline, async {
            while response.wants_more(limits) {
                let Some(chunk) = body.data().await.transpose().map_err(h2_error_text)? else {
                    response.trailers = body.trailers().await.map_err(h2_error_text)?.unwrap_or_default();
                    break;
                };
                response.body.push(&chunk);
                body.flow_control().release_capacity(chunk.len()).map_err(h2_error_text)?;
            }
            Ok(())
        });
        let body_failure = read.await.err();
        Ok(Response { body_failure, ..response })
    })
    .await
}

fn hyper_error_text(error: &hyper::Error) -> String {
    match error.source().and_then(|source| source.downcast_ref::<io::Error>()) {
        Some(error) if error.kind() == io::ErrorKind::UnexpectedEof => "EOF".into(),
        Some(error) => go_error_text(error),
        None if error.is_parse() => format!("net/http: HTTP/1.x transport connection broken: {error}"),
        None if error.is_incomplete_message() || error.is_canceled() => "EOF".into(),
        None => error.to_string(),
    }
}

pub(crate) fn h2_error_text(error: h2::Error) -> String {
    error.get_io().map_or_else(|| error.to_string(), go_error_text)
}

/// Runs `work` and the connection that serves it in the calling task, and closes the connection when the work is done.
///
/// The two wake each other several times for one request. Given the task's own waker, each of those wakes would send the task through
/// the scheduler, which also rouses an idle worker thread; that costs more than the request. So a wake that arrives during a poll only
/// causes another poll.
pub(crate) async fn drive<T>(connection: impl Future, work: impl Future<Output = T>) -> T {
    let (mut connection, mut work) = (pin!(Some(connection)), pin!(work));
    let wakes = Arc::new(InlineWakes::default());
    let waker = Waker::from(wakes.clone());
    poll_fn(|task| {
        wakes.task.register(task.waker());
        let mut context = Context::from_waker(&waker);
        for _ in 0..POLLS_IN_A_ROW_MAX {
            wakes.state.store(POLLING, SeqCst);
            if connection.as_mut().as_pin_mut().is_some_and(|open| open.poll(&mut context).is_ready()) {
                connection.set(None);
            }
            let outcome = work.as_mut().poll(&mut context);
            if outcome.is_ready() || wakes.state.compare_exchange(POLLING, IDLE, SeqCst, SeqCst).is_ok() {
                return outcome;
            }
        }
        task.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

const IDLE: u8 = 0;
const POLLING: u8 = 1;
const WOKEN: u8 = 2;

#[derive(Default)]
struct InlineWakes {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Wake for InlineWakes {
    fn wake(self: Arc<Self>) {
        if self.state.swap(WOKEN, SeqCst) == IDLE {
            self.task.wake();
        }
    }
}
