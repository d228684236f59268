//! A serde adapter for a large [`Bytes`] field of a net/rpc message, which saves copies of its content.
//!
//! ```
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Photo {
//!     title: String,
//!     #[serde(with = "proconsul_rpc::shared_bytes")]
//!     content: bytes::Bytes,
//! }
//! ```
//!
//! The adapter does not change the encoding in any format, so the client and the server can adopt it independently. It avoids these copies
//! for fields of at least 16 KiB:
//!
//! - A generated client writes an argument's field directly to the connection, without copying it into the encoded message.
//! - The receiver of an argument, a reply or an item gets a slice of the received message. **That slice keeps the whole message in
//!   memory.** Use [`Bytes::copy_from_slice`] if you keep a small part of a large message for a long time.
//!
//! The sender still copies the field in a reply, in a stream's item, and in a call that is made by name instead of through a generated
//! client. It also copies the field if the server does not support the compact encoding, or if the message contains a value that has both a
//! human-readable and a binary serde representation, such as an IP address.
use std::fmt;

use bytes::Bytes;
use proconsul_compact::{lending, shared};
use serde::{
    Deserialize, Deserializer, Serializer,
    de::{Error, SeqAccess, Visitor, value::SeqAccessDeserializer},
};

/// Writes the field as a byte string.
///
/// # Errors
/// Fails if the serializer fails.
pub fn serialize<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    lending(bytes, || serializer.serialize_bytes(bytes))
}

/// Reads the field from a byte string, a string or a list of bytes, as [`Bytes`] does.
///
/// # Errors
/// Fails if the value has any other type, or if the deserializer fails.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    deserializer.deserialize_byte_buf(SharingVisitor)
}

struct SharingVisitor;

impl<'de> Visitor<'de> for SharingVisitor {
    type Value = Bytes;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("byte array")
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Bytes, E> {
        Ok(shared(bytes).unwrap_or_else(|| Bytes::copy_from_slice(bytes)))
    }

    fn visit_byte_buf<E: Error>(self, bytes: Vec<u8>) -> Result<Bytes, E> {
        Ok(bytes.into())
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Bytes, E> {
        self.visit_bytes(text.as_bytes())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Bytes, A::Error> {
        Bytes::deserialize(SeqAccessDeserializer::new(list))
    }
}
