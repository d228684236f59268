//! The state machine of one call. It is pure: the driver and the attempts report events, with the time and with random
//! numbers, and the driver carries out what it decides.
use std::{
    net::IpAddr,
    time::{Duration, Instant},
};

use super::{
    AttemptRules, FailedAttempt, Persistence, Remaining, RetryPolicy, SendError, retry_policy::DEFAULT_ATTEMPTS,
};
use crate::{
    Backoff, Cause, Code, ServerId,
    cause::{Fact, Pushback},
    policy::{HeldCall, Pacing, Protocol, Remedy},
};

/// Most times that a request which its connection has not read is sent again at once, as after a GOAWAY. Later ones count as failures.
const RESENDS_MAX: u32 = 2;

/// Backoff between the hedged requests of a call that have failed beside a suspected attempt.
const HEDGING_BACKOFF: Backoff = Backoff { first: Duration::from_millis(100), most: Duration::from_secs(8) };

/// The attempts of one call so far.
#[derive(Debug)]
pub(crate) struct Attempts {
    /// Servers that have failed the call in this round. They are asked last.
    tried: Vec<ServerId>,
    /// Servers whose answers the user's policy has retried. They are asked last within their priority.
    answered: Vec<ServerId>,
    /// Servers that get no attempt for now: they lag, or have failed a hedged request.
    excluded: Vec<ServerId>,
    /// Suspected servers at which an attempt is in flight, unless only its connection is lost.
    busy: Vec<ServerId>,
    /// Servers that have refused the call. That counts against them if another server accepts it.
    refusing: Vec<ServerId>,
    /// The server of the latest dial that was overdue, with its address.
    overdue: Option<(ServerId, IpAddr)>,
    /// The call is unsent although its hold time is over, so it dials only the untried servers that are not suspected.
    /// After those, it returns to a dial that it has left under way.
    is_past_hold: bool,
    /// Attempts so far, without those that were steered elsewhere or resent.
    made: u32,
    in_flight: u32,
    /// A blocking query has spent its wait at a server that lags.
    has_waited: bool,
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
    round_began: Instant,
    attempted_at: Instant,
    /// Beginning of the call's first attempt.
    began: Instant,
    /// Time from which the deadline of the retries counts. The first failure sets it.
    held_since: Option<Instant>,
    /// The latest failure that the next attempt has to pay the retry budget for.
    budget_owed_for: Option<Fact>,
    /// The latest failure, which explains a call that then times out before it is sent.
    last_cause: Option<Cause>,
    /// The backoff that the user's retry policy demands before the next hedged request.
    hedge_backoff: Option<Duration>,
    /// A handler's error that has not ended the call, because other attempts were in flight.
    handlers_error: Option<FailedAttempt>,
}

/// What follows a failed attempt.
pub(super) enum Decision {
    /// The call ends, whatever other attempts are in flight.
    Fail(SendError),
    /// The call waits for its other attempts.
    AwaitOthers,
    /// The next attempt starts at once, because this one was steered away or was not read.
    Resend,
    /// The user's retry policy lists the status, and the next attempt starts after this backoff.
    RetryByPolicy(FailedAttempt, Duration),
    /// [`Attempts::next`] decides, once it is known which servers remain.
    Retry(FailedAttempt),
}

/// What the picker and the attempts in flight ask and report.
impl Attempts {
    pub(crate) fn made(&self) -> u32 {
        self.made
    }

    pub(crate) fn tried(&self) -> &[ServerId] {
        &self.tried
    }

    pub(crate) fn answered(&self) -> &[ServerId] {
        &self.answered
    }

    pub(crate) fn refusing(&self) -> &[ServerId] {
        &self.refusing
    }

    pub(crate) fn overdue(&self) -> Option<(ServerId, IpAddr)> {
        self.overdue
    }

    pub(crate) fn is_past_hold(&self) -> bool {
        self.is_past_hold
    }

