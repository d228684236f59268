//! The intermediate value tree of the conversion from JSON to msgpack. It holds a value that has been validated and is ready to be
//! encoded.

use proconsul_msgpack::{EncodeError, to_vec};
use serde::{Serialize, Serializer};

/// A msgpack value tree, built from validated JSON and ready to be encoded.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Node {
    Nil,
    Bool(bool),
    /// A negative integer. Other integers use `Uint`.
    Int(i64),
    Uint(u64),
    F32(f32),
    F64(f64),
    Raw(Vec<u8>),
    List(Vec<Node>),
    Map(Vec<(Node, Node)>),
}

impl Node {
    /// Creates a string value, which is encoded as a msgpack byte string.
    pub(super) fn text(text: &str) -> Self {
        Self::Raw(text.as_bytes().to_vec())
    }

    /// Creates an integer value: `Int` if `number` is negative and `Uint` otherwise, because msgpack encodes an integer by its sign.
    pub(super) fn int(number: i64) -> Self {
        u64::try_from(number).map_or(Self::Int(number), Self::Uint)
    }

    /// Returns true for an empty list, map or byte string.
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Raw(bytes) => bytes.is_empty(),
            Self::List(items) => items.is_empty(),
            Self::Map(pairs) => pairs.is_empty(),
            _ => false,
        }
    }

    /// Encodes the value as msgpack. Encoding fails only beyond msgpack's length limit of 4 GiB, in which case the result is empty.
    pub(super) fn to_vec(&self) -> Vec<u8> {
        to_vec(self).unwrap_or_else(|_: EncodeError| Vec::new())
    }
}

impl Serialize for Node {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Nil => to.serialize_none(),
            Self::Bool(value) => to.serialize_bool(*value),
            Self::Int(value) => to.serialize_i64(*value),
            Self::Uint(value) => to.serialize_u64(*value),
            Self::F32(value) => to.serialize_f32(*value),
            Self::F64(value) => to.serialize_f64(*value),
            Self::Raw(bytes) => to.serialize_bytes(bytes),
            Self::List(items) => to.collect_seq(items),
            Self::Map(pairs) => to.collect_map(pairs.iter().map(|(key, value)| (key, value))),
        }
    }
}
