//! Elements of lists and maps, for serde's access traits.

use serde::de::value::BorrowedBytesDeserializer;
use serde::de::{self, DeserializeSeed, Visitor};

use super::{Decoder, Deserializer, EXPANSION_FREE, Result, memory};
use crate::error::DecodeError;
use crate::value::stored::is_decoding_stored;

/// In stored data, such as a Raft log entry, list elements and map values of at most this size in memory are exempt from the limit on
/// memory amplification.
///
/// That limit is [`crate::EXPANSION_BYTES_MAX`]. The exemption covers strings and untyped values, which Go may encode in one byte. Go
/// always writes a structure with all its fields, so structures need no exemption.
const STORED_FREE_BYTES: usize = 64;

/// Remaining parts of a list, or of a map (keys and values counted).
#[derive(Clone, Copy)]
pub(super) struct Parts {
    pub(super) left: u64,
    pub(super) keyed: bool,
    /// True for a list or a map, whose length the peer chooses, so that its elements count towards the memory limits.
    pub(super) many: bool,
}

/// Reads the parts of a container in order.
pub(super) struct Items<'a, 'de> {
    pub(super) de: &'a mut Deserializer<'de>,
    pub(super) parts: Parts,
}

impl Decoder<'_> {
    /// Returns the offset of the innermost element or field that has failed to decode, or 0.
    pub(crate) fn failed_at(&self) -> usize {
        self.de.failed_at
    }
}

impl<'de> Deserializer<'de> {
    /// Reads an element or a field, and records its offset if that fails. Nested values begin later, so the largest offset is the innermost
    /// failed value.
    #[inline]
    fn inner_value<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value> {
        let start = self.r.at();
        seed.deserialize(&mut *self).inspect_err(|_| self.failed_at = self.failed_at.max(start))
    }

    /// Returns a size hint, at most one element for each remaining byte.
    fn hint(&self, left: u64) -> usize {
        self.r.rest().len().min(usize::try_from(left).unwrap_or(usize::MAX))
    }
}

impl<'de> Items<'_, 'de> {
    /// Returns the reader for a structure that came as a map.
    #[inline]
    pub(super) fn fields(&mut self) -> FieldItems<'_, 'de> {
        FieldItems { de: self.de, left: &mut self.parts.left }
    }

    /// Decodes one list element or map value. If it takes far more memory than its encoding, and the peer chooses how many there are, the
    /// excess counts towards [`crate::EXPANSION_BYTES_MAX`].
    #[inline]
    fn part<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value> {
        let is_free = const { !std::mem::needs_drop::<T::Value>() } && !self.parts.keyed && memory::plain_is_free();
        let start = if is_free { self.de.r.at() } else { self.begin_part()? };
        let value = self.de.inner_value(seed)?;
        if self.parts.many && size_of::<T::Value>() > EXPANSION_FREE {
            self.count_expansion(start, size_of::<T::Value>())?;
        }
        Ok(value)
    }

    /// Counts one element of a list or map against the request's memory limit, and returns the input offset at which it begins.
    #[inline]
    fn begin_part(&mut self) -> Result<usize> {
        if self.parts.many {
            memory::charge(memory::ELEMENT_BYTES)?;
        }
        Ok(self.de.r.at())
    }

    /// Adds to a running total the amount by which an element's `memory` exceeds `EXPANSION_FREE` times its encoding, which began at
    /// `start`. Fails if the total exceeds its limit.
    ///
    /// It is not generic, so one copy serves all types.
    fn count_expansion(&mut self, start: usize, memory: usize) -> Result<()> {
        let excess = memory.saturating_sub(EXPANSION_FREE.saturating_mul(self.de.r.at() - start));
        if excess == 0 || (memory <= STORED_FREE_BYTES && is_decoding_stored()) {
            return Ok(());
        }
        self.de.expansion += excess;
        if memory::is_too_sparse(self.de.expansion) { Err(DecodeError::TooSparse) } else { Ok(()) }
    }
}

