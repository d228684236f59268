//! The current trace as the headers of a gRPC call or of a plain HTTP request.
use http::{HeaderMap, HeaderName, HeaderValue};
use proconsul_trace::{
    Context, Span, TraceParent,
    internal::{BAGGAGE_KEY, ContextExt as _, HOPS_KEY, STATE_KEY},
};

/// A request extension which marks the `baggage` header as inherited from the current trace, and not set by the program.
///
/// The transport omits inherited baggage in calls to Consul, and if it would exceed the server's limit on the size of headers.
#[derive(Clone, Debug)]
pub struct InheritedBaggage(HeaderValue);

impl InheritedBaggage {
    /// Returns true if this header is the W3C `baggage` header that was copied into the request from the current trace. The value is
    /// compared too, because a routing rule may have replaced the header.
    pub(crate) fn is(&self, name: &HeaderName, value: &HeaderValue) -> bool {
        name == BAGGAGE_KEY && value == self.0
    }
}

/// Adds trace headers to a request, with `span` as its parent. If `span` is not being recorded, the request continues the current trace.
///
/// A `traceparent` or `baggage` that the program has set is left unchanged. The exception is a request that `is_forwarded`: its
/// `traceparent` belongs to the previous hop, and is replaced.
#[must_use = "the result belongs into the request's extensions"]
pub fn propagate_trace(span: &Span, headers: &mut HeaderMap, is_forwarded: bool) -> Option<InheritedBaggage> {
    let _entered = span.enter();
    let trace = Context::current().filter(|_| is_forwarded || !headers.contains_key(TraceParent::KEY))?;
    headers.insert(TraceParent::KEY, HeaderValue::from_bytes(&trace.parent().to_bytes()).ok()?);
    if let Some(Ok(state)) = trace.state().map(HeaderValue::from_str) {
        headers.entry(STATE_KEY).or_insert(state);
    }
    match trace.hops() {
        Some(_) => headers.insert(HOPS_KEY, HeaderValue::from_static("1")),
        None => headers.remove(HOPS_KEY),
    };
    let baggage = trace.baggage_to_forward().filter(|_| !is_forwarded && !headers.contains_key(BAGGAGE_KEY))?;
    let baggage = HeaderValue::from_str(baggage).ok()?;
    headers.insert(BAGGAGE_KEY, baggage.clone());
    Some(InheritedBaggage(baggage))
}
