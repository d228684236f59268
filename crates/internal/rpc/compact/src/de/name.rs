//! A key that is a string. As in JSON, a type that wants a number or a bool gets the string parsed.
use std::{
    cell::Cell,
    fmt::{Debug, Display},
    str::FromStr,
};

use serde::{
    Deserializer,
    de::{Visitor, value::BorrowedStrDeserializer},
    forward_to_deserialize_any,
};

use super::Result;
use crate::{DecodeError, appendix::Substitution};

pub(super) struct Name<'a, 'de> {
    pub(super) text: &'de str,
    /// Set if this map key lies within a value that is decoded from its binary representation, so `is_human_readable` must return false.
    pub(super) binary: Option<&'de Substitution>,
    /// The decoder's flag that is set when a type calls `is_human_readable`. `None` for the known name of a field or a variant, which is
    /// the same in human-readable and binary formats.
    pub(super) has_asked: Option<&'a Cell<bool>>,
}

impl<'de> Name<'_, 'de> {
    #[inline]
    pub(super) fn readable(text: &'de str) -> Self {
        Self { text, binary: None, has_asked: None }
    }

    /// Parses the key only if it has the canonical spelling. Otherwise `"1"`, `"01"` and `"+1"` would become one key.
    fn parsed<T: FromStr + Display + Debug>(&self) -> Option<T> {
        let key = self.text.parse::<T>().ok().filter(|_| !matches!(self.text, "NaN" | "inf" | "-inf"))?;
        (key.to_string() == self.text || format!("{key:?}") == self.text).then_some(key)
    }
}

macro_rules! parsed {
    ($($method:ident $visit:ident,)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            match self.parsed() {
                Some(key) => visitor.$visit(key),
                None => visitor.visit_borrowed_str(self.text),
            }
        }
    )*};
}

impl<'de> Deserializer<'de> for Name<'_, 'de> {
    type Error = DecodeError;

    fn is_human_readable(&self) -> bool {
        self.has_asked.inspect(|has_asked| has_asked.set(true));
        self.binary.inspect(|part| part.is_asked.set(true)).is_none()
    }

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_borrowed_str(self.text)
    }

    parsed! {
        deserialize_bool visit_bool,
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
        deserialize_f32 visit_f32,
        deserialize_f64 visit_f64,
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_borrowed_bytes(self.text.as_bytes())
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_enum(BorrowedStrDeserializer::new(self.text))
    }

    forward_to_deserialize_any! { char str string unit unit_struct seq tuple tuple_struct map struct identifier ignored_any }
}
