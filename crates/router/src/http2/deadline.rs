//! The header `grpc-timeout`: a call's time limit.
use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use proconsul_http2::fields;

pub(crate) const TIMEOUT_KEY: HeaderName = HeaderName::from_static("grpc-timeout");

/// Largest number that the header has room for: 8 digits.
const DIGITS_MAX: u64 = 99_999_999;

/// Reads the header; `None` where it is absent or invalid.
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

/// Gives a request this time limit, unless it has a shorter one.
#[doc(hidden)]
pub fn limit_time(headers: &mut HeaderMap, limit: Duration) {
    if read(headers).is_none_or(|own| own > limit) {
        headers.insert(TIMEOUT_KEY, to_header(limit));
    }
}

/// Formats a time limit for the header, in the finest unit in which it has room.
pub(crate) fn to_header(limit: Duration) -> HeaderValue {
    let units =
        [(limit.as_nanos(), 'n'), (limit.as_micros(), 'u'), (limit.as_millis(), 'm'), (limit.as_secs().into(), 'S')];
    let fits = units.into_iter().find(|(count, _)| *count <= u128::from(DIGITS_MAX));
    let (count, unit) = fits.unwrap_or((u128::from(DIGITS_MAX), 'S'));
    // Digits and a letter are a header's value.
    HeaderValue::from_str(&format!("{count}{unit}")).unwrap_or_else(|_| HeaderValue::from_static("0n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(text: &str) -> Option<Duration> {
        let mut headers = HeaderMap::new();
        headers.insert(TIMEOUT_KEY, HeaderValue::from_str(text).expect("a value"));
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
