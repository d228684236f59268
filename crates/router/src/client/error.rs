//! Errors of a client's calls and of its settings.
use std::fmt;

use crate::{Cause, ErrorChain, SendError};

/// A call that has failed after its retries, or whose success is unknown. Its text has the method, the server and the cause.
#[derive(Clone, Debug)]
pub struct CallError {
    method: &'static str,
    failure: Box<SendError>,
}

impl CallError {
    pub(super) fn of_router(method: &'static str, failure: SendError) -> Self {
        Self { method, failure: Box::new(failure) }
    }

    pub(super) fn of_codec(method: &'static str, cause: Cause) -> Self {
        let attempts = u32::from(matches!(cause, Cause::Decode(_)));
        let (code, is_timeout) = (cause.code(), false);
        Self::of_router(method, SendError { cause, server: None, attempts, attempts_sent: attempts, is_timeout, code })
    }

    /// Returns false only if no server can have applied the call, so that a write is safe to send again.
    pub fn may_have_run(&self) -> bool {
        self.failure.may_have_run()
    }

    /// Returns true if the call's timeout has expired.
    pub fn is_timeout(&self) -> bool {
        self.failure.is_timeout
    }

    /// Returns the error text that the server has responded with, such as `Permission denied`.
    pub fn answered(&self) -> Option<&str> {
        match &self.failure.cause {
            Cause::Answered(_) | Cause::Refused(_) => Some(self.failure.cause.message()),
            _ => None,
        }
    }

    /// Returns the server of the last failed attempt, by the name that you gave it.
    pub fn server(&self) -> Option<&str> {
        self.failure.server.as_ref().map(|server| &*server.name)
    }

    /// Returns the cause of the last failure.
    pub fn cause(&self) -> &Cause {
        &self.failure.cause
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.method)?;
        if let Some(server) = self.server() {
            write!(f, " to {server}")?;
        }
        write!(f, " failed: {}", ErrorChain(&self.failure.cause))
    }
}

impl std::error::Error for CallError {}

/// A setting of a [`Client`](super::Client) that cannot work.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BuildError {
    /// A server is not of the form `host:port`.
    #[error("{0:?} is not `host:port`: give the RPC port without a scheme, as in `10.0.0.1:8300` or `[::1]:8300`")]
    Address(String),
    /// The datacenter's name is empty.
    #[error("the datacenter's name is empty: give a name, or keep the default")]
    EmptyDatacenter,
    /// A custom dialler is combined with `type_byte` or `tls`, which apply only to the built-in dialler.
    #[error("`dialler` makes the whole connection, so it cannot be combined with `type_byte` or `tls`")]
    DiallerConflict,
    /// A setting says where TLS starts, but there is no TLS configuration.
    #[error("`tls_after_byte` and `tls_first` need a configuration from `tls`")]
    NoTls,
    /// The client was built outside a tokio runtime.
    #[error("there is no tokio runtime: build the client in an async function, or after `Runtime::enter`")]
    NoRuntime,
}
