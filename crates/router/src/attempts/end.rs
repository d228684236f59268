//! Every way in which a call ends.
//!
//! Three ways involve no decision here:
//!
//! - An attempt gets a reply that is not [out of date](super::Driver::lags).
//! - The caller drops the call.
//! - A gRPC handler's error [is returned as the response](is_final_response) in which it has arrived.
//!
//! Any other call ends with a [`SendError`](super::SendError), which cannot be made without an [`End`].
use super::FailedAttempt;
use crate::{
    Cause, Code,
    policy::{CallPlan, Classification, Commit},
};

/// The reason why a failed attempt is its call's last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// A handler's error or a middleware's denial [is the call's result](is_result).
    Result,
    /// The call is at its limit of attempts, a pushback forbids more, or its request is no longer buffered.
    LastAttempt,
    /// The call may have run, and must not run twice.
    NotRepeatable,
    /// No other attempt would do better. That includes an attempt that has reached the call's deadline.
    NoRemedy,
    /// The call has no retries.
    NoRetries,
    /// The call's datacenter or split is down, or its server cannot reach the datacenter that the request names.
    Down,
    /// No untried server is left, or the retry budget is empty, and the call may not pause.
    NoServerLeft,
    /// The hold time is over, or would be before the end of the next pause or of a server's pushback.
    HoldOver,
    /// The retry budget has no token for a retry of the user's policy. As in gRPC, such a call gets its status at once.
    Throttled,
    /// The next pause would pass the deadline of a caller that [wants the last error](CallPlan::reports_last_error).
    PauseTooLong,
    /// The deadline has passed during a pause.
    Deadline,
}

/// Returns true if this failure is the call's result, whatever other attempts are in flight. `is_oldest`: no earlier one is.
pub(super) fn is_result(plan: &CallPlan<'_>, failure: &FailedAttempt, is_oldest: bool) -> bool {
    let class = failure.class(plan);
    if !(class.is_result || failure.is_answer && class.is_layers_answer) {
        return false;
    }
    match plan.commit {
        // These are gRFC A6's non-fatal codes: another server may do better.
        Commit::FirstFatalStatus => class.code != Code::Unavailable && !plan.is_retryable(&failure.cause, class.code),
        Commit::OldestAttempt => is_oldest,
    }
}

/// Returns true if no further attempt can follow the error in a response, so that the caller gets that response with its headers.
/// `has_rival`: another attempt is in flight.
pub(crate) fn is_final_response(plan: &CallPlan<'_>, cause: &Cause, class: &Classification, has_rival: bool) -> bool {
    let may_repeat = (plan.is_repeatable() || class.is_refusal) && !class.is_result;
    !has_rival && !may_repeat && !plan.is_retryable(cause, class.code)
}
