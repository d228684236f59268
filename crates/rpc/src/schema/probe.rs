//! A deserializer that asks a type what it expects, and what it accepts.
//!
//! A probe follows a path into the type, such as "the field `jobs`, then an element". At the end of the path it notes which method the
//! type calls, or gives it a sample, and stops with its finding as the error. It reaches a field without making the values of the other
//! fields, so a type that validates its input does not hide its neighbours.
use std::{any::type_name, fmt::Display, panic::catch_unwind};

use serde::de::{self, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor};

use super::sample::Sample;
use crate::{Message, codec::Codec};

/// A type that can be probed.
#[derive(Clone, Copy, Debug)]
pub struct Traced {
    rewrite: fn(Probe<'_>) -> Result<Option<Vec<u8>>>,
    name: fn() -> &'static str,
}

impl Traced {
    /// Returns the handle of `T`.
    pub const fn of<T: Message>() -> Self {
        Self {
            rewrite: |probe| T::deserialize(probe).map(|value| Codec::CompactV1.encode(&value).ok()),
            name: type_name::<T>,
        }
    }
}

/// A place inside a type.
#[derive(Clone)]
pub(super) struct Place {
    root: Traced,
    /// The type is read as in JSON and in the compact form, and not as in MessagePack.
    pub(super) is_readable: bool,
    pub(super) path: Vec<Step>,
}

impl Place {
    pub(super) fn root(root: Traced, is_readable: bool) -> Self {
        Self { root, is_readable, path: Vec::new() }
    }

    pub(super) fn root_name(&self) -> &'static str {
        (self.root.name)()
    }

    pub(super) fn then(&self, step: Step) -> Self {
        Self { path: [&self.path[..], &[step]].concat(), ..*self }
    }

    /// Returns the place around this one, and the step from there.
    pub(super) fn parent(&self) -> Option<(Self, &Step)> {
        self.path.split_last().map(|(last, path)| (Self { path: path.to_vec(), ..*self }, last))
    }

    pub(super) fn probe(&self) -> Finding {
        self.run(At::Along(&self.path)).err().unwrap_or(Finding::Accepted)
    }

    pub(super) fn give(&self, sample: &Sample) -> Finding {
        self.then(Step::Give(sample.clone())).probe()
    }

    pub(super) fn accepts(&self, sample: &Sample) -> bool {
        matches!(self.give(sample), Finding::Accepted)
    }

    /// Reads a sample of the whole type. Returns `None` if it is refused, and otherwise what `Serialize` writes, unless that fails.
    pub(super) fn rewrite_root(&self, sample: &Sample) -> Option<Option<Sample>> {
        let written = self.run(At::Within(sample)).ok()?;
        Some(written.and_then(|message| Codec::Compact.decode(&message).ok()))
    }

    fn run(&self, at: At<'_>) -> Result<Option<Vec<u8>>> {
        catch_unwind(|| (self.root.rewrite)(Probe { at, is_readable: self.is_readable }))
            .unwrap_or(Err(Finding::Nothing))
    }
}

