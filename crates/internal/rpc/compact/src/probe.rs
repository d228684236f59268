//! Finds out whether a value is written as a number or as nil, without writing it.
//!
//! The probe stops a `Serialize` at its first call. Once that is inlined, the result is a constant for most types.
use std::{cell::Cell, fmt::Display};

use serde::{
    Serialize, Serializer,
    ser::{Error, Impossible},
};

use crate::packed::Kind;

/// A number of at most 64 bits.
#[derive(Clone, Copy)]
pub(crate) struct Number {
    pub(crate) kind: Kind,
    /// Little-endian. Only the width of `kind` counts.
    bytes: [u8; 8],
}

impl Number {
    /// Returns `None` for any other value, and for a number that has two representations.
    #[inline]
    pub(crate) fn of<T: Serialize + ?Sized>(value: &T) -> Option<Self> {
        let is_asked = Cell::new(false);
        value.serialize(Probe { is_asked: &is_asked }).ok()?.filter(|_| !is_asked.get())
    }

    #[inline]
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes[..self.kind.width()]
    }
}

/// Returns true for `None`, `()` and a JSON null, also within `Some` or a newtype.
#[inline]
pub(crate) fn is_null<T: Serialize + ?Sized>(value: &T) -> bool {
    matches!(value.serialize(Probe { is_asked: &Cell::new(false) }), Ok(None))
}

struct Probe<'a> {
    is_asked: &'a Cell<bool>,
}

#[derive(Debug, thiserror::Error)]
#[error("it is neither a number nor nil")]
struct Other;

impl Error for Other {
    fn custom<T: Display>(_: T) -> Self {
        Self
    }
}

type Probed = Result<Option<Number>, Other>;
type Never = Impossible<Option<Number>, Other>;

macro_rules! numbers {
    ($($method:ident($type:ty) $kind:ident,)*) => {$(
        #[inline]
        fn $method(self, number: $type) -> Probed {
            let mut bytes = [0; 8];
            bytes[..size_of::<$type>()].copy_from_slice(&number.to_le_bytes());
            Ok(Some(Number { kind: Kind::$kind, bytes }))
        }
    )*};
}

macro_rules! others {
    ($($method:ident$(<$value:ident: $bound:ident>)?($($type:ty),*) -> $ok:ty,)*) => {$(
        #[inline]
        fn $method$(<$value: $bound + ?Sized>)?(self, $(_: $type),*) -> Result<$ok, Other> {
            Err(Other)
        }
    )*};
}

impl Serializer for Probe<'_> {
    type Ok = Option<Number>;
    type Error = Other;
    type SerializeSeq = Never;
    type SerializeTuple = Never;
    type SerializeTupleStruct = Never;
    type SerializeTupleVariant = Never;
    type SerializeMap = Never;
    type SerializeStruct = Never;
    type SerializeStructVariant = Never;

    #[inline]
    fn is_human_readable(&self) -> bool {
        self.is_asked.set(true);
        true
    }

    numbers! {
        serialize_u8(u8) U8,
        serialize_u16(u16) U16,
        serialize_u32(u32) U32,
        serialize_u64(u64) U64,
        serialize_i8(i8) I8,
        serialize_i16(i16) I16,
        serialize_i32(i32) I32,
        serialize_i64(i64) I64,
        serialize_f32(f32) F32,
        serialize_f64(f64) F64,
    }

    others! {
        serialize_bool(bool) -> Self::Ok,
        serialize_char(char) -> Self::Ok,
        serialize_str(&str) -> Self::Ok,
        collect_str<T: Display>(&T) -> Self::Ok,
        serialize_bytes(&[u8]) -> Self::Ok,
        serialize_unit_struct(&str) -> Self::Ok,
        serialize_unit_variant(&str, u32, &str) -> Self::Ok,
        serialize_newtype_variant<T: Serialize>(&str, u32, &str, &T) -> Self::Ok,
        serialize_seq(Option<usize>) -> Never,
        serialize_tuple(usize) -> Never,
        serialize_tuple_struct(&str, usize) -> Never,
        serialize_tuple_variant(&str, u32, &str, usize) -> Never,
        serialize_map(Option<usize>) -> Never,
        serialize_struct(&str, usize) -> Never,
        serialize_struct_variant(&str, u32, &str, usize) -> Never,
    }

    #[inline]
    fn serialize_none(self) -> Probed {
        Ok(None)
    }

    #[inline]
    fn serialize_unit(self) -> Probed {
        Ok(None)
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Probed {
        value.serialize(self)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Probed {
        value.serialize(self)
    }
}
