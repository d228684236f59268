//! Lets a serializer recognize the types that only Consul's dialect carries exactly, such as [`GoStr`](crate::GoStr).
//!
//! Each of them writes itself as a newtype with a reserved name, as `serde_json` does for `RawValue`. Formats that do not know the name
//! write only the content. Serde's buffer keeps the name, so it also arrives from a variant of a flattened enum.

use serde::ser::{Serialize, Serializer};

/// The name of the newtype around a value that a human-readable format may change, for example by replacing invalid UTF-8.
pub const DIALECT_TYPE: &str = "proconsul_msgpack::Dialect";

/// The content of that newtype. Each marked type implements `Serialize` for it.
pub(crate) struct Unmarked<'a, T: ?Sized>(pub(crate) &'a T);

/// Writes `value` within the newtype [`DIALECT_TYPE`].
#[inline]
pub(crate) fn serialize<'a, T: ?Sized, S: Serializer>(value: &'a T, serializer: S) -> Result<S::Ok, S::Error>
where
    Unmarked<'a, T>: Serialize,
{
    serializer.serialize_newtype_struct(DIALECT_TYPE, &Unmarked(value))
}
