//! A deserializer that discovers which structure a type's `Deserialize` expects, and which values it accepts.
//!
//! A probe follows a path into the type, such as "the field `jobs`, then an element". At the end of the path, it either records which
//! `Deserializer` method the type calls, or supplies a sample value. It then aborts the deserialization, and returns its result as the
//! error. A probe reaches a field without supplying values for the other fields, so a field that validates its input cannot prevent the
//! other fields from being examined.
use std::{any::type_name, fmt::Display, panic::catch_unwind};

use serde::de::{self, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor};

use super::sample::Sample;
use crate::{Message, codec::Codec};

/// A type-erased handle to a message type, through which a schema runs the type's `Deserialize` and `Serialize`.
#[derive(Clone, Copy, Debug)]
pub struct Traced {
    rewrite: fn(Probe<'_>) -> Result<Option<Vec<u8>>>,
    name: fn() -> &'static str,
}

impl Traced {
    /// Returns a type-erased handle through which the schema builder can run `T`'s `Deserialize` and `Serialize`.
    pub const fn of<T: Message>() -> Self {
        Self {
            rewrite: |probe| T::deserialize(probe).map(|value| Codec::Compact.encode(&value).ok()),
            name: type_name::<T>,
        }
    }
}

/// A position inside a type, given as the root type and a path of steps such as fields and elements.
#[derive(Clone)]
pub(super) struct Place {
    root: Traced,
    /// What the deserializer reports as serde's `is_human_readable`: true to imitate JSON and `proconsul-compact`, and false for
    /// MessagePack.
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

    /// Splits off the last step of this path into a type. For a struct's field, it returns the path to the struct and `Step::Field`.
    /// Returns `None` if the path is empty.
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

    /// Deserializes the test value `sample` as the outermost type of this path, and serializes the result again.
    ///
    /// Returns `None` if the type rejects the value, `Some(None)` if serializing fails, and otherwise the output.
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
    /// Descends into an element of a tuple. Holds test values for the elements before it, which must be deserialized first.
    After(Vec<Sample>),
    Key,
    /// Descends into the value of a map entry. Holds a test value for the entry's key, if a valid one was found.
    Value(Option<Sample>),
    Field(&'static str),
    Variant(&'static str),
    /// A final step: feeds this test value to the `Deserialize` of the type that the earlier steps have reached.
    Give(Sample),
    /// A final step: feeds this map of test values as the fields of the struct that the earlier steps have reached.
    ///
    /// Deserialization is then aborted, before a conversion of the whole struct, such as `try_from`, could reject them.
    GiveFields(Sample),
    /// A final step: reports the name of the Rust type of the field that the earlier steps have reached.
    TypeName,
    /// A final step: reports the name of the Rust type that the serde visitor produces for the scalar that the earlier steps have reached.
    VisitedTypeName,
}

/// What probing a type's `Deserialize` has found out about the structure that it expects. `rust` is the name of the Rust type.
#[derive(Debug, thiserror::Error)]
#[error("the probe has ended")]
pub(super) enum Finding {
    Scalar(&'static str),
    /// The examined type's `Deserialize` has asked for an option, a list, a tuple, a map or a newtype. `name` says which, and is empty for
    /// a newtype.
    Container {
        name: &'static str,
        parts: usize,
        rust: &'static str,
    },
    /// The type expects a struct. `name` is empty for the fields of a struct variant.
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
    /// The type expects an identifier, as the keys of a struct with a `#[serde(flatten)]` field do.
    Identifier,
    TypeName(&'static str),
    Accepted,
    MissingField(&'static str),
    DuplicateField(&'static str),
    UnknownField,
    /// The type has rejected a variant's name. This lists the variants that it knows.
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
    /// The deserializer feeds this test value, which may be a part of a larger one, to the type that is being examined.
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

    /// Descends into a container type such as a list: returns the next step of the path that this deserializer follows, and a deserializer
    /// for the remaining steps.
    ///
    /// If no step remains, it aborts with `Finding::Container`, which describes the container.
    fn enter<T>(self, name: &'static str, parts: usize) -> Result<(&'p Step, Self)> {
        match self.at {
            At::Along([step, rest @ ..]) => Ok((step, self.along(rest))),
            _ => Err(Finding::Container { name, parts, rust: type_name::<T>() }),
        }
    }

    /// Deserializes one element, key or value of a container.
    ///
    /// If that part is the one being examined (`At::Along`), success is turned into the error `Finding::Accepted`, which aborts the
    /// deserialization of the enclosing types.
    fn read<'de, T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value> {
        match self.at {
            At::Along([Step::TypeName]) => Err(Finding::TypeName(type_name::<T::Value>())),
            At::Along(_) => seed.deserialize(self).and(Err(Finding::Accepted)),
            At::Within(_) => seed.deserialize(self),
        }
    }

    /// Passes this deserializer's test value to `visitor` without conversion. If it has none, it aborts with an error that reports what the
    /// type has asked for: the scalar `name`, such as `u8`.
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

/// One deserializer for each item that a container hands to a serde visitor: a list's elements, a map's alternating keys and values, or a
/// variant's name and payload.
struct Parts<'p> {
    parts: std::vec::IntoIter<Probe<'p>>,
    /// True if `parts` holds only a map's value, because no test value was found that the map's key type accepts.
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

    /// Deserializes a map entry, or only its value if no valid test key was found. The standard library's maps call this method, so their
    /// value type can be examined even without a key.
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
