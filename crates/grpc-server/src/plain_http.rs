//! Wraps the user's handler for requests that are not gRPC, over HTTP/1 and HTTP/2, so that failures are reported as
//! HTTP errors.
//!
//! gRPC reports a failure with the HTTP status 200 and a `grpc-status`, which a REST client would mistake for a
//! success. So this handler turns a failure before the response's head into an HTTP error status, and a later failure
//! into an error of the body. On such an error, the connection resets the HTTP/2 stream or closes the HTTP/1 socket.
mod body; // a response body that fails if it is truncated or too long
mod isolated; // panics of the user's futures and bodies
mod measured; // the metric and the span of a request
mod route; // the route that a router has matched

use std::{convert::Infallible, future::poll_fn, sync::Arc, task::Poll, time::SystemTime};

use http::{
    HeaderMap, HeaderValue, Method, Request, Response, StatusCode,
    header::{CONTENT_LENGTH, CONTENT_TYPE, DATE},
};
use http_body::Body as _;
use proconsul_http2::{fields, hpack::FIELD_OVERHEAD_BYTES};
use tonic::{Code, body::Body, codegen::BoxFuture};

use self::{
    body::CheckedBody,
    isolated::Isolated,
    measured::{RequestMetrics, RequestTimer},
};
pub use self::{measured::HttpOrigin, route::HttpRoute};
use crate::{HEADER_LIST_BYTES_MAX, Handler};

/// Wraps a handler of plain HTTP, so that failures become HTTP errors and every response has a `Date` header.
///
/// Each request is recorded in a metric, whose label `server.address` is `service`.
pub fn with_http_semantics(handler: Arc<dyn Handler>, service: Option<String>) -> Arc<dyn Handler> {
    Arc::new(PlainHttp { handler, metrics: Arc::new(RequestMetrics::new(service)) })
}

struct PlainHttp {
    handler: Arc<dyn Handler>,
    metrics: Arc<RequestMetrics>,
}

impl Handler for PlainHttp {
    fn call(&self, mut request: Request<Body>) -> BoxFuture<Response<Body>, Infallible> {
        let mut timer = RequestTimer::start(&self.metrics, &mut request);
        let is_head = request.method() == Method::HEAD;
        let handler = Arc::clone(&self.handler);
        let mut handling = Isolated::new(Box::pin(async move { handler.call(request).await }));
        Box::pin(async move {
            let handled = poll_fn(|cx| {
                let _entered = timer.span.enter();
                handling.run(|future| future.as_mut().poll(cx)).map_or(Poll::Ready(None), |polled| polled.map(Some))
            });
            let response = match handled.await {
                None => internal_error("the handler panicked"),
                Some(Ok(response)) if is_oversized(response.headers()) => {
                    internal_error("the response's headers are too large")
                }
                Some(Ok(response)) => with_http_status(response),
            };
            timer.set_status(response.status());
            Ok(completed(response, is_head, timer))
        })
    }
}

/// Adds the headers that a server is expected to send, and removes the body where HTTP forbids one (RFC 9110, 6.4.1 and
/// 6.6.1).
fn completed(response: Response<Body>, is_head: bool, mut timer: RequestTimer) -> Response<Body> {
    let (mut head, body) = response.into_parts();
    if let Ok(now) = HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now())) {
        head.headers.entry(DATE).or_insert(now);
    }
    let has_no_content =
        head.status.is_informational() || matches!(head.status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
    if !has_no_content && !is_head {
        let body = CheckedBody::wrap(body, &head.headers, timer);
        return Response::from_parts(head, body);
    }
    if let Some(length @ 1..) = body.size_hint().exact().filter(|_| !has_no_content) {
        head.headers.entry(CONTENT_LENGTH).or_insert(length.into());
    }
    timer.finish(None);
    Response::from_parts(head, Body::empty())
}

/// Gives a gRPC error, such as the refusal of a layer, its HTTP status. Other responses stay as they are.
pub(crate) fn with_http_status(mut response: Response<Body>) -> Response<Body> {
    if response.status() == StatusCode::OK
        && let Some(code) = fields::find(response.headers(), "grpc-status")
    {
        *response.status_mut() = http_status(Code::from_bytes(code.as_bytes()));
    }
    response
}

/// Maps a gRPC code to an HTTP status, following `google/rpc/code.proto`. That file maps `CANCELLED` to 499, which is
/// not a standard status, so 500 is used instead.
fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Cancelled | Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
    }
}

fn internal_error(text: &str) -> Response<Body> {
    let mut response = Response::new(Body::new(format!("{text}\n")));
    *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

/// Returns true if headers or trailers are so large that the HTTP/2 connection might send a gRPC error status in their
/// place.
fn is_oversized(fields: &HeaderMap) -> bool {
    /// Room for the headers that [`completed`] adds.
    const ADDED_BYTES: usize = 256;
    let bytes: usize =
        fields.iter().map(|(name, value)| name.as_str().len() + value.len() + FIELD_OVERHEAD_BYTES).sum();
    bytes + ADDED_BYTES > HEADER_LIST_BYTES_MAX as usize
}
