//! Interprets gRPC and HTTP status codes for metrics and spans, in crates that do not depend on the router.

/// Returns true if the gRPC status `code` is the server's fault. `is_refusal` means that the server rejected the call
/// before any handler ran.
///
/// The faults are `UNKNOWN`, `DEADLINE_EXCEEDED`, `UNIMPLEMENTED`, `INTERNAL`, `UNAVAILABLE` and `DATA_LOSS`, as in
/// OpenTelemetry's conventions, and a refusal with `RESOURCE_EXHAUSTED`.
pub const fn is_server_fault(code: usize, is_refusal: bool) -> bool {
    matches!((code, is_refusal), (2 | 4 | 12..=15, _) | (8, true))
}

/// Returns the digits of an HTTP error status, such as `503`, for the attribute `error.type`.
pub fn http_error_type(status: u16) -> &'static str {
    static DIGITS: [[u8; 3]; 200] = {
        let (mut digits, mut at) = ([[0; 3]; 200], 0);
        while at < 200 {
            digits[at as usize] = [b'4' + at / 100, b'0' + at / 10 % 10, b'0' + at % 10];
            at += 1;
        }
        digits
    };
    let digits = status.checked_sub(400).and_then(|at| DIGITS.get(usize::from(at)));
    digits.and_then(|digits| std::str::from_utf8(digits).ok()).unwrap_or("_OTHER")
}

/// Returns the value of the label `http.request.method`. As in OpenTelemetry, all unknown methods share `_OTHER`.
pub fn http_method_label(method: &str) -> &'static str {
    const KNOWN: [&str; 9] = ["GET", "POST", "PUT", "DELETE", "PATCH", "HEAD", "OPTIONS", "CONNECT", "TRACE"];
    KNOWN.into_iter().find(|known| *known == method).unwrap_or("_OTHER")
}

/// Returns the name of an HTTP span without a route, from its [method's label](http_method_label).
pub fn http_span_name(method: &'static str) -> &'static str {
    if method == "_OTHER" { "HTTP" } else { method }
}
