//! Messages inside a `google.protobuf.Any`.
use prost_types::Any;

/// A message that is sent alone or inside an `Any`.
///
/// Prefer these methods to the methods of `prost::Message`. They are not generic, so the codecs are compiled once, in this crate.
pub trait TopLevel: Sized {
    /// The `type_url` of an `Any` that holds this message.
    const TYPE_URL: &'static str;

    /// Encodes the message. Equal messages give equal bytes.
    fn to_bytes(&self) -> Vec<u8>;

    /// Decodes the message.
    ///
    /// # Errors
    /// [`MessageError::Decode`] if the bytes are not an encoding of this message.
    fn from_bytes(bytes: &[u8]) -> Result<Self, MessageError>;
}

/// Why bytes or JSON could not be read as a message.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MessageError {
    /// Envoy's API has no message of this name.
    #[error("unknown message type {0:?}")]
    UnknownType(String),
    /// An `Any` holds another message than the caller expected.
    #[error("expected a message of type {expected:?}, found {found:?}")]
    WrongType {
        /// The type URL that the caller expected.
        expected: &'static str,
        /// The type URL of the `Any`.
        found: String,
    },
    /// The bytes are not an encoding of the message.
    #[error("invalid protobuf encoding: {0}")]
    Decode(#[from] prost::DecodeError),
    /// The text is not protobuf JSON for the message.
    #[error("invalid protobuf JSON: {0}")]
    Json(#[from] serde_json::Error),
    /// A field is cut off, or messages are nested too deeply.
    #[error("the message is truncated or nested too deeply")]
    Malformed,
}

/// Wraps a message in an `Any`.
pub fn pack<M: TopLevel>(message: &M) -> Any {
    Any { type_url: M::TYPE_URL.to_owned(), value: message.to_bytes() }
}

/// Takes a message out of an `Any`.
///
/// # Errors
/// [`MessageError::WrongType`] if the `Any` holds another message, and [`MessageError::Decode`] for invalid bytes.
pub fn unpack<M: TopLevel>(any: &Any) -> Result<M, MessageError> {
    if type_name(&any.type_url) != type_name(M::TYPE_URL) {
        return Err(MessageError::WrongType { expected: M::TYPE_URL, found: any.type_url.clone() });
    }
    M::from_bytes(&any.value)
}

/// The full name of the message in a type URL: the text after the last slash.
pub(crate) fn type_name(type_url: &str) -> &str {
    type_url.rsplit_once('/').map_or(type_url, |(_, name)| name)
}
