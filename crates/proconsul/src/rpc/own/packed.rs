//! The intermediate value through which JSON is converted to and from the wire. Unlike `serde_json::Value`, it has byte strings, map keys
//! of any type, and numbers of every width.
use std::fmt;

use anyhow::{Result, ensure};
use proconsul_msgpack::DEPTH_MAX;
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{MapAccess, SeqAccess, Visitor},
};
use serde_json::value::RawValue;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Packed {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    WideInt(i128),
    WideUint(u128),
    F32(f32),
    F64(f64),
    Text(String),
    Bytes(Vec<u8>),
    List(Vec<Packed>),
    Map(Vec<(Packed, Packed)>),
}

impl Packed {
    pub(super) fn text(text: &str) -> Self {
        Self::Text(text.to_owned())
    }

    /// Reads JSON, without rounding a number.
    pub(super) fn parse(json: &str) -> Result<Self> {
        Self::parse_at(serde_json::from_str(json)?, 0)
    }

    fn parse_at(json: &RawValue, depth: u16) -> Result<Self> {
        ensure!(depth <= DEPTH_MAX, "it is nested deeper than {DEPTH_MAX} levels");
        let json = json.get();
        let inner = |json| Self::parse_at(json, depth + 1);
        Ok(match json.as_bytes().first() {
            Some(b'[') => {
                Self::List(serde_json::from_str::<Vec<_>>(json)?.into_iter().map(inner).collect::<Result<_>>()?)
            }
            Some(b'{') => {
                let entries = serde_json::Deserializer::from_str(json).deserialize_map(RawEntries)?.into_iter();
                Self::Map(entries.map(|(key, value)| Ok((Self::Text(key), inner(value)?))).collect::<Result<_>>()?)
            }
            Some(b'-' | b'0'..=b'9') => (json.parse().map(Self::Uint))
                .or_else(|_| json.parse().map(Self::Int))
                .or_else(|_| json.parse().map(Self::WideUint))
                .or_else(|_| json.parse().map(Self::WideInt))
                .or_else(|_| json.parse().map(Self::F64))?,
            _ => serde_json::from_str(json)?,
        })
    }

    pub(super) fn as_text(&self) -> Option<&str> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }

    /// Returns the text that `serde_json` writes for it: one line for programs, several for people. It must have only keys that are texts.
    pub(super) fn to_json(&self, is_one_line: bool) -> String {
        let written = if is_one_line { serde_json::to_string(self) } else { serde_json::to_string_pretty(self) };
        written.unwrap_or_else(|error| error.to_string())
    }
}

impl fmt::Display for Packed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to_json(true))
    }
}

impl Serialize for Packed {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => serializer.serialize_unit(),
            Self::Bool(value) => value.serialize(serializer),
            Self::Int(number) => number.serialize(serializer),
            Self::Uint(number) => number.serialize(serializer),
            Self::WideInt(number) => number.serialize(serializer),
            Self::WideUint(number) => number.serialize(serializer),
            Self::F32(number) => number.serialize(serializer),
            Self::F64(number) => number.serialize(serializer),
            Self::Text(text) => serializer.serialize_str(text),
            Self::Bytes(bytes) => serializer.serialize_bytes(bytes),
            Self::List(values) => serializer.collect_seq(values),
            Self::Map(entries) => serializer.collect_map(entries.iter().map(|(key, value)| (key, value))),
        }
    }
}

impl<'de> Deserialize<'de> for Packed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(PackedVisitor)
    }
}

struct PackedVisitor;

macro_rules! scalars {
    ($($visit:ident($type:ty) => $variant:ident,)*) => {$(
        fn $visit<E>(self, value: $type) -> Result<Packed, E> {
            Ok(Packed::$variant(value.into()))
        }
    )*};
}

impl<'de> Visitor<'de> for PackedVisitor {
    type Value = Packed;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value other than an extension")
    }

    scalars! {
        visit_bool(bool) => Bool,
        visit_i64(i64) => Int,
        visit_u64(u64) => Uint,
        visit_i128(i128) => WideInt,
        visit_u128(u128) => WideUint,
        visit_f32(f32) => F32,
        visit_f64(f64) => F64,
        visit_str(&str) => Text,
        visit_bytes(&[u8]) => Bytes,
    }

    /// `Some(None)` is shown as null, as in JSON.
    fn visit_some<D: Deserializer<'de>>(self, content: D) -> Result<Packed, D::Error> {
        Packed::deserialize(content)
    }

    fn visit_unit<E>(self) -> Result<Packed, E> {
        Ok(Packed::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Packed, A::Error> {
        std::iter::from_fn(|| list.next_element().transpose()).collect::<Result<_, _>>().map(Packed::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Packed, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect::<Result<_, _>>().map(Packed::Map)
    }
}

/// Reads the entries of a JSON object in their order, and leaves the values unparsed.
struct RawEntries;

impl<'de> Visitor<'de> for RawEntries {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}
