//! Converts numbers whose type differs between the sender and the receiver.
//!
//! The result is what writing the number as JSON and parsing it would give: `0.1_f32` becomes `0.1_f64`, and an integer that does not fit
//! is an error.
//!
//! With its feature `arbitrary_precision`, `serde_json` writes a `Number` as a private struct with the digits as its only field. Any
//! dependency can turn that feature on, so the receiver's build may not know the struct.
use std::{any::type_name, cell::Cell, fmt::Display};

use serde::{
    Deserializer,
    de::{DeserializeSeed, Error, MapAccess, Visitor},
    forward_to_deserialize_any,
};

use super::{Decoder, Result, name::Name, passes::Hints};
use crate::{DecodeError, reader::Head, reader::PRECISE_NUMBER};

/// One of the ten integer types.
pub(super) trait Integer: TryFrom<u64> + TryFrom<i64> + TryFrom<u128> + TryFrom<i128> {
    /// Calls the visitor's method for this integer type, such as `visit_i32`. If `hints` prefers unsigned numbers, a non-negative `i8` to
    /// `i64` goes to `visit_u64` instead, as in `serde_json`.
    fn visit<'de, V: Visitor<'de>>(self, hints: &Hints, visitor: V) -> Result<V::Value>;
}

macro_rules! integers {
    ($($type:ident $visit:ident $is_signed:literal,)*) => {$(
        impl Integer for $type {
            #[inline]
            fn visit<'de, V: Visitor<'de>>(self, hints: &Hints, visitor: V) -> Result<V::Value> {
                if $is_signed && hints.prefers_unsigned && self >= Self::default() {
                    return visitor.visit_u64(self as u64);
                }
                visitor.$visit(self)
            }
        }
    )*};
}

integers! {
    i8 visit_i8 true,
    i16 visit_i16 true,
    i32 visit_i32 true,
    i64 visit_i64 true,
    i128 visit_i128 false,
    u8 visit_u8 false,
    u16 visit_u16 false,
    u32 visit_u32 false,
    u64 visit_u64 false,
    u128 visit_u128 false,
}

#[inline]
pub(super) fn integer<T: Integer>(head: Head<'_>) -> Result<T> {
    match head {
        Head::Uint(number) => narrowed(number),
        Head::Int(number) => narrowed(number),
        Head::WideUint(bytes) => narrowed(u128::from_be_bytes(*bytes)),
        Head::WideInt(bytes) => narrowed(i128::from_be_bytes(*bytes)),
        Head::F32(_) | Head::F64(_) => Err(head.unexpected("an integer")),
        other => Err(other.unexpected("a number")),
    }
}

#[inline]
fn narrowed<T: TryFrom<N> + TryFrom<i64>, N: Copy + Default + PartialOrd + Display>(number: N) -> Result<T> {
    <T as TryFrom<N>>::try_from(number).map_err(|_| {
        if number < N::default() && <T as TryFrom<i64>>::try_from(-1).is_err() {
            Error::custom(format_args!("a negative integer ({number}) for an unsigned one"))
        } else {
            Error::custom(format_args!("{number} does not fit {}", type_name::<T>()))
        }
    })
}

pub(super) fn float(head: Head<'_>) -> Result<f64> {
    Ok(match head {
        Head::F64(number) => number,
        Head::F32(number) => widened(number),
        Head::Uint(number) => number as f64,
        Head::Int(number) => number as f64,
        Head::WideUint(bytes) => u128::from_be_bytes(*bytes) as f64,
        Head::WideInt(bytes) => i128::from_be_bytes(*bytes) as f64,
        other => return Err(other.unexpected("a number")),
    })
}

/// Gives a number to a visitor that has asked for an `f32`.
#[inline(never)]
pub(super) fn visit_f32<'de, V: Visitor<'de>>(head: Head<'_>, visitor: V) -> Result<V::Value> {
    if let Head::F32(number) = head { visitor.visit_f32(number) } else { visitor.visit_f64(float(head)?) }
}

/// Gives a number to a visitor that has not asked for a type.
#[inline]
pub(super) fn visit_untyped<'de, V: Visitor<'de>>(head: Head<'_>, visitor: V) -> Result<V::Value> {
    match head {
        Head::Uint(number) => visitor.visit_u64(number),
        Head::Int(number) => visitor.visit_i64(number),
        Head::WideUint(bytes) => visitor.visit_u128(u128::from_be_bytes(*bytes)),
        Head::WideInt(bytes) => visitor.visit_i128(i128::from_be_bytes(*bytes)),
        Head::F32(number) if !number.is_finite() => visitor.visit_f32(number),
        other => visitor.visit_f64(float(other)?),
    }
}

/// Returns the `f64` with the same decimal digits: 0.1, and not 0.10000000149. It converts back to the same `f32`.
fn widened(number: f32) -> f64 {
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
    /// Reads the next scalar, or the header of a container, for a type that wants a primitive number.
    ///
    /// A `serde_json` number of arbitrary precision, which is sent as a struct with its digits, is parsed into a primitive number.
    #[inline(never)]
    pub(super) fn plain_number(&mut self) -> Result<Head<'de>> {
        let head = Head::read(&mut self.reader.rest)?;
        if self.reader.is_record_of(head, PRECISE_NUMBER) { Ok(parsed(self.string()?)?.0) } else { Ok(head) }
    }

    /// Visits a `serde_json` number of arbitrary precision, which is sent as a struct whose only field has the digits.
    ///
    /// The struct's header is already read. If no primitive number has the same digits, the visitor gets that struct. If the visitor does
    /// not recognize the struct as a number, the message is decoded again with the number rounded to an `f64`.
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

/// Presents a number as the one-entry map by which `serde_json`, with its feature `arbitrary_precision`, passes a number's digits.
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

/// The digits in the one-entry map by which `serde_json` passes a number of arbitrary precision.
///
/// A visitor that recognizes the map as a number calls `deserialize_str` here, which sets `is_known`. A visitor that takes the map for an
/// ordinary JSON object calls `deserialize_any`.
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
