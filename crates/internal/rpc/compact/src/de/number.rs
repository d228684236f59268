//! Numbers whose type differs between the sender and the receiver. They arrive as they would through JSON's text.
//!
//! With its feature `arbitrary_precision`, `serde_json` writes a `Number` as a private struct with the digits as its only field. Any
//! dependency can turn that feature on, so the receiver's build may not know the struct.
use std::cell::Cell;

use serde::{
    Deserializer,
    de::{DeserializeSeed, Error, MapAccess, Visitor},
    forward_to_deserialize_any,
};

use super::{Decoder, Result, name::Name};
use crate::{DecodeError, reader::Head, reader::PRECISE_NUMBER};

/// Returns the `f64` with the same decimal digits: 0.1, and not 0.10000000149. It converts back to the same `f32`.
pub(super) fn widened(number: f32) -> f64 {
    number.to_string().parse().ok().filter(|wide| *wide as f32 == number).unwrap_or(number.into())
}

/// Returns the number that `serde_json` reads from these digits, and whether it writes the same digits for that number.
fn parsed(digits: &str) -> Result<(Head<'static>, bool)> {
    Ok(match (digits.parse::<u64>(), digits.parse::<i64>(), digits.parse::<f64>()) {
        (Ok(number), ..) => (Head::Uint(number), true),
        (_, Ok(number @ ..0), _) => (Head::Int(number), true),
        (.., Ok(number)) if number.is_finite() => {
            (Head::F64(number), !digits.contains('e') && format!("{number:?}") == digits)
        }
        _ => return Err(Error::custom("a number of serde_json is out of range")),
    })
}

impl<'de> Decoder<'de> {
    /// Reads the rest of a precise number for a type that wants a plain one. Any other head is returned as it is.
    pub(super) fn plain_number(&mut self, head: Head<'de>) -> Result<Head<'de>> {
        if self.reader.is_record_of(head, PRECISE_NUMBER) { Ok(parsed(self.string()?)?.0) } else { Ok(head) }
    }

    /// Visits the rest of a precise number. One that no plain number stands for is offered as the private struct first.
    #[cold]
    pub(super) fn precise_number<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value> {
        let digits = self.string()?;
        match parsed(digits) {
            Ok((Head::Uint(number), _)) => visitor.visit_u64(number),
            Ok((Head::Int(number), _)) => visitor.visit_i64(number),
            Ok((Head::F64(number), is_exact)) if is_exact || self.hints.rounds_numbers => visitor.visit_f64(number),
            Err(error) if self.hints.rounds_numbers => Err(error),
            _ => {
                let is_known = Cell::new(false);
                let result = visitor.visit_map(PreciseNumber(Some(Digits { digits, is_known: &is_known })));
                self.seen().has_unknown_number |= !is_known.get();
                result
            }
        }
    }
}

/// The private struct.
struct PreciseNumber<'a, 'de>(Option<Digits<'a, 'de>>);

impl<'de> MapAccess<'de> for PreciseNumber<'_, 'de> {
    type Error = DecodeError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>> {
        self.0.as_ref().map(|_| seed.deserialize(Name::readable(PRECISE_NUMBER))).transpose()
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value> {
        seed.deserialize(self.0.take().ok_or_else(|| DecodeError::custom("a number has only one field"))?)
    }
}

/// The field of the private struct. A type that knows the struct asks for a string, and a type that takes it for an object does not.
struct Digits<'a, 'de> {
    digits: &'de str,
    is_known: &'a Cell<bool>,
}

impl<'de> Deserializer<'de> for Digits<'_, 'de> {
    type Error = DecodeError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_borrowed_str(self.digits)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.is_known.set(true);
        self.deserialize_any(visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char string bytes byte_buf option unit unit_struct newtype_struct seq tuple
        tuple_struct map struct enum identifier ignored_any
    }
}
