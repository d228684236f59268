//! The W3C headers `traceparent`, `tracestate` and `baggage`.
use proconsul_trace::{BAGGAGE_BYTES_MAX, Context, STATE_BYTES_MAX, TraceParent, internal::ContextExt as _};

/// Input: the value of any of these headers.
///
/// A header is either ignored or has IDs that are not zero. A valid header is unchanged by encoding and parsing it again.
pub fn traceparent(data: &[u8]) {
    let context = Context::collecting_hops().with_state([data]).with_baggage([data]);
    assert!(context.baggage().is_none_or(|baggage| baggage.len() <= BAGGAGE_BYTES_MAX && baggage.is_ascii()));
    assert!(context.state().is_none_or(|state| state.len() <= STATE_BYTES_MAX && state.is_ascii()));
    assert_eq!(context.clone().with_state(context.state()).state(), context.state());
    let Some(parent) = TraceParent::parse(data) else { return };
    assert!(parent.trace_id != 0 && parent.span_id != 0);
    assert_eq!(TraceParent::parse(parent.to_string().as_bytes()), Some(parent));
}
