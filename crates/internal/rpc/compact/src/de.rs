//! The serde `Deserializer` for this crate's compact binary format.
//!
//! Where the receiver's type differs from the sender's, it converts the value as `serde_json` would, or fails. For example, nil does not
//! decode as zero or as an empty string, although it does in the MessagePack codec for Consul's protocol.
mod access; // the parts of lists, maps, records and enums
mod budget; // the limit on the memory of a decoded value
mod element; // the elements of a packed list
mod key; // a key that is no string
mod marks; // `Some` of nil
mod name; // a key that is a string
mod number; // numbers whose type differs between the sender and the receiver
mod passes; // decodes again where a type wants something else than it was offered
mod target; // erases the type that is decoded
mod unchecked; // further passes for a type without `Serialize`

use std::{any::type_name, cell::Cell};

use proconsul_msgpack::DEPTH_MAX;
use serde::{
    Deserializer,
    de::{Error, Visitor, value::BorrowedStrDeserializer},
};

use self::{
    access::{Elements, Entries, KnownFields, KnownVariant},
    element::Counting,
    key::Key,
    number::{Integer, float, integer, visit_f32, visit_untyped},
    passes::{Hints, Input, KeyForm, Seen, is_blob},
};
pub use self::{
    budget::{Budget, ELEMENT_BYTES},
    passes::Offers,
};
pub(crate) use self::{
    passes::{Decoded, read, read_erased, read_plain, redundant_marks},
    target::{Check, Target, TargetOf, Value},
};
use crate::{
    DecodeError,
    appendix::Substitution,
    error::{Cause, UNFIT},
    marker as m,
    packed::Packed,
    reader::{Blocks, Head, PRECISE_NUMBER, RAW_JSON, Reader},
    table::Table,
};

type Result<T> = std::result::Result<T, DecodeError>;

pub(crate) struct Decoder<'de> {
    input: Input<'de>,
    reader: Reader<'de>,
    budget: Budget,
    depth: usize,
    /// The number of unread input bytes at the start of the latest map key that is not a string. While that many are still unread, the
    /// decoder is positioned at that key.
    key_at: usize,
    /// The input from the latest map key on, if that key and its value are to be given to the visitor a second time. See
    /// [`KeyForm::Twice`].
    repeat_from: Option<&'de [u8]>,
    hints: &'de Hints,
    /// The form in which map keys that are not strings are given to a visitor. It equals [`Hints::key_form`], except while a map entry is
    /// being read for the second time.
    key_form: KeyForm,
    /// What this decoding attempt has observed, from which the caller decides whether to decode the message again in another way. It is
    /// allocated on first use, because most messages have nothing to record.
    seen: Option<Box<Seen>>,
    has_asked: Cell<bool>,
}

impl<'de> Decoder<'de> {
    /// Returns a decoder that has not yet parsed the message's table of struct field names.
    #[inline]
    fn new(input: Input<'de>, hints: &'de Hints) -> Self {
        Self {
            input,
            reader: Reader { rest: input.value, shapes: Table::default() },
            budget: input.budget.for_value(input.value.len()),
            depth: 0,
            key_at: usize::MAX,
            repeat_from: None,
            hints,
            key_form: hints.key_form,
            seen: None,
            has_asked: Cell::new(false),
        }
    }

    fn seen(&mut self) -> &mut Seen {
        self.seen.get_or_insert_default()
    }

    #[inline]
    fn position(&self) -> usize {
        self.input.value.len() - self.reader.rest.len()
    }

