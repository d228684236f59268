//! Decodes a message.
//!
//! The decoder says that it is human-readable, as the encoder does. Under `tag`, `untagged` and `flatten`, serde reads a value into a
//! buffer first, and that buffer always says so. An address that was written in its binary form could not be read from it.
//!
//! As in Consul's dialect, nil also stands for an empty string or container and, inside a container, for zero.
mod access; // the parts of lists, maps, records and enums
mod budget; // the limit on the memory of a decoded value
mod name; // a key that is a string

use std::any::type_name;

use proconsul_msgpack::DEPTH_MAX;
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{Error, Visitor, value::BorrowedStrDeserializer},
};

use self::access::{ByteList, Elements, Entries};
pub use self::budget::{Budget, ELEMENT_BYTES};
use crate::{
    DecodeError, byte_strings,
    error::Cause,
    marker as m, message,
    reader::{self, Head, Reader},
};

type Result<T> = std::result::Result<T, DecodeError>;

/// Decodes a message. Prefer [`decode_verified`] for a type that has `Serialize`.
///
/// # Errors
/// The message is malformed, is no `T`, or exceeds `budget`.
pub fn decode<'de, T: Deserialize<'de>>(message: &'de [u8], budget: Budget) -> Result<T> {
    decode_with(message, budget, None)
}

/// Decodes a message, and checks that no byte string has become a text.
///
/// # Errors
/// As [`decode`].
pub fn decode_verified<'de, T: Deserialize<'de> + Serialize>(message: &'de [u8], budget: Budget) -> Result<T> {
    decode_with(message, budget, Some(|value| byte_strings(value, true).all))
}

/// Decodes a message, and does so again if its byte strings may have gone astray in serde's buffer.
///
/// From that buffer a `String` takes any byte string that is UTF-8, so `Data(b"abc")` of an untagged enum would arrive as `Text("abc")`.
/// JSON avoids that by writing bytes as a list of numbers, which takes 32 times the memory in the buffer. So bytes are offered as bytes
/// first, and as lists only if that has failed, or if `count` does not find them in the result.
#[inline]
fn decode_with<'de, T: Deserialize<'de>>(
    message: &'de [u8],
    budget: Budget,
    count: Option<fn(&T) -> usize>,
) -> Result<T> {
    let mut decoder = Decoder::new(message, budget, false)?;
    let first = decoder.whole::<T>();
    let seen = decoder.seen;
    let is_settled = match (&first, count) {
        (Err(_), _) => !seen.is_untyped,
        (Ok(_), _) if !seen.is_untyped_text => true,
        (Ok(value), count) => count.is_some_and(|count| count(value) >= seen.count),
    };
    if is_settled {
        return first;
    }
    match (first, Decoder::new(message, budget, true)?.whole::<T>(), count) {
        (Ok(first), Ok(second), Some(count)) if count(&second) <= count(&first) => Ok(first),
        (_, Ok(second), _) => Ok(second),
        // The first result has lost a byte string, and there is no room to find out whether that is right.
        (Ok(_), Err(error), Some(_)) if error.is_too_large() => Err(error),
        (first, Err(_), _) => first,
    }
}

/// The byte strings that visitors have got.
#[derive(Clone, Copy, Default)]
struct SeenBytes {
    count: usize,
    /// A visitor that had not asked for bytes has got some.
    is_untyped: bool,
    /// Such bytes were UTF-8.
    is_untyped_text: bool,
}

struct Decoder<'de> {
    reader: Reader<'de>,
    budget: Budget,
    depth: u16,
    /// The length of `reader.rest` at the last key of a map.
    key_at: usize,
    /// A visitor that does not ask for bytes gets them as a list of numbers.
    lists_bytes: bool,
    seen: SeenBytes,
}

/// One of the ten integer types.
trait Integer: Default + TryFrom<u64> + TryFrom<i64> + TryFrom<u128> + TryFrom<i128> {}

impl<T: Default + TryFrom<u64> + TryFrom<i64> + TryFrom<u128> + TryFrom<i128>> Integer for T {}

impl<'de> Decoder<'de> {
    #[inline]
    fn new(message: &'de [u8], mut budget: Budget, lists_bytes: bool) -> Result<Self> {
        let (value, table) = message::open(message)?;
        let reader = Reader::new(value, table, &mut budget)?;
        Ok(Self { reader, budget, depth: 0, key_at: usize::MAX, lists_bytes, seen: SeenBytes::default() })
    }

