//! What moves a call to another server.
//!
//! | the attempt | and | so | see |
//! |---|---|---|---|
//! | is unsent | its dial is overdue, or its connection is silent | it goes to a server that is not suspected | `steer_away` |
//! | of a user's service waits in its connection | that connection is silent | it goes to a healthy server that is connected | `unsent.rs` |
//! | is unsent | its ready server has just lost its connection | it goes to another ready server, or waits for one | `leave_closed_connection` |
//! | is unsent | its server is in the pause after a failed dial | it goes to a healthy server that it has not tried | `wait_for_dial` |
//! | is unsent | its server has left the list, or reports that it is not serving | it goes to another server | `check_listed`, `leave_unless_none_serves` |
//! | is sent, and repeatable | its connection is silent | it goes on, and a hedged request starts beside it | `check`, `can_hedge` |
//! | is a read or a watch | its server is cut off from its leader | it is cancelled, and retried | `supervise` |
//! | is a watch | its server has left the list, or is not serving while another server is | the same | `check` |
//! | is a watch | its server responds with a fault | its next queries prefer other servers | `request/faulty_servers.rs` |
//! | is a stale read or a watch | its reply is older than what the caller has seen | it is repeated elsewhere | `consul/stale_reads.rs` |
//! | has failed | `attempts/state.rs` allows a retry | the retry prefers a server that the call has not tried | `remaining` |
//!
//! A server is *suspected* once a dial is overdue, or a connection is *silent*: it has not answered a ping. That guess ends no attempt that
//! was sent. The write of an agent or a server stays even at a suspected server (`write_order.rs`), a watch hedges rather than leave one,
//! and a call with `Persistence::Once` never moves. An attempt that has no better server to go to stays where it is.
//!
//! Servers are compared by their [`Fitness`], where less is better.
use std::{
    future::poll_fn,
    sync::atomic::Ordering::Relaxed,
    task::Poll,
    time::{Duration, Instant},
};

use futures_util::future::OptionFuture;

use super::{Attempt, RoutedCall, attempt::Stage, dials::CLOSED_AT_ONCE};
use crate::{
    Cause, NoRoute, ServerId,
    attempts::{DialPause, FailedAttempt, Remaining},
    budget::QUERY_ACCEPTED_AFTER,
    cause::Fact,
    directory::Choice,
    liveness::{SILENCE, Standing, now, sleep_until},
    picker::Fitness,
    policy::{CallKind, Commit, Failover, WaitForReady, consul::SILENCE_DIAL_PAUSE, query::datacenter_of},
    request::Target,
};

/// Longest pause between dials that an attempt waits out. During a longer one, it fails at once with the error of the last dial.
const DIAL_PAUSE_WAIT_MAX: Duration = Duration::from_secs(1);

