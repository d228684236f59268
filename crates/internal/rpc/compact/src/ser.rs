//! The serde `Serializer` of the compact form, a variant of MessagePack that writes a struct's field names only once in each message.
mod containers; // lists, maps and records
mod pack; // lists of one kind of number
pub(crate) mod put; // scalars and the heads of containers
mod shapes; // numbers the lists of field names
mod two_forms; // values with a readable and a binary representation

use std::{cell::Cell, fmt::Display, io::Write, ops::Range};

use proconsul_msgpack::{DEPTH_MAX, EncodeError, internal::DIALECT_TYPE};
use serde::{Serialize, Serializer, ser::Error};

pub(crate) use self::two_forms::HashedParts;
use self::{
    containers::{Fields, Items},
    put::Counted,
    shapes::{Node, Shapes},
    two_forms::TwoForms,
};
use crate::{
    ENVELOPE_BYTES, Gaps,
    error::BoxedError,
    marker as m,
    message::write_envelope,
    shared,
    survey::{self, Counts},
};

type Result<T = (), E = BoxedError> = std::result::Result<T, E>;

/// Whether [`encode_into`] has written the message, or the caller must encode the value as Consul's MessagePack instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EncodeVerdict {
    /// The message is appended.
    Written,
    /// Nothing is appended. The value has a type of `proconsul-msgpack`, such as a Go string, which only Consul's dialect carries exactly.
    NeedsDialect,
}

/// Appends the message of `value` to `out`. After an error `out` is as long as before.
///
/// A value whose `Serialize` differs between human-readable and binary formats is written in both representations, unless the text only
/// spells the bytes in hex. `Some(None)` gets a marker that distinguishes it from `None`. Prefer
/// [`encode_verified`](crate::encode_verified) for a type that has `Deserialize`: it omits what the type does not need.
///
/// # Errors
/// The value is nested deeper than a decoder allows, is longer than 4 GiB, or its `Serialize` fails.
pub fn encode_into<T: Serialize + ?Sized>(out: &mut Vec<u8>, value: &T) -> Result<EncodeVerdict, EncodeError> {
    let mut encoder = Encoder::begin(out, None);
    let result = encoder.value(value);
    Ok(encoder.finish(result)?)
}

/// The values in an encoded message that the sender has to check by decoding the message itself: those whose human-readable representation
/// may lose information, and those such as `Some(None)`.
pub(crate) struct Doubts {
    pub(crate) parts: Option<HashedParts>,
    pub(crate) has_null_some: bool,
}

/// As [`encode_into`], but a value with a human-readable and a binary representation is written only in the human-readable one.
///
/// That may lose information. The returned [`Doubts`] list such values, and the caller must check them before it sends the message.
///
/// If `gaps` is given, it must be empty. If there is nothing to check, large shared byte strings are put there, and not copied into `out`.
#[inline]
pub(crate) fn encode<T: Serialize + ?Sized>(
    out: &mut Vec<u8>,
    gaps: Option<&mut Gaps>,
    value: &T,
) -> Result<(EncodeVerdict, Doubts), EncodeError> {
    let mut encoder = Encoder::begin(out, gaps);
    encoder.two_forms.hashes = Some(Vec::new());
    let result = encoder.value(value);
    let outcome = encoder.finish(result)?;
    Ok((outcome, Doubts { parts: encoder.two_forms.take_hashed(encoder.start), has_null_some: encoder.has_null_some }))
}

/// How an encoder writes the head of a tuple.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tuples {
    Plain,
    /// A tuple's header always has a 32-bit length, which sets it apart from a short list.
    ///
    /// The code that compares a decoded value with its message needs this, because a tuple's order matters, while a list may be a set.
    Marked,
}

