//! The attempts of one call. [`Attempts`] alone decides whether a failed attempt is followed by another, and the [`Driver`] does it.
#[cfg(feature = "grpc")]
pub(crate) mod agent_retries; // the unary gRPC calls of an agent's HTTP API
mod dial_pause; // the pause between dials, which all calls to a server share
mod driver; // starts and polls the attempts of a call
mod error; // errors of calls
mod retry_policy; // retries that a user has configured

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

pub(crate) use self::dial_pause::DialPause;
use self::retry_policy::DEFAULT_ATTEMPTS;
pub use self::{
    driver::{Driver, Picker},
    error::{RouteError, SendError},
    retry_policy::RetryPolicy,
};
use crate::{
    Backoff, Cause, Code, Peer, Policy, ServerId,
    cause::{Fact, Pushback},
    policy::{HeldCall, Pacing, Protocol, Remedy},
};

/// Most times that a request which its connection has not read is sent again at once, as after a GOAWAY. Later ones count as failures.
const RESENDS_MAX: u32 = 2;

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

/// The attempts of one call so far. Pure: the caller passes the time and the random numbers.
#[derive(Debug)]
pub(crate) struct Attempts {
    /// Servers that have failed the call in this round. They are asked last.
    pub(crate) tried: Vec<ServerId>,
    /// Servers whose answers the user's policy has retried. They are asked last within their priority.
    pub(crate) answered: Vec<ServerId>,
    /// Servers that get no attempt for now: they lag, or have failed a hedged request.
    pub(crate) excluded: Vec<ServerId>,
    /// Suspected servers at which an attempt is in flight, unless only its connection is lost.
    pub(crate) busy: Vec<ServerId>,
    /// Servers that have refused the call. That counts against them if another server accepts it.
    pub(crate) refusing: Vec<ServerId>,
    /// Attempts so far, without those that were steered elsewhere or resent.
    pub(crate) made: u32,
    pub(crate) in_flight: u32,
    /// A blocking query has spent its wait at a server that lags.
    pub(crate) has_waited: bool,
    /// Failed attempts that may have run.
    sent: u32,
    resends: u32,
    refusals: u32,
    pauses: u32,
    /// Backoffs of the user's retry policy or of a watch, since the call's beginning, or since a server's pushback.
    backoffs: u32,
    /// A server's pushback has forbidden further attempts.
    is_stopped: bool,
    /// Failures beside a suspected attempt, which set the pause before the next hedged request.
    failed_hedges: u32,
    /// Start of the call, or end of its latest pause.
    pub(crate) round_began: Instant,
    attempted_at: Instant,
    /// Beginning of the call's first attempt.
    began: Instant,
    /// Time from which the deadline of the retries counts. The first failure sets it.
    held_since: Option<Instant>,
    /// The latest failure that the next attempt has to pay the retry budget for.
    budget_owed_for: Option<Fact>,
    /// The latest failure, which explains a call that then times out before it is sent.
    pub(crate) last_cause: Option<Cause>,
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

impl CallRules<'_> {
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