    /// If the decoder is positioned in a part whose human-readable form was replaced with its binary form, returns the record of that
    /// replacement.
    #[inline]
    fn binary_part(&self) -> Option<&'de Substitution> {
        let (binary, position) = (self.input.binary, self.position());
        binary.get(binary.partition_point(|it| it.place.end <= position)).filter(|it| it.place.contains(&position))
    }

    /// Converts a position in the decoder's copy of the value to the offset in the value as it was sent. They differ where parts of the
    /// copy were replaced with binary forms of another length.
    fn offset_of(&self, position: usize) -> usize {
        let earlier = &self.input.binary[..self.input.binary.partition_point(|it| it.place.end <= position)];
        earlier.last().map_or(position, |it| position - it.place.end + it.original_end)
    }

    /// Converts `position` in the decoder's copy of the value to the offset in the value as it was sent. Returns `None` if `offers`, a
    /// sorted list of offsets, is given and lacks that offset.
    fn offered(&self, position: usize, offers: Option<&[usize]>) -> Option<usize> {
        Some(self.offset_of(position)).filter(|offset| offers.is_none_or(|offers| offers.binary_search(offset).is_ok()))
    }

    #[inline]
    fn integer<T: Integer>(&mut self) -> Result<T> {
        // The marker is matched before the length, so that only the arm that is taken checks a length.
        let (number, rest) = match self.reader.rest.split_first() {
            Some((&small @ ..=m::FIXINT_MAX, rest)) => (u64::from(small), rest),
            Some((&m::U16, &[a, b, ref rest @ ..])) => (u16::from_be_bytes([a, b]).into(), rest),
            Some((&m::U32, &[a, b, c, d, ref rest @ ..])) => (u32::from_be_bytes([a, b, c, d]).into(), rest),
            Some((&m::U64, &[a, b, c, d, e, f, g, h, ref rest @ ..])) if size_of::<T>() >= 8 => {
                (u64::from_be_bytes([a, b, c, d, e, f, g, h]), rest)
            }
            _ => return self.other_integer(),
        };
        let Ok(number) = T::try_from(number) else { return self.other_integer() };
        self.reader.rest = rest;
        Ok(number)
    }

    #[inline(never)]
    fn other_integer<T: Integer>(&mut self) -> Result<T> {
        let mut rest = self.reader.rest;
        let number = match rest {
            [m::U8..=m::I64 | m::NEGATIVE_FIXINT.., ..] => match Head::read(&mut rest)? {
                Head::Uint(number) => T::try_from(number).ok(),
                Head::Int(number) => T::try_from(number).ok(),
                _ => None,
            },
            _ => None,
        };
        let Some(number) = number else { return self.rare_integer() };
        self.reader.rest = rest;
        Ok(number)
    }

    #[cold]
    #[inline(never)]
    fn rare_integer<T: Integer>(&mut self) -> Result<T> {
        integer(self.plain_number()?)
    }

    /// Reads the content of a value with this marker, if it is next.
    #[inline]
    fn fixed<const WIDTH: usize>(&mut self, marker: u8) -> Option<[u8; WIDTH]> {
        let (value, rest) = self.reader.rest.split_at_checked(1 + WIDTH)?;
        let bytes = value.strip_prefix(&[marker])?.try_into().ok()?;
        self.reader.rest = rest;
        Some(bytes)
    }

    /// If the next value is an ordinary list, and not a packed array of numbers, consumes its header and returns its number of elements.
    #[inline]
    fn list_length(&mut self) -> Option<usize> {
        let (count, rest) = match *self.reader.rest {
            [short @ m::FIXLIST..m::FIXSTR, ref rest @ ..] => (usize::from(short - m::FIXLIST), rest),
            [m::LIST16, a, b, ref rest @ ..] => (u16::from_be_bytes([a, b]).into(), rest),
            [m::LIST32, a, b, c, d, ref rest @ ..] => (u32::from_be_bytes([a, b, c, d]) as usize, rest),
            _ => return None,
        };
        self.reader.rest = rest;
        Some(count)
    }

    #[inline]
    fn bool(&mut self) -> Result<bool> {
        if let [byte @ (m::FALSE | m::TRUE), rest @ ..] = self.reader.rest {
            self.reader.rest = rest;
            return Ok(*byte == m::TRUE);
        }
        Err(self.reader.head()?.unexpected("a bool"))
    }

    #[inline]
    fn string(&mut self) -> Result<&'de str> {
        let Some((bytes, rest)) = self.short_string() else { return self.other_string() };
        self.reader.rest = rest;
        text(bytes)
    }

    /// If the next value is a string of up to 255 bytes, returns its content and the input after it.
    #[inline]
    fn short_string(&self) -> Option<(&'de [u8], &'de [u8])> {
        match *self.reader.rest {
            [head @ m::FIXSTR..=m::FIXSTR_LAST, ref rest @ ..] => rest.split_at_checked(usize::from(head - m::FIXSTR)),
            [m::STR8, length, ref rest @ ..] => rest.split_at_checked(length.into()),
            _ => None,
        }
    }

    #[inline(never)]
    fn other_string(&mut self) -> Result<&'de str> {
        match Head::read(&mut self.reader.rest)? {
            Head::Str(bytes) => text(bytes),
            other => Err(other.unexpected("a string")),
        }
    }

    /// Runs `visit` one level deeper.
    #[cfg_attr(not(debug_assertions), inline(always))]
    fn within<T>(&mut self, visit: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth == usize::from(DEPTH_MAX) {
            return Err(Cause::TooDeep.into());
        }
        self.depth += 1;
        let result = visit(self);
        self.depth -= 1;
        result
    }

    /// Visits `count` values as a list. `IS_OPEN` is true if the peer chooses the number of elements, as for a `Vec` and unlike for a
    /// tuple. Only such elements count towards the limit on decoded memory.
    #[inline]
    fn list<V: Visitor<'de>, const IS_OPEN: bool>(&mut self, count: usize, visitor: V) -> Result<V::Value> {
        self.within(|decoder| {
            let mut elements = Elements::<IS_OPEN> { decoder, count, left: count };
            let value = visitor.visit_seq(&mut elements)?;
            all_read(elements.left).map(|()| value)
        })
    }

    /// Gives the visitor the entries of an encoded map, or the field names and values of an encoded struct, through `visit_map`.
    fn map<V: Visitor<'de>>(&mut self, head: Head<'de>, is_open: bool, visitor: V) -> Result<V::Value> {
        self.within(|decoder| {
            let mut entries = Entries::new(decoder, head, is_open)?;
            let value = visitor.visit_map(&mut entries)?;
            all_read(entries.left).map(|()| value)
        })
    }

    /// Visits an encoded map or struct for a type that has asked for one. It rejects the special structs with which `serde_json` serializes
    /// a `Number` or a `RawValue`.
    fn typed_map<V: Visitor<'de>>(&mut self, head: Head<'de>, is_open: bool, visitor: V) -> Result<V::Value> {
        if [PRECISE_NUMBER, RAW_JSON].iter().any(|field| self.reader.is_record_of(head, field)) {
            return Err(Error::custom("expected a map or a structure, found a `Number` or a `RawValue` of serde_json"));
        }
        self.map(head, is_open, visitor)
    }

    #[inline(never)]
    fn other_variant<V: Visitor<'de>>(&mut self, variants: &'static [&'static str], visitor: V) -> Result<V::Value> {
        if self.is_at_scalar_key() {
            return visitor.visit_enum(BorrowedStrDeserializer::new(self.key_as_variant(variants)?));
        }
        match self.reader.head()? {
            Head::Str(name) => visitor.visit_enum(BorrowedStrDeserializer::new(text(name)?)),
            head @ (Head::Map(_) | Head::Record(_)) => {
                self.within(|decoder| visitor.visit_enum(Entries::new(decoder, head, false)?.into_variant()?))
            }
            other => Err(other.unexpected("an enum")),
        }
    }

    /// Reads a struct from a map, a list or an encoded struct with any fields. This is the slow path of `deserialize_struct`.
    ///
    /// The fast path handles an encoded struct that has exactly the expected fields, and whose index in the table of field names fits one
    /// byte.
    #[inline(never)]
    fn other_struct<V: Visitor<'de>>(&mut self, fields: &'static [&'static str], visitor: V) -> Result<V::Value> {
        match self.reader.head()? {
            Head::Record(number) if self.reader.shapes.has_names(number, fields) => self.record(fields, visitor),
            Head::List(count) => {
                self.budget.charge_elements(count).and_then(|()| self.list::<V, false>(count, visitor))
            }
            Head::Packed(list) => self.packed_struct(list, visitor),
            Head::Bytes(bytes) => self.packed(Packed::of_bytes(bytes), Counting::AsByteString, visitor),
            head => self.typed_map(head, false, visitor),
        }
    }

    /// Visits a record that has exactly these fields.
    #[cfg_attr(not(debug_assertions), inline(always))]
    fn record<V: Visitor<'de>>(&mut self, fields: &'static [&'static str], visitor: V) -> Result<V::Value> {
        let identity = || (fields.as_ptr().addr(), type_name::<V>());
        if self.hints.by_position.iter().any(|known| *known == identity()) {
            return self.list::<V, false>(fields.len(), visitor);
        }
        self.within(|decoder| {
            let mut known = KnownFields { decoder, names: fields, name: "", left: fields.len() };
            let result = visitor.visit_map(&mut known);
            match result {
                Ok(_) => all_read(known.left)?,
                Err(_) if known.names.len() == fields.len() => known.decoder.seen().refuses_map = Some(identity()),
                Err(_) => {}
            }
            result
        })
    }
}

