//! Retry policy of a call.
use std::time::{Duration, Instant};

use proconsul_types::{Advice, Operation};
use proconsul_yamux::OpenError;

use crate::{Backoff, Cause, Outcome, ServerId};

/// Shortest time limit whose end tells something about the server and not about the caller.
const TELLING_TIMEOUT: Duration = Duration::from_secs(1);

/// Attempts of one call so far. Pure: the caller passes the time and the random numbers.
#[derive(Debug)]
pub(super) struct Attempts {
    /// Servers that have failed the call since the last pause.
    pub(super) tried: Vec<ServerId>,
    began: Instant,
    /// Time from which the hold time counts.
    since: Option<Instant>,
    /// Time of the latest failure.
    failed_at: Instant,
    pauses: u32,
}

/// Rules for the attempts of a call.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    /// The call may be made again although a server may have received it.
    pub(super) is_repeatable: bool,
    /// The call is a blocking query.
    pub(super) waits: bool,
    pub(super) hold: Duration,
    pub(super) backoff: Backoff,
}

/// The servers that remain for a call after a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Remaining {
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
pub(super) enum Next {
    /// Ask another server at once.
    AskAnother,
    /// Ask any server after a pause.
    TryLater(Duration),
    /// Tell the caller.
    GiveUp,
}

impl Attempts {
    pub(super) fn new(now: Instant) -> Self {
        Self { tried: Vec::new(), began: now, since: None, failed_at: now, pauses: 0 }
    }

    /// Decides what follows a failure.
    pub(super) fn failed(
        &mut self,
        cause: &Cause,
        rules: Rules,
        remaining: Remaining,
        now: Instant,
        random: u64,
    ) -> Next {
        let advice = advice(cause, rules.is_repeatable);
        let lacks_leader = cause.is_own_lack_of_leader() || matches!(cause, Cause::CutOff);
        // A blocking query that has waited at a working server since its last failure gets a new hold time.
        let previous_failure = std::mem::replace(&mut self.failed_at, now);
        if rules.waits && !cause.is_unsent() && previous_failure + rules.hold * 2 + rules.backoff.most < now {
            self.since = None;
        }
        // The server that answers has tried for its own hold time.
        let was_held = matches!(cause, Cause::Answered(_)) && !rules.waits;
        let since = *self.since.get_or_insert(if was_held { self.began } else { now });
        let next = match advice {
            Advice::Report => return Next::GiveUp,
            _ if remaining == Remaining::Nothing || rules.hold.is_zero() => return Next::GiveUp,
            // The server without a leader may have used up the hold time. The list of tried servers limits these attempts.
            _ if lacks_leader && remaining == Remaining::ServerWithLeader => return Next::AskAnother,
            Advice::AskAnother if remaining != Remaining::Tried => Next::AskAnother,
            Advice::AskAnother | Advice::TryLater => {
                self.tried.clear();
                self.pauses += 1;
                Next::TryLater(rules.backoff.pause(self.pauses, random))
            }
        };
        let pause = if let Next::TryLater(pause) = next { pause } else { Duration::ZERO };
        if now.saturating_duration_since(since) + pause >= rules.hold { Next::GiveUp } else { next }
    }
}

/// Advice on a failed attempt. A call that is not repeatable is made again only if no server can have applied it.
fn advice(cause: &Cause, is_repeatable: bool) -> Advice {
    match is_repeatable {
        _ if cause.is_datacenter_down() => Advice::Report,
        true => cause.advice(Operation::Read),
        false if cause.is_unsent() || cause.is_no_leader() => cause.advice(Operation::Write),
        false => Advice::Report,
    }
}

/// Returns what a failed call tells about its server.
pub(super) fn outcome_of(cause: &Cause, latency: Duration) -> Outcome {
    match cause {
        Cause::Answered(text) if text.advice() == Advice::AskAnother || cause.is_not_forwarded() => Outcome::Busy,
        Cause::Answered(_) => Outcome::Answered(latency),
        Cause::Open(OpenError::TooManyStreams(_) | OpenError::Unacknowledged(_)) => Outcome::Busy,
        Cause::Frozen(_) => Outcome::Frozen,
        Cause::TimedOut(limit) if *limit < TELLING_TIMEOUT => Outcome::Abandoned,
        Cause::CutOff => Outcome::Abandoned,
        // Nothing was sent, for a reason of this side.
        Cause::Busy(_) | Cause::TooManyCalls(_) | Cause::TooManyConnections(_) | Cause::Closed | Cause::Encode(_) => {
            Outcome::Abandoned
        }
        _ => Outcome::Failed,
    }
}

