//! `GoDuration`, which represents Go's `time.Duration` on the wire, and parses and prints Go duration strings such as `1m30s`.

use std::{fmt, str::FromStr, time::Duration};

use proconsul_msgpack::{Shape, Shaped};
use serde::{Deserialize, Serialize};

/// A Go `time.Duration`: a signed number of nanoseconds. Each field defines what zero means; it is usually "not set".
#[derive(Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[serde(transparent)]
pub struct GoDuration(pub i64);

impl Shaped for GoDuration {
    fn shape() -> Shape {
        Shape::Duration
    }
}

impl GoDuration {
    /// The zero duration.
    pub const ZERO: GoDuration = GoDuration(0);

    /// Returns the value as a `Duration` if it is greater than zero, and `None` otherwise.
    pub fn positive(self) -> Option<Duration> {
        u64::try_from(self.0).ok().filter(|nanos| *nanos > 0).map(Duration::from_nanos)
    }
}

impl From<Duration> for GoDuration {
    /// Saturates at Go's maximum duration, which is about 292 years.
    fn from(span: Duration) -> Self {
        Self(i64::try_from(span.as_nanos()).unwrap_or(i64::MAX))
    }
}

/// Error for a string that is not a valid Go duration, or whose value is out of Go's range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DurationError {
    /// The string does not have the syntax of a duration, or uses an unknown unit.
    #[error(
        "is not a duration: write numbers with units (ns, us, ms, s, m, h), for example \"2s\", \"1m30s\", \"500ms\""
    )]
    Form,
    /// A number without its unit.
    #[error("has a number without a unit (ns, us, ms, s, m, h): write for example \"2s\", \"1m30s\", \"500ms\"")]
    NoUnit,
    /// The duration does not fit into a signed 64-bit number of nanoseconds.
    #[error("is longer than a duration can be (292 years)")]
    Range,
}

/// The units of a Go duration string, with their lengths in nanoseconds. Both Unicode characters for "micro" are accepted.
const UNITS: &[(&str, u64)] = &[
    ("ns", 1),
    ("us", 1_000),
    ("\u{b5}s", 1_000),
    ("\u{3bc}s", 1_000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60_000_000_000),
    ("h", 3_600_000_000_000),
];

/// Absolute value of Go's most negative duration, in nanoseconds. It is one more than the largest positive duration.
const NANOS_MAX: u64 = 1 << 63;

/// Reads a duration as Go's `time.ParseDuration` does: an optional sign, then decimal numbers with units, or a bare `0`.
impl FromStr for GoDuration {
    type Err = DurationError;

    fn from_str(text: &str) -> Result<Self, DurationError> {
        let (negative, mut rest) = match text.as_bytes().first() {
            Some(b'-') => (true, &text[1..]),
            Some(b'+') => (false, &text[1..]),
            _ => (false, text),
        };
        if rest == "0" {
            return Ok(Self::ZERO);
        }
        if rest.is_empty() {
            return Err(DurationError::Form);
        }
        let mut sum = 0;
        while !rest.is_empty() {
            let (nanos, after) = part(rest)?;
            sum = u64::checked_add(sum, nanos).filter(|sum| *sum <= NANOS_MAX).ok_or(DurationError::Range)?;
            rest = after;
        }
        let nanos = if negative { 0i64.checked_sub_unsigned(sum) } else { i64::try_from(sum).ok() };
        nanos.map(Self).ok_or(DurationError::Range)
    }
}

impl GoDuration {
    /// Parses a duration, and reports errors in the same words as Go's `time.ParseDuration`.
    ///
    /// # Errors
    /// Returns Go's error text if the input is not a valid duration or is out of range.
    pub fn parse_as_go(text: &[u8]) -> Result<Self, String> {
        let readable = std::str::from_utf8(text).map_err(|_| DurationError::Form);
        readable.and_then(str::parse).map_err(|error| {
            let unit = std::str::from_utf8(text).ok().and_then(unknown_unit);
            let what = match (error, unit) {
                (DurationError::NoUnit, _) => "missing unit in".to_owned(),
                (DurationError::Form, Some(unit)) => format!("unknown unit {} in", go_quoted(unit.as_bytes())),
                (DurationError::Form | DurationError::Range, _) => "invalid".to_owned(),
            };
            format!("time: {what} duration {}", go_quoted(text))
        })
    }
}

