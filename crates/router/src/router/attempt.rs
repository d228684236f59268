//! One attempt at a listed server: it follows the transport's progress, and acts on suspicion.
use std::{
    future::poll_fn,
    pin::pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Poll, ready},
    time::{Duration, Instant},
};

use futures_util::{FutureExt, future::OptionFuture};
use parking_lot::Mutex;
use proconsul_budget::SharedAlarm;

use super::{OpenSpan, RoutedCall, exchange::Exchange, finished::code_of_drop};
use crate::{
    Cause, Destination, FinalStatus, Outcome, Peer, Persistence, Pick, Pool,
    attempts::{DialPause, Driver, FailedAttempt},
    budget::QUERY_ACCEPTED_AFTER,
    liveness::{Liveness, PING_TIMEOUT, SILENCE, Standing, now, sleep_until},
    picker::Fitness,
    policy::{Protocol, consul::SILENCE_DIAL_PAUSE},
    pool::Progress,
};

/// Longest pause between dials that an attempt waits out. During a longer one, it fails at once with the error of the last dial.
const DIAL_PAUSE_WAIT_MAX: Duration = Duration::from_secs(1);

/// An attempt in flight. Dropping it tells the directory that the caller gave up.
///
/// ```text
///             no connection,     ┌────────┐  its end
///          and a dial has failed │ Paused │──────────┐
///                 ┌─────────────►└───┬────┘          │
///   pick    ┌─────┴────┐◄────────────┼───────────────┘
///  ────────►│ Starting │  dial  ┌────┼───────┐
///           └──┬─────┬─┴───────►│ Connecting │
///              │     │          └─┬──┬───────┘
///              │     └────────────┼──┴──► unsent: the dial fails, or the attempt is steered to a better server
///              │   ┌──────┐       │
///              └──►│ Sent │◄──────┘       suspected while its connection is silent: the driver may add a hedged request
///                  └──┬───┘
///                     ├──► a reply, or the fact that the transport reports: unsent, refused, answered, lost
///                     ├──► its deadline, or the result of another attempt
///                     └──► only a read that waits: its server has left the list, or is cut off from its leader
/// ```
///
/// Only an unsent attempt is steered, unless it is an [ordered write](RoutedCall::is_ordered). No guess ends one that was sent.
pub(crate) struct Attempt<'c> {
    pub(crate) call: &'c RoutedCall<'c>,
    pub(crate) pick: Pick,
    deadline: Option<Instant>,
    pub(super) stage: Mutex<Stage>,
    /// The attempt began beside another attempt of its call.
    pub(super) is_hedge: bool,
    /// The attempt has waited for a dial.
    pub(super) has_dialled: AtomicBool,
    /// The transport has returned `Pending`. Until then, the time of the pick stands for the clock.
    has_waited: AtomicBool,
    has_ended: AtomicBool,
    /// The span of an attempt at a user's service over net/rpc.
    pub(super) span: OnceLock<OpenSpan>,
}

#[derive(Clone)]
pub(super) enum Stage {
    Starting,
    /// The attempt needs a connection, during the pause after its server's failed dial.
    Paused,
    /// The attempt waits for a dial that began at this time.
    Connecting(Instant),
    /// The request may have left. A session of a foreign type has no liveness.
    Sent(Option<Arc<Liveness>>),
}

impl Stage {
    fn liveness(&self) -> Option<&Arc<Liveness>> {
        if let Self::Sent(liveness) = self { liveness.as_ref() } else { None }
    }

    fn is_same(&self, other: &Self) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
            && self.liveness().map(Arc::as_ptr) == other.liveness().map(Arc::as_ptr)
    }
}

