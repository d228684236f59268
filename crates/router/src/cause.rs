//! Causes of failed attempts to call a server, with advice on a retry.
mod code; // the status codes of causes
#[cfg(feature = "grpc")]
pub(crate) mod origin; // where a gRPC status comes from
mod pushback; // a server's word on the next attempt
pub(crate) mod response; // a net/rpc server's error, with its body
pub(crate) mod texts; // what the error texts of Go's servers mean

use std::{fmt, io, sync::Arc, time::Duration};

use proconsul_msgpack::{DecodeError, EncodeError};
use proconsul_mux::driver::dial::{Cause as DialCause, DialError};
use proconsul_netrpc::client;
use proconsul_types::{Advice, Operation, RequestSeq, WireText};
use proconsul_yamux::{ConnectionError, OpenError};

pub(crate) use self::pushback::Pushback;
pub use self::{
    code::{NOT_LEADER, code_of_error},
    response::ErrorResponse,
};
use crate::{ErrorChain, NoRoute};

/// How far a failed attempt got, which decides whether a handler may have run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fact {
    /// No byte of the request was sent, or the protocol proves that the server has not read the request.
    Unsent,
    /// The server rejected the request before any handler ran.
    Refused,
    /// The server responded with an error.
    Answered,
    /// No usable response has arrived, so it is unknown whether a handler has run.
    Lost,
}

impl Fact {
    pub(crate) fn may_have_run(self) -> bool {
        matches!(self, Self::Answered | Self::Lost)
    }

    pub(crate) fn is_response(self) -> bool {
        matches!(self, Self::Answered | Self::Refused)
    }
}

