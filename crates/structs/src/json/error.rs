//! The errors that arise when JSON does not match the type that it is converted to. Each error has the path of the offending value.

use std::fmt;

use crate::DurationError;

/// The error for JSON that does not match the expected type.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("{}{problem}", Place(.path))]
pub struct JsonError {
    /// The path of the invalid value, made of field names and list indexes, such as `Entries[2].Meta`. Empty for the top-level value.
    pub path: String,
    /// What is wrong with the value at `path`.
    pub problem: Problem,
}

/// Displays a JSON path followed by a colon, as the prefix of an error message. Displays nothing if the path is empty.
struct Place<'a>(&'a str);

impl fmt::Display for Place<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() { Ok(()) } else { write!(f, "{}: ", self.0) }
    }
}

/// The way in which a JSON value fails to match the expected type.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// A JSON object has a key that is not a field of the expected struct.
    #[error("{structure} has no such field{}", Hint(.nearest.as_deref()))]
    UnknownField {
        /// The name of the struct that has no such field.
        structure: &'static str,
        /// The valid field name that was probably intended, if there is a similar name.
        nearest: Option<String>,
    },
    /// A JSON object has a `Namespace` or `Partition` field that the struct has only in Consul Enterprise.
    #[error("namespaces and partitions are a feature of Consul Enterprise; leave it out")]
    Enterprise,
    /// A field is given twice, under its Go name and under its HTTP API name. Holds the HTTP API name.
    #[error("stands beside {0}, which is another name of the same field; leave one out")]
    Twice(&'static str),
    /// A value has the wrong JSON type, such as a string where a number is expected.
    #[error("{found} where {wanted} is wanted")]
    WrongKind {
        /// A description of the expected JSON type.
        wanted: &'static str,
        /// A description of the JSON type that was found.
        found: &'static str,
    },
    /// An integer is outside the range of the field's type.
    #[error("{number} is out of range: {min} to {max}")]
    OutOfRange {
        /// The out-of-range number, as text.
        number: String,
        /// The smallest value that the field allows.
        min: i64,
        /// The largest value that the field allows.
        max: u64,
    },
    /// A string that should hold base64-encoded bytes is not valid base64.
    #[error("bytes are written in standard base64, with padding")]
    Base64,
    /// A value is not a valid RFC 3339 timestamp.
    #[error("is not an RFC 3339 time: write for example \"2024-03-01T12:34:56Z\"")]
    Time,
    /// A string is not a valid duration, such as `10s`.
    #[error(transparent)]
    Duration(#[from] DurationError),
    /// A string is not a known name of an enum value or a known tag of a tagged union, such as a config entry kind.
    #[error("there is no {what} {word:?}{}", Hint(.nearest.as_deref()))]
    UnknownWord {
        /// The name of the enum or tagged union whose value was expected.
        what: &'static str,
        /// The unknown name that the JSON contains.
        word: String,
        /// The valid name that was probably intended, if there is a similar name.
        nearest: Option<String>,
    },
    /// A required field, such as a config entry's `Kind`, is missing. Holds an explanation of why the field is needed.
    #[error("is needed: {0}")]
    Missing(&'static str),
    /// The JSON for an embedded protobuf message is invalid. Holds the protobuf converter's error message.
    #[error("{0}")]
    Protobuf(String),
    /// The JSON is nested more deeply than [`super::JSON_DEPTH_MAX`] allows.
    #[error("nests deeper than {} levels", super::JSON_DEPTH_MAX)]
    TooDeep,
}

/// Displays the suffix `; did you mean NAME?` of an error message, or nothing if there is no name to suggest.
struct Hint<'a>(Option<&'a str>);

impl fmt::Display for Hint<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(nearest) => write!(f, "; did you mean {nearest}?"),
            None => Ok(()),
        }
    }
}
