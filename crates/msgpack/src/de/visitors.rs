//! Chooses the form in which a visitor gets a key or an untyped string.
//!
//! The dialect has one form for strings and byte strings, and Go's rules for keys are narrower than serde's. Serde does not report
//! what a visitor accepts, so the choice depends on the visitor's type. Every condition is a constant for a given visitor.

use std::any::type_name;
use std::mem::needs_drop;

use serde::de::Visitor;

use super::{Deserializer, Result, Text};
use crate::buffered::is_buffer;

impl<'de> Deserializer<'de> {
    /// Reads a key for a zero-sized visitor, which serde has derived or a user has written. The visitors of `Wire` structures are not
    /// zero-sized.
    #[inline]
    pub(super) fn serde_key<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value> {
        // This key belongs to a serde type, so Go's lenient rules end here. `deserialize_struct` has not cleared the flag if the type is an
        // enum, or a structure with a flattened field, which serde reads as a map.
        self.is_in_wire_struct = false;
        // A structure with a flattened field keeps the key for that field, which may be a map with keys of any type.
        if needs_drop::<V::Value>() {
            return self.any(visitor, Text::OrBytes);
        }
        let key = self.string()?;
        self.serde_key_end = self.r.at();
        // A derived visitor accepts bytes as well as text, and bytes save the check for UTF-8. Other visitors often accept only text. If
        // serde renames its visitor, decoding is only slower.
        if type_name::<V>().ends_with("__FieldVisitor") {
            visitor.visit_borrowed_bytes(key)
        } else {
            self.visit_text_or_bytes(key, visitor)
        }
    }

    /// Skips an unknown field's value. In a serde structure it may hold maps with keys of any type; Go skips only string keys.
    pub(super) fn skip_unknown(&mut self) -> Result<()> {
        if self.serde_key_end == self.r.at() { self.r.skip_with_any_keys() } else { self.r.skip_value() }
    }

    /// Passes a raw value as text if it is UTF-8, and otherwise as bytes. Serde buffers the content of flattened fields and of enums
    /// with an inner tag or none before it knows their types, so it must get the bytes of their byte strings.
    pub(super) fn visit_text_or_bytes<V: Visitor<'de>>(&self, raw: &'de [u8], visitor: V) -> Result<V::Value> {
        match std::str::from_utf8(raw) {
            Ok(text) => visitor.visit_borrowed_str(text),
            // JSON has no byte strings.
            Err(_) if type_name::<V::Value>().starts_with("serde_json::") => self.visit_string(raw, visitor),
            Err(_) => visitor.visit_borrowed_bytes(raw),
        }
    }
}

/// Passes a number that is not negative, but was encoded in a signed form. Serde's buffer gets it as a `u8` or a `u32` if it fits, so that
/// [`crate::Value`] can tell it from the unsigned forms, which arrive as `u64`.
#[inline]
pub(super) fn visit_non_negative<'de, V: Visitor<'de>>(value: u64, visitor: V) -> Result<V::Value> {
    match (u8::try_from(value), u32::try_from(value)) {
        (Ok(small), _) if is_buffer::<V::Value>() => visitor.visit_u8(small),
        (_, Ok(medium)) if is_buffer::<V::Value>() => visitor.visit_u32(medium),
        _ => visitor.visit_u64(value),
    }
}
