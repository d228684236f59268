//! A serializer that inspects a value without encoding it.
//!
//! It hashes the value, counts its byte strings and values such as `Some(None)`, and finds nested values whose `Serialize` calls
//! `is_human_readable`.
use std::{
    cell::Cell,
    hash::{DefaultHasher, Hash, Hasher},
};

use proconsul_msgpack::{EncodeError, internal::DIALECT_TYPE};
use serde::{Serialize, Serializer, ser};

use crate::{error::BoxedError, probe::is_null, quick_hash::QuickHash};

type Result<T = (), E = BoxedError> = std::result::Result<T, E>;

/// Returns a hash of everything that a value serializes, in order. If its `Serialize` calls `is_human_readable`, the hash covers the output
/// for both answers.
///
/// The hash does not depend on the wire format. Two equal `HashMap`s hash differently, and so may programs that were built with different
/// compilers.
///
/// # Errors
/// The value's `Serialize` fails both for human-readable and for binary formats.
pub fn digest<T: Serialize + ?Sized>(value: &T) -> Result<u64, EncodeError> {
    let mut survey = Survey::<DefaultHasher>::new(true);
    let mut result = survey.value(value);
    if survey.has_two_forms.get() {
        survey.is_human_readable = false;
        result = result.or(survey.value(value));
    }
    Ok(result.map(|()| survey.hasher.finish())?)
}

/// A summary of the byte strings (`serialize_bytes` calls) in a serialized value: how many there are, and whether any is UTF-8.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ByteStrings {
    /// The number of byte strings.
    pub all: usize,
    /// At least one byte string is valid UTF-8, so a reader could take it for a text.
    pub has_text: bool,
}

/// Returns true if a part of the value has two forms, one for human-readable formats and one for others, as an address has.
pub fn has_two_forms<T: Serialize + ?Sized>(value: &T) -> bool {
    counts(value, false).has_two_forms
}

/// Counts the byte strings that a value writes to a format that is human-readable, or is not. It stops where `Serialize` fails.
pub fn byte_strings<T: Serialize + ?Sized>(value: &T, is_human_readable: bool) -> ByteStrings {
    counts(value, is_human_readable).byte_strings
}

/// What a value contains that MessagePack may not carry.
#[derive(Clone, Copy)]
pub(crate) struct Counts {
    pub(crate) has_two_forms: bool,
    pub(crate) byte_strings: ByteStrings,
    /// The number of values such as `Some(None)` and `Some(())`, which MessagePack and JSON write as nil.
    pub(crate) null_some: usize,
}

/// Walks through `value` as a human-readable or a binary format does, and counts what it contains. It stops where `Serialize` fails.
pub(crate) fn counts<T: Serialize + ?Sized>(value: &T, is_human_readable: bool) -> Counts {
    let mut survey = Survey::<NoHash>::new(is_human_readable);
    survey.walk(value);
    Counts {
        has_two_forms: survey.has_two_forms.get(),
        byte_strings: survey.byte_strings,
        null_some: survey.null_some_count,
    }
}

/// Appends a hash for each outermost value within `value` whose `Serialize` calls `is_human_readable`. The hash is of what that value
/// writes to a binary format.
#[inline]
pub(crate) fn hash_parts<T: Serialize + ?Sized>(value: &T, hashes: &mut Vec<u64>) -> Result {
    Survey::<QuickHash> { parts: Some(hashes), ..Survey::new(false) }.value(value)
}

/// The hasher of a [`Survey`], which also selects what is hashed.
trait SurveyHasher: Hasher + Default {
    /// If true, each outermost value whose `Serialize` calls `is_human_readable` gets a separate hash, and nothing else is hashed.
    const ONLY_PARTS: bool = false;
}

impl SurveyHasher for DefaultHasher {}

impl SurveyHasher for NoHash {}

impl SurveyHasher for QuickHash {
    const ONLY_PARTS: bool = true;
}

/// A hasher that does nothing. With it, the compiler removes the code that visits values in which there is nothing to count.
#[derive(Default)]
struct NoHash;

impl Hasher for NoHash {
    #[inline]
    fn write(&mut self, _: &[u8]) {}