/// Returns the unit of the first component of a duration string that fails to parse, for Go's "unknown unit" error.
///
/// Returns `None` if every component parses, or if the failing component has no valid number or no unit.
fn unknown_unit(text: &str) -> Option<&str> {
    let mut rest = text.strip_prefix(['-', '+']).unwrap_or(text);
    loop {
        match part(rest) {
            Ok((_, "")) => return None,
            Ok((_, after)) => rest = after,
            Err(_) => break,
        }
    }
    let (whole, after) = digits(rest);
    let (fraction, after) = after.strip_prefix('.').map_or(("", after), digits);
    let counts = whole.is_empty() || whole.parse::<u64>().is_ok_and(|whole| whole <= NANOS_MAX);
    let unit = &after[..after.find(|c: char| c == '.' || c.is_ascii_digit()).unwrap_or(after.len())];
    (counts && !(whole.is_empty() && fraction.is_empty()) && !unit.is_empty()).then_some(unit)
}

/// Quotes a string as Go's `time` package does in errors. Bytes below 0x20 and non-ASCII bytes are escaped as `\xNN`.
fn go_quoted(text: &[u8]) -> String {
    let mut quoted = String::from("\"");
    for byte in text {
        match byte {
            b'"' | b'\\' => quoted.extend(['\\', char::from(*byte)]),
            b' '..=0x7f => quoted.push(char::from(*byte)),
            _ => quoted.push_str(&format!("\\x{byte:02x}")),
        }
    }
    quoted.push('"');
    quoted
}

/// Formats the duration like Go's `Duration.String`: `0s`, `1.5ms`, `1m30s`, `2h0m0s`. Parsing the output gives the same value.
impl fmt::Display for GoDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nanos = self.0.unsigned_abs();
        if self.0 < 0 {
            f.write_str("-")?;
        }
        match nanos {
            0 => f.write_str("0s"),
            1..1_000 => write!(f, "{nanos}ns"),
            1_000..1_000_000 => write!(f, "{}\u{b5}s", Decimal { nanos, unit: 1_000 }),
            1_000_000..1_000_000_000 => write!(f, "{}ms", Decimal { nanos, unit: 1_000_000 }),
            _ => {
                let minutes = nanos / 60_000_000_000;
                if minutes >= 60 {
                    write!(f, "{}h", minutes / 60)?;
                }
                if minutes > 0 {
                    write!(f, "{}m", minutes % 60)?;
                }
                write!(f, "{}s", Decimal { nanos: nanos % 60_000_000_000, unit: 1_000_000_000 })
            }
        }
    }
}

/// Displays a number of nanoseconds as a decimal multiple of `unit`, without trailing zeros.
struct Decimal {
    nanos: u64,
    unit: u64,
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.nanos / self.unit)?;
        let rest = self.nanos % self.unit;
        if rest > 0 {
            let digits = format!("{:0width$}", rest, width = self.unit.ilog10() as usize);
            write!(f, ".{}", digits.trim_end_matches('0'))?;
        }
        Ok(())
    }
}

/// Parses the first number and unit of a duration string. Returns their value in nanoseconds, and the rest of the string.
fn part(text: &str) -> Result<(u64, &str), DurationError> {
    let (whole, rest) = digits(text);
    let (fraction, rest) = rest.strip_prefix('.').map_or(("", rest), digits);
    if whole.is_empty() && fraction.is_empty() {
        return Err(DurationError::Form);
    }
    let end = rest.find(|c: char| c == '.' || c.is_ascii_digit()).unwrap_or(rest.len());
    let (unit, rest) = rest.split_at(end);
    if unit.is_empty() {
        return Err(DurationError::NoUnit);
    }
    let (_, unit) = UNITS.iter().find(|(name, _)| *name == unit).ok_or(DurationError::Form)?;
    let whole = if whole.is_empty() { 0 } else { whole.parse::<u64>().map_err(|_| DurationError::Range)? };
    let nanos = whole.checked_mul(*unit).ok_or(DurationError::Range)?;
    Ok((nanos.checked_add(fraction_of(*unit, fraction)).ok_or(DurationError::Range)?, rest))
}

fn digits(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()))
}

/// Returns `unit` times `0.fraction`, rounded down. Digits after the 18th are ignored, because they amount to less than a nanosecond in
/// every unit.
fn fraction_of(unit: u64, fraction: &str) -> u64 {
    let (mut nanos, mut scale) = (0u128, 1u128);
    for digit in fraction.bytes().take(18) {
        nanos = nanos * 10 + u128::from(digit - b'0');
        scale *= 10;
    }
    u64::try_from(nanos * u128::from(unit) / scale).unwrap_or(u64::MAX)
}
