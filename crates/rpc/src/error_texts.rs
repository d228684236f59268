//! Errors on net/rpc's wire.
//!
//! An error there is a text, which a Go handler can choose freely. So only the key `NotRun` of a response's header proves a refusal. This
//! server sets it only for the errors of [`refused`].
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

/// Beginning of every error of the RPC system itself, in Go's net/rpc too.
const SYSTEM_PREFIX: &str = "rpc: ";

/// Returns the error of a call that has not reached its handler.
pub(crate) fn refused(why: impl Display) -> Fault {
    Fault::refusal(why)
}

/// Returns the refusal of an argument.
pub(crate) fn undecodable(signature: &Signature, why: impl Display) -> Fault {
    let names: Vec<_> = signature.parameters.iter().map(|parameter| parameter.name).collect();
    let query = if signature.returns == Returns::Watched { " as the `Argument` of a watch's query" } else { "" };
    refused(format_args!(
        "the argument of {} cannot be decoded: {why}; the server's method takes ({}){query}",
        signature.name,
        names.join(", ")
    ))
}

/// Returns the error of a call that a layer has ended while or after its handler ran.
pub(crate) fn aborted(why: impl Display) -> Fault {
    Fault::answer(format!("{SYSTEM_PREFIX}aborted: {why}"))
}

/// Returns a handler's error for the wire.
///
/// A handler may pass on the error of a call that it has made itself. Its own caller must not take that text for a refusal, and call again.
/// An empty text would even mean success. Such texts get the method's name in front.
pub(crate) fn of_handler(method: &str, error: &BoxError) -> Fault {
    if error.is::<ServerStops>() || error.is::<SenderDropped>() {
        return aborted(error);
    }
    let text = text_for_peer(Some(method), &**error);
    let is_misleading = text.is_empty() || text.starts_with("rpc") || text == WireText::NO_LEADER.as_str();
    Fault::answer(if is_misleading { format!("handler of {method}: {text}") } else { text })
}

/// Reads an error that is not marked as a refusal.
pub(crate) fn read(text: &str) -> CallError {
    match code_of_error(text, false, false) {
        Code::Unknown => CallError::Failed(text.to_owned()),
        Code::DeadlineExceeded => CallError::MayHaveRun(DeadlinePassed.into()),
        // The RPC system itself has ended the call, and not its handler.
        _ => CallError::MayHaveRun(text.into()),
    }
}
