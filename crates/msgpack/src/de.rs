//! A serde deserializer for MessagePack that follows the rules of the Go codec that Consul uses.

mod ext_or_text; // extensions, and text that is not UTF-8
mod items; // elements of lists and maps
pub(crate) mod leniency; // the places where a value may change
pub(crate) mod memory; // limit on the memory of a decoded request
mod visitors; // the form in which a visitor gets a key or an untyped string

use serde::de::{self, Deserialize, DeserializeSeed, IntoDeserializer, Visitor};

pub(crate) use self::ext_or_text::EXT_VARIANT;
use self::ext_or_text::ExtOrText;
use self::items::{Items, Parts, WithBytes};

use crate::buffered::{self, is_buffer};
use crate::carrier::CARRIER;
use crate::error::{DecodeError, Kind};
use crate::marker as m;
use crate::reader::{Reader, kind, narrow};
use crate::rest::VERBATIM;
use crate::skip::Open;
use crate::unknown::is_absent;

type Result<T> = std::result::Result<T, DecodeError>;

/// Largest nesting depth of decoded values. It does not apply to skipped ones.
pub const DEPTH_MAX: u16 = 192;

/// The limit on the total memory that the elements of a value's lists and maps take beyond [`EXPANSION_FREE`] times their encoded size.
///
/// One byte can decode to a structure of a thousand bytes, so without this limit a request could take a thousand times its size.
pub const EXPANSION_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Ratio of memory to encoded size up to which an element does not count towards [`EXPANSION_BYTES_MAX`]. A Go peer writes every
/// field with its name, so that its structures take two or three times their encoded size.
pub const EXPANSION_FREE: usize = 16;

/// A special name for `deserialize_newtype_struct` that yields a string's bytes unchecked, as Go passes them to `UnmarshalBinary`.
pub const RAW_VALUE: &str = "proconsul_msgpack::RawValue";

/// A special name for `deserialize_newtype_struct` that yields a time's bytes, from a string or from msgpack's timestamp extension.
pub(crate) const TIME: &str = "proconsul_msgpack::Time";

/// Decodes the one value in `bytes`.
///
/// # Errors
/// [`DecodeError::Trailing`] if bytes follow the value, or any other error if the value is malformed or is no `T`.
pub fn from_slice<'de, T: Deserialize<'de>>(bytes: &'de [u8]) -> Result<T> {
    let mut decoder = Decoder::new(bytes);
    let value = decoder.decode()?;
    match decoder.remaining().len() {
        0 => Ok(value),
        more => Err(DecodeError::Trailing(more)),
    }
}

/// Decodes consecutive values.
///
/// ```
/// let bytes = [0x01, 0xa1, b'x', 0x90];
/// let mut decoder = proconsul_msgpack::Decoder::new(&bytes);
/// assert_eq!(decoder.decode::<u64>()?, 1);
/// assert_eq!(decoder.decode::<&str>()?, "x");
/// assert_eq!(decoder.remaining(), [0x90]);
/// # Ok::<(), proconsul_msgpack::DecodeError>(())
/// ```
#[derive(Debug)]
pub struct Decoder<'de> {
    de: Deserializer<'de>,
}

impl<'de> Decoder<'de> {
    /// Creates a decoder at the start of `bytes`.
    #[inline]
    pub fn new(bytes: &'de [u8]) -> Self {
        Self {
            de: Deserializer {
                r: Reader::new(bytes),
                depth: 0,
                expansion: 0,
                unknown: 0,
                serde_key_end: usize::MAX,
                is_in_wire_struct: false,
                failed_at: 0,
            },
        }
    }

    /// Creates a lenient decoder (invalid UTF-8 is replaced), for msgpack nested in a field of a `#[derive(Wire)]` type.
    pub(crate) fn in_wire_struct(bytes: &'de [u8]) -> Self {
        let mut decoder = Self::new(bytes);
        decoder.de.is_in_wire_struct = true;
        decoder
    }