/// A value of any type with `Serialize`, which can be compared with a message or with another value.
pub(crate) trait Reencode {
    /// Encodes the value as a whole message. Returns `None` if that fails.
    ///
    /// A type of `proconsul-msgpack` is written as in JSON, which may lose information, so the message serves only for comparisons.
    fn reencode(&self, tuples: Tuples) -> Option<Vec<u8>>;

    /// See [`survey::counts`].
    fn counts(&self, is_human_readable: bool) -> Counts;

    /// See [`survey::hash_parts`].
    fn hash_parts(&self, hashes: &mut Vec<u64>) -> Result;
}

impl<T: Serialize> Reencode for T {
    fn counts(&self, is_human_readable: bool) -> Counts {
        survey::counts(self, is_human_readable)
    }

    fn hash_parts(&self, hashes: &mut Vec<u64>) -> Result {
        survey::hash_parts(self, hashes)
    }

    fn reencode(&self, tuples: Tuples) -> Option<Vec<u8>> {
        let mut message = Vec::new();
        let mut encoder = Encoder { tuples, is_for_comparison: true, ..Encoder::begin(&mut message, None) };
        let result = encoder.value(self);
        matches!(encoder.finish(result), Ok(EncodeVerdict::Written)).then_some(message)
    }
}

struct Encoder<'o> {
    /// The caller's buffer, moved here while encoding. Because the encoder owns it, the compiler knows that writing a byte cannot change
    /// its length.
    out: Vec<u8>,
    /// The caller's `Vec`, which gets its contents back from the field `out` when encoding ends. If a `Serialize` panics, it stays empty.
    target: &'o mut Vec<u8>,
    /// The offset in `out` at which this message's header begins.
    start: usize,
    shapes: Shapes,
    /// The nesting depth. It is a `usize`, because with a `u16` the compiler loads more bytes than it has stored, which stalls the
    /// processor in each container.
    depth: usize,
    /// The value contains a type of `proconsul-msgpack`.
    needs_dialect: bool,
    /// The message is never sent, so a type of `proconsul-msgpack` is written in its human-readable form.
    is_for_comparison: bool,
    two_forms: TwoForms,
    /// The message has a value such as `Some(None)`, for which a marker byte was written. The sender then checks whether its type needs
    /// that marker.
    has_null_some: bool,
    gaps: Option<&'o mut Gaps>,
    tuples: Tuples,
}

impl<'o> Encoder<'o> {
    #[inline]
    fn begin(out: &'o mut Vec<u8>, gaps: Option<&'o mut Gaps>) -> Self {
        let start = out.len();
        out.extend_from_slice(&[0; ENVELOPE_BYTES]);
        Self {
            out: std::mem::take(out),
            target: out,
            start,
            shapes: Shapes::default(),
            depth: 0,
            needs_dialect: false,
            is_for_comparison: false,
            two_forms: TwoForms::default(),
            has_null_some: false,
            gaps,
            tuples: Tuples::Plain,
        }
    }

    #[inline]
    fn finish(&mut self, result: Result) -> Result<EncodeVerdict> {
        let has_doubts = self.two_forms.has_alternatives() || self.has_null_some;
        if self.gaps.is_some() && (has_doubts || self.needs_dialect || result.is_err()) {
            self.fill_gaps();
        }
        std::mem::swap(self.target, &mut self.out);
        let Self { target, shapes, needs_dialect, two_forms, gaps, .. } = self;
        let (out, start) = (&mut **target, self.start);
        let value_bytes = out.len() - start - ENVELOPE_BYTES;
        shapes.finish(out);
        if *needs_dialect {
            out.truncate(start);
            return Ok(EncodeVerdict::NeedsDialect);
        }
        let result = result.and_then(|()| two_forms.append_to(out, start)).and_then(|()| {
            let table_bytes = out.len() - start - ENVELOPE_BYTES - value_bytes;
            Ok(write_envelope(&mut out[start..], value_bytes + gaps.as_deref().map_or(0, Gaps::bytes), table_bytes)?)
        });
        result.map(|()| EncodeVerdict::Written).inspect_err(|_| out.truncate(start))
    }

