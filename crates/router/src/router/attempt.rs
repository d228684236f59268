//! One attempt in flight: it follows the transport's progress, acts on suspicion, and reports its outcome to the directory.
use std::{
    future::poll_fn,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Poll, ready},
    time::{Duration, Instant},
};

use futures_util::{FutureExt, future::OptionFuture};
use parking_lot::Mutex;

use super::{
    calling::{Calling, Failure},
    exchange::{Destination, Exchange},
    first_look::FirstLook,
    now,
};
use crate::{
    BreakerChange, Cause, Outcome, Peer, Pick, Pool, TRIAL_PAUSE_MIN,
    budget::QUERY_ACCEPTED_AFTER,
    liveness::{Liveness, PING_TIMEOUT, SILENCE, SILENCE_TIMEOUT, Standing, sleep_until},
    pool::{Progress, late},
    server_list::Fitness,
};

/// Attempt in flight. Dropping it tells the directory that the caller gave up.
pub(crate) struct Attempt<'c> {
    call: &'c Calling<'c>,
    pick: Pick,
    deadline: Option<Instant>,
    stage: Mutex<Stage>,
    /// An earlier attempt of the call may have run.
    is_retry: bool,
    /// The transport has returned `Pending`. Until then, the time of the pick stands for the clock.
    has_waited: AtomicBool,
    has_ended: AtomicBool,
}

#[derive(Clone)]
enum Stage {
    Starting,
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
    pub(super) fn new(call: &'c Calling<'c>, pick: Pick) -> Self {
        let is_retry = call.sent.load(Relaxed) > 0;
        let deadline = call.plan.deadline(call.began, pick.began);
        Self {
            call,
            pick,
            deadline,
            stage: Mutex::new(Stage::Starting),
            is_retry,
            has_waited: false.into(),
            has_ended: false.into(),
        }
    }

    pub(crate) fn pool(&self) -> &Pool {
        &self.call.inner.pool
    }

    pub(crate) fn server(&self) -> &Arc<Peer> {
        &self.pick.server
    }

    pub(crate) fn time_left(&self) -> Option<Duration> {
        let now = if self.has_waited.load(Relaxed) { now() } else { self.pick.began };
        self.deadline.map(|deadline| deadline.saturating_duration_since(now))
    }

    pub(super) async fn run<E: Exchange>(&self, exchange: &E) -> Result<E::Output, Failure> {
        let result = {
            // Rare steps are boxed, because this future is the memory of a forwarded blocking query.
            let mut transport = pin!(async {
                if self.pick.has_failures {
                    Box::pin(self.wait_for_redial()).await?;
                }
                exchange.run(self).await
            });
            let mut first_look = None;
            let mut supervisor = None;
            let supervised = poll_fn(move |cx| {
                if let Poll::Ready(result) = transport.as_mut().poll(cx) {
                    return Poll::Ready(result);
                }
                self.has_waited.store(true, Relaxed);
                if supervisor.is_none() && !self.is_retry {
                    ready!(
                        first_look.get_or_insert_with(|| FirstLook::new(self.pick.began, self.deadline)).poll_unpin(cx)
                    );
                }
                supervisor
                    .get_or_insert_with(|| self.supervise(|| exchange.can_hedge()).boxed())
                    .poll_unpin(cx)
                    .map(Err)
            });
            exchange.span(&self.pick.server).instrument_fallible(supervised).await
        };
        self.has_ended.store(true, Relaxed);
        if result.is_err() || !self.report_plain_success() {
            self.report(result.as_ref().err());
        }
        result.map_err(|cause| Failure { cause, server: Some((self.pick.id, Arc::clone(&self.pick.server))) })
    }

    /// Waits out the pause after the server's failed dial, unless another server can take the call.
    async fn wait_for_redial(&self) -> Result<(), Cause> {
        let Some((until, cause)) = self.call.inner.redials.pause_of(self.pick.id, now()) else { return Ok(()) };
        self.prefer_untried()?;
        self.call.state().last_cause = Some(cause);
        sleep_until(Some(until)).await;
        self.check_listed()
    }