impl<'c> Attempt<'c> {
    pub(crate) fn new(call: &'c RoutedCall<'c>, pick: Pick) -> Self {
        let deadline = call.driver.deadline(pick.began);
        if let Some(reporter) = &call.reporter {
            reporter.attempt_started(call.method);
        }
        call.span.set_server(&pick.server);
        let [has_dialled, has_waited, has_ended] = Default::default();
        let is_hedge = call.driver.is_hedging();
        Self {
            call,
            pick,
            deadline,
            is_hedge,
            stage: Mutex::new(Stage::Starting),
            has_dialled,
            has_waited,
            has_ended,
            span: OnceLock::new(),
        }
    }

    pub(crate) fn pool(&self) -> &Pool {
        &self.call.router.pool
    }

    pub(crate) fn server(&self) -> &Arc<Peer> {
        &self.pick.server
    }

    /// Returns the liveness of the connection on which the request was sent.
    pub(crate) fn liveness(&self) -> Option<Arc<Liveness>> {
        self.stage.lock().liveness().cloned()
    }

    pub(crate) fn time_left(&self) -> Option<Duration> {
        let now = if self.has_waited.load(Relaxed) { now() } else { self.pick.began };
        self.deadline.map(|deadline| deadline.saturating_duration_since(now))
    }

    /// Returns true if another attempt of the call is in flight.
    pub(crate) fn has_rival(&self) -> bool {
        self.call.driver.is_hedging()
    }

    pub(crate) async fn run<E: Exchange>(&self, exchange: &E) -> Result<E::Output, FailedAttempt> {
        let _guard = DropGuard { attempt: self, exchange };
        let result = {
            // Rare steps are boxed, because this future is the memory of a forwarded blocking query.
            let mut transport = pin!(async {
                loop {
                    match exchange.run(self).await {
                        Err(Cause::Avoided) if matches!(*self.stage.lock(), Stage::Paused) => {}
                        result => return result,
                    }
                    Box::pin(self.wait_for_dial()).await?;
                }
            });
            let mut first_check = None;
            let mut supervisor = None;
            let supervised = poll_fn(move |cx| {
                if let Poll::Ready(result) = transport.as_mut().poll(cx) {
                    return Poll::Ready(result);
                }
                self.has_waited.store(true, Relaxed);
                if supervisor.is_none() && self.call.driver.is_first() && !self.pick.is_suspected {
                    // Nearly every attempt ends before its first check.
                    let first_check = first_check.get_or_insert_with(|| {
                        let due = self.deadline.into_iter().chain(self.failover_due(self.pick.began)).min();
                        SharedAlarm::new(self.pick.began, SILENCE, due)
                    });
                    ready!(first_check.poll_unpin(cx));
                }
                supervisor.get_or_insert_with(|| self.supervise().boxed()).poll_unpin(cx).map(Err)
            });
            let mut span = exchange.span(&self.pick.server);
            // Consul's errors have classes of their own, such as `no_leader`, which say more than a status code.
            if span.is_recording() && self.call.driver.rules.policy.protocol() == Protocol::Service {
                self.span.get_or_init(|| OpenSpan::take_over(&mut span));
            }
            span.instrument_fallible(supervised).await
        };
        self.call.span.set_server(&self.pick.server);
        self.has_ended.store(true, Relaxed);
        let (cause, response) = match result {
            Ok(mut output) => match E::error_in(&output) {
                Some(cause) => (cause, Some(output)),
                None => {
                    let is_open = exchange.follow(&mut output, self);
                    self.record_success(is_open);
                    return Ok(output);
                }
            },
            Err(cause) => (cause, None),
        };
        let status = self.call.status_of(&cause);
        let (code, is_answer) = (status.code, self.record_failure(&cause, status));
        // The caller gets a response with an error as it is, unless another attempt may do better.
        let Driver { rules, .. } = &self.call.driver;
        let may_go_on = self.has_rival()
            || (rules.is_repeatable || status.is_refusal) && !rules.policy.is_result(&cause)
            || rules.is_retryable(&cause, code);
        if let Some(response) = response.filter(|_| !may_go_on) {
            self.call.finish(Some(status), now());
            return Ok(response);
        }
        let server = Some((self.pick.id, Arc::clone(&self.pick.server)));
        if self.pick.is_redial && cause.is_unsent() {
            // The server has not restarted, so the retry goes where it would have gone without this dial.
            self.call.driver.attempts().passes_over(self.pick.id);
            return Err(FailedAttempt { server, ..Cause::Avoided.into() });
        }
        Err(FailedAttempt { cause, server, was_sent: self.is_sent(), code, is_answer })
    }

