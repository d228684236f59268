//! The two forms of MessagePack in which a service's messages can travel.
#[cfg(feature = "standard-msgpack")]
mod standard; // rmp-serde, within limits

use proconsul_msgpack::{DecodeError, EncodeError, REQUEST_MEMORY_BYTES_MAX, decoding_message};
use serde::{Serialize, de::DeserializeOwned};

use crate::Result;

/// Default limit on the encoded size of a net/rpc request, and of an item of a stream.
pub const MESSAGE_BYTES_MAX: usize = proconsul_netrpc::BODY_BYTES_MAX;

/// Highest setting of that limit: half of what a connection buffers of incomplete requests.
pub(crate) const MESSAGE_BYTES_CEILING: usize = proconsul_netrpc::server::HELD_BYTES_MAX / 2;

/// Capacity with which a message is encoded. Most need no more.
pub(crate) const MESSAGE_BYTES: usize = 256;

const TOO_MANY_ELEMENTS: &str =
    "it has too many strings, lists and map entries: send it in parts, or raise the server's netrpc_message_bytes_max";

/// The form of a service's messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Codec {
    /// The dialect of HashiCorp's Go codec.
    Consul,
    /// As `rmp_serde::to_vec_named` writes it.
    #[cfg(feature = "standard-msgpack")]
    Standard,
}

impl Codec {
    /// Encodes one value.
    pub fn encode(self, value: &impl Serialize) -> Result<Vec<u8>, EncodeError> {
        let mut bytes = Vec::with_capacity(MESSAGE_BYTES);
        self.encode_into(&mut bytes, value)?;
        Ok(bytes)
    }

    pub(crate) fn encode_into(self, out: &mut Vec<u8>, value: &impl Serialize) -> Result<(), EncodeError> {
        match self {
            Self::Consul => proconsul_msgpack::encode_into(out, value),
            #[cfg(feature = "standard-msgpack")]
            Self::Standard => standard::encode(out, value, usize::MAX),
        }
    }

    /// Decodes what a server has sent.
    #[inline]
    pub fn decode<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T> {
        match self {
            Self::Consul => Ok(proconsul_msgpack::from_slice(bytes)?),
            #[cfg(feature = "standard-msgpack")]
            Self::Standard => standard::decode(bytes, usize::MAX),
        }
    }

    /// Decodes what a client has sent. The memory that this may take grows with the server's limit on messages.
    #[inline]
    pub(crate) fn decode_request<T: DeserializeOwned>(self, bytes: &[u8], message_bytes_max: usize) -> Result<T> {
        let memory = message_bytes_max.max(MESSAGE_BYTES_MAX) * (REQUEST_MEMORY_BYTES_MAX / MESSAGE_BYTES_MAX);
        match self {
            Self::Consul => decoding_message(memory, || proconsul_msgpack::from_slice(bytes))
                .map_err(|error| if error == DecodeError::TooLarge { TOO_MANY_ELEMENTS.into() } else { error.into() }),
            #[cfg(feature = "standard-msgpack")]
            Self::Standard => standard::decode(bytes, memory),
        }
    }
}

/// The codec of `#[service(standard_msgpack)]`.
#[cfg(feature = "standard-msgpack")]
#[doc(hidden)]
#[macro_export]
macro_rules! __standard_msgpack {
    () => {
        $crate::__private::Codec::Standard
    };
}

/// The codec of `#[service(standard_msgpack)]`.
#[cfg(not(feature = "standard-msgpack"))]
#[doc(hidden)]
#[macro_export]
macro_rules! __standard_msgpack {
    () => {
        ::core::compile_error!("`standard_msgpack` needs the feature `standard-msgpack` of proconsul-rpc")
    };
}