    /// Copies into the output the large byte strings that were so far only referenced. The sender needs the whole message in one buffer to
    /// check it by decoding it.
    #[cold]
    fn fill_gaps(&mut self) {
        if let Some(gaps) = self.gaps.take() {
            std::mem::take(gaps)
                .fill(&mut self.out, |position, bytes| self.two_forms.shift(position, bytes.cast_signed()));
        }
    }

    /// Writes a value. If its `Serialize` has called `is_human_readable`, `end_part` then handles its binary representation.
    #[inline]
    fn value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
        let is_part = Cell::new(false);
        let result = value.serialize(ValueEncoder { encoder: self, is_part: &is_part });
        if is_part.get() { self.end_part(value, result) } else { result }
    }

    /// Completes the header of the struct at `start` on the slow path.
    ///
    /// That is needed if its list of field names is new to the message, if that list's index exceeds one byte, or if the struct is written
    /// as a map.
    #[inline(never)]
    fn end_other_record(&mut self, start: usize, node: Node, entries: usize) -> Result {
        if node == Node::ROOT {
            return self.replace_head(start..start + 2, Counted::Map, entries);
        }
        let number = self.shapes.number(node)?;
        match u8::try_from(number) {
            Ok(number) => self.out[start + 1] = number,
            Err(_) => self.replace_head(start..start + 2, Counted::Record, number)?,
        }
        Ok(())
    }

    /// Rewrites the header at `place` of a list, map or struct whose content is already written, and adjusts the recorded offsets after it.
    fn replace_head(&mut self, place: Range<usize>, kind: Counted, number: usize) -> Result {
        let before = self.out.len();
        put::replace_head(&mut self.out, place.clone(), kind, number)?;
        let distance = self.out.len().wrapping_sub(before).cast_signed();
        self.two_forms.shift(place.end, distance);
        if let Some(gaps) = &mut self.gaps {
            gaps.shift(place.end, distance);
        }
        Ok(())
    }

    #[inline]
    fn enter(&mut self) -> Result {
        self.depth += 1;
        if self.depth > DEPTH_MAX.into() { Err(too_deep()) } else { Ok(()) }
    }

    /// Returns the cached node for the list of field names that consists of only `name`.
    ///
    /// Returns `None` on a cache miss, and while a value's binary representation is written, where structs are maps with inline names.
    #[inline]
    fn known_first(&self, name: &'static str) -> Option<Node> {
        self.shapes.known_first(name).filter(|_| !self.two_forms.is_binary)
    }

    /// Appends `name` to `shape`, the list of the current struct's field names so far. While a value's binary representation is written,
    /// structs are maps, so it writes the name as a key instead.
    #[inline(never)]
    fn other_field(&mut self, shape: Node, name: &'static str) -> Result<Node> {
        if self.two_forms.is_binary {
            put::text(&mut self.out, name).map(|()| Node::ROOT)
        } else {
            self.shapes.then(shape, name)
        }
    }

    /// Begins a variant with content, which is a record with one field.
    #[inline]
    fn enter_variant(&mut self, variant: &'static str) -> Result {
        match self.known_first(variant).and_then(|shape| self.shapes.short_number(shape)) {
            Some(number) => put::marked(&mut self.out, m::RECORD8, [number]),
            None => self.other_variant(variant)?,
        }
        self.enter()
    }

    #[inline(never)]
    fn other_variant(&mut self, variant: &'static str) -> Result {
        if self.two_forms.is_binary {
            put::head(&mut self.out, Counted::Map, 1)?;
            return put::text(&mut self.out, variant);
        }
        let shape = self.shapes.then(Node::ROOT, variant)?;
        put::head(&mut self.out, Counted::Record, self.shapes.number(shape)?)
    }

    /// Inserts a `Some` marker before the nil at `start`, so that a decoder can tell `Some(None)` from `None`.
    #[cold]
    fn mark(&mut self, start: usize) -> Result {
        self.has_null_some = true;
        if self.depth + self.out.len() - start > usize::from(DEPTH_MAX) {
            return Err(too_deep());
        }
        self.out.insert(start, m::SOME);
        self.two_forms.include_mark(start);
        Ok(())
    }
}

