//! Decodes the elements of a byte string or of a packed list, which stores numbers of one type without a type byte each. The receiving type
//! sees the same elements as it would in an ordinary list.
use std::mem::needs_drop;

use proconsul_msgpack::{EXPANSION_FREE, internal::PathStep};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeSeed, SeqAccess, Visitor},
};

use super::{
    Decoder, Result, all_read, no_tuple,
    number::{Integer, float, integer, visit_f32, visit_untyped},
};
use crate::{
    DecodeError, marker as m,
    packed::{Kind, Packed},
    reader::{self, Head},
};

/// How the elements of a list count towards the limit on the memory of a decoded value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Counting {
    /// The elements do not count towards the memory limit, because the type fixes their number, as a tuple does.
    Free,
    AsList,
    AsByteString,
}

impl<'de> Decoder<'de> {
    /// Gives `visitor` the elements of a packed list (numbers without a type byte each) as a sequence. This function is not inlined, so
    /// that the callers' code for ordinary lists stays small.
    #[inline(never)]
    pub(super) fn packed<V: Visitor<'de>>(
        &mut self,
        list: Packed<'de>,
        counting: Counting,
        visitor: V,
    ) -> Result<V::Value> {
        PackedElements::<ANY_KIND>::visit(self, list, counting, visitor)
    }

    /// Gives a struct's visitor the elements of a packed list (numbers without a type byte each) as its field values, in order.
    pub(super) fn packed_struct<V: Visitor<'de>>(&mut self, list: Packed<'de>, visitor: V) -> Result<V::Value> {
        self.budget.charge_elements(list.len()).and_then(|()| self.packed(list, Counting::Free, visitor))
    }

    /// Reads a byte string or a packed list (numbers without a type byte each) for a type that has asked for a sequence. `length` is set if
    /// the type has asked for a tuple.
    #[inline(never)]
    pub(super) fn other_list<V: Visitor<'de>>(&mut self, length: Option<usize>, visitor: V) -> Result<V::Value> {
        let (kind, bytes, counting) = if let [m::PACKED, rest @ ..] = self.reader.rest {
            self.reader.rest = rest;
            reader::packed(&mut self.reader.rest).map(|list| (list.kind, list.bytes, Counting::AsList))?
        } else {
            match self.reader.head()? {
                Head::Bytes(bytes) if length.is_none_or(|length| length == bytes.len()) => {
                    (Kind::U8, bytes, Counting::AsByteString)
                }
                other => return Err(other.unexpected("a list")),
            }
        };
        match length.map(|length| (Packed { kind, bytes }.len(), length)) {
            Some((count, length)) if count > length => Err(no_tuple(count, length)),
            Some(_) => self.typed_packed(kind, bytes, Counting::Free, visitor),
            None => self.typed_packed(kind, bytes, counting, visitor),
        }
    }

    /// Gives `visitor` the numbers in `bytes` as a sequence, with a specialized loop for `u8`.
    ///
    /// `kind` and `bytes` are separate arguments so that they are passed in registers: copying a `Packed` that was just written to memory
    /// would stall the processor.
    #[inline(never)]
    fn typed_packed<V: Visitor<'de>>(
        &mut self,
        kind: Kind,
        bytes: &'de [u8],
        counting: Counting,
        visitor: V,
    ) -> Result<V::Value> {
        if kind != Kind::U8 {
            return self.packed(Packed { kind, bytes }, counting, visitor);
        }
        PackedElements::<{ Kind::U8.0 }>::visit(self, Packed::of_bytes(bytes), counting, visitor)
    }
}

/// The const parameter of `PackedElements` that says that the numeric type of the elements is known only at run time.
const ANY_KIND: u16 = 0;

/// Reads the elements of a packed list in order. Unless `KIND` is [`ANY_KIND`], the width of the elements is a compile-time constant.
struct PackedElements<'a, 'de, const KIND: u16> {
    decoder: &'a mut Decoder<'de>,
    list: Packed<'de>,
    counting: Counting,
    /// The number of bytes of `list` that have been consumed so far.
    read: usize,
    /// The caller's variable, into which the count of consumed bytes is written when this struct is dropped. The visitor owns the struct,
    /// so its loop can keep the running count in a register.
    read_at_end: &'a mut usize,
}

impl<const KIND: u16> Drop for PackedElements<'_, '_, KIND> {
    #[inline]
    fn drop(&mut self) {
        *self.read_at_end = self.read;
    }
}

