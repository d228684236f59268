//! Structures that keep unknown fields without a struct field for them. The unknown fields are attached to one of the structure's strings.
//!
//! The decoder counts the unknown fields that it skips. If the count grows while it reads such a structure, it also passes the structure's
//! encoded bytes to the visitor, which collects the unknown fields from them. A structure without unknown fields costs only one comparison.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, SeqAccess, Visitor};
use serde::ser::{Serialize, Serializer};

use crate::fields::Fields;
use crate::rest::{Further, Rest, write_fields};
use crate::shape::Shaped;
use crate::{GoStr, UnknownFields};

/// A special name for `deserialize_newtype_struct`. It makes this crate's decoder yield a structure and then, if that has unknown fields at
/// any depth, its encoded bytes.
pub(crate) const CARRIER: &str = "proconsul_msgpack::Carrier";

/// A structure with a field marked `#[wire(carrier)]`: a [`GoStr`] to which the structure's unknown fields are attached.
///
/// The unknown fields move and are cloned with that string, and the structure that has the string as its carrier encodes them again.
/// Assigning another string drops them, but [`GoStr::set_text`] keeps them. `==` ignores them.
///
/// ```
/// use proconsul_msgpack::{Carrier, GoStr, Wire, from_slice, to_vec};
///
/// #[derive(Clone, Default, Wire)]
/// struct Known {
///     #[wire(carrier)]
///     name: GoStr,
/// }
/// let newer = b"\x82\xa3Age\x07\xa4Name\xa1x";
/// let known: Known = from_slice(newer)?;
/// assert_eq!(known.name, "x");
/// assert!(known.unknown_fields().get("Age").is_some());
/// assert_eq!(to_vec(&known.clone())?, newer);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub trait Carrier: Serialize + Shaped + Sized {
    /// Returns the structure's string field marked `#[wire(carrier)]`, which stores the structure's unknown msgpack fields beside its text.
    fn carrier(&self) -> &GoStr;

    /// Returns a mutable reference to the string field marked `#[wire(carrier)]`, which also stores the structure's unknown fields.
    fn carrier_mut(&mut self) -> &mut GoStr;

    /// Returns false if neither the structure nor any value within it had unknown fields when it was decoded, and none were set since.
    #[inline]
    fn may_have_unknown_fields(&self) -> bool {
        self.carrier().attached().is_some()
    }

    /// Returns the unknown fields, except the fields that an inner structure keeps itself.
    #[inline]
    fn unknown_fields(&self) -> &UnknownFields {
        self.carrier().attached().unwrap_or(UnknownFields::NONE)
    }

    /// Replaces the unknown fields.
    fn set_unknown_fields(&mut self, fields: UnknownFields) {
        self.carrier_mut().attach(fields);
    }

    /// Replaces the unknown fields with the unknown fields of another structure.
    #[inline]
    fn copy_unknown_fields(&mut self, from: &impl Carrier) {
        if self.may_have_unknown_fields() || from.may_have_unknown_fields() {
            self.set_unknown_fields(from.unknown_fields().clone());
        }
    }
}

/// Returns true if two structures have the same unknown fields, at every depth. The comparison encodes both structures, unless neither has
/// any unknown fields.
#[inline]
pub fn same_unknown_fields<T: Carrier>(one: &T, other: &T) -> bool {
    !(one.may_have_unknown_fields() || other.may_have_unknown_fields())
        || UnknownFields::within(one) == UnknownFields::within(other)
}

/// Serializes a structure together with the unknown fields that were kept when it was decoded.
///
/// They are stored in its `#[wire(carrier)]` string, and in `rest` if the structure has a `#[wire(rest)]` field.
///
/// # Errors
/// An error of a field's value or of `serializer`.
#[cold]
#[inline(never)]
pub fn write_carrier<T: Carrier + Fields, S: Serializer>(
    value: &T,
    rest: Option<&Rest>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let unknown = value.unknown_fields();
    // The string that stores the unknown fields may have been moved here from a structure of another type. Skip the fields that this type
    // knows, so that no key is written twice.
    let is_left_out = |key: &[u8]| T::field_number(key).is_some();
    write_fields(value, Further { rest: rest.unwrap_or(&unknown.own), is_left_out, inner: unknown }, serializer)
}

/// Deserializes only the known fields of a structure that also preserves unknown fields. `#[derive(Wire)]` implements it.
pub trait ReadKnown<'de>: Carrier {
    /// True if the structure has a `#[wire(rest)]` field. That field then stores its top-level unknown fields, and the `#[wire(carrier)]`
    /// string stores only nested ones.
    const HAS_REST: bool;

    /// Deserializes into `place`, which must have its default value. It does not store unknown fields in the `#[wire(carrier)]` string.
    ///
    /// # Errors
    /// An error of a field's type or of the format.
    fn read_known<D: Deserializer<'de>>(deserializer: D, place: &mut Self) -> Result<(), D::Error>;
}

/// Deserializes into `place`, which must have its default value, and stores the unknown fields in its `#[wire(carrier)]` string. Formats
/// other than this crate's drop them.
///
/// # Errors
/// An error of a field's type or of the format.
#[inline(never)]
pub fn read_carrier<'de, T: ReadKnown<'de>, D: Deserializer<'de>>(
    deserializer: D,
    place: &mut T,
) -> Result<(), D::Error> {
    if deserializer.is_human_readable() {
        return T::read_known(deserializer, place);
    }
    deserializer.deserialize_newtype_struct(CARRIER, Known(place))
}

/// Reads the known fields of a structure.
struct Known<'a, T>(&'a mut T);

impl<'de, T: ReadKnown<'de>> DeserializeSeed<'de> for Known<'_, T> {
    type Value = ();

    #[inline]
    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        T::read_known(deserializer, self.0)
    }
}

impl<'de, T: ReadKnown<'de>> Visitor<'de> for Known<'_, T> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a structure")
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        T::read_known(deserializer, self.0)
    }

    #[inline]
    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<(), A::Error> {
        parts.next_element_seed(Known(&mut *self.0))?;
        if let Some(bytes) = parts.next_element::<&[u8]>()? {
            attach(self.0, bytes);
        }
        Ok(())
    }
}

/// Collects the unknown fields from the structure's encoded `bytes`, and stores them in its `#[wire(carrier)]` string.
///
/// An empty set is stored if inner structures have kept all of them, so that `may_have_unknown_fields` still returns true.
#[cold]
fn attach<'de, T: ReadKnown<'de>>(structure: &mut T, bytes: &[u8]) {
    let mut fields = UnknownFields::left_to(T::shape(), bytes);
    if T::HAS_REST {
        fields.own.clear();
    }
    structure.set_unknown_fields(fields);
}
