//! Counts the attempts of one call, and checks them against the call's limits on retries and hedged requests.
use super::FailedAttempt;
use crate::{Cause, cause::Pushback, policy::CallPlan};

/// Maximum number of transparent retries of one call.
///
/// A request that the server has provably not read, as after a GOAWAY, is resent at once this many times. Any further unread request counts
/// as a failed attempt.
const RESENDS_MAX: u32 = 2;

#[derive(Debug, Default)]
pub(crate) struct AttemptCount {
    /// Number of attempts so far. It excludes transparent retries, attempts that were redirected to a better server (`Cause::Avoided`), and
    /// attempts that found no server.
    pub(crate) made: u32,
    pub(super) in_flight: u32,
    /// Number of failed attempts for which a handler may have run.
    pub(super) sent: u32,
    pub(super) refused: u32,
    resent: u32,
    /// A server's pushback has forbidden further attempts.
    is_stopped: bool,
}

impl AttemptCount {
    pub(super) fn begin(&mut self) {
        self.made += 1;
        self.in_flight += 1;
    }

    /// Counts the end of an attempt. Returns false if the attempt does not count as a failure, because it was redirected to a better server
    /// or gets a transparent retry.
    pub(super) fn end(&mut self, plan: &CallPlan<'_>, failure: &FailedAttempt) -> bool {
        let (cause, class) = (&failure.cause, failure.class(plan));
        self.in_flight -= 1;
        self.is_stopped |= class.pushback == Some(Pushback::DoNotRetry);
        let is_steered = matches!(cause, Cause::Avoided);
        let is_resent = !is_steered && failure.was_sent && cause.is_unsent() && self.resent < RESENDS_MAX;
        self.resent += u32::from(is_resent);
        self.made -= u32::from(is_steered || is_resent || matches!(cause, Cause::NoRoute(_) | Cause::EmptySplit(_)));
        self.sent += u32::from(failure.was_sent && class.fact.may_have_run());
        self.refused += u32::from(class.is_paced);
        !is_steered && !is_resent
    }

    /// Returns the number of failed attempts that a server has received.
    pub(crate) fn received(&self) -> u32 {
        self.sent + self.refused
    }

    /// Returns true if several attempts are in flight.
    pub(crate) fn is_hedging(&self) -> bool {
        self.in_flight > 1
    }

    /// Returns true if the newest attempt adds load to the servers: a server has received an earlier attempt, or another attempt is in
    /// flight.
    pub(crate) fn is_retry(&self) -> bool {
        self.received() > 0 || self.is_hedging()
    }

    /// Returns how many more attempts the call's limits allow, in addition to the attempts in flight.
    pub(crate) fn left(&self, plan: &CallPlan<'_>) -> u32 {
        let left = |limit: u32, used: u32| limit.saturating_sub(used + self.in_flight);
        left(plan.attempts_max, self.received()).min(left(plan.runs_max, self.sent))
    }

    /// Returns true if the call may have another attempt, whether that is a retry or a hedged request.
    pub(super) fn allows_another(&self, plan: &CallPlan<'_>) -> bool {
        !self.is_stopped && self.left(plan) > 0
    }
}

#[cfg(test)]
mod tests {
    use proconsul_types::WireText;
    use proconsul_yamux::OpenError;

    use super::{super::tests::read, *};
    use crate::Policy;

    #[test]
    fn only_an_attempt_that_a_server_has_received_uses_up_the_limit() {
        let (plan, mut count) = (read(&Policy::SERVICE).plan(), AttemptCount::default());
        for (cause, is_failure, made, left) in [
            (Cause::Avoided, false, 0, 3),
            (Cause::Open(OpenError::Over), false, 0, 3),
            (Cause::Open(OpenError::Over), false, 0, 3),
            (Cause::Open(OpenError::Over), true, 1, 3),
            (Cause::Refused(WireText::RATE_LIMITED), true, 2, 2),
            (Cause::ClosedByPeer, true, 3, 1),
        ] {
            count.begin();
            let has_failed = count.end(&plan, &FailedAttempt { was_sent: true, ..cause.clone().into() });
            assert_eq!((has_failed, count.made, count.left(&plan)), (is_failure, made, left), "{cause}");
        }
    }
}