#[derive(Clone, Debug)]
pub(super) enum Step {
    /// The content of an option or a newtype.
    Inner,
    /// An element of a list.
    Element,
    /// The part of a tuple that follows these samples.
    After(Vec<Sample>),
    Key,
    /// A value of a map, with a sample of its key if there is one.
    Value(Option<Sample>),
    Field(&'static str),
    Variant(&'static str),
    /// A last step: the place gets this sample.
    Give(Sample),
    /// A last step: a struct gets these fields. A conversion of the whole struct, which may refuse them, does not run.
    GiveFields(Sample),
    /// A last step, after a field: finds the name of its Rust type.
    TypeName,
    /// A last step, at a scalar: finds the name of the Rust type that its visitor makes.
    VisitedTypeName,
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
    TypeName(&'static str),
    Accepted,
    MissingField(&'static str),
    DuplicateField(&'static str),
    UnknownField,
    /// With the variants that there are.
    UnknownVariant(&'static [&'static str]),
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

    fn unknown_variant(_: &str, variants: &'static [&'static str]) -> Self {
        Self::UnknownVariant(variants)
    }
}

type Result<T> = std::result::Result<T, Finding>;

#[derive(Clone, Copy)]
struct Probe<'p> {
    at: At<'p>,
    is_readable: bool,
}

#[derive(Clone, Copy)]
enum At<'p> {
    Along(&'p [Step]),
    /// Inside a sample.
    Within(&'p Sample),
}

impl<'p> Probe<'p> {
    fn along(self, path: &'p [Step]) -> Self {
        Self { at: At::Along(path), ..self }
    }

    fn within(self, sample: &'p Sample) -> Self {
        Self { at: At::Within(sample), ..self }
    }

    fn sample(self) -> Option<&'p Sample> {
        match self.at {
            At::Within(sample) | At::Along([Step::Give(sample)]) => Some(sample),
            At::Along(_) => None,
        }
    }

    /// Returns the next step and the probe behind it. At the end of the path, the finding is a container.
    fn enter<T>(self, name: &'static str, parts: usize) -> Result<(&'p Step, Self)> {
        match self.at {
            At::Along([step, rest @ ..]) => Ok((step, self.along(rest))),
            _ => Err(Finding::Container { name, parts, rust: type_name::<T>() }),
        }
    }

    /// Reads a part of a container. The probe ends as soon as the part on its path is accepted.
    fn read<'de, T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value> {
        match self.at {
            At::Along([Step::TypeName]) => Err(Finding::TypeName(type_name::<T::Value>())),
            At::Along(_) => seed.deserialize(self).and(Err(Finding::Accepted)),
            At::Within(_) => seed.deserialize(self),
        }
    }

    /// Passes the sample as it is, or reports that the type wants a scalar.
    fn scalar<'de, V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value> {
        if let At::Along([Step::VisitedTypeName]) = self.at {
            return Err(Finding::TypeName(type_name::<V::Value>()));
        }
        match self.sample().ok_or(Finding::Scalar(name))? {
            Sample::Nil => visitor.visit_unit(),
            Sample::Bool(value) => visitor.visit_bool(*value),
            &Sample::Int(number) => match (u64::try_from(number), i64::try_from(number)) {
                (Ok(number), _) => visitor.visit_u64(number),
                (_, Ok(number)) => visitor.visit_i64(number),
                _ => visitor.visit_i128(number),
            },
            Sample::Float(number) => visitor.visit_f64(*number),
            Sample::Text(text) => visitor.visit_str(text),
            Sample::Bytes(bytes) => visitor.visit_bytes(bytes),
            Sample::List(elements) => visitor.visit_seq(Parts::of(elements.iter().map(|one| self.within(one)))),
            Sample::Map(entries) => visitor.visit_map(self.entries(entries)),
        }
    }

