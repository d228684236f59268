//! Errors on net/rpc's wire. An error there is only a text, so its beginning tells who made it.
use std::fmt::Display;

use proconsul_netrpc::Fault;
use proconsul_router::ErrorChain;
use proconsul_types::WireText;

use crate::{
    BoxError, CallError,
    error::DeadlinePassed,
    method::{Returns, Signature},
};

/// Beginning of every error of the RPC system itself, in Go's net/rpc too.
const OF_THE_SYSTEM: &str = "rpc: ";

const REFUSED: &str = "rpc: refused: ";

/// Precedes the names of the arguments in a refusal.
const DECLARED: &str = "; the server's method takes (";

/// Beginnings of the errors that a server sends before any handler runs.
const BEFORE_THE_HANDLER: [&str; 2] = [REFUSED, "rpc: request body "];

/// The same, followed by the name of the method. A Go handler may pass on such an error about another method.
const UNKNOWN_METHOD: [&str; 3] =
    ["rpc: can't find method ", "rpc: can't find service ", "rpc: service/method request ill-formed: "];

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
        "the argument of {} cannot be decoded: {why}{DECLARED}{}){query}",
        signature.name,
        names.join(", ")
    ))
}

/// Returns true for the same refusal by a server of 0.1.3, which does not name its arguments.
pub(crate) fn is_undecodable_in_0_1_3(method: &str, error: &CallError) -> bool {
    let CallError::NotRun(cause) = error else { return false };
    let text = cause.to_string();
    text.starts_with(&format!("{REFUSED}the argument of {method} cannot be decoded")) && !text.contains(DECLARED)
}

/// Returns the error of a call that a layer has ended while or after its handler ran.
pub(crate) fn aborted(why: impl Display) -> Fault {
    Fault::answer(format!("{OF_THE_SYSTEM}aborted: {why}"))
}

/// Returns a handler's error for the wire.
///
/// A handler may pass on the error of a call that it has made itself. Its own caller must not take that text for a refusal, and call again.
/// An empty text would even mean success. Such texts get the method's name in front.
pub(crate) fn of_handler(method: &str, error: &BoxError) -> Fault {
    let text = ErrorChain(&**error).to_string();
    let is_misleading = text.is_empty() || text.starts_with("rpc") || text == WireText::NO_LEADER.as_str();
    Fault::answer(if is_misleading { format!("handler of {method}: {text}") } else { text })
}

/// Reads the error that a server has responded with.
pub(crate) fn read(method: &str, text: &str) -> CallError {
    let is_unknown = text.strip_suffix(method).is_some_and(|beginning| UNKNOWN_METHOD.contains(&beginning));
    if is_unknown || BEFORE_THE_HANDLER.iter().any(|beginning| text.starts_with(beginning)) {
        CallError::NotRun(text.into())
    } else if text == format!("{OF_THE_SYSTEM}{method} was not answered before its deadline") {
        CallError::MayHaveRun(DeadlinePassed.into())
    } else if text.starts_with(OF_THE_SYSTEM) {
        CallError::MayHaveRun(text.into())
    } else {
        CallError::Failed(text.to_owned())
    }
}
