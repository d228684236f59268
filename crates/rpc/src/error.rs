//! Errors of calls and of builders.
mod outcome; // what a handler returns
mod typed; // the error of a method that declares its error type

use std::{error::Error, fmt, io};

use proconsul_router::{Cause, ErrorChain};

pub(crate) use self::{
    outcome::ErrorText,
    typed::{Failure, FromFailure},
};
pub use self::{
    outcome::{Outcome, boxed_error},
    typed::TypedError,
};
use crate::OwnProtocol;

/// Any error. `?` and `"text".into()` convert to it.
pub type BoxError = Box<dyn Error + Send + Sync>;

/// The result of a handler. Its client gets the text of the error, as [`CallError::Failed`].
pub type Result<T, E = BoxError> = std::result::Result<T, E>;

/// A call without a reply. The variant says whether its handler may have run.
///
/// With the feature `grpc`, the `Status` of a call on a `Channel` converts to this type.
#[non_exhaustive]
pub enum CallError {
    /// No handler has run, so it is safe to call again: no server was reached, or a layer, a limit or a wrong argument refused the call.
    NotRun(BoxError),
    /// The handler has run, and has returned this error. A Go server reports an argument of the wrong type in this way too.
    Failed(String),
    /// The outcome is unknown: the connection was lost, the time ran out, the handler panicked, or its reply cannot be decoded.
    MayHaveRun(BoxError),
}

impl CallError {
    /// Returns false only if the call is known to have had no effect.
    pub fn may_have_run(&self) -> bool {
        !matches!(self, Self::NotRun(_))
    }

    /// Returns true if the call's deadline has passed, and false for a lost connection and every other error.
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

    /// Returns the error of a call that has had an earlier attempt, whose outcome is unknown.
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

/// Prints the variant with the text of its cause, for a `main` that returns the error.
impl fmt::Debug for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotRun(cause) => write!(f, "NotRun({})", CauseText(cause)),
            Self::Failed(text) => write!(f, "Failed({text})"),
            Self::MayHaveRun(cause) => write!(f, "MayHaveRun({})", CauseText(cause)),
        }
    }
}

/// Prints a cause with its sources, and a gRPC status by its message and code. tonic's own text would add the metadata, and the source in
/// the format of `Debug`.
struct CauseText<'a>(&'a BoxError);

impl fmt::Display for CauseText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        #[cfg(feature = "grpc")]
        if let Some(status) = self.0.downcast_ref::<tonic::Status>() {
            return write!(f, "{} (gRPC status {:?})", status.message(), status.code());
        }
        write!(f, "{}", ErrorChain(&**self.0))
    }
}

/// Returns true if the status says that the call's time has run out. tonic's server says so with `CANCELLED` and a fixed text, and its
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

/// The deadline of a call has passed while it was held after this failure.
#[derive(Debug, thiserror::Error)]
#[error("the deadline has passed")]
pub(crate) struct Expired(#[source] pub(crate) Cause);

#[derive(Debug, thiserror::Error)]
#[error("the deadline has passed")]
pub(crate) struct DeadlinePassed;

/// The error with which a layer refuses a caller. gRPC clients get `PERMISSION_DENIED`.
#[derive(Debug, thiserror::Error)]
#[error("permission denied: {0}")]
pub struct Denied(String);

impl Denied {
    /// Refuses a caller for this reason, which the caller gets to see.
    pub fn new(reason: impl Into<String>) -> Self {
        Self(reason.into())
    }
}

/// A server or a client cannot be built. Each text names what to change; `Debug` prints the same text, for a `main` that returns it.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum BuildError {
    /// Two net/rpc methods have one name.
    #[error("two methods are named {0}: add each service once, or rename one with `#[service(name = \"…\")]`")]
    DuplicateMethod(&'static str),
    /// The name of a net/rpc method has no dot.
    #[error("{0:?} is not the name of a method: write it as Service.Method")]
    MethodName(&'static str),
    /// Two gRPC services of one listener have one name.
    #[error("two gRPC services of one listener are named {0}: add each service once")]
    DuplicateService(&'static str),
    /// An argument of [`ServerBuilder::inline`](crate::ServerBuilder::inline) names nothing that the server has.
    #[error(
        "`inline` names {0:?}, which the server does not have: write Service, Service.Method or package.Service/Method"
    )]
    UnknownInline(&'static str),
    /// The port needs this type byte or ALPN name itself.
    #[error(
        "{0:?} is reserved: choose a type byte from 10 on, except 22 (TLS) and 80 (HTTP/2), or an ALPN name of 1 to 255 bytes other than \
         h2 and Consul's"
    )]
    ReservedProtocol(OwnProtocol),
    /// Two protocols have one type byte or ALPN name.
    #[error("{0:?} has two handlers: choose another type byte or ALPN name for one")]
    DuplicateProtocol(OwnProtocol),
    /// A protocol has an ALPN name, but the server has no certificates.
    #[error("the ALPN name {0:?} needs TLS: call `tls`, or choose a type byte")]
    AlpnWithoutTls(&'static str),
    /// There are external gRPC services, but no listener for them.
    #[error("the external gRPC services have no listener: call `external_listener`")]
    NoExternalListener,
    /// A certificate, a key or a CA cannot be used.
    #[error("the certificates cannot be used: {0}")]
    Certificates(BoxError),
    /// A listener cannot be opened.
    #[error("cannot listen on {address}: {error}; name a free `host:port` of this machine, or port 0 for any")]
    Listen {
        /// The address as it was given.
        address: String,
        /// The error of the operating system.
        error: io::Error,
    },
    /// A client has no server.
    #[error(
        "the client has no server: name one with `servers`, let the stream of `discover` begin with a list, or use `start_empty`"
    )]
    NoServers,
    /// A server's name is not `host:port`, or no name has an address.
    #[error(
        "the server {name:?} has no address: {error}; write it as `host:port`, with a host that exists, or as `unix://PATH`"
    )]
    Lookup {
        /// The name as it was given.
        name: String,
        /// The error of the operating system.
        error: io::Error,
    },
    /// A token cannot be put into a header.
    #[error(
        "the token cannot be sent: use 1 to {} visible ASCII characters, and spaces between them",
        crate::TOKEN_BYTES_MAX
    )]
    Token,
    /// A client has two ways to connect.
    #[error(
        "`connect_with`, `connect_with_name`, `in_memory` and unix:// each make the connections: use only one of them, no TLS with `in_memory`, and neither servers nor TLS with `build_on`"
    )]
    TwoTransports,
}

impl fmt::Debug for BuildError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
