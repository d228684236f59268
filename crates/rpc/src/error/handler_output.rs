//! Traits with which the `service` macro handles a method's return type, which is either a plain value or a `Result`.
use std::{convert::Infallible, fmt::Display};

use super::typed::FromFailure;
use crate::{BoxError, CallError, Message, TypedError, method::typed_error, schema::Traced};

/// Splits a handler's return type into its reply type and its error type.
///
/// The macro sees only syntax, so it cannot find these types itself if the return type is an alias of `Result`.
#[diagnostic::on_unimplemented(message = "a `typed_error` method returns `Result<Reply, Error>`, and `{Self}` is none")]
pub trait HandlerOutput<const IS_RESULT: bool> {
    /// The type of the handler's reply: `T` if the handler returns `Result<T, E>`, and otherwise the return type itself.
    type Reply;
    /// The type of `Err`.
    type Error;

    /// Wraps a plain value in `Ok`, and returns a `Result` unchanged.
    fn into_result(self) -> Result<Self::Reply, Self::Error>;
}

impl<T, E> HandlerOutput<true> for Result<T, E> {
    type Reply = T;
    type Error = E;

    fn into_result(self) -> Self {
        self
    }
}

impl<T> HandlerOutput<false> for T {
    type Reply = T;
    type Error = Infallible;

    fn into_result(self) -> Result<T, Infallible> {
        Ok(self)
    }
}

/// The return type of a method in a service that has the option `typed_error`.
///
/// If the type is a `Result`, or an alias of `Result`, the client gets a `TypedError`. For a plain value, the client gets a `CallError`.
#[diagnostic::on_unimplemented(
    message = "the error of `{Self}` needs serde's traits and `Display`, because the service has `typed_error`",
    label = "to send only the error's text, give the method `#[rpc(typed_error = false)]`"
)]
pub trait TypedHandlerOutput<const IS_RESULT: bool>: HandlerOutput<IS_RESULT> {
    /// The error type that the generated client method returns.
    type ClientError: FromFailure;
    /// Describes the error type for the service's schema, or is `None` if the method has no typed error.
    const TRACED: Option<Traced>;

    /// Boxes the handler's error, so that the server can send the error's value to the client.
    fn boxed(error: Self::Error) -> BoxError;
}

#[diagnostic::do_not_recommend]
impl<T, E: Message + ErrorText> TypedHandlerOutput<true> for Result<T, E> {
    type ClientError = TypedError<E>;
    const TRACED: Option<Traced> = Some(Traced::of::<E>());

    fn boxed(error: E) -> BoxError {
        typed_error(error)
    }
}

#[diagnostic::do_not_recommend]
impl<T> TypedHandlerOutput<false> for T {
    type ClientError = CallError;
    const TRACED: Option<Traced> = None;

    fn boxed(error: Infallible) -> BoxError {
        match error {}
    }
}

/// The bound on the error type of a method without `typed_error`, whose client gets only the error's text.
///
/// It is equivalent to `Into<BoxError>`, and exists to give a better compiler message.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be the error of a method without `#[rpc(typed_error)]`",
    label = "the trait `std::error::Error` is not implemented for `{Self}`",
    note = "with `#[rpc(typed_error)]` the client gets the error's value; its type needs serde's traits and `Display`",
    note = "for a `Result` that is an ordinary value, return `proconsul_rpc::Result<Result<Reply, {Self}>>`"
)]
pub trait HandlerError: Into<BoxError> {}

#[diagnostic::do_not_recommend]
impl<E: Into<BoxError>> HandlerError for E {}

/// The `Display` bound on a typed error. It is a separate trait in order to give a better compiler message.
#[diagnostic::on_unimplemented(
    message = "the `typed_error` `{Self}` needs `Display`, because some clients get only its text",
    note = "for a `Result` that is an ordinary value, return `proconsul_rpc::Result<Result<Reply, {Self}>>`"
)]
pub trait ErrorText: Display {}

#[diagnostic::do_not_recommend]
impl<E: Display> ErrorText for E {}

/// Boxes a handler's error. The macro gives this call the span of the user's return type, so that a compiler error points there.
pub fn boxed_error(error: impl HandlerError) -> BoxError {
    error.into()
}
