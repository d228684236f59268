//! Validation and lookup of the regular header fields of requests and responses.
//!
//! Source: RFC 9113, 8.2. Values may begin or end with white space, as in grpc-go.
use base64::{
    Engine, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use http::{HeaderMap, HeaderName, HeaderValue, header};

/// The maximum number of distinct header names in a message's headers or in its trailers.
///
/// A `HeaderMap` panics when it outgrows 32,768 slots, and tonic merges a message's trailers into its head. Two maps of
/// this size stay below that limit, even if hash collisions make them grow early.
pub const NAMES_MAX: usize = 2048;

const STATUS_DETAILS: &str = "grpc-status-details-bin";

/// The encoding of binary metadata, whose padding is optional.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Appends a field that the peer has sent. Returns `None` if the message then has more than [`NAMES_MAX`] names.
#[inline]
pub fn append(fields: &mut HeaderMap, name: HeaderName, value: HeaderValue) -> Option<()> {
    fields.try_append(name, value).ok()?;
    (fields.keys_len() <= NAMES_MAX).then_some(())
}

/// Returns true if the details of a gRPC status are not base64. tonic panics when it parses such a status.
#[inline]
pub fn has_malformed_details(fields: &HeaderMap) -> bool {
    find(fields, STATUS_DETAILS).is_some_and(|details| BASE64.decode(details).is_err())
}

/// Removes [malformed details](has_malformed_details). The status keeps its code and its message.
#[inline]
pub fn remove_malformed_details(fields: &mut HeaderMap) {
    if has_malformed_details(fields) {
        fields.remove(STATUS_DETAILS);
    }
}

/// Returns true for the fields of HTTP/1 connections, which HTTP/2 forbids.
#[inline]
pub fn is_connection_specific(name: &[u8]) -> bool {
    matches!(name, b"connection" | b"keep-alive" | b"proxy-connection" | b"transfer-encoding" | b"upgrade")
}

/// Returns the first value of the field `name`, which must be in lower case.
///
/// It searches linearly, because a call has so few fields that comparing the names is faster than hashing one.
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

/// Validates and converts a field. Returns `None` if the field makes its message malformed.
///
/// The names and values that nearly every call has are converted without an allocation.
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

/// Validates and converts the value of a field. Returns `None` if the value makes its message malformed.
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
