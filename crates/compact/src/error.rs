//! Why a message cannot be decoded or encoded.
use std::fmt::Display;

use proconsul_msgpack::{DEPTH_MAX, EncodeError};

/// What serde says when its buffer is given, or asked for, a 128-bit number.
const WIDE_IN_BUFFER: [&str; 2] = ["128 is not supported", "128, expected any value"];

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
    #[error("{0}")]
    Text(String),
}

impl DecodeError {
    /// Returns true if the value would exceed its [`Budget`](crate::Budget).
    pub fn is_too_large(&self) -> bool {
        matches!(*self.0, Cause::TooLarge)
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
    fn custom<T: Display>(message: T) -> Self {
        let mut text = message.to_string();
        if WIDE_IN_BUFFER.iter().any(|part| text.contains(part)) {
            text += " (serde has no 128-bit numbers under `tag`, `untagged` and `flatten`: add `content`, or send the number as text)";
        }
        Cause::Text(text).into()
    }
}
