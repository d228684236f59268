//! Unknown fields that a structure keeps and writes back: those that a newer peer added.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde::ser::{Serialize, SerializeMap, SerializeStruct, Serializer};

use crate::fields::{Fields, FromMap, Order, ReadFields, read_by_position};
use crate::marked::{self, Unmarked};
use crate::shape::{Shape, Shaped};
use crate::{EncodeError, GoStr, UnknownFields, Value};

/// The name with which `Verbatim` calls serde's `serialize_newtype_struct`. It tells this crate's encoder that the content is already
/// encoded, and must be copied unchanged.
pub(crate) const VERBATIM: &str = "proconsul_msgpack::Verbatim";

/// Unknown fields of a structure, by key: the type of a field marked `#[wire(rest)]`.
///
/// ```
/// use proconsul_msgpack::{Rest, Wire, from_slice, to_vec};
///
/// #[derive(Default, Wire)]
/// struct Known {
///     name: String,
///     #[wire(rest)]
///     rest: Rest,
/// }
/// let newer = b"\x83\xa3Age\x07\xa4Name\xa1x\xa3Zip\x92\xc3\xc0";
/// let known: Known = from_slice(newer)?;
/// assert_eq!(known.rest.len(), 2);
/// assert_eq!(to_vec(&known)?, newer);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub type Rest = BTreeMap<GoStr, Verbatim>;

/// A value kept in its encoded form, and written back byte for byte.
///
/// In human-readable formats, it is written as the decoded value.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Verbatim(Bytes);

impl Verbatim {
    /// Creates a value from its encoding. The bytes are not checked: they must be exactly one value.
    pub fn from_encoding(encoding: Bytes) -> Self {
        Self(encoding)
    }

    /// Returns the value's encoding.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Decodes the value.
    ///
    /// # Errors
    /// The value is nested deeper than [`crate::DEPTH_MAX`].
    pub fn value(&self) -> Result<Value, crate::DecodeError> {
        crate::from_slice(&self.0)
    }
}

impl Default for Verbatim {
    /// Returns nil.
    fn default() -> Self {
        Self(Bytes::from_static(&[crate::marker::NIL]))
    }
}

impl TryFrom<&Value> for Verbatim {
    type Error = EncodeError;

    fn try_from(value: &Value) -> Result<Self, Self::Error> {
        crate::to_vec(value).map(|bytes| Self(bytes.into()))
    }
}

impl fmt::Debug for Verbatim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.value() {
            Ok(value) => fmt::Debug::fmt(&value, f),
            Err(_) => write!(f, "{} bytes", self.0.len()),
        }
    }
}

impl Shaped for Verbatim {
    fn shape() -> Shape {
        Shape::Any
    }
}

impl Serialize for Verbatim {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        marked::serialize(self, serializer)
    }
}

impl Serialize for Unmarked<'_, Verbatim> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(verbatim) = self;
        if serializer.is_human_readable() {
            return verbatim.value().map_err(serde::ser::Error::custom)?.serialize(serializer);
        }
        serializer.serialize_newtype_struct(VERBATIM, &ByteString(&verbatim.0))
    }
}

struct ByteString<'a>(&'a [u8]);

impl Serialize for ByteString<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

impl<'de> Deserialize<'de> for Verbatim {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return Self::try_from(&Value::deserialize(deserializer)?).map_err(de::Error::custom);
        }
        deserializer.deserialize_newtype_struct(VERBATIM, VerbatimVisitor)
    }
}

struct VerbatimVisitor;

impl<'de> Visitor<'de> for VerbatimVisitor {
    type Value = Verbatim;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_borrowed_bytes<E: de::Error>(self, bytes: &'de [u8]) -> Result<Verbatim, E> {
        Ok(Verbatim(crate::shared::share(bytes)))
    }
}

/// A structure that keeps unknown fields.
pub trait KeepsRest: Fields {
    /// Returns the kept fields.
    fn rest(&self) -> &Rest;

    /// Returns the kept fields, to change them.
    fn rest_mut(&mut self) -> &mut Rest;
}

/// Writes a structure's known fields together with the unknown fields that it preserved when it was decoded, as one map sorted by key.
///
/// # Errors
/// An error of a field's value or of `serializer`.
#[cold]
#[inline(never)]
pub fn write_with_rest<T: KeepsRest, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    write_fields(value, Further { rest: value.rest(), is_left_out: |_| false, inner: UnknownFields::NONE }, serializer)
}

/// Fields that a structure's Rust type does not declare, such as those from a newer peer, to be written along with its declared fields.
pub(crate) struct Further<'a> {
    /// The unknown fields to write at the top level of the structure.
    pub(crate) rest: &'a Rest,
    /// A filter on the unknown fields in `rest`: a field is omitted from the output if this returns true for its key.
    pub(crate) is_left_out: fn(&[u8]) -> bool,
    /// The unknown fields to write inside the values of the structure's declared fields, such as a nested structure.
    pub(crate) inner: &'a UnknownFields,
}

/// Writes a structure's declared fields together with the unknown fields in `further`, as one map sorted by key.
#[inline]
pub(crate) fn write_fields<T: Fields, S: Serializer>(
    value: &T,
    further: Further<'_>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let write_field = |number, out: &mut Entries<'_, S::SerializeMap>| value.write_field(number, out);
    write_merged(T::NAMES, T::ORDER, value.fields_present(), &write_field, further, serializer)
}

