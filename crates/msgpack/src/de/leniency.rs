//! Decides whether invalid UTF-8 and integer overflow are errors, or are tolerated as in Go.
//!
//! Go's decoder accepts any bytes as a string, and wraps a `uint64` that is too large for an `int64`. Consul's structures, which derive
//! `Wire`, must accept what Consul accepts, so their fields replace invalid UTF-8 and wrap such a number. For other types, both are errors
//! by default. The innermost structure decides: a plain serde struct inside a `Wire` struct is strict, and a `Wire` struct inside a plain
//! one is lenient.

use std::cell::Cell;

use proconsul_budget::Scoped;
use serde::de::Visitor;

use super::{Deserializer, Result};
use crate::error::DecodeError;
use crate::marker as m;
use crate::value::stored::is_decoding_stored;

thread_local! {
    /// `Some` while [`decoding_leniently`] runs on this thread. All types then replace invalid UTF-8 and wrap oversized integers.
    static IS_LENIENT: Cell<Option<()>> = const { Cell::new(None) };
}

/// Runs `decode` so that all types replace invalid UTF-8 and wrap oversized integers, instead of failing.
///
/// Normally only structures that derive `Wire` do so. This is for the parts of Consul's messages that stand outside any structure, such as
/// a member's tags.
#[inline]
pub fn decoding_leniently<T>(decode: impl FnOnce() -> T) -> T {
    let _restore = Scoped::set(&IS_LENIENT, ());
    decode()
}

/// The name that a `#[derive(Wire)]` type passes to `deserialize_struct`. It tells this crate's decoder to replace invalid UTF-8 and wrap
/// oversized integers in its fields, instead of failing.
pub(crate) const WIRE_STRUCT: &str = "proconsul_msgpack::Wire";

impl<'de> Deserializer<'de> {
    /// Returns true if invalid UTF-8 in the next value is replaced, and an oversized integer wraps as in Go, instead of causing an error.
    pub(super) fn is_lenient(&self) -> bool {
        self.is_in_wire_struct || IS_LENIENT.get().is_some() || is_decoding_stored()
    }

    /// Passes a string to a visitor that has asked for text.
    #[inline]
    pub(super) fn visit_string<V: Visitor<'de>>(&self, raw: &'de [u8], visitor: V) -> Result<V::Value> {
        match std::str::from_utf8(raw) {
            Ok(text) => visitor.visit_borrowed_str(text),
            Err(_) => visitor.visit_string(self.replace_invalid_utf8(raw)?),
        }
    }

    #[cold]
    pub(super) fn replace_invalid_utf8(&self, raw: &[u8]) -> Result<String> {
        if self.is_lenient() { Ok(String::from_utf8_lossy(raw).into_owned()) } else { Err(DecodeError::NotUtf8) }
    }

    /// Reads and returns the integer whose first byte is `byte`, if it is above `i64::MAX`. Otherwise, or if lenient decoding lets it wrap
    /// to a negative number as in Go, it reads nothing.
    #[inline]
    pub(super) fn above_i64(&mut self, byte: u8) -> Result<Option<u64>> {
        let is_above = byte == m::U64 && self.r.peek().is_ok_and(|first| first >= 0x80);
        if is_above && !self.is_lenient() { self.r.u64().map(Some) } else { Ok(None) }
    }
}
