//! Passes MessagePack extension values, and strings that are not UTF-8, to a visitor as enum variants, because serde's data model has
//! neither.

use serde::de::{self, DeserializeSeed, IntoDeserializer, Visitor};

use super::Result;
use crate::error::DecodeError;

/// An extension or a string that is not UTF-8, passed to a visitor as an enum.
pub(crate) enum ExtOrText<'de> {
    /// An extension: its tag and bytes.
    Ext(u8, &'de [u8]),
    /// A string that need not be UTF-8.
    Text(&'de [u8]),
}

/// Variant number of [`ExtOrText::Ext`].
pub(crate) const EXT_VARIANT: u8 = 0;
/// Variant number of [`ExtOrText::Text`].
const TEXT_VARIANT: u8 = 1;

impl<'de> de::EnumAccess<'de> for ExtOrText<'de> {
    type Error = DecodeError;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self)> {
        let number = match self {
            Self::Ext(..) => EXT_VARIANT,
            Self::Text(_) => TEXT_VARIANT,
        };
        Ok((seed.deserialize(number.into_deserializer())?, self))
    }
}

impl<'de> de::VariantAccess<'de> for ExtOrText<'de> {
    type Error = DecodeError;

    fn unit_variant(self) -> Result<()> {
        Ok(())
    }

    /// Reads the bytes; for an extension, a pair of tag and bytes.
    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value> {
        match self {
            Self::Text(raw) => seed.deserialize(de::value::BorrowedBytesDeserializer::new(raw)),
            Self::Ext(tag, data) => {
                seed.deserialize(de::value::SeqAccessDeserializer::new(Pair { tag: Some(tag), data }))
            }
        }
    }

    fn tuple_variant<V: Visitor<'de>>(self, _len: usize, visitor: V) -> Result<V::Value> {
        match self {
            Self::Text(raw) => visitor.visit_borrowed_bytes(raw),
            Self::Ext(tag, data) => visitor.visit_seq(Pair { tag: Some(tag), data }),
        }
    }

    fn struct_variant<V: Visitor<'de>>(self, _fields: &'static [&'static str], visitor: V) -> Result<V::Value> {
        self.tuple_variant(2, visitor)
    }
}

/// Presents a MessagePack extension value to a visitor as a sequence of two elements: its type tag and its bytes.
struct Pair<'de> {
    tag: Option<u8>,
    data: &'de [u8],
}

impl<'de> de::SeqAccess<'de> for Pair<'de> {
    type Error = DecodeError;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        match self.tag.take() {
            Some(tag) => seed.deserialize(tag.into_deserializer()).map(Some),
            None => {
                let data = std::mem::take(&mut self.data);
                seed.deserialize(de::value::BorrowedBytesDeserializer::new(data)).map(Some)
            }
        }
    }
}
