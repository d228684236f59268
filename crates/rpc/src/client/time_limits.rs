//! The timeouts and deadlines of one net/rpc or gRPC call.
use std::time::Duration;

use tokio::time::Instant;

use super::DeadlineInheritance;
use crate::error::DeadlinePassed;

/// Timeouts are clamped to this value, because adding a longer timeout to an `Instant` could overflow.
const TIMEOUT_MAX: Duration = Duration::from_secs(3 * 365 * 24 * 3600);

/// The time limits of a call. They come from the call's options, from the handler that makes the call, and from the client.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CallLimits {
    /// The call's own timeout. `CallLimits::begin` converts it to a deadline and clears this field. A unary net/rpc call without tower
    /// layers skips that step, which saves reading the clock.
    pub(super) timeout: Option<Duration>,
    pub(super) deadline: Option<Instant>,
    /// If a handler makes this call: the handler's deadline, and whether it limits the whole call or only the wait for the response.
    ///
    /// It can shorten the call's or the client's timeout, but never extends either.
    pub(super) inherited: Option<(Instant, DeadlineInheritance)>,
    /// The time at which the client's timeout expires. It is set only for a call that goes through layers, so that time spent in the layers
    /// counts too.
    response_deadline: Option<Instant>,
}

/// A client's limit on the wait for a response.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClientTimeout {
    pub(super) limit: Option<Duration>,
    /// If true, a call's own timeout or deadline replaces `limit`. If false, the shorter of the two applies.
    pub(super) is_default: bool,
}

impl ClientTimeout {
    pub(super) fn of(self, limits: &CallLimits) -> Option<Duration> {
        self.limit.filter(|_| !(self.is_default && limits.has_own()))
    }
}

impl CallLimits {
    pub(super) fn of_timeout(timeout: Duration) -> Self {
        Self { timeout: Some(timeout.min(TIMEOUT_MAX)), ..Self::default() }
    }

    /// Merges the timeout and the deadline of `other` into these limits, and keeps the shorter of each.
    pub(super) fn shorten(&mut self, other: &Self) {
        self.timeout = earlier(self.timeout, other.timeout);
        self.deadline = earlier(self.deadline, other.deadline);
    }

    /// Turns the timeout into a deadline, for a call that begins now.
    pub(super) fn begin(&mut self) {
        self.deadline = earlier(self.deadline, self.timeout.take().map(|timeout| Instant::now() + timeout));
    }

    /// Returns true if the call has a time limit of its own.
    pub(super) fn has_own(&self) -> bool {
        self.timeout.is_some() || self.deadline.is_some()
    }

    /// Starts the client's timeout, so that the wait for a response expires `limit` from now.
    pub(super) fn limit_response(&mut self, limit: Option<Duration>) {
        self.response_deadline = limit.map(|limit| Instant::now() + limit.min(TIMEOUT_MAX));
    }

    /// Returns the deadline of the whole call, which still applies after a stream has opened. [`begin`](Self::begin) must have been called.
    ///
    /// A deadline that is inherited with `UntilResponse` is not included. If the handler still holds the stream at that deadline, the
    /// stream is dropped with the handler anyway. If the stream has outlived the handler, it should continue.
    pub(super) fn own_deadline(&self) -> Option<Instant> {
        earlier(self.deadline, self.inherited(DeadlineInheritance::WholeCall))
    }

    /// Returns the deadline of the handler that makes this call, but only if `kind` matches what that deadline limits: the whole call, or
    /// just the wait for the response.
    pub(super) fn inherited(&self, kind: DeadlineInheritance) -> Option<Instant> {
        self.inherited.filter(|(_, inheritance)| *inheritance == kind).map(|(deadline, _)| deadline)
    }

    /// Returns the deadline for the response, which is the earliest of all deadlines. [`begin`](Self::begin) must have been called.
    pub(super) fn ends_at(&self) -> Option<Instant> {
        earlier(earlier(self.deadline, self.response_deadline), self.inherited.map(|(deadline, _)| deadline))
    }

    /// Returns how much longer the call may wait for its response, capped at the client's timeout `limit`. It fails if no time is left.
    pub(super) fn time_left(&self, limit: Option<Duration>) -> Result<Option<Duration>, DeadlinePassed> {
        match earlier(self.timeout, self.ends_at().map(|end| end.saturating_duration_since(Instant::now()))) {
            Some(Duration::ZERO) => Err(DeadlinePassed),
            left => Ok(earlier(left, limit)),
        }
    }
}

#[inline]
fn earlier<T: Ord>(one: Option<T>, other: Option<T>) -> Option<T> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.min(other)),
        (one, None) => one,
        (None, other) => other,
    }
}
