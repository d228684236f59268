//! The attempts of one call. [`Attempts`] alone decides whether a failed attempt is followed by another, and the [`Driver`] does it.
#[cfg(feature = "grpc")]
pub(crate) mod agent_retries; // the unary gRPC calls of an agent's HTTP API
mod dial_pause; // the pause between dials, which all calls to a server share
mod driver; // starts and polls the attempts of a call
mod error; // errors of calls
mod retry_policy; // retries that a user has configured
mod state; // the state machine

use std::{sync::Arc, time::Duration};

pub(crate) use self::dial_pause::DialPause;
use self::state::{Attempts, Decision};
pub use self::{
    driver::{Driver, Picker},
    error::{RouteError, SendError},
    retry_policy::RetryPolicy,
};
use crate::{
    Backoff, Cause, Code, Peer, Policy, ServerId,
    cause::Fact,
    policy::{Pacing, Protocol},
};

/// Attempts that a call may have. In every case, a call that is not repeatable is made again only if no server can have applied it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Persistence {
    /// Attempts go on, with pauses, for the [hold time](crate::RouterOptions::hold), or until the datacenter
    /// [is down](crate::Directory::is_down).
    #[default]
    Hold,
    /// Each server is tried once, without a pause.
    EachServerOnce,
    /// There is one attempt.
    Once,
    /// No attempt follows a failure, but the call may go to another server while its server is suspected.
    UntilFailure,
    /// As [`Hold`](Self::Hold), and even a call that is not repeatable is made again after its connection has closed. Such a call may
    /// run twice, but it is never hedged. Consul's agent treats a few of its writes like this.
    #[doc(hidden)]
    HoldAndResend,
    /// As [`Hold`](Self::Hold), and a call that is not repeatable waits for a server as long as a read does. It is still sent only once.
    #[doc(hidden)]
    HoldAsRead,
}

/// Rules for the attempts of a call.
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
pub struct CallRules<'p> {
    /// What the caller makes of failures.
    pub policy: &'p Policy,
    /// The call may be made again although a handler may have run.
    pub is_repeatable: bool,
    /// The call is a blocking query.
    pub waits: bool,
    /// Whether there are further attempts, and pauses.
    pub persistence: Persistence,
    /// Time for which a failing call is held.
    pub hold: Duration,
    /// Pauses between rounds of attempts.
    pub backoff: Backoff,
    /// Time limit of all attempts together. A blocking query has it anew at each attempt.
    pub timeout: Option<Duration>,
}

/// The [`CallRules`] of a call, with the limits that only a router's calls have.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AttemptRules<'p> {
    pub(crate) policy: &'p Policy,
    pub(crate) is_repeatable: bool,
    pub(crate) waits: bool,
    pub(crate) persistence: Persistence,
    pub(crate) hold: Duration,
    pub(crate) backoff: Backoff,
    pub(crate) timeout: Option<Duration>,
    /// The statuses after which the user wants another attempt.
    pub(crate) retry: Option<&'p RetryPolicy>,
    /// Most attempts that may have reached a handler. Unlike the limit of a retry policy, it does not count refusals.
    pub(crate) runs_max: Option<u32>,
}

/// An attempt that has failed, or has found no server.
#[derive(Debug)]
pub struct FailedAttempt {
    pub(crate) cause: Cause,
    pub(crate) server: Option<(ServerId, Arc<Peer>)>,
    /// The request was handed to a connection. The cause says what became of it there.
    pub(crate) was_sent: bool,
    pub(crate) code: Code,
    /// The server has responded with a status that is no [fault](crate::is_server_fault).
    pub(crate) is_answer: bool,
}

/// The best server that remains for a call after a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[doc(hidden)]
pub enum Remaining {
    /// An untried server has the leader that the failed server lacks.
    WithLeader,
    /// An untried server is healthy.
    Healthy,
    /// An untried server may work.
    Untried,
    /// The call has tried every server that may work.
    Tried,
    /// The datacenter is down.
    Nothing,
}

impl AttemptRules<'_> {
    /// Returns true if the call follows gRFC A6: it belongs to a user's service, and is no watch.
    pub(crate) fn is_service_call(&self) -> bool {
        self.policy.protocol() == Protocol::Service && !self.waits
    }

    /// Returns true if the call never waits for the backoff between dials, like a gRPC call without wait-for-ready.
    pub(crate) fn fails_fast(&self) -> bool {
        self.policy.has_one_server() || self.hold.is_zero() && self.policy.protocol() == Protocol::Service
    }

    /// Returns true if the call may leave a suspected server, or start a hedged request beside it.
    pub(crate) fn may_move(&self) -> bool {
        !self.hold.is_zero() && self.persistence != Persistence::Once
    }

    /// Returns true if an unsent call tries its untried servers even without a hold time, or after it (gRFC A61).
    pub(crate) fn tries_all_addresses(&self) -> bool {
        self.policy.protocol() == Protocol::Service
            && !matches!(self.persistence, Persistence::Once | Persistence::UntilFailure)
    }

    /// Returns true if a failed attempt may be followed by another.
    pub(crate) fn retries(&self) -> bool {
        !self.hold.is_zero() && (self.holds() || self.persistence == Persistence::EachServerOnce)
    }

    /// Returns true if the user's retry policy lists the status of this attempt. The wait for a server has its own time, and no policy.
    pub(crate) fn is_retryable(&self, cause: &Cause, code: Code) -> bool {
        self.retry.is_some_and(|retry| retry.covers(code)) && !cause.is_unsent() && !matches!(cause, Cause::TimedOut(_))
    }

    /// Returns true if this failure is the call's result, whatever other attempts are in flight.
    fn ends_call(&self, failure: &FailedAttempt, is_oldest: bool) -> bool {
        if !self.policy.is_result(&failure.cause) && !failure.is_layers_answer() {
            return false;
        }
        if self.is_service_call() {
            // These are gRFC A6's non-fatal codes: another server may do better.
            return failure.code != Code::Unavailable && !self.is_retryable(&failure.cause, failure.code);
        }
        // Another server of Consul or of a watch may lag, and an error has no index that would show it. So only the error of the oldest
        // attempt counts, which waiting alone would have brought too.
        is_oldest
    }

    /// Returns true if a round of failed attempts may be followed by a pause and another round.
    fn holds(&self) -> bool {
        matches!(self.persistence, Persistence::Hold | Persistence::HoldAndResend | Persistence::HoldAsRead)
    }

    fn pacing(&self, cause: &Cause) -> Pacing {
        self.policy.rules().pacing(cause, self.hold)
    }

    /// Returns true if the call may be made again after this failure although a handler may have run.
    fn may_run_again(&self, cause: &Cause) -> bool {
        let has_closed = || cause.fact() == Fact::Lost || cause.is_lost_elsewhere();
        self.is_repeatable || self.persistence == Persistence::HoldAndResend && has_closed()
    }
}

impl From<Cause> for FailedAttempt {
    fn from(cause: Cause) -> Self {
        Self { was_sent: !cause.is_unsent(), code: cause.code(false), is_answer: false, cause, server: None }
    }
}

impl FailedAttempt {
    /// Returns true if a layer has rejected the call as every server would, and the user does not count that as a fault.
    fn is_layers_answer(&self) -> bool {
        self.is_answer && self.cause.is_layers_answer()
    }
}

#[cfg(test)]
mod tests;