    /// Returns true if a server has received an earlier attempt, and has failed it.
    pub(crate) fn has_failed_at_server(&self) -> bool {
        self.received() > 0
    }

    /// Returns true if the call's limit leaves room for no further attempt once `starting` more have begun.
    pub(crate) fn is_at_limit(&self, rules: &AttemptRules<'_>, starting: u32) -> bool {
        let limit = rules.retry.map(|retry| retry.max_attempts).or(rules.is_service_call().then_some(DEFAULT_ATTEMPTS));
        let in_flight = self.in_flight + starting;
        limit.is_some_and(|limit| self.received() + in_flight >= limit)
            || rules.runs_max.is_some_and(|limit| self.sent + in_flight >= limit)
    }

    /// Notes that the dial of this address is overdue.
    pub(crate) fn dial_is_overdue(&mut self, server: ServerId, address: IpAddr) {
        self.overdue = Some((server, address));
    }

    pub(crate) fn has_waited(&self) -> bool {
        self.has_waited
    }

    pub(crate) fn round_began(&self) -> Instant {
        self.round_began
    }

    /// Returns the servers that must not get the next attempt, together with `others`.
    pub(crate) fn excluded_with(&self, others: &[ServerId]) -> Vec<ServerId> {
        [&self.excluded, &self.busy, others].concat()
    }

    /// Returns true if several attempts are in flight.
    pub(crate) fn is_hedging(&self) -> bool {
        self.in_flight > 1
    }

    /// Returns true if an attempt that begins now adds to the load that this call has put on the servers.
    pub(crate) fn is_retry(&self) -> bool {
        self.received() > 0 || self.is_hedging()
    }

    /// Notes whether an attempt in flight keeps hedged requests away from its server.
    pub(crate) fn set_busy(&mut self, server: ServerId, is_busy: bool) {
        self.busy.retain(|busy| *busy != server);
        self.busy.extend(is_busy.then_some(server));
    }

    /// Notes that an unsent attempt leaves this server, so as not to wait for its next dial.
    pub(crate) fn passes_over(&mut self, server: ServerId) {
        self.tried.push(server);
    }

    /// Notes that an attempt waits out the pause after a dial that has failed with this cause.
    pub(crate) fn waits_for_dial(&mut self, cause: Cause) {
        self.last_cause = Some(cause);
    }

    /// Notes that this server's reply is older than what the caller has seen. `has_waited`: a blocking query has spent
    /// its wait there.
    pub(crate) fn lags(&mut self, server: ServerId, has_waited: bool) {
        self.excluded.push(server);
        self.failed_hedges += u32::from(self.is_hedging());
        self.has_waited |= has_waited;
    }
}

/// What the driver reports, and what is decided then.
impl Attempts {
    /// Returns the state of a call whose first attempt began at this time.
    pub(super) fn new(began: Instant) -> Self {
        Self {
            tried: Vec::new(),
            answered: Vec::new(),
            excluded: Vec::new(),
            busy: Vec::new(),
            refusing: Vec::new(),
            overdue: None,
            is_past_hold: false,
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
            hedge_backoff: None,
            handlers_error: None,
        }
    }

    /// Counts a further attempt, and returns true if it is a [retry](Self::is_retry).
    pub(super) fn begin(&mut self) -> bool {
        self.made += 1;
        self.in_flight += 1;
        self.is_retry()
    }