    pub(super) fn is_sent(&self) -> bool {
        matches!(*self.stage.lock(), Stage::Sent(_))
    }

    /// Returns the pause after the server's failed dial, as it applies to this attempt. Probes have their own pauses.
    fn dial_pause(&self) -> Option<DialPause> {
        let mut pause = self.call.router.dial_pauses.lock().get(&self.pick.id)?.clone();
        // A dial that has timed out was its own pause.
        if self.call.waits_out_silence() && pause.cause.is_refused_or_closed() {
            pause.until = pause.until.max(pause.since + SILENCE_DIAL_PAUSE);
        } else if self.call.is_probe {
            return None;
        }
        Some(pause)
    }

    /// Waits out the pause after the server's failed dial. A dial that has failed during this round of the call stands for its own dial.
    async fn wait_for_dial(&self) -> Result<(), Cause> {
        if let Some(pause) = self.dial_pause() {
            if self.call.driver.rules.fails_fast() || self.pick.is_redial || self.call.is_final_in_split(&pause.cause) {
                return self.prefer_untried().and(Err(pause.cause));
            }
            let is_of_this_round = self.call.driver.attempts().round_began() < pause.since;
            if matches!(pause.cause, Cause::Dial(_)) && (is_of_this_round || now() + DIAL_PAUSE_WAIT_MAX < pause.until)
            {
                return Err(pause.cause);
            }
            self.prefer_untried()?;
            self.call.driver.attempts().waits_for_dial(pause.cause);
            // The attempt comes back if the pause is not over, and a long pause ends early once no server is silent.
            sleep_until(Some(pause.until.min(now() + DIAL_PAUSE_WAIT_MAX))).await;
            // A server that has recovered meanwhile is better than one whose last connection has failed.
            self.prefer_untried()?;
        }
        *self.stage.lock() = Stage::Starting;
        self.check_listed()
    }

