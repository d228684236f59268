//! Attempts of a call, one after the other.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use proconsul_trace::Span;
use tokio::time::sleep;

use super::{
    Inner, Persistence, RouteError,
    attempts::{Attempts, Next, Remaining, outcome_of},
    exchange::{Destination, Exchange, Limits, Plan},
    now,
};
use crate::{BreakerChange, Cause, NoRoute, Outcome, Pick, ServerId, TRIAL_PAUSE_MIN};

impl Inner {
    /// Makes a call or a connection, with as many attempts as it may have. Adds to `sent` each failed attempt that a server may have
    /// received.
    pub(super) async fn make<E: Exchange>(
        &self,
        to: Destination<'_>,
        exchange: &E,
        persistence: Persistence,
        sent: &mut u32,
    ) -> Result<E::Output, RouteError> {
        let plan = exchange.plan();
        let began = now();
        let mut attempts = Attempts::new(began);
        let mut made = 0;
        let holds = persistence == Persistence::Hold && !self.options.hold.is_zero();
        loop {
            made += 1;
            let choice = Span::child("choose server");
            let chosen = self.begin(to, &attempts, plan);
            describe_choice(choice, made, chosen.as_ref().ok().map(|attempt| &attempt.pick));
            let mut attempt = chosen?;
            let server = Arc::clone(&attempt.pick.server);
            let is_impatient = match to {
                _ if plan.is_repeatable => true,
                Destination::Datacenter(name) if persistence == Persistence::EachServerOnce => {
                    self.directory.lock().has_other(name, &[&attempts.tried[..], &[attempt.pick.id]].concat(), now())
                }
                Destination::Datacenter(_) => holds,
                Destination::Server { .. } => false,
            };
            let limits = Limits { timeout: plan.time_left(began, now()), is_impatient, is_movable: plan.is_repeatable };
            let cause = match attempt.run(exchange, limits).await {
                Ok(output) => return Ok(output),
                Err(cause) => cause,
            };
            *sent += u32::from(!cause.is_unsent());
            let Destination::Datacenter(datacenter) = to else {
                // The caller has chosen this server, and chooses the next one.
                return Err(RouteError::Call { server, attempts: made, cause });
            };
            attempts.tried.push(attempt.pick.id);
            let remaining = self.remaining(datacenter, attempt.pick.id, &attempts.tried);
            // Peers repeat a read after the text of a lost connection, so they are told that the whole datacenter is down.
            if remaining == Remaining::Nothing && !cause.is_refused() && (plan.is_repeatable || cause.is_unsent()) {
                return Err(self.no_route(datacenter, NoRoute::NoServer).into());
            }
            let random = self.random.lock().u64(..);
            let pause = match attempts.failed(&cause, plan.rules(&self.options), remaining, now(), random) {
                Next::AskAnother if persistence != Persistence::Once => Duration::ZERO,
                Next::TryLater(pause) if persistence == Persistence::Hold => pause,
                _ => return Err(RouteError::Call { server, attempts: made, cause }),
            };
            if plan.time_left(began, now()).is_some_and(|left| left <= pause) {
                return Err(RouteError::Call { server, attempts: made, cause });
            }
            tracing::debug!(%server, %cause, ?pause, "retrying a call");
            if !pause.is_zero() {
                Span::child("pause before retry").instrument(sleep(pause)).await;
            }
        }
    }