#[cfg(test)]
mod tests {
    use std::{io, sync::Arc};

    use proconsul_mux::driver::dial::{Cause as DialCause, DialError, Step};
    use proconsul_types::WireText;

    use super::*;

    const SEC: Duration = Duration::from_secs(1);
    const READ: Rules = Rules {
        is_repeatable: true,
        waits: false,
        hold: Duration::from_secs(7),
        backoff: Backoff { first: Duration::from_millis(50), most: Duration::from_secs(2) },
    };
    const WRITE: Rules = Rules { is_repeatable: false, ..READ };

    fn refused() -> Cause {
        let cause = DialCause::Io(io::ErrorKind::ConnectionRefused.into());
        Cause::Dial(Arc::new(DialError { server: "a".into(), step: Step::Connect, cause }))
    }

    fn next(cause: &Cause, rules: Rules, remaining: Remaining) -> Next {
        let now = Instant::now();
        Attempts::new(now).failed(cause, rules, remaining, now, 0)
    }

    #[test]
    fn only_a_call_that_was_not_applied_is_made_again_if_it_writes() {
        let later = Next::TryLater(READ.backoff.first);
        for (cause, read, write) in [
            (refused(), Next::AskAnother, Next::AskAnother),
            (Cause::Open(OpenError::Over), Next::AskAnother, Next::AskAnother),
            (Cause::ClosedByPeer, Next::AskAnother, Next::GiveUp),
            (Cause::Frozen(SEC), Next::AskAnother, Next::GiveUp),
            (Cause::Answered(WireText::RATE_LIMITED), Next::AskAnother, Next::GiveUp),
            (Cause::Answered(WireText::NO_LEADER), later, later),
            (Cause::Answered(WireText::error_making_call(&WireText::NO_LEADER)), later, later),
            (Cause::Answered(WireText::other("invalid session: No cluster leader")), later, Next::GiveUp),
            (Cause::Answered(WireText::DATACENTER_NOT_AVAILABLE), Next::GiveUp, Next::GiveUp),
            (Cause::Answered(WireText::PERMISSION_DENIED), Next::GiveUp, Next::GiveUp),
            (Cause::TimedOut(SEC), Next::GiveUp, Next::GiveUp),
            (Cause::Busy(1), Next::GiveUp, Next::GiveUp),
        ] {
            assert_eq!(
                (next(&cause, READ, Remaining::Untried), next(&cause, WRITE, Remaining::Untried)),
                (read, write),
                "{cause:?}"
            );
        }
    }

    #[test]
    fn pauses_grow_until_the_hold_time_is_over() {
        let mut now = Instant::now();
        let (began, mut attempts, mut pauses) = (now, Attempts::new(now), 0);
        while let Next::TryLater(pause) = attempts.failed(&refused(), WRITE, Remaining::Tried, now, 0) {
            now += pause;
            pauses += 1;
        }
        assert!(now - began < READ.hold && pauses == 7, "{pauses} in {:?}", now - began);
    }

    #[test]
    fn a_blocking_query_outlasts_failures_that_are_minutes_apart() {
        let began = Instant::now();
        let mut attempts = Attempts::new(began);
        for minute in 1..4 {
            let now = began + SEC * 60 * minute;
            let next = attempts.failed(&Cause::ClosedByPeer, Rules { waits: true, ..READ }, Remaining::Untried, now, 0);
            assert_eq!(next, Next::AskAnother);
        }
    }

    #[test]
    fn the_hold_time_of_the_server_that_answers_counts() {
        let no_leader = Cause::Answered(WireText::NO_LEADER);
        let began = Instant::now();
        let after =
            |time: Duration, rules| Attempts::new(began).failed(&no_leader, rules, Remaining::Tried, began + time, 0);
        assert_eq!(after(SEC * 7, READ), Next::GiveUp);
        assert_eq!(after(SEC * 300, Rules { waits: true, ..READ }), Next::TryLater(READ.backoff.first));
    }
}
