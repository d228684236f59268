//! Computes the backoff before a call's next retry or hedged request, and tracks how much longer the call may be retried.
use std::time::{Duration, Instant};

use crate::{
    Backoff, RetryPolicy,
    cause::Pushback,
    policy::{CallPlan, Classification},
};

/// Backoff before the next hedged request, after a hedged request has failed while an earlier attempt is still stuck.
const HEDGING_BACKOFF: Backoff = Backoff { first: Duration::from_millis(100), most: Duration::from_secs(8) };
/// The delay before a call's next hedged request grows by this many steps of exponential backoff when a hedged request gets an error
/// response or a rejection. After a lost connection it grows by one step, because that is less likely to recur.
const STEPS_OF_RESPONSE: u32 = 4;
/// A server counts as having worked if a blocking query has waited there for this multiple of the call's retry period (its hold time).
const HOLDS_OF_WORKING_SERVER: u32 = 2;

/// The clock of a call's hold time, which is the period for which a failing call is retried. The first failure starts the clock.
#[derive(Clone, Copy, Debug)]
enum Hold {
    NotBegun,
    Running { since: Instant },
}

#[derive(Debug)]
pub(crate) struct Schedule {
    /// Beginning of the call's first attempt.
    began: Instant,
    /// The start of the current round of attempts: the start of the call, or the end of its latest backoff.
    pub(crate) round_began: Instant,
    /// Estimated start of the latest attempt: the time of the previous failure, or the end of the backoff after it.
    attempted_at: Instant,
    hold: Hold,
    /// Number of backoffs between rounds of attempts so far.
    pauses: u32,
    /// Number of backoffs so far under the user's retry policy, or of a failing watch. A server's pushback resets the count.
    backoffs: u32,
    /// The position in the exponential [`HEDGING_BACKOFF`], which grows with each failed hedged request. At 0, the next hedged request has
    /// no delay.
    hedge_steps: u32,
    /// The backoff that the user's retry policy demands before the next hedged request.
    pub(super) hedge_backoff: Option<Duration>,
}

impl Schedule {
    pub(super) fn new(began: Instant) -> Self {
        let (round_began, attempted_at, hold) = (began, began, Hold::NotBegun);
        Self { began, round_began, attempted_at, hold, pauses: 0, backoffs: 0, hedge_steps: 0, hedge_backoff: None }
    }

    /// Resets the backoff and the retry period if a blocking query had been waiting for a long time before it failed, and returns true if
    /// so.
    ///
    /// Its server was working during that wait, so the failure is treated like the first failure of a new query.
    pub(super) fn restart_after_wait(&mut self, plan: &CallPlan<'_>, now: Instant) -> bool {
        let has_waited =
            now.saturating_duration_since(self.attempted_at) > plan.hold.saturating_mul(HOLDS_OF_WORKING_SERVER);
        if has_waited {
            (self.hold, self.pauses, self.backoffs) = (Hold::NotBegun, 0, 0);
        }
        has_waited
    }

    /// Records a failure that will be retried. The first such failure starts the period for which the call is retried (its hold time).
    pub(super) fn failed(&mut self, class: &Classification, now: Instant) {
        if let Hold::NotBegun = self.hold {
            self.hold = Hold::Running { since: if class.counts_first_attempt { self.attempted_at } else { now } };
        }
        self.attempted_at = now;
    }

    /// Returns how much longer a call with this failure is retried.
    pub(super) fn hold_left(&self, plan: &CallPlan<'_>, class: &Classification, now: Instant) -> Duration {
        let since = if let Hold::Running { since } = self.hold { since } else { now };
        let query_time = plan.timeout.filter(|_| class.holds_query).unwrap_or_default();
        let query_time_left = query_time.saturating_sub(since.saturating_duration_since(self.began));
        class.hold.max(query_time_left).saturating_sub(now.saturating_duration_since(since))
    }

    /// Ends a round of attempts, and returns the backoff before the next round. Returns `None` if the time for retries is over.
    pub(super) fn pause(
        &mut self,
        plan: &CallPlan<'_>,
        class: &Classification,
        now: Instant,
        random: u64,
    ) -> Option<Duration> {
        let hold_left = self.hold_left(plan, class, now);
        let pause = class.backoff.pause(self.pauses.saturating_add(1), random).min(hold_left);
        if hold_left.is_zero() || pause == hold_left && !class.shortens_last_pause {
            return None;
        }
        (self.pauses, self.attempted_at) = (self.pauses.saturating_add(1), now + pause);
        Some(pause)
    }

    /// Returns the exponential backoff before the next retry of a watch (a blocking query or a subscription). Each call lengthens the next
    /// backoff.
    ///
    /// A watch on an application's own service, as opposed to Consul's servers, has no limit of attempts. It backs off once it has failed 3
    /// times, which is the default limit of attempts of other calls.
    pub(super) fn watch_backoff(&mut self, plan: &CallPlan<'_>, random: u64) -> Duration {
        self.backoffs = self.backoffs.saturating_add(1);
        plan.backoff.pause(self.backoffs, random)
    }

    /// Returns the delay before a retry under the user's retry policy: the server's pushback if there is one, or else the policy's backoff.
    pub(super) fn policy_backoff(&mut self, retry: &RetryPolicy, pushback: Option<Pushback>, random: u64) -> Duration {
        if let Some(Pushback::RetryAfter(pause)) = pushback {
            self.backoffs = 0;
            return pause;
        }
        self.backoffs += 1;
        retry.backoff_after(self.backoffs - 1, random)
    }

    /// Starts the retry that follows the backoff of the user's retry policy. It resets the time for which connection failures are retried,
    /// so that this attempt can wait for a server for as long as a new call could.
    pub(super) fn retry_by_policy(&mut self, now: Instant) {
        (self.round_began, self.attempted_at, self.hold, self.pauses) = (now, now, Hold::NotBegun, 0);
    }

    /// Lengthens the hedging backoff after a hedged request has failed. `is_response` says that it got an error response or a rejection.
    pub(super) fn hedge_failed(&mut self, is_response: bool) {
        self.hedge_steps += if is_response { STEPS_OF_RESPONSE } else { 1 };
    }

    /// Returns the delay before the next hedged request: the retry policy's backoff if one is pending, and otherwise the hedging backoff.
    pub(super) fn hedge_pause(&mut self, random: impl FnOnce() -> u64) -> Duration {
        match (self.hedge_backoff.take(), self.hedge_steps) {
            (Some(backoff), _) => backoff,
            (None, 0) => Duration::ZERO,
            (None, steps) => HEDGING_BACKOFF.pause(steps, random()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hedged_request_waits_longer_after_an_error_than_after_a_lost_connection() {
        for (failures, millis) in
            [(&[][..], 0), (&[false], 100), (&[false, false], 200), (&[true], 800), (&[true; 3], 8000)]
        {
            let mut schedule = Schedule::new(Instant::now());
            failures.iter().for_each(|is_response| schedule.hedge_failed(*is_response));
            assert_eq!(schedule.hedge_pause(|| 0), Duration::from_millis(millis), "{failures:?}");
        }
    }
}
