//! The span of one attempt to call a server.
use proconsul_trace::{ErrorType, Span, error_type};

use crate::{Cause, Peer};

/// Begins the client span of a call to this server, if the current call is recorded.
pub(crate) fn attempt(to: &Peer, method: &str) -> Span {
    let mut span = Span::client(|| method.to_owned().into());
    if span.is_recording() {
        span.set("rpc.system.name", "netrpc");
        span.set("rpc.method", method.to_owned());
        span.set_server(to.address);
        span.set("consul.server.name", to.name.to_string());
        span.set("consul.server.datacenter", to.datacenter.to_string());
    }
    span
}

impl ErrorType for Cause {
    fn error_type(&self) -> &'static str {
        match self {
            Self::Answered(text) | Self::Refused(text) => error_type(text.as_str().as_bytes()),
            Self::Unreachable(_) | Self::Dial(_) => "unreachable",
            Self::Open(_) | Self::Lost(_) | Self::Stream(_) | Self::Connection(_) | Self::ClosedByPeer => {
                "connection_lost"
            }
            Self::Frozen(_) | Self::TimedOut(_) => "timeout",
            Self::Busy(_) | Self::TooManyCalls(_) | Self::TooManyConnections(_) => "busy",
            Self::CutOff => "no_leader",
            Self::NoRoute(_) | Self::NoInstance(_) | Self::EmptySplit(_) => "no_server",
            Self::Unlisted | Self::Avoided => "cancelled",
            #[cfg(feature = "grpc")]
            Self::Grpc(..) => "_OTHER",
            Self::Closed | Self::Encode(_) | Self::Decode(_) | Self::Nonsense(_) => "_OTHER",
        }
    }
}
