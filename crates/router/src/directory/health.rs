//! The circuit breaker of one server: whether it responds at all. What it responds is the matter of `faults.rs`.
use std::{
    ops::Range,
    time::{Duration, Instant},
};

/// Failures in a row after which a server is left out.
const FAILURES_MAX: u32 = 3;
/// Pause before the first trial of a server that is left out. Each failed trial doubles it.
pub(crate) const TRIAL_PAUSE_MIN: Duration = Duration::from_secs(1);
/// Longest pause between two trials.
pub const TRIAL_PAUSE_MAX: Duration = Duration::from_secs(10);
/// Time that a trial may take. After it, another one may begin.
pub(crate) const TRIAL_TIME: Duration = Duration::from_secs(5);
/// Time for which every attempt must have failed before a server counts as silent. A shorter pause or loss of packets is waited out.
const SILENT_AFTER: Duration = Duration::from_millis(2500);

/// End of a call, as far as it tells something about the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The server answered after this time, also if with an error text.
    Answered(Duration),
    /// The server answered that it cannot serve calls now.
    Busy,
    /// There was no connection or no answer.
    Failed,
    /// The server keeps its connection but has stopped to read it.
    Frozen,
    /// The caller gave up early.
    Abandoned,
}

/// Change in whether a server is left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BreakerChange {
    /// It failed several times in a row, and is left out until it answers.
    LeftOut,
    /// It answers again.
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

/// The attempts at a server that have got no response, and whether it is left out because of them.
#[derive(Debug, Default)]
pub(crate) struct Health {
    /// Failures since the last answer.
    pub(crate) failures: u32,
    /// Time of the last answer.
    answered: Option<Instant>,
    /// The failures since the last answer.
    failing: Option<Failing>,
    breaker: Option<Breaker>,
    /// A pong or a dial is overdue.
    pub(crate) is_suspected: bool,
    /// The pause after the latest failed dial of a service's server. It stays here until the server answers.
    pub(crate) dial_pause: Option<Range<Instant>>,
}

/// An unbroken series of failures.
#[derive(Clone, Copy, Debug)]
struct Failing {
    since: Instant,
    latest: Instant,
    /// The latest failure was a refused connection, which costs a caller one round trip rather than a timeout.
    is_refused: bool,
}

impl Failing {
    fn is_long(self) -> bool {
        self.since + SILENT_AFTER <= self.latest
    }
}

/// State of a server that is left out.
#[derive(Clone, Copy, Debug)]
struct Breaker {
    since: Instant,
    /// Pause between trials.
    pause: Duration,
    /// Time of the next ping. An ordinary call is the trial if no ping has told anything for another pause.
    trial_at: Instant,
    /// A trial is in flight.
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

    /// Returns true if a call to the server would only wait for a timeout. Gossip's verdict (`has_failed`) needs one failed attempt to
    /// confirm it, because gossip's packets may be lost where the server port is reachable.
    pub(crate) fn is_silent(&self, has_failed: bool) -> bool {
        has_failed && self.is_suspected
            || self.failing.is_some_and(|failing| !failing.is_refused && (has_failed || failing.is_long()))
    }

    /// Leaves the server out until it responds, without counting a failure. Returns true if it was not left out before.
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

    /// Lets calls try a silent server again, because gossip has heard from it.
    pub(crate) fn forget_silence(&mut self) {
        self.is_suspected = false;
        self.failing = None;
    }

    /// Makes the next trial due now, because callers need the server.
    pub(crate) fn hasten_trial(&mut self, now: Instant) {
        if let Some(breaker) = self.breaker.as_mut().filter(|breaker| !breaker.is_on_trial) {
            breaker.trial_at = breaker.trial_at.min(now);
        }
    }

    /// Time of the next ping of a server that is left out.
    pub(crate) fn trial_at(&self) -> Option<Instant> {
        self.breaker.map(|breaker| breaker.trial_at)
    }

    /// Counts a call to the server. Returns whether it is a trial.
    pub(crate) fn begin(&mut self, now: Instant) -> bool {
        if let Some(breaker) = &mut self.breaker {
            breaker.trial_at = now + TRIAL_TIME;
            breaker.is_on_trial = true;
        }
        self.breaker.is_some()
    }