    #[inline]
    fn finish(&self) -> u64 {
        0
    }
}

/// Each value begins with its kind, and each container has an end, so that different values give different input to the hasher.
#[derive(Hash)]
#[repr(u8)]
enum ValueKind {
    Nil,
    UnitStruct,
    Some,
    Bool,
    Int,
    Uint,
    Float,
    Text,
    Bytes,
    Variant,
    Begin,
    End,
}

struct Survey<'p, H> {
    hasher: H,
    /// Receives a separate hash for each outermost value that calls `is_human_readable`. `None` if the whole value gets a single hash.
    parts: Option<&'p mut Vec<u64>>,
    byte_strings: ByteStrings,
    null_some_count: usize,
    is_human_readable: bool,
    has_two_forms: Cell<bool>,
    /// The current value is, or is within, a type of `proconsul-msgpack` that only Consul's MessagePack carries exactly, such as a Go
    /// string.
    is_in_dialect_type: bool,
}

impl<'p, H: SurveyHasher> Survey<'p, H> {
    fn new(is_human_readable: bool) -> Self {
        let (byte_strings, has_two_forms) = Default::default();
        Self {
            hasher: H::default(),
            parts: None,
            byte_strings,
            null_some_count: 0,
            is_human_readable,
            has_two_forms,
            is_in_dialect_type: false,
        }
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
        let may_be_part = H::ONLY_PARTS && !self.has_two_forms.get();
        value.serialize(&mut *self)?;
        if may_be_part && self.has_two_forms.get() {
            self.end_part();
        }
        Ok(())
    }

    /// Visits a value up to the first error of its `Serialize`. The caller also encodes the value, and gets the error there.
    fn walk<T: Serialize + ?Sized>(&mut self, value: &T) {
        let _ = self.value(value);
    }

    #[inline(never)]
    fn end_part(&mut self) {
        self.has_two_forms.set(false);
        let hash = std::mem::take(&mut self.hasher).finish();
        if let Some(parts) = &mut self.parts {
            parts.push(hash);
        }
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn note(&mut self, kind: ValueKind, content: impl Hash) -> Result {
        // With `ONLY_PARTS`, hash only what is inside a value that has called `is_human_readable`.
        if !H::ONLY_PARTS || self.has_two_forms.get() {
            (kind, content).hash(&mut self.hasher);
        }
        Ok(())
    }

    #[inline]
    fn begin(&mut self, variant: &str) -> Result<Container<'_, 'p, H>> {
        self.note(ValueKind::Begin, variant)?;
        Ok(Container { survey: self })
    }
}

struct Container<'s, 'p, H> {
    survey: &'s mut Survey<'p, H>,
}

impl<H: SurveyHasher> Container<'_, '_, H> {
    fn finish(self) -> Result {
        self.survey.note(ValueKind::End, ())
    }
}

macro_rules! scalars {
    ($($method:ident($value:ident: $type:ty) => $kind:ident $content:expr,)*) => {$(
        #[inline]
        fn $method(self, $value: $type) -> Result {
            self.note(ValueKind::$kind, $content)
        }
    )*};
}

impl<'s, 'p, H: SurveyHasher> Serializer for &'s mut Survey<'p, H> {
    type Ok = ();
    type Error = BoxedError;
    type SerializeSeq = Container<'s, 'p, H>;
    type SerializeTuple = Container<'s, 'p, H>;
    type SerializeTupleStruct = Container<'s, 'p, H>;
    type SerializeTupleVariant = Container<'s, 'p, H>;
    type SerializeMap = Container<'s, 'p, H>;
    type SerializeStruct = Container<'s, 'p, H>;
    type SerializeStructVariant = Container<'s, 'p, H>;

    fn is_human_readable(&self) -> bool {
        // A type of `proconsul-msgpack`, such as a Go string, does not count as having two representations. `ONLY_PARTS` can ignore that
        // rule, because a message with such a type is sent as MessagePack and never gets to that mode.
        let has_two_forms = H::ONLY_PARTS || !self.is_in_dialect_type;
        self.has_two_forms.set(self.has_two_forms.get() || has_two_forms);
        self.is_human_readable && has_two_forms
    }

