//! A server's word on the next attempt of a gRPC call.
//!
//! Source: gRFC A6.
use std::time::Duration;

use super::Cause;

/// What a server has said about the next attempt, in `grpc-retry-pushback-ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "grpc"), allow(dead_code, reason = "net/rpc has no pushback"))]
pub(crate) enum Pushback {
    RetryAfter(Duration),
    /// The value is negative, or is no number.
    DoNotRetry,
}

impl Pushback {
    pub(crate) fn of(cause: &Cause) -> Option<Self> {
        match cause {
            #[cfg(feature = "grpc")]
            Cause::Grpc(_, status) => status.metadata().get("grpc-retry-pushback-ms").map(|value| {
                // gRPC's libraries read 32 bits, which also keeps the pause from overflowing the clock.
                let millis = value.to_str().ok().and_then(|text| text.parse::<u32>().ok());
                millis.map_or(Self::DoNotRetry, |it| Self::RetryAfter(Duration::from_millis(it.into())))
            }),
            _ => None,
        }
    }
}
