//! Errors of handlers, and their HTTP status.
use std::fmt;

use http::StatusCode;
use proconsul_agent::host::{GrpcStatus, HostError};
use proconsul_backend::{CallError, ErrorKind};
use proconsul_msgpack::GoStr;
use proconsul_types::WireText;

use crate::json::EncodeError;

/// Result of a handler or a helper.
pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// A failed request. The response has its status, its text as a plain body, and the headers that were set on the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Error {
    pub(crate) status: StatusCode,
    pub(crate) text: GoStr,
}

impl Error {
    /// An error with exactly this status.
    pub(crate) fn new(status: StatusCode, text: impl Into<GoStr>) -> Self {
        Self { status, text: text.into() }
    }

    /// Status 400.
    pub(crate) fn bad_request(text: impl Into<GoStr>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, text)
    }

    /// Status 403.
    pub(crate) fn forbidden(text: impl Into<GoStr>) -> Self {
        Self::new(StatusCode::FORBIDDEN, text)
    }

    /// Status 404.
    pub(crate) fn not_found(text: impl Into<GoStr>) -> Self {
        Self::new(StatusCode::NOT_FOUND, text)
    }

    /// An error whose status follows from its text, as for any Go error that a handler of Consul returns: 403 for a denied permission
    /// or an unknown token, 429 or 503 for a rate limit, and otherwise 500.
    pub(crate) fn other(text: impl Into<GoStr>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, text).classified()
    }

    /// Replaces the status if the text reports an ACL error or a rate limit. Use it where another error's text is wrapped.
    pub(crate) fn classified(self) -> Self {
        let status = match self.kind() {
            ErrorKind::PermissionDenied | ErrorKind::UnknownToken => StatusCode::FORBIDDEN,
            ErrorKind::RateLimited | ErrorKind::SigningRateLimited => StatusCode::TOO_MANY_REQUESTS,
            ErrorKind::RateLimitedAtLeader => StatusCode::SERVICE_UNAVAILABLE,
            _ => self.status,
        };
        Self { status, ..self }
    }

    /// Returns what the error means.
    pub(crate) fn kind(&self) -> ErrorKind {
        ErrorKind::of(&self.text)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(f)
    }
}

impl From<CallError> for Error {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Failed(text) => Self::other(text),
            error => Self::other(error.to_string()),
        }
    }
}

impl From<WireText> for Error {
    fn from(text: WireText) -> Self {
        Self::other(text.as_str())
    }
}

impl From<GrpcStatus> for Error {
    fn from(error: GrpcStatus) -> Self {
        let status = match error.code_name() {
            "PermissionDenied" => StatusCode::FORBIDDEN,
            "ResourceExhausted" => StatusCode::TOO_MANY_REQUESTS,
            "Unavailable" => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, error.message).classified()
    }
}

impl From<HostError> for Error {
    fn from(error: HostError) -> Self {
        Self::other(error.0)
    }
}

impl From<EncodeError> for Error {
    fn from(error: EncodeError) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
    }
}
