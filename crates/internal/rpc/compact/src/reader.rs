//! Reads an encoded value token by token. A token, called a *head*, is a whole scalar or the header of a list, map or struct.
use proconsul_msgpack::DEPTH_MAX;

use crate::{
    Budget, DecodeError,
    error::Cause,
    marker as m,
    packed::{Kind, Packed},
    table::{Shape, Table},
};

type Result<T> = std::result::Result<T, DecodeError>;

/// The name and the only field of the struct that `serde_json` writes for a `Number`, if it has the feature `arbitrary_precision`.
pub(crate) const PRECISE_NUMBER: &str = "$serde_json::private::Number";

/// The name and the only field of the struct that `serde_json` writes for a `RawValue`.
pub(crate) const RAW_JSON: &str = "$serde_json::private::RawValue";

/// A whole scalar, or the beginning of a container.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Head<'de> {
    /// Nil. This also stands for `Some(None)` and the like, whose `Some` markers before the nil are consumed with it.
    Nil,
    UnitStruct,
    Bool(bool),
    Uint(u64),
    Int(i64),
    WideUint(&'de [u8; 16]),
    WideInt(&'de [u8; 16]),
    F32(f32),
    F64(f64),
    Str(&'de [u8]),
    Bytes(&'de [u8]),
    List(usize),
    /// A whole list of numbers of one type that are stored without a type byte each.
    Packed(Packed<'de>),
    Map(usize),
    /// The header of a struct, with the index of its list of field names in the message's table. The field values follow.
    Record(usize),
}

impl<'de> Head<'de> {
    /// Reads a scalar, or the header of a container, from the front of `rest`. When this is inlined into a caller that wants one kind of
    /// value, the compiler removes the other arms.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(crate) fn read(rest: &mut &'de [u8]) -> Result<Self> {
        let &[byte] = take(rest)?;
        Ok(match byte {
            ..=m::FIXINT_MAX => Self::Uint(byte.into()),
            m::FIXMAP..m::FIXLIST => Self::Map(usize::from(byte - m::FIXMAP)),
            m::FIXLIST..m::FIXSTR => Self::List(usize::from(byte - m::FIXLIST)),
            m::FIXSTR..=m::FIXSTR_LAST => Self::Str(content(usize::from(byte - m::FIXSTR), rest)?),
            m::NIL => Self::Nil,
            m::UNIT_STRUCT => Self::UnitStruct,
            m::FALSE => Self::Bool(false),
            m::TRUE => Self::Bool(true),
            m::BYTES8 => Self::Bytes(content(length::<1>(rest)?, rest)?),
            m::BYTES16 => Self::Bytes(content(length::<2>(rest)?, rest)?),
            m::BYTES32 => Self::Bytes(content(length::<4>(rest)?, rest)?),
            m::PACKED => Self::Packed(packed(rest)?),
            m::SOME => marked_nil(rest).map(|()| Self::Nil)?,
            m::F32 => Self::F32(f32::from_be_bytes(*take(rest)?)),
            m::F64 => Self::F64(f64::from_be_bytes(*take(rest)?)),
            m::U8 => Self::Uint(u8::from_be_bytes(*take(rest)?).into()),
            m::U16 => Self::Uint(u16::from_be_bytes(*take(rest)?).into()),
            m::U32 => Self::Uint(u32::from_be_bytes(*take(rest)?).into()),
            m::U64 => Self::Uint(u64::from_be_bytes(*take(rest)?)),
            m::I8 => Self::Int(i8::from_be_bytes(*take(rest)?).into()),
            m::I16 => Self::Int(i16::from_be_bytes(*take(rest)?).into()),
            m::I32 => Self::Int(i32::from_be_bytes(*take(rest)?).into()),
            m::I64 => Self::Int(i64::from_be_bytes(*take(rest)?)),
            m::RECORD8 => Self::Record(length::<1>(rest)?),
            m::RECORD16 => Self::Record(length::<2>(rest)?),
            m::RECORD32 => Self::Record(length::<4>(rest)?),
            m::U128 => Self::WideUint(take(rest)?),
            m::I128 => Self::WideInt(take(rest)?),
            m::STR8 => Self::Str(content(length::<1>(rest)?, rest)?),
            m::STR16 => Self::Str(content(length::<2>(rest)?, rest)?),
            m::STR32 => Self::Str(content(length::<4>(rest)?, rest)?),
            m::LIST16 => Self::List(length::<2>(rest)?),
            m::LIST32 => Self::List(length::<4>(rest)?),
            m::MAP16 => Self::Map(length::<2>(rest)?),
            m::MAP32 => Self::Map(length::<4>(rest)?),
            m::NEGATIVE_FIXINT.. => Self::Int(i64::from(byte as i8)),
            _ => return Err(Cause::NoValue(byte).into()),
        })
    }

    /// Returns the error for a type that wants something else. It does not repeat a string, which may be a secret.
    #[cold]
    pub(crate) fn unexpected(self, expected: &str) -> DecodeError {
        let found = match self {
            Self::Nil => "nil",
            Self::Bool(_) => "a bool",
            Self::Uint(_) | Self::Int(_) | Self::WideUint(_) | Self::WideInt(_) => "an integer",
            Self::F32(_) | Self::F64(_) => "a float",
            Self::Str(_) => "a string",
            Self::Bytes(_) => "a byte string",
            Self::List(_) | Self::Packed(_) => "a list",
            Self::Map(_) => "a map",
            Self::UnitStruct | Self::Record(_) => "a structure",
        };
        Cause::Text(format!("expected {expected}, found {found}")).into()
    }
}

#[inline]
fn take<'de, const N: usize>(rest: &mut &'de [u8]) -> Result<&'de [u8; N]> {
    let Some((taken, after)) = rest.split_first_chunk() else { return Err(Cause::Incomplete.into()) };
    *rest = after;
    Ok(taken)
}

#[inline]
fn length<const N: usize>(rest: &mut &[u8]) -> Result<usize> {
    Ok(take::<N>(rest)?.iter().fold(0, |length, &byte| length << 8 | usize::from(byte)))
}

#[inline]
fn content<'de>(length: usize, rest: &mut &'de [u8]) -> Result<&'de [u8]> {
    let Some((content, after)) = rest.split_at_checked(length) else { return Err(Cause::Incomplete.into()) };
    *rest = after;
    Ok(content)
}

