//! Chooses whether a serde visitor gets a map key, or a string for which it has named no type, as text or as bytes.
//!
//! Consul's MessagePack encodes strings and byte strings alike, and Go's rules for keys are narrower than serde's. Serde does not report
//! what a visitor accepts, so the choice depends on the visitor's type. Every condition is a constant for a given visitor.

use std::any::type_name;
use std::mem::needs_drop;

use serde::de::Visitor;

use super::{Deserializer, Result, Text};
use crate::buffered::is_buffer;

impl<'de> Deserializer<'de> {
    /// Reads a field name for a type that uses serde's derive or a handwritten `Deserialize`, and not this crate's `Wire` derive. The
    /// caller recognizes such types by their zero-sized visitors.
    #[inline]
    pub(super) fn serde_key<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value> {
        // This key belongs to a plain serde type, for which invalid UTF-8 and integer overflow are errors. `deserialize_struct` has not
        // cleared `is_in_wire_struct` if the type is an enum, or a structure with a flattened field, which serde reads as a map.
        self.is_in_wire_struct = false;
        // A key type that needs `Drop` shows that the struct has a `#[serde(flatten)]` field, for which serde buffers the unknown keys.
        // That field may be a map with keys of any type, so do not require a string.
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
            // A `serde_json` value cannot hold bytes, so pass it text with the invalid UTF-8 replaced, or fail if decoding is strict.
            Err(_) if type_name::<V::Value>().starts_with("serde_json::") => self.visit_string(raw, visitor),
            Err(_) => visitor.visit_borrowed_bytes(raw),
        }
    }
}

/// Passes a non-negative number that was encoded in a signed form to `visitor` as unsigned.
///
/// If serde is buffering the value (as for a flattened field), it gets a `u8` or a `u32` if that fits. [`crate::Value`] can then tell it
/// from the unsigned forms, which arrive as `u64`.
#[inline]
pub(super) fn visit_non_negative<'de, V: Visitor<'de>>(value: u64, visitor: V) -> Result<V::Value> {
    match (u8::try_from(value), u32::try_from(value)) {
        (Ok(small), _) if is_buffer::<V::Value>() => visitor.visit_u8(small),
        (_, Ok(medium)) if is_buffer::<V::Value>() => visitor.visit_u32(medium),
        _ => visitor.visit_u64(value),
    }
}