    /// Decodes the next value.
    ///
    /// # Errors
    /// The value is malformed or is no `T`. The position is then reset to the start of the value, so that an incomplete value
    /// ([`DecodeError::is_incomplete`]) can be decoded again with more bytes.
    #[inline]
    pub fn decode<T: Deserialize<'de>>(&mut self) -> Result<T> {
        let start = self.begin();
        T::deserialize(&mut self.de).inspect_err(|_| self.reset(start))
    }

    /// As [`Decoder::decode`], for a type that is chosen at run time.
    ///
    /// # Errors
    /// As [`Decoder::decode`].
    pub fn decode_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value> {
        let start = self.begin();
        seed.deserialize(&mut self.de).inspect_err(|_| self.reset(start))
    }

    /// Skips the next value as Go skips an unknown field.
    ///
    /// # Errors
    /// As [`Decoder::decode`].
    pub fn skip(&mut self) -> Result<()> {
        let start = self.de.r.at();
        self.de.r.skip_value().inspect_err(|_| self.reset(start))
    }

    #[inline]
    fn begin(&mut self) -> usize {
        (self.de.expansion, self.de.unknown) = (0, 0);
        self.de.r.at()
    }

    fn reset(&mut self, at: usize) {
        self.de.r.rewind(at);
        self.de.depth = 0;
        self.de.serde_key_end = usize::MAX;
        self.de.is_in_wire_struct = false;
    }

    /// Returns true if the value that was decoded last had an unknown field that is neither nil nor the empty string. Fields in a
    /// [`Rest`](crate::Rest) and in raw values do not count.
    pub fn saw_unknown_fields(&self) -> bool {
        self.de.unknown > 0
    }

    /// Returns the number of bytes consumed so far.
    pub fn position(&self) -> usize {
        self.de.r.at()
    }

    /// Returns the bytes that are not consumed yet.
    #[inline]
    pub fn remaining(&self) -> &'de [u8] {
        self.de.r.rest()
    }
}

/// A special name for `deserialize_newtype_struct` with which [`crate::Value`] reads any value, and keeps invalid UTF-8 intact.
pub(crate) const ANY_VALUE: &str = "proconsul_msgpack::Value";

/// A special name for `deserialize_newtype_struct` with which [`crate::Value`] reads a map key, and keeps invalid UTF-8 intact.
pub(crate) const ANY_KEY: &str = "proconsul_msgpack::Key";

/// The serde deserializer. It is private, so that every value goes through [`Decoder`], which rewinds after an error.
#[derive(Debug)]
pub(crate) struct Deserializer<'de> {
    r: Reader<'de>,
    depth: u16,
    /// Memory of elements so far beyond [`EXPANSION_FREE`] times their encoded size.
    expansion: usize,
    /// The number of unknown fields so far whose value is neither nil nor the empty string.
    unknown: usize,
    /// The offset after the last key of a plain serde struct. An unknown value that starts there may hold maps with non-string keys.
    serde_key_end: usize,
    /// True if the innermost structure being decoded derives `Wire`, so that Go's lenient rules for UTF-8 and integer overflow apply.
    is_in_wire_struct: bool,
    /// The input offset of the innermost element or field that has failed to decode, or 0.
    failed_at: usize,
}

impl<'de> Deserializer<'de> {
    /// Reads the first byte of a number or bool, which gives its msgpack type. Returns `None` for nil, which means zero. A top-level
    /// nil is returned like any byte, so that the caller rejects it as Go does.
    #[inline(always)]
    fn scalar(&mut self) -> Result<Option<u8>> {
        let byte = self.r.byte()?;
        Ok((byte != m::NIL || self.depth == 0).then_some(byte))
    }

    /// Reads a signed integer. Most integers have one byte, so only that case is inlined into the reader of each structure.
    #[inline]
    fn int(&mut self, bits: u32) -> Result<i64> {
        self.r.fixint().map_or_else(|| self.other_int(bits), |small| Ok(small.into()))
    }

    #[inline(never)]
    fn other_int(&mut self, bits: u32) -> Result<i64> {
        let Some(byte) = self.scalar()? else { return Ok(0) };
        match self.above_i64(byte)? {
            Some(value) => Err(DecodeError::NotSigned(value)),
            None => self.r.int(byte, bits),
        }
    }

    #[inline]
    fn uint(&mut self, bits: u32) -> Result<u64> {
        self.r.fixint().map_or_else(|| self.other_uint(bits), |small| Ok(small.into()))
    }

    #[inline(never)]
    fn other_uint(&mut self, bits: u32) -> Result<u64> {
        self.scalar()?.map_or(Ok(0), |byte| self.r.uint(byte, bits))
    }

