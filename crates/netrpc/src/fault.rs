//! An error that is sent to the caller.
use proconsul_msgpack::{DecodeError, EncodeError, GoStr};

/// The prefix of the error text with which a `proconsul-rpc` server rejects a call before its handler runs.
pub const REFUSED_PREFIX: &str = "rpc: refused: ";

/// What the server does with a stream after a call on it has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Then {
    /// The stream stays open for the next call, because the error is an ordinary result of the method.
    KeepOpen,
    /// The server closes the stream, because the bytes that follow cannot be trusted or are not wanted.
    Close,
    /// The decoder needs more bytes than the body appeared to have. The server sends no error, and decodes the body again when more bytes
    /// have arrived.
    ReadOn,
}

/// An error response. It consists of the error's text, which is part of the protocol, and of what the server does with the stream
/// afterwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The text for the `Error` field of the response header. It must not be empty, because an empty text means success.
    pub text: GoStr,
    /// What the server does with the stream after this error.
    pub then: Then,
    /// True if the call was rejected before any handler ran. The response header then has the key `NotRun`.
    pub(crate) is_refusal: bool,
}

impl Fault {
    /// Creates an ordinary error of a method. The stream stays open for further calls.
    pub fn answer(text: impl Into<GoStr>) -> Self {
        Self { text: text.into(), then: Then::KeepOpen, is_refusal: false }
    }

    /// Creates an error after which the stream is closed.
    pub fn closing(text: impl Into<GoStr>) -> Self {
        Self { then: Then::Close, ..Self::answer(text) }
    }

    /// Creates the error for a body that cannot be decoded. It has the codec's error text, and closes the stream because the start of the
    /// next request is unknown.
    ///
    /// If the decoder only ran out of bytes, the server instead waits for more, as Go does. This can happen with a complete body of the
    /// wrong type: Go's decoder misreads some bytes as the length of a string or map, and then consumes the bytes after the body as its
    /// content.
    pub fn undecodable(error: &DecodeError) -> Self {
        let text = GoStr::from(error.wire_text().as_ref());
        Self { then: if error.is_incomplete() { Then::ReadOn } else { Then::Close }, ..Self::answer(text) }
    }

    /// Creates the error for a reply that cannot be encoded. This is a bug of the server, and ends only this call.
    pub fn unencodable(error: &EncodeError) -> Self {
        Self::answer(format!("rpc: reply cannot be encoded: {error}"))
    }
}

/// Creates and recognizes errors that tell the client that its call was rejected before any handler ran.
pub trait FaultExt {
    /// Creates the error for a call that was rejected before any handler ran.
    fn refusal(why: impl std::fmt::Display) -> Self;

    /// Returns true for an error from [`refusal`](Self::refusal), whatever its text.
    fn is_refusal(&self) -> bool;
}

impl FaultExt for Fault {
    fn refusal(why: impl std::fmt::Display) -> Self {
        Self { is_refusal: true, ..Self::answer(format!("{REFUSED_PREFIX}{why}")) }
    }

    fn is_refusal(&self) -> bool {
        self.is_refusal
    }
}

impl From<proconsul_types::WireText> for Fault {
    fn from(text: proconsul_types::WireText) -> Self {
        Self::answer(GoStr::from(text.to_string()))
    }
}

impl std::fmt::Display for Fault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(&self.text, f)
    }
}

impl std::error::Error for Fault {}
