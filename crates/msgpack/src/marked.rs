//! Lets a serializer recognize the types that only Consul's MessagePack encodes without loss, such as [`GoStr`](crate::GoStr), which may
//! hold invalid UTF-8.
//!
//! Each of them calls `serialize_newtype_struct` with a reserved name, as `serde_json` does for `RawValue`. Formats that do not know the
//! name write only the content. The name also reaches the serializer when serde first buffers the value, as for a flattened enum.

use serde::ser::{Serialize, Serializer};

/// A reserved name for `serialize_newtype_struct`. It tells a serializer that a human-readable format may change the wrapped value, for
/// example by replacing invalid UTF-8.
pub const DIALECT_TYPE: &str = "proconsul_msgpack::Dialect";

/// Serializes a value such as a `GoStr` directly, without the newtype wrapper by which serializers recognize its type. Each such type
/// implements `Serialize` for this struct.
pub(crate) struct Unmarked<'a, T: ?Sized>(pub(crate) &'a T);

/// Serializes `value` inside a newtype named [`DIALECT_TYPE`], which tells the serializer that a human-readable format may change the
/// value.
#[inline]
pub(crate) fn serialize<'a, T: ?Sized, S: Serializer>(value: &'a T, serializer: S) -> Result<S::Ok, S::Error>
where
    Unmarked<'a, T>: Serialize,
{
    serializer.serialize_newtype_struct(DIALECT_TYPE, &Unmarked(value))
}
