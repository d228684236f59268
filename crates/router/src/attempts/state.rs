//! When a call is sent again. This is pure: the driver reports events, with the time and with random numbers, and carries out what is
//! decided here. [`End`] lists the reasons why a call is not.
//!
//! **A write is sent again** only in one of these cases. A write is a call that is not declared as repeatable.
//!
//! - It was not sent, its connection has not read it, or a server has refused it before any handler ([`is_safe_to_repeat`]).
//! - The user's retry policy lists its status ([`Attempts::failed`]).
//! - It has `Persistence::HoldAndResend`, like the few writes that Consul's agent resends, and its connection has closed.
use std::time::{Duration, Instant};

use super::{
    End, FailedAttempt, Remaining, SendError, count::AttemptCount, end::is_result, schedule::Schedule,
    servers::UsedServers,
};
#[cfg(feature = "grpc")]
use crate::policy::service_config::pause_after_attempts;
use crate::{
    Cause, Code, ServerId,
    cause::{Fact, Pushback},
    liveness::SILENCE,
    policy::{CallPlan, Classification, Commit, Failover, Remedy, Retries, ServerEffect},
};

/// The attempts of one call so far.
#[derive(Debug)]
pub(crate) struct Attempts {
    pub(crate) servers: UsedServers,
    pub(crate) count: AttemptCount,
    pub(crate) schedule: Schedule,
    /// The latest failure, which explains a call that then times out before it is sent.
    pub(super) last_cause: Option<Cause>,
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

/// Returns true if another attempt cannot make the call run more often than it may.
fn is_safe_to_repeat(plan: &CallPlan<'_>, class: &Classification) -> bool {
    !class.fact.may_have_run() || plan.is_repeatable() || plan.resends_after_close() && class.has_closed
}

/// Returns true if the retry after this failure adds to the servers' load, and so has to be paid from the retry budget.
pub(super) fn costs_budget(plan: &CallPlan<'_>, cause: &Cause) -> bool {
    // A blocking query that the engine itself moves has not failed.
    let is_moved = plan.waits && matches!(cause, Cause::CutOff | Cause::Unlisted);
    !cause.is_unsent() && !is_moved
}

impl Attempts {
    /// Returns the state of a call whose first attempt began at this time.
    pub(super) fn new(began: Instant) -> Self {
        let (servers, mut count, schedule) = (UsedServers::default(), AttemptCount::default(), Schedule::new(began));
        count.begin();
        Self { servers, count, schedule, last_cause: None, handlers_error: None }
    }

    /// Notes that this server's reply is older than what the caller has seen. `has_waited`: a blocking query has spent its wait there.
    pub(super) fn lags(&mut self, server: ServerId, has_waited: bool) {
        self.servers.excluded.push(server);
        self.servers.has_waited |= has_waited;
        if self.count.is_hedging() {
            self.schedule.hedge_failed(false);
        }
    }

