//! Parses and formats the header `grpc-timeout`, which tells the server a call's time limit.
use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use proconsul_http2::{fields, hpack};

pub(crate) const TIMEOUT_KEY: HeaderName = HeaderName::from_static("grpc-timeout");

/// Largest number that `grpc-timeout` can hold, which gRPC limits to 8 digits.
const DIGITS_MAX: u64 = 99_999_999;
/// Maximum length of a `grpc-timeout` header's value: 8 digits and the letter of the unit.
const TEXT_BYTES_MAX: usize = 9;

/// Returns the timeout in the `grpc-timeout` header, or `None` if that header is absent or invalid.
pub(crate) fn read(headers: &HeaderMap) -> Option<Duration> {
    let text = fields::find(headers, TIMEOUT_KEY.as_str())?.to_str().ok()?;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let count = u32::try_from(digits.parse::<u64>().ok().filter(|count| *count <= DIGITS_MAX)?).ok()?;
    let unit = match unit {
        "H" => Duration::from_secs(3600),
        "M" => Duration::from_secs(60),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    Some(unit.saturating_mul(count))
}

/// Sets a request's `grpc-timeout` to `limit`, unless the request already has a shorter timeout.
pub fn limit_time(headers: &mut HeaderMap, limit: Duration) {
    if read(headers).is_none_or(|own| own > limit) {
        headers.insert(TIMEOUT_KEY, to_header(limit));
    }
}

fn to_header(limit: Duration) -> HeaderValue {
    // Digits and a letter are always a valid header value, so the fallback is never used.
    HeaderValue::from_bytes(format(limit, &mut [0; TEXT_BYTES_MAX])).unwrap_or_else(|_| HeaderValue::from_static("0n"))
}

/// Appends `grpc-timeout` to an HPACK header block.
pub(crate) fn put_field(block: &mut Vec<u8>, limit: Duration) {
    hpack::put_literal(block, b"grpc-timeout", format(limit, &mut [0; TEXT_BYTES_MAX]), false);
}

/// Formats a timeout for `grpc-timeout`, in the finest unit in which it fits into 8 digits.
fn format(limit: Duration, text: &mut [u8; TEXT_BYTES_MAX]) -> &[u8] {
    let units = [
        (limit.as_nanos(), b'n'),
        (limit.as_micros(), b'u'),
        (limit.as_millis(), b'm'),
        (limit.as_secs().into(), b'S'),
    ];
    let fits = units.into_iter().find(|(count, _)| *count <= u128::from(DIGITS_MAX));
    let (mut count, unit) = fits.map_or((DIGITS_MAX, b'S'), |(count, unit)| (count as u64, unit));
    let mut start = TEXT_BYTES_MAX - 1;
    text[start] = unit;
    loop {
        start -= 1;
        text[start] = b'0' + (count % 10) as u8;
        count /= 10;
        if count == 0 {
            return &text[start..];
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(text: &str) -> Option<Duration> {
        let mut headers = HeaderMap::new();
        headers.insert(TIMEOUT_KEY, HeaderValue::from_bytes(text.as_bytes()).expect("a value"));
        read(&headers)
    }

    #[test]
    fn a_written_limit_is_read_back() {
        for limit in [Duration::ZERO, Duration::from_millis(250), Duration::from_secs(30), Duration::from_secs(86_400)]
        {
            let text = to_header(limit);
            assert_eq!(given(text.to_str().expect("text")), Some(limit), "{text:?}");
        }
        assert_eq!(given(to_header(Duration::MAX).to_str().expect("text")), Some(Duration::from_secs(DIGITS_MAX)));
    }

    #[test]
    fn invalid_text_is_no_timeout() {
        for text in ["", "S", "1", "1x", "-1S", "1.5S", "123456789S", "\u{e9}"] {
            assert_eq!(given(text), None, "{text}");
        }
    }
}