    /// Checks the attempt whenever something may have changed. Returns the cause for which the attempt ends.
    async fn supervise(&self) -> Cause {
        let RoutedCall { router, driver, is_probe, .. } = self.call;
        let is_retry = driver.earlier_attempts().is_some_and(|attempts| attempts.is_retry());
        let mut is_moved_query = is_retry && driver.rules.waits;
        let (mut suspicion, mut excludes_server) = (None, false);
        loop {
            let stage = self.stage.lock().clone();
            let standing_changed = OptionFuture::from(stage.liveness().map(|liveness| liveness.changed()));
            let moved = router.cut_offs.wait(self.pick.id);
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
                driver.attempts().set_busy(self.pick.id, false);
            }
            let next_check = next_check.into_iter().chain(self.send_deadline(&stage)).min();
            // The transport is polled just before this future, so a new stage needs no waker.
            let advanced = poll_fn(|_| if self.stage.lock().is_same(&stage) { Poll::Pending } else { Poll::Ready(()) });
            tokio::select! {
                biased;
                () = moved => if driver.rules.is_repeatable && !is_probe && self.is_listed() {
                    return Cause::CutOff;
                },
                Some(()) = standing_changed => {}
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
        let rules = &self.call.driver.rules;
        let now = now();
        if self.deadline.is_some_and(|deadline| deadline <= now) {
            return Err(Cause::TimedOut(rules.timeout.unwrap_or_default()));
        }
        self.check_send_deadline(stage, now)?;
        match stage {
            Stage::Starting | Stage::Paused => self.check_listed().map(|()| (false, None)),
            Stage::Connecting(since) => {
                self.check_listed()?;
                let overdue_at = self.dial_overdue_at(*since);
                if now < overdue_at {
                    return Ok((self.call.stays && self.pick.is_suspected, Some(overdue_at)));
                }
                // The dial goes on, and another server may become usable at any time.
                self.leave_overdue_dial()?;
                Ok((self.call.stays, (!self.call.stays).then_some(now + SILENCE)))
            }
            Stage::Sent(liveness) => {
                let can_leave =
                    || rules.policy.holds_empty_list() || self.call.alternative_to(&[self.pick.id]).is_usable();
                if rules.waits && rules.is_repeatable && !self.is_listed() && can_leave() {
                    return Err(Cause::Unlisted);
                }
                Ok((liveness.as_ref().is_some_and(|liveness| liveness.standing() != Standing::Responsive), None))
            }
        }
    }

    fn send_deadline(&self, stage: &Stage) -> Option<Instant> {
        self.call.driver.send_deadline().filter(|_| !matches!(stage, Stage::Sent(_)))
    }

    fn check_send_deadline(&self, stage: &Stage, now: Instant) -> Result<(), Cause> {
        if self.send_deadline(stage).is_some_and(|deadline| deadline <= now) {
            return Err(Cause::TimedOut(self.call.driver.send_within.unwrap_or_default()));
        }
        Ok(())
    }

    /// Returns the time at which a dial has used half of the call's wait for a server. The rest is for a failover.
    fn failover_due(&self, since: Instant) -> Option<Instant> {
        since.checked_add(self.call.driver.send_within? / 2)
    }

    fn dial_overdue_at(&self, since: Instant) -> Instant {
        let usual = since + self.call.router.options.pool.dial_patience.min(SILENCE + PING_TIMEOUT);
        self.failover_due(since).map_or(usual, |due| due.min(usual))
    }

    /// Suspects the server of an unsent attempt, and leaves it for a server that is not suspected, unless the call stays with its server.
    fn steer_away(&self) -> Result<(), Cause> {
        self.call.router.suspect(&self.pick);
        let leaves = !self.call.stays && !self.call.is_ordered && self.call.can_steer_from(self.pick.id);
        if leaves { Err(Cause::Avoided) } else { Ok(()) }
    }

    fn leave_overdue_dial(&self) -> Result<(), Cause> {
        if self.call.driver.rules.tries_all_addresses() {
            self.call.driver.attempts().dial_is_overdue(self.pick.id, self.server().address.ip());
        }
        self.steer_away()
    }

    /// Ends an unsent attempt if the call has a healthy server left to try.
    fn prefer_untried(&self) -> Result<(), Cause> {
        // A call that has come back to this server has nowhere better to go, whatever another split has.
        let has_come_back = self.call.driver.attempts().tried().contains(&self.pick.id);
        let rules = &self.call.driver.rules;
        let may_leave = rules.may_move() || rules.fails_fast() && rules.persistence != Persistence::Once;
        if has_come_back
            || self.call.is_ordered
            || !may_leave
            || self.call.best_other_than(&[self.pick.id]) > Fitness::Fresh
        {
            return Ok(());
        }
        *self.stage.lock() = Stage::Starting;
        self.call.driver.attempts().passes_over(self.pick.id);
        Err(Cause::Avoided)
    }

    fn set_suspected(&self, is_suspected: bool, is_connected: bool) {
        let mut attempts = self.call.driver.attempts();
        attempts.set_busy(self.pick.id, is_suspected);
        if is_suspected {
            self.call.router.suspect(&self.pick);
        } else if is_connected && let Some(listed) = self.call.router.directory.lock().listed(&self.pick) {
            listed.health.answers(now());
        }
    }

    fn is_listed(&self) -> bool {
        self.call.router.directory.lock().listed(&self.pick).is_some()
    }

    /// Ends an unsent attempt whose server has left its list.
    fn check_listed(&self) -> Result<(), Cause> {
        let is_chosen_by_caller = matches!(self.call.to, Destination::Server { .. });
        if is_chosen_by_caller || self.is_listed() { Ok(()) } else { Err(Cause::Avoided) }
    }
}

impl Progress for Attempt<'_> {
    fn may_dial(&self) -> Result<(), Cause> {
        if self.dial_pause().is_none_or(|pause| pause.until <= now()) {
            return Ok(());
        }
        *self.stage.lock() = Stage::Paused;
        Err(Cause::Avoided)
    }