    /// Looks at the attempt whenever something may have changed. Returns the cause for which the attempt is cancelled.
    async fn supervise(&self, can_hedge: impl Fn() -> bool) -> Cause {
        let Calling { inner, plan, .. } = self.call;
        let mut is_moved_query = self.is_retry && plan.waits;
        loop {
            let stage = self.stage.lock().clone();
            let standing_changed = OptionFuture::from(stage.liveness().map(|liveness| liveness.changed()));
            let moved = inner.cut_offs.wait(self.pick.id);
            let next_look = match self.look(&stage, &can_hedge) {
                Ok(next_look) => next_look,
                Err(cause) => return cause,
            };
            // The transport is polled just before this future, so a new stage needs no waker.
            let advanced = poll_fn(|_| if self.stage.lock().is_same(&stage) { Poll::Pending } else { Poll::Ready(()) });
            tokio::select! {
                biased;
                () = moved => if plan.is_repeatable && !plan.is_probe && self.is_listed() {
                    return Cause::CutOff;
                },
                Some(()) = standing_changed => {}
                () = advanced => {}
                () = tokio::time::sleep(QUERY_ACCEPTED_AFTER), if is_moved_query && matches!(stage, Stage::Sent(_)) => {
                    is_moved_query = false;
                    self.report_retry(true);
                }
                () = sleep_until(next_look.into_iter().chain(self.deadline).min()) => {}
            }
        }
    }

    /// Returns the time of the next look, if one is needed without an event.
    fn look(&self, stage: &Stage, can_hedge: impl Fn() -> bool) -> Result<Option<Instant>, Cause> {
        let Calling { inner, plan, .. } = self.call;
        let now = now();
        if self.deadline.is_some_and(|deadline| deadline <= now) {
            return Err(Cause::TimedOut(plan.timeout.unwrap_or_default()));
        }
        // Another server may become usable at any time. Blocking queries look for it more rarely, because they are many.
        let soon = now + if plan.waits { TRIAL_PAUSE_MIN } else { SILENCE };
        let standing = match stage {
            Stage::Starting => return self.check_listed().map(|()| None),
            Stage::Connecting(since) => {
                self.check_listed()?;
                self.look_at_dial(*since, now)?;
                return Ok(Some(Some(self.dial_overdue_at(*since)).filter(|overdue| now < *overdue).unwrap_or(soon)));
            }
            Stage::Sent(liveness) => liveness.as_ref().map(|liveness| liveness.standing()),
        };
        // A watch leaves a removed server. Consul's callers need another server for that, because an empty list would fail them.
        let can_leave = || !inner.policy.is_consul || self.call.alternative_to(self.pick.id) < Fitness::Down;
        if plan.waits && plan.is_repeatable && !self.is_listed() && can_leave() {
            return Err(Cause::Unlisted);
        }
        let is_suspected = standing.is_some_and(|standing| standing != Standing::Responsive);
        self.set_suspected(is_suspected);
        if let Some(Standing::Silent(silence)) = standing {
            self.report_silence();
            if plan.is_repeatable && self.leaves_silent_server() {
                return Err(Cause::Frozen(silence));
            }
        }
        if is_suspected && plan.is_repeatable && can_hedge() {
            self.call.hedge(&self.pick);
        }
        // A lost machine closes no connection. A write stops waiting for it once the caller can go on with another server.
        let may_be_lost =
            !plan.is_repeatable && self.leaves_silent_server() && matches!(standing, None | Some(Standing::Silent(_)));
        let waited = now - self.pick.began;
        if may_be_lost && waited >= inner.options.hold && inner.directory.lock().is_lost(&self.pick, now) {
            return Err(Cause::Frozen(waited));
        }
        Ok((is_suspected || may_be_lost).then_some(soon))
    }

    fn dial_overdue_at(&self, since: Instant) -> Instant {
        since + self.call.inner.options.pool.dial_patience.min(SILENCE + PING_TIMEOUT)
    }

