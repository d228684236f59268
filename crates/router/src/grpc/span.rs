//! The client span of a call, and its trace headers.
use http::{HeaderValue, Response, request::Parts};
use proconsul_trace::{Context, HOPS_KEY, STATE_KEY, Span, TraceParent};
use tonic::Status;

/// Begins the client span of a call, which lasts until the head of the response, and puts the current trace into the request.
///
/// A `traceparent` that the program has set stays. A request that may be forwarded has the header of the previous hop, which is replaced.
pub(super) fn begin(request: &mut Parts, is_forwarded: bool) -> Span {
    let method = request.uri.path().trim_start_matches('/');
    let mut span = Span::client(|| method.to_owned().into());
    if span.is_recording() {
        span.set("rpc.system.name", "grpc");
        span.set("rpc.method", method.to_owned());
        span.set_error(Some("cancelled"));
    }
    let _entered = span.enter();
    if let Some(trace) = Context::current()
        && (is_forwarded || !request.headers.contains_key(TraceParent::KEY))
        && let Ok(parent) = HeaderValue::from_bytes(&trace.parent().to_bytes())
    {
        request.headers.insert(TraceParent::KEY, parent);
        if let Some(Ok(state)) = trace.state().map(HeaderValue::from_str) {
            request.headers.entry(STATE_KEY).or_insert(state);
        }
        match trace.hops() {
            Some(_) => request.headers.insert(HOPS_KEY, HeaderValue::from_static("1")),
            None => request.headers.remove(HOPS_KEY),
        };
    }
    span
}

pub(super) fn end<B>(mut span: Span, result: &mut Result<Response<B>, Status>) {
    if let Ok(response) = result
        && let Some(collector) = Context::current_hops()
        && let Some(hops) = response.headers_mut().remove(HOPS_KEY)
    {
        collector.receive(hops.as_bytes());
    }
    if !span.is_recording() {
        return;
    }
    let has_failed =
        |response: &Response<_>| response.headers().get(Status::GRPC_STATUS).is_some_and(|code| code != "0");
    span.set_error(result.as_ref().map_or(Some("UNAVAILABLE"), |response| has_failed(response).then_some("_OTHER")));
}