    fn entries(self, entries: &'p [(Sample, Sample)]) -> Parts<'p> {
        Parts::of(entries.iter().flat_map(|(key, value)| [self.within(key), self.within(value)]))
    }
}

macro_rules! scalars {
    ($($method:ident $name:literal,)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            self.scalar($name, visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Finding;

    fn is_human_readable(&self) -> bool {
        self.is_readable
    }

    scalars! {
        deserialize_any "any",
        deserialize_ignored_any "any",
        deserialize_unit "unit",
        deserialize_bool "bool",
        deserialize_i8 "i8",
        deserialize_i16 "i16",
        deserialize_i32 "i32",
        deserialize_i64 "i64",
        deserialize_i128 "i128",
        deserialize_u8 "u8",
        deserialize_u16 "u16",
        deserialize_u32 "u32",
        deserialize_u64 "u64",
        deserialize_u128 "u128",
        deserialize_f32 "f32",
        deserialize_f64 "f64",
        deserialize_char "char",
        deserialize_str "string",
        deserialize_string "string",
        deserialize_bytes "bytes",
        deserialize_byte_buf "bytes",
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.sample().is_some() { self.deserialize_any(visitor) } else { Err(Finding::Identifier) }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.sample() {
            Some(Sample::Nil) => visitor.visit_none(),
            Some(_) => visitor.visit_some(self),
            None => visitor.visit_some(self.enter::<V::Value>("option", 1)?.1),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(if self.sample().is_some() { self } else { self.enter::<V::Value>("", 1)?.1 })
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.sample().is_some() {
            return self.deserialize_any(visitor);
        }
        visitor.visit_seq(Parts::of([self.enter::<V::Value>("list", 1)?.1]))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value> {
        if self.sample().is_some() {
            return self.deserialize_any(visitor);
        }
        let (Step::After(earlier), part) = self.enter::<V::Value>("tuple", length)? else {
            return Err(Finding::Nothing);
        };
        visitor.visit_seq(Parts::of(earlier.iter().map(|sample| self.within(sample)).chain([part])))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(self, _: &'static str, length: usize, visitor: V) -> Result<V::Value> {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.sample().is_some() {
            return self.deserialize_any(visitor);
        }
        visitor.visit_map(match self.enter::<V::Value>("map", 2)? {
            (Step::Value(Some(key)), value) => Parts::of([self.within(key), value]),
            (Step::Value(None), value) => Parts { lacks_key: true, ..Parts::of([value]) },
            (_, key) => Parts::of([key]),
        })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        match self.at {
            _ if self.sample().is_some() => self.deserialize_any(visitor),
            At::Along([Step::Field(field), rest @ ..]) => {
                visitor.visit_map(Parts::of([self.within(&Sample::text(field)), self.along(rest)]))
            }
            At::Along([Step::GiveFields(given)]) => {
                visitor.visit_map(self.entries(given.entries())).and(Err(Finding::Accepted))
            }
            _ => Err(Finding::Struct { name, fields, rust: type_name::<V::Value>() }),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        match (self.sample(), self.at) {
            (Some(Sample::Map(entries)), _) => visitor.visit_enum(self.entries(entries)),
            (Some(name), _) => visitor.visit_enum(Parts::of([self.within(name)])),
            (None, At::Along([Step::Variant(variant), rest @ ..])) => {
                visitor.visit_enum(Parts::of([self.within(&Sample::text(variant)), self.along(rest)]))
            }
            _ => Err(Finding::Enum { name, variants, rust: type_name::<V::Value>() }),
        }
    }
}

/// The elements of a list, the keys and values of a map in turn, or the name and the content of a variant.
struct Parts<'p> {
    parts: std::vec::IntoIter<Probe<'p>>,
    /// The only part is the value of a map whose key has no sample.
    lacks_key: bool,
}

impl<'p> Parts<'p> {
    fn of(parts: impl IntoIterator<Item = Probe<'p>>) -> Self {
        Self { parts: Vec::from_iter(parts).into_iter(), lacks_key: false }
    }

    fn next(&mut self) -> Result<Probe<'p>> {
        self.parts.next().ok_or(Finding::Nothing)
    }
}

impl<'de> SeqAccess<'de> for Parts<'_> {
    type Error = Finding;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        self.parts.next().map(|part| part.read(seed)).transpose()
    }
}

impl<'de> MapAccess<'de> for Parts<'_> {
    type Error = Finding;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, key: K) -> Result<Option<K::Value>> {
        if self.lacks_key { Err(Finding::Nothing) } else { self.next_element_seed(key) }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, value: V) -> Result<V::Value> {
        self.next()?.read(value)
    }

    /// The standard library's maps come here, so their keys need no sample.
    fn next_entry_seed<K: DeserializeSeed<'de>, V: DeserializeSeed<'de>>(
        &mut self,
        key: K,
        value: V,
    ) -> Result<Option<(K::Value, V::Value)>> {
        if self.lacks_key {
            return self.next_value_seed(value).map(|_| None);
        }
        self.next_key_seed(key)?.map(|key| Ok((key, self.next_value_seed(value)?))).transpose()
    }
}

impl<'de> EnumAccess<'de> for Parts<'_> {
    type Error = Finding;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(mut self, name: V) -> Result<(V::Value, Self)> {
        Ok((self.next()?.read(name)?, self))
    }
}

impl<'de> VariantAccess<'de> for Parts<'_> {
    type Error = Finding;

    fn unit_variant(mut self) -> Result<()> {
        self.next_element().map(Option::unwrap_or_default)
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(mut self, content: T) -> Result<T::Value> {
        self.next()?.read(content)
    }

    fn tuple_variant<V: Visitor<'de>>(mut self, length: usize, visitor: V) -> Result<V::Value> {
        self.next()?.deserialize_tuple(length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(mut self, fields: &'static [&'static str], visitor: V) -> Result<V::Value> {
        self.next()?.deserialize_struct("", fields, visitor)
    }
}
