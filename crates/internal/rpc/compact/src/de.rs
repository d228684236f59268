//! Decodes a message.
//!
//! Where the receiver's type differs from the sender's, the result is what `serde_json` would give, or an error. So nil is no zero and
//! no empty string, as it is in Consul's dialect.
mod access; // the parts of lists, maps, records and enums
mod budget; // the limit on the memory of a decoded value
mod key; // a key that is no string
mod name; // a key that is a string
mod number; // numbers whose type differs between the sender and the receiver
mod passes; // decodes again where a type wants something else than it was offered

use std::{any::type_name, cell::Cell};

use proconsul_msgpack::DEPTH_MAX;
use serde::{
    Deserializer,
    de::{Error, Visitor, value::BorrowedStrDeserializer},
};

pub(crate) use self::passes::{Check, Decoded, read, read_plain};
use self::{
    access::{ByteList, Elements, Entries, KnownFields},
    key::Key,
    number::widened,
    passes::{Hints, Input, KeyForm, Seen},
};
pub use self::{
    budget::{Budget, ELEMENT_BYTES},
    passes::Offers,
};
use crate::{
    DecodeError,
    appendix::Substitution,
    error::{Cause, UNFIT},
    marker as m,
    reader::{Head, PRECISE_NUMBER, RAW_JSON, Reader},
    table::Table,
};

type Result<T> = std::result::Result<T, DecodeError>;

struct Decoder<'de> {
    input: Input<'de>,
    reader: Reader<'de>,
    budget: Budget,
    depth: u16,
    /// The length of `reader.rest` at the last key of a map.
    key_at: usize,
    /// The same at the first entry of that key's map.
    map_at: usize,
    /// The rest of the value from the last key on, if its entry is to be read twice.
    repeat_from: Option<&'de [u8]>,
    hints: &'de Hints,
    /// [`Hints::key_form`], except within an entry that is being repeated.
    key_form: KeyForm,
    /// `None` while there is nothing to note, as for most messages.
    seen: Option<Box<Seen>>,
    has_asked: Cell<bool>,
}

/// One of the ten integer types.
trait Integer: TryFrom<u64> + TryFrom<i64> + TryFrom<u128> + TryFrom<i128> {}

impl<T: TryFrom<u64> + TryFrom<i64> + TryFrom<u128> + TryFrom<i128>> Integer for T {}

