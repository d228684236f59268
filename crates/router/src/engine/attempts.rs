//! The state machine of one call: it alone decides whether a failed attempt is followed by another.
use std::time::{Duration, Instant};

use proconsul_types::Advice;

use super::{Fact, Verdict};
use crate::{Backoff, Persistence, ServerId};

/// Attempts of one call so far. Pure: the caller passes the time and the random numbers.
#[derive(Debug)]
pub struct Attempts {
    rules: Rules,
    /// Servers that have failed the call since the last pause.
    pub(crate) tried: Vec<ServerId>,
    /// Start of the latest attempt.
    attempted_at: Instant,
    /// Time from which the hold time counts. `None`: no attempt has failed.
    held_since: Option<Instant>,
    pauses: u32,
    needs_budget: bool,
}

/// Rules for the attempts of a call.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// The call may be made again although a handler may have run.
    pub is_repeatable: bool,
    /// The call is a blocking query.
    pub waits: bool,
    /// Whether there are further attempts, and pauses.
    pub persistence: Persistence,
    /// Time for which a failing call is held.
    pub hold: Duration,
    /// The last pause is cut short, so that a server which returns late in the hold time still gets the call. Otherwise it is left out.
    pub fills_hold: bool,
    /// Pauses between rounds of attempts.
    pub backoff: Backoff,
}

/// The servers that remain for a call after a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remaining {
    /// A server that the call has not tried since its last pause has the leader that the failed server lacks.
    ServerWithLeader,
    /// There is a server that the call has not tried since its last pause.
    Untried,
    /// The call has tried every server that may work.
    Tried,
    /// The datacenter is down.
    Nothing,
}

/// Decision after an attempt that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Call another server at once.
    AskAnother,
    /// Call any server after a pause.
    TryLater(Duration),
    /// Return the error.
    GiveUp,
}

impl Rules {
    /// Returns the rules of a call that is held for all of `hold`.
    pub fn holding(is_repeatable: bool, hold: Duration, backoff: Backoff) -> Self {
        Self { is_repeatable, waits: false, persistence: Persistence::Hold, hold, fills_hold: true, backoff }
    }

    /// Returns true if the call may leave a suspected server, or start a second attempt beside it.
    pub(crate) fn may_move(&self) -> bool {
        !self.hold.is_zero() && self.persistence != Persistence::Once
    }
}

impl Attempts {
    /// Returns the state of a call that begins now.
    pub fn new(rules: Rules, now: Instant) -> Self {
        Self { rules, tried: Vec::new(), attempted_at: now, held_since: None, pauses: 0, needs_budget: false }
    }

    /// Decides what follows a failure.
    pub fn failed(&mut self, verdict: Verdict, remaining: Remaining, now: Instant, random: u64) -> Next {
        let Rules { is_repeatable, waits, persistence, hold, .. } = self.rules;
        let may_have_run = verdict.fact.may_have_run();
        // Safety comes before any advice: a call that is not repeatable runs at most once.
        if may_have_run && !is_repeatable || verdict.advice == Advice::Report {
            return Next::GiveUp;
        }
        if verdict.dials_next && remaining == Remaining::Untried {
            return Next::AskAnother;
        }
        let retries = matches!(persistence, Persistence::Hold | Persistence::EachServerOnce) && !hold.is_zero();
        if !retries || remaining == Remaining::Nothing {
            return Next::GiveUp;
        }

        // A blocking query that has waited at a working server since its last failure starts afresh, like the next query of its watch.
        let attempted_at = std::mem::replace(&mut self.attempted_at, now);
        let duration = now.saturating_duration_since(attempted_at);
        if waits && verdict.fact != Fact::Unsent && duration > hold.saturating_mul(2) {
            self.held_since = None;
            self.pauses = 0;
        }
        // A blocking query that the engine itself moves has not failed.
        self.needs_budget |= may_have_run && !(waits && verdict.is_move);
        self.held_since.get_or_insert(if verdict.was_held && !waits { attempted_at } else { now });

        if let Some(pause) = verdict.pause {
            return Next::TryLater(pause);
        }
        // The list of tried servers limits the attempts without a pause, so a healthy server gets its turn even after the hold time.
        let may_go_on = verdict.fact != Fact::Answered || !self.hold_left(now).is_zero();
        match (verdict.advice, remaining) {
            (_, Remaining::ServerWithLeader) if verdict.lacks_leader => Next::AskAnother,
            (Advice::AskAnother, Remaining::ServerWithLeader | Remaining::Untried) if may_go_on => Next::AskAnother,
            _ if verdict.may_pause => self.pause(now, random),
            _ => Next::GiveUp,
        }
    }

    /// Asks the retry budget, if the next attempt repeats an attempt that may have run. Returns false if the call has to [`pause`](Self::pause).
    pub fn is_within_budget(&mut self, withdraw: impl FnOnce() -> bool) -> bool {
        self.needs_budget = self.needs_budget && !withdraw();
        !self.needs_budget
    }

    /// Ends a round of attempts.
    pub fn pause(&mut self, now: Instant, random: u64) -> Next {
        let left = self.hold_left(now);
        let pause = self.rules.backoff.pause(self.pauses.saturating_add(1), random).min(left);
        if left.is_zero() || pause == left && !self.rules.fills_hold || self.rules.persistence != Persistence::Hold {
            return Next::GiveUp;
        }
        self.tried.clear();
        self.pauses = self.pauses.saturating_add(1);
        self.attempted_at = now + pause;
        Next::TryLater(pause)
    }

    fn hold_left(&self, now: Instant) -> Duration {
        self.rules.hold.saturating_sub(now.saturating_duration_since(self.held_since.unwrap_or(now)))
    }
}