/// Interval at which a watch at a server that is not serving looks for a healthy server.
const ALTERNATIVE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Attempt<'_> {
    /// Returns the pause after the server's failed dial, as it applies to this attempt. Probes have their own pauses.
    pub(super) fn dial_pause(&self) -> Option<DialPause> {
        let mut pause = self.call.router.dial_pauses.lock().get(&self.pick.id)?.clone();
        // A dial that has timed out was its own pause.
        if self.call.waits_out_silence() && pause.cause.is_refused_or_closed() {
            pause.until = pause.until.max(pause.since + SILENCE_DIAL_PAUSE);
        } else if self.plan().kind == CallKind::Probe {
            return None;
        }
        Some(pause)
    }

    /// Waits out the pause after the server's failed dial. A dial that has failed during this round of the call stands for its own dial.
    pub(super) async fn wait_for_dial(&self) -> Result<(), Cause> {
        if self.shares_connection() {
            return Err(self.leave_closed_connection());
        }
        if let Some(pause) = self.dial_pause() {
            if self.plan().wait_for_ready == WaitForReady::Off || self.call.is_final_in_split(&pause.cause) {
                return self.prefer_untried().and(Err(pause.cause));
            }
            let is_of_this_round = self.call.driver.attempts().schedule.round_began < pause.since;
            if matches!(pause.cause, Cause::Dial(_)) && (is_of_this_round || now() + DIAL_PAUSE_WAIT_MAX < pause.until)
            {
                return Err(pause.cause);
            }
            self.prefer_untried()?;
            self.call.driver.waits_after(pause.cause);
            // The attempt comes back if the pause is not over, and a long pause ends early once no server is silent.
            sleep_until(Some(pause.until.min(now() + DIAL_PAUSE_WAIT_MAX))).await;
            // A server that has recovered meanwhile is better than one whose last connection has failed.
            self.prefer_untried()?;
        }
        *self.stage.lock() = Stage::Starting;
        self.check_listed()
    }

    /// Returns the cause for an attempt that has found no connection to its ready server. The call chooses again at no cost, unless it has
    /// waited for that connection, which then counts as a failed dial.
    fn leave_closed_connection(&self) -> Cause {
        *self.stage.lock() = Stage::Starting;
        let mut directory = self.call.router.directory.lock();
        directory
            .listed(&self.pick)
            .zip(self.call.connection_kind())
            .into_iter()
            .for_each(|(it, of)| it.disconnected(of));
        if self.pick.has_waited { CLOSED_AT_ONCE } else { Cause::Avoided }
    }

    /// Checks the attempt whenever something may have changed. Returns the cause for which the attempt ends.
    pub(super) async fn supervise(&self) -> Cause {
        let RoutedCall { router, driver, .. } = self.call;
        let is_retry = driver.earlier_attempts().is_some_and(|attempts| attempts.count.is_retry());
        let mut is_moved_query = is_retry && driver.plan().waits;
        let (mut suspicion, mut excludes_server) = (None, false);
        loop {
            let stage = self.stage.lock().clone();
            let standing_changed = OptionFuture::from(stage.liveness().map(|liveness| liveness.changed()));
            let moved = router.cut_offs.wait(self.pick.id);
            let is_watch = driver.plan().kind == CallKind::Watch;
            let stopped_serving = OptionFuture::from(is_watch.then(|| router.stopped_serving.notified()));
            let (is_suspected, next_check) = match self.check(&stage) {
                Ok(checked) => checked,
                Err(cause) => return cause,
            };
            if is_suspected != suspicion.is_some() {
                self.set_suspected(is_suspected, matches!(stage, Stage::Sent(_)));
                suspicion = is_suspected.then(|| driver.suspect());
                excludes_server = is_suspected;
            }
            // The server works, and only this connection is lost. A firewall may have forgotten the connections to all servers at once,
            // so a hedged request must be able to return to this server.
            if excludes_server && stage.liveness().is_some_and(|liveness| liveness.is_lost_alone()) {
                excludes_server = false;
                driver.set_busy(self.pick.id, false);
            }
            let next_check = next_check.into_iter().chain(self.send_deadline(&stage)).min();
            // The transport is polled just before this future, so a new stage needs no waker.
            let advanced = poll_fn(|_| if self.stage.lock().is_same(&stage) { Poll::Pending } else { Poll::Ready(()) });
            tokio::select! {
                biased;
                () = moved => if matches!(driver.plan().kind, CallKind::Read | CallKind::Watch) && self.is_listed() {
                    return Cause::CutOff;
                },
                Some(()) = standing_changed => {}
                Some(()) = stopped_serving => {}
                () = advanced => {}
                () = tokio::time::sleep(QUERY_ACCEPTED_AFTER), if is_moved_query && matches!(stage, Stage::Sent(_)) => {
                    is_moved_query = false;
                    self.call.with_budget(|budget| budget.retried(true, now()));
                }
                () = sleep_until(next_check.into_iter().chain(self.deadline).min()) => {}
            }
        }
    }

    /// Returns whether a hedged request should start beside this one, and the time of the next check if one is needed without an event.
    fn check(&self, stage: &Stage) -> Result<(bool, Option<Instant>), Cause> {
        let plan = self.plan();
        let now = now();
        if self.deadline.is_some_and(|deadline| deadline <= now) {
            return Err(Cause::TimedOut(plan.timeout.unwrap_or_default()));
        }
        self.check_send_deadline(stage, now)?;
        match stage {
            Stage::Starting | Stage::Paused => self.check_listed().map(|()| (false, None)),
            Stage::Connecting(since) => {
                self.check_listed()?;
                let overdue_at = self.dial_overdue_at(*since);
                if now < overdue_at {
                    return Ok((self.plan().keeps_dial() && self.pick.is_suspected, Some(overdue_at)));
                }
                // The dial goes on, and another server may become usable at any time.
                self.steer_away()?;
                Ok((self.plan().keeps_dial(), (!self.plan().keeps_dial()).then_some(now + SILENCE)))
            }
            Stage::Sent(liveness) => {
                let can_leave = || plan.holds_empty_list() || self.call.alternative_to(&[self.pick.id]).is_usable();
                if plan.waits && plan.is_repeatable() && !self.is_listed() && can_leave() {
                    return Err(Cause::Unlisted);
                }
                let is_suspected =
                    liveness.as_ref().is_some_and(|liveness| liveness.standing() != Standing::Responsive);
                if plan.kind != CallKind::Watch || self.is_serving() {
                    Ok((is_suspected, None))
                } else if self.call.best_other_than(&[self.pick.id]).is_usable() {
                    Err(Cause::Unlisted)
                } else {
                    Ok((is_suspected, Some(now + ALTERNATIVE_CHECK_INTERVAL)))
                }
            }
        }
    }

    fn send_deadline(&self, stage: &Stage) -> Option<Instant> {
        self.call.driver.send_deadline().filter(|_| !matches!(stage, Stage::Sent(_)))
    }

    pub(super) fn check_send_deadline(&self, stage: &Stage, now: Instant) -> Result<(), Cause> {
        if self.send_deadline(stage).is_some_and(|deadline| deadline <= now) {
            return Err(Cause::TimedOut(self.plan().send_within.unwrap_or_default()));
        }
        Ok(())
    }

    /// Returns the time at which a dial has used half of the call's wait for a server. The rest is for a failover.
    pub(super) fn failover_due(&self, since: Instant) -> Option<Instant> {
        since.checked_add(self.plan().send_within? / 2)
    }

    pub(super) fn dial_overdue_at(&self, since: Instant) -> Instant {
        since + self.call.router.dial_patience(self.plan().send_within)
    }

    /// Suspects the server of an unsent attempt, and leaves it for a server that is not suspected, unless the call stays with its server.
    pub(super) fn steer_away(&self) -> Result<(), Cause> {
        self.suspect_server();
        let plan = self.plan();
        let may_leave = !plan.keeps_dial() && plan.leaves_while_unsent();
        let has_better = || self.call.with_unsent_choice(&[self.pick.id], |it| self.call.best(it)) < Fitness::Suspected;
        if may_leave && has_better() { Err(Cause::Avoided) } else { Ok(()) }
    }

    pub(super) fn leave_silent_connection(&self) -> Result<(), Cause> {
        self.steer_away()?;
        if self.call.is_last_hedge() { Err(Cause::Avoided) } else { Ok(()) }
    }

    /// Ends an unsent attempt if the call has a healthy server left to try.
    fn prefer_untried(&self) -> Result<(), Cause> {
        // A call that has come back to this server has nowhere better to go, whatever another split has.
        let has_come_back = self.call.driver.attempts().servers.tried.contains(&self.pick.id);
        if has_come_back
            || !self.plan().leaves_while_unsent()
            || self.call.best_other_than(&[self.pick.id]) > Fitness::Fresh
        {
            return Ok(());
        }
        *self.stage.lock() = Stage::Starting;
        self.call.driver.leaves(self.pick.id);
        Err(Cause::Avoided)
    }

    fn suspect_server(&self) {
        if !self.plan().is_direct() {
            self.call.router.suspect(&self.pick);
        }
    }

    fn set_suspected(&self, is_suspected: bool, is_connected: bool) {
        self.call.driver.set_busy(self.pick.id, is_suspected);
        if is_suspected {
            self.suspect_server();
        } else if is_connected && let Some(listed) = self.call.router.directory.lock().listed(&self.pick) {
            listed.health.answers(now());
            self.call.router.servers_changed.notify_waiters();
        }
    }

    fn is_listed(&self) -> bool {
        self.call.router.directory.lock().listed(&self.pick).is_some()
    }

    fn is_serving(&self) -> bool {
        self.call.router.directory.lock().listed(&self.pick).is_none_or(|listed| listed.is_serving(self.call.method()))
    }

    /// Ends an unsent attempt whose server has left its list.
    pub(super) fn check_listed(&self) -> Result<(), Cause> {
        if !self.call.request.to.is_choice() || self.is_listed() { Ok(()) } else { Err(Cause::Avoided) }
    }

    /// Ends an unsent attempt whose server reports that this service is not serving, unless no other server serves.
    #[cfg(feature = "grpc")]
    pub(super) fn leave_unless_none_serves(&self, service: &str) -> Result<(), Cause> {
        // With this in the directory, the next pick cannot return here while another server serves.
        self.call.router.set_serving(self.server(), &format!("/{service}"), false);
        if self.call.alternative_to(&[self.pick.id]) < Fitness::NotServing { Err(Cause::Avoided) } else { Ok(()) }
    }
}

