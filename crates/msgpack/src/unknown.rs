//! Unknown fields at any depth of an encoded value: finding them by the value's shape, and putting them back.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use serde::Serialize;

use crate::error::{DecodeError, EncodeError, Kind};
use crate::marker as m;
use crate::reader::{Reader, kind};
use crate::rest::{Rest, Verbatim};
use crate::shape::{Shape, Shaped, StructShape};
use crate::{DEPTH_MAX, GoStr, Value};

/// The fields of an encoded structure that its Rust type does not declare. This includes the unknown fields of nested structures that
/// cannot store them themselves.
///
/// A field that is nil or the empty string is left out, because Go reads a missing field as the same. A zero or `false` is kept:
/// it may be the target of a pointer, which differs from nil.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnknownFields {
    pub(crate) own: Rest,
    pub(crate) below: BTreeMap<Step, UnknownFields>,
}

/// One step of a path into a value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    /// Descends into the structure field or map entry with this key.
    Key(GoStr),
    /// Descends into the list element at this index.
    Index(usize),
}

impl UnknownFields {
    /// No fields.
    pub const NONE: &'static Self = &Self { own: Rest::new(), below: BTreeMap::new() };

    /// Collects the unknown (undeclared) fields that `value` and the structures nested in it have preserved from decoding. It finds them by
    /// encoding `value`.
    pub fn within<T: Serialize + Shaped>(value: &T) -> Self {
        let mut all = Self::default();
        // Errors can be ignored: neither `to_vec` nor `find_unknown` fails for a value that came from the decoder.
        if let Ok(bytes) = crate::to_vec(value) {
            let _ = find_unknown(T::shape(), &bytes, |field| all.add(field));
        }
        all
    }

    /// Collects the unknown fields of an encoded structure, except for the fields that an inner structure keeps itself.
    pub(crate) fn left_to(shape: Shape, bytes: &[u8]) -> Self {
        let mut left = Self::default();
        let mut walk = Walk { path: Vec::new(), enters_keepers: false, found: &mut |field| left.add(field) };
        // The error can be ignored: these bytes have already been decoded as the type that `shape` describes, so they are well-formed.
        let _ = walk.value(&mut Reader::new(bytes), shape, false);
        left
    }

    fn add(&mut self, field: &UnknownField<'_>) {
        let holder = field.path.iter().fold(self, |at, step| at.below.entry(step.clone()).or_default());
        holder.insert(field.key.into(), Verbatim::from_encoding(Bytes::copy_from_slice(field.value)));
    }

    /// Returns true if there is no field, at any depth.
    pub fn is_empty(&self) -> bool {
        self.own.is_empty() && self.below.is_empty()
    }

    /// Returns the unknown field `key` at the top level of the structure. Unknown fields of nested structures are not searched.
    pub fn get(&self, key: &str) -> Option<&Verbatim> {
        self.own.get(key.as_bytes())
    }

    /// Returns the unknown fields within the value of a known field.
    pub(crate) fn of_field(&self, key: &'static str) -> Option<&Self> {
        self.below.get(&Step::Key(GoStr::from_static(key)))
    }

    /// Adds or replaces a field of the structure itself. It is never written if the structure has a field with this key.
    pub fn insert(&mut self, key: GoStr, value: Verbatim) {
        self.own.insert(key, value);
    }

    /// Returns a copy with `prefix` prepended to each top-level key. Use it to move unknown fields to a structure that names its fields
    /// differently, such as `ServicePort` for `Port`.
    #[must_use]
    pub fn with_prefix(&self, prefix: &str) -> Self {
        let longer = |key: &GoStr| GoStr::from([prefix.as_bytes(), key].concat());
        let step = |step: &Step| match step {
            Step::Key(key) => Step::Key(longer(key)),
            Step::Index(index) => Step::Index(*index),
        };
        Self {
            own: self.own.iter().map(|(key, value)| (longer(key), value.clone())).collect(),
            below: self.below.iter().map(|(at, fields)| (step(at), fields.clone())).collect(),
        }
    }