    /// Leaves an overdue dial for a better server. The dial goes on, and the attempt keeps waiting for it if there is no such server.
    fn look_at_dial(&self, since: Instant, now: Instant) -> Result<(), Cause> {
        if now < self.dial_overdue_at(since) {
            return Ok(());
        }
        self.steer_away()?;
        let frozen_since = self.call.inner.directory.lock().listed(&self.pick).and_then(|it| it.health.frozen_since);
        let is_silent = frozen_since.map_or(since, |frozen| frozen.min(since)) + SILENCE_TIMEOUT <= now;
        if is_silent && self.leaves_silent_server() && self.dial_overdue_at(self.pick.began) <= now {
            self.report_silence();
            return Err(late(&self.pick.server, now - since));
        }
        Ok(())
    }

    fn leaves_silent_server(&self) -> bool {
        self.call.inner.policy.leaves_silent_servers || self.call.plan.is_probe
    }

    /// Suspects the server of an unsent attempt, and cancels the attempt if a server is available that is not left out.
    fn steer_away(&self) -> Result<(), Cause> {
        self.suspect();
        if self.call.alternative_to(self.pick.id) < Fitness::LeftOut { Err(Cause::Avoided) } else { Ok(()) }
    }

    /// Cancels an unsent attempt if the call has a healthy server left to try.
    fn prefer_untried(&self) -> Result<(), Cause> {
        if self.call.alternative_to(self.pick.id) > Fitness::Fresh {
            return Ok(());
        }
        self.call.state().attempts.tried.push(self.pick.id);
        Err(Cause::Avoided)
    }

    fn suspect(&self) {
        self.call.inner.suspect(&self.pick);
    }

    fn set_suspected(&self, is_suspected: bool) {
        if !is_suspected && self.call.state.get().is_none() {
            return;
        }
        let mut state = self.call.state();
        let was_suspected = state.suspected.contains(&self.pick.id);
        if is_suspected && !was_suspected {
            state.suspected.push(self.pick.id);
            self.suspect();
        } else if was_suspected && !is_suspected {
            state.suspected.retain(|server| *server != self.pick.id);
            if let Some(listed) = self.call.inner.directory.lock().listed(&self.pick) {
                listed.health.answers(now());
            }
        }
    }

    /// Marks the server as silent, unless it has responded on another connection since it was suspected.
    fn report_silence(&self) {
        if let Some(listed) = self.call.inner.directory.lock().listed(&self.pick) {
            listed.health.confirm_suspicion();
        }
    }

    fn is_listed(&self) -> bool {
        self.call.inner.directory.lock().listed(&self.pick).is_some()
    }

    /// Cancels an unsent attempt whose server has left its list.
    fn check_listed(&self) -> Result<(), Cause> {
        let is_chosen_by_caller = matches!(self.call.to, Destination::Server { .. });
        if is_chosen_by_caller || self.is_listed() { Ok(()) } else { Err(Cause::Avoided) }
    }

    fn report_retry(&self, has_succeeded: bool) {
        if let Some(budget) = self.call.inner.directory.lock().budget(&self.pick.server.datacenter) {
            budget.retried(has_succeeded, now());
        }
    }

    /// Reports a success that changes nothing but its server's figures. Returns false if it has to be [reported](Self::report) in full.
    fn report_plain_success(&self) -> bool {
        let inner = self.call.inner;
        let now = now();
        let outcome = Outcome::Answered(now.saturating_duration_since(self.pick.began));
        let mut directory = inner.directory.lock();
        let Some(listed) = directory.listed(&self.pick) else { return false };
        let is_plain = !(self.is_retry || self.pick.has_failures || listed.health.is_left_out());
        if is_plain {
            self.pick.end(listed, outcome, now);
            listed.series.get_or_insert_with(|| inner.metrics.series(&self.pick.server)).attempted(outcome);
        }
        is_plain
    }

