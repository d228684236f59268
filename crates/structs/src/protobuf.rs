//! Protobuf messages inside msgpack or in the Raft log. Each is kept as bytes, in a type that knows the message's name.
//!
//! This crate does not decode the messages. A caller that has their definitions finds the right one by [`ProtoMessage::FULL_NAME`].

use std::fmt;

use bytes::Bytes;
use proconsul_msgpack::{Wire, internal::RAW_VALUE};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{Error, Visitor},
};

/// An encoded protobuf message whose type is known by name.
pub trait ProtoMessage: From<Bytes> {
    /// The fully qualified protobuf name of the message type.
    const FULL_NAME: &'static str;

    /// Returns the encoded message. The bytes have not been validated.
    fn message(&self) -> &Bytes;
}

/// Declares newtypes for encoded protobuf messages, each of which is serialized as a single msgpack raw value.
macro_rules! proto_messages {
    ($($(#[$doc:meta])* $name:ident = $full_name:literal;)+) => {
        $(
            $(#[$doc])*
            ///
            /// The `Debug` output does not show the message's bytes.
            #[derive(Clone, Default, PartialEq, Eq)]
            pub struct $name(pub bytes::Bytes);

            impl $crate::protobuf::ProtoMessage for $name {
                const FULL_NAME: &'static str = $full_name;

                fn message(&self) -> &bytes::Bytes {
                    &self.0
                }
            }

            impl From<bytes::Bytes> for $name {
                fn from(message: bytes::Bytes) -> Self {
                    Self(message)
                }
            }

            impl std::fmt::Debug for $name {
                fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                    write!(f, "{}({} bytes)", stringify!($name), self.0.len())
                }
            }

            impl proconsul_msgpack::Shaped for $name {
                fn shape() -> proconsul_msgpack::Shape {
                    proconsul_msgpack::Shape::Proto($full_name)
                }
            }

            impl serde::Serialize for $name {
                fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                    $crate::protobuf::serialize(&self.0, to)
                }
            }

            impl<'de> serde::Deserialize<'de> for $name {
                fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                    $crate::protobuf::deserialize(from).map(Self)
                }
            }
        )+
    };
}
pub(crate) use proto_messages;

/// Serializes a message's bytes as an ordinary byte string. Human-readable formats such as JSON are also decoded through this type.
#[derive(Wire, Default)]
struct ByteString(Bytes);

/// Serializes an already encoded protobuf message as a single byte string.
pub(crate) fn serialize<S: Serializer>(message: &Bytes, to: S) -> Result<S::Ok, S::Error> {
    ByteString(message.clone()).serialize(to)
}

/// Reads an encoded protobuf message from one msgpack raw value. Nil is read as an empty message.
pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Bytes, D::Error> {
    if from.is_human_readable() {
        return ByteString::deserialize(from).map(|message| message.0);
    }
    from.deserialize_newtype_struct(RAW_VALUE, Raw)
}

struct Raw;

impl<'de> Visitor<'de> for Raw {
    type Value = Bytes;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a byte string with a protobuf message")
    }

    fn visit_none<E: Error>(self) -> Result<Bytes, E> {
        Ok(Bytes::new())
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, from: D) -> Result<Bytes, D::Error> {
        from.deserialize_bytes(self)
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Bytes, E> {
        Ok(Bytes::copy_from_slice(bytes))
    }
}
