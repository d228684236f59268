//! A deserializer that asks a type what it expects.
//!
//! A probe follows a path into the type, such as "the field `jobs`, then an element". At the end of the path it notes which method the
//! type calls, and stops with that note as its error. It reaches a field without making the values of the other fields, so a type that
//! validates its input does not hide its neighbours. Only tuples, and the question whether a field may be missing, need sample values.
use std::{any::type_name, fmt::Display, panic::catch_unwind};

use serde::de::{
    self, DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, MapAccess, VariantAccess, Visitor,
    value::{MapDeserializer, SeqDeserializer},
};

use crate::Message;

/// Strings for samples, which the usual types that parse a string accept: numbers, URLs, times, dates and versions.
pub(super) const TEXTS: [&str; 6] =
    ["1", "a://a", "1970-01-01T00:00:00Z", "1970-01-01T00:00:00", "1970-01-01", "1.0.0"];

/// Deepest nesting of a sample.
const SAMPLE_DEPTH_MAX: usize = 24;

/// A type that can be probed.
#[derive(Clone, Copy, Debug)]
pub struct Traced(fn(Probe<'_>) -> Finding);

impl Traced {
    /// Returns the handle of `T`.
    pub const fn of<T: Message>() -> Self {
        Self(|probe| T::deserialize(probe).err().unwrap_or(Finding::Nothing))
    }

    pub(super) fn probe(self, path: &[Step]) -> Finding {
        catch_unwind(|| self.0(Probe::Along(path))).unwrap_or(Finding::Nothing)
    }
}

#[derive(Clone, Debug)]
pub(super) enum Step {
    /// A part of an option, newtype, list, map or tuple. Earlier parts of a tuple get samples with the second, a text.
    Part(usize, &'static str),
    /// A field or a variant.
    Named(&'static str),
    /// The last step into a struct: these fields are given, each a sample with its text.
    Given(Vec<(&'static str, &'static str)>),
}

/// The result of a probe. `rust` is the name of the Rust type.
#[derive(Debug, thiserror::Error)]
#[error("the probe has ended")]
pub(super) enum Finding {
    Scalar(&'static str),
    /// `name` is empty for a newtype.
    Container {
        name: &'static str,
        parts: usize,
        rust: &'static str,
    },
    /// `name` is empty for the content of a variant.
    Struct {
        name: &'static str,
        fields: &'static [&'static str],
        rust: &'static str,
    },
    Enum {
        name: &'static str,
        variants: &'static [&'static str],
        rust: &'static str,
    },
    /// A key of a struct with a flattened field.
    Identifier,
    Accepted,
    MissingField(&'static str),
    DuplicateField(&'static str),
    UnknownField,
    Nothing,
}

impl de::Error for Finding {
    fn custom<T: Display>(_: T) -> Self {
        Self::Nothing
    }

    fn missing_field(field: &'static str) -> Self {
        Self::MissingField(field)
    }

    fn duplicate_field(field: &'static str) -> Self {
        Self::DuplicateField(field)
    }

    fn unknown_field(_: &str, _: &'static [&'static str]) -> Self {
        Self::UnknownField
    }
}

type Result<T> = std::result::Result<T, Finding>;

#[derive(Clone, Copy)]
enum Probe<'p> {
    Along(&'p [Step]),
    /// Makes a small value, with this text for its strings.
    Sample {
        text: &'static str,
        depth: usize,
    },
}

impl Probe<'_> {
    fn sample(text: &'static str) -> Self {
        Self::Sample { text, depth: 0 }
    }

    /// Returns the probe for a part of a container.
    fn enter<T>(self, name: &'static str, parts: usize) -> Result<Self> {
        match self {
            Self::Along([]) => Err(Finding::Container { name, parts, rust: type_name::<T>() }),
            Self::Along([_, rest @ ..]) => Ok(Self::Along(rest)),
            Self::Sample { depth: SAMPLE_DEPTH_MAX, .. } => Err(Finding::Nothing),
            Self::Sample { text, depth } => Ok(Self::Sample { text, depth: depth + 1 }),
        }
    }

    fn is_sample(self) -> bool {
        matches!(self, Self::Sample { .. })
    }
}

fn list(parts: Vec<Probe<'_>>) -> SeqDeserializer<std::vec::IntoIter<Probe<'_>>, Finding> {
    SeqDeserializer::new(parts.into_iter())
}

macro_rules! scalars {
    ($text:ident; $($method:ident $name:literal $visit:ident($($sample:expr)?);)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            let Self::Sample { text: $text, .. } = self else { return Err(Finding::Scalar($name)) };
            let _ = $text;
            visitor.$visit($($sample)?)
        }
    )*};
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Finding;

    fn is_human_readable(&self) -> bool {
        false
    }

    scalars! {
        text;
        deserialize_any "any" visit_str(text);
        deserialize_ignored_any "any" visit_unit();
        deserialize_unit "unit" visit_unit();
        deserialize_bool "bool" visit_bool(true);
        deserialize_i8 "i8" visit_i8(1);
        deserialize_i16 "i16" visit_i16(1);
        deserialize_i32 "i32" visit_i32(1);
        deserialize_i64 "i64" visit_i64(1);
        deserialize_i128 "i128" visit_i128(1);
        deserialize_u8 "u8" visit_u8(1);
        deserialize_u16 "u16" visit_u16(1);
        deserialize_u32 "u32" visit_u32(1);
        deserialize_u64 "u64" visit_u64(1);
        deserialize_u128 "u128" visit_u128(1);
        deserialize_f32 "f32" visit_f32(1.0);
        deserialize_f64 "f64" visit_f64(1.0);
        deserialize_char "char" visit_char('1');
        deserialize_str "string" visit_str(text);
        deserialize_string "string" visit_str(text);
        // The length of a UUID.
        deserialize_bytes "bytes" visit_bytes(&[1; 16]);
        deserialize_byte_buf "bytes" visit_bytes(&[1; 16]);
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, _: V) -> Result<V::Value> {
        Err(Finding::Identifier)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.is_sample() { visitor.visit_none() } else { visitor.visit_some(self.enter::<V::Value>("option", 1)?) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self.enter::<V::Value>("", 1)?)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_seq(list(vec![self.enter::<V::Value>("list", 1)?; usize::from(!self.is_sample())]))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value> {
        let mut parts = vec![self.enter::<V::Value>("tuple", length)?; length];
        if let Self::Along([Step::Part(position, text), ..]) = self {
            parts.iter_mut().take(*position).for_each(|part| *part = Self::sample(text));
        }
        visitor.visit_seq(list(parts))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(self, _: &'static str, length: usize, visitor: V) -> Result<V::Value> {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let is_for_value = matches!(self, Self::Along([Step::Part(1, _), ..]));
        let probe = Some(self.enter::<V::Value>("map", 2)?).filter(|probe| !probe.is_sample());
        // A struct with a flattened field may miss a field here, which must not be taken for a field of the struct around it.
        visitor
            .visit_map(Entry { probe, is_for_value })
            .map_err(|finding| if self.is_sample() { Finding::Nothing } else { finding })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let given = match self {
            Self::Sample { .. } => return self.deserialize_tuple(fields.len(), visitor),
            Self::Along([Step::Named(field), rest @ ..]) => vec![(*field, Self::Along(rest))],
            Self::Along([Step::Given(given)]) => {
                given.iter().map(|&(field, text)| (field, Self::sample(text))).collect()
            }
            Self::Along(_) => return Err(Finding::Struct { name, fields, rust: type_name::<V::Value>() }),
        };
        visitor.visit_map(MapDeserializer::new(given.into_iter())).and(Err(Finding::Accepted))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let variant = match self {
            // Each level takes another variant, so that a recursive enum comes to one that ends.
            Self::Sample { depth, .. } => variants.iter().cycle().nth(depth / 3).ok_or(Finding::Nothing)?,
            Self::Along([Step::Named(variant), ..]) => variant,
            Self::Along(_) => return Err(Finding::Enum { name, variants, rust: type_name::<V::Value>() }),
        };
        visitor.visit_enum(Variant(variant, self.enter::<V::Value>("", 1)?))
    }
}

impl IntoDeserializer<'_, Finding> for Probe<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// A map with one entry, whose key or value is probed; or an empty map.
struct Entry<'p> {
    probe: Option<Probe<'p>>,
    is_for_value: bool,
}

impl<'de> MapAccess<'de> for Entry<'_> {
    type Error = Finding;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, key: K) -> Result<Option<K::Value>> {
        self.probe
            .map(|probe| key.deserialize(if self.is_for_value { Probe::sample(TEXTS[0]) } else { probe }))
            .transpose()
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, value: V) -> Result<V::Value> {
        value.deserialize(self.probe.take().filter(|_| self.is_for_value).ok_or(Finding::Nothing)?)
    }

    /// The standard library's maps come here, so their keys need no sample.
    fn next_entry_seed<K: DeserializeSeed<'de>, V: DeserializeSeed<'de>>(
        &mut self,
        key: K,
        value: V,
    ) -> Result<Option<(K::Value, V::Value)>> {
        if self.is_for_value {
            self.next_value_seed(value).map(|_| None)
        } else {
            self.next_key_seed(key).map(|_| None)
        }
    }
}

struct Variant<'p>(&'static str, Probe<'p>);

impl<'de, 'p> EnumAccess<'de> for Variant<'p> {
    type Error = Finding;
    type Variant = Probe<'p>;

    fn variant_seed<V: DeserializeSeed<'de>>(self, name: V) -> Result<(V::Value, Probe<'p>)> {
        name.deserialize(self.0.into_deserializer()).map(|name| (name, self.1))
    }
}

impl<'de> VariantAccess<'de> for Probe<'_> {
    type Error = Finding;

    fn unit_variant(self) -> Result<()> {
        de::Deserialize::deserialize(self)
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, content: T) -> Result<T::Value> {
        content.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value> {
        self.deserialize_tuple(length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: &'static [&'static str], visitor: V) -> Result<V::Value> {
        self.deserialize_struct("", fields, visitor)
    }
}
