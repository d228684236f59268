//! Finds out whether a value is written as a number, as a tuple of numbers, as a byte string or as nil, without encoding it.
//!
//! The probe is a serializer that returns at the first call that a `Serialize` makes. Once it is inlined, its result is a constant for most
//! types.
use std::{cell::Cell, fmt::Display};

use serde::{
    Serialize, Serializer,
    ser::{self, Error, Impossible},
};

use crate::packed::Kind;

/// A number of at most 64 bits.
#[derive(Clone, Copy)]
pub(crate) struct Number {
    pub(crate) kind: Kind,
    /// The number in little-endian order. Only the first `kind.width()` bytes are meaningful.
    bytes: [u8; 8],
}

impl Number {
    /// Returns the number that `value` serializes as.
    ///
    /// Returns `None` if it is not a number of at most 64 bits, or if its `Serialize` calls `is_human_readable`, and so may write something
    /// else to other formats.
    #[inline]
    pub(crate) fn of<T: Serialize + ?Sized>(value: &T) -> Option<Self> {
        Self::probed(value, None)
    }

    #[inline]
    fn probed<T: Serialize + ?Sized>(value: &T, row: Option<&mut [u8]>) -> Option<Self> {
        let is_asked = Cell::new(false);
        value.serialize(Probe { row, ..Probe::new(&is_asked) }).ok()?.filter(|_| !is_asked.get())
    }

    #[inline]
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes[..self.kind.width()]
    }
}

/// Writes a number, or a tuple or an array of numbers of one type, to the start of `slot` as little-endian bytes, and returns its type.
/// Returns `None` for any other value, and if it does not fit.
#[inline]
pub(crate) fn write_element<T: Serialize + ?Sized>(value: &T, slot: &mut [u8]) -> Option<Kind> {
    let element = Number::probed(value, Some(slot))?;
    if element.kind.columns() == 0 {
        slot.get_mut(..element.kind.width())?.copy_from_slice(element.bytes());
    }
    Some(element.kind)
}

/// Returns true for `None`, `()` and a JSON null, also within `Some` or a newtype.
#[inline]
pub(crate) fn is_null<T: Serialize + ?Sized>(value: &T) -> bool {
    matches!(value.serialize(Probe::new(&Cell::new(false))), Ok(None))
}

/// Returns true if the binary representation of a value is a byte string that passes `test`.
#[inline]
pub(crate) fn is_byte_string<T: Serialize + ?Sized>(value: &T, test: impl Fn(&[u8]) -> bool) -> bool {
    let is_passed = Cell::new(false);
    let on_bytes = |bytes: &[u8]| is_passed.set(test(bytes));
    // The `Probe` serializer reports a byte string through `on_bytes`. Its result only says whether the value is a number, so it is
    // ignored.
    let _ = value.serialize(Probe { on_bytes: Some(&on_bytes), ..Probe::new(&Cell::new(false)) });
    is_passed.get()
}

type OnBytes<'a> = &'a dyn Fn(&[u8]);

struct Probe<'a> {
    is_asked: &'a Cell<bool>,
    /// The buffer that receives the numbers if the value is a tuple of numbers. Without a buffer, a tuple is refused.
    row: Option<&'a mut [u8]>,
    /// Is called with the bytes if the value serializes as a byte string. If it is set, `is_human_readable` returns false, so that the
    /// value writes its binary representation.
    on_bytes: Option<OnBytes<'a>>,
}

impl<'a> Probe<'a> {
    #[inline]
    fn new(is_asked: &'a Cell<bool>) -> Self {
        Self { is_asked, row: None, on_bytes: None }
    }
}

/// A serializer that writes a tuple's numbers, which must have one type, into the buffer `slot`.
///
/// The [`Number`] that it returns only describes the tuple's numeric type and length, and its bytes are zero.
struct TupleProbe<'a> {
    slot: &'a mut [u8],
    kind: Option<Kind>,
    count: usize,
}

macro_rules! rows {
    ($($trait:ident $method:ident,)*) => {$(
        impl ser::$trait for TupleProbe<'_> {
            type Ok = Option<Number>;
            type Error = Other;

            #[cfg_attr(not(debug_assertions), inline(always))]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Other> {
                let number = Number::of(value).filter(|it| *self.kind.get_or_insert(it.kind) == it.kind).ok_or(Other)?;
                let start = self.count * number.kind.width();
                self.slot.get_mut(start..start + number.kind.width()).ok_or(Other)?.copy_from_slice(number.bytes());
                self.count += 1;
                Ok(())
            }

            #[inline]
            fn end(self) -> Probed {
                let kind = self.kind.zip(self.count.try_into().ok()).and_then(|(kind, columns)| kind.in_rows(columns));
                Ok(Some(Number { kind: kind.ok_or(Other)?, bytes: [0; 8] }))
            }
        }
    )*};
}

rows! {
    SerializeTuple serialize_element,
    SerializeTupleStruct serialize_field,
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

impl<'a> Serializer for Probe<'a> {
    type Ok = Option<Number>;
    type Error = Other;
    type SerializeSeq = Never;
    type SerializeTuple = TupleProbe<'a>;
    type SerializeTupleStruct = TupleProbe<'a>;
    type SerializeTupleVariant = Never;
    type SerializeMap = Never;
    type SerializeStruct = Never;
    type SerializeStructVariant = Never;

    #[inline]
    fn is_human_readable(&self) -> bool {
        self.is_asked.set(true);
        self.on_bytes.is_none()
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
        serialize_unit_struct(&str) -> Self::Ok,
        serialize_unit_variant(&str, u32, &str) -> Self::Ok,
        serialize_newtype_variant<T: Serialize>(&str, u32, &str, &T) -> Self::Ok,
        serialize_seq(Option<usize>) -> Never,
        serialize_tuple_variant(&str, u32, &str, usize) -> Never,
        serialize_map(Option<usize>) -> Never,
        serialize_struct(&str, usize) -> Never,
        serialize_struct_variant(&str, u32, &str, usize) -> Never,
    }

    #[inline]
    fn serialize_bytes(self, bytes: &[u8]) -> Probed {
        self.on_bytes.inspect(|on_bytes| on_bytes(bytes));
        Err(Other)
    }

    #[inline]
    fn serialize_tuple(self, _: usize) -> Result<TupleProbe<'a>, Other> {
        Ok(TupleProbe { slot: self.row.ok_or(Other)?, kind: None, count: 0 })
    }

    #[inline]
    fn serialize_tuple_struct(self, _: &str, length: usize) -> Result<TupleProbe<'a>, Other> {
        self.serialize_tuple(length)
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
