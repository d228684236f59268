//! The circuit breaker of one server, which tracks whether the server responds at all. `faults.rs` judges the status codes of its
//! responses.
//!
//! A server whose breaker is open is "left out": calls avoid it. A "trial" is a probe of such a server, and closes the breaker if it gets a
//! response.
use std::{
    ops::Range,
    time::{Duration, Instant},
};

/// Number of consecutive failures that open a server's circuit breaker.
const FAILURES_MAX: u32 = 3;
/// Delay between the opening of a circuit breaker and its first probe. Each failed probe doubles the delay.
pub(crate) const TRIAL_PAUSE_MIN: Duration = Duration::from_secs(1);
/// Maximum delay between two probes of a server whose circuit breaker is open.
pub const TRIAL_PAUSE_MAX: Duration = Duration::from_secs(10);
/// Time allowed for a circuit breaker's probe. After this time, another probe may begin.
pub(crate) const TRIAL_TIME: Duration = Duration::from_secs(5);
/// How long every attempt must have failed before a server counts as unresponsive. A shorter stall or packet loss is tolerated.
const SILENT_AFTER: Duration = Duration::from_millis(2500);

/// How an attempt ended, as far as that matters for the server's health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttemptOutcome {
    /// The server responded after this time. An error response counts too.
    Answered(Duration),
    /// The server responded that it cannot serve calls at present.
    Busy,
    /// The server could not be reached, or did not respond.
    Failed,
    /// The connection is still open, but the server has stopped reading from it.
    Frozen,
    /// The caller cancelled the attempt, so it says nothing about the server's health.
    Abandoned,
}

/// A change of state of a server's circuit breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BreakerChange {
    /// The circuit breaker has opened, typically because the server has failed several times in a row. Calls avoid the server until it
    /// responds.
    LeftOut,
    /// The breaker has closed, because the server responds again.
    Back,
}

impl BreakerChange {
    pub(super) fn between(was_left_out: bool, is_left_out: bool) -> Option<Self> {
        match (was_left_out, is_left_out) {
            (false, true) => Some(Self::LeftOut),
            (true, false) => Some(Self::Back),
            _ => None,
        }
    }
}

/// One server's circuit breaker, and the attempts without a response that have led to its state.
#[derive(Debug, Default)]
pub(crate) struct Health {
    /// Number of failures since the last response.
    pub(crate) failures: u32,
    /// Time of the last response.
    answered: Option<Instant>,
    /// The current run of failures, if there is one.
    failing: Option<FailureRun>,
    breaker: Option<Breaker>,
    /// True if the server is suspected of being unresponsive, because the reply to a ping, or a dial, is overdue.
    pub(crate) is_suspected: bool,
    /// The reconnect backoff period after the latest failed dial to a service's server. It stays set, even after it has expired, until the
    /// server responds.
    pub(crate) dial_pause: Option<Range<Instant>>,
}

/// A series of consecutive failed attempts at one server, with no response between them.
#[derive(Clone, Copy, Debug)]
struct FailureRun {
    since: Instant,
    latest: Instant,
    /// The latest failure was a refused connection, which costs a caller one round trip rather than a timeout.
    is_refused: bool,
}

impl FailureRun {
    fn is_long(self) -> bool {
        self.since + SILENT_AFTER <= self.latest
    }
}

/// The state of an open circuit breaker.
#[derive(Clone, Copy, Debug)]
struct Breaker {
    since: Instant,
    /// The current delay between probes.
    pause: Duration,
    /// When the next probe (a ping) is due. If no ping has been sent one further `pause` after that, an ordinary call is let through as the
    /// probe.
    trial_at: Instant,
    /// True while a test call or ping, whose response would close this circuit breaker, is in flight.
    is_on_trial: bool,
}

impl Health {
    /// Returns whether an ordinary call may go to the server.
    pub(crate) fn is_usable(&self, now: Instant) -> bool {
        self.breaker.is_none_or(|breaker| breaker.trial_at + breaker.pause <= now)
    }

    pub(crate) fn is_left_out(&self) -> bool {
        self.breaker.is_some()
    }

