//! Errors of values without a counterpart.

use std::fmt;

use thiserror::Error;

/// A value that the other form cannot represent, and its position.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{}cannot be converted: {reason}", Path(path))]
pub struct ConvertError {
    /// Names of the fields that lead to it, the innermost first, as the Rust structures have them. Empty for the value itself.
    pub path: Vec<&'static str>,
    /// The reason.
    pub reason: Reason,
}

/// Reason why a value has no counterpart. Does not contain the value, which may be secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Reason {
    /// Protobuf strings are UTF-8; Go's strings need not be.
    #[error("the text is not UTF-8, which protobuf requires: correct it where it was registered")]
    NotUtf8,
    /// The other form has fewer bits.
    #[error("the number is outside the range of {0}")]
    Range(&'static str),
    /// A word without a number in the protobuf enum, most likely of a newer version.
    #[error("{0} has no number for this word: the cluster may run a newer version")]
    UnknownWord(&'static str),
    /// A number without a word, most likely of a newer version.
    #[error("{0} has no word for the number {1}: the peer may run a newer version")]
    UnknownNumber(&'static str, i32),
    /// A free-form value that `google.protobuf.Value` cannot hold: a msgpack extension, or a map whose keys are no strings.
    #[error("an extension of msgpack has no form in JSON")]
    Extension,
    /// Nanoseconds outside of one second.
    #[error("the timestamp's nanoseconds are not within a second")]
    Timestamp,
    /// A raw value whose bytes are no valid message of its type.
    #[error("the bytes are not a protobuf message {0}")]
    NotAMessage(&'static str),
    /// A message without the field that holds its content.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// An entry of a kind without a protobuf message.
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
