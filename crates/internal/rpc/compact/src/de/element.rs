//! The elements of a packed list, or of a byte string. A type gets each as the decoder gives it a number of a plain list.
use std::mem::needs_drop;

use proconsul_msgpack::EXPANSION_FREE;
use serde::{
    Deserializer,
    de::{DeserializeSeed, SeqAccess, Visitor},
};

use super::{
    Decoder, Result, all_read,
    number::{Integer, float, integer, visit_f32, visit_untyped},
};
use crate::{
    DecodeError,
    packed::{Kind, Packed},
};

/// How elements count towards the budget.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Counting {
    /// The type has chosen their number.
    Free,
    AsList,
    AsByteString,
}

impl<'de> Decoder<'de> {
    /// As [`list`](Self::list). It is not inlined, so that plain lists do not pay for it.
    #[inline(never)]
    pub(super) fn packed<V: Visitor<'de>>(
        &mut self,
        list: Packed<'de>,
        counting: Counting,
        visitor: V,
    ) -> Result<V::Value> {
        PackedElements::<false> { decoder: self, list, counting, read: 0 }.visit(visitor)
    }

    /// The same for a type that has asked for a list or an array. Bytes get a loop of their own there.
    #[inline(never)]
    pub(super) fn typed_packed<V: Visitor<'de>>(
        &mut self,
        list: Packed<'de>,
        counting: Counting,
        visitor: V,
    ) -> Result<V::Value> {
        if list.kind != Kind::U8 {
            return self.packed(list, counting, visitor);
        }
        PackedElements::<true> { decoder: self, list, counting, read: 0 }.visit(visitor)
    }
}

/// With `IS_U8`, the compiler knows the kind.
struct PackedElements<'a, 'de, const IS_U8: bool> {
    decoder: &'a mut Decoder<'de>,
    list: Packed<'de>,
    counting: Counting,
    /// The number of bytes that are read.
    read: usize,
}

impl<'de, const IS_U8: bool> PackedElements<'_, 'de, IS_U8> {
    #[inline]
    fn visit<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        let value = visitor.visit_seq(&mut self)?;
        all_read(self.rest().map_or(0, Packed::len)).map(|()| value)
    }

    #[inline]
    fn rest(&self) -> Option<Packed<'de>> {
        let Packed { kind, bytes } = self.list;
        (self.read < bytes.len())
            .then(|| Packed { kind: if IS_U8 { Kind::U8 } else { kind }, bytes: &bytes[self.read..] })
    }
}

impl<'de, const IS_U8: bool> SeqAccess<'de> for PackedElements<'_, 'de, IS_U8> {
    type Error = DecodeError;

    #[inline]
    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        let Some(list) = self.rest() else { return Ok(None) };
        self.read += list.kind.width();
        if const { needs_drop::<T::Value>() || size_of::<T::Value>() > EXPANSION_FREE } {
            let (budget, memory_bytes) = (&mut self.decoder.budget, size_of::<T::Value>());
            match self.counting {
                Counting::Free => {}
                Counting::AsList => budget.charge_packed(memory_bytes, needs_drop::<T::Value>(), list)?,
                Counting::AsByteString => budget.charge_element(memory_bytes, 1, false)?,
            }
        }
        seed.deserialize(Element { decoder: self.decoder, list }).map(Some)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.rest().map_or(0, Packed::len))
    }
}

/// The first element of `list`.
struct Element<'a, 'de> {
    decoder: &'a Decoder<'de>,
    list: Packed<'de>,
}

impl Element<'_, '_> {
    /// Returns the element's bytes if it is of this kind.
    #[inline]
    fn bytes<const WIDTH: usize>(&self, kind: Kind) -> Option<[u8; WIDTH]> {
        self.list.bytes.first_chunk().copied().filter(|_| self.list.kind == kind)
    }

    /// Reads an integer of any width.
    #[inline]
    fn integer<T: Integer>(&self) -> Result<T> {
        let Packed { kind, bytes } = self.list;
        // A list of bytes has no other width, unless the sender's type differs.
        if size_of::<T>() > 1 && !kind.is_float() {
            let bits = self.list.first_bits();
            let number = if kind.is_signed() { T::try_from(bits.cast_signed()).ok() } else { T::try_from(bits).ok() };
            if let Some(number) = number {
                return Ok(number);
            }
        }
        other_integer(kind, bytes)
    }
}

#[cold]
#[inline(never)]
fn other_integer<T: Integer>(kind: Kind, bytes: &[u8]) -> Result<T> {
    integer(Packed { kind, bytes }.first())
}

macro_rules! integers {
    ($($method:ident $type:ty $(, $kind:ident)?;)*) => {$(
        #[cfg_attr(not(debug_assertions), inline(always))]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            $(if let Some(bytes) = self.bytes(Kind::$kind) {
                return <$type>::from_le_bytes(bytes).visit(self.decoder.hints, visitor);
            })?
            self.integer::<$type>()?.visit(self.decoder.hints, visitor)
        }
    )*};
}

macro_rules! refused {
    ($($method:ident($($type:ty),*) $expected:literal,)*) => {$(
        fn $method<V: Visitor<'de>>(self, $(_: $type,)* _: V) -> Result<V::Value> {
            Err(self.list.first().unexpected($expected))
        }
    )*};
}

impl<'de> Deserializer<'de> for Element<'_, 'de> {
    type Error = DecodeError;

    fn is_human_readable(&self) -> bool {
        self.decoder.has_asked.set(true);
        true
    }

    integers! {
        deserialize_i8 i8, I8;
        deserialize_i16 i16, I16;
        deserialize_i32 i32, I32;
        deserialize_i64 i64, I64;
        deserialize_i128 i128;
        deserialize_u8 u8, U8;
        deserialize_u16 u16, U16;
        deserialize_u32 u32, U32;
        deserialize_u64 u64, U64;
        deserialize_u128 u128;
    }

    refused! {
        deserialize_bool() "a bool",
        deserialize_char() "a string",
        deserialize_str() "a string",
        deserialize_string() "a string",
        deserialize_identifier() "a string",
        deserialize_bytes() "a byte string",
        deserialize_byte_buf() "a byte string",
        deserialize_unit() "nil",
        deserialize_unit_struct(&str) "nil",
        deserialize_seq() "a list",
        deserialize_tuple(usize) "a list",
        deserialize_tuple_struct(&str, usize) "a list",
        deserialize_map() "a map",
        deserialize_struct(&str, &[&str]) "a structure",
        deserialize_enum(&str, &[&str]) "an enum",
    }

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visit_untyped(self.list.first(), visitor)
    }

    #[inline]
    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.bytes(Kind::F32) {
            Some(bytes) => visitor.visit_f32(f32::from_le_bytes(bytes)),
            None => visit_f32(self.list.first(), visitor),
        }
    }

    #[inline]
    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.bytes(Kind::F64) {
            Some(bytes) => visitor.visit_f64(f64::from_le_bytes(bytes)),
            None => visitor.visit_f64(float(self.list.first())?),
        }
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_some(self)
    }

    #[inline]
    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }
}
