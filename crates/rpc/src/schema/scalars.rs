//! The test values for each scalar type, which reveal whether a type restricts its values.
//!
//! Users commit schema files that record which of these values a type accepts. So changing the values requires a new version of the
//! schema format.
use super::{probe::Place, sample::Sample};

/// Test strings in common formats, such as URLs and UUIDs, for types that parse a string. Each is paired with the name under which a
/// schema records it.
const TEXTS: [(&str, &str); 19] = [
    ("empty", ""),
    ("letter", "a"),
    ("digit", "1"),
    ("words", "Two words"),
    ("mail", "a@example.com"),
    ("host", "example.com"),
    ("url", "https://example.com/"),
    ("path", "/a"),
    ("uuid", "00000000-0000-4000-8000-000000000000"),
    ("time", "1970-01-01T00:00:00Z"),
    ("local-time", "1970-01-01T00:00:00"),
    ("date", "1970-01-01"),
    ("clock", "00:00:00"),
    ("duration", "1s"),
    ("version", "1.0.0"),
    ("ipv4", "127.0.0.1"),
    ("ipv6", "::1"),
    ("socket", "127.0.0.1:1"),
    ("socket6", "[::1]:1"),
];

/// The lengths of the strings and byte strings that are fed to a type's `Deserialize` to find out which lengths it accepts.
///
/// They cover common sizes of IDs, hashes and keys, and fall on both sides of common length limits.
const LENGTHS: [usize; 9] = [4, 8, 16, 20, 32, 64, 128, 256, 4096];

/// If a type's `Deserialize` rejects one of a few sample integers, such as 0 or the maximum, the schema builder tries every integer from
/// `-SMALL_MAX` to `SMALL_MAX` to record which ones it accepts.
const SMALL_MAX: i128 = 1024;

/// Returns the minimum and maximum of the integer type `name`, or `None` for another type. A 128-bit type gets the 64-bit range.
pub(super) fn integer_range(name: &str) -> Option<(i128, i128)> {
    let (sign, bits) = name.split_at_checked(1)?;
    let bits = bits.parse::<u32>().ok()?.min(64);
    match sign {
        "f" => None,
        "u" => Some((0, (1 << bits) - 1)),
        _ => Some((-1 << (bits - 1), (1 << (bits - 1)) - 1)),
    }
}

/// Returns the test values for the scalar type `name`, each with the name under which a schema records it. The zero or empty value
/// comes first.
pub(super) fn values(name: &str) -> Vec<(String, Sample)> {
    let by_text = |samples: Vec<Sample>| samples.into_iter().map(|sample| (sample.to_string(), sample)).collect();
    let of_length = |sample: fn(usize) -> Sample| LENGTHS.map(|length| (format!("{length}-bytes"), sample(length)));
    let texts = TEXTS.map(|(name, text)| (name.to_owned(), Sample::text(text)));
    match (name, integer_range(name)) {
        (_, Some((min, max))) => {
            let tens = (2..20).map(|power| 10_i128.pow(power));
            let numbers = [0, 1].into_iter().chain(-SMALL_MAX..0).chain(2..=SMALL_MAX).chain(tens).chain([min, max]);
            by_text(numbers.filter(|number| (min..=max).contains(number)).map(Sample::Int).collect())
        }
        ("unit", _) => by_text(vec![Sample::Nil]),
        ("bool", _) => by_text(vec![Sample::Bool(false), Sample::Bool(true)]),
        ("f32" | "f64", _) => by_text([0.0, 1.0, 0.5, -1.0, 1e3, 1e30].map(Sample::Float).into()),
        ("char", _) => by_text(["a", "1", " ", "é"].map(Sample::text).into()),
        ("string", _) => texts.into_iter().chain(of_length(|length| Sample::Text("a".repeat(length)))).collect(),
        ("bytes", _) => {
            let empty = ("empty".to_owned(), Sample::Bytes(Vec::new()));
            [empty].into_iter().chain(of_length(|length| Sample::Bytes(vec![1; length]))).collect()
        }
        _ => Vec::new(),
    }
}

/// Describes a scalar type whose `Deserialize` rejects some values, such as `NonZeroU8`, by which of a fixed set of trial values it
/// accepts.
pub(super) struct Restriction {
    pub(super) accepted: String,
    /// True if the restricted type may be an enum that is encoded as a number or a string. Feeding values to its `Deserialize` cannot
    /// reveal which variant each value stands for.
    pub(super) hides_meaning: bool,
}

/// Returns true if, of all strings that were fed to a type's `Deserialize`, it has accepted at most `""` and `"a"`.
///
/// Such a type probably parses names from a fixed set, as a bit-flags type parses `"READ | WRITE"`.
///
/// `accepted` is the type's [`Restriction::accepted`].
pub(super) fn takes_only_names(accepted: &str) -> bool {
    accepted.split('+').all(|sample| matches!(sample, "empty" | "letter"))
}

pub(super) fn restriction(place: &Place, name: &str) -> Option<Restriction> {
    let Some((min, max)) = integer_range(name) else {
        let values = values(name);
        let accepted: Vec<_> =
            values.iter().filter(|(_, value)| place.accepts(value)).map(|(name, _)| &**name).collect();
        let restriction = Restriction { accepted: accepted.join("+"), hides_meaning: accepted.is_empty() };
        return (accepted.len() < values.len()).then_some(restriction);
    };
    let accepts = |number| place.accepts(&Sample::Int(number));
    if [min, 0, 1, 2, 100, max].into_iter().all(accepts) {
        return None;
    }
    let mut numbers: Vec<_> = values(name)
        .iter()
        .filter_map(|(_, value)| if let Sample::Int(it) = value { Some(*it) } else { None })
        .collect();
    numbers.sort_unstable();
    numbers.dedup();
    let runs = numbers.split(|number| !accepts(*number)).filter_map(|run| match run {
        [] => None,
        [only] => Some(only.to_string()),
        [first, .., last] => Some(format!("{first}..{last}")),
    });
    Some(Restriction { accepted: Vec::from_iter(runs).join("+"), hides_meaning: !accepts(max) })
}
