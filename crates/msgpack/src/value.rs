//! Values of any type: Go's `interface{}`.

pub(crate) mod stored;

use std::fmt;

use bytes::Bytes;
use serde::de::{
    self, Deserialize, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor,
};
use serde::ser::{Serialize, Serializer};

use crate::buffered::is_buffered;
use crate::de::{ANY_KEY, ANY_VALUE, EXT_VARIANT};
use crate::go_str::GoStr;
use crate::rest::Verbatim;
use crate::shared::share;

/// Any value, as Go decodes it into an `interface{}`.
///
/// Fixints and the signed forms become [`Value::Int`], and the unsigned forms become [`Value::Uint`]. Every float becomes [`Value::F64`],
/// and every MessagePack string ("raw") becomes [`Value::Str`].
///
/// It is written as Go would write it: a byte string as a raw, an extension as a raw of its bytes (nil if it has none).
/// [`Value::F32`] is only written, never read.
#[derive(Clone, Debug, Default, PartialEq)]
#[allow(missing_docs)] // the names say it
pub enum Value {
    #[default]
    Nil,
    Bool(bool),
    Int(i64),
    Uint(u64),
    F32(f32),
    F64(f64),
    Str(GoStr),
    Bytes(Bytes),
    List(Vec<Value>),
    /// In the order read or built; a repeated key is kept each time.
    Map(Vec<(GoStr, Value)>),
    Ext {
        tag: u8,
        data: Bytes,
    },
    /// A map with a key that is no string, such as Go's `map[int]string`. A `Wire` structure refuses one, as Consul does.
    Pairs(Vec<(Value, Value)>),
}

impl Value {
    /// Returns a map's value for `key`; the last of several, as in Go.
    pub fn get(&self, key: &str) -> Option<&Value> {
        match self {
            Self::Map(entries) => entries.iter().rev().find(|(name, _)| name == key).map(|(_, value)| value),
            Self::Pairs(pairs) => {
                pairs.iter().rev().find(|(name, _)| name.as_str() == Some(key)).map(|(_, value)| value)
            }
            _ => None,
        }
    }

    /// Returns the text of a string, if it is UTF-8.
    pub fn as_str(&self) -> Option<&str> {
        if let Self::Str(text) = self { text.to_str() } else { None }
    }

    /// Returns true for nil.
    pub fn is_nil(&self) -> bool {
        matches!(self, Self::Nil)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Str(text.into())
    }
}

impl From<i64> for Value {
    fn from(number: i64) -> Self {
        Self::Int(number)
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Self {
        Self::Uint(number)
    }
}

impl From<bool> for Value {
    fn from(truth: bool) -> Self {
        Self::Bool(truth)
    }
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Some(encoded) = self.encoded_part() {
            return Verbatim::from_encoding(encoded.clone()).serialize(serializer);
        }
        match self {
            Self::Nil => serializer.serialize_unit(),
            Self::Bool(v) => serializer.serialize_bool(*v),
            Self::Int(v) => serializer.serialize_i64(*v),
            Self::Uint(v) => serializer.serialize_u64(*v),
            Self::F32(v) => serializer.serialize_f32(*v),
            Self::F64(v) => serializer.serialize_f64(*v),
            Self::Str(v) => v.serialize(serializer),
            Self::Bytes(v) => serializer.serialize_bytes(v),
            Self::List(v) => serializer.collect_seq(v),
            Self::Map(v) => serializer.collect_map(v.iter().map(|(key, value)| (key, value))),
            Self::Pairs(v) => serializer.collect_map(v.iter().map(|(key, value)| (key, value))),
            Self::Ext { data, .. } if data.is_empty() => serializer.serialize_unit(),
            Self::Ext { data, .. } => serializer.serialize_bytes(data),
        }
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            let visitor = ValueVisitor { is_buffered: is_buffered(&deserializer) };
            deserializer.deserialize_any(visitor)
        } else {
            let visitor = ValueVisitor { is_buffered: false };
            stored::read(deserializer, |deserializer| deserializer.deserialize_newtype_struct(ANY_VALUE, visitor))
        }
    }
}

#[derive(Clone, Copy)]
struct ValueVisitor {
    /// True if serde has [buffered the value](crate::buffered) and is replaying it, as it does for untagged enums and flattened fields.
    is_buffered: bool,
}

/// Reads a key of a map.
struct MapKeySeed(ValueVisitor);