impl<'de> Decoder<'de> {
    /// Returns a decoder that has not read the table yet.
    #[inline]
    fn new(input: Input<'de>, hints: &'de Hints) -> Self {
        Self {
            input,
            reader: Reader { rest: input.value, shapes: Table::default() },
            budget: input.budget,
            depth: 0,
            key_at: usize::MAX,
            map_at: 0,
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

    /// Returns the binary representation that the next value is, or is a part of.
    #[inline]
    fn binary_part(&self) -> Option<&'de Substitution> {
        let (binary, position) = (self.input.binary, self.position());
        binary.get(binary.partition_point(|it| it.place.end <= position)).filter(|it| it.place.contains(&position))
    }

    /// Returns the offset in the message of the readable value at `position`, if it is among these offers.
    fn offered(&self, position: usize, offers: Option<&[usize]>) -> Option<usize> {
        let earlier = &self.input.binary[..self.input.binary.partition_point(|it| it.place.end <= position)];
        let offset = earlier.last().map_or(position, |it| position - it.place.end + it.original_end);
        offers.is_none_or(|offers| offers.binary_search(&offset).is_ok()).then_some(offset)
    }

    #[inline]
    fn integer<T: Integer>(&mut self) -> Result<T> {
        let (number, rest) = match *self.reader.rest {
            [small @ ..=m::FIXINT_MAX, ref rest @ ..] => (u64::from(small), rest),
            [m::U16, a, b, ref rest @ ..] => (u16::from_be_bytes([a, b]).into(), rest),
            [m::U32, a, b, c, d, ref rest @ ..] => (u32::from_be_bytes([a, b, c, d]).into(), rest),
            _ => return self.other_integer(),
        };
        let Ok(number) = T::try_from(number) else { return self.other_integer() };
        self.reader.rest = rest;
        Ok(number)
    }

    #[inline(never)]
    fn other_integer<T: Integer>(&mut self) -> Result<T> {
        let head = Head::read(&mut self.reader.rest)?;
        match if let Head::Record(_) = head { self.plain_number(head)? } else { head } {
            Head::Uint(number) => narrowed(number),
            Head::Int(number) => narrowed(number),
            Head::WideUint(bytes) => narrowed(u128::from_be_bytes(*bytes)),
            Head::WideInt(bytes) => narrowed(i128::from_be_bytes(*bytes)),
            float @ (Head::F32(_) | Head::F64(_)) => Err(float.unexpected("an integer")),
            other => Err(other.unexpected("a number")),
        }
    }

    fn float(&mut self, head: Head<'de>) -> Result<f64> {
        Ok(match self.plain_number(head)? {
            Head::F64(number) => number,
            Head::F32(number) => widened(number),
            Head::Uint(number) => number as f64,
            Head::Int(number) => number as f64,
            Head::WideUint(bytes) => u128::from_be_bytes(*bytes) as f64,
            Head::WideInt(bytes) => i128::from_be_bytes(*bytes) as f64,
            other => return Err(other.unexpected("a number")),
        })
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
        if let [head @ m::FIXSTR..=m::FIXSTR_LAST, rest @ ..] = self.reader.rest
            && let Some((bytes, rest)) = rest.split_at_checked(usize::from(head - m::FIXSTR))
        {
            self.reader.rest = rest;
            return text(bytes);
        }
        self.other_string()
    }

    #[inline(never)]
    fn other_string(&mut self) -> Result<&'de str> {
        match Head::read(&mut self.reader.rest)? {
            Head::Str(bytes) => text(bytes),
            other => Err(other.unexpected("a string")),
        }
    }

    /// Runs `visit` one level deeper.
    #[inline]
    fn within<T>(&mut self, visit: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth == DEPTH_MAX {
            return Err(Cause::TooDeep.into());
        }
        self.depth += 1;
        let result = visit(self);
        self.depth -= 1;
        result
    }

