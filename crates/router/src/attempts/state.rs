//! Decides whether and when a call is retried. [`GiveUpReason`] lists the reasons why a call is not retried.
//!
//! This module does no I/O. The call's retry loop reports events, passes in the time and random numbers, and carries out the decisions.
//!
//! A write is a call that is not declared as repeatable (idempotent). **A write is retried** only in these cases:
//!
//! - It was not sent, the server has provably not read it, or the server has rejected it before any handler ran ([`is_safe_to_repeat`]).
//! - The user's retry policy lists its status ([`Attempts::failed`]).
//! - Its caller has opted in to resending it after a closed connection (`Persistence::HoldAndResend`), as Consul's agent does for a few
//!   writes, and its connection has closed.
use std::time::{Duration, Instant};

use super::{
    FailedAttempt, GiveUpReason, Remaining, SendError, count::AttemptCount, end::is_result, schedule::Schedule,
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

/// The retry state of one call: how many attempts it has made, at which servers, and when the next attempt is due.
#[derive(Debug)]
pub(crate) struct Attempts {
    pub(crate) servers: UsedServers,
    pub(crate) count: AttemptCount,
    pub(crate) schedule: Schedule,
    /// The cause of the latest failure. If the call times out without ever having been sent, this is reported in place of the bare timeout.
    pub(super) last_cause: Option<Cause>,
    /// A handler's error that did not end the call, because other attempts were in flight. It is reported if the last attempt then loses
    /// its connection.
    handlers_error: Option<FailedAttempt>,
}

/// What follows a failed attempt.
pub(super) enum Decision {
    /// The call ends, whatever other attempts are in flight.
    Fail(SendError),
    /// The call waits for its other attempts.
    AwaitOthers,
    /// The next attempt starts at once, because the failed attempt was redirected to a better server or gets a transparent retry.
    Resend,
    /// The user's retry policy lists the status, and the next attempt starts after this backoff.
    RetryByPolicy(FailedAttempt, Duration),
    /// The call may be retried. The driver finds out which servers remain, and then lets [`Attempts::next`] decide.
    Retry(FailedAttempt),
}

/// Returns true if a retry is safe: no handler has run, the call is idempotent, or its caller has opted in to a resend after a closed
/// connection.
fn is_safe_to_repeat(plan: &CallPlan<'_>, class: &Classification) -> bool {
    !class.fact.may_have_run() || plan.is_repeatable() || plan.resends_after_close() && class.has_closed
}

/// Returns true if the retry after this failure adds to the servers' load, and so has to be paid from the retry budget.
pub(super) fn costs_budget(plan: &CallPlan<'_>, cause: &Cause) -> bool {
    // A blocking query that the router itself has moved to another server has not failed, so its retry is free.
    let is_moved = plan.waits && matches!(cause, Cause::CutOff | Cause::Unlisted);
    !cause.is_unsent() && !cause.is_not_leader() && !is_moved
}

impl Attempts {
    /// Returns the state of a call whose first attempt began at this time.
    pub(super) fn new(began: Instant) -> Self {
        let (servers, mut count, schedule) = (UsedServers::default(), AttemptCount::default(), Schedule::new(began));
        count.begin();
        Self { servers, count, schedule, last_cause: None, handlers_error: None }
    }

    /// Records that this server's reply is older than a reply that the caller has already seen. `has_waited` says that the call is a
    /// blocking query and has already blocked at that server.
    pub(super) fn lags(&mut self, server: ServerId, has_waited: bool) {
        self.servers.excluded.push(server);
        self.servers.has_waited |= has_waited;
        if self.count.is_hedging() {
            self.schedule.hedge_failed(false);
        }
    }

    /// Decides what follows a failed attempt. `is_oldest` says that no attempt which began earlier is still in flight.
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
            true => Some(GiveUpReason::Result),
            false => (!has_rival && !can_retry).then_some(GiveUpReason::LastAttempt),
        };
        if let Some(end) = end {
            // If the last attempt has merely lost its connection, report the handler's error that an earlier attempt got. That error is
            // more informative, and no attempt is left to fetch it again.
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
        // Some rejections must not count against the whole server. An unknown method counts only against that method, and a middleware's
        // rejection of the caller or of the request counts against no server.
        let is_about_call = class.code == Code::Unimplemented || failure.is_answer && class.is_layers_answer;
        let is_unread = failure.was_sent && class.fact == Fact::Unsent;
        self.servers.failed(failure.server_id(), is_unread || class.is_refusal && !is_about_call, has_rival);
        if class.remedy == Remedy::FindLeader {
            // The server is not the leader, so record it as a follower. That is not needed while another attempt is in flight
            // (`has_rival`): the server was then just excluded from hedging. Such a refusal does not delay the next hedged request either.
            self.servers.followers.extend(failure.server_id().filter(|_| !has_rival));
        } else if has_rival {
            self.schedule.hedge_failed(class.is_result || class.is_paced);
        }
    }

    /// Returns the delay before a hedged request may start if the servers of all attempts in flight seem unresponsive. Returns `None` if
    /// the call may not hedge.
    pub(super) fn hedge_pause(&mut self, plan: &CallPlan<'_>, random: impl FnOnce() -> u64) -> Option<Duration> {
        let mut pause = self.schedule.hedge_pause(random);
        // Delay the last attempt that the call's limit allows. When several servers freeze at the same time, their missed pings are noticed
        // one after the other. Without the delay, the call could spend its last attempt on a frozen server that has not been noticed yet.
        if plan.commit == Commit::FirstFatalStatus && self.count.is_hedging() && self.count.left(plan) == 1 {
            pause = pause.max(SILENCE);
        }
        (plan.is_repeatable() && plan.failover == Failover::Hedging && self.count.allows_another(plan)).then_some(pause)
    }

    /// Returns how much longer the call waits for a connected server (wait-for-ready), given that the dials of all its servers have failed.
    pub(super) fn hold_left(&mut self, plan: &CallPlan<'_>, class: &Classification, now: Instant) -> Duration {
        if plan.retries != Retries::WithBackoff || class.remedy == Remedy::Report {
            return Duration::ZERO;
        }
        self.schedule.failed(class, now);
        self.schedule.hold_left(plan, class, now)
    }

    /// Decides whether to retry after the only attempt in flight has failed. Returns the backoff before the retry, which is zero if another
    /// server is tried at once, or the reason why there is no retry.
    pub(super) fn next(
        &mut self,
        plan: &CallPlan<'_>,
        failure: &FailedAttempt,
        left: Remaining,
        now: Instant,
        random: u64,
    ) -> Result<Duration, GiveUpReason> {
        let class = failure.class(plan);
        // Check this first, so that none of the retry rules below can make a write run twice.
        if !is_safe_to_repeat(plan, class) {
            return Err(GiveUpReason::NotRepeatable);
        }
        failure.end.map_or(Ok(()), Err)?;
        match class.remedy {
            Remedy::Report => return Err(GiveUpReason::NoRemedy),
            Remedy::DialOtherServer | Remedy::FindLeader if left <= Remaining::Untried => return Ok(Duration::ZERO),
            _ if plan.retries == Retries::Transparent => return Err(GiveUpReason::NoRetries),
            _ if left == Remaining::Nothing => return Err(GiveUpReason::Down),
            _ => {}
        }
        // A blocking query that had been waiting at a working server for a long time starts its backoff and its limits afresh.
        if plan.waits && class.fact != Fact::Unsent && self.schedule.restart_after_wait(plan, now) {
            self.count.refused = 0;
        }
        self.schedule.failed(class, now);
        let backs_off = costs_budget(plan, &failure.cause) && self.count.received() >= plan.backs_off_after;
        let before_other = if backs_off { self.schedule.watch_backoff(plan, random) } else { Duration::ZERO };
        let by_remedy = match class.remedy {
            #[cfg(feature = "grpc")]
            Remedy::ServiceConfig(fixed) => {
                Some(pause_after_attempts(fixed, self.count.made, random).ok_or(GiveUpReason::LastAttempt)?)
            }
            _ if left == Remaining::WithLeader && class.server == ServerEffect::LacksLeader => Some(Duration::ZERO),
            _ => self.has_other_server(plan, class, left, now).then_some(before_other),
        };
        match class.pushback {
            // The failed attempt's gRPC status carries a server pushback (`grpc-retry-pushback-ms`), perhaps from a proxy or another gRPC
            // library. Wait that long before the retry, or give up if the time for which this call may be retried would be over by then.
            Some(Pushback::RetryAfter(pause)) if class.may_be_lost => {
                (pause <= self.schedule.hold_left(plan, class, now)).then_some(pause).ok_or(GiveUpReason::HoldOver)
            }
            _ => by_remedy.map_or_else(|| self.pause(plan, class, left, now, random), Ok),
        }
    }

    /// Returns true if the call is retried at another server without a backoff.
    ///
    /// Each server is tried only once in this way, which bounds these retries. So an untried healthy server can get the call even after the
    /// time for retries (the hold time) is over.
    fn has_other_server(&self, plan: &CallPlan<'_>, class: &Classification, left: Remaining, now: Instant) -> bool {
        match class.remedy {
            Remedy::Pause | Remedy::AwaitLeader | Remedy::FindLeader => false,
            Remedy::HealthyServerOrReport => left <= Remaining::Healthy,
            _ if class.is_paced => left <= Remaining::Healthy && self.count.refused < plan.refusals_max,
            _ if class.fact == Fact::Answered && self.schedule.hold_left(plan, class, now).is_zero() => false,
            _ => left <= Remaining::Untried,
        }
    }

    /// Ends a round of attempts, and returns the backoff before the next round. Within a round, servers are tried without a delay.
    pub(super) fn pause(
        &mut self,
        plan: &CallPlan<'_>,
        class: &Classification,
        left: Remaining,
        now: Instant,
        random: u64,
    ) -> Result<Duration, GiveUpReason> {
        if plan.retries != Retries::WithBackoff
            || matches!(class.remedy, Remedy::OtherServerOrReport | Remedy::HealthyServerOrReport)
        {
            return Err(GiveUpReason::NoServerLeft);
        }
        let pause = self.schedule.pause(plan, class, now, random).ok_or(GiveUpReason::HoldOver)?;
        // After this backoff, the call may normally try every server again. But if servers are rejecting it and a healthy one is still
        // untried, keep the list of tried servers, so that the call moves on to a new server after each backoff.
        if !class.is_paced || left > Remaining::Healthy {
            self.servers.tried.clear();
        }
        // A server that refused the call as a follower may be the leader by the end of the backoff.
        self.servers.followers.clear();
        Ok(pause)
    }

    /// Prepares a retry after a status that the user's retry policy lists. `has_fixed_server` says that the call is pinned to one server,
    /// by a hash key or by a fixed order of the servers.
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
    pub(super) fn error(&mut self, plan: &CallPlan<'_>, failure: FailedAttempt, end: GiveUpReason) -> SendError {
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
            is_timeout: is_timeout || end == GiveUpReason::Deadline,
            code,
        }
    }
}
