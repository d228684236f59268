//! A call and its retries.
use std::future::Future;

use http::{
    HeaderValue, Request, Response, Uri, Version,
    header::USER_AGENT,
    request::Parts,
    uri::{Authority, PathAndQuery, Scheme},
};
use proconsul_trace::{Context, HOPS_KEY, Span, TraceParent};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{Code, Status, body::Body};

use super::{
    ATTEMPTS_MAX, GrpcChannel, GrpcOptions,
    answer::{self, AnswerBody},
    deadline,
    overload::Overload,
    replay::{Attempt, Replay},
    retry::{self, Pushback},
};

/// Number of times that a call which no server has processed is sent again at once, beside the attempts of the retry policy.
const UNSEEN_MAX: u32 = 2;
/// Header of attempts after the first: the number of attempts before.
const PREVIOUS_KEY: &str = "grpc-previous-rpc-attempts";
const USER_AGENT_TEXT: HeaderValue =
    HeaderValue::from_static(concat!("grpc-rust-proconsul/", env!("CARGO_PKG_VERSION")));

/// Extension of a request that may run twice. After a lost connection, the channel sends it again at once, on a new connection.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Repeatable;

/// Chooses the server of each attempt.
pub trait Target: Sync {
    /// Returns the server for the next attempt. `None`: there is none before `deadline`, or none soon.
    fn next(&self, deadline: Option<Instant>) -> impl Future<Output = Option<Server>> + Send;
}

/// A server that an attempt goes to.
pub struct Server {
    /// Its channel.
    pub channel: GrpcChannel,
    /// Told when the server sheds load.
    pub overload: Overload,
}

/// An attempt without an answer.
pub(super) enum Lost {
    /// No server has processed it.
    Unseen(Status),
    /// A server may have processed it.
    Sent(Status),
}

/// Makes a call: until its deadline, and as often as the policy of `options` allows.
pub async fn call(
    target: &impl Target,
    options: &GrpcOptions,
    request: Request<Body>,
) -> Result<Response<AnswerBody>, Status> {
    let (mut parts, body) = request.into_parts();
    let mut span = begin_span(&mut parts);
    let deadline = deadline::read(&parts.headers).and_then(|limit| Instant::now().checked_add(limit));
    let attempts = attempts(target, options, parts, body, deadline);
    let mut result = match deadline {
        None => attempts.await,
        Some(at) => timeout_at(at, attempts).await.unwrap_or_else(|_| Err(answer::deadline_exceeded())),
    };
    if let Ok(response) = &mut result
        && let Some(collector) = Context::current_hops()
        && let Some(hops) = response.headers_mut().remove(HOPS_KEY)
    {
        collector.receive(hops.as_bytes());
    }
    let has_failed =
        |response: &Response<_>| response.headers().get(Status::GRPC_STATUS).is_some_and(|code| code != "0");
    span.set_error(result.as_ref().map_or(Some("UNAVAILABLE"), |response| has_failed(response).then_some("_OTHER")));
    result
}

/// Begins the client span of a call, which lasts until the head of the response, and puts the current trace into the request.
fn begin_span(request: &mut Parts) -> Span {
    let method = request.uri.path().trim_start_matches('/');
    let mut span = Span::client(|| method.to_owned().into());
    if span.is_recording() {
        span.set("rpc.system.name", "grpc");
        span.set("rpc.method", method.to_owned());
        span.set_error(Some("cancelled"));
    }
    let _entered = span.enter();
    if let Some(trace) = Context::current()
        && let Ok(parent) = HeaderValue::from_bytes(&trace.parent().to_bytes())
    {
        request.headers.insert(TraceParent::KEY, parent);
        match trace.hops() {
            Some(_) => request.headers.insert(HOPS_KEY, HeaderValue::from_static("1")),
            None => request.headers.remove(HOPS_KEY),
        };
    }
    span
}

async fn attempts(
    target: &impl Target,
    options: &GrpcOptions,
    parts: Parts,
    body: Body,
    deadline: Option<Instant>,
) -> Result<Response<AnswerBody>, Status> {
    let replay = Replay::new(body, true);
    let path = parts.uri.path().to_owned();
    let is_repeatable = parts.extensions.get::<Repeatable>().is_some();
    let mut made = 0;
    let mut unseen = 0;
    let mut last = answer::no_answer(Code::Unavailable, "no server is connected to");
    loop {
        let Some(Server { channel, overload }) = target.next(deadline).await else { return Err(last) };
        let permit = channel.permit().await?;
        let request = request(channel.authority(), &parts, &replay, made, deadline)?;
        made += 1;
        let (status, pushback, response) = match channel.send(request).await {
            Err(Lost::Unseen(_)) if unseen < UNSEEN_MAX && replay.is_whole() => {
                unseen += 1;
                made -= 1;
                continue;
            }
            // An earlier attempt may have been received.
            Err(Lost::Sent(status)) if made > 1 && answer::is_unsent(&status) => {
                (answer::no_answer(status.code(), status.message()), Pushback::Silent, None)
            }
            Err(Lost::Sent(status))
                if is_repeatable && made < ATTEMPTS_MAX && !answer::is_unsent(&status) && replay.is_whole() =>
            {
                last = status;
                continue;
            }
            Err(Lost::Unseen(status) | Lost::Sent(status)) => (status, Pushback::Silent, None),
            Ok(response) => match Status::from_header_map(response.headers()) {
                // The response ends with its headers: no message follows.
                Some(status) => (status, Pushback::of(response.headers()), Some(response)),
                None => {
                    replay.settle();
                    return Ok(response.map(|body| AnswerBody::new(body, deadline, permit, overload)));
                }
            },
        };
        let code = status.code();
        overload.ended_with(code);
        let again = options.retries && replay.is_whole();
        let pause = again.then(|| retry::next(&path, code, made, pushback, (options.random)())).flatten();
        let Some(pause) = pause else {
            replay.settle();
            let response = response.ok_or(status)?;
            return Ok(response.map(|body| AnswerBody::new(body, deadline, permit, overload)));
        };
        tracing::debug!(server = %channel.server(), path, ?code, made, ?pause, "the call is attempted again");
        last = status;
        drop(permit);
        sleep(pause).await;
    }
}

/// The request as the next attempt sends it.
fn request(
    authority: &Authority,
    parts: &Parts,
    replay: &Replay,
    before: u32,
    deadline: Option<Instant>,
) -> Result<Request<Attempt>, Status> {
    let mut uri = parts.uri.clone().into_parts();
    uri.scheme = Some(Scheme::HTTP);
    uri.authority.get_or_insert_with(|| authority.clone());
    uri.path_and_query.get_or_insert_with(|| PathAndQuery::from_static("/"));
    let uri = Uri::from_parts(uri).map_err(|error| Status::internal(error.to_string()))?;
    let mut request = Request::new(replay.attempt());
    *request.uri_mut() = uri;
    *request.method_mut() = parts.method.clone();
    *request.version_mut() = Version::HTTP_2;
    *request.headers_mut() = parts.headers.clone();
    let headers = request.headers_mut();
    headers.entry(USER_AGENT).or_insert(USER_AGENT_TEXT);
    if before > 0 {
        headers.insert(PREVIOUS_KEY, before.into());
    }
    if let Some(at) = deadline {
        headers.insert(deadline::TIMEOUT_KEY, deadline::to_header(at.saturating_duration_since(Instant::now())));
    }
    Ok(request)
}