    /// Returns true if a failed attempt may be followed by another.
    pub(crate) fn retries(&self) -> bool {
        !self.hold.is_zero() && (self.holds() || self.persistence == Persistence::EachServerOnce)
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

impl Attempts {
    /// Returns the state of a call whose first attempt began at this time.
    fn new(began: Instant) -> Self {
        Self {
            tried: Vec::new(),
            answered: Vec::new(),
            excluded: Vec::new(),
            busy: Vec::new(),
            refusing: Vec::new(),
            made: 1,
            in_flight: 1,
            has_waited: false,
            sent: 0,
            resends: 0,
            refusals: 0,
            pauses: 0,
            backoffs: 0,
            is_stopped: false,
            failed_hedges: 0,
            began,
            round_began: began,
            attempted_at: began,
            held_since: None,
            budget_owed_for: None,
            last_cause: None,
        }
    }

    /// Adds a server to [`busy`](Self::busy), or removes it.
    pub(crate) fn set_busy(&mut self, server: ServerId, is_busy: bool) {
        self.busy.retain(|busy| *busy != server);
        self.busy.extend(is_busy.then_some(server));
    }

    /// Returns true if an attempt that begins now adds to the load that this call has put on the servers.
    pub(crate) fn is_retry(&self) -> bool {
        self.received() > 0 || self.in_flight > 1
    }

    /// Notes that this server's reply is older than what the caller has seen.
    pub(crate) fn lags(&mut self, server: ServerId) {
        self.excluded.push(server);
        self.failed_hedges += u32::from(self.in_flight > 1);
    }

    /// Counts the end of an attempt. Returns false if it was no failure: the attempt was steered away, or has to be sent again.
    fn ended(&mut self, policy: &Policy, failure: &FailedAttempt) -> bool {
        let FailedAttempt { cause, server, was_sent, code, .. } = failure;
        self.in_flight -= 1;
        self.is_stopped |= policy.protocol() == Protocol::Service && Pushback::of(cause) == Some(Pushback::DoNotRetry);
        let is_unread = *was_sent && cause.is_unsent();
        if matches!(cause, Cause::Avoided) || is_unread && self.resends < RESENDS_MAX {
            self.resends += u32::from(!matches!(cause, Cause::Avoided));
            self.made -= 1;
            return false;
        }
        self.made -= u32::from(matches!(cause, Cause::NoRoute(_) | Cause::EmptySplit(_)));
        let meaning = policy.rules().interpret(cause);
        self.sent += u32::from(*was_sent && meaning.fact.may_have_run());
        self.refusals += u32::from(meaning.is_paced);
        let server = server.as_ref().map(|(id, _)| *id);
        // An unknown method counts against that method alone.
        let is_refused = is_unread || meaning.is_refusal && *code != Code::Unimplemented && !failure.is_layers_answer();
        self.refusing.extend(server.filter(|id| is_refused && !self.refusing.contains(id)));
        if self.in_flight > 0 {
            // The server stays untried, so that it is asked at once if the other attempts fail. An error or a refusal is likely to recur.
            self.failed_hedges += if policy.is_result(cause) || meaning.is_paced { 4 } else { 1 };
            self.excluded.extend(server);
        } else {
            self.tried.extend(server.filter(|id| !self.tried.contains(id)));
            self.excluded.clear();
        }
        true
    }

    /// Decides what follows the failure of the only attempt in flight. Returns the pause before the next attempt, which is zero if another
    /// server is asked at once. `None`: the call fails.
    fn next(
        &mut self,
        rules: &CallRules<'_>,
        cause: &Cause,
        left: Remaining,
        now: Instant,
        random: u64,
    ) -> Option<Duration> {
        let CallRules { policy, waits, hold, .. } = *rules;
        let meaning = policy.rules().interpret(cause);
        let fact = meaning.fact;
        let remedy = policy.rules().remedy(cause, self.made, random);
        // Safety comes before any remedy: a call that is not repeatable runs at most once.
        if fact.may_have_run() && !rules.may_run_again(cause) || remedy == Remedy::Report {
            return None;
        }
        if remedy == Remedy::DialOtherServer && left <= Remaining::Untried {
            return Some(Duration::ZERO);
        }
        if !rules.retries() || left == Remaining::Nothing {
            return None;
        }

        let attempted_at = std::mem::replace(&mut self.attempted_at, now);
        // A blocking query that has waited at a working server since its last failure starts afresh, like the next query of its watch.
        if waits && fact != Fact::Unsent && now.saturating_duration_since(attempted_at) > hold.saturating_mul(2) {
            self.held_since = None;
            self.pauses = 0;
            self.refusals = 0;
            self.backoffs = 0;
        }
        let mut before_other = Duration::ZERO;
        // A blocking query that the engine itself moves has not failed.
        if fact != Fact::Unsent && !(waits && matches!(cause, Cause::CutOff | Cause::Unlisted)) {
            self.budget_owed_for = Some(fact);
            // A watch has no limit of attempts. Beyond the usual limit it backs off, in case its query harms the servers.
            if waits && policy.protocol() == Protocol::Service && self.received() >= DEFAULT_ATTEMPTS {
                self.backoffs = self.backoffs.saturating_add(1);
                before_other = rules.backoff.pause(self.backoffs, random);
            }
        }
        let counts_attempt = !waits && policy.rules().counts_first_attempt(cause);
        self.held_since.get_or_insert(if counts_attempt { attempted_at } else { now });

        // The list of tried servers limits the attempts without a pause, so a healthy server gets its turn even after the hold time.
        let has_other = if meaning.is_paced {
            left <= Remaining::Healthy
                && (rules.is_service_call() || self.refusals < rules.pacing(cause).refusals_before_pause)
        } else {
            left <= Remaining::Untried && (fact != Fact::Answered || !self.hold_left(rules, cause, now).is_zero())
        };
        match remedy {
            Remedy::PauseOf(pause) => Some(pause),
            _ if left == Remaining::WithLeader && cause.is_own_lack_of_leader() => Some(Duration::ZERO),
            Remedy::OtherServer | Remedy::DialOtherServer | Remedy::OtherServerOrReport if has_other => {
                Some(before_other)
            }
            _ => self.pause(rules, cause, left, now, random),
        }
    }

    /// Returns the number of failed attempts that a server has received.
    fn received(&self) -> u32 {
        self.sent + self.refusals
    }

    /// Returns true if the call may have another attempt, whether that is a retry or a hedged request.
    fn allows_another(&self, rules: &CallRules<'_>, retry: Option<&RetryPolicy>) -> bool {
        let limit = retry.map(|retry| retry.max_attempts).or(rules.is_service_call().then_some(DEFAULT_ATTEMPTS));
        !self.is_stopped && limit.is_none_or(|limit| self.received() + self.in_flight < limit)
    }

    /// Returns the pause after a status that the user's policy lists: the server's pushback, or else the policy's backoff.
    fn backoff(&mut self, retry: &RetryPolicy, cause: &Cause, random: u64) -> Duration {
        if let Some(Pushback::RetryAfter(pause)) = Pushback::of(cause) {
            self.backoffs = 0;
            return pause;
        }
        self.backoffs += 1;
        retry.backoff_after(self.backoffs - 1, random)
    }

    /// Prepares the retry that follows that pause. If it finds no server, it has the whole hold time.
    fn retry_by_policy(&mut self, failure: FailedAttempt, keeps_server: bool, now: Instant) {
        if let Some((server, _)) = failure.server.filter(|_| keeps_server || failure.is_answer) {
            self.tried.retain(|tried| *tried != server);
            self.answered.extend((!keeps_server).then_some(server));
        }
        (self.round_began, self.attempted_at) = (now, now);
        (self.held_since, self.pauses) = (None, 0);
        self.last_cause = Some(failure.cause);
    }

    /// Ends a round of attempts, and returns the pause before the next round. `None`: the call fails.
    fn pause(
        &mut self,
        rules: &CallRules<'_>,
        cause: &Cause,
        left: Remaining,
        now: Instant,
        random: u64,
    ) -> Option<Duration> {
        let (policy, pacing) = (rules.policy.rules(), rules.pacing(cause));
        let is_refusal = policy.interpret(cause).is_paced;
        let hold_left = self.hold_left(rules, cause, now);
        let backoff = pacing.backoff.unwrap_or(rules.backoff);
        let pause = backoff.pause(self.pauses.saturating_add(1), random).min(hold_left);
        let is_held = policy.remedy(cause, self.made, random) != Remedy::OtherServerOrReport;
        let is_over = hold_left.is_zero() || pause == hold_left && !pacing.shortens_last_pause;
        if is_over || !is_held || !rules.holds() {
            return None;
        }
        // A refused call asks one server after each pause, and the servers in turn.
        if !is_refusal || left > Remaining::Healthy {
            self.tried.clear();
        }
        self.pauses = self.pauses.saturating_add(1);
        self.attempted_at = now + pause;
        Some(pause)
    }

    /// Returns the time until the deadline of the call's retries.
    fn hold_left(&self, rules: &CallRules<'_>, cause: &Cause, now: Instant) -> Duration {
        let held_since = self.held_since.unwrap_or(now);
        let waited = held_since.saturating_duration_since(self.began);
        let call = HeldCall {
            hold: rules.hold,
            query_time_left: rules.timeout.filter(|_| rules.waits).map(|limit| limit.saturating_sub(waited)),
            counts_as_read: rules.is_repeatable || rules.persistence != Persistence::Hold,
        };
        rules.policy.rules().retry_time(cause, call).saturating_sub(now.saturating_duration_since(held_since))
    }
}

#[cfg(test)]
mod tests;
