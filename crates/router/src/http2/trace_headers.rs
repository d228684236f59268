//! The current trace as the headers of a gRPC call or of a plain HTTP request.
use http::{HeaderMap, HeaderValue};
use proconsul_trace::{Context, HOPS_KEY, STATE_KEY, Span, TraceParent};

/// Makes `span` the parent of a request. Without a recorded span, the request continues the current trace.
///
/// A `traceparent` that the program has set stays. A request that `is_forwarded` has the header of the previous hop, which is replaced.
pub fn propagate_trace(span: &Span, headers: &mut HeaderMap, is_forwarded: bool) {
    let _entered = span.enter();
    if let Some(trace) = Context::current()
        && (is_forwarded || !headers.contains_key(TraceParent::KEY))
        && let Ok(parent) = HeaderValue::from_bytes(&trace.parent().to_bytes())
    {
        headers.insert(TraceParent::KEY, parent);
        if let Some(Ok(state)) = trace.state().map(HeaderValue::from_str) {
            headers.entry(STATE_KEY).or_insert(state);
        }
        match trace.hops() {
            Some(_) => headers.insert(HOPS_KEY, HeaderValue::from_static("1")),
            None => headers.remove(HOPS_KEY),
        };
    }
}
