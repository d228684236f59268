//! The error of a method that declares its error type.
use bytes::Bytes;

use crate::{
    BoxError, CallError, MESSAGE_BYTES_MAX, Message,
    codec::{Codec, Limit},
    method::ErrorBody,
};

/// The error that a client gets from a `#[rpc(typed_error)]` method, whose declared error type is `E`.
///
/// ```
/// use proconsul_rpc::TypedError;
///
/// enum ShopError { SoldOut }
///
/// fn advice(error: TypedError<ShopError>) -> &'static str {
///     match error {
///         TypedError::Declared(ShopError::SoldOut) => "come back tomorrow",
///         TypedError::Call(error) if error.may_have_run() => "look at your orders",
///         _ => "try again",
///     }
/// }
/// ```
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TypedError<E> {
    /// The handler has returned this error.
    #[error("{0}")]
    Declared(E),
    /// Any other error, such as a timeout. If the client cannot decode the handler's error, for example a variant from a newer version,
    /// this is [`CallError::Failed`] with the error's text.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl<E> TypedError<E> {
    /// Returns the handler's declared error, or `None` if the call has failed in another way.
    pub fn declared(&self) -> Option<&E> {
        if let Self::Declared(error) = self { Some(error) } else { None }
    }

    /// Returns false only for [`CallError::NotRun`], after which it is safe to call again.
    pub fn may_have_run(&self) -> bool {
        !matches!(self, Self::Call(CallError::NotRun(_)))
    }
}

/// The error of a call, together with the body of the error response, if there is one. The body may contain an encoded typed error.
#[derive(Debug)]
pub struct Failure {
    pub(crate) error: CallError,
    pub(crate) value: Option<Bytes>,
}

impl Failure {
    pub(crate) fn unknown(cause: impl Into<BoxError>) -> Self {
        CallError::MayHaveRun(cause.into()).into()
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        Self { error, value: None }
    }
}

/// The error type of a generated client's method.
pub trait FromFailure: From<CallError> + Send + 'static {
    /// Converts a failure to this error type. `TypedError` tries to decode the handler's error from the response body, and `CallError`
    /// ignores the body.
    fn from_failure(codec: Codec, failure: Failure) -> Self;
}

impl FromFailure for CallError {
    fn from_failure(_: Codec, failure: Failure) -> Self {
        failure.error
    }
}

impl<E: Message> FromFailure for TypedError<E> {
    fn from_failure(codec: Codec, Failure { error, value }: Failure) -> Self {
        let body = value
            .filter(|_| matches!(error, CallError::Failed(_)))
            .and_then(|value| codec.decode_message(&value, Limit::Reply(MESSAGE_BYTES_MAX)).ok());
        body.map_or(Self::Call(error), |ErrorBody { value }| Self::Declared(value))
    }
}
