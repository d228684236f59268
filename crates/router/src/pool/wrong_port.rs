//! Explains the errors of a connection that ended before its server sent any yamux frame, which usually means a wrong port or wrong
//! settings.
use std::{io, sync::Arc};

use proconsul_mux::driver::dial::{Cause as DialCause, DialError, Step};
use proconsul_yamux::{ConnectionError, FrameError, OpenError, SessionError};

use crate::Cause;

const CHECK_PORT: &str = "give the server's RPC port (8300 for Consul, 4647 for Nomad)";
const CHECK_SETTINGS: &str =
    "check that the type byte is the server's, and that the client uses TLS if the server requires it";

/// Adds the likely configuration mistake to the error of a call whose connection ended before the first yamux frame.
///
/// The new error says the same as `cause` about whether the call may have been sent.
pub(super) fn explain(server: &str, cause: Cause) -> Cause {
    let closed = || {
        let text = format!("the server has closed the connection without a response: {CHECK_PORT}, {CHECK_SETTINGS}");
        io::Error::new(io::ErrorKind::ConnectionAborted, text)
    };
    let invalid = |text| io::Error::new(io::ErrorKind::InvalidData, text);
    let error = match &cause {
        Cause::Open(OpenError::Over) => {
            let error = DialError { server: server.to_owned(), step: Step::Connect, cause: DialCause::Io(closed()) };
            return Cause::Dial(Arc::new(error));
        }
        Cause::Connection(error) => match &**error {
            // The first byte of a frame is its version, and the first byte of an HTTP response is `H`.
            ConnectionError::Session(SessionError::Frame(FrameError::Version(b'H'))) => {
                invalid(format!("this is an HTTP port: {CHECK_PORT}"))
            }
            ConnectionError::Session(SessionError::Frame(_)) => {
                invalid(format!("the server speaks another protocol: {CHECK_PORT}, {CHECK_SETTINGS}"))
            }
            _ if cause.is_closed() => closed(),
            // Keep any other error, such as a TLS alert, whose own text is more precise.
            _ => return cause,
        },
        Cause::ClosedByPeer => closed(),
        _ => return cause,
    };
    Cause::Connection(Arc::new(error.into()))
}