    /// Returns a copy without the fields that are a zero value of Go.
    #[must_use]
    pub fn without_zeros(&self) -> Self {
        let own = self.own.iter().filter(|(_, value)| !is_zero(value.as_bytes()));
        let below = self.below.iter().map(|(at, fields)| (at.clone(), fields.without_zeros()));
        Self {
            own: own.map(|(key, value)| (key.clone(), value.clone())).collect(),
            below: below.filter(|(_, fields)| !fields.is_empty()).collect(),
        }
    }

    /// Returns bytes that differ for different fields, as input for a hash; none if there is no field.
    pub fn fingerprint(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (key, value) in &self.own {
            out.extend([&key.len().to_be_bytes(), key.as_bytes(), value.as_bytes()].concat());
        }
        for (at, fields) in &self.below {
            out.extend([format!("{at}{{").as_bytes(), &fields.fingerprint(), b"}"].concat());
        }
        out
    }

    /// Adds the unknown fields to an encoded value. A field that the value already has is not replaced. Unknown fields within an element or
    /// a field that the value does not contain are dropped.
    pub(crate) fn add_to(&self, encoded: &[u8]) -> Result<Verbatim, EncodeError> {
        let malformed = |cause: DecodeError| <EncodeError as serde::ser::Error>::custom(cause);
        let part = |at: Step, r: &mut Reader<'_>| {
            let bytes = r.skipped().map_err(malformed)?;
            match self.below.get(&at) {
                Some(fields) => fields.add_to(bytes),
                None => Ok(Verbatim::from_encoding(Bytes::copy_from_slice(bytes))),
            }
        };
        let mut r = Reader::new(encoded);
        let byte = r.byte().map_err(malformed)?;
        let bytes = match kind(byte) {
            Some(Kind::Map) => {
                let mut fields = self.own.clone();
                for _ in 0..r.map_len(byte).map_err(malformed)? {
                    let key = GoStr::from(key(&mut r).map_err(malformed)?);
                    fields.insert(key.clone(), part(Step::Key(key), &mut r)?);
                }
                crate::to_vec(&fields)?
            }
            Some(Kind::List) => {
                let places = 0..r.list_len(byte).map_err(malformed)? as usize;
                crate::to_vec(&places.map(|at| part(Step::Index(at), &mut r)).collect::<Result<Vec<_>, _>>()?)?
            }
            _ => encoded.to_vec(),
        };
        Ok(Verbatim::from_encoding(bytes.into()))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key(key) => write!(f, "{key}."),
            Self::Index(index) => write!(f, "{index}."),
        }
    }
}

/// An unknown field that [`find_unknown`] found. `Display` shows its path, such as `Service.Proxy.Upstreams.0.Weight`.
#[derive(Debug)]
#[non_exhaustive]
pub struct UnknownField<'a> {
    path: &'a [Step],
    /// Rust's name of the structure that has the field.
    pub structure: &'static str,
    /// Key of the field.
    pub key: &'a [u8],
    /// Encoded value of the field.
    pub value: &'a [u8],
    /// True if the unknown field survives decoding, because the structure that has it, or an enclosing structure, preserves unknown fields.
    pub is_kept: bool,
}

impl UnknownField<'_> {
    /// Returns true for a field of the outermost structure.
    pub fn is_top_level(&self) -> bool {
        self.path.is_empty()
    }

    /// Returns true if the value is a zero value of Go: zero, `false`, empty, or a structure of such values.
    pub fn is_zero(&self) -> bool {
        is_zero(self.value)
    }
}

impl fmt::Display for UnknownField<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.iter().try_for_each(|step| step.fmt(f))?;
        f.write_str(&String::from_utf8_lossy(self.key))
    }
}