#[cold]
fn too_deep() -> BoxedError {
    Error::custom(format_args!("it is nested deeper than {DEPTH_MAX} levels: send a deep tree as a list of its nodes"))
}

/// The `Serializer` for one value.
struct ValueEncoder<'a, 'o> {
    encoder: &'a mut Encoder<'o>,
    /// Set if this value's `Serialize` calls `is_human_readable`, and that of no enclosing value has.
    ///
    /// The flag is a local variable of the caller and not a field of the encoder, so that the compiler can remove it where a `Serialize`
    /// is inlined. A field would have to be loaded again after each write to the output.
    is_part: &'a Cell<bool>,
}

macro_rules! integers {
    ($($method:ident($type:ty) => $put:ident,)*) => {$(
        #[inline]
        fn $method(self, number: $type) -> Result {
            put::$put(&mut self.encoder.out, number.into());
            Ok(())
        }
    )*};
}

impl<'a, 'o> Serializer for ValueEncoder<'a, 'o> {
    type Ok = ();
    type Error = BoxedError;
    type SerializeSeq = Items<'a, 'o>;
    type SerializeTuple = Items<'a, 'o>;
    type SerializeTupleStruct = Items<'a, 'o>;
    type SerializeTupleVariant = Items<'a, 'o>;
    type SerializeMap = Items<'a, 'o>;
    type SerializeStruct = Fields<'a, 'o>;
    type SerializeStructVariant = Fields<'a, 'o>;

    #[inline]
    fn is_human_readable(&self) -> bool {
        let TwoForms { is_asked, asked_at, is_binary, .. } = &self.encoder.two_forms;
        if *is_binary {
            return false;
        }
        if !is_asked.replace(true) {
            asked_at.set((self.encoder.out.len(), self.encoder.depth));
            self.is_part.set(true);
        }
        true
    }

    integers! {
        serialize_i8(i8) => int,
        serialize_i16(i16) => int,
        serialize_i32(i32) => int,
        serialize_i64(i64) => int,
        serialize_i128(i128) => wide_int,
        serialize_u8(u8) => uint,
        serialize_u16(u16) => uint,
        serialize_u32(u32) => uint,
        serialize_u64(u64) => uint,
        serialize_u128(u128) => wide_uint,
    }

    #[inline]
    fn serialize_bool(self, value: bool) -> Result {
        self.encoder.out.push(if value { m::TRUE } else { m::FALSE });
        Ok(())
    }

    #[inline]
    fn serialize_f32(self, number: f32) -> Result {
        put::f32(&mut self.encoder.out, number);
        Ok(())
    }

    #[inline]
    fn serialize_f64(self, number: f64) -> Result {
        put::f64(&mut self.encoder.out, number);
        Ok(())
    }

    fn serialize_char(self, letter: char) -> Result {
        self.serialize_str(letter.encode_utf8(&mut [0; 4]))
    }

    #[inline]
    fn serialize_str(self, text: &str) -> Result {
        put::text(&mut self.encoder.out, text)
    }

