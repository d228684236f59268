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
//! The field is encoded as it is without the adapter, in every format, so either side can add the adapter alone. From 16 KiB on:
//!
//! - A generated client writes the field of an argument to the connection from where it is.
//! - The receiver of an argument, a reply or an item gets a slice of the received message. **That slice keeps the whole message in
//!   memory.** Use [`Bytes::copy_from_slice`] to store a small part of a large message for long.
//!
//! The sender still copies the field of a reply, of an item, and of a call by name. It also copies if the server lacks the compact form, or
//! if the message has a value with a readable and a binary form, such as an IP address.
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
/// The serializer's errors.
pub fn serialize<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    lending(bytes, || serializer.serialize_bytes(bytes))
}

/// Reads the field from a byte string, a text or a list of bytes, as [`Bytes`] does.
///
/// # Errors
/// The value is none of those, or the deserializer fails.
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