    /// Returns true if the server refused the latest connection.
    pub(crate) fn refuses(&self) -> bool {
        self.failing.is_some_and(|failing| failing.is_refused)
    }

    /// Returns true if a call to the server would probably just wait for its timeout.
    ///
    /// `has_failed` means that gossip reports the server as failed. A failed attempt or an overdue ping must confirm that, because gossip's
    /// packets may be lost while the RPC port is reachable.
    pub(crate) fn is_silent(&self, has_failed: bool) -> bool {
        has_failed && self.is_suspected
            || self.failing.is_some_and(|failing| !failing.is_refused && (has_failed || failing.is_long()))
    }

    /// Opens the circuit breaker because the server seems unresponsive, without counting a failure. Returns true if the breaker was closed
    /// before.
    pub(crate) fn suspect(&mut self, now: Instant) -> bool {
        let is_new = !self.is_left_out();
        self.is_suspected = true;
        self.leave_out(false, now);
        is_new
    }

    pub(crate) fn left_out_since(&self) -> Option<Instant> {
        self.breaker.map(|breaker| breaker.since)
    }

    /// Records that the failure which was just reported was a refused connection.
    pub(crate) fn refused(&mut self) {
        if let Some(failing) = &mut self.failing {
            failing.is_refused = true;
            self.is_suspected = false;
        }
    }

    /// Stops regarding the server as unresponsive, and forgets its current run of failures, because it has responded or gossip has heard
    /// from it.
    pub(crate) fn forget_silence(&mut self) {
        self.is_suspected = false;
        self.failing = None;
    }

    /// Makes the circuit breaker's next probe due immediately, because calls need the server.
    pub(crate) fn hasten_trial(&mut self, now: Instant) {
        if let Some(breaker) = self.breaker.as_mut().filter(|breaker| !breaker.is_on_trial) {
            breaker.trial_at = breaker.trial_at.min(now);
        }
    }

    /// Returns when the next probe is due, or `None` if the circuit breaker is closed.
    pub(crate) fn trial_at(&self) -> Option<Instant> {
        self.breaker.map(|breaker| breaker.trial_at)
    }

    /// Records the start of a call. Returns true if the circuit breaker is open, which makes the call a probe.
    pub(crate) fn begin(&mut self, now: Instant) -> bool {
        if let Some(breaker) = &mut self.breaker {
            breaker.trial_at = now + TRIAL_TIME;
            breaker.is_on_trial = true;
        }
        self.breaker.is_some()
    }

    /// Updates the circuit breaker with the outcome of a call that began at `began`.
    pub(crate) fn end(&mut self, outcome: AttemptOutcome, began: Instant, is_trial: bool, now: Instant) {
        match outcome {
            AttemptOutcome::Answered(_) | AttemptOutcome::Busy => self.answers(now),
            // The server has responded since this call began, so this failure is out of date.
            AttemptOutcome::Failed | AttemptOutcome::Frozen
                if self.answered.is_some_and(|answered| answered > began) => {}
            AttemptOutcome::Failed | AttemptOutcome::Frozen => {
                self.failures = self.failures.saturating_add(1);
                // Decide whether this failure continues the current run. With an open breaker it does, because probes test the server
                // regularly. Otherwise the server may have worked between two failures that are far apart.
                let series = self.failing.filter(|failing| self.is_left_out() || began <= failing.latest + TRIAL_TIME);
                let failing =
                    FailureRun { since: series.map_or(now, |series| series.since), latest: now, is_refused: false };
                self.failing = Some(failing);
                if is_trial || self.failures >= FAILURES_MAX || outcome == AttemptOutcome::Frozen || failing.is_long() {
                    self.leave_out(is_trial, now);
                }
            }
            AttemptOutcome::Abandoned => {}
        }
    }

    /// Records the failure of a dial that was made because calls need the server.
    ///
    /// An open circuit breaker normally tests its server with pings at growing intervals. The failed dial counts as such a test, but resets
    /// the interval to its minimum. So after an outage of all servers, the other servers are back in use within seconds of the first.
    pub(crate) fn dial_failed(&mut self, is_refused: bool, now: Instant) {
        self.end(AttemptOutcome::Failed, now, false, now);
        if is_refused {
            self.refused();
        }
        self.try_at(now + TRIAL_PAUSE_MIN);
    }

