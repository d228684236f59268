//! Implements serde's `SeqAccess`, `MapAccess` and `EnumAccess`, through which a visitor reads the contents of a list, map, struct or enum.
use std::mem::needs_drop;

use proconsul_msgpack::{EXPANSION_FREE, internal::PathStep};
use serde::{
    Deserializer,
    de::{DeserializeSeed, EnumAccess, Error, IntoDeserializer, MapAccess, SeqAccess, VariantAccess, Visitor},
};

use super::{Decoder, Result, name::Name, passes::KeyForm, text};
use crate::{
    DecodeError, marker as m,
    reader::{self, Head},
};

/// The length up to which a field's name does not count towards the decoder's memory limit.
///
/// A message contains a name once, but a visitor may copy it for every struct in a list, so long names could take far more memory than the
/// message.
const FREE_NAME_BYTES: usize = 64;

/// Gives a visitor the elements of a list, or the field values of a struct by position.
pub(super) struct Elements<'a, 'de, const IS_OPEN: bool> {
    pub(super) decoder: &'a mut Decoder<'de>,
    pub(super) count: usize,
    pub(super) left: usize,
}

impl<'de, const IS_OPEN: bool> Elements<'_, 'de, IS_OPEN> {
    #[inline]
    fn element<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value> {
        seed.deserialize(&mut *self.decoder).map_err(|error| error.at(PathStep::Index(self.count - self.left - 1)))
    }
}

impl<'de, const IS_OPEN: bool> SeqAccess<'de> for Elements<'_, 'de, IS_OPEN> {
    type Error = DecodeError;

    #[inline]
    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        if const { !IS_OPEN || !(needs_drop::<T::Value>() || size_of::<T::Value>() > EXPANSION_FREE) } {
            return self.element(seed).map(Some);
        }
        let before = self.decoder.reader.rest;
        let value = self.element(seed)?;
        let encoded = &before[..before.len() - self.decoder.reader.rest.len()];
        if needs_drop::<T::Value>() {
            self.decoder.budget.charge_owning(size_of::<T::Value>(), encoded)?;
        } else {
            self.decoder.budget.charge_element(size_of::<T::Value>(), encoded.len(), false)?;
        }
        Ok(Some(value))
    }

    /// A declared length is not trusted beyond the bytes that have arrived.
    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.left.min(self.decoder.reader.rest.len()))
    }
}

/// Gives a visitor the fields of an encoded struct whose names are known to equal the Rust struct's field names.
///
/// The keys come from `names`, which saves reading them from the message and validating them, as [`Entries`] does.
pub(super) struct KnownFields<'a, 'de> {
    pub(super) decoder: &'a mut Decoder<'de>,
    pub(super) names: &'static [&'static str],
    /// The name whose value comes next.
    pub(super) name: &'static str,
    /// The number of field values that the visitor has not read yet.
    pub(super) left: usize,
}

impl<'de> MapAccess<'de> for KnownFields<'_, 'de> {
    type Error = DecodeError;

    #[inline]
    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>> {
        let Some(name) = self.names.split_off_first() else { return Ok(None) };
        self.name = name;
        seed.deserialize(Name::readable(name)).map(Some)
    }

    #[inline]
    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value> {
        self.left = self.left.saturating_sub(1);
        seed.deserialize(&mut *self.decoder).map_err(|error| error.at(PathStep::Name(self.name)))
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

/// Reads a variant with content whose name is known to be one of the enum's, so the name is not read from the message or validated.
pub(super) struct KnownVariant<'a, 'de> {
    pub(super) decoder: &'a mut Decoder<'de>,
    pub(super) name: &'static str,
}

impl<'a, 'de> EnumAccess<'de> for KnownVariant<'a, 'de> {
    type Error = DecodeError;
    type Variant = &'a mut Decoder<'de>;

    #[inline]
    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self::Variant)> {
        Ok((seed.deserialize(Name::readable(self.name))?, self.decoder))
    }
}

/// Gives a visitor the entries of a map, or the fields of a struct by name.
pub(super) struct Entries<'a, 'de> {
    decoder: &'a mut Decoder<'de>,
    /// The encoded field names that are not read yet, if this reads a struct. `None` for a map, whose keys stand between its values.
    names: Option<&'de [u8]>,
    /// The number of values that are not read yet.
    pub(super) left: usize,
    /// The visitor may store any number of entries, as a `HashMap` does and a struct does not, so each counts towards the memory limit.
    is_open: bool,
    /// The current entry is being given to the visitor a second time. This tests whether the visitor takes a numeric key for the position
    /// of a struct field: it then reports a duplicate field.
    is_repeating: bool,
    /// The key whose value comes next.
    key: PathStep<'de>,
}

impl<'a, 'de> Entries<'a, 'de> {
    pub(super) fn new(decoder: &'a mut Decoder<'de>, head: Head<'de>, is_open: bool) -> Result<Self> {
        let (left, names) = match head {
            Head::Record(number) => decoder.reader.shape(number).map(|shape| (shape.count, Some(shape.names)))?,
            Head::Map(count) => (count, None),
            other => return Err(other.unexpected(if is_open { "a map" } else { "a structure" })),
        };
        Ok(Self { decoder, names, left, is_open, is_repeating: false, key: PathStep::Key(&[]) })
    }

