//! The W3C header `traceparent`.
use proconsul_trace::TraceParent;

/// Input: the header's value.
///
/// It is ignored, or has IDs that are not zero, and is the same after it was passed on.
pub fn traceparent(data: &[u8]) {
    let Some(parent) = TraceParent::parse(data) else { return };
    assert!(parent.trace_id != 0 && parent.span_id != 0);
    assert_eq!(TraceParent::parse(parent.to_string().as_bytes()), Some(parent));
}
