//! Descriptors of Envoy's whole API, and a deterministic encoding of messages whose types are known only at run time.
use std::{io::Read, sync::LazyLock};

use flate2::read::GzDecoder;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, ReflectMessage};

use crate::{
    MessageError,
    any::type_name,
    sorted::{DEPTH_MAX, sorted},
};

/// The descriptors, unpacked at first use. A mesh without escape hatches and property overrides never needs them.
#[expect(clippy::expect_used, reason = "the descriptors are generated, and a test reads them")]
static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let mut set = Vec::new();
    let compressed: &[u8] = include_bytes!("generated/descriptor.bin.gz");
    GzDecoder::new(compressed).read_to_end(&mut set).expect("the descriptors are gzip");
    DescriptorPool::decode(set.as_slice()).expect("the descriptors are complete")
});

/// Finds a message of Envoy's API by its type URL or full name.
///
/// # Errors
/// [`MessageError::UnknownType`].
pub fn descriptor(type_url: &str) -> Result<MessageDescriptor, MessageError> {
    POOL.get_message_by_name(type_name(type_url)).ok_or_else(|| MessageError::UnknownType(type_url.to_owned()))
}

/// Decodes any message of Envoy's API.
///
/// # Errors
/// [`MessageError::UnknownType`] or [`MessageError::Decode`].
pub fn decode(type_url: &str, bytes: &[u8]) -> Result<DynamicMessage, MessageError> {
    Ok(DynamicMessage::decode(descriptor(type_url)?, bytes)?)
}

/// Encodes a message so that equal messages give equal bytes: map entries are sorted, also inside an `Any`.
///
/// # Errors
/// [`MessageError::Malformed`] for more than 100 levels of messages.
pub fn encode(message: &DynamicMessage) -> Result<Vec<u8>, MessageError> {
    sorted(&message.descriptor(), &message.encode_to_vec(), DEPTH_MAX)
}