    pub(super) fn into_variant(self) -> Result<Self> {
        if self.left == 1 { Ok(self) } else { Err(Error::invalid_length(self.left, &"a map of one variant")) }
    }

    /// Rewinds to `start`, so that the visitor gets the current map entry a second time. With `None`, ends that second reading.
    ///
    /// The repetition is a test: a map accepts it, but a struct that has taken a numeric key for a field's position reports a duplicate
    /// field. With [`repeats_keys_as_text`](super::passes::Hints::repeats_keys_as_text), the key is a string the second time.
    ///
    /// Entries within a repeated entry are read only once, so that the work does not double with each level of nesting.
    #[cold]
    fn repeat(&mut self, start: Option<&'de [u8]>) {
        self.is_repeating = start.is_some();
        let hints = self.decoder.hints;
        let second_form = if hints.repeats_keys_as_text { KeyForm::Text } else { KeyForm::AsSent };
        self.decoder.key_form = if self.is_repeating { second_form } else { hints.key_form };
        if let Some(start) = start {
            self.decoder.reader.rest = start;
            self.left += 1;
        }
    }

    /// Reads the next key, which is a string.
    #[inline]
    fn name(&mut self) -> Result<&'de str> {
        if self.names.is_some() { self.field_name() } else { self.decoder.string() }
    }

    #[inline(never)]
    fn field_name(&mut self) -> Result<&'de str> {
        let name = reader::name(self.names.get_or_insert_default())?;
        self.decoder.budget.charge(name.len().saturating_sub(FREE_NAME_BYTES))?;
        text(name)
    }

    #[inline]
    fn key<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<K::Value> {
        let binary = if self.names.is_some() || self.decoder.input.binary.is_empty() {
            None
        } else {
            self.decoder.binary_part().inspect(|part| part.is_untyped.set(true))
        };
        let rest = self.decoder.reader.rest;
        if self.names.is_some() || matches!(rest, [m::FIXSTR..=m::FIXSTR_LAST | m::STR8..=m::STR32, ..]) {
            let text = self.name()?;
            self.key = PathStep::Name(text);
            return seed.deserialize(Name { text, binary, has_asked: Some(&self.decoder.has_asked) });
        }
        self.key = PathStep::Key(rest);
        self.decoder.key_at = rest.len();
        if self.is_open {
            return seed.deserialize(&mut *self.decoder);
        }
        // A struct or an enum gets the key as a string, because serde would take a number for the position of a field or a variant.
        seed.deserialize(self.decoder.key_as_text()?.into_deserializer())
    }
}

impl<'de> MapAccess<'de> for Entries<'_, 'de> {
    type Error = DecodeError;

    #[inline]
    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>> {
        if self.left == 0 { Ok(None) } else { self.key(seed).map(Some) }
    }

    #[inline]
    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value> {
        self.left = self.left.saturating_sub(1);
        let (before, repeat_from) = (self.decoder.reader.rest.len(), self.decoder.repeat_from.take());
        let value = seed.deserialize(&mut *self.decoder).map_err(|error| error.at(self.key))?;
        if self.is_open {
            self.decoder.budget.charge_element(size_of::<V::Value>(), before - self.decoder.reader.rest.len(), true)?;
        }
        if let Some(start) = repeat_from {
            // Reading this entry a second time copies its strings again. Strings do not otherwise count towards the memory limit, so count
            // the entry's encoded length here.
            self.decoder.budget.charge(start.len() - self.decoder.reader.rest.len())?;
        }
        if repeat_from.is_some() || self.is_repeating {
            self.repeat(repeat_from);
        }
        Ok(value)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left.min(self.decoder.reader.rest.len()))
    }
}

impl<'a, 'de> EnumAccess<'de> for Entries<'a, 'de> {
    type Error = DecodeError;
    type Variant = &'a mut Decoder<'de>;

    fn variant_seed<V: DeserializeSeed<'de>>(mut self, seed: V) -> Result<(V::Value, Self::Variant)> {
        Ok((self.key(seed)?, self.decoder))
    }
}

impl<'de> VariantAccess<'de> for &mut Decoder<'de> {
    type Error = DecodeError;

    fn unit_variant(self) -> Result<()> {
        match self.reader.head()? {
            Head::Nil | Head::UnitStruct => Ok(()),
            other => Err(other.unexpected("a variant without content")),
        }
    }

    #[inline]
    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value> {
        seed.deserialize(self)
    }

    #[inline]
    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value> {
        self.deserialize_tuple(length, visitor)
    }

    #[inline]
    fn struct_variant<V: Visitor<'de>>(self, fields: &'static [&'static str], visitor: V) -> Result<V::Value> {
        self.deserialize_struct("", fields, visitor)
    }
}
