//! Validation and lookup of the regular header fields of requests and responses.
//!
//! Source: RFC 9113, 8.2. Values may begin or end with white space, as in grpc-go.
use http::{HeaderMap, HeaderName, HeaderValue, header};

/// Returns true for the fields of HTTP/1 connections, which HTTP/2 forbids.
#[inline]
pub fn is_connection_specific(name: &[u8]) -> bool {
    matches!(name, b"connection" | b"keep-alive" | b"proxy-connection" | b"transfer-encoding" | b"upgrade")
}

/// Returns the first value of a field, whose name is in lower case. For the few fields of a call, comparing names costs less than a hash.
///
/// The loop is inlined, so that the comparison with a constant name needs no call.
#[cfg_attr(not(debug_assertions), inline(always))]
pub fn find<'f>(fields: &'f HeaderMap, name: &str) -> Option<&'f HeaderValue> {
    for (key, value) in fields {
        if key.as_str() == name {
            return Some(value);
        }
    }
    None
}

/// Converts a field, unless it makes its message malformed. Names and values that nearly every call has need no allocation.
#[inline]
pub fn parse(name: &[u8], value: &[u8]) -> Option<(HeaderName, HeaderValue)> {
    let value = parse_value(name, value)?;
    let name = match name {
        b"content-type" => header::CONTENT_TYPE,
        b"user-agent" => header::USER_AGENT,
        b"authorization" => header::AUTHORIZATION,
        b"te" => header::TE,
        b"grpc-status" => const { HeaderName::from_static("grpc-status") },
        b"grpc-timeout" => const { HeaderName::from_static("grpc-timeout") },
        b"grpc-accept-encoding" => const { HeaderName::from_static("grpc-accept-encoding") },
        b"x-consul-token" => const { HeaderName::from_static("x-consul-token") },
        _ if is_connection_specific(name) => return None,
        _ => HeaderName::from_lowercase(name).ok()?,
    };
    Some((name, value))
}

/// Converts the value of a field, unless it makes its message malformed.
#[inline]
pub fn parse_value(name: &[u8], value: &[u8]) -> Option<HeaderValue> {
    match value {
        b"trailers" => Some(const { HeaderValue::from_static("trailers") }),
        _ if name == b"te" => None,
        b"application/grpc" => Some(const { HeaderValue::from_static("application/grpc") }),
        b"0" => Some(const { HeaderValue::from_static("0") }),
        _ => HeaderValue::from_bytes(value).ok(),
    }
}