/// A callback that writes one declared field of a structure, given the field's index, as an entry of the output map.
type WriteField<'a, M> = dyn Fn(usize, &mut Entries<'_, M>) -> Result<(), <M as SerializeMap>::Error> + 'a;

/// Writes one map, sorted by key, of a structure's declared fields and its preserved unknown fields. It is not generic over the structure's
/// type, so one copy of the code serves all structures.
#[inline(never)]
fn write_merged<S: Serializer>(
    keys: &[&str],
    order: &Order,
    fields_present: usize,
    write_field: &WriteField<'_, S::SerializeMap>,
    Further { rest, is_left_out, inner }: Further<'_>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let rest = rest.iter().filter(|(key, _)| !is_left_out(key));
    // Unknown fields of nested values are spliced into those values' MessagePack bytes. A format such as JSON has no such bytes, so it
    // omits these fields.
    let inner = if serializer.is_human_readable() { UnknownFields::NONE } else { inner };
    let mut out = Entries(serializer.serialize_map(Some(fields_present + rest.clone().count()))?, inner);
    let mut rest = rest.peekable();
    for &number in order.as_slice() {
        let number = usize::from(number);
        while let Some((key, kept)) = rest.next_if(|(key, _)| key.as_bytes() < keys[number].as_bytes()) {
            out.0.serialize_entry(key, kept)?;
        }
        write_field(number, &mut out)?;
    }
    for (key, kept) in rest {
        out.0.serialize_entry(key, kept)?;
    }
    out.0.end()
}

/// A map serializer that accepts a structure's fields. Before it writes a field, it puts back any unknown fields that were found inside
/// that field's value during decoding.
struct Entries<'a, M>(M, &'a UnknownFields);

impl<M: SerializeMap> Entries<'_, M> {
    /// Writes the field `key`. Its value is the MessagePack encoding `known`, with the unknown fields `inner` inserted into it.
    #[inline(never)]
    fn write_completed(
        &mut self,
        key: &str,
        known: Result<Vec<u8>, EncodeError>,
        inner: &UnknownFields,
    ) -> Result<(), M::Error> {
        let whole = known.and_then(|known| inner.add_to(&known));
        self.0.serialize_entry(key, &whole.map_err(serde::ser::Error::custom)?)
    }
}

impl<M: SerializeMap> SerializeStruct for Entries<'_, M> {
    type Ok = M::Ok;
    type Error = M::Error;

    #[inline(never)]
    fn serialize_field<T: Serialize + ?Sized>(&mut self, key: &'static str, value: &T) -> Result<(), M::Error> {
        match self.1.of_field(key) {
            None => self.0.serialize_entry(key, value),
            Some(inner) => self.write_completed(key, crate::to_vec(value), inner),
        }
    }

    fn end(self) -> Result<M::Ok, M::Error> {
        self.0.end()
    }
}

/// Decodes a structure into `place`, and stores fields that its type does not declare in its [`Rest`].
///
/// If the structure is encoded as a list of values by position, surplus values are dropped, because they have no key to be stored under.
///
/// # Errors
/// An error of a field's type or of the format.
#[inline(never)]
pub fn read_with_rest<'de, T: ReadFields<'de> + KeepsRest, D: Deserializer<'de>>(
    name: &'static str,
    deserializer: D,
    place: &mut T,
) -> Result<(), D::Error> {
    crate::de::memory::charge_struct::<T, D::Error>()?;
    crate::buffered::deserialize_struct(deserializer, name, T::NAMES, RestVisitor(place))
}

/// Reads known and unknown fields into a structure that has its default value.
struct RestVisitor<'a, T>(&'a mut T);

impl<'de, T: ReadFields<'de> + KeepsRest> Visitor<'de> for RestVisitor<'_, T> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a structure")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(number) = next_known_field(&mut map, T::field_number, self.0.rest_mut())? {
            self.0.read_field(number, &mut FromMap(&mut map))?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, seq: A) -> Result<(), A::Error> {
        read_by_position(self.0, seq)
    }
}

/// Reads fields into `rest` up to the key of a known field, and returns that field's number. `None` at the end of the map.
#[inline(never)]
fn next_known_field<'de, A: MapAccess<'de>>(
    map: &mut A,
    field_number: fn(&[u8]) -> Option<usize>,
    rest: &mut Rest,
) -> Result<Option<usize>, A::Error> {
    while let Some(key) = map.next_key_seed(KnownKeySeed(field_number))? {
        match key {
            Ok(number) => return Ok(Some(number)),
            Err(key) => rest.insert(key, map.next_value()?),
        };
    }
    Ok(None)
}

/// Reads a key as the number of its field, or as its bytes if it is unknown.
struct KnownKeySeed(fn(&[u8]) -> Option<usize>);

impl<'de> DeserializeSeed<'de> for KnownKeySeed {
    type Value = Result<usize, GoStr>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_identifier(self)
    }
}

impl Visitor<'_> for KnownKeySeed {
    type Value = Result<usize, GoStr>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field's name")
    }

    fn visit_bytes<E>(self, key: &[u8]) -> Result<Self::Value, E> {
        Ok((self.0)(key).ok_or_else(|| key.into()))
    }

    fn visit_str<E: de::Error>(self, key: &str) -> Result<Self::Value, E> {
        self.visit_bytes(key.as_bytes())
    }
}
