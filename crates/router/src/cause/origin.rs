//! Marks a gRPC status that does not come from a handler. tonic's `Status` has no field for its origin, so the mark is stored as the
//! status's error source.
use std::{error::Error, sync::Arc};

use tonic::Status;

use super::{Cause, Fact};
use crate::ErrorChain;

/// The error source that marks a status as not coming from a handler. An error source is never transmitted, so a server cannot forge the
/// mark.
#[derive(Debug, thiserror::Error)]
#[error("{kind}")]
struct NoAnswer {
    kind: NoAnswerKind,
    /// Some attempt may have reached a handler.
    may_have_run: bool,
}

/// What a call's last attempt has received instead of a handler's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum NoAnswerKind {
    #[error("no server has answered")]
    Nothing,
    #[error("the server has refused the call")]
    Refusal,
    #[error("the status is that of the server, or of a proxy before it")]
    PossibleProxy,
}

fn facts(status: &Status) -> Option<&NoAnswer> {
    status.source()?.downcast_ref()
}

fn kind_of(status: &Status) -> Option<NoAnswerKind> {
    facts(status).map(|facts| facts.kind)
}

/// Returns true if this status came from a server, and false if a channel of this crate created it because no response arrived.
pub fn is_answer(status: &Status) -> bool {
    kind_of(status) != Some(NoAnswerKind::Nothing)
}

/// Returns true if no server can have received the call that ended with this status, because none could be connected to.
pub fn is_unsent(status: &Status) -> bool {
    facts(status).is_some_and(|facts| facts.kind == NoAnswerKind::Nothing && !facts.may_have_run)
}

/// Marks a status as possibly coming from a proxy, and not from a handler. This is for `UNAVAILABLE` before any response message.
pub(crate) fn of_possible_proxy(status: Status) -> Status {
    marked(status, NoAnswerKind::PossibleProxy, true)
}

/// Returns true if this status was marked as an `UNAVAILABLE` that arrived before any response message, and so may come from a proxy rather
/// than a handler.
pub(crate) fn is_of_possible_proxy(status: &Status) -> bool {
    kind_of(status) == Some(NoAnswerKind::PossibleProxy)
}

/// Returns whether a handler may have run for the call that failed with this status. Returns `None` if this crate has attached no such
/// information, as for a handler's own error.
pub fn may_have_run(status: &Status) -> Option<bool> {
    facts(status).map(|facts| facts.may_have_run)
}

/// Records in a status that it did not come from the server's handler, as after a lost connection, and whether a handler may have run
/// anyway.
pub fn with_outcome(status: Status, may_have_run: bool) -> Status {
    let kind = kind_of(&status).unwrap_or(NoAnswerKind::Nothing);
    marked(status, kind, may_have_run)
}

fn marked(mut status: Status, kind: NoAnswerKind, may_have_run: bool) -> Status {
    status.set_source(Arc::new(NoAnswer { kind, may_have_run }));
    status
}

/// Returns the status of a call whose last attempt has failed with this cause.
pub(crate) fn status_of_cause(cause: Cause, may_have_run: bool) -> Status {
    let kind = if cause.fact() == Fact::Refused { NoAnswerKind::Refusal } else { NoAnswerKind::Nothing };
    let status = match cause {
        Cause::Grpc(Fact::Answered, status) => return status,
        Cause::Grpc(_, status) => status,
        cause => Status::unavailable(ErrorChain(&cause).to_string()),
    };
    marked(status, kind, may_have_run)
}
