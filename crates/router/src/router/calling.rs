//! Attempts of a call, one after the other.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::time::sleep;

use super::{
    Inner, Persistence, RouteError,
    attempts::{Attempts, Next, Rules, outcome_of},
    exchange::{Destination, Exchange, Plan},
    now,
};
use crate::{BreakerChange, Cause, NoRoute, Outcome, Pick};

impl Inner {
    /// Makes a call or a connection, with as many attempts as it may have.
    pub(super) async fn make<E: Exchange>(
        &self,
        to: Destination<'_>,
        exchange: &E,
        persistence: Persistence,
    ) -> Result<E::Output, RouteError> {
        let (plan, began) = (exchange.plan(), now());
        let (mut attempts, mut made) = (Attempts::new(began), 0);
        loop {
            made += 1;
            let attempt = self.begin(to, &attempts, plan)?;
            let (id, server) = (attempt.pick.id, Arc::clone(&attempt.pick.server));
            let cause = match attempt.run(exchange, plan.time_left(began, now())).await {
                Ok(output) => return Ok(output),
                Err(cause) => cause,
            };
            attempts.tried.push(id);
            let pause = match self.next(to, &mut attempts, &cause, plan.rules(&self.options)) {
                Next::AskAnother if persistence != Persistence::Once => Duration::ZERO,
                Next::TryLater(pause) if persistence == Persistence::Hold => pause,
                _ => return Err(RouteError::Call { server, attempts: made, cause }),
            };
            if plan.time_left(began, now()).is_some_and(|left| left <= pause) {
                return Err(RouteError::Call { server, attempts: made, cause });
            }
            tracing::debug!(%server, %cause, ?pause, "retrying a call");
            if !pause.is_zero() {
                sleep(pause).await;
            }
        }
    }

    /// Chooses a server for the next attempt.
    fn begin(&self, to: Destination<'_>, attempts: &Attempts, plan: Plan) -> Result<Attempt<'_>, NoRoute> {
        let mut directory = self.directory.lock();
        let mut pick = match to {
            Destination::Datacenter(name) => directory.pick(name, plan.any_server, &attempts.tried, now())?,
            Destination::Server { datacenter, address } => directory.pick_at(datacenter, address, now())?,
        };
        if plan.waits {
            directory.waits(&mut pick);
        }
        Ok(Attempt::new(self, pick))
    }

    fn next(&self, to: Destination<'_>, attempts: &mut Attempts, cause: &Cause, rules: Rules) -> Next {
        let Destination::Datacenter(datacenter) = to else {
            // Whoever knows this server knows when it is another one.
            return Next::GiveUp;
        };
        let random = self.random.lock().u64(..);
        let has_other = |tried: &[_]| self.directory.lock().has_other(datacenter, tried, now());
        attempts.failed(cause, rules, has_other, now(), random)
    }

    /// Tells the directory how a call ended.
    fn ended(&self, pick: &Pick, outcome: Outcome) {
        let change = self.directory.lock().ended(pick, outcome, now());
        match change {
            Some(BreakerChange::LeftOut) => {
                tracing::info!(server = %pick.server, "a server does not answer and gets no calls until it does");
            }
            Some(BreakerChange::Back) => tracing::info!(server = %pick.server, "a server answers again"),
            None => {}
        }
    }
}

/// Attempt in progress. Dropping it tells the directory that the caller gave up.
pub(super) struct Attempt<'r> {
    inner: &'r Inner,
    pick: Pick,
    began: Instant,
    has_ended: bool,
}

impl<'r> Attempt<'r> {
    pub(super) fn new(inner: &'r Inner, pick: Pick) -> Self {
        Self { inner, pick, began: now(), has_ended: false }
    }

    pub(super) async fn run<E: Exchange>(
        mut self,
        exchange: &E,
        timeout: Option<Duration>,
    ) -> Result<E::Output, Cause> {
        let result = exchange.run(&self.inner.pool, &self.pick.server, timeout).await;
        let latency = now().saturating_duration_since(self.began);
        let outcome = match &result {
            Ok(_) => Outcome::Answered(latency),
            Err(cause) => outcome_of(cause, latency),
        };
        self.has_ended = true;
        self.inner.ended(&self.pick, outcome);
        self.inner.metrics.attempted(&self.pick.server, outcome);
        result
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if !self.has_ended {
            self.inner.ended(&self.pick, Outcome::Abandoned);
        }
    }
}