    /// Decides what follows a failed attempt. `is_oldest`: no earlier attempt is in flight.
    pub(super) fn failed(
        &mut self,
        plan: &CallPlan<'_>,
        failure: FailedAttempt,
        is_oldest: bool,
        can_send_again: bool,
        random: impl FnOnce() -> u64,
    ) -> Decision {
        let class = *failure.class(plan);
        let has_failed = self.count.end(plan, &failure);
        let has_rival = self.count.in_flight > 0;
        if has_failed {
            self.note_failure(&failure, &class, has_rival);
        }
        let can_retry = can_send_again && self.count.allows_another(plan);
        let end = match is_result(plan, &failure, is_oldest) {
            true => Some(End::Result),
            false => (!has_rival && !can_retry).then_some(End::LastAttempt),
        };
        if let Some(end) = end {
            // No attempt is left to fetch a hedged request's status again, and it says more than a lost connection.
            let is_lost = class.fact == Fact::Lost && class.code == Code::Unavailable;
            let reported = self.handlers_error.take_if(|_| is_lost).unwrap_or(failure);
            return Decision::Fail(self.error(plan, reported, end));
        }
        let retry = plan.retry.filter(|_| plan.is_retryable(&failure.cause, class.code));
        let backoff = retry.map(|retry| self.schedule.policy_backoff(retry, class.pushback, random()));
        if has_rival {
            self.schedule.hedge_backoff = backoff;
            if plan.commit == Commit::FirstFatalStatus && class.is_result {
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

    fn note_failure(&mut self, failure: &FailedAttempt, class: &Classification, has_rival: bool) {
        // An unknown method counts against that method alone, and a layer's answer against no server.
        let is_about_call = class.code == Code::Unimplemented || failure.is_answer && class.is_layers_answer;
        let is_unread = failure.was_sent && class.fact == Fact::Unsent;
        self.servers.failed(failure.server_id(), is_unread || class.is_refusal && !is_about_call, has_rival);
        if has_rival {
            self.schedule.hedge_failed(class.is_result || class.is_paced);
        }
    }

    /// Returns the pause after which a hedged request may start beside suspected attempts. `None`: there is none.
    pub(super) fn hedge_pause(&mut self, plan: &CallPlan<'_>, random: impl FnOnce() -> u64) -> Option<Duration> {
        let mut pause = self.schedule.hedge_pause(random);
        // Servers that fall silent together are suspected one after the other. Without a pause, a call could run ahead of those
        // suspicions, and spend its last attempt on a server whose ping is just about to be overdue.
        if plan.commit == Commit::FirstFatalStatus && self.count.is_hedging() && self.count.left(plan) == 1 {
            pause = pause.max(SILENCE);
        }
        (plan.is_repeatable() && plan.failover == Failover::Hedging && self.count.allows_another(plan)).then_some(pause)
    }

    /// Returns the time for which a call still waits for a ready server, now that the dials of all its servers have failed.
    pub(super) fn hold_left(&mut self, plan: &CallPlan<'_>, class: &Classification, now: Instant) -> Duration {
        if plan.retries != Retries::WithBackoff || class.remedy == Remedy::Report {
            return Duration::ZERO;
        }
        self.schedule.failed(class, now);
        self.schedule.hold_left(plan, class, now)
    }

    /// Decides what follows the failure of the only attempt in flight. Returns the pause before the next attempt, which is zero if another
    /// server is asked at once.
    pub(super) fn next(
        &mut self,
        plan: &CallPlan<'_>,
        failure: &FailedAttempt,
        left: Remaining,
        now: Instant,
        random: u64,
    ) -> Result<Duration, End> {
        let class = failure.class(plan);
        // Safety comes before any remedy.
        if !is_safe_to_repeat(plan, class) {
            return Err(End::NotRepeatable);
        }
        failure.end.map_or(Ok(()), Err)?;
        match class.remedy {
            Remedy::Report => return Err(End::NoRemedy),
            Remedy::DialOtherServer if left <= Remaining::Untried => return Ok(Duration::ZERO),
            _ if plan.retries == Retries::Transparent => return Err(End::NoRetries),
            _ if left == Remaining::Nothing => return Err(End::Down),
            _ => {}
        }
        if plan.waits && class.fact != Fact::Unsent && self.schedule.restart_after_wait(plan, now) {
            self.count.refused = 0;
        }
        self.schedule.failed(class, now);
        let backs_off = costs_budget(plan, &failure.cause) && self.count.received() >= plan.backs_off_after;
        let before_other = if backs_off { self.schedule.watch_backoff(plan, random) } else { Duration::ZERO };
        let by_remedy = match class.remedy {
            #[cfg(feature = "grpc")]
            Remedy::ServiceConfig(fixed) => {
                Some(pause_after_attempts(fixed, self.count.made, random).ok_or(End::LastAttempt)?)
            }
            _ if left == Remaining::WithLeader && class.server == ServerEffect::LacksLeader => Some(Duration::ZERO),
            _ => self.has_other_server(plan, class, left, now).then_some(before_other),
        };
        match class.pushback {
            // A proxy, or another library's server, has said when it wants the call again.
            Some(Pushback::RetryAfter(pause)) if class.may_be_lost => {
                (pause <= self.schedule.hold_left(plan, class, now)).then_some(pause).ok_or(End::HoldOver)
            }
            _ => by_remedy.map_or_else(|| self.pause(plan, class, left, now, random), Ok),
        }
    }

    /// Returns true if the call asks another server without a pause. The list of tried servers limits such attempts, so a healthy server
    /// gets its turn even after the hold time.
    fn has_other_server(&self, plan: &CallPlan<'_>, class: &Classification, left: Remaining, now: Instant) -> bool {
        match class.remedy {
            Remedy::Pause | Remedy::AwaitLeader => false,
            Remedy::HealthyServerOrReport => left <= Remaining::Healthy,
            _ if class.is_paced => left <= Remaining::Healthy && self.count.refused < plan.refusals_max,
            _ if class.fact == Fact::Answered && self.schedule.hold_left(plan, class, now).is_zero() => false,
            _ => left <= Remaining::Untried,
        }
    }

    /// Ends a round of attempts, and returns the pause before the next round.
    pub(super) fn pause(
        &mut self,
        plan: &CallPlan<'_>,
        class: &Classification,
        left: Remaining,
        now: Instant,
        random: u64,
    ) -> Result<Duration, End> {
        if plan.retries != Retries::WithBackoff
            || matches!(class.remedy, Remedy::OtherServerOrReport | Remedy::HealthyServerOrReport)
        {
            return Err(End::NoServerLeft);
        }
        let pause = self.schedule.pause(plan, class, now, random).ok_or(End::HoldOver)?;
        // A refused call asks one server after each pause, and the servers in turn.
        if !class.is_paced || left > Remaining::Healthy {
            self.servers.tried.clear();
        }
        Ok(pause)
    }

    /// Prepares the retry of a status that the user's policy lists. `has_fixed_server`: the call has a key, or its servers an order.
    pub(super) fn retry_by_policy(
        &mut self,
        plan: &CallPlan<'_>,
        failure: FailedAttempt,
        has_fixed_server: bool,
        now: Instant,
    ) {
        let fails_over = plan.is_repeatable() && failure.class(plan).may_be_lost;
        let keeps_server = has_fixed_server && !fails_over;
        if let Some(server) = failure.server_id().filter(|_| keeps_server || failure.is_answer) {
            self.servers.forgive(server, keeps_server);
        }
        self.schedule.retry_by_policy(now);
        self.last_cause = Some(failure.cause);
    }

    /// Returns the error of a call that ends with this failure.
    pub(super) fn error(&mut self, plan: &CallPlan<'_>, failure: FailedAttempt, end: End) -> SendError {
        tracing::trace!(?end, "a call has no further attempt");
        let code = failure.class(plan).code;
        let FailedAttempt { cause, server, .. } = failure;
        let attempts_sent = self.count.sent + self.count.in_flight;
        let is_timeout = matches!(cause, Cause::TimedOut(_));
        let explains = is_timeout && attempts_sent == 0 && !plan.reports_last_error();
        SendError {
            cause: self.last_cause.take_if(|_| explains).unwrap_or(cause),
            server: server.map(|(_, server)| server),
            attempts: self.count.made,
            attempts_sent,
            is_timeout: is_timeout || end == End::Deadline,
            code,
        }
    }
}