    /// Records a response from the server, which closes the circuit breaker and resets the reconnect backoff.
    pub(crate) fn answers(&mut self, now: Instant) {
        self.failures = 0;
        self.answered = Some(now);
        self.forget_silence();
        (self.breaker, self.dial_pause) = (None, None);
    }

    /// Opens the circuit breaker. If it is already open and the failed call was a probe (`is_trial`), doubles the delay until the next
    /// probe.
    pub(crate) fn leave_out(&mut self, is_trial: bool, now: Instant) {
        let pause = match &self.breaker {
            None => TRIAL_PAUSE_MIN,
            Some(breaker) if is_trial => proconsul_types::internal::backoff::doubled(breaker.pause, TRIAL_PAUSE_MAX),
            // The call began before the breaker opened, so its failure does not lengthen the delay.
            Some(_) => return,
        };
        let since = self.left_out_since().unwrap_or(now);
        self.breaker = Some(Breaker { since, pause, trial_at: now + pause, is_on_trial: false });
    }

    /// If the circuit breaker is open, schedules its next probe for `trial_at`, and resets the delay between probes to its minimum.
    pub(crate) fn try_at(&mut self, trial_at: Instant) {
        if let Some(breaker) = &mut self.breaker {
            *breaker = Breaker { pause: TRIAL_PAUSE_MIN, trial_at, is_on_trial: false, ..*breaker };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const SEC: Duration = Duration::from_secs(1);

    /// Records one call that ends with `outcome`.
    fn call(health: &mut Health, outcome: AttemptOutcome, now: Instant) {
        let is_trial = health.begin(now);
        health.end(outcome, now, is_trial, now);
    }

    #[test]
    fn failures_in_a_row_leave_a_server_out_until_a_trial_succeeds() {
        let (mut health, now) = (Health::default(), Instant::now());
        for outcome in [
            AttemptOutcome::Failed,
            AttemptOutcome::Failed,
            AttemptOutcome::Answered(MS),
            AttemptOutcome::Failed,
            AttemptOutcome::Failed,
        ] {
            call(&mut health, outcome, now);
            assert!(!health.is_left_out(), "{outcome:?}");
        }
        call(&mut health, AttemptOutcome::Failed, now);
        assert!(!health.is_usable(now) && health.trial_at() == Some(now + SEC));
        let trial = now + SEC;
        call(&mut health, AttemptOutcome::Failed, trial);
        assert_eq!(health.trial_at(), Some(trial + SEC * 2), "the pause doubles");
        call(&mut health, AttemptOutcome::Answered(MS), trial + SEC * 2);
        assert!(!health.is_left_out());
    }

    #[test]
    fn an_ordinary_call_is_the_trial_where_nobody_pings() {
        let (mut health, now) = (Health::default(), Instant::now());
        call(&mut health, AttemptOutcome::Frozen, now);
        assert!(!health.is_usable(now + SEC));
        assert!(health.is_usable(now + SEC * 2));
        assert!(health.begin(now + SEC * 2), "it is a trial");
        assert!(!health.is_usable(now + SEC * 2 + TRIAL_TIME), "one call at a time");
        assert!(health.is_usable(now + SEC * 3 + TRIAL_TIME));
    }

    #[test]
    fn many_calls_that_fail_at_once_count_as_one_trial() {
        let (mut health, now) = (Health::default(), Instant::now());
        for _ in 0..100 {
            health.begin(now);
        }
        for _ in 0..100 {
            health.end(AttemptOutcome::Failed, now, false, now);
        }
        assert_eq!(health.trial_at(), Some(now + SEC));
    }

    #[test]
    fn a_call_that_began_before_the_last_answer_tells_nothing_new() {
        let (mut health, now) = (Health::default(), Instant::now());
        call(&mut health, AttemptOutcome::Answered(MS), now + SEC);
        health.end(AttemptOutcome::Frozen, now, false, now + SEC * 2);
        assert!(!health.is_left_out() && health.failures == 0);
    }
}