/// Reports every field of an encoded value that its shape does not have, except those that are nil or the empty string. It does not
/// look into raw values that hold an encoding.
///
/// # Errors
/// The bytes are not a value, or its known parts nest deeper than [`DEPTH_MAX`].
pub fn find_unknown(shape: Shape, bytes: &[u8], mut found: impl FnMut(&UnknownField<'_>)) -> Result<(), DecodeError> {
    Walk { path: Vec::new(), enters_keepers: true, found: &mut found }.value(&mut Reader::new(bytes), shape, false)
}

/// Returns true if a value that begins with this byte means the same to Go as a missing field.
#[inline]
pub(crate) fn is_absent(first_byte: u8) -> bool {
    matches!(first_byte, m::NIL | m::FIXRAW)
}

fn is_zero(encoded: &[u8]) -> bool {
    fn of(value: &Value) -> bool {
        match value {
            Value::Nil | Value::Bool(false) | Value::Int(0) | Value::Uint(0) => true,
            Value::F64(number) => *number == 0.0,
            Value::Str(text) => text.is_empty() || is_zero_time(text),
            Value::Bytes(bytes) => bytes.is_empty(),
            Value::List(items) => items.is_empty(),
            Value::Map(fields) => fields.iter().all(|(_, value)| of(value)),
            _ => false,
        }
    }
    crate::from_slice(encoded).is_ok_and(|value| of(&value))
}

/// Returns true for the binary form of Go's zero time: version 1, no seconds, no nanoseconds, and UTC.
fn is_zero_time(bytes: &[u8]) -> bool {
    bytes == b"\x01\0\0\0\0\0\0\0\0\0\0\0\0\xff\xff"
}

fn key<'de>(r: &mut Reader<'de>) -> Result<&'de [u8], DecodeError> {
    let byte = r.byte()?;
    r.raw(byte)
}

/// Traverses an encoded value alongside the description of its Rust type (a [`Shape`]), and reports each field that the type does not
/// declare.
struct Walk<'a> {
    path: Vec<Step>,
    /// Whether to descend into nested structures that preserve their unknown fields themselves (`#[wire(rest)]`). If false, their unknown
    /// fields are not reported.
    enters_keepers: bool,
    found: &'a mut dyn FnMut(&UnknownField<'_>),
}

impl Walk<'_> {
    fn value(&mut self, r: &mut Reader<'_>, shape: Shape, is_kept: bool) -> Result<(), DecodeError> {
        match (shape, kind(r.peek()?)) {
            (Shape::Optional(content), _) => self.value(r, content(), is_kept),
            (Shape::Struct(structure), Some(Kind::Map | Kind::List)) => self.structure(r, &structure(), is_kept),
            (Shape::List(item), Some(Kind::List)) => {
                let byte = r.byte()?;
                (0..r.list_len(byte)? as usize).try_for_each(|at| self.part(r, Step::Index(at), item, is_kept))
            }
            (Shape::Map(item), Some(Kind::Map)) => {
                let byte = r.byte()?;
                (0..r.map_len(byte)?).try_for_each(|_| {
                    let key = key(r)?.into();
                    self.part(r, Step::Key(key), item, is_kept)
                })
            }
            _ => r.skip_value(),
        }
    }

    fn part(&mut self, r: &mut Reader<'_>, at: Step, shape: fn() -> Shape, is_kept: bool) -> Result<(), DecodeError> {
        if self.path.len() >= usize::from(DEPTH_MAX) {
            return Err(DecodeError::TooDeep);
        }
        self.path.push(at);
        self.value(r, shape(), is_kept)?;
        self.path.pop();
        Ok(())
    }

    fn structure(&mut self, r: &mut Reader<'_>, of: &StructShape, is_kept: bool) -> Result<(), DecodeError> {
        if of.keeps_rest && !self.enters_keepers && !self.path.is_empty() {
            return r.skip_value();
        }
        let (byte, is_kept) = (r.byte()?, is_kept || of.keeps_rest);
        if kind(byte) == Some(Kind::List) {
            // The structure is encoded as a list. Elements beyond the known fields have no key, so they cannot be kept.
            return (0..r.list_len(byte)?).try_for_each(|at| {
                match of.fields.iter().find(|field| field.position as u64 == at) {
                    Some(field) => self.part(r, Step::Key(GoStr::from_static(field.key)), field.shape, is_kept),
                    None => r.skip_value(),
                }
            });
        }
        for _ in 0..r.map_len(byte)? {
            let key = key(r)?;
            if let Some(field) = std::str::from_utf8(key).ok().and_then(|key| of.get(key)) {
                self.part(r, Step::Key(GoStr::from_static(field.key)), field.shape, is_kept)?;
            } else if is_absent(r.peek()?) {
                r.skip_value()?;
            } else {
                let value = r.skipped()?;
                (self.found)(&UnknownField { path: &self.path, structure: of.name, key, value, is_kept });
            }
        }
        Ok(())
    }
}
