//! What a handler returns: a plain value, or a `Result` whose error its client gets.
use std::{convert::Infallible, fmt::Display};

use super::typed::FromFailure;
use crate::{BoxError, CallError, Message, TypedError, method::typed_error, schema::Traced};

/// The parts of a return type, which the macro cannot see behind an alias.
#[diagnostic::on_unimplemented(message = "a `typed_error` method returns `Result<Reply, Error>`, and `{Self}` is none")]
pub trait Outcome<const IS_RESULT: bool> {
    /// The type of `Ok`, or the plain value.
    type Reply;
    /// The type of `Err`.
    type Error;

    /// Returns itself as a `Result`.
    fn into_result(self) -> Result<Self::Reply, Self::Error>;
}

impl<T, E> Outcome<true> for Result<T, E> {
    type Reply = T;
    type Error = E;

    fn into_result(self) -> Self {
        self
    }
}

impl<T> Outcome<false> for T {
    type Reply = T;
    type Error = Infallible;

    fn into_result(self) -> Result<T, Infallible> {
        Ok(self)
    }
}

/// A return type in a service with `typed_error`, which has a typed error if it is an alias of `Result`.
#[diagnostic::on_unimplemented(
    message = "the error of `{Self}` needs serde's traits and `Display`, because the service has `typed_error`",
    label = "to send only the error's text, give the method `#[rpc(typed_error = false)]`"
)]
pub trait TypedOutcome<const IS_RESULT: bool>: Outcome<IS_RESULT> {
    /// The error of the client's method.
    type ClientError: FromFailure;
    /// The error in the schema.
    const TRACED: Option<Traced>;

    /// Converts the handler's error.
    fn boxed(error: Self::Error) -> BoxError;
}

#[diagnostic::do_not_recommend]
impl<T, E: Message + ErrorText> TypedOutcome<true> for Result<T, E> {
    type ClientError = TypedError<E>;
    const TRACED: Option<Traced> = Some(Traced::of::<E>());

    fn boxed(error: E) -> BoxError {
        typed_error(error)
    }
}

#[diagnostic::do_not_recommend]
impl<T> TypedOutcome<false> for T {
    type ClientError = CallError;
    const TRACED: Option<Traced> = None;

    fn boxed(error: Infallible) -> BoxError {
        match error {}
    }
}

/// An error whose text a client gets.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be the error of a method without `#[rpc(typed_error)]`",
    label = "the trait `std::error::Error` is not implemented for `{Self}`",
    note = "with `#[rpc(typed_error)]` the client gets the error's value; its type needs serde's traits and `Display`",
    note = "for a `Result` that is an ordinary value, return `proconsul_rpc::Result<Result<Reply, {Self}>>`"
)]
pub trait HandlerError: Into<BoxError> {}

#[diagnostic::do_not_recommend]
impl<E: Into<BoxError>> HandlerError for E {}

/// The text of a typed error.
#[diagnostic::on_unimplemented(
    message = "the `typed_error` `{Self}` needs `Display`, because some clients get only its text",
    note = "for a `Result` that is an ordinary value, return `proconsul_rpc::Result<Result<Reply, {Self}>>`"
)]
pub trait ErrorText: Display {}

#[diagnostic::do_not_recommend]
impl<E: Display> ErrorText for E {}

/// Converts the error of a handler. The macro calls it with the span of the user's return type.
pub fn boxed_error(error: impl HandlerError) -> BoxError {
    error.into()
}
