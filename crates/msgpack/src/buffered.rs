//! Lets this crate's types decode correctly when serde has buffered their values in memory.
//!
//! Serde buffers the content of flattened fields, and of internally tagged or untagged enums, before it knows their types. The buffer's
//! `is_human_readable` returns true whatever the format, and it ignores the special names that this crate's types pass to
//! `deserialize_newtype_struct` to get raw bytes. But its `Error` type is still the format's. So those types recognize the buffer by its
//! `Error` type, and read their binary form from it.

use std::any::type_name;
use std::fmt;

use serde::de::value::{BorrowedBytesDeserializer, MapDeserializer};
use serde::de::{self, DeserializeSeed, Deserializer, Visitor};
use serde::ser::Serializer;

use crate::de::leniency::WIRE_STRUCT;
use crate::error::{DecodeError, EncodeError};

/// Returns true if `from` replays msgpack values that serde has buffered in memory, as it does for flattened fields and untagged enums.
#[inline]
pub(crate) fn is_buffered<'de, D: Deserializer<'de>>(from: &D) -> bool {
    from.is_human_readable() && has_our_error::<D>()
}

/// Returns true if `D` is this crate's decoder, or replays values that serde has buffered from it, as for a flattened field.
#[inline]
fn has_our_error<'de, D: Deserializer<'de>>() -> bool {
    type_name::<D::Error>() == type_name::<DecodeError>()
}

/// Returns true if `from` is a human-readable format, such as JSON.
#[inline]
pub(crate) fn reads_text<'de, D: Deserializer<'de>>(from: &D) -> bool {
    from.is_human_readable() && !is_buffered(from)
}

/// Returns true if `to` writes a human-readable format. The serializer in which serde buffers a flattened enum's variant always claims to,
/// so it does not count if its output goes to msgpack.
#[inline]
pub(crate) fn writes_text<S: Serializer>(to: &S) -> bool {
    to.is_human_readable() && !(is_buffer::<S>() && type_name::<S::Error>() == type_name::<EncodeError>())
}

/// Returns true if `T` is one of the private types with which serde buffers values in memory, as for flattened fields and untagged enums.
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
    // If serde replays a buffered value (as for an untagged enum), nil must be handled here. That does not apply to a flattened structure,
    // which is read from its parent's fields and so cannot be nil.
    if is_buffered(&from) && is_buffer::<D>() {
        return from.deserialize_option(UnlessNil(Struct { name, fields, visitor }));
    }
    // `WIRE_STRUCT` in place of the structure's name tells this crate's decoder to apply Go's lenient rules. Other formats may compare or
    // print the name, so they get the real one.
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