/// Reads a packed list of numbers whose first byte is already consumed: the element type, the count, and the numbers' bytes.
#[inline(never)]
pub(crate) fn packed<'de>(rest: &mut &'de [u8]) -> Result<Packed<'de>> {
    let &[first] = take(&mut { *rest })?;
    let Some(kind) = Kind::read(rest) else { return Err(Cause::NoValue(first).into()) };
    let &[head] = take(rest)?;
    let count = match head {
        m::FIXLIST..m::FIXSTR => usize::from(head - m::FIXLIST),
        m::LIST16 => length::<2>(rest)?,
        m::LIST32 => length::<4>(rest)?,
        _ => return Err(Cause::NoValue(head).into()),
    };
    Ok(Packed { kind, bytes: content(count.saturating_mul(kind.stride()), rest)? })
}

/// Reads the rest of a value such as `Some(None)` after its first `Some` marker: any further such markers, and then nil.
#[inline]
fn marked_nil(rest: &mut &[u8]) -> Result<()> {
    for _ in 0..DEPTH_MAX {
        match take(rest)? {
            [m::NIL] => return Ok(()),
            [m::SOME] => {}
            _ => return Err(Cause::NoValue(m::SOME).into()),
        }
    }
    Err(Cause::TooDeep.into())
}

/// Returns the number of `Some` markers with which the encoded `value` begins: 1 for `Some(None)`, 2 for `Some(Some(None))`.
pub(crate) fn marks(value: &[u8]) -> usize {
    value.iter().take_while(|byte| **byte == m::SOME).count()
}

/// Reads the next field name from a struct's encoded list of field names.
#[inline]
pub(crate) fn name<'de>(names: &mut &'de [u8]) -> Result<&'de [u8]> {
    match Head::read(names)? {
        Head::Str(name) => Ok(name),
        _ => Err(Cause::Table.into()),
    }
}

