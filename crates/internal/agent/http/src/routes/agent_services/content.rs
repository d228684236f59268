//! Builds a value's JSON and its `ContentHash` exactly as Consul's Go code does.
//!
//! Clients may keep a `ContentHash` across a change from Consul to proconsul, so it is the same number: mitchellh/hashstructure over the
//! structures of Go's API package. The hash covers the names of types and fields, and fields that the JSON omits.
use std::{borrow::Cow, collections::BTreeMap};

use proconsul_msgpack::{GoStr, Value};
use serde::{Serialize, Serializer};

const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;

pub(super) enum Content<'a> {
    /// A nil pointer or interface.
    Nil,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Float(f64),
    Text(Cow<'a, str>),
    List(Vec<Content<'a>>),
    /// Sorted by key.
    Map(Vec<(&'a GoStr, Content<'a>)>),
    /// A structure with the name of its Go type.
    Struct(&'static str, Vec<Field<'a>>),
}

pub(super) struct Field<'a> {
    name: &'static str,
    value: Content<'a>,
    omits_empty: bool,
    is_hashed: bool,
}

/// A field that the JSON always has.
pub(super) fn always<'a>(name: &'static str, value: impl Into<Content<'a>>) -> Field<'a> {
    Field { name, value: value.into(), omits_empty: false, is_hashed: true }
}

/// A field with `omitempty`.
pub(super) fn optional<'a>(name: &'static str, value: impl Into<Content<'a>>) -> Field<'a> {
    Field { omits_empty: true, ..always(name, value) }
}

impl Field<'_> {
    pub(super) fn unhashed(self) -> Self {
        Self { is_hashed: false, ..self }
    }
}

impl<'a> Content<'a> {
    /// A nil list and an empty list have the same hash.
    pub(super) fn list<T>(items: &'a Option<Vec<T>>, item: impl Fn(&'a T) -> Self) -> Self {
        Self::List(items.iter().flatten().map(item).collect())
    }

    pub(super) fn map<T>(entries: &'a proconsul_structs::Map<T>, value: impl Fn(&'a T) -> Self) -> Self {
        Self::Map(entries.iter().flatten().map(|(key, entry)| (key, value(entry))).collect())
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::Nil | Self::Bool(false) | Self::Int(0) | Self::Uint(0) => true,
            Self::Text(text) => text.is_empty(),
            Self::List(items) => items.is_empty(),
            Self::Map(entries) => entries.is_empty(),
            _ => false,
        }
    }

    pub(super) fn hash(&self) -> u64 {
        match self {
            Self::Nil => fnv(&[0; 8]),
            Self::Bool(value) => fnv(&[u8::from(*value)]),
            Self::Int(value) => fnv(&value.to_le_bytes()),
            Self::Uint(value) => fnv(&value.to_le_bytes()),
            Self::Float(value) => fnv(&value.to_le_bytes()),
            Self::Text(text) => fnv(text.as_bytes()),
            Self::List(items) => items.iter().fold(0, |hash, item| pair(hash, item.hash())),
            Self::Map(entries) => entries.iter().fold(0, |hash, (key, value)| hash ^ pair(fnv(key), value.hash())),
            Self::Struct(name, fields) => fields
                .iter()
                .filter(|field| field.is_hashed)
                .fold(fnv(name.as_bytes()), |hash, field| hash ^ pair(fnv(field.name.as_bytes()), field.value.hash())),
        }
    }
}

/// FNV-1 with 64 bits.
fn fnv(bytes: &[u8]) -> u64 {
    bytes.iter().fold(FNV_OFFSET, |hash, byte| hash.wrapping_mul(FNV_PRIME) ^ u64::from(*byte))
}

fn pair(first: u64, second: u64) -> u64 {
    fnv([first.to_le_bytes(), second.to_le_bytes()].as_flattened())
}

impl Serialize for Content<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Nil => to.serialize_none(),
            Self::Bool(value) => to.serialize_bool(*value),
            Self::Int(value) => to.serialize_i64(*value),
            Self::Uint(value) => to.serialize_u64(*value),
            Self::Float(value) => to.serialize_f64(*value),
            Self::Text(text) => to.serialize_str(text),
            Self::List(items) => to.collect_seq(items),
            Self::Map(entries) => to.collect_map(entries.iter().map(|(key, value)| (key.to_str_lossy(), value))),
            Self::Struct(_, fields) => {
                let shown = fields.iter().filter(|field| !(field.omits_empty && field.value.is_empty()));
                to.collect_map(shown.map(|field| (field.name, &field.value)))
            }
        }
    }
}

impl From<bool> for Content<'_> {
    fn from(value: bool) -> Self {
        Self::Bool(value)
    }
}

impl From<i64> for Content<'_> {
    fn from(value: i64) -> Self {
        Self::Int(value)
    }
}

impl<'a> From<&'a str> for Content<'a> {
    fn from(text: &'a str) -> Self {
        Self::Text(text.into())
    }
}

impl<'a> From<&'a GoStr> for Content<'a> {
    fn from(text: &'a GoStr) -> Self {
        Self::Text(text.to_str_lossy())
    }
}

impl<'a> From<Option<Content<'a>>> for Content<'a> {
    fn from(pointer: Option<Self>) -> Self {
        pointer.unwrap_or(Self::Nil)
    }
}

/// A value of a proxy's opaque settings.
impl<'a> From<&'a Value> for Content<'a> {
    fn from(value: &'a Value) -> Self {
        match value {
            Value::Nil | Value::Ext { .. } | Value::Pairs(_) => Self::Nil,
            Value::Bool(value) => Self::Bool(*value),
            Value::Int(value) => Self::Int(*value),
            Value::Uint(value) => Self::Uint(*value),
            Value::F32(value) => Self::Float(f64::from(*value)),
            Value::F64(value) => Self::Float(*value),
            Value::Str(text) => text.into(),
            Value::Bytes(bytes) => Self::Text(String::from_utf8_lossy(bytes)),
            Value::List(items) => Self::List(items.iter().map(Self::from).collect()),
            Value::Map(entries) => {
                let sorted: BTreeMap<_, _> = entries.iter().map(|(key, value)| (key, value)).collect();
                Self::Map(sorted.into_iter().map(|(key, value)| (key, value.into())).collect())
            }
        }
    }
}
