//! What a handler returns: a plain value, or a `Result` whose error its client gets.
use std::{convert::Infallible, fmt::Display};

use crate::BoxError;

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
