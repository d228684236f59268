//! The errors of calls, and their conversion to the error texts that Consul's agents and servers expect on the wire.
use std::{io, sync::Arc};

use proconsul_mux::driver::dial::{Cause as DialCause, DialError, Step};
use proconsul_types::WireText;
use proconsul_yamux::OpenError;

use crate::{Cause, Code, ErrorChain, NoRoute, Peer};

/// A call that failed, or whose success is unknown.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RouteError {
    /// There is no server to call.
    #[error(transparent)]
    NoRoute(#[from] NoRoute),
    /// The last attempt failed.
    #[error("the call to {server} failed")]
    Call {
        /// The server of the last attempt.
        server: Arc<Peer>,
        /// Number of attempts.
        attempts: u32,
        /// The cause of the last attempt's failure.
        #[source]
        cause: Cause,
    },
}

/// A call that failed, with the number of its attempts and whether any of them may have run.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}", if self.may_have_run() { "the call may have run" } else { "the call has not run" })]
#[non_exhaustive]
pub struct SendError {
    /// Cause of the last failure.
    #[source]
    pub cause: Cause,
    /// Server of the last attempt, if one was found.
    pub server: Option<Arc<Peer>>,
    /// Number of attempts.
    pub attempts: u32,
    /// Number of those attempts that may have reached a handler.
    pub attempts_sent: u32,
    /// The call's time limit has expired. If the request was never sent, `cause` may hold the reason, such as a failed dial.
    pub is_timeout: bool,
    /// The status of the last failure.
    pub(crate) code: Code,
}

impl SendError {
    /// Returns true if a handler may have run. That is ruled out only if every attempt was unsent, or was rejected before any handler.
    pub fn may_have_run(&self) -> bool {
        self.attempts_sent > 0
    }
}

impl From<SendError> for RouteError {
    fn from(SendError { cause, server, attempts, .. }: SendError) -> Self {
        match (cause, server) {
            (Cause::NoRoute(reason), _) => Self::NoRoute(reason),
            (_, None) => Self::NoRoute(NoRoute::NoServer),
            (cause, Some(server)) => Self::Call { server, attempts, cause },
        }
    }
}

impl RouteError {
    /// Converts the error of [`Router::open`](crate::Router::open) into the error of a [`Dialler`](crate::Dialler). `server` names the
    /// target of the dial.
    pub fn into_dial_error(self, server: String) -> DialError {
        let cause = DialCause::Io(io::Error::other(ErrorChain(&self).to_string()));
        DialError { server, step: Step::Connect, cause }
    }

    /// Returns the error text to send to a peer whose call this node has failed to forward. Consul's agents and servers match substrings of
    /// this text to decide whether they retry.
    ///
    /// Source: Consul 1.21.4, `agent/pool`, and the errors of Go's `net` and of yamux.
    pub fn wire_text(&self) -> WireText {
        match self {
            Self::NoRoute(reason) => reason.text(),
            Self::Call { server, cause, .. } => text_of(server, cause),
        }
    }
}

fn text_of(server: &Peer, cause: &Cause) -> WireText {
    let failed = |text: &str| WireText::error_making_call(&WireText::other(text.to_owned()));
    match cause {
        Cause::Answered(text) => WireText::error_making_call(text),
        Cause::Dial(_) if cause.is_closed() => WireText::error_getting_client("failed to get conn: EOF"),
        Cause::Dial(error) => {
            WireText::error_getting_client(&format!("failed to get conn: {}", dial_text(server, error)))
        }
        Cause::Open(error) => WireText::error_getting_client(&format!("failed to start stream: {}", open_text(error))),
        // Consul's agents and servers take `EOF` for a lost connection, and retry a read after it.
        Cause::Lost(_)
        | Cause::Stream(_)
        | Cause::Connection(_)
        | Cause::ClosedByPeer
        | Cause::Frozen(_)
        | Cause::CutOff
        | Cause::Unlisted => failed("EOF"),
        Cause::TimedOut(_) => failed("i/o deadline reached"),
        other => failed(&ErrorChain(other).to_string()),
    }
}

fn dial_text(server: &Peer, error: &DialError) -> String {
    let at = format!("dial tcp {}", server.address);
    let DialCause::Io(cause) = &error.cause else {
        return match error.cause {
            DialCause::TimedOut(_) => format!("{at}: i/o timeout"),
            _ => ErrorChain(error).to_string(),
        };
    };
    let text = match cause.kind() {
        io::ErrorKind::ConnectionRefused => "connection refused",
        io::ErrorKind::HostUnreachable => "no route to host",
        io::ErrorKind::NetworkUnreachable => "network is unreachable",
        io::ErrorKind::TimedOut => "connection timed out",
        _ => return ErrorChain(error).to_string(),
    };
    format!("{at}: connect: {text}")
}

fn open_text(error: &OpenError) -> &'static str {
    match error {
        OpenError::RemoteGoAway => "remote end is not accepting connections",
        OpenError::IdsExhausted => "streams exhausted",
        _ => "session shutdown",
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proconsul_mux::driver::dial::Step;
    use proconsul_types::RequestSeq;

    use super::*;

    #[test]
    fn texts_are_those_of_consuls_pool() {
        let dial = |cause| Cause::Dial(Arc::new(DialError { server: "a".into(), step: Step::Connect, cause }));
        let refused = DialCause::Io(io::ErrorKind::ConnectionRefused.into());
        for (cause, text) in [
            (Cause::from(WireText::NO_LEADER), "rpc error making call: No cluster leader"),
            (
                dial(refused),
                "rpc error getting client: failed to get conn: dial tcp 127.0.0.1:1: connect: connection refused",
            ),
            (
                dial(DialCause::TimedOut(Duration::ZERO)),
                "rpc error getting client: failed to get conn: dial tcp 127.0.0.1:1: i/o timeout",
            ),
            (Cause::Open(OpenError::Over), "rpc error getting client: failed to start stream: session shutdown"),
            (Cause::Lost(RequestSeq(1)), "rpc error making call: EOF"),
            (Cause::ClosedByPeer, "rpc error making call: EOF"),
            (Cause::TimedOut(Duration::ZERO), "rpc error making call: i/o deadline reached"),
        ] {
            let server = Peer {
                datacenter: "dc1".into(),
                name: "a".into(),
                address: ([127, 0, 0, 1], 1).into(),
                use_tls: false,
            };
            assert_eq!(RouteError::Call { server: Arc::new(server), attempts: 1, cause }.wire_text().as_str(), text);
        }
        assert_eq!(RouteError::from(NoRoute::NoPath).wire_text(), WireText::NO_PATH_TO_DATACENTER);
    }
}
