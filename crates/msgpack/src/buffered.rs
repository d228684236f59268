//! Values in serde's buffer.
//!
//! Serde buffers the content of flattened fields, and of enums with an inner tag or none, before it knows their types. The buffer calls
//! itself human-readable whatever the format, and ignores the newtype names by which this crate's types ask for a raw value. It does
//! keep the format's error type, so those types recognize the buffer by that type, and read their binary form from it.

use std::any::type_name;
use std::fmt;

use serde::de::value::{BorrowedBytesDeserializer, MapDeserializer};
use serde::de::{self, DeserializeSeed, Deserializer, Visitor};
use serde::ser::Serializer;

use crate::de::leniency::WIRE_STRUCT;
use crate::error::{DecodeError, EncodeError};

/// Returns true if `from` is serde's buffer, filled by this crate's decoder.
#[inline]
pub(crate) fn is_buffered<'de, D: Deserializer<'de>>(from: &D) -> bool {
    from.is_human_readable() && has_our_error::<D>()
}

/// Returns true if `D` is this crate's decoder, or serde's buffer in front of that decoder.
#[inline]
fn has_our_error<'de, D: Deserializer<'de>>() -> bool {
    type_name::<D::Error>() == type_name::<DecodeError>()
}

/// Returns true if `from` is a human-readable format, such as JSON.
#[inline]
pub(crate) fn reads_text<'de, D: Deserializer<'de>>(from: &D) -> bool {
    from.is_human_readable() && !is_buffered(from)
}

/// Returns true if `to` is a human-readable format. Serde also buffers what it writes of a flattened enum's variant.
#[inline]
pub(crate) fn writes_text<S: Serializer>(to: &S) -> bool {
    to.is_human_readable() && !(is_buffer::<S>() && type_name::<S::Error>() == type_name::<EncodeError>())
}

/// Returns true for the types of serde's buffer: its content, and the serializer that makes it.
#[inline]
pub(crate) fn is_buffer<T>() -> bool {
    let name = type_name::<T>();
    name.starts_with("serde") && name.contains("::content::")
}

/// Passes a MessagePack extension to serde's buffer, which has no such type. The extension becomes a map with one entry, from its tag as a
/// `char` to its bytes. The decoder puts no other `char` into the buffer, so a reader can recognize that map.
pub(crate) fn visit_ext<'de, V: Visitor<'de>>(tag: u8, data: &'de [u8], visitor: V) -> Result<V::Value, DecodeError> {
    visitor.visit_map(MapDeserializer::new([(char::from(tag), BorrowedBytesDeserializer::new(data))].into_iter()))
}

/// Deserializes into a place that already has its default value, and leaves the place unchanged for nil. Go reads nil as the zero value,
/// but serde's buffer would report an error.
pub(crate) struct UnlessNil<S>(pub(crate) S);

impl<'de, S: DeserializeSeed<'de, Value = ()>> Visitor<'de> for UnlessNil<S> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value or nil")
    }

    fn visit_unit<E: de::Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_none<E: de::Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        self.0.deserialize(from)
    }
}

/// Reads a structure with `visitor`, which accepts nil.
#[inline]
pub(crate) fn deserialize_struct<'de, D: Deserializer<'de>, V: Visitor<'de, Value = ()>>(
    from: D,
    name: &'static str,
    fields: &'static [&'static str],
    visitor: V,
) -> Result<(), D::Error> {
    // Accept nil only from the buffer's own deserializer. A flattened structure is read from its parent's fields, so it cannot be nil.
    if is_buffered(&from) && is_buffer::<D>() {
        return from.deserialize_option(UnlessNil(Struct { name, fields, visitor }));
    }
    // Other formats may compare or print the name, so only this crate's decoder gets the reserved one.
    from.deserialize_struct(if has_our_error::<D>() { WIRE_STRUCT } else { name }, fields, visitor)
}

struct Struct<V> {
    name: &'static str,
    fields: &'static [&'static str],
    visitor: V,
}

impl<'de, V: Visitor<'de>> DeserializeSeed<'de> for Struct<V> {
    type Value = V::Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<V::Value, D::Error> {
        from.deserialize_struct(self.name, self.fields, self.visitor)
    }
}