/// Cause of an attempt's failure.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Cause {
    /// The server responded with an error. Each server that forwarded the call has added a prefix to the error's text.
    #[error("it answered: {0}")]
    Answered(ErrorResponse),
    /// The server has refused the call before any handler ran, and has said so in the header of its response.
    #[error("{0}")]
    Refused(WireText),
    /// No server could be connected to. Nothing was sent.
    #[error(transparent)]
    Unreachable(#[from] Arc<ConnectError>),
    /// The server could not be connected to. Nothing was sent.
    #[error(transparent)]
    Dial(#[from] Arc<DialError>),
    /// The connection accepted no more calls. The request was not sent, or the server has certainly not read it.
    #[error("no stream could be opened")]
    Open(#[source] OpenError),
    /// The call's stream closed before the response arrived.
    #[error("the stream closed before the response to request {0}")]
    Lost(RequestSeq),
    /// The call's stream failed with an I/O error before the response arrived.
    #[error("the stream failed before the response")]
    Stream(#[source] Arc<io::Error>),
    /// The connection ended with an error before the response arrived.
    #[error("the connection closed before the response")]
    Connection(#[source] Arc<ConnectionError>),
    /// The server closed the connection before the response arrived.
    #[error("the server closed the connection before the response")]
    ClosedByPeer,
    /// The connection is open, but the server has sent nothing for this long, not even a response to a ping.
    ///
    /// A write fails with this cause only after the hold time (the time for retries), and may have been applied.
    #[error("the server has not responded for {0:?}, not even to a ping")]
    Frozen(Duration),
    /// No response arrived within this timeout, and the call was cancelled.
    #[error("there was no response within {0:?}")]
    TimedOut(Duration),
    /// This many calls are already waiting, which is the limit. This call was not made.
    #[error("{0} calls wait already")]
    Busy(usize),
    /// The limit of calls in flight to one datacenter is reached. Nothing was sent.
    #[error("{0} calls to the datacenter are in progress")]
    TooManyCalls(usize),
    /// The limit of connections to one datacenter is reached. Nothing was sent.
    #[error("{0} connections to the datacenter are open")]
    TooManyConnections(usize),
    /// The client was closed; nothing was sent.
    #[error("the client is closed")]
    Closed,
    /// The request cannot be encoded; nothing was sent.
    #[error("the request cannot be encoded")]
    Encode(#[source] Arc<EncodeError>),
    /// The reply does not have the method's type.
    #[error("the response cannot be decoded")]
    Decode(#[source] Arc<DecodeError>),
    /// The server's response violates the net/rpc protocol.
    #[error("the response is invalid: {0}")]
    Nonsense(Arc<client::CallError>),
    /// The call was cancelled because its server has no Raft leader while another server has one. Only idempotent calls fail with this
    /// cause.
    #[error("the server is cut off from its leader")]
    CutOff,
    /// There is no server to call. Nothing was sent.
    #[error("no server is known")]
    NoRoute(NoRoute),
    /// The service with this name has no known instances. Nothing was sent.
    #[error("no server of {0:?} is known")]
    NoInstance(Arc<str>),
    /// No server is known, because resolving a server's name has failed. The text is the resolver's error. Nothing was sent.
    #[error("no server is known: {0}")]
    Unresolved(Arc<str>),
    /// The call was assigned to a traffic split that has no servers and [does not fail over](crate::Split::keeping_share). Nothing was
    /// sent.
    #[error("{0}")]
    EmptySplit(Arc<str>),
    /// The server was removed from the list of servers, or reports that it is not serving. Only blocking queries fail with this cause.
    #[error("the server is no longer listed, or is not serving")]
    Unlisted,
    /// The attempt was abandoned so that the call can go to a better server. Nothing was sent, unless the call is a read whose reply was
    /// outdated.
    #[error("the server is avoided")]
    Avoided,
    /// A gRPC attempt has failed with this status.
    #[cfg(feature = "grpc")]
    #[error("{}", .1.message())]
    Grpc(Fact, tonic::Status),
}

impl Cause {
    /// Returns whether and where to retry after this failure. A retry of a write is never advised once a server may have applied the write.
    pub fn advice(&self, operation: Operation) -> Advice {
        match (self, operation) {
            (_, Operation::Read) if self.is_lost_elsewhere() => Advice::AskAnother,
            (Self::Answered(text), _) => text.advice(),
            // Another server would not help: all servers have been tried, or the limit applies to the whole datacenter.
            (Self::Unreachable(_) | Self::TooManyCalls(_) | Self::TooManyConnections(_), _) => Advice::TryLater,
            (Self::Open(OpenError::TooManyStreams(_) | OpenError::Unacknowledged(_)), _) => Advice::TryLater,
            (Self::NoRoute(_) | Self::NoInstance(_) | Self::Unresolved(_), _) => Advice::TryLater,
            (Self::Open(_) | Self::Dial(_) | Self::Avoided, _) => Advice::AskAnother,
            #[cfg(feature = "grpc")]
            (Self::Grpc(Fact::Unsent, status), _)
            | (Self::Grpc(Fact::Lost | Fact::Answered, status), Operation::Read)
                if status.code() == tonic::Code::Unavailable =>
            {
                Advice::AskAnother
            }
            (
                Self::Lost(_)
                | Self::Stream(_)
                | Self::Connection(_)
                | Self::ClosedByPeer
                | Self::Frozen(_)
                | Self::CutOff
                | Self::Unlisted,
                Operation::Read,
            ) => Advice::AskAnother,
            _ => Advice::Report,
        }
    }

    /// Returns whether the server cannot have received the call, so that even a write may be made again.
    pub fn is_unsent(&self) -> bool {
        self.fact() == Fact::Unsent
    }

    /// Returns whether the request was unsent, rejected before any handler, answered with an error, or lost with an unknown outcome. Only
    /// the kind of failure is used, and not the text of a server's error.
    pub(crate) fn fact(&self) -> Fact {
        match self {
            Self::Unreachable(_)
            | Self::Dial(_)
            | Self::Open(_)
            | Self::Busy(_)
            | Self::TooManyCalls(_)
            | Self::TooManyConnections(_)
            | Self::Closed
            | Self::Encode(_)
            | Self::NoRoute(_)
            | Self::NoInstance(_)
            | Self::Unresolved(_)
            | Self::EmptySplit(_)
            | Self::Avoided => Fact::Unsent,
            Self::Answered(_) => Fact::Answered,
            Self::Refused(_) => Fact::Refused,
            #[cfg(feature = "grpc")]
            Self::Grpc(fact, _) => *fact,
            _ => Fact::Lost,
        }
    }

    /// Returns true if the server refused the connection or its certificate, rather than letting the dial time out.
    pub fn is_refused(&self) -> bool {
        let Self::Dial(error) = self else { return false };
        match &error.cause {
            DialCause::TimedOut(_) => false,
            DialCause::Io(error) => error.kind() != io::ErrorKind::TimedOut,
            _ => true,
        }
    }

    /// Returns true if the peer has closed the connection. A proxy that has no backend does so right after accepting a connection.
    pub(crate) fn is_closed(&self) -> bool {
        use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
        let is_close = |error: &io::Error| {
            matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
        };
        match self {
            Self::ClosedByPeer | Self::Lost(_) | Self::Open(OpenError::Over) => true,
            Self::Connection(error) => matches!(&**error, ConnectionError::Io(error) if is_close(error)),
            Self::Dial(error) => matches!(&error.cause, DialCause::Io(error) if is_close(error)),
            _ => false,
        }
    }

    /// Returns true for `UNAVAILABLE` before any message, from a gRPC server that may be a proxy. A handler may or may not have run.
    pub(crate) fn is_of_possible_proxy(&self) -> bool {
        match self {
            #[cfg(feature = "grpc")]
            Self::Grpc(Fact::Answered, status) => origin::is_of_possible_proxy(status),
            _ => false,
        }
    }

    /// Returns true if the peer has refused or closed the connection. Such a failure is immediate, so the caller has not waited for a
    /// timeout.
    pub(crate) fn is_refused_or_closed(&self) -> bool {
        self.is_refused() || self.is_closed()
    }

    /// Returns true if this failure shows that the multiplexed connection (the session) must not be used for further calls.
    pub fn ends_the_session(&self) -> bool {
        match self {
            Self::Lost(_) | Self::Connection(_) | Self::ClosedByPeer | Self::Frozen(_) | Self::Nonsense(_) => true,
            Self::Open(error) => !matches!(error, OpenError::TooManyStreams(_) | OpenError::Unacknowledged(_)),
            Self::Stream(error) => error.kind() == io::ErrorKind::ConnectionAborted,
            _ => false,
        }
    }
}

impl From<client::CallError> for Cause {
    fn from(error: client::CallError) -> Self {
        match error {
            client::CallError::Answered(text) => WireText::other(text.to_string()).into(),
            client::CallError::Lost(seq) => Self::Lost(seq),
            // If the I/O error wraps yamux's `OpenError`, the server has not read the request, and the call counts as unsent.
            client::CallError::Io(error) => {
                error.downcast().map_or_else(|error| Self::Stream(Arc::new(error)), Self::Open)
            }
            client::CallError::Encode(error) => Self::Encode(Arc::new(error)),
            other => Self::Nonsense(Arc::new(other)),
        }
    }
}

/// No server could be connected to.
#[derive(Debug)]
pub struct ConnectError {
    /// Every server that was tried, with its error.
    pub tried: Vec<DialError>,
}

impl fmt::Display for ConnectError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.tried.is_empty() {
            return f.write_str("there is no server to connect to: no address was given");
        }
        f.write_str("no server could be connected to")?;
        for (i, error) in self.tried.iter().enumerate() {
            write!(f, "{} {}", if i == 0 { ":" } else { ";" }, ErrorChain(error))?;
        }
        if self.tried.iter().any(|error| error.server.contains("://")) {
            f.write_str("; give `host:port` with a server's RPC port, such as `10.0.0.1:8300`, and not a URL")?;
        }
        Ok(())
    }
}

impl std::error::Error for ConnectError {}

#[cfg(test)]
mod tests {
    use Advice::{AskAnother, Report, TryLater};
    use proconsul_mux::driver::dial::Step;

    use super::*;

    fn check(cause: Cause, read: Advice, write: Advice) {
        let advice = [Operation::Read, Operation::Write, Operation::Exempt].map(|operation| cause.advice(operation));
        assert_eq!(advice, [read, write, write], "{cause:?}");
    }

    fn answered(text: &str) -> Cause {
        WireText::other(text.to_owned()).into()
    }

    #[test]
    fn a_write_is_repeated_only_if_it_cannot_have_been_applied() {
        check(answered("rpc error making call: No cluster leader"), TryLater, TryLater);
        check(answered(WireText::RATE_LIMITED.as_str()), AskAnother, AskAnother);
        check(answered(WireText::RATE_LIMITED_AT_LEADER.as_str()), TryLater, TryLater);
        check(answered("Permission denied"), Report, Report);
        check(answered("rpc error making call: EOF"), AskAnother, Report);
        check(answered("rpc error making call: stream closed"), AskAnother, Report);
        check(answered("leadership lost while committing log"), Report, Report);
        check(Cause::Unreachable(Arc::new(ConnectError { tried: vec![] })), TryLater, TryLater);
        check(Cause::Open(OpenError::Over), AskAnother, AskAnother);
        check(Cause::Open(OpenError::TooManyStreams(1)), TryLater, TryLater);
        check(Cause::Lost(RequestSeq(1)), AskAnother, Report);
        check(Cause::ClosedByPeer, AskAnother, Report);
        check(Cause::Stream(Arc::new(io::ErrorKind::ConnectionReset.into())), AskAnother, Report);
        check(Cause::Frozen(Duration::ZERO), AskAnother, Report);
        check(Cause::TimedOut(Duration::ZERO), Report, Report);
        check(Cause::Busy(1), Report, Report);
        check(Cause::Closed, Report, Report);
    }

    #[test]
    fn a_cause_that_lets_a_write_be_repeated_was_not_sent_or_was_answered() {
        let refused = DialError {
            server: "a".into(),
            step: Step::Connect,
            cause: DialCause::Io(io::ErrorKind::ConnectionRefused.into()),
        };
        let unsent = [
            Cause::Dial(Arc::new(refused)),
            Cause::Open(OpenError::RemoteGoAway),
            Cause::TooManyCalls(1),
            Cause::TooManyConnections(1),
            Cause::Unreachable(Arc::new(ConnectError { tried: vec![] })),
        ];
        for cause in unsent {
            assert!(cause.is_unsent() && cause.advice(Operation::Write).may_retry(), "{cause:?}");
        }
        for cause in [Cause::Frozen(Duration::ZERO), Cause::ClosedByPeer, Cause::TimedOut(Duration::ZERO)] {
            assert!(!cause.is_unsent() && !cause.advice(Operation::Write).may_retry(), "{cause:?}");
        }
    }
}