    fn float(&mut self) -> Result<f64> {
        let Some(byte) = self.scalar()? else { return Ok(0.0) };
        self.above_i64(byte)?.map_or_else(|| self.r.float(byte), |value| Ok(value as f64))
    }

    #[inline]
    fn bool(&mut self) -> Result<bool> {
        self.r.true_or_false().map_or_else(|| self.other_bool(), Ok)
    }

    #[inline(never)]
    fn other_bool(&mut self) -> Result<bool> {
        self.scalar()?.map_or(Ok(false), |byte| self.r.bool(byte))
    }

    #[inline(always)]
    fn string(&mut self) -> Result<&'de [u8]> {
        if let Some(short) = self.r.short_raw() {
            return Ok(short);
        }
        self.other_string()
    }

    #[inline(never)]
    fn other_string(&mut self) -> Result<&'de [u8]> {
        if let Some(raw) = self.r.medium_raw() {
            return Ok(raw);
        }
        let byte = self.r.byte()?;
        self.r.raw(byte)
    }

    /// Returns the number of parts of a list: the elements of a list, or the keys and values of a map in turn.
    fn list_len(&mut self, byte: u8) -> Result<u64> {
        match kind(byte) {
            Some(Kind::Nil) => Ok(0),
            Some(Kind::List) => self.r.list_len(byte),
            Some(Kind::Map) => Ok(self.r.map_len(byte)? * 2),
            Some(other) => Err(DecodeError::NotList(other)),
            None => Err(DecodeError::NoKind(byte)),
        }
    }

    /// Runs `visit` one level deeper, then skips the parts that it did not read.
    #[inline]
    fn within<T>(&mut self, parts: Parts, visit: impl FnOnce(&mut Items<'_, 'de>) -> Result<T>) -> Result<T> {
        self.enter()?;
        let was_in_wire_struct = self.is_in_wire_struct;
        let mut items = Items { de: self, parts };
        let value = visit(&mut items)?;
        let unread = items.parts;
        self.is_in_wire_struct = was_in_wire_struct;
        self.leave(unread)?;
        Ok(value)
    }

    #[inline]
    fn enter(&mut self) -> Result<()> {
        if self.depth >= DEPTH_MAX {
            return Err(DecodeError::TooDeep);
        }
        self.depth += 1;
        Ok(())
    }

    #[inline]
    fn leave(&mut self, unread: Parts) -> Result<()> {
        if unread.left > 0 {
            self.r.skip_open(if unread.keyed { Open::map(unread.left) } else { Open::list(unread.left) })?;
        }
        self.depth -= 1;
        Ok(())
    }

    #[inline]
    fn visit_list<V: Visitor<'de>>(&mut self, len: u64, visitor: V) -> Result<V::Value> {
        self.within(Parts { left: len, keyed: false, many: true }, |items| visitor.visit_seq(items))
    }

    #[inline]
    fn visit_map<V: Visitor<'de>>(&mut self, len: u64, visitor: V) -> Result<V::Value> {
        if len > 0 && !memory::plain_is_free() {
            memory::charge(memory::MAP_BYTES)?;
        }
        self.within(Parts { left: len * 2, keyed: true, many: true }, |items| visitor.visit_map(items))
    }

    #[inline]
    fn visit_struct<V: Visitor<'de>>(&mut self, is_wire_struct: bool, visitor: V) -> Result<V::Value> {
        let (left, keyed) = match self.r.short_map() {
            Some(len) => (u64::from(len) * 2, true),
            None => self.struct_parts()?,
        };
        self.within(Parts { left, keyed, many: !keyed }, |items| {
            items.de.is_in_wire_struct = is_wire_struct;
            if keyed { visitor.visit_map(items.fields()) } else { visitor.visit_seq(items) }
        })
    }

    /// Reads the head of a structure, which is a map by key, a list by position, or nil. Returns the number of its parts, and
    /// whether they have keys.
    fn struct_parts(&mut self) -> Result<(u64, bool)> {
        let byte = self.r.byte()?;
        match kind(byte) {
            Some(Kind::Map) => Ok((self.r.map_len(byte)? * 2, true)),
            Some(Kind::Nil) => Ok((0, true)),
            Some(Kind::List) => Ok((self.r.list_len(byte)?, false)),
            Some(other) => Err(DecodeError::NotStruct(other)),
            None => Err(DecodeError::NoKind(byte)),
        }
    }

    /// Decodes a value as Go does without a target type.
    fn any<V: Visitor<'de>>(&mut self, visitor: V, text: Text) -> Result<V::Value> {
        let byte = self.r.byte()?;
        match kind(byte).ok_or(DecodeError::NoValue(byte))? {
            Kind::Nil => visitor.visit_unit(),
            Kind::Bool => visitor.visit_bool(byte == m::TRUE),
            Kind::Int => match (self.r.int(byte, 64)?, text) {
                // Pass a non-negative integer as unsigned even if it is encoded as signed: some visitors accept nothing else.
                (value @ 0.., Text::OrBytes) => visitors::visit_non_negative(value.unsigned_abs(), visitor),
                (value, _) => visitor.visit_i64(value),
            },
            Kind::Uint => visitor.visit_u64(self.r.uint(byte, 64)?),
            Kind::Float if byte == m::F32 => visitor.visit_f32(f32::from_bits(self.r.u32()?)),
            Kind::Float => visitor.visit_f64(self.r.float(byte)?),
            Kind::Raw => match (self.r.raw(byte)?, text) {
                (raw, Text::Exact) if std::str::from_utf8(raw).is_err() => visitor.visit_enum(ExtOrText::Text(raw)),
                (raw, _) => self.visit_text_or_bytes(raw, visitor),
            },
            Kind::Bin => visitor.visit_borrowed_bytes(self.r.bytes(byte)?),
            Kind::List => {
                let len = self.r.list_len(byte)?;
                self.visit_list(len, visitor)
            }
            Kind::Map => {
                let len = self.r.map_len(byte)?;
                self.visit_map(len, visitor)
            }
            Kind::Ext => {
                let (tag, data) = self.r.ext(byte)?;
                if is_buffer::<V::Value>() {
                    return buffered::visit_ext(tag, data, visitor);
                }
                visitor.visit_enum(ExtOrText::Ext(tag, data))
            }
        }
    }

    /// Reads a byte string from a list of small integers.
    fn byte_list(&mut self, byte: u8) -> Result<Vec<u8>> {
        let len = self.list_len(byte)?;
        let mut out = Vec::with_capacity(self.r.rest().len().min(usize::try_from(len).unwrap_or(usize::MAX)));
        for _ in 0..len {
            let byte = self.r.byte()?;
            out.push(if byte == m::NIL { 0 } else { self.r.uint(byte, 8)? as u8 });
        }
        Ok(out)
    }
}

