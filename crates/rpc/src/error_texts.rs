//! Converts errors to and from the strings that net/rpc sends on the wire.
//!
//! A Go handler can return any string as its error, so the string cannot prove that a call was rejected before its handler ran. Only the
//! key `NotRun` in the response header proves that. This server sets the key only for errors that [`refused`] has created.
use std::fmt::Display;

use proconsul_netrpc::{Fault, internal::FaultExt};
use proconsul_router::{Code, internal::code_of_error};
use proconsul_types::WireText;

use crate::{
    BoxError, CallError,
    error::{DeadlinePassed, text_for_peer},
    method::{Returns, Signature},
    stream::{SenderDropped, ServerStops},
};

/// The prefix of errors that come from the RPC framework rather than from a handler. Go's net/rpc uses the same prefix.
const SYSTEM_PREFIX: &str = "rpc: ";

/// Returns the error of a call that has not reached its handler.
pub(crate) fn refused(why: impl Display) -> Fault {
    Fault::refusal(why)
}

/// Returns the error that rejects a call whose argument cannot be decoded. The message lists the parameters that the method expects.
pub(crate) fn undecodable(signature: &Signature, why: impl Display) -> Fault {
    let names: Vec<_> = signature.parameters.iter().map(|parameter| parameter.name).collect();
    let query = if signature.returns == Returns::Watched { " as the `Argument` of a watch's query" } else { "" };
    refused(format_args!(
        "the argument of {} cannot be decoded: {why}; the server's method takes ({}){query}",
        signature.name,
        names.join(", ")
    ))
}

/// Returns the error for a call that was aborted, for example by a layer, while or after its handler ran.
pub(crate) fn aborted(why: impl Display) -> Fault {
    Fault::answer(format!("{SYSTEM_PREFIX}aborted: {why}"))
}

/// Converts a handler's error to the error that is sent to the caller.
///
/// A handler may return the error of a downstream call. If that text looks like an error of the RPC framework, the handler's caller could
/// conclude that the handler has not run, and retry. An empty text would even mean success. Such texts are therefore prefixed with the
/// method's name.
pub(crate) fn of_handler(method: &str, error: &BoxError) -> Fault {
    if error.is::<ServerStops>() || error.is::<SenderDropped>() {
        return aborted(error);
    }
    let text = text_for_peer(Some(method), &**error);
    let is_misleading = text.is_empty() || text.starts_with("rpc") || text == WireText::NO_LEADER.as_str();
    Fault::answer(if is_misleading { format!("handler of {method}: {text}") } else { text })
}

/// Converts the error string of a response to a `CallError`, for a response whose header does not have the `NotRun` mark.
pub(crate) fn read(text: &str) -> CallError {
    match code_of_error(text, false, false) {
        Code::Unknown => CallError::Failed(text.to_owned()),
        Code::DeadlineExceeded => CallError::MayHaveRun(DeadlinePassed.into()),
        // The error comes from the server's RPC framework rather than from the handler, so the outcome of the call is unknown.
        _ => CallError::MayHaveRun(text.into()),
    }
}