impl<'de> DeserializeSeed<'de> for MapKeySeed {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        if deserializer.is_human_readable() {
            deserializer.deserialize_any(self.0)
        } else {
            deserializer.deserialize_newtype_struct(ANY_KEY, self.0)
        }
    }
}

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_some<D: Deserializer<'de>>(self, content: D) -> Result<Value, D::Error> {
        content.deserialize_any(self)
    }

    fn visit_unit<E: de::Error>(self) -> Result<Value, E> {
        Ok(Value::Nil)
    }

    fn visit_bool<E: de::Error>(self, v: bool) -> Result<Value, E> {
        Ok(Value::Bool(v))
    }

    fn visit_i64<E: de::Error>(self, v: i64) -> Result<Value, E> {
        Ok(Value::Int(v))
    }

    fn visit_u8<E: de::Error>(self, v: u8) -> Result<Value, E> {
        self.visit_u32(v.into())
    }

    /// Reads a small non-negative integer. If serde is replaying buffered input (as for an untagged enum), a `u8` or `u32` means that the
    /// number had a signed MessagePack format.
    ///
    /// The unsigned formats are replayed as `u64`.
    fn visit_u32<E: de::Error>(self, v: u32) -> Result<Value, E> {
        Ok(if self.is_buffered { Value::Int(v.into()) } else { Value::Uint(v.into()) })
    }

    fn visit_u64<E: de::Error>(self, v: u64) -> Result<Value, E> {
        Ok(Value::Uint(v))
    }

    fn visit_f64<E: de::Error>(self, v: f64) -> Result<Value, E> {
        Ok(Value::F64(v))
    }

    /// If serde is replaying buffered input (as for an untagged enum), a `char` is [the type of a MessagePack
    /// extension](crate::buffered::visit_ext), and otherwise it is text.
    ///
    /// The type is passed to `visit_map` as a [`Value::F32`], which no other input decodes to.
    fn visit_char<E: de::Error>(self, v: char) -> Result<Value, E> {
        match u8::try_from(v) {
            Ok(tag) if self.is_buffered => Ok(Value::F32(tag.into())),
            _ => self.visit_str(v.encode_utf8(&mut [0; 4])),
        }
    }

    fn visit_str<E: de::Error>(self, v: &str) -> Result<Value, E> {
        Ok(Value::Str(v.into()))
    }

    fn visit_borrowed_str<E: de::Error>(self, v: &'de str) -> Result<Value, E> {
        Ok(Value::Str(share(v.as_bytes()).into()))
    }

    fn visit_string<E: de::Error>(self, v: String) -> Result<Value, E> {
        Ok(Value::Str(v.into()))
    }

    fn visit_bytes<E: de::Error>(self, v: &[u8]) -> Result<Value, E> {
        Ok(Value::Bytes(Bytes::copy_from_slice(v)))
    }

    fn visit_borrowed_bytes<E: de::Error>(self, v: &'de [u8]) -> Result<Value, E> {
        // When serde replays buffered input (as for an untagged enum), a MessagePack string that is not valid UTF-8 arrives as bytes. Turn
        // it back into a string.
        let is_string = self.is_buffered && std::str::from_utf8(v).is_err();
        Ok(if is_string { Value::Str(share(v).into()) } else { Value::Bytes(share(v)) })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element()? {
            list.push(item);
        }
        Ok(Value::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut map = Vec::new();
        while let Some(key) = entries.next_key_seed(MapKeySeed(self))? {
            match key {
                Value::Str(key) => map.push((key, entries.next_value()?)),
                Value::F32(tag) => return Ok(Value::Ext { tag: tag as u8, data: share(entries.next_value()?) }),
                key => {
                    let mut pairs: Vec<_> = map.into_iter().map(|(key, value)| (Value::Str(key), value)).collect();
                    pairs.push((key, entries.next_value()?));
                    while let Some(key) = entries.next_key_seed(MapKeySeed(self))? {
                        pairs.push((key, entries.next_value()?));
                    }
                    return Ok(Value::Pairs(pairs));
                }
            }
        }
        Ok(Value::Map(map))
    }

    /// Reads an extension or a string that need not be UTF-8; only this crate's deserializer calls this.
    fn visit_enum<A: EnumAccess<'de>>(self, ext_or_text: A) -> Result<Value, A::Error> {
        match ext_or_text.variant()? {
            (EXT_VARIANT, parts) => {
                let (tag, data): (u8, Bytes) = parts.newtype_variant()?;
                Ok(Value::Ext { tag, data })
            }
            (_, text) => Ok(Value::Str(text.newtype_variant()?)),
        }
    }

    /// Reads the value from a deserializer other than this crate's. Such a deserializer does not recognize the special name that `Value`
    /// passes to `deserialize_newtype_struct`, and so calls this.
    fn visit_newtype_struct<D: Deserializer<'de>>(self, inner: D) -> Result<Value, D::Error> {
        inner.deserialize_any(self)
    }
}