    fn report(&self, cause: Option<&Cause>) {
        let inner = self.call.inner;
        let now = now();
        let latency = now.saturating_duration_since(self.pick.began);
        let mut outcome = cause.map_or(Outcome::Answered(latency), |cause| inner.policy.outcome_of(cause, latency));
        if cause.is_some_and(|cause| inner.checks_route(self.call.plan.is_repeatable, cause)) {
            outcome = Outcome::Answered(latency);
        }
        let may_have_run = cause.is_none_or(|cause| inner.policy.judge(cause).fact.may_have_run());
        if !may_have_run {
            self.unsent();
        }
        // The caller's deadline is no failure of the server. The liveness of the connection shows whether that server is dead.
        let is_timeout = matches!(cause, Some(Cause::TimedOut(_)));
        if is_timeout && outcome == Outcome::Failed {
            outcome = match &*self.stage.lock() {
                Stage::Sent(None) => Outcome::Failed,
                Stage::Sent(Some(it)) if inner.policy.is_consul && it.standing() == Standing::Responsive => {
                    Outcome::Busy
                }
                _ => Outcome::Abandoned,
            };
        }

        let mut directory = inner.directory.lock();
        let change = directory.ended(&self.pick, outcome, now);
        match cause {
            Some(cause) if cause.is_refused() => directory.refused(&self.pick),
            Some(cause) if inner.policy.is_consul && cause.is_own_lack_of_leader() => {
                directory.reported_no_leader(&self.pick, now);
            }
            Some(cause) => match (cause, directory.listed(&self.pick)) {
                (Cause::Frozen(silence), Some(listed)) => listed.health.frozen_for(*silence, now),
                (Cause::TimedOut(_), Some(listed)) if !self.call.plan.waits => {
                    listed.health.took_at_least(latency, now)
                }
                _ => {}
            },
            None => {}
        }
        drop(directory);
        if self.is_retry && may_have_run {
            self.report_retry(cause.is_none());
        }

        match cause {
            Some(cause @ Cause::Dial(_)) if !inner.policy.is_consul => {
                inner.redials.failed(self.pick.id, cause, now, inner.random());
            }
            None if self.pick.has_failures => inner.redials.forget(self.pick.id),
            _ => {}
        }
        inner.metrics.series(&self.pick.server).attempted(outcome);
        let server = &self.pick.server;
        match change {
            Some(BreakerChange::LeftOut) => {
                tracing::info!(%server, "a server does not answer and gets no calls until it does")
            }
            Some(BreakerChange::Back) => tracing::info!(%server, "a server answers again"),
            None => {}
        }
    }
}

impl Progress for Attempt<'_> {
    fn connecting(&self, since: Instant) -> Result<(), Cause> {
        *self.stage.lock() = Stage::Connecting(since);
        self.look_at_dial(since, now())
    }

    fn sending(&self, liveness: Option<&Arc<Liveness>>) -> Result<(), Cause> {
        let mut stage = self.stage.lock();
        if matches!(*stage, Stage::Connecting(_)) {
            self.check_listed()?;
        }
        if self.deadline.is_some_and(|deadline| deadline <= self.pick.began) {
            return Err(Cause::TimedOut(self.call.plan.timeout.unwrap_or_default()));
        }
        if liveness.is_some_and(|liveness| liveness.standing() != Standing::Responsive) {
            self.steer_away()?;
        }
        *stage = Stage::Sent(liveness.cloned());
        self.call.sent.fetch_add(1, Relaxed);
        Ok(())
    }

    fn unsent(&self) {
        if let Stage::Sent(_) = std::mem::replace(&mut *self.stage.lock(), Stage::Starting) {
            self.call.sent.fetch_sub(1, Relaxed);
        }
    }

    #[cfg(feature = "grpc")]
    fn has_choice(&self) -> bool {
        self.pick.has_peers
    }

    #[cfg(feature = "grpc")]
    fn not_serving(&self) -> Result<(), Cause> {
        self.prefer_untried()
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if !*self.has_ended.get_mut() {
            self.call.inner.directory.lock().ended(&self.pick, Outcome::Abandoned, now());
        }
    }
}