    fn whole<T: Deserialize<'de>>(&mut self) -> Result<T> {
        let result = T::deserialize(&mut *self);
        // A type may have turned the budget's error into a text, or into a default value.
        if self.budget.is_exceeded() {
            return Err(Cause::TooLarge.into());
        }
        match self.reader.rest.len() {
            more @ 1.. if result.is_ok() => Err(Cause::Trailing(more).into()),
            _ => result,
        }
    }

    #[inline]
    fn integer<T: Integer>(&mut self) -> Result<T> {
        if let [small @ ..=m::FIXINT_MAX, rest @ ..] = self.reader.rest
            && let Ok(number) = T::try_from(u64::from(*small))
        {
            self.reader.rest = rest;
            return Ok(number);
        }
        self.other_integer()
    }

    #[inline(never)]
    fn other_integer<T: Integer>(&mut self) -> Result<T> {
        match Head::read(&mut self.reader.rest)? {
            Head::Uint(number) => narrowed(number),
            Head::Int(number) => narrowed(number),
            Head::WideUint(bytes) => narrowed(u128::from_be_bytes(*bytes)),
            Head::WideInt(bytes) => narrowed(i128::from_be_bytes(*bytes)),
            Head::Nil if self.depth > 0 => Ok(T::default()),
            float @ (Head::F32(_) | Head::F64(_)) => Err(float.unexpected("an integer")),
            other => Err(other.unexpected("a number")),
        }
    }

    fn float(&mut self, head: Head<'de>) -> Result<f64> {
        Ok(match head {
            Head::F64(number) => number,
            Head::F32(number) => number.into(),
            Head::Uint(number) => number as f64,
            Head::Int(number) => number as f64,
            Head::Nil if self.depth > 0 => 0.0,
            other => return Err(other.unexpected("a number")),
        })
    }

    #[inline]
    fn bool(&mut self) -> Result<bool> {
        if let [byte @ (m::FALSE | m::TRUE), rest @ ..] = self.reader.rest {
            self.reader.rest = rest;
            return Ok(*byte == m::TRUE);
        }
        match self.reader.head()? {
            Head::Uint(number @ (0 | 1)) => Ok(number == 1),
            Head::Nil if self.depth > 0 => Ok(false),
            other => Err(other.unexpected("a bool")),
        }
    }

    #[inline(never)]
    fn string(&mut self) -> Result<&'de str> {
        match Head::read(&mut self.reader.rest)? {
            Head::Str(bytes) | Head::Bytes(bytes) => text(bytes),
            Head::Nil => Ok(""),
            other => Err(other.unexpected("a string")),
        }
    }

    /// Reads a key that is no string for a type that wants one. JSON has only such keys.
    #[cold]
    fn key_as_text(&mut self) -> Result<String> {
        Ok(match self.reader.head()? {
            Head::Bool(key) => key.to_string(),
            Head::Uint(key) => key.to_string(),
            Head::Int(key) => key.to_string(),
            Head::WideUint(key) => u128::from_be_bytes(*key).to_string(),
            Head::WideInt(key) => i128::from_be_bytes(*key).to_string(),
            Head::Bytes(key) => text(key)?.to_owned(),
            other => return Err(other.unexpected("a string")),
        })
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
            if elements.left > 0 {
                elements.decoder.reader.skip(elements.left)?;
            }
            Ok(value)
        })
    }

    /// Visits a map or a record as a map.
    fn map<V: Visitor<'de>>(&mut self, head: Head<'de>, is_open: bool, visitor: V) -> Result<V::Value> {
        self.within(|decoder| {
            let mut entries = Entries::new(decoder, head, is_open)?;
            let value = visitor.visit_map(&mut entries)?;
            entries.skip_rest().map(|()| value)
        })
    }

    fn byte_list<V: Visitor<'de>>(&mut self, bytes: &[u8], visitor: V) -> Result<V::Value> {
        visitor.visit_seq(ByteList { bytes, budget: &mut self.budget })
    }

    /// Returns the number of a record's fields, if `V` can read them by position, which saves looking up each name.
    #[inline]
    fn positional<V>(&mut self, number: usize, fields: &'static [&'static str]) -> Option<usize> {
        let shape = self.reader.shapes.get_mut(number)?;
        let visitor = type_name::<V>();
        let identity = (fields.as_ptr().addr(), visitor.as_ptr().addr());
        if shape.compared_with != identity {
            shape.compared_with = identity;
            // serde's derive reads a list as it reads a map with the same fields. A handwritten visitor may know only maps.
            shape.is_positional = has_names(shape, fields) && is_derived(visitor);
        }
        shape.is_positional.then_some(shape.count)
    }
}

fn has_names(shape: &reader::Shape<'_>, fields: &[&str]) -> bool {
    let mut names = shape.names;
    shape.count == fields.len()
        && fields.iter().all(|field| reader::name(&mut names).is_ok_and(|name| name == field.as_bytes()))
}