impl<'de, const KIND: u16> PackedElements<'_, 'de, KIND> {
    #[inline]
    fn visit<V: Visitor<'de>>(
        decoder: &mut Decoder<'de>,
        list: Packed<'de>,
        counting: Counting,
        visitor: V,
    ) -> Result<V::Value> {
        let mut read = 0;
        let result =
            visitor.visit_seq(PackedElements::<KIND> { decoder, list, counting, read, read_at_end: &mut read });
        if read < list.bytes.len() && result.is_ok() {
            all_read(Packed { bytes: &list.bytes[read..], ..list }.len())?;
        }
        result
    }

    /// Returns the list's next element, and deducts the memory of a `T` from the decoder's memory limit as `counting` says.
    #[cfg_attr(not(debug_assertions), inline(always))]
    fn next<T>(&mut self) -> Result<Option<Element<'_, 'de>>> {
        let Some(list) = self.rest() else { return Ok(None) };
        self.read += list.kind.stride();
        if const { needs_drop::<T>() || size_of::<T>() > EXPANSION_FREE } {
            let (budget, memory_bytes) = (&mut self.decoder.budget, size_of::<T>());
            match self.counting {
                Counting::Free => {}
                Counting::AsList => budget.charge_packed(memory_bytes, needs_drop::<T>(), list)?,
                Counting::AsByteString => budget.charge_element(memory_bytes, 1, false)?,
            }
        }
        Ok(Some(Element { decoder: self.decoder, list }))
    }

    #[inline]
    fn rest(&self) -> Option<Packed<'de>> {
        let Packed { kind, bytes } = self.list;
        (self.read < bytes.len())
            .then(|| Packed { kind: if KIND == ANY_KIND { kind } else { Kind(KIND) }, bytes: &bytes[self.read..] })
    }
}

impl<'de, const KIND: u16> SeqAccess<'de> for PackedElements<'_, 'de, KIND> {
    type Error = DecodeError;

    #[inline]
    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        let value = self.next::<T::Value>()?.map(|element| seed.deserialize(element)).transpose();
        value.map_err(|error| in_last_element(error, self.list.kind, self.read))
    }

    /// Overrides serde's default, which goes through `next_element_seed`. That extra call is often not inlined when the element is a tuple
    /// of numbers, such as `[f32; 3]`.
    #[inline]
    fn next_element<T: Deserialize<'de>>(&mut self) -> Result<Option<T>> {
        let value = self.next::<T>()?.map(T::deserialize).transpose();
        value.map_err(|error| in_last_element(error, self.list.kind, self.read))
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.rest().map_or(0, Packed::len))
    }
}

/// Adds the index of the list element that has failed to the error's location, as in `.items[3]`.
///
/// The index is computed from `read`, the offset at which the element ends, and the element size that `kind` gives.
#[cold]
#[inline(never)]
fn in_last_element(error: DecodeError, kind: Kind, read: usize) -> DecodeError {
    error.at(PathStep::Index(read / kind.stride() - 1))
}

/// A deserializer for one number, or one tuple of numbers: the first element of `list`.
struct Element<'a, 'de> {
    decoder: &'a mut Decoder<'de>,
    list: Packed<'de>,
}

impl<'de> Element<'_, 'de> {
    /// Returns the element's numbers if the element is a tuple of numbers. For a single number, fails with `expected` as the wanted type.
    #[inline]
    fn row(&self, expected: &str) -> Result<Packed<'de>> {
        let Packed { kind, bytes } = self.list;
        self.list.first_row().ok_or_else(|| first(kind, bytes).unexpected(expected))
    }

    /// Visits an element that is a tuple of numbers, with a fast path if it has exactly `length` numbers of the numeric type `KIND`.
    #[cfg_attr(not(debug_assertions), inline(always))]
    fn exact_row<V: Visitor<'de>, const KIND: u16>(self, length: usize, visitor: V) -> Result<V::Value> {
        let (Packed { kind, bytes }, number) = (self.list, Kind(KIND));
        let is_exact = u8::try_from(length).ok().and_then(|columns| number.in_rows(columns)) == Some(kind);
        match bytes.get(..length * number.width()).filter(|_| is_exact) {
            Some(bytes) => {
                PackedElements::<KIND>::visit(self.decoder, Packed { kind: number, bytes }, Counting::Free, visitor)
            }
            None => other_row(self.decoder, kind, bytes, length, visitor),
        }
    }

    /// Returns the little-endian bytes of this list element, if the list's numeric type is exactly `kind`.
    #[inline]
    fn bytes<const WIDTH: usize>(&self, kind: Kind) -> Option<[u8; WIDTH]> {
        self.list.bytes.first_chunk().copied().filter(|_| self.list.kind == kind)
    }

    /// Reads an integer of any width.
    #[inline]
    fn integer<T: Integer>(&self) -> Result<T> {
        let Packed { kind, bytes } = self.list;
        // A list of the receiver's own integer type was handled by the caller. Wider integers often get here because the sender has
        // narrowed them. A `u8` or an `i8` cannot be narrowed, so it rarely gets here, and skips this fast path.
        if size_of::<T>() > 1 && !kind.is_float() && kind.columns() == 0 {
            let bits = self.list.first_bits();
            let number = if kind.is_signed() { T::try_from(bits.cast_signed()).ok() } else { T::try_from(bits).ok() };
            if let Some(number) = number {
                return Ok(number);
            }
        }
        other_integer(kind, bytes)
    }
}