    #[cfg(feature = "grpc")]
    fn split_headers(&self) -> Option<&crate::routes::SplitHeaders> {
        self.pick.headers.as_deref()
    }

    #[cfg(feature = "grpc")]
    fn route(&self) -> Option<&crate::routes::RouteAction> {
        self.pick.route.as_deref()
    }

    fn is_ordered(&self) -> bool {
        self.call.is_ordered
    }

    fn connecting(&self, since: Instant) -> Result<(), Cause> {
        *self.stage.lock() = Stage::Connecting(since);
        self.has_dialled.store(true, Relaxed);
        if now() < self.dial_overdue_at(since) { Ok(()) } else { self.leave_overdue_dial() }
    }

    fn sending(&self, liveness: Option<&Arc<Liveness>>) -> Result<(), Cause> {
        if self.has_dialled.load(Relaxed) {
            self.check_listed()?;
        }
        if self.deadline.is_some_and(|deadline| deadline <= self.pick.began) {
            return Err(Cause::TimedOut(self.call.driver.rules.timeout.unwrap_or_default()));
        }
        self.check_send_deadline(&Stage::Starting, self.pick.began)?;
        if liveness.is_some_and(|liveness| liveness.standing() != Standing::Responsive) {
            self.steer_away()?;
            if self.call.is_last_hedge(0) {
                return Err(Cause::Avoided);
            }
        }
        if self.call.is_ordered
            && let Some(retransmissions) = self.pool().retransmissions()
        {
            retransmissions.writes_go_to(&self.server().datacenter, self.server().address);
        }
        *self.stage.lock() = Stage::Sent(liveness.cloned());
        Ok(())
    }

    #[cfg(feature = "grpc")]
    fn has_choice(&self) -> bool {
        self.pick.has_peers
    }

    #[cfg(feature = "grpc")]
    fn not_serving(&self, service: &str) -> Result<(), Cause> {
        // With this in the directory, the next pick cannot return here while another server serves.
        self.call.router.set_serving(self.server(), &format!("/{service}"), false);
        let has_serving_server = self.call.alternative_to(&[self.pick.id]) < Fitness::NotServing;
        if has_serving_server { Err(Cause::Avoided) } else { Ok(()) }
    }

    #[cfg(feature = "grpc")]
    fn uploading(&self) {
        self.call.router.directory.lock().take_out_of_load(&self.pick);
    }
}

/// Notices the drop of a running attempt while its exchange is at hand. Only then is it known whether a gRPC request
/// has had one message.
struct DropGuard<'a, E: Exchange> {
    attempt: &'a Attempt<'a>,
    exchange: &'a E,
}

impl<E: Exchange> Drop for DropGuard<'_, E> {
    fn drop(&mut self) {
        if !self.attempt.has_ended.load(Relaxed) && self.exchange.is_unary() {
            self.attempt.record_drop();
        }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if let Some(mut attempts) = self.call.driver.earlier_attempts() {
            attempts.set_busy(self.pick.id, false);
        }
        if !*self.has_ended.get_mut() {
            let (router, now) = (self.call.router, now());
            if self.is_sent() {
                router.directory.lock().cancelled(&self.pick, now);
                self.record_given_up(now);
            } else {
                router.directory.lock().attempt_ended(&self.pick, Outcome::Abandoned, now);
            }
            let code = code_of_drop(self.call.driver.began, self.deadline, now);
            self.report(&FinalStatus::new(self.call.method, code), now.saturating_duration_since(self.pick.began));
        }
    }
}