#[cfg(test)]
mod tests {
    use std::{io, sync::Arc};

    use proconsul_mux::driver::dial::{Cause as DialCause, DialError, Step};
    use proconsul_types::WireText;
    use proconsul_yamux::OpenError;

    use super::{Next::*, *};
    use crate::{CALL_BACKOFF, Cause, HOLD, Policy};

    const SEC: Duration = Duration::from_secs(1);
    const READ: Rules = Rules {
        is_repeatable: true,
        waits: false,
        persistence: Persistence::Hold,
        hold: HOLD,
        fills_hold: true,
        backoff: CALL_BACKOFF,
    };
    const WRITE: Rules = Rules { is_repeatable: false, ..READ };
    const LATER: Next = TryLater(CALL_BACKOFF.first);

    fn refused() -> Cause {
        let cause = DialCause::Io(io::ErrorKind::ConnectionRefused.into());
        Cause::Dial(Arc::new(DialError { server: "a".into(), step: Step::Connect, cause }))
    }

    /// Returns what follows the first failure of a read, and of a write.
    fn next(policy: Policy, cause: &Cause) -> [Next; 2] {
        let now = Instant::now();
        [READ, WRITE].map(|rules| Attempts::new(rules, now).failed(policy.judge(cause), Remaining::Untried, now, 0))
    }

    #[test]
    fn only_a_call_that_was_not_applied_is_made_again_if_it_writes() {
        for (cause, expected) in [
            (refused(), [AskAnother, AskAnother]),
            (Cause::Open(OpenError::Over), [AskAnother, AskAnother]),
            (Cause::ClosedByPeer, [AskAnother, GiveUp]),
            (Cause::Frozen(SEC), [AskAnother, GiveUp]),
            (Cause::Answered(WireText::RATE_LIMITED), [AskAnother, GiveUp]),
            (Cause::Answered(WireText::NO_LEADER), [LATER, LATER]),
            (Cause::Answered(WireText::error_making_call(&WireText::NO_LEADER)), [LATER, LATER]),
            (Cause::Answered(WireText::other("invalid session: No cluster leader")), [LATER, GiveUp]),
            (Cause::Answered(WireText::DATACENTER_NOT_AVAILABLE), [GiveUp, GiveUp]),
            (Cause::Answered(WireText::PERMISSION_DENIED), [GiveUp, GiveUp]),
            (Cause::TimedOut(SEC), [GiveUp, GiveUp]),
            (Cause::Busy(1), [GiveUp, GiveUp]),
        ] {
            assert_eq!(next(Policy::CONSUL, &cause), expected, "{cause:?}");
            let of_a_service = if matches!(cause, Cause::Answered(_)) { [GiveUp, GiveUp] } else { expected };
            assert_eq!(next(Policy::SERVICE, &cause), of_a_service, "{cause:?}");
        }
    }

    #[test]
    fn a_refusal_by_a_tokens_own_limit_is_neither_held_nor_repeated() {
        for policy in [Policy::CONSUL, Policy::CONSUL_AGENT, Policy::CONSUL_NAMED, Policy::CONSUL_LEADER] {
            for text in [WireText::RATE_LIMITED, WireText::RATE_LIMITED_AT_LEADER] {
                let own = WireText::other(format!("{text} (limits.token_limits)"));
                for cause in [WireText::error_making_call(&own), own].map(Cause::Answered) {
                    assert_eq!(next(policy, &cause), [GiveUp, GiveUp], "{cause}");
                    assert_eq!(policy.outcome_of(&cause, SEC), crate::Outcome::Answered(SEC));
                }
            }
        }
    }

    #[test]
    fn pauses_grow_until_the_hold_time_is_over() {
        let began = Instant::now();
        let mut now = began;
        let mut attempts = Attempts::new(WRITE, now);
        while let TryLater(pause) = attempts.failed(Policy::CONSUL.judge(&refused()), Remaining::Tried, now, 0) {
            now += pause;
        }
        assert_eq!((now - began, attempts.pauses), (HOLD, 8));
    }

    #[test]
    fn a_blocking_query_outlasts_failures_that_are_minutes_apart() {
        let began = Instant::now();
        let mut attempts = Attempts::new(Rules { waits: true, ..READ }, began);
        let lost = Policy::CONSUL.judge(&Cause::ClosedByPeer);
        for minute in 1..4 {
            assert_eq!(attempts.failed(lost, Remaining::Tried, began + SEC * 60 * minute, 0), LATER);
            assert!(!attempts.is_within_budget(|| false) && attempts.is_within_budget(|| true));
        }
    }

    #[test]
    fn the_hold_time_of_the_server_that_answers_counts() {
        let no_leader = Policy::CONSUL.judge(&Cause::Answered(WireText::NO_LEADER));
        let began = Instant::now();
        let after = |time, rules| Attempts::new(rules, began).failed(no_leader, Remaining::Tried, began + time, 0);
        assert_eq!(after(SEC * 7, READ), GiveUp);
        assert_eq!(after(SEC * 300, Rules { waits: true, ..READ }), LATER);
    }

    #[test]
    fn only_the_repetition_of_an_attempt_that_may_have_run_needs_the_budget() {
        let now = Instant::now();
        for (cause, is_free) in [(refused(), true), (Cause::ClosedByPeer, false)] {
            let mut attempts = Attempts::new(READ, now);
            attempts.failed(Policy::SERVICE.judge(&cause), Remaining::Untried, now, 0);
            assert_eq!(attempts.is_within_budget(|| false), is_free);
            assert!(attempts.is_within_budget(|| true) && attempts.is_within_budget(|| false), "it pays once");
        }
    }
}
