//! Defines the reasons why the retry loop stops retrying a call.
//!
//! In three cases a call ends without a decision by the retry logic:
//!
//! - An attempt gets a reply, and that reply is not [older than what the caller has seen](super::Driver::lags).
//! - The caller drops the call.
//! - A gRPC handler's error cannot be retried, so the caller [gets the response](is_final_response) that contains it.
//!
//! Any other call ends with a [`SendError`](super::SendError), which cannot be made without a [`GiveUpReason`].
use super::FailedAttempt;
use crate::{
    Cause, Code,
    policy::{CallPlan, Classification, Commit},
};

/// The reason why a failed attempt is not retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GiveUpReason {
    /// The error is the service's real answer, from a handler or a middleware's denial, and not a failure to reach the service. See
    /// [`is_result`].
    Result,
    /// The call has reached its limit of attempts, a server's pushback forbids retries, or the request is not buffered any more.
    LastAttempt,
    /// The call may have run, and must not run twice.
    NotRepeatable,
    /// A retry would fail in the same way. That includes an attempt that has reached the call's deadline.
    NoRemedy,
    /// Retries are turned off for this call.
    NoRetries,
    /// The call's datacenter or traffic split has no working server, or the called server cannot reach the datacenter that the request
    /// names.
    Down,
    /// The call would have to back off, because it has tried every server or the retry budget is empty, and its policy allows no backoff.
    NoServerLeft,
    /// The time for which the call is retried (its hold time) is over, or would be over before the next backoff or a server's pushback
    /// ends.
    HoldOver,
    /// The user's retry policy would retry this status, but the retry budget is empty. As in gRPC, the call then fails with that status at
    /// once.
    Throttled,
    /// The next backoff would end after the deadline, and the caller [prefers the last error](CallPlan::reports_last_error) to a timeout.
    PauseTooLong,
    /// The call's deadline has passed during a backoff.
    Deadline,
}

/// Returns true if this failure becomes the call's result, even if other attempts are still in flight. `is_oldest` says that no attempt
/// which began earlier is still in flight.
pub(super) fn is_result(plan: &CallPlan<'_>, failure: &FailedAttempt, is_oldest: bool) -> bool {
    let class = failure.class(plan);
    if !(class.is_result || failure.is_answer && class.is_layers_answer) {
        return false;
    }
    match plan.commit {
        // `UNAVAILABLE` and the retry policy's codes are the non-fatal status codes of gRFC A6: another server may succeed.
        Commit::FirstFatalStatus => class.code != Code::Unavailable && !plan.is_retryable(&failure.cause, class.code),
        Commit::OldestAttempt => is_oldest,
    }
}

/// Returns true if the error in a response will not be retried, so that the caller can be given that response with its headers. `has_rival`
/// says that another attempt of the call is in flight.
pub(crate) fn is_final_response(plan: &CallPlan<'_>, cause: &Cause, class: &Classification, has_rival: bool) -> bool {
    let may_repeat = (plan.is_repeatable() || class.is_refusal) && !class.is_result;
    !has_rival && !may_repeat && !plan.is_retryable(cause, class.code)
}
