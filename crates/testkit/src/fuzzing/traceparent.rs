//! The W3C header `traceparent`.
use proconsul_trace::TraceParent;

/// Input: the header's value.
///
/// A header is either ignored or has IDs that are not zero. A valid header is unchanged by encoding and parsing it again.
pub fn traceparent(data: &[u8]) {
    let Some(parent) = TraceParent::parse(data) else { return };
    assert!(parent.trace_id != 0 && parent.span_id != 0);
    assert_eq!(TraceParent::parse(parent.to_string().as_bytes()), Some(parent));
}