impl RoutedCall<'_> {
    /// Returns the fitness of the best server that the call could move to from these.
    pub(crate) fn alternative_to(&self, servers: &[ServerId]) -> Fitness {
        if self.plan().failover == Failover::Hedging { self.best_other_than(servers) } else { Fitness::Down }
    }

    /// Returns the fitness of the best other server, even if the call has no hold time.
    pub(super) fn best_other_than(&self, servers: &[ServerId]) -> Fitness {
        self.with_choice(servers, |choice| self.best(choice))
    }

    fn best(&self, choice: Choice<'_>) -> Fitness {
        self.router.directory.lock().alternative(self.datacenter(), choice, now())
    }

    /// Returns true if the newest attempt is a hedged request that uses up the call's limit. It goes to no suspected server, because the
    /// call could then not reach the successor of its silent servers.
    pub(super) fn is_last_hedge(&self) -> bool {
        let plan = self.plan();
        let attempts = self.driver.earlier_attempts().filter(|_| plan.commit == Commit::FirstFatalStatus);
        attempts.is_some_and(|attempts| attempts.count.is_hedging() && attempts.count.left(plan) == 0)
    }

    /// Returns true if there is a server for a hedged request.
    pub(super) fn can_hedge(&self) -> bool {
        let plan = self.plan();
        let skips_suspected = plan.commit == Commit::FirstFatalStatus && self.driver.attempts().count.left(plan) <= 1;
        let alternative = self.with_choice(&[], |choice| self.best(Choice { skips_suspected, ..choice }));
        // Suspicion is a guess, and does not override a health report: the suspected server may well be serving.
        let any_server = Choice { method: self.method(), group: self.group.load(Relaxed), ..Choice::default() };
        alternative < Fitness::Down && (!alternative.is_not_serving() || self.best(any_server) >= Fitness::NotServing)
    }

    /// See [`Picker::remaining`](crate::attempts::Picker::remaining).
    pub(super) fn remaining(&self, failure: &mut FailedAttempt) -> Remaining {
        let (plan, Target::Datacenter(datacenter)) = (self.plan(), self.request.to) else { return Remaining::Tried };
        let is_unforwarded = failure.cause.is_not_connected() && failure.class(plan).fact == Fact::Refused;
        if is_unforwarded && self.may_be_for_other_datacenter(&failure.cause) {
            return Remaining::Nothing;
        }
        let remaining = self.best_remaining(failure);
        if remaining == Remaining::Tried && self.is_final_in_split(&failure.cause) {
            return Remaining::Nothing;
        }
        // Peers repeat a read after the text of a lost connection. If each attempt would wait, they are told that the datacenter is down.
        let is_harmless = plan.is_repeatable() || failure.cause.is_unsent();
        if remaining == Remaining::Nothing && !failure.cause.is_refused_or_closed() && is_harmless {
            *failure = Cause::NoRoute(NoRoute::NoServer).into();
        }
        if !plan.holds_empty_list() && matches!(failure.cause, Cause::NoRoute(NoRoute::NoServer)) {
            self.router.metrics.unavailable.increment(1);
            tracing::debug!(datacenter, "a call fails at once, because no server of its datacenter is reachable");
        }
        remaining
    }

    fn best_remaining(&self, failure: &FailedAttempt) -> Remaining {
        let (datacenter, has_fixed_server) = (self.datacenter(), self.has_fixed_server());
        let best = self.with_choice(&[], |choice| self.router.directory.lock().best_fitness(datacenter, choice, now()));
        let attempts = self.driver.attempts();
        // Unlike the choice of the next attempt, this ignores keys, answers and excluded servers.
        let untried = Choice {
            avoid: &attempts.servers.tried,
            protocol: self.connection_kind(),
            method: self.method(),
            group: self.group.load(Relaxed),
            split: self.split(),
            waits_out_silence: self.waits_out_silence(),
            ..Choice::default()
        };
        let directory = self.router.directory.lock();
        let has_other = directory.best_fitness(datacenter, untried, now()).is_some_and(Fitness::is_untried);
        let is_ordered_write = self.plan().kind == CallKind::OrderedWrite;
        match (best, &failure.server) {
            (Some(Fitness::Down), _) => Remaining::Nothing,
            // The retry of a write must not overtake a given-up write either.
            (_, Some((id, _))) if is_ordered_write && directory.is_pinned(datacenter, *id) => Remaining::Tried,
            _ if failure.cause.fact() == Fact::Refused && has_fixed_server => Remaining::Tried,
            (_, Some((id, _))) if has_other && directory.is_behind(datacenter, *id) => Remaining::WithLeader,
            (Some(Fitness::Fresh | Fitness::Refused), _) => Remaining::Healthy,
            _ if has_other => Remaining::Untried,
            _ => Remaining::Tried,
        }
    }

    /// Returns true if a server that could not connect onwards may have tried another datacenter, and not its leader.
    /// No election helps then. A client need not know its datacenter's name, so a listed address in the error decides too.
    fn may_be_for_other_datacenter(&self, cause: &Cause) -> bool {
        let names_other = datacenter_of(self.request.content.encoded())
            .is_some_and(|named| named.to_str_lossy() != self.datacenter());
        // Some datacenters may have applied a write that goes to all of them.
        self.plan().goes_to_all_datacenters()
            || names_other
                && !self.router.directory.lock().has_server_named(self.datacenter(), |name| cause.names_dialled(name))
    }

    /// Returns true if this failure ends the call as soon as its split has no untried server.
    pub(super) fn is_final_in_split(&self, cause: &Cause) -> bool {
        self.plan().wait_for_ready == WaitForReady::UnlessSplitFails
            && matches!(cause, Cause::Dial(_))
            && self.router.directory.lock().error_of_split(self.split()).is_some()
    }
}
