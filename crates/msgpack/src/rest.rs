//! Unknown fields that a structure keeps and writes back: those that a newer peer added.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use bytes::Bytes;
use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde::ser::{Serialize, SerializeMap, SerializeStruct, Serializer};

use crate::fields::{Fields, FromMap, FromSeq, ReadFields};
use crate::shape::{Shape, Shaped};
use crate::unknown::Step;
use crate::{GoStr, UnknownFields, Value};

/// Newtype name of a value whose bytes are written unchanged.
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
    type Error = crate::EncodeError;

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
        if serializer.is_human_readable() {
            return self.value().map_err(serde::ser::Error::custom)?.serialize(serializer);
        }
        serializer.serialize_newtype_struct(VERBATIM, &ByteString(&self.0))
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

/// Writes a structure with its kept fields, sorted by key.
///
/// # Errors
/// An error of a field's value or of `serializer`.
pub fn write_with_rest<T: KeepsRest, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    write_fields(value, value.rest().iter(), UnknownFields::NONE, serializer)
}

/// Writes a structure with further fields of its own, which are sorted by key, and with those that `inner` has for its parts.
pub(crate) fn write_fields<'a, T: Fields, S: Serializer>(
    value: &T,
    rest: impl Iterator<Item = (&'a GoStr, &'a Verbatim)> + Clone,
    inner: &UnknownFields,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let keys = T::NAMES;
    // The parts are completed in their encoded form, which a human-readable format does not have.
    let inner = if serializer.is_human_readable() { UnknownFields::NONE } else { inner };
    let mut out = Entries(serializer.serialize_map(Some(value.fields_present() + rest.clone().count()))?, inner);
    let mut rest = rest.peekable();
    for &number in T::ORDER.as_slice() {
        let number = usize::from(number);
        while let Some((key, kept)) = rest.next_if(|(key, _)| key.as_bytes() < keys[number].as_bytes()) {
            out.0.serialize_entry(key, kept)?;
        }
        value.write_field(number, &mut out)?;
    }
    for (key, kept) in rest {
        out.0.serialize_entry(key, kept)?;
    }
    out.0.end()
}

/// Adapts a map serializer to the fields of a structure, and adds unknown fields to their values.
struct Entries<'a, M>(M, &'a UnknownFields);

impl<M: SerializeMap> SerializeStruct for Entries<'_, M> {
    type Ok = M::Ok;
    type Error = M::Error;

    fn serialize_field<T: Serialize + ?Sized>(&mut self, key: &'static str, value: &T) -> Result<(), M::Error> {
        let Some(inner) = self.1.below.get(&Step::Key(GoStr::from_static(key))) else {
            return self.0.serialize_entry(key, value);
        };
        let whole = crate::to_vec(value).and_then(|known| inner.add_to(&known));
        self.0.serialize_entry(key, &whole.map_err(serde::ser::Error::custom)?)
    }

    fn end(self) -> Result<M::Ok, M::Error> {
        self.0.end()
    }
}

/// As [`crate::fields::read_struct`], but keeps unknown fields. Elements of a list beyond its fields are dropped, because they
/// have no key.
///
/// # Errors
/// An error of a field's type or of the format.
pub fn read_with_rest<'de, T: ReadFields<'de> + KeepsRest, D: Deserializer<'de>>(
    name: &'static str,
    deserializer: D,
) -> Result<T, D::Error> {
    crate::de::memory::charge_struct::<T, D::Error>()?;
    deserializer.deserialize_struct(name, T::NAMES, RestVisitor(PhantomData))
}

/// As [`read_with_rest`], in place. The old content is dropped.
///
/// # Errors
/// As [`read_with_rest`].
pub fn read_with_rest_in_place<'de, T: ReadFields<'de> + KeepsRest, D: Deserializer<'de>>(
    name: &'static str,
    deserializer: D,
    place: &mut T,
) -> Result<(), D::Error> {
    *place = read_with_rest(name, deserializer)?;
    Ok(())
}

struct RestVisitor<T>(PhantomData<T>);

impl<'de, T: ReadFields<'de> + KeepsRest> Visitor<'de> for RestVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a structure")
    }

    fn visit_unit<E>(self) -> Result<T, E> {
        Ok(T::default())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<T, A::Error> {
        let mut out = T::default();
        while let Some(key) = map.next_key_seed(Key::<T>(PhantomData))? {
            match key {
                Ok(number) => {
                    out.read_field(number, &mut FromMap(&mut map))?;
                }
                Err(key) => {
                    let value = map.next_value()?;
                    out.rest_mut().insert(key, value);
                }
            }
        }
        Ok(out)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<T, A::Error> {
        let mut out = T::default();
        for number in 0..T::NAMES.len() {
            if !out.read_field(number, &mut FromSeq(&mut seq))? {
                break;
            }
        }
        Ok(out)
    }
}

/// Reads a key as the number of its field, or as its bytes if it is unknown.
struct Key<T>(PhantomData<T>);

impl<'de, T: Fields> DeserializeSeed<'de> for Key<T> {
    type Value = Result<usize, GoStr>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_identifier(self)
    }
}

impl<T: Fields> Visitor<'_> for Key<T> {
    type Value = Result<usize, GoStr>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field's name")
    }

    fn visit_bytes<E>(self, key: &[u8]) -> Result<Self::Value, E> {
        Ok(T::field_number(key).ok_or_else(|| key.into()))
    }

    fn visit_str<E: de::Error>(self, key: &str) -> Result<Self::Value, E> {
        self.visit_bytes(key.as_bytes())
    }
}
