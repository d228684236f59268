//! Errors on net/rpc's wire.
//!
//! An error there is a text, which a Go handler can choose freely. So only the key `NotRun` of a response's header proves a refusal. This
//! server sets it for the texts of [`refused`], and no error of a handler or a layer begins as they do.
use std::fmt::Display;

use proconsul_netrpc::Fault;
use proconsul_types::WireText;

use crate::{
    BoxError, CallError,
    error::{DeadlinePassed, text_for_peer},
    method::{Returns, Signature},
    stream::{SenderDropped, ServerStops},
};

/// Beginning of every error of the RPC system itself, in Go's net/rpc too.
const SYSTEM_PREFIX: &str = "rpc: ";

const REFUSED: &str = proconsul_netrpc::internal::REFUSED_PREFIX;

/// Returns the error of a call that has not reached its handler.
pub(crate) fn refused(why: impl Display) -> Fault {
    Fault::answer(format!("{REFUSED}{why}"))
}

pub(crate) fn is_refused(fault: &Fault) -> bool {
    fault.text.as_bytes().starts_with(REFUSED.as_bytes())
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
pub(crate) fn read(method: &str, text: &str) -> CallError {
    if text == format!("{SYSTEM_PREFIX}{method} was not answered before its deadline") {
        CallError::MayHaveRun(DeadlinePassed.into())
    } else if text.starts_with(SYSTEM_PREFIX) {
        CallError::MayHaveRun(text.into())
    } else {
        CallError::Failed(text.to_owned())
    }
}
