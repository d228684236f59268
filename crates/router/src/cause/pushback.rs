//! Server pushback: a gRPC server's instruction on whether and when to retry a call.
//!
//! Source: gRFC A6.
use std::time::Duration;

use super::Cause;

/// What a server has said about the next attempt, in `grpc-retry-pushback-ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "grpc"), allow(dead_code, reason = "net/rpc has no pushback"))]
pub(crate) enum Pushback {
    RetryAfter(Duration),
    /// The server forbids a retry: the value of `grpc-retry-pushback-ms` is negative, or is not a number.
    DoNotRetry,
}

impl Pushback {
    pub(crate) fn of(cause: &Cause) -> Option<Self> {
        match cause {
            #[cfg(feature = "grpc")]
            Cause::Grpc(_, status) => status.metadata().get("grpc-retry-pushback-ms").map(|value| {
                // Parse only 32 bits, as gRPC's libraries do. That also keeps the delay from overflowing an `Instant`.
                let millis = value.to_str().ok().and_then(|text| text.parse::<u32>().ok());
                millis.map_or(Self::DoNotRetry, |it| Self::RetryAfter(Duration::from_millis(it.into())))
            }),
            _ => None,
        }
    }
}