macro_rules! integers {
    ($($method:ident $read:ident $bits:literal $visit:ident $type:ty;)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            visitor.$visit(self.$read($bits)? as $type)
        }
    )*};
}

impl<'de> de::Deserializer<'de> for &mut Deserializer<'de> {
    type Error = DecodeError;

    fn is_human_readable(&self) -> bool {
        false
    }

    integers! {
        deserialize_i8 int 8 visit_i8 i8;
        deserialize_i16 int 16 visit_i16 i16;
        deserialize_i32 int 32 visit_i32 i32;
        deserialize_i64 int 64 visit_i64 i64;
        deserialize_u8 uint 8 visit_u8 u8;
        deserialize_u16 uint 16 visit_u16 u16;
        deserialize_u32 uint 32 visit_u32 u32;
        deserialize_u64 uint 64 visit_u64 u64;
        deserialize_u128 uint 64 visit_u64 u64;
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        // The unsigned 64 bit form may not fit what `int` returns.
        if self.r.peek()? == m::U64 { visitor.visit_u64(self.uint(64)?) } else { visitor.visit_i64(self.int(64)?) }
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.any(visitor, Text::OrBytes)
    }

    #[inline]
    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_bool(self.bool()?)
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_f32(narrow(self.float()?)?)
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_f64(self.float()?)
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    #[inline]
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let raw = self.string()?;
        self.visit_string(raw, visitor)
    }

    #[inline]
    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if let Some(raw) = self.r.medium_raw() {
            return visitor.visit_borrowed_bytes(raw);
        }
        let byte = self.r.byte()?;
        match kind(byte) {
            Some(Kind::Raw | Kind::Bin | Kind::Nil) => visitor.visit_borrowed_bytes(self.r.bytes(byte)?),
            _ => visitor.visit_byte_buf(self.byte_list(byte)?),
        }
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_bytes(visitor)
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.r.peek()? == m::NIL {
            self.r.byte()?;
            return visitor.visit_none();
        }
        visitor.visit_some(self)
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.visit_struct(false, NoFields)?;
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _name: &'static str, visitor: V) -> Result<V::Value> {
        self.deserialize_unit(visitor)
    }

    #[inline]
    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value> {
        match name {
            RAW_VALUE | TIME => match self.r.byte()? {
                m::NIL => visitor.visit_none(),
                byte if name == TIME && self.r.is_timestamp(byte) => visitor.visit_borrowed_bytes(self.r.ext(byte)?.1),
                byte => visitor.visit_borrowed_bytes(self.r.bytes(byte)?),
            },
            // In Consul's structures every map key is read as a string, as Consul decodes untyped maps as `map[string]interface{}`.
            ANY_KEY if kind(self.r.peek()?) == Some(Kind::Raw) || self.is_lenient() => {
                visitor.visit_enum(ExtOrText::Text(self.string()?))
            }
            ANY_VALUE | ANY_KEY => self.any(visitor, Text::Exact),
            VERBATIM => visitor.visit_borrowed_bytes(self.r.skipped()?),
            CARRIER => visitor.visit_seq(WithBytes::new(self)),
            _ => visitor.visit_newtype_struct(self),
        }
    }

    #[inline]
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let byte = self.r.byte()?;
        let len = self.list_len(byte)?;
        self.visit_list(len, visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value> {
        let byte = self.r.byte()?;
        let claimed = self.list_len(byte)?;
        let len = len as u64;
        if claimed > len {
            return Err(DecodeError::ArrayFull { len, claimed });
        }
        self.visit_list(claimed, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_tuple(len, visitor)
    }

    #[inline]
    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let byte = self.r.byte()?;
        let len = self.r.map_len(byte)?;
        self.visit_map(len, visitor)
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        self.visit_struct(name == leniency::WIRE_STRUCT, visitor)
    }

    /// Reads an enum from a variant's name, or from a map of that name and its content.
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let byte = self.r.peek()?;
        if kind(byte) != Some(Kind::Map) {
            let raw = self.string()?;
            return match std::str::from_utf8(raw) {
                Ok(name) => visitor.visit_enum(name.into_deserializer()),
                Err(_) => visitor.visit_enum(self.replace_invalid_utf8(raw)?.into_deserializer()),
            };
        }
        self.r.byte()?;
        let len = self.r.map_len(byte)?;
        if len != 1 {
            return Err(de::Error::invalid_length(usize::try_from(len).unwrap_or(usize::MAX), &"a map of one variant"));
        }
        self.within(Parts { left: 2, keyed: true, many: false }, |items| visitor.visit_enum(items))
    }

    /// Reads a key as the bytes of a string, valid UTF-8 or not, so that a lookup needs no check.
    #[cfg_attr(not(debug_assertions), inline(always))]
    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if const { size_of::<V>() == 0 } {
            return self.serde_key(visitor);
        }
        visitor.visit_borrowed_bytes(self.string()?)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.unknown += usize::from(!is_absent(self.r.peek()?));
        self.skip_unknown()?;
        visitor.visit_unit()
    }
}

/// Reads no field of a structure; all are skipped.
struct NoFields;

impl<'de> Visitor<'de> for NoFields {
    type Value = ();

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an empty structure")
    }

    fn visit_map<A: de::MapAccess<'de>>(self, _: A) -> std::result::Result<(), A::Error> {
        Ok(())
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, _: A) -> std::result::Result<(), A::Error> {
        Ok(())
    }
}

/// How a string that is not UTF-8 is passed to a visitor that has asked for a value of any type.
#[derive(Clone, Copy)]
enum Text {
    /// Passes invalid UTF-8 to the visitor as a byte string, which is part of serde's ordinary data model.
    OrBytes,
    /// Passes invalid UTF-8 as the enum variant [`ExtOrText::Text`], so that `Value` can tell it from a byte string.
    Exact,
}
