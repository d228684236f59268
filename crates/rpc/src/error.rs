//! Errors of calls and of builders.
mod handler_output; // traits that take a handler's return type apart
mod not_leader; // the refusal of a server that is not the leader
mod sources; // logs an error's sources instead of sending them to the peer
mod typed; // the error of a method that declares its error type

use std::{error::Error, fmt, io};

use proconsul_router::{Cause, ErrorChain};

#[cfg(feature = "grpc")]
pub(crate) use self::sources::log_sources;
pub use self::{
    handler_output::{ErrorText, HandlerError, HandlerOutput, TypedHandlerOutput, boxed_error},
    not_leader::{NotError, NotLeader, or_not_leader},
    typed::{Failure, FromFailure, TypedError},
};
pub(crate) use self::{not_leader::is_not_leader, sources::text_for_peer};
use crate::{OwnProtocol, stream::frames::FrameError};

/// A boxed error of any type. Both `?` and `"text".into()` convert to it.
pub type BoxError = Box<dyn Error + Send + Sync>;

/// The usual return type of a handler. By default, the client gets only the text of an error, as [`CallError::Failed`].
/// The error's sources go to the server's log.
pub type Result<T, E = BoxError> = std::result::Result<T, E>;

/// The error of a call. The variant says whether the handler has run, and so whether it is safe to call again.
///
/// For a gRPC call on this crate's `Channel`, get it with `CallError::from(status)`.
#[non_exhaustive]
pub enum CallError {
    /// No handler has run, so it is safe to call again. For example, no server was reachable, a layer or a limit rejected the call, or the
    /// server could not decode the argument.
    NotRun(BoxError),
    /// The handler has returned an error with this text.
    ///
    /// Servers of other libraries do not mark the calls that they reject before the handler, so such a rejection can be `Failed` too.
    Failed(String),
    /// The handler may or may not have run. For example, the connection was lost, the deadline passed, the handler panicked, or the reply
    /// could not be decoded.
    MayHaveRun(BoxError),
}

impl CallError {
    /// Returns false for [`NotRun`](Self::NotRun), and true for every other variant, including [`Failed`](Self::Failed).
    pub fn may_have_run(&self) -> bool {
        !matches!(self, Self::NotRun(_))
    }

    /// Returns true if the call has timed out. Both `NotRun` and `MayHaveRun` can be timeouts.
    ///
    /// ```
    /// # fn example(error: proconsul_rpc::CallError) {
    /// if error.is_timeout() && !error.may_have_run() {
    ///     println!("no server was reached in time");
    /// }
    /// # }
    /// ```
    pub fn is_timeout(&self) -> bool {
        let Some(cause) = self.source() else { return false };
        #[cfg(feature = "grpc")]
        if let Some(status) = cause.downcast_ref::<tonic::Status>() {
            return reports_timeout(status);
        } else if cause.is::<tower::timeout::error::Elapsed>() {
            return true;
        }
        cause.is::<Expired>()
            || cause.is::<DeadlinePassed>()
            || matches!(cause.downcast_ref(), Some(Cause::TimedOut(_)))
    }

    /// Turns `NotRun` into `MayHaveRun`. Use it when an earlier attempt of the same call may have reached a handler.
    pub(crate) fn after_another_attempt(self) -> Self {
        match self {
            Self::NotRun(cause) => Self::MayHaveRun(cause),
            other => other,
        }
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotRun(cause) => write!(f, "the call has not run: {}", CauseText(cause)),
            Self::Failed(text) => f.write_str(text),
            Self::MayHaveRun(cause) => write!(f, "the call may have run: {}", CauseText(cause)),
        }
    }
}

/// Prints the variant with the text of its cause, so that the error is readable when `main` returns it.
impl fmt::Debug for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotRun(cause) => write!(f, "NotRun({})", CauseText(cause)),
            Self::Failed(text) => write!(f, "Failed({text})"),
            Self::MayHaveRun(cause) => write!(f, "MayHaveRun({})", CauseText(cause)),
        }
    }
}

/// Formats the cause of a `CallError`. A transport error is printed with its chain of sources, and a gRPC status as its message and code.
///
/// Any other error, such as an error from a client's layer, is printed without its sources. Sources may contain secrets, and a handler may
/// return this text to its own caller.
struct CauseText<'a>(&'a BoxError);

impl fmt::Display for CauseText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        #[cfg(feature = "grpc")]
        if let Some(status) = self.0.downcast_ref::<tonic::Status>() {
            return write!(f, "{} (gRPC status {:?})", status.message(), status.code());
        }
        if self.0.is::<Cause>() || self.0.is::<Expired>() || self.0.is::<FrameError>() {
            return write!(f, "{}", ErrorChain(&**self.0));
        }
        fmt::Display::fmt(self.0, f)
    }
}

/// Returns true if the status reports a timeout.
///
/// Besides `DEADLINE_EXCEEDED`, this includes `CANCELLED` with a fixed message, which is how a tonic server reports a timeout. That
/// response can arrive before the client's own timer fires.
#[cfg(feature = "grpc")]
pub(crate) fn reports_timeout(status: &tonic::Status) -> bool {
    match status.code() {
        tonic::Code::DeadlineExceeded => true,
        tonic::Code::Cancelled => status.message() == tonic::TimeoutExpired(()).to_string(),
        _ => false,
    }
}

impl Error for CallError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::NotRun(cause) | Self::MayHaveRun(cause) => Some(&**cause),
            Self::Failed(_) => None,
        }
    }
}

