//! A dynamically typed value, used as input to a type's `Deserialize` and to hold the output of its `Serialize`.
use std::fmt::{self, Display};

use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, SeqAccess, Visitor},
};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Sample {
    Nil,
    Bool(bool),
    Int(i128),
    Float(f64),
    Text(String),
    Bytes(Vec<u8>),
    List(Vec<Sample>),
    Map(Vec<(Sample, Sample)>),
}

impl Sample {
    pub(super) fn text(text: &str) -> Self {
        Self::Text(text.to_owned())
    }

    /// Returns a map with the single entry `name: value`, which is how an enum variant with a payload is represented.
    pub(super) fn named(name: &str, value: Self) -> Self {
        Self::Map(vec![(Self::text(name), value)])
    }

    pub(super) fn entries(&self) -> &[(Self, Self)] {
        if let Self::Map(entries) = self { entries } else { &[] }
    }

    pub(super) fn as_text(&self) -> Option<&str> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }

    pub(super) fn field(&self, name: &str) -> Option<&Self> {
        self.entries().iter().find(|(key, _)| key.as_text() == Some(name)).map(|(_, value)| value)
    }

    /// Returns a copy of this map in which the field `name` is set to `value`, or is removed if `value` is `None`.
    pub(super) fn with_field(&self, name: &str, value: Option<Self>) -> Self {
        let others = self.entries().iter().filter(|(key, _)| key.as_text() != Some(name)).cloned();
        Self::Map(others.chain(value.map(|value| (Self::text(name), value))).collect())
    }

    /// Returns true for a zero or empty value, which is what `Default` returns for most types.
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Nil | Self::Bool(false) | Self::Int(0) | Self::Float(0.0) => true,
            Self::Text(text) => text.is_empty(),
            Self::Bytes(bytes) => bytes.is_empty(),
            Self::List(elements) => elements.is_empty(),
            Self::Map(entries) => entries.iter().all(|(_, value)| value.is_empty()),
            _ => false,
        }
    }

    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Nil => "nil",
            Self::Bool(_) => "bool",
            Self::Int(_) => "integer",
            Self::Float(_) => "float",
            Self::Text(_) => "string",
            Self::Bytes(_) => "bytes",
            Self::List(_) => "list",
            Self::Map(_) => "map",
        }
    }
}

/// Writes JSON.
impl Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quoted = |text: &str| {
            let escaped = |letter| match letter {
                ..' ' | '"' | '\\' => format!("\\u{:04x}", u32::from(letter)),
                _ => letter.to_string(),
            };
            format!("\"{}\"", text.chars().map(escaped).collect::<String>())
        };
        let entry = |(key, value): &(Self, Self)| match key {
            Self::Text(_) => format!("{key}:{value}"),
            _ => format!("{}:{value}", quoted(&key.to_string())),
        };
        match self {
            Self::Nil => f.write_str("null"),
            Self::Bool(value) => value.fmt(f),
            Self::Int(number) => number.fmt(f),
            Self::Float(number) => write!(f, "{number:?}"),
            Self::Text(text) => f.write_str(&quoted(text)),
            Self::Bytes(bytes) => write!(f, "[{}]", Vec::from_iter(bytes.iter().map(u8::to_string)).join(",")),
            Self::List(elements) => write!(f, "[{}]", Vec::from_iter(elements.iter().map(Self::to_string)).join(",")),
            Self::Map(entries) => write!(f, "{{{}}}", Vec::from_iter(entries.iter().map(entry)).join(",")),
        }
    }
}

impl<'de> Deserialize<'de> for Sample {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(SampleVisitor)
    }
}

struct SampleVisitor;

macro_rules! scalars {
    ($($visit:ident($type:ty) => $variant:ident,)*) => {$(
        fn $visit<E>(self, value: $type) -> Result<Sample, E> {
            Ok(Sample::$variant(value.into()))
        }
    )*};
}

impl<'de> Visitor<'de> for SampleVisitor {
    type Value = Sample;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    scalars! {
        visit_bool(bool) => Bool,
        visit_i64(i64) => Int,
        visit_u64(u64) => Int,
        visit_i128(i128) => Int,
        visit_f64(f64) => Float,
        visit_str(&str) => Text,
        visit_bytes(&[u8]) => Bytes,
    }

    fn visit_u128<E>(self, number: u128) -> Result<Sample, E> {
        Ok(Sample::Int(number.cast_signed()))
    }

    fn visit_some<D: Deserializer<'de>>(self, content: D) -> Result<Sample, D::Error> {
        Sample::deserialize(content)
    }

    fn visit_unit<E>(self) -> Result<Sample, E> {
        Ok(Sample::Nil)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Sample, A::Error> {
        std::iter::from_fn(|| list.next_element().transpose()).collect::<Result<_, _>>().map(Sample::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Sample, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect::<Result<_, _>>().map(Sample::Map)
    }
}
