//! Errors of decoding and encoding.

use std::borrow::Cow;
use std::fmt::Display;

use serde::de::{Expected, Unexpected};

use crate::{reader::kind, text};

/// The kind of value that a first byte announces. The discriminants are the numbers of Go's codec, which appear in two of its error texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
#[allow(missing_docs)] // the names say it
pub enum Kind {
    Nil = 1,
    Int = 2,
    Uint = 3,
    Float = 4,
    Bool = 5,
    Raw = 6,
    Bin = 8,
    Map = 9,
    List = 10,
    Ext = 12,
}

impl Kind {
    fn in_words(self) -> &'static str {
        match self {
            Self::Nil => "nil",
            Self::Int | Self::Uint => "an integer",
            Self::Float => "a float",
            Self::Bool => "a bool",
            Self::Raw => "a string",
            Self::Bin => "a byte string in the newer binary form",
            Self::Map => "a map",
            Self::List => "a list",
            Self::Ext => "an extension",
        }
    }
}

/// Describes the value that begins with `byte`.
fn found(byte: u8) -> &'static str {
    kind(byte).map_or("a byte that begins no value", Kind::in_words)
}

/// Reason why bytes are not a value of the wanted type.
///
/// `Display` is for operators and may change. [`DecodeError::wire_text`] is for Go peers and may not.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The bytes end where the next one was due: before the value, or between two of its parts.
    #[error("the bytes end where a value or a part of one was due")]
    Eof,
    /// The bytes end inside a number, a string or a length.
    #[error("the bytes end inside a number, a string or a length")]
    UnexpectedEof,
    /// The value is neither an integer nor, where one is wanted, a float.
    #[error("expected {}, found {}", if kind(*.0) == Some(Kind::Float) { "an integer" } else { "a number" }, found(*.0))]
    NotNumber(u8),
    /// The value is neither a bool nor the integer 0 or 1.
    #[error("expected a bool, found {}", found(*.0))]
    NotBool(u8),
    /// The byte does not begin a string, a byte string or a map, where one of these is wanted; map keys included.
    #[error("expected a string, a byte string or a map, found {}", found(*.0))]
    NotLength(u8),
    /// The value is neither a map nor a list, where a structure is wanted.
    #[error("expected a structure, found {}", .0.in_words())]
    NotStruct(Kind),
    /// The value is neither a list nor a map, where a list is wanted.
    #[error("expected a list, found {}", .0.in_words())]
    NotList(Kind),
    /// The byte begins no value, where a structure or a list is wanted.
    #[error("{0:#04x} begins no value, a structure or list was wanted")]
    NoKind(u8),
    /// A value of any type was wanted, but this byte is not a valid first byte of a MessagePack value.
    #[error("{0:#04x} begins no value")]
    NoValue(u8),
    /// The number does not fit the wanted width.
    #[error("{0} does not fit the integer's width")]
    IntOverflow(i64),
    /// The number does not fit the wanted width.
    #[error("{0} does not fit the unsigned integer's width")]
    UintOverflow(u64),
    /// The number does not fit a 32 bit float. The field is its magnitude.
    #[error("{0} does not fit a 32 bit float")]
    FloatOverflow(f64),
    /// The integer is negative where an unsigned one is wanted. For the one-byte forms the field is the byte, as in Go's text.
    #[error("a negative integer ({}) for an unsigned one", if *.0 > 0 { .0 - 256 } else { *.0 })]
    Negative(i64),
    /// The list has more elements than the fixed array.
    #[error("{claimed} elements for an array of {len}")]
    ArrayFull {
        /// The length of the fixed-size array or tuple that is being decoded.
        len: u64,
        /// The number of elements that the list in the input declares.
        claimed: u64,
    },
    /// The bytes are no valid time.
    #[error("not a time: {0}")]
    Time(crate::time::TimeError),
    /// The value is nested deeper than [`crate::DEPTH_MAX`] (decoded) or [`crate::SKIP_DEPTH_MAX`] (skipped).
    #[error("nested deeper than the bound")]
    TooDeep,
    /// The elements have few bytes each and would take more than [`crate::EXPANSION_BYTES_MAX`] of memory.
    #[error("too many elements with next to nothing in them: they would take more than EXPANSION_BYTES_MAX bytes")]
    TooSparse,
    /// Bytes follow the value where none may.
    #[error("{0} bytes follow the value")]
    Trailing(usize),
    /// Error of a `Deserialize` implementation.
    #[error("{0}")]
    Custom(Box<str>),
    /// The request would take more memory than its limit, which is [`crate::REQUEST_MEMORY_BYTES_MAX`] by default.
    #[error("the request has too many elements (REQUEST_MEMORY_BYTES_MAX): split it into smaller requests")]
    TooLarge,
    /// The string is not UTF-8, where text is wanted. A Go string may hold any bytes.
    #[error("a string is not valid UTF-8: decode it as `GoStr` or `Bytes`, which keep any bytes")]
    NotUtf8,
    /// The number is above `i64::MAX`, where a signed integer is wanted.
    #[error("{0} does not fit a signed integer: decode it as `u64`")]
    NotSigned(u64),
}

impl DecodeError {
    /// Returns the error text of Go's codec, byte for byte. The table is in `text.rs`.
    pub fn wire_text(&self) -> Cow<'_, str> {
        text::of(self)
    }

    /// Returns true if the bytes so far are valid and the value is merely incomplete.
    pub fn is_incomplete(&self) -> bool {
        matches!(self, Self::Eof | Self::UnexpectedEof)
    }

    /// Returns the error for a value that a visitor has refused. For invalid UTF-8 and for a number above `i64::MAX`, the error names a
    /// type that can hold the value. Otherwise it has serde's usual text.
    fn refused(what: &str, found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        let expected = expected.to_string();
        match (found, expected.as_str()) {
            (Unexpected::Bytes(bytes), "a string" | "a borrowed string" | "any valid JSON value")
                if std::str::from_utf8(bytes).is_err() =>
            {
                Self::NotUtf8
            }
            (Unexpected::Unsigned(value), "i8" | "i16" | "i32" | "i64" | "isize") if i64::try_from(value).is_err() => {
                Self::NotSigned(value)
            }
            _ => Self::Custom(format!("invalid {what}: {found}, expected {expected}").into()),
        }
    }
}

impl serde::de::Error for DecodeError {
    fn custom<T: Display>(msg: T) -> Self {
        Self::Custom(msg.to_string().into())
    }

    // Serde's visitors call `invalid_type` or `invalid_value` when they reject a value that serde has buffered, as under `flatten`.

    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::refused("type", found, expected)
    }

    fn invalid_value(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::refused("value", found, expected)
    }
}

/// Reason why a value could not be encoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EncodeError {
    /// The value is longer than the wire's largest length (2^32 - 1).
    #[error("{0} bytes or elements are more than a length can say")]
    TooLong(usize),
    /// The 128 bit integer does not fit 64 bits.
    #[error("a 128 bit integer does not fit the wire's 64 bits")]
    TooWide,
    /// Error of a `Serialize` implementation.
    #[error("{0}")]
    Custom(Box<str>),
}

impl serde::ser::Error for EncodeError {
    fn custom<T: Display>(msg: T) -> Self {
        Self::Custom(msg.to_string().into())
    }
}
