//! The error type that says why the server has closed a connection.
use std::{error::Error, fmt, io};

use crate::http2::Violation;

/// Reason why [`Connection::run`](crate::Connection::run) closed a connection that its client did not close.
#[derive(Debug)]
#[non_exhaustive]
pub enum ConnectionError {
    /// The server has stopped the connection.
    Stopped,
    /// The client sent too many pings.
    TooManyPings,
    /// The client did not respond to a keepalive ping.
    KeepaliveTimeout,
    /// The client violated HTTP/2, exceeded a limit of the connection, or reported an error. The text says which.
    Protocol(&'static str),
    /// The byte stream failed.
    Io(io::Error),
}

impl fmt::Display for ConnectionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped => f.write_str("the server stops"),
            Self::TooManyPings => f.write_str("got too many pings from the client"),
            Self::KeepaliveTimeout => f.write_str("the client did not respond to a keepalive ping"),
            Self::Protocol(reason) => write!(f, "HTTP/2 error: {reason}"),
            Self::Io(error) => write!(f, "connection error: {error}"),
        }
    }
}

impl Error for ConnectionError {}

impl From<io::Error> for ConnectionError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl ConnectionError {
    pub(crate) fn of_violation(violation: Violation) -> Self {
        if violation == Violation::TOO_MANY_PINGS { Self::TooManyPings } else { Self::Protocol(violation.reason) }
    }
}
