//! An error that is sent to the caller.
use proconsul_msgpack::{DecodeError, EncodeError, GoStr};

/// Beginning of the text with which the dispatch of a service other than Consul's refuses a call.
pub const REFUSED_PREFIX: &str = "rpc: refused: ";

/// Next step for the stream after an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Then {
    /// The next call is read: the error is the method's answer.
    KeepOpen,
    /// The stream ends, because later bytes cannot be trusted or are not wanted.
    Close,
    /// The body is longer than it seemed: its decoder is asked again when more bytes have come.
    ReadOn,
}

/// An error answer: its text, which is part of the protocol, and the next step for the stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The text in the `Error` field of the answer. Never empty: an empty one would mean success.
    pub text: GoStr,
    /// Next step for the stream.
    pub then: Then,
    /// The call has reached no handler, which the response's header says with `NotRun`.
    pub(crate) is_refusal: bool,
}

impl Fault {
    /// Creates an error that a method answers with; the stream goes on.
    pub fn answer(text: impl Into<GoStr>) -> Self {
        Self { text: text.into(), then: Then::KeepOpen, is_refusal: false }
    }

    /// Creates an error after which the stream is closed.
    pub fn closing(text: impl Into<GoStr>) -> Self {
        Self { then: Then::Close, ..Self::answer(text) }
    }

    /// Creates the error for a body that cannot be decoded. It has the codec's text and ends the stream, because the start of the
    /// next call is unknown. A body that is too short for its decoder is read on instead, as Go does: Go's decoder takes some
    /// wrong bytes for the length of a string or map, and the following bytes for its content.
    pub fn undecodable(error: &DecodeError) -> Self {
        let text = GoStr::from(error.wire_text().as_ref());
        Self { then: if error.is_incomplete() { Then::ReadOn } else { Then::Close }, ..Self::answer(text) }
    }

    /// Creates the error for a reply that cannot be encoded. This is a bug of the server, and ends only this call.
    pub fn unencodable(error: &EncodeError) -> Self {
        Self::answer(format!("rpc: reply cannot be encoded: {error}"))
    }
}

/// The refusals of a dispatch that knows whether a call has reached its handler.
pub trait FaultExt {
    /// Creates the error of a call that has reached no handler.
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