    /// Decides what follows a failed attempt. `is_oldest`: no earlier attempt is in flight.
    pub(super) fn failed(
        &mut self,
        rules: &AttemptRules<'_>,
        failure: FailedAttempt,
        is_oldest: bool,
        can_send_again: bool,
        random: impl FnOnce() -> u64,
    ) -> Decision {
        let has_failed = self.count_end(rules, &failure);
        let is_last = self.in_flight == 0 && !(can_send_again && self.allows_another(rules));
        if is_last || rules.ends_call(&failure, is_oldest) {
            // No attempt is left to fetch a hedged request's status again, and it says more than a lost connection.
            let is_lost = failure.cause.fact() == Fact::Lost && failure.code == Code::Unavailable;
            let reported = self.handlers_error.take_if(|_| is_lost).unwrap_or(failure);
            return Decision::Fail(self.error(rules, reported, false));
        }
        let retry = rules.retry.filter(|_| rules.is_retryable(&failure.cause, failure.code));
        let backoff = retry.map(|retry| self.backoff(retry, &failure.cause, random()));
        if self.in_flight > 0 {
            self.hedge_backoff = backoff;
            if rules.is_service_call() && rules.policy.is_result(&failure.cause) {
                self.handlers_error = Some(failure);
            }
            return Decision::AwaitOthers;
        }
        match backoff {
            Some(backoff) => Decision::RetryByPolicy(failure, backoff),
            None if has_failed => Decision::Retry(failure),
            None => Decision::Resend,
        }
    }

    /// Returns the pause after which a hedged request may start beside suspected attempts. `None`: there is none.
    pub(super) fn hedge_pause(&mut self, rules: &AttemptRules<'_>, random: impl FnOnce() -> u64) -> Option<Duration> {
        let pause = match (self.hedge_backoff.take(), self.failed_hedges) {
            (Some(backoff), _) => backoff,
            (None, 0) => Duration::ZERO,
            (None, failed) => HEDGING_BACKOFF.pause(failed, random()),
        };
        (rules.is_repeatable && rules.may_move() && self.allows_another(rules)).then_some(pause)
    }

    /// Notes that a hedged request has found no server or no budget. Its next try may go to the excluded servers too.
    pub(super) fn hedge_postponed(&mut self) {
        self.excluded.clear();
    }