    /// Visits `count` values as a list. `IS_OPEN`: the peer has chosen their number, so they count towards the budget.
    #[inline]
    fn list<V: Visitor<'de>, const IS_OPEN: bool>(&mut self, count: usize, visitor: V) -> Result<V::Value> {
        self.within(|decoder| {
            let mut elements = Elements::<IS_OPEN> { decoder, left: count };
            let value = visitor.visit_seq(&mut elements)?;
            all_read(elements.left).map(|()| value)
        })
    }

    /// Visits a map or a record as a map.
    fn map<V: Visitor<'de>>(&mut self, head: Head<'de>, is_open: bool, visitor: V) -> Result<V::Value> {
        self.within(|decoder| {
            let mut entries = Entries::new(decoder, head, is_open)?;
            let value = visitor.visit_map(&mut entries)?;
            all_read(entries.left).map(|()| value)
        })
    }

    fn byte_list<V: Visitor<'de>>(&mut self, bytes: &[u8], visitor: V) -> Result<V::Value> {
        let mut list = ByteList { bytes, budget: &mut self.budget };
        let value = visitor.visit_seq(&mut list)?;
        all_read(list.bytes.len()).map(|()| value)
    }

    /// Visits a map or a record for a type that has asked for a map or a struct.
    fn typed_map<V: Visitor<'de>>(&mut self, head: Head<'de>, is_open: bool, visitor: V) -> Result<V::Value> {
        if [PRECISE_NUMBER, RAW_JSON].iter().any(|field| self.reader.is_record_of(head, field)) {
            return Err(Error::custom("expected a map or a structure, found a `Number` or a `RawValue` of serde_json"));
        }
        self.map(head, is_open, visitor)
    }

    /// Visits a record that has exactly these fields.
    #[inline]
    fn record<V: Visitor<'de>>(&mut self, fields: &'static [&'static str], visitor: V) -> Result<V::Value> {
        let identity = || (fields.as_ptr().addr(), type_name::<V>());
        if self.hints.by_position.iter().any(|known| *known == identity()) {
            return self.list::<V, false>(fields.len(), visitor);
        }
        self.within(|decoder| {
            let mut known = KnownFields { decoder, names: fields, left: fields.len() };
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

/// Fails if a visitor has left elements or entries unread, which would be lost without an error.
#[inline]
fn all_read(left: usize) -> Result<()> {
    if left == 0 { Ok(()) } else { Err(Cause::Unread(left).into()) }
}

#[inline]
fn text(bytes: &[u8]) -> Result<&str> {
    str::from_utf8(bytes).map_err(|_| Cause::NotUtf8.into())
}

#[inline]
fn narrowed<T: TryFrom<N>, N: Copy + Default + PartialOrd + std::fmt::Display>(number: N) -> Result<T> {
    T::try_from(number).map_err(|_| match type_name::<T>() {
        name if name.starts_with('u') && number < N::default() => {
            Error::custom(format_args!("a negative integer ({number}) for an unsigned one"))
        }
        name => Error::custom(format_args!("{number} does not fit {name}")),
    })
}

macro_rules! integers {
    ($($method:ident $visit:ident,)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            visitor.$visit(self.integer()?)
        }
    )*};
}

macro_rules! signed_integers {
    ($($method:ident $visit:ident $type:ty,)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            let number: $type = self.integer()?;
            match u64::try_from(number) {
                Ok(number) if self.hints.prefers_unsigned => visitor.visit_u64(number),
                _ => visitor.$visit(number),
            }
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Decoder<'de> {
    type Error = DecodeError;

    fn is_human_readable(&self) -> bool {
        self.has_asked.set(true);
        self.binary_part().inspect(|part| part.is_asked.set(true)).is_none()
    }

    signed_integers! {
        deserialize_i8 visit_i8 i8,
        deserialize_i16 visit_i16 i16,
        deserialize_i32 visit_i32 i32,
        deserialize_i64 visit_i64 i64,
    }

    integers! {
        deserialize_i128 visit_i128,
        deserialize_u8 visit_u8,
        deserialize_u16 visit_u16,
        deserialize_u32 visit_u32,
        deserialize_u64 visit_u64,
        deserialize_u128 visit_u128,
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let position = self.position();
        let is_binary = self.binary_part().inspect(|part| part.is_untyped.set(true)).is_some();
        if self.is_at_key() && !is_binary {
            match self.untyped_key()? {
                Key::Text(text) => return visitor.visit_string(text),
                Key::U32(number) => return visitor.visit_u32(number),
                Key::Unfit => return visitor.visit_char(UNFIT),
                Key::Unread => {}
            }
        }
        match self.reader.head()? {
            Head::Nil | Head::UnitStruct => visitor.visit_unit(),
            Head::Bool(value) => visitor.visit_bool(value),
            Head::Uint(number) => visitor.visit_u64(number),
            Head::Int(number) => visitor.visit_i64(number),
            Head::WideUint(bytes) => visitor.visit_u128(u128::from_be_bytes(*bytes)),
            Head::WideInt(bytes) => visitor.visit_i128(i128::from_be_bytes(*bytes)),
            Head::F32(number) if is_binary || !number.is_finite() => visitor.visit_f32(number),
            Head::F32(number) => visitor.visit_f64(widened(number)),
            Head::F64(number) => visitor.visit_f64(number),
            Head::Str(bytes) => visitor.visit_borrowed_str(text(bytes)?),
            Head::Bytes(bytes) if is_binary => visitor.visit_borrowed_bytes(bytes),
            Head::Bytes(bytes) => {
                let Some(offset) = self.offered(position, self.hints.offers.bytes.as_deref()) else {
                    return self.byte_list(bytes, visitor);
                };
                self.seen().note_bytes(offset, bytes);
                if self.hints.unfit.binary_search(&offset).is_ok() {
                    visitor.visit_char(UNFIT)
                } else if self.hints.spoils_utf8 && str::from_utf8(bytes).is_ok() {
                    visitor.visit_byte_buf(vec![0xff; bytes.len().max(1)])
                } else {
                    visitor.visit_borrowed_bytes(bytes)
                }
            }
            Head::List(count) => self.list::<V, true>(count, visitor),
            head if self.reader.is_record_of(head, PRECISE_NUMBER) => self.precise_number(visitor),
            head @ (Head::Map(_) | Head::Record(_)) => self.map(head, true, visitor),
        }
    }

    #[inline]
    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_bool(self.bool()?)
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.reader.head()? {
            Head::F32(number) => visitor.visit_f32(number),
            other => visitor.visit_f64(self.float(other)?),
        }
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let head = self.reader.head()?;
        visitor.visit_f64(self.float(head)?)
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    #[inline]
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.is_at_key() {
            return visitor.visit_string(self.key_as_text()?);
        }
        visitor.visit_borrowed_str(self.string()?)
    }

    #[inline]
    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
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
            other => Err(other.unexpected("a byte string")),
        }
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_bytes(visitor)
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if let [m::NIL, rest @ ..] = self.reader.rest {
            self.reader.rest = rest;
            return visitor.visit_none();
        }
        visitor.visit_some(self)
    }

    /// Also takes the empty map, which stands for no argument. A whole message may be any structure, so that a caller can ignore a reply.
    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match Head::read(&mut { self.reader.rest })? {
            Head::Nil | Head::UnitStruct | Head::Map(0) => self.reader.skip(1)?,
            Head::List(_) | Head::Map(_) | Head::Record(_) if self.depth == 0 => self.reader.skip(1)?,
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
        // `serde_json::value::RawValue` writes itself as a struct, and asks for it under the name of a newtype.
        if name == RAW_JSON {
            let head = self.reader.head()?;
            return self.map(head, true, visitor);
        }
        visitor.visit_newtype_struct(self)
    }

    #[inline]
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let head = if let [short @ m::FIXLIST..m::FIXSTR, rest @ ..] = self.reader.rest {
            self.reader.rest = rest;
            Head::List(usize::from(short - m::FIXLIST))
        } else {
            self.reader.head()?
        };
        let count = match head {
            Head::List(count) => count,
            Head::Bytes(bytes) => return self.byte_list(bytes, visitor),
            other => return Err(other.unexpected("a list")),
        };
        self.list::<V, true>(count, visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value> {
        match self.reader.head()? {
            Head::List(count) if count <= length => self.list::<V, false>(count, visitor),
            Head::List(count) => Err(Error::custom(format_args!("{count} elements for an array of {length}"))),
            Head::Bytes(bytes) if bytes.len() == length => self.byte_list(bytes, visitor),
            other => Err(other.unexpected("a list")),
        }
    }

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
        let head = if let [m::RECORD8, number, rest @ ..] = self.reader.rest {
            self.reader.rest = rest;
            Head::Record(usize::from(*number))
        } else {
            self.reader.head()?
        };
        match head {
            Head::Record(number) if self.reader.shapes.has_names(number, fields) => self.record(fields, visitor),
            Head::List(count) => {
                self.budget.charge_elements(count).and_then(|()| self.list::<V, false>(count, visitor))
            }
            Head::Bytes(bytes) => self.byte_list(bytes, visitor),
            _ => self.typed_map(head, false, visitor),
        }
    }

    /// Reads a variant's name, or a record or a map of that name and its content.
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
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

    /// A flattened map may have any key. A tag is a string, because serde would take a number for the position of a variant.
    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.is_at_key() { self.deserialize_any(visitor) } else { self.deserialize_str(visitor) }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.reader.skip(1)?;
        visitor.visit_unit()
    }
}