/// The call's deadline passed before an attempt succeeded. The source is the most recent failure.
#[derive(Debug, thiserror::Error)]
#[error("the deadline has passed")]
pub(crate) struct Expired(#[source] pub(crate) Cause);

#[derive(Debug, thiserror::Error)]
#[error("the deadline has passed")]
pub(crate) struct DeadlinePassed;

/// The error that a server's layer returns to deny a caller, for example because its token is invalid.
///
/// The client gets [`CallError::NotRun`], or `PERMISSION_DENIED` on gRPC, and does not try another server.
#[derive(Debug, thiserror::Error)]
#[error("permission denied: {0}")]
pub struct Denied(String);

impl Denied {
    /// Creates a denial. The reason is sent to the caller, so put no secrets into it.
    pub fn new(reason: impl Into<String>) -> Self {
        Self(reason.into())
    }
}

/// An error from building a server or a client. Its message says what to change.
///
/// `Debug` prints the same message as `Display`, so the error is readable when `main` returns it.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum BuildError {
    /// Two net/rpc methods have the same name.
    #[error("two methods are named {0}: add each service once, or rename one with `#[service(name = \"…\")]`")]
    DuplicateMethod(&'static str),
    /// The name of a net/rpc method does not have the form `Service.Method`.
    #[error("{0:?} is not the name of a method: write it as Service.Method")]
    MethodName(&'static str),
    /// Two gRPC services on the same listener have the same name.
    #[error("two gRPC services of one listener are named {0}: add each service once")]
    DuplicateService(&'static str),
    /// A name that was passed to [`ServerBuilder::inline`](crate::ServerBuilder::inline) matches no service or method of the server.
    #[error(
        "`inline` names {0:?}, which the server does not have: write Service, Service.Method or package.Service/Method"
    )]
    UnknownInline(&'static str),
    /// A [custom protocol](crate::ServerBuilder::protocol) uses a reserved type byte or ALPN name.
    #[error(
        "{0:?} is reserved: choose another type byte than 0 and 4 (net/rpc), 8 and 80 (gRPC), and 3 and 22 (TLS), or an ALPN name of 1 to \
         255 bytes that gRPC and net/rpc do not use"
    )]
    ReservedProtocol(OwnProtocol),
    /// Two custom protocols have the same type byte or ALPN name.
    #[error("{0:?} has two handlers: choose another type byte or ALPN name for one")]
    DuplicateProtocol(OwnProtocol),
    /// A custom protocol is selected by ALPN, but the server does not use TLS.
    #[error("the ALPN name {0:?} needs TLS: call `tls`, or choose a type byte")]
    AlpnWithoutTls(&'static str),
    /// The server has a [`peer_protocol`](crate::ServerBuilder::peer_protocol), but cannot tell other servers from clients.
    #[cfg(feature = "tls")]
    #[error(
        "`peer_protocol` needs mTLS, and the name that only servers have: call `tls` with `Certificates::from_files` or `from_pem`, or \
         with a CA and a `domain_name`"
    )]
    PeersWithoutName,
    /// There are external gRPC services, but no listener for them.
    #[error("the external gRPC services have no listener: call `external_listener`")]
    NoExternalListener,
    /// A path of `ServerBuilder::public_http` is malformed, or is listed twice.
    #[error(
        "{0:?} cannot be a public path: list each path once and in full, such as /metrics, without a query or a wildcard"
    )]
    PublicPath(String),
    /// A certificate, a key or a CA cannot be used.
    #[error("the certificates cannot be used: {0}")]
    Certificates(BoxError),
    /// A listener cannot be opened.
    #[error("cannot listen on {address}: {error}; {}", listening_advice(address, error))]
    Listen {
        /// The address as it was given.
        address: String,
        /// The error of the operating system.
        error: io::Error,
    },
    /// The client was given no server to connect to.
    #[error(
        "the client has no server: name one with `servers`, let the stream of `discover` begin with a list, or use `start_empty`"
    )]
    NoServers,
    /// A server's address is malformed, or none of the servers' names can be resolved.
    #[error("the server {name:?} has no address: {error}; {}", lookup_advice(error))]
    Lookup {
        /// The name as it was given.
        name: String,
        /// The error of the operating system.
        error: io::Error,
    },
    /// A token is empty, is too long, is not printable ASCII, or has leading or trailing spaces.
    #[error(
        "the token cannot be sent: use 1 to {} visible ASCII characters, and spaces between them",
        crate::TOKEN_BYTES_MAX
    )]
    Token,
    /// A client has conflicting ways to connect, such as both `in_memory` and `connect_with`.
    #[error(
        "`connect_with`, `connect_with_name`, `in_memory` and unix:// each make the connections: use only one of them, no TLS with `in_memory`, and neither servers nor TLS with `build_on`"
    )]
    TwoTransports,
    /// The HTTP proxy of a client cannot be used. The message never contains the proxy's credentials.
    #[error("the HTTP proxy cannot be used: {0}")]
    Proxy(String),
}

fn listening_advice(address: &str, error: &io::Error) -> &'static str {
    match crate::server::unix_path(address) {
        None => "name a free `host:port` of this machine, or port 0 for any",
        Some(_) if error.kind() == io::ErrorKind::AddrInUse => {
            "stop the program that uses this path, or name another path"
        }
        Some(_) => "name a path of at most 100 bytes, in a folder that exists and that this user may write to",
    }
}

fn lookup_advice(error: &io::Error) -> &'static str {
    if error.kind() == io::ErrorKind::InvalidInput {
        "write it as `host:port` or `unix://PATH`"
    } else {
        "correct the name, or set `start_empty` if it will resolve later"
    }
}

impl fmt::Debug for BuildError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
