//! Why a message cannot be decoded or encoded.
use std::{cell::Cell, fmt::Display};

use proconsul_msgpack::{DEPTH_MAX, EncodeError};
use serde::de::{Expected, Unexpected};

/// What serde says when its buffer is given, or asked for, a 128-bit number.
const WIDE_IN_BUFFER: [&str; 2] = ["128 is not supported", "128, expected any value"];

/// What `String`, `&str` and the keys of `serde_json` say that they expect.
const STRINGS: [&str; 3] = ["a string", "a borrowed string", "a string key"];

/// An [`EncodeError`] within the encoder. It is one pointer, so that the result of each field stays in a register.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub(crate) struct BoxedError(Box<EncodeError>);

impl From<EncodeError> for BoxedError {
    #[cold]
    fn from(error: EncodeError) -> Self {
        Self(Box::new(error))
    }
}

impl From<BoxedError> for EncodeError {
    fn from(error: BoxedError) -> Self {
        *error.0
    }
}

impl serde::ser::Error for BoxedError {
    fn custom<T: Display>(text: T) -> Self {
        <EncodeError as serde::ser::Error>::custom(text).into()
    }
}

/// A message is not a value of the wanted type. It is one pointer, so that the results of small values stay in registers.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct DecodeError(Box<Cause>);

#[derive(Debug, thiserror::Error)]
pub(crate) enum Cause {
    #[error("it is not a whole message in the compact form")]
    Envelope,
    #[error("the bytes end inside a value")]
    Incomplete,
    #[error("{0:#04x} begins no value")]
    NoValue(u8),
    #[error("the table of shapes is not made of lists of names")]
    Table,
    #[error("the appendix of binary representations is malformed")]
    Appendix,
    #[error("a record has the shape {0}, which the message does not define")]
    NoShape(usize),
    #[error("a string is not UTF-8")]
    NotUtf8,
    #[error("{0} bytes follow the value")]
    Trailing(usize),
    #[error("a list or a map has {0} more elements than its type takes")]
    Unread(usize),
    #[error("it is nested deeper than {DEPTH_MAX} levels")]
    TooDeep,
    #[error("it would take too much memory")]
    TooLarge,
    #[error(
        "a value has no human-readable representation, and the message does not round-trip with its binary one: give the type a readable representation, or send the value in a message of its own"
    )]
    NoReadableForm,
    #[error("{0}")]
    Text(String),
}

impl DecodeError {
    /// Returns true if the value would exceed its [`Budget`](crate::Budget).
    pub fn is_too_large(&self) -> bool {
        matches!(*self.0, Cause::TooLarge)
    }

    /// Explains the error of a pass that had keys as texts. `with_numbers` is the error of the pass before it.
    pub(crate) fn with_keys_as_text(self, with_numbers: Option<String>) -> Self {
        let earlier = match with_numbers {
            _ if self.is_too_large() => return self,
            Some(earlier) if earlier == self.to_string() => return self,
            Some(earlier) => format!("{earlier}; and "),
            None => String::new(),
        };
        let remedy = "under `tag`, `untagged` and `flatten`, read a map's keys as the type that they were sent as";
        Cause::Text(format!("{earlier}with numeric keys as strings: {self} ({remedy})")).into()
    }
}

/// A key that neither a number nor a string takes from serde's buffer.
pub(crate) const UNFIT_KEY: char = char::MAX;

/// What types have refused during a pass. `untagged` and a flattened `Option` discard their errors, so these are noted
/// where serde creates them.
#[derive(Clone, Copy, Default)]
pub(crate) struct Refusals {
    pub(crate) bytes: bool,
    /// A number or a bool.
    pub(crate) scalar: bool,
    /// A number of a signed type that is not negative.
    pub(crate) signed: bool,
    /// A second value for a field, or a second variant.
    pub(crate) repeated_key: bool,
    /// [`UNFIT_KEY`], by a type that wants a string.
    pub(crate) key_for_string: bool,
    /// The same, by any other type.
    pub(crate) key_for_other: bool,
}

thread_local! {
    static REFUSALS: Cell<Refusals> = Cell::default();
}

impl Refusals {
    #[inline]
    pub(crate) fn during<T>(decode: impl FnOnce() -> T) -> (T, Self) {
        let outer = REFUSALS.take();
        (decode(), REFUSALS.replace(outer))
    }
}

impl From<Cause> for DecodeError {
    #[cold]
    #[inline(never)]
    fn from(cause: Cause) -> Self {
        Self(Box::new(cause))
    }
}

impl serde::de::Error for DecodeError {
    #[cold]
    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        let mut noted = REFUSALS.get();
        match found {
            Unexpected::Bytes(_) => noted.bytes = true,
            Unexpected::Signed(0..) => noted.signed = true,
            Unexpected::Signed(_) | Unexpected::Unsigned(_) | Unexpected::Float(_) | Unexpected::Bool(_) => {
                noted.scalar = true
            }
            Unexpected::Char(UNFIT_KEY) if STRINGS.contains(&&*expected.to_string()) => noted.key_for_string = true,
            Unexpected::Char(UNFIT_KEY) => noted.key_for_other = true,
            _ => {}
        }
        REFUSALS.set(noted);
        Self::custom(format_args!("invalid type: {found}, expected {expected}"))
    }

    #[cold]
    fn invalid_value(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        if found == Unexpected::Map {
            REFUSALS.set(Refusals { repeated_key: true, ..REFUSALS.get() });
        }
        Self::custom(format_args!("invalid value: {found}, expected {expected}"))
    }

    #[cold]
    fn duplicate_field(field: &'static str) -> Self {
        REFUSALS.set(Refusals { repeated_key: true, ..REFUSALS.get() });
        Self::custom(format_args!("duplicate field `{field}`"))
    }

    #[cold]
    fn custom<T: Display>(message: T) -> Self {
        let mut text = message.to_string();
        if WIDE_IN_BUFFER.iter().any(|part| text.contains(part)) {
            text += " (serde has no 128-bit numbers under `tag`, `untagged` and `flatten`: add `content`, or send the number as text)";
        }
        Cause::Text(text).into()
    }
}
