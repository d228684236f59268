//! Refusals of a call by a layer in front of its handler.
use std::fmt;

use crate::{MethodRow, WireText};

/// The error with which a layer has failed a call. A net/rpc server sends it as an error text, and a gRPC server as a
/// status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejected {
    /// The handler panicked. Other calls are not affected.
    Panicked,
    /// The call exceeds the server's rate limit (`limits.request_limits`). Another server may accept it.
    RateLimited,
    /// The call exceeds the leader's rate limit. Only the leader can handle it, so trying another server does not help.
    RateLimitedAtLeader,
    /// The call's deadline passed first. For a write it is not known whether it took effect.
    Late {
        /// The method that was called.
        method: &'static MethodRow,
    },
}

impl Rejected {
    /// Returns true if the stream is closed after this error is sent.
    ///
    /// That matches Consul, which does not read the body of a rate-limited call, and so cannot find the next request on
    /// the stream.
    pub const fn closes(self) -> bool {
        matches!(self, Self::RateLimited | Self::RateLimitedAtLeader)
    }
}

impl fmt::Display for Rejected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Panicked => f.write_str("rpc: panic serving request"),
            Self::RateLimited => f.write_str(WireText::RATE_LIMITED.as_str()),
            Self::RateLimitedAtLeader => f.write_str(WireText::RATE_LIMITED_AT_LEADER.as_str()),
            Self::Late { method } => write!(f, "rpc: {} was not answered before its deadline", method.name),
        }
    }
}

impl std::error::Error for Rejected {}
