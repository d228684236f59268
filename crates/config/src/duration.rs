//! Durations in Go's notation.
use std::time::Duration;

use proconsul_structs::{DurationError as GoError, GoDuration};

/// Error of a text that is no duration, or a negative one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DurationError {
    /// No duration, or too long.
    #[error(transparent)]
    Go(#[from] GoError),
    /// Below zero.
    #[error("is negative")]
    Negative,
}

/// Parses a duration as Go's `time.ParseDuration` does, but refuses negative ones.
///
/// # Errors
/// The text has another form, is beyond Go's range, or is negative.
pub fn parse(text: &str) -> Result<Duration, DurationError> {
    let GoDuration(nanos) = text.parse()?;
    u64::try_from(nanos).map(Duration::from_nanos).map_err(|_| DurationError::Negative)
}

/// As [`parse`], for a key of which Consul accepts a negative value, with the effect of zero.
pub(super) fn parse_or_zero(text: &str) -> Result<Duration, DurationError> {
    parse(text).or_else(|error| if error == DurationError::Negative { Ok(Duration::ZERO) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_gos_and_not_below_zero() {
        for (text, expected) in [
            ("1m30s", Ok(Duration::from_secs(90))),
            ("-0s", Ok(Duration::ZERO)),
            ("3", Err(DurationError::Go(GoError::NoUnit))),
            ("9223372036854775808ns", Err(DurationError::Go(GoError::Range))),
            ("-2s", Err(DurationError::Negative)),
        ] {
            assert_eq!(parse(text), expected, "{text}");
        }
    }
}
