//! Errors for values that cannot be converted.

use std::fmt;

use thiserror::Error;

/// The error for a value that cannot be converted between its Rust structure and its protobuf message, with the path of the field that
/// holds it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{}cannot be converted: {reason}", Path(path))]
pub struct ConvertError {
    /// The path to the value, as field names of the Rust structures, innermost first. It is empty if the top-level
    /// value itself is at fault.
    pub path: Vec<&'static str>,
    /// The reason.
    pub reason: Reason,
}

/// Why a value cannot be converted. It does not contain the value, which may be secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Reason {
    /// Protobuf strings are UTF-8; Go's strings need not be.
    #[error("the text is not UTF-8, which protobuf requires: correct it where it was registered")]
    NotUtf8,
    /// The number does not fit into the target type.
    #[error("the number is outside the range of {0}")]
    Range(&'static str),
    /// A string value that the protobuf enum lacks. It most likely comes from a newer version.
    #[error("{0} has no number for this word: the cluster may run a newer version")]
    UnknownWord(&'static str),
    /// An unknown number of a protobuf enum. It most likely comes from a newer version.
    #[error("{0} has no word for the number {1}: the peer may run a newer version")]
    UnknownNumber(&'static str, i32),
    /// A free-form value that `google.protobuf.Value` cannot hold: a msgpack extension, or a map whose keys are no strings.
    #[error("an extension of msgpack has no form in JSON")]
    Extension,
    /// A timestamp whose nanoseconds are negative, or a whole second or more.
    #[error("the timestamp's nanoseconds are not within a second")]
    Timestamp,
    /// The bytes of an embedded, encoded protobuf message are not valid for the named message type.
    #[error("the bytes are not a protobuf message {0}")]
    NotAMessage(&'static str),
    /// A message without the field that holds its content.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// The config entry is of a kind that has no protobuf message.
    #[error("the protobuf messages have no such kind of entry")]
    Kind,
}

impl ConvertError {
    /// Adds a field to the path.
    #[must_use]
    pub(crate) fn within(mut self, field: &'static str) -> Self {
        self.path.push(field);
        self
    }
}

impl From<Reason> for ConvertError {
    fn from(reason: Reason) -> Self {
        Self { path: Vec::new(), reason }
    }
}

/// Displays a path, the outermost field first.
struct Path<'a>(&'a [&'static str]);

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, field) in self.0.iter().rev().enumerate() {
            write!(f, "{}{field}", if place == 0 { "" } else { "." })?;
        }
        f.write_str(if self.0.is_empty() { "" } else { " " })
    }
}