    /// Formats in place, where serde's default would allocate a string.
    fn collect_str<T: Display + ?Sized>(self, value: &T) -> Result {
        let start = self.encoder.out.len();
        self.encoder.out.extend_from_slice(&[m::STR8, 0]);
        write!(self.encoder.out, "{value}").map_err(BoxedError::custom)?;
        let length = self.encoder.out.len() - start - 2;
        match u8::try_from(length) {
            Ok(length) => self.encoder.out[start + 1] = length,
            Err(_) => put::replace_head(&mut self.encoder.out, start..start + 2, Counted::Str, length)?,
        }
        Ok(())
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Result {
        // Reference a large byte string instead of copying it, except within a value that has called `is_human_readable`. That value's
        // encoded bytes are compared and moved later, so they must be contiguous.
        if let Some(gaps) = &mut self.encoder.gaps
            && !self.encoder.two_forms.is_asked.get()
            && let Some(content) = shared(bytes)
        {
            put::head(&mut self.encoder.out, Counted::Bytes, bytes.len())?;
            gaps.places.push(self.encoder.out.len());
            gaps.contents.push(content);
            return Ok(());
        }
        put::string(&mut self.encoder.out, Counted::Bytes, bytes)
    }

    #[inline]
    fn serialize_none(self) -> Result {
        self.encoder.out.push(m::NIL);
        Ok(())
    }

    /// `Some` is written as its content, as in JSON. So a field can become optional without breaking a peer.
    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result {
        let start = self.encoder.out.len();
        self.encoder.value(value)?;
        if let Some(&(m::NIL | m::SOME)) = self.encoder.out.get(start) { self.encoder.mark(start) } else { Ok(()) }
    }

    #[inline]
    fn serialize_unit(self) -> Result {
        self.serialize_none()
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result {
        self.encoder.out.push(m::UNIT_STRUCT);
        Ok(())
    }

    #[inline]
    fn serialize_unit_variant(self, _: &'static str, _: u32, variant: &'static str) -> Result {
        put::inlined_text(&mut self.encoder.out, variant)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: &'static str, value: &T) -> Result {
        // The types of `proconsul-msgpack`, such as a Go string, write their JSON form to a human-readable format like this one. That would
        // replace invalid UTF-8 and drop unknown fields.
        if name == DIALECT_TYPE && !self.encoder.two_forms.is_binary {
            if self.encoder.is_for_comparison {
                // Write the type as if it were inside a value with two representations, so that it gets no binary representation.
                let is_asked = self.encoder.two_forms.is_asked.replace(true);
                let result = self.encoder.value(value);
                self.encoder.two_forms.is_asked.set(is_asked);
                return result;
            }
            self.encoder.needs_dialect = true;
            // The caller never sees this error, which only stops the encoding early. `finish` sees the flag, and returns the verdict
            // `NeedsDialect`.
            return Err(Error::custom("only Consul's dialect carries this value"));
        }
        self.encoder.value(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result {
        self.encoder.enter_variant(variant)?;
        self.encoder.value(value)?;
        self.encoder.depth -= 1;
        Ok(())
    }

    #[inline]
    fn serialize_seq(self, length: Option<usize>) -> Result<Items<'a, 'o>> {
        self.encoder.items(Counted::List, length, 1)
    }

    #[inline]
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, elements: I) -> Result {
        let elements = elements.into_iter();
        let (least, most) = elements.size_hint();
        self.serialize_seq(most.filter(|most| *most == least))?.collect(elements)
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn serialize_tuple(self, length: usize) -> Result<Items<'a, 'o>> {
        self.encoder.tuple(length, 1)
    }

    #[inline]
    fn serialize_tuple_struct(self, _: &'static str, length: usize) -> Result<Items<'a, 'o>> {
        self.encoder.tuple(length, 1)
    }

    #[inline]
    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Items<'a, 'o>> {
        self.encoder.enter_variant(variant)?;
        self.encoder.tuple(length, 2)
    }

    #[inline]
    fn serialize_map(self, length: Option<usize>) -> Result<Items<'a, 'o>> {
        self.encoder.items(Counted::Map, length, 1)
    }

    #[inline]
    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Fields<'a, 'o>> {
        self.encoder.fields(1)
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Fields<'a, 'o>> {
        self.encoder.enter_variant(variant)?;
        self.encoder.fields(2)
    }
}