impl<'de> de::SeqAccess<'de> for &mut Items<'_, 'de> {
    type Error = DecodeError;

    #[inline]
    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        if self.parts.left == 0 {
            return Ok(None);
        }
        self.parts.left -= 1;
        self.part(seed).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.de.hint(self.parts.left))
    }
}

impl<'de> de::MapAccess<'de> for &mut Items<'_, 'de> {
    type Error = DecodeError;

    #[inline]
    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>> {
        if self.parts.left == 0 {
            return Ok(None);
        }
        self.parts.left -= 1;
        seed.deserialize(&mut *self.de).map(Some)
    }

    #[inline]
    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value> {
        self.parts.left = self.parts.left.saturating_sub(1);
        self.part(seed)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.de.hint(self.parts.left / 2))
    }
}

/// Reads the keys and values of a structure.
///
/// Unlike [`Items`], it does not count each value against the memory limits, because the structure's size is counted as a whole. That keeps
/// the counting code from being compiled into every field.
pub(super) struct FieldItems<'a, 'de> {
    de: &'a mut Deserializer<'de>,
    /// Remaining keys and values.
    left: &'a mut u64,
}

impl<'de> de::MapAccess<'de> for FieldItems<'_, 'de> {
    type Error = DecodeError;

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>> {
        if *self.left == 0 {
            return Ok(None);
        }
        *self.left -= 1;
        seed.deserialize(&mut *self.de).map(Some)
    }

    #[inline]
    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value> {
        *self.left = self.left.saturating_sub(1);
        self.de.inner_value(seed)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.de.hint(*self.left / 2))
    }
}

impl<'de> de::EnumAccess<'de> for &mut Items<'_, 'de> {
    type Error = DecodeError;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(mut self, seed: V) -> Result<(V::Value, Self)> {
        let name = de::MapAccess::next_key_seed(&mut self, seed)?;
        name.map(|name| (name, self)).ok_or(DecodeError::Eof)
    }
}

impl<'de> de::VariantAccess<'de> for &mut Items<'_, 'de> {
    type Error = DecodeError;

    fn unit_variant(mut self) -> Result<()> {
        de::MapAccess::next_value(&mut self)
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(mut self, seed: T) -> Result<T::Value> {
        de::MapAccess::next_value_seed(&mut self, seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value> {
        self.parts.left = 0;
        de::Deserializer::deserialize_tuple(&mut *self.de, len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: &'static [&'static str], visitor: V) -> Result<V::Value> {
        self.parts.left = 0;
        de::Deserializer::deserialize_struct(&mut *self.de, "", fields, visitor)
    }
}

/// Presents the next value as a sequence. The first element is the value. If the value had unknown fields, a second element has its encoded
/// bytes.
pub(super) struct WithBytes<'a, 'de> {
    de: &'a mut Deserializer<'de>,
    /// The input from the start of the value.
    input: &'de [u8],
    /// The decoder's count of skipped unknown fields when this value began. If the count grows, the value had unknown fields.
    unknown: usize,
    is_read: bool,
}

impl<'a, 'de> WithBytes<'a, 'de> {
    #[inline]
    pub(super) fn new(de: &'a mut Deserializer<'de>) -> Self {
        Self { input: de.r.rest(), unknown: de.unknown, is_read: false, de }
    }
}

impl<'de> de::SeqAccess<'de> for WithBytes<'_, 'de> {
    type Error = DecodeError;

    #[inline]
    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        if !std::mem::replace(&mut self.is_read, true) {
            return seed.deserialize(&mut *self.de).map(Some);
        }
        if std::mem::replace(&mut self.unknown, self.de.unknown) == self.de.unknown {
            return Ok(None);
        }
        let bytes = &self.input[..self.input.len() - self.de.r.rest().len()];
        seed.deserialize(BorrowedBytesDeserializer::new(bytes)).map(Some)
    }
}