    /// Learns from the end of a call that began at `began`.
    pub(crate) fn end(&mut self, outcome: Outcome, began: Instant, is_trial: bool, now: Instant) {
        match outcome {
            Outcome::Answered(_) | Outcome::Busy => self.answers(now),
            // The server has answered a later call.
            Outcome::Failed | Outcome::Frozen if self.answered.is_some_and(|answered| answered > began) => {}
            Outcome::Failed | Outcome::Frozen => {
                self.failures = self.failures.saturating_add(1);
                // Trials watch a server that is left out. Any other server may have worked between two failures that are far apart.
                let series = self.failing.filter(|failing| self.is_left_out() || began <= failing.latest + TRIAL_TIME);
                let failing =
                    Failing { since: series.map_or(now, |series| series.since), latest: now, is_refused: false };
                self.failing = Some(failing);
                if is_trial || self.failures >= FAILURES_MAX || outcome == Outcome::Frozen || failing.is_long() {
                    self.leave_out(is_trial, now);
                }
            }
            Outcome::Abandoned => {}
        }
    }

    /// Learns of a failed dial that was made because calls need the server. It stands for a trial, but keeps the pause between trials
    /// short. So after an outage of all servers, the others return within seconds of the first.
    pub(crate) fn dial_failed(&mut self, is_refused: bool, now: Instant) {
        self.end(Outcome::Failed, now, false, now);
        if is_refused {
            self.refused();
        }
        self.try_at(now + TRIAL_PAUSE_MIN);
    }

    /// Learns that the server answers.
    pub(crate) fn answers(&mut self, now: Instant) {
        self.failures = 0;
        self.answered = Some(now);
        self.forget_silence();
        (self.breaker, self.dial_pause) = (None, None);
    }

    /// Leaves the server out until a trial succeeds.
    pub(crate) fn leave_out(&mut self, is_trial: bool, now: Instant) {
        let pause = match &self.breaker {
            None => TRIAL_PAUSE_MIN,
            Some(breaker) if is_trial => proconsul_types::internal::backoff::doubled(breaker.pause, TRIAL_PAUSE_MAX),
            // The call began before the server was left out.
            Some(_) => return,
        };
        let since = self.left_out_since().unwrap_or(now);
        self.breaker = Some(Breaker { since, pause, trial_at: now + pause, is_on_trial: false });
    }

    /// Sets the next trial of a server that is left out, and lets the pauses begin anew.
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

    /// Calls a server once and lets it end so.
    fn call(health: &mut Health, outcome: Outcome, now: Instant) {
        let is_trial = health.begin(now);
        health.end(outcome, now, is_trial, now);
    }

    #[test]
    fn failures_in_a_row_leave_a_server_out_until_a_trial_succeeds() {
        let (mut health, now) = (Health::default(), Instant::now());
        for outcome in [Outcome::Failed, Outcome::Failed, Outcome::Answered(MS), Outcome::Failed, Outcome::Failed] {
            call(&mut health, outcome, now);
            assert!(!health.is_left_out(), "{outcome:?}");
        }
        call(&mut health, Outcome::Failed, now);
        assert!(!health.is_usable(now) && health.trial_at() == Some(now + SEC));
        let trial = now + SEC;
        call(&mut health, Outcome::Failed, trial);
        assert_eq!(health.trial_at(), Some(trial + SEC * 2), "the pause doubles");
        call(&mut health, Outcome::Answered(MS), trial + SEC * 2);
        assert!(!health.is_left_out());
    }

    #[test]
    fn an_ordinary_call_is_the_trial_where_nobody_pings() {
        let (mut health, now) = (Health::default(), Instant::now());
        call(&mut health, Outcome::Frozen, now);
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
            health.end(Outcome::Failed, now, false, now);
        }
        assert_eq!(health.trial_at(), Some(now + SEC));
    }

    #[test]
    fn a_call_that_began_before_the_last_answer_tells_nothing_new() {
        let (mut health, now) = (Health::default(), Instant::now());
        call(&mut health, Outcome::Answered(MS), now + SEC);
        health.end(Outcome::Frozen, now, false, now + SEC * 2);
        assert!(!health.is_left_out() && health.failures == 0);
    }
}