    scalars! {
        serialize_bool(value: bool) => Bool value,
        serialize_i8(number: i8) => Int i128::from(number),
        serialize_i16(number: i16) => Int i128::from(number),
        serialize_i32(number: i32) => Int i128::from(number),
        serialize_i64(number: i64) => Int i128::from(number),
        serialize_i128(number: i128) => Int number,
        serialize_u8(number: u8) => Uint u128::from(number),
        serialize_u16(number: u16) => Uint u128::from(number),
        serialize_u32(number: u32) => Uint u128::from(number),
        serialize_u64(number: u64) => Uint u128::from(number),
        serialize_u128(number: u128) => Uint number,
        serialize_f32(number: f32) => Float f64::from(number).to_bits(),
        serialize_f64(number: f64) => Float number.to_bits(),
        serialize_char(letter: char) => Text letter.encode_utf8(&mut [0; 4]),
        serialize_str(text: &str) => Text text,
        serialize_unit_struct(_name: &'static str) => UnitStruct (),
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Result {
        // Do not count the bytes within a type of `proconsul-msgpack`: a Go string uses `serialize_bytes`, but its receivers treat it as
        // text.
        if !H::ONLY_PARTS && !self.is_in_dialect_type {
            self.byte_strings.all += 1;
            self.byte_strings.has_text = self.byte_strings.has_text || str::from_utf8(bytes).is_ok();
        }
        self.note(ValueKind::Bytes, bytes)
    }

    fn serialize_none(self) -> Result {
        self.note(ValueKind::Nil, ())
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result {
        self.null_some_count += usize::from(is_null(value));
        self.note(ValueKind::Some, ())?;
        self.value(value)
    }

    fn serialize_unit(self) -> Result {
        self.note(ValueKind::Nil, ())
    }

    fn serialize_unit_variant(self, _: &'static str, _: u32, variant: &'static str) -> Result {
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: &'static str, value: &T) -> Result {
        let outer = self.is_in_dialect_type;
        self.is_in_dialect_type |= name == DIALECT_TYPE;
        let result = self.value(value);
        self.is_in_dialect_type = outer;
        result
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result {
        self.note(ValueKind::Variant, variant)?;
        self.value(value)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Container<'s, 'p, H>> {
        self.begin("")
    }

    fn serialize_tuple(self, _: usize) -> Result<Container<'s, 'p, H>> {
        self.begin("")
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Container<'s, 'p, H>> {
        self.begin("")
    }

    fn serialize_tuple_variant(self, _: &str, _: u32, variant: &str, _: usize) -> Result<Container<'s, 'p, H>> {
        self.begin(variant)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Container<'s, 'p, H>> {
        self.begin("{")
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Container<'s, 'p, H>> {
        self.begin("{")
    }

    fn serialize_struct_variant(self, _: &str, _: u32, variant: &str, _: usize) -> Result<Container<'s, 'p, H>> {
        self.begin(variant)
    }
}

macro_rules! ordered {
    ($($trait:ident $method:ident($($name:ident)?),)*) => {$(
        impl<H: SurveyHasher> ser::$trait for Container<'_, '_, H> {
            type Ok = ();
            type Error = BoxedError;

            #[cfg_attr(not(debug_assertions), inline(always))]
            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result {
                $(self.survey.note(ValueKind::Text, $name)?;)?
                self.survey.value(value)
            }

            fn end(self) -> Result {
                self.finish()
            }
        }
    )*};
}

ordered! {
    SerializeSeq serialize_element(),
    SerializeTuple serialize_element(),
    SerializeTupleStruct serialize_field(),
    SerializeTupleVariant serialize_field(),
    SerializeStruct serialize_field(name),
    SerializeStructVariant serialize_field(name),
}

impl<H: SurveyHasher> ser::SerializeMap for Container<'_, '_, H> {
    type Ok = ();
    type Error = BoxedError;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result {
        self.survey.value(key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
        self.survey.value(value)
    }

    fn end(self) -> Result {
        self.finish()
    }
}