    /// Counts the end of an attempt. Returns false if it was no failure: the attempt was steered away, or has to be sent again.
    fn count_end(&mut self, AttemptRules { policy, .. }: &AttemptRules<'_>, failure: &FailedAttempt) -> bool {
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

    /// Notes whether the only attempt in flight has failed unsent after the hold time. This comes before the search for the next server.
    pub(super) fn check_hold(&mut self, rules: &AttemptRules<'_>, cause: &Cause, now: Instant) {
        self.is_past_hold = rules.tries_all_addresses()
            && cause.is_unsent()
            && rules.policy.rules().remedy(cause, self.made, 0) == Remedy::OtherServer
            && self.hold_left(rules, cause, now).is_zero();
    }

    /// Decides what follows the failure of the only attempt in flight. Returns the pause before the next attempt, which is zero if another
    /// server is asked at once. `None`: the call fails.
    pub(super) fn next(
        &mut self,
        rules: &AttemptRules<'_>,
        cause: &Cause,
        left: Remaining,
        now: Instant,
        random: u64,
    ) -> Option<Duration> {
        let AttemptRules { policy, waits, hold, .. } = *rules;
        let meaning = policy.rules().interpret(cause);
        let fact = meaning.fact;
        let remedy = policy.rules().remedy(cause, self.made, random);
        // Safety comes before any remedy: a call that is not repeatable runs at most once.
        if fact.may_have_run() && !rules.may_run_again(cause) || remedy == Remedy::Report {
            return None;
        }
        if (remedy == Remedy::DialOtherServer || self.is_past_hold) && left <= Remaining::Untried {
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
        let has_other = if remedy == Remedy::HealthyServerOrReport {
            left <= Remaining::Healthy
        } else if meaning.is_paced {
            left <= Remaining::Healthy
                && (rules.is_service_call() || self.refusals < rules.pacing(cause).refusals_before_pause)
        } else {
            left <= Remaining::Untried && (fact != Fact::Answered || !self.hold_left(rules, cause, now).is_zero())
        };
        // A lost attempt with a pushback is the error page of a proxy.
        if (fact == Fact::Lost || cause.is_of_possible_proxy())
            && let Some(Pushback::RetryAfter(pause)) = Pushback::of(cause)
        {
            return (pause <= self.hold_left(rules, cause, now)).then_some(pause);
        }
        match remedy {
            Remedy::PauseOf(pause) => Some(pause),
            _ if left == Remaining::WithLeader && cause.is_own_lack_of_leader() => Some(Duration::ZERO),
            Remedy::OtherServer
            | Remedy::DialOtherServer
            | Remedy::OtherServerOrReport
            | Remedy::HealthyServerOrReport
                if has_other =>
            {
                Some(before_other)
            }
            _ => self.pause(rules, cause, left, now, random),
        }
    }

    /// Ends the pause before a retry, which may have been zero. Returns the fact of the failure that the retry has to
    /// pay the budget for, unless the retry is free. `is_new_server`: a new server has cut the pause short.
    pub(super) fn paused(
        &mut self,
        pacing: Pacing,
        pause: Duration,
        is_new_server: bool,
        now: Instant,
    ) -> Option<Fact> {
        if !pause.is_zero() {
            self.round_began = now;
        }
        let is_free = is_new_server || pacing.is_limited_by_backoff && !pause.is_zero();
        self.budget_owed_for.filter(|_| !is_free)
    }

    /// Notes that the retry after this failure is free or is paid for.
    pub(super) fn retry(&mut self, failure: FailedAttempt) {
        self.budget_owed_for = None;
        self.last_cause = Some(failure.cause);
    }

    /// Returns the error of a call that ends with this failure. `has_expired`: the call's time has run out since.
    pub(super) fn error(&mut self, rules: &AttemptRules<'_>, failure: FailedAttempt, has_expired: bool) -> SendError {
        let FailedAttempt { cause, server, .. } = failure;
        let attempts_sent = self.sent + self.in_flight;
        let is_timeout = matches!(cause, Cause::TimedOut(_));
        let explains = is_timeout && attempts_sent == 0 && !rules.pacing(&cause).reports_last_error;
        SendError {
            cause: self.last_cause.take_if(|_| explains).unwrap_or(cause),
            server: server.map(|(_, server)| server),
            attempts: self.made,
            attempts_sent,
            is_timeout: is_timeout || has_expired,
        }
    }

    /// Returns the number of failed attempts that a server has received.
    fn received(&self) -> u32 {
        self.sent + self.refusals
    }

    /// Returns true if the call may have another attempt, whether that is a retry or a hedged request.
    fn allows_another(&self, rules: &AttemptRules<'_>) -> bool {
        !self.is_stopped && !self.is_at_limit(rules, 0)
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
    pub(super) fn retry_by_policy(
        &mut self,
        rules: &AttemptRules<'_>,
        failure: FailedAttempt,
        has_fixed_server: bool,
        now: Instant,
    ) {
        let fails_over =
            rules.is_repeatable && (failure.cause.fact() == Fact::Lost || failure.cause.is_of_possible_proxy());
        let keeps_server = has_fixed_server && !fails_over;
        if let Some((server, _)) = failure.server.filter(|_| keeps_server || failure.is_answer) {
            self.tried.retain(|tried| *tried != server);
            self.answered.extend((!keeps_server).then_some(server));
        }
        (self.round_began, self.attempted_at) = (now, now);
        (self.held_since, self.pauses, self.is_past_hold) = (None, 0, false);
        self.last_cause = Some(failure.cause);
    }

    /// Ends a round of attempts, and returns the pause before the next round. `None`: the call fails.
    pub(super) fn pause(
        &mut self,
        rules: &AttemptRules<'_>,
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
        let is_held = !matches!(
            policy.remedy(cause, self.made, random),
            Remedy::OtherServerOrReport | Remedy::HealthyServerOrReport
        );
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
    fn hold_left(&self, rules: &AttemptRules<'_>, cause: &Cause, now: Instant) -> Duration {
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