/// Gives `visitor` the numbers of the first tuple in `bytes`, a list of numeric tuples. This is the slow path, for any numeric type.
///
/// It fails if the elements are single numbers, or have more than `length` numbers.
#[inline(never)]
fn other_row<'de, V: Visitor<'de>>(
    decoder: &mut Decoder<'de>,
    kind: Kind,
    bytes: &'de [u8],
    length: usize,
    visitor: V,
) -> Result<V::Value> {
    let row = Element { decoder, list: Packed { kind, bytes } }.row("a list")?;
    if kind.columns() > length {
        return Err(no_tuple(kind.columns(), length));
    }
    PackedElements::<ANY_KIND>::visit(decoder, row, Counting::Free, visitor)
}

#[cold]
#[inline(never)]
fn other_integer<T: Integer>(kind: Kind, bytes: &[u8]) -> Result<T> {
    integer(Packed { kind, bytes }.first())
}

/// Decodes the first element in `bytes`, on the slow path where the receiver wants another type than the list has.
///
/// It takes no reference to the list's reader, so that the reader's state can stay in registers.
#[cold]
#[inline(never)]
fn first(kind: Kind, bytes: &[u8]) -> Head<'_> {
    Packed { kind, bytes }.first()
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
        deserialize_unit() "nil",
        deserialize_unit_struct(&str) "nil",
        deserialize_map() "a map",
        deserialize_enum(&str, &[&str]) "an enum",
    }

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.list.first_row() {
            Some(row) => self.decoder.packed(row, Counting::AsList, visitor),
            None => visit_untyped(self.list.first(), visitor),
        }
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.decoder.packed(self.row("a byte string")?, Counting::AsList, visitor)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_bytes(visitor)
    }

    #[inline]
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let row = self.row("a list")?;
        self.decoder.typed_packed(row.kind, row.bytes, Counting::AsList, visitor)
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value> {
        // Guess the numeric type from the size of the Rust tuple: `[f32; 3]` has 4 bytes for each element. If the guess is right, all sizes
        // are constants, and the code for one tuple is small enough to be inlined into the list's loop. Returning the tuple through memory
        // would stall the processor.
        match size_of::<V::Value>().checked_div(length) {
            Some(1) => self.exact_row::<V, { Kind::U8.0 }>(length, visitor),
            Some(4) => self.exact_row::<V, { Kind::F32.0 }>(length, visitor),
            Some(8) => self.exact_row::<V, { Kind::F64.0 }>(length, visitor),
            _ => other_row(self.decoder, self.list.kind, self.list.bytes, length, visitor),
        }
    }

    #[inline]
    fn deserialize_tuple_struct<V: Visitor<'de>>(self, _: &'static str, length: usize, visitor: V) -> Result<V::Value> {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value> {
        self.decoder.packed_struct(self.row("a structure")?, visitor)
    }

    #[inline]
    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.bytes(Kind::F32) {
            Some(bytes) => visitor.visit_f32(f32::from_le_bytes(bytes)),
            None => visit_f32(first(self.list.kind, self.list.bytes), visitor),
        }
    }

    #[inline]
    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.bytes(Kind::F64) {
            Some(bytes) => visitor.visit_f64(f64::from_le_bytes(bytes)),
            None => visitor.visit_f64(float(first(self.list.kind, self.list.bytes))?),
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