/// Returns true for the visitor that serde derives for a struct without type parameters. The compiler turns this into a constant.
///
/// Such a visitor accepts a list of values in the order of its fields, which saves matching the names. If the struct has an alias, serde
/// lists the alias as another field, so a record with all those names is too long and fails. A handwritten visitor gets the names, because
/// it may expect another order in a list, as for GeoJSON's longitude and latitude. If serde renames its visitor, decoding is only slower.
#[inline]
fn is_derived<V>() -> bool {
    type_name::<V>().ends_with("::__Visitor<'_>")
}

/// Fails if a visitor has left elements or entries unread, which would be lost without an error.
#[inline]
fn all_read(left: usize) -> Result<()> {
    if left == 0 { Ok(()) } else { Err(Cause::Unread(left).into()) }
}

#[cold]
fn no_tuple(count: usize, length: usize) -> DecodeError {
    Error::custom(format_args!("{count} elements for an array of {length}"))
}

#[inline]
fn text(bytes: &[u8]) -> Result<&str> {
    str::from_utf8(bytes).map_err(|_| Cause::NotUtf8.into())
}

macro_rules! integers {
    ($($method:ident $type:ty,)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            self.integer::<$type>()?.visit(self.hints, visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Decoder<'de> {
    type Error = DecodeError;

    fn is_human_readable(&self) -> bool {
        self.has_asked.set(true);
        self.binary_part().inspect(|part| part.is_asked.set(true)).is_none()
    }

    integers! {
        deserialize_i8 i8,
        deserialize_i16 i16,
        deserialize_i32 i32,
        deserialize_i64 i64,
        deserialize_i128 i128,
        deserialize_u8 u8,
        deserialize_u16 u16,
        deserialize_u32 u32,
        deserialize_u64 u64,
        deserialize_u128 u128,
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let position = self.position();
        let is_binary = self.binary_part().inspect(|part| part.is_untyped.set(true)).is_some();
        if self.is_at_key() && !is_binary {
            match self.untyped_key()? {
                Key::Text(text) => return visitor.visit_string(text),
                Key::U32(number) => return visitor.visit_u32(number),
                Key::Signed(number) => return visitor.visit_i64(number),
                Key::Unfit => return visitor.visit_char(UNFIT),
                Key::Unread => {}
            }
        }
        if let [m::SOME, ..] = self.reader.rest {
            return self.marked(true, visitor);
        }
        match self.reader.head()? {
            Head::Nil | Head::UnitStruct => visitor.visit_unit(),
            Head::Bool(value) => visitor.visit_bool(value),
            Head::F32(number) if is_binary => visitor.visit_f32(number),
            number @ (Head::Uint(_)
            | Head::Int(_)
            | Head::WideUint(_)
            | Head::WideInt(_)
            | Head::F32(_)
            | Head::F64(_)) => visit_untyped(number, visitor),
            Head::Str(bytes) => visitor.visit_borrowed_str(text(bytes)?),
            Head::Bytes(bytes) if is_binary => visitor.visit_borrowed_bytes(bytes),
            Head::Bytes(bytes) => {
                let Some(offset) = self.offered(position, self.hints.offers.bytes.as_deref()) else {
                    return self.packed(Packed::of_bytes(bytes), Counting::AsByteString, visitor);
                };
                self.seen().note_bytes(offset, bytes);
                if self.hints.unfit.binary_search(&offset).is_ok() {
                    visitor.visit_char(UNFIT)
                } else if self.hints.empties_blobs && is_blob(bytes) {
                    self.list::<V, true>(0, visitor)
                } else if self.hints.spoils_utf8 && str::from_utf8(bytes).is_ok() {
                    visitor.visit_byte_buf(vec![0xff; bytes.len().max(1)])
                } else {
                    visitor.visit_borrowed_bytes(bytes)
                }
            }
            Head::List(count) => self.list::<V, true>(count, visitor),
            Head::Packed(list) => self.packed(list, Counting::AsList, visitor),
            head if self.reader.is_record_of(head, PRECISE_NUMBER) => self.precise_number(visitor),
            head @ (Head::Map(_) | Head::Record(_)) => self.map(head, true, visitor),
        }
    }

    #[inline]
    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_bool(self.bool()?)
    }

    #[inline]
    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.fixed(m::F32) {
            Some(bytes) => visitor.visit_f32(f32::from_be_bytes(bytes)),
            None => visit_f32(self.plain_number()?, visitor),
        }
    }

    #[inline]
    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.fixed(m::F64) {
            Some(bytes) => visitor.visit_f64(f64::from_be_bytes(bytes)),
            None => visitor.visit_f64(float(self.plain_number()?)?),
        }
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    #[inline]
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.is_at_key() {
            return visitor.visit_string(self.key_as_string()?);
        }
        visitor.visit_borrowed_str(self.string()?)
    }

    #[inline]
    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.reader.short_text(&mut Blocks::default()) {
            Some(text) => visitor.visit_str(text),
            None => self.deserialize_str(visitor),
        }
    }

    #[inline]
    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if let [m::BYTES8, length, rest @ ..] = self.reader.rest
            && let Some((bytes, rest)) = rest.split_at_checked(usize::from(*length))
        {
            self.reader.rest = rest;
            return visitor.visit_borrowed_bytes(bytes);
        }
        if self.is_at_scalar_key() {
            return visitor.visit_bytes(self.key_as_text()?.as_bytes());
        }
        match self.reader.head()? {
            Head::Bytes(bytes) | Head::Str(bytes) => visitor.visit_borrowed_bytes(bytes),
            Head::List(count) => self.list::<V, true>(count, visitor),
            Head::Packed(list) => self.packed(list, Counting::AsList, visitor),
            other => Err(other.unexpected("a byte string")),
        }
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_bytes(visitor)
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.reader.rest {
            [m::NIL, rest @ ..] => {
                self.reader.rest = rest;
                visitor.visit_none()
            }
            [m::SOME, ..] => self.marked(false, visitor),
            _ => visitor.visit_some(self),
        }
    }

    /// Accepts nil, and the empty map that stands for a call without arguments. At the top level it also accepts any struct or list, so
    /// that a caller can ignore a reply.
    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match Head::read(&mut { self.reader.rest })? {
            Head::Nil | Head::UnitStruct | Head::Map(0) => self.reader.skip(1)?,
            Head::List(_) | Head::Packed(_) | Head::Map(_) | Head::Record(_) if self.depth == 0 => {
                self.reader.skip(1)?
            }
            other if self.depth > 0 => return Err(other.unexpected("nil")),
            other => return Err(other.unexpected("a structure")),
        }
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value> {
        self.deserialize_unit(visitor)
    }

    #[inline]
    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value> {
        // `serde_json::value::RawValue` serializes as a struct, but deserializes by calling this method with a special name, and then
        // expects that struct as a map.
        if name == RAW_JSON {
            let head = self.reader.head()?;
            return self.map(head, true, visitor);
        }
        visitor.visit_newtype_struct(self)
    }

    #[inline]
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.list_length() {
            Some(count) => self.list::<V, true>(count, visitor),
            None => self.other_list(None, visitor),
        }
    }

    #[inline]
    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value> {
        match self.list_length() {
            Some(count) if count > length => Err(no_tuple(count, length)),
            Some(count) => self.list::<V, false>(count, visitor),
            None => self.other_list(Some(length), visitor),
        }
    }

    #[inline]
    fn deserialize_tuple_struct<V: Visitor<'de>>(self, _: &'static str, length: usize, visitor: V) -> Result<V::Value> {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let head = self.reader.head()?;
        self.typed_map(head, true, visitor)
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        if let [m::RECORD8, number, rest @ ..] = self.reader.rest
            && self.reader.shapes.has_names(usize::from(*number), fields)
            && !self.hints.names_fields
        {
            self.reader.rest = rest;
            return if is_derived::<V>() {
                self.list::<V, false>(fields.len(), visitor)
            } else {
                self.record(fields, visitor)
            };
        }
        self.other_struct(fields, visitor)
    }

    /// Reads a variant's name, or a record or a map of that name and its content.
    #[inline]
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        match self.reader.rest {
            [m::FIXSTR..=m::FIXSTR_LAST, ..] => visitor.visit_enum(BorrowedStrDeserializer::new(self.string()?)),
            [m::RECORD8, number, rest @ ..] => match self.reader.shapes.variant(usize::from(*number), variants) {
                Some(name) => {
                    self.reader.rest = rest;
                    self.within(|decoder| visitor.visit_enum(KnownVariant { decoder, name }))
                }
                None => self.other_variant(variants, visitor),
            },
            _ => self.other_variant(variants, visitor),
        }
    }

    /// Reads a key as any value, because a flattened map may have keys of any type. Reads an enum's tag only as a string, because serde
    /// would take a number for the position of a variant.
    ///
    /// A short list is passed on too, so that the visitor's own error shows that it has expected a tag.
    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let is_list = matches!(self.reader.rest, [m::FIXLIST..m::FIXSTR, ..]);
        if self.is_at_key() || is_list { self.deserialize_any(visitor) } else { self.deserialize_str(visitor) }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.reader.skip(1)?;
        visitor.visit_unit()
    }
}