const BLOCKS_BYTES: usize = 32;

/// An aligned buffer into which [`Reader::short_text`] copies a string of up to 31 bytes, because UTF-8 validation is faster there.
#[derive(Default)]
#[repr(align(16))]
pub(crate) struct Blocks([u8; BLOCKS_BYTES]);

#[derive(Debug)]
pub(crate) struct Reader<'de> {
    /// What is left of the value.
    pub(crate) rest: &'de [u8],
    pub(crate) shapes: Table<'de>,
}

impl<'de> Reader<'de> {
    #[inline]
    pub(crate) fn new(value: &'de [u8], table: &'de [u8], budget: &mut Budget) -> Result<Self> {
        Ok(Self { rest: value, shapes: Table::read(table, budget)? })
    }

    /// Reads the next scalar, or the header of the next container. It is not inlined, so that generic callers stay small.
    #[inline(never)]
    pub(crate) fn head(&mut self) -> Result<Head<'de>> {
        Head::read(&mut self.rest)
    }

    /// Reads a string of up to 31 bytes for a type that copies it. Returns `None`, and consumes nothing, for any other value, for invalid
    /// UTF-8, and within the last 32 bytes of the input.
    ///
    /// The string is validated in an aligned copy that is padded with zeros. That is faster, because `str::from_utf8` checks the bytes
    /// outside whole aligned blocks one by one, in loops whose lengths the processor cannot predict.
    #[inline(never)]
    pub(crate) fn short_text<'b>(&mut self, copy: &'b mut Blocks) -> Option<&'b str> {
        static MASKS: [[u8; BLOCKS_BYTES]; 2] = [[0xff; BLOCKS_BYTES], [0; BLOCKS_BYTES]];
        let [head @ m::FIXSTR..=m::FIXSTR_LAST, rest @ ..] = self.rest else { return None };
        let length = usize::from(head - m::FIXSTR);
        let (window, mask) =
            (rest.get(..BLOCKS_BYTES)?, &MASKS.as_flattened()[BLOCKS_BYTES - length..][..BLOCKS_BYTES]);
        copy.0 = std::array::from_fn(|at| window[at] & mask[at]);
        let text = str::from_utf8(&copy.0).ok()?.get(..length)?;
        self.rest = &rest[length..];
        Some(text)
    }

    #[inline]
    pub(crate) fn shape(&self, number: usize) -> Result<Shape<'de>> {
        self.shapes.get(number).ok_or_else(|| Cause::NoShape(number).into())
    }

    /// Returns true if `head` begins a struct whose only field is named `field`.
    #[inline]
    pub(crate) fn is_record_of(&self, head: Head<'_>, field: &str) -> bool {
        let Head::Record(number) = head else { return false };
        let is_it = |shape: Shape<'_>| name(&mut { shape.names }).is_ok_and(|name| name == field.as_bytes());
        self.shapes.get(number).is_some_and(|shape| shape.count == 1 && is_it(shape))
    }

    /// Skips `count` values.
    pub(crate) fn skip(&mut self, count: usize) -> Result<()> {
        self.rest = self.after_values(self.rest, count)?;
        Ok(())
    }

    /// Returns what follows the first `count` values of `bytes`. It does not recurse, and each step consumes a byte.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(crate) fn after_values<'b>(&self, mut bytes: &'b [u8], mut count: usize) -> Result<&'b [u8]> {
        while count > 0 {
            count -= 1;
            if let [head @ m::FIXSTR..=m::FIXSTR_LAST, rest @ ..] = bytes
                && let Some(rest) = rest.get(usize::from(head - m::FIXSTR)..)
            {
                bytes = rest;
                continue;
            }
            // `Head::read` gets a copy, so that `bytes` can stay in registers.
            let mut rest = bytes;
            count = count.saturating_add(match Head::read(&mut rest)? {
                Head::List(count) => count,
                Head::Map(count) => count.saturating_mul(2),
                Head::Record(number) => self.shape(number)?.count,
                _ => 0,
            });
            bytes = rest;
        }
        Ok(bytes)
    }
}