    /// Chooses a server for the next attempt.
    fn begin(&self, to: Destination<'_>, attempts: &Attempts, plan: Plan) -> Result<Attempt<'_>, NoRoute> {
        let mut directory = self.directory.lock();
        let mut pick = match to {
            Destination::Datacenter(name) => directory
                .pick(name, plan.any_server, &attempts.tried, now())
                .map_err(|reason| self.no_route(name, reason))?,
            Destination::Server { datacenter, address } => directory.pick_at(datacenter, address, now())?,
        };
        if plan.waits {
            directory.waits(&mut pick);
        }
        Ok(Attempt::new(self, pick))
    }

    fn no_route(&self, datacenter: &str, reason: NoRoute) -> NoRoute {
        if reason == NoRoute::NoServer {
            self.metrics.unavailable();
            tracing::debug!(datacenter, "a call fails at once, because no server of its datacenter is reachable");
        }
        reason
    }

    fn remaining(&self, datacenter: &str, failed: ServerId, tried: &[ServerId]) -> Remaining {
        let mut directory = self.directory.lock();
        match directory.has_other(datacenter, tried, now()) {
            true if directory.is_behind(datacenter, failed) => Remaining::ServerWithLeader,
            true => Remaining::Untried,
            false if directory.is_down(datacenter, tried, now()) => Remaining::Nothing,
            false => Remaining::Tried,
        }
    }

    /// Tells the directory how a call ended.
    fn ended(&self, pick: &Pick, outcome: Outcome, cause: Option<&Cause>) {
        let mut directory = self.directory.lock();
        let change = directory.ended(pick, outcome, now());
        match cause {
            Some(cause) if cause.is_refused() => directory.refused(pick),
            Some(cause) if cause.is_own_lack_of_leader() => directory.reported_no_leader(pick, now()),
            _ => {}
        }
        drop(directory);
        match change {
            Some(BreakerChange::LeftOut) => {
                tracing::info!(server = %pick.server, "a server does not answer and gets no calls until it does");
            }
            Some(BreakerChange::Back) => tracing::info!(server = %pick.server, "a server answers again"),
            None => {}
        }
    }
}

/// Ends the span of the choice of a server for the attempt with this number.
fn describe_choice(mut span: Span, attempt: u32, pick: Option<&Pick>) {
    span.set("consul.attempt", i64::from(attempt));
    match pick {
        Some(pick) if span.is_recording() => span.set("consul.server.name", pick.server.name.to_string()),
        Some(_) => {}
        None => span.set_error(Some("no_server")),
    }
}

/// Attempt in progress. Dropping it tells the directory that the caller gave up.
pub(super) struct Attempt<'r> {
    inner: &'r Inner,
    pub(super) pick: Pick,
    began: Instant,
    has_ended: bool,
}

impl<'r> Attempt<'r> {
    pub(super) fn new(inner: &'r Inner, pick: Pick) -> Self {
        Self { inner, pick, began: now(), has_ended: false }
    }

    /// Resolves when a write should stop waiting, although it may have been applied. A lost machine closes no connection, so its caller
    /// would otherwise wait for yamux's keepalive before it could go on with another server.
    async fn server_lost(&self) {
        sleep(self.inner.options.hold).await;
        while !self.inner.directory.lock().is_lost(&self.pick, now()) {
            sleep(TRIAL_PAUSE_MIN).await;
        }
    }

    /// Makes the attempt, and reports its outcome to the directory. It must be called once only.
    pub(super) async fn run<E: Exchange>(&mut self, exchange: &E, limits: Limits) -> Result<E::Output, Cause> {
        let result = tokio::select! {
            biased;
            result = exchange.run(&self.inner.pool, &self.pick.server, limits) => result,
            () = self.inner.cut_offs.wait(self.pick.id), if limits.is_movable => Err(Cause::CutOff),
            () = self.server_lost(), if !exchange.plan().is_repeatable => Err(Cause::Frozen(now() - self.began)),
        };
        let latency = now().saturating_duration_since(self.began);
        let outcome = match &result {
            Ok(_) => Outcome::Answered(latency),
            Err(cause) => outcome_of(cause, latency),
        };
        self.has_ended = true;
        self.inner.ended(&self.pick, outcome, result.as_ref().err());
        self.inner.metrics.attempted(&self.pick.server, outcome);
        result
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if !self.has_ended {
            self.inner.ended(&self.pick, Outcome::Abandoned, None);
        }
    }
}