/// Returns true for the name of a visitor that serde's derive has written. The first two tests are cheap, and cover structs without generics.
#[inline]
fn is_derived(visitor: &str) -> bool {
    visitor.ends_with("::__Visitor<'_>") || visitor.ends_with("::__Visitor") || visitor.contains("::__Visitor<")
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

impl<'de> Deserializer<'de> for &mut Decoder<'de> {
    type Error = DecodeError;

    integers! {
        deserialize_i8 visit_i8,
        deserialize_i16 visit_i16,
        deserialize_i32 visit_i32,
        deserialize_i64 visit_i64,
        deserialize_i128 visit_i128,
        deserialize_u8 visit_u8,
        deserialize_u16 visit_u16,
        deserialize_u32 visit_u32,
        deserialize_u64 visit_u64,
        deserialize_u128 visit_u128,
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.reader.head()? {
            Head::Nil | Head::UnitStruct => visitor.visit_unit(),
            Head::Bool(value) => visitor.visit_bool(value),
            Head::Uint(number) => visitor.visit_u64(number),
            Head::Int(number) => visitor.visit_i64(number),
            Head::WideUint(bytes) => visitor.visit_u128(u128::from_be_bytes(*bytes)),
            Head::WideInt(bytes) => visitor.visit_i128(i128::from_be_bytes(*bytes)),
            Head::F32(number) => visitor.visit_f32(number),
            Head::F64(number) => visitor.visit_f64(number),
            Head::Str(bytes) => visitor.visit_borrowed_str(text(bytes)?),
            Head::Bytes(bytes) if self.lists_bytes => self.byte_list(bytes, visitor),
            Head::Bytes(bytes) => {
                let is_untyped_text = self.seen.is_untyped_text || str::from_utf8(bytes).is_ok();
                self.seen = SeenBytes { count: self.seen.count + 1, is_untyped: true, is_untyped_text };
                visitor.visit_borrowed_bytes(bytes)
            }
            Head::List(count) => self.list::<V, true>(count, visitor),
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
        if self.key_at == self.reader.rest.len() {
            return visitor.visit_string(self.key_as_text()?);
        }
        visitor.visit_borrowed_str(self.string()?)
    }

    #[inline]
    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.reader.head()? {
            Head::Bytes(bytes) => {
                self.seen.count += 1;
                visitor.visit_borrowed_bytes(bytes)
            }
            Head::Str(bytes) => visitor.visit_borrowed_bytes(bytes),
            Head::Nil => visitor.visit_borrowed_bytes(&[]),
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

    /// Takes any structure, as Go's empty one does.
    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match Head::read(&mut { self.reader.rest })? {
            Head::Nil | Head::UnitStruct | Head::List(_) | Head::Map(_) | Head::Record(_) => self.reader.skip(1)?,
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
        if name == "$serde_json::private::RawValue" {
            return self.deserialize_map(visitor);
        }
        visitor.visit_newtype_struct(self)
    }

    #[inline]
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let count = match self.reader.head()? {
            Head::List(count) => count,
            Head::Nil => 0,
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
        self.map(head, true, visitor)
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
        let positional = match head {
            Head::Record(number) => self.positional::<V>(number, fields),
            Head::List(count) => self.budget.charge_elements(count).map(|()| Some(count))?,
            _ => None,
        };
        match positional {
            Some(count) => self.list::<V, false>(count, visitor),
            None => self.map(head, false, visitor),
        }
    }

    /// Reads a variant's name, or a record or a map of that name and its content.
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        match self.reader.head()? {
            Head::Str(name) => visitor.visit_enum(BorrowedStrDeserializer::new(text(name)?)),
            head @ (Head::Map(_) | Head::Record(_)) => {
                self.within(|decoder| visitor.visit_enum(Entries::new(decoder, head, false)?.into_variant()?))
            }
            other => Err(other.unexpected("an enum")),
        }
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_any(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.reader.skip(1)?;
        visitor.visit_unit()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derived_structs_and_variants_are_read_by_position() {
        #[derive(Serialize, Deserialize)]
        struct Plain {
            kind: Kind<u8>,
        }
        #[derive(Serialize, Deserialize)]
        enum Kind<T> {
            Generic { value: T },
        }
        let mut message = Vec::new();
        crate::encode_into(&mut message, &Plain { kind: Kind::Generic { value: 1 } }).unwrap();
        let mut decoder = Decoder::new(&message, Budget::of_reply(1000), false).unwrap();
        decoder.whole::<Plain>().unwrap();
        let by_position: Vec<_> =
            decoder.reader.shapes.iter().filter(|it| it.is_positional).map(|it| it.names).collect();
        assert_eq!(by_position, [&b"\xa5value"[..], b"\xa4kind"]);
    }
}
