//! The driver of a call: it starts the attempts, polls them, and does what [`Attempts`] decides.
use std::{
    future::poll_fn,
    pin::pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    },
    task::Poll,
    time::{Duration, Instant},
};

use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::{Mutex, MutexGuard};
use proconsul_trace::Span;
use proconsul_types::Advice;
use tokio::time::timeout;

use super::{
    Inner, SendError,
    attempt::Attempt,
    exchange::{Destination, Exchange, Plan},
    now,
};
use crate::{
    Cause, NoRoute, Peer, Pick, ServerId,
    engine::{Attempts, Fact, Next, Remaining, Rules},
    server_list::{Choice, Fitness},
};

/// One call, as its attempts share it. They all run in the caller's task, so dropping the call cancels them.
pub(super) struct Calling<'c> {
    pub(super) inner: &'c Inner,
    pub(super) to: Destination<'c>,
    pub(super) plan: Plan,
    pub(super) began: Instant,
    /// Attempts that may have run, those in flight included.
    pub(super) sent: AtomicU32,
    /// Another attempt is to start beside the suspected ones. Only attempts that were just polled set this, so it needs no waker.
    wants_hedge: AtomicBool,
    /// A call whose first attempt succeeds promptly never has this.
    pub(super) state: OnceLock<Box<Mutex<State>>>,
}

pub(super) struct State {
    pub(super) attempts: Attempts,
    /// Attempts so far, without those that were steered to another server.
    made: u32,
    in_flight: usize,
    /// Servers of the attempts in flight that are suspected.
    pub(super) suspected: Vec<ServerId>,
    /// Servers that have rejected an attempt beside a suspected one. They get no further such attempt.
    rejecting: Vec<ServerId>,
    /// The latest failure, which explains a call that then times out before it is sent.
    pub(super) last_cause: Option<Cause>,
}

/// A failed attempt, or the failure to find a server for one.
pub(super) struct Failure {
    pub(super) cause: Cause,
    pub(super) server: Option<(ServerId, Arc<Peer>)>,
}

impl From<NoRoute> for Failure {
    fn from(reason: NoRoute) -> Self {
        Self { cause: Cause::NoRoute(reason), server: None }
    }
}

type Running<'a, T> = Vec<BoxFuture<'a, Result<T, Failure>>>;

impl Inner {
    /// Makes a call or a connection, with as many attempts as it may have.
    pub(crate) async fn make<E: Exchange>(&self, to: Destination<'_>, exchange: &E) -> Result<E::Output, SendError> {
        let call = Calling::new(self, to, exchange.plan());
        let attempt = match call.choose(0, Choice { is_new: true, ..Choice::default() }, call.began) {
            Ok(pick) => Attempt::new(&call, pick),
            Err(reason) => {
                call.state.get_or_init(|| call.new_state(0));
                return call.go_on(exchange, Vec::new(), Some(reason.into())).boxed().await;
            }
        };
        // Nearly every call ends with its first attempt. Everything else is boxed, which keeps this future small.
        let mut first = pin!(attempt.run(exchange));
        let ended = poll_fn(|cx| match first.as_mut().poll(cx) {
            Poll::Pending if call.wants_hedge.load(Relaxed) => Poll::Ready(None),
            polled => polled.map(Some),
        });
        let rest = match ended.await {
            Some(Ok(output)) => return Ok(output),
            Some(Err(failure)) => call.go_on(exchange, Vec::new(), Some(failure)).boxed(),
            None => call.go_on(exchange, vec![first.boxed()], None).boxed(),
        };
        rest.await
    }

    /// Makes one attempt at a server that the directory wants checked.
    pub(super) async fn probe<E: Exchange>(&self, pick: &Pick, exchange: &E) -> Result<E::Output, Cause> {
        let to = Destination::Server { datacenter: &pick.server.datacenter, address: pick.server.address };
        let call = Calling::new(self, to, Plan { is_probe: true, ..exchange.plan() });
        Attempt::new(&call, pick.copy()).run(exchange).await.map_err(|failure| failure.cause)
    }
}

impl<'c> Calling<'c> {
    fn new(inner: &'c Inner, to: Destination<'c>, plan: Plan) -> Self {
        Self { inner, to, plan, began: now(), sent: 0.into(), wants_hedge: false.into(), state: OnceLock::new() }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.get_or_init(|| self.new_state(1)).lock()
    }

    fn new_state(&self, in_flight: u8) -> Box<Mutex<State>> {
        Box::new(Mutex::new(State {
            attempts: Attempts::new(self.rules(), self.began),
            made: in_flight.into(),
            in_flight: in_flight.into(),
            suspected: Vec::new(),
            rejecting: Vec::new(),
            last_cause: None,
        }))
    }

    /// Continues a call whose first attempt has failed or, without a `failure`, is suspected.
    async fn go_on<'a, E: Exchange>(
        &'a self,
        exchange: &'a E,
        mut running: Running<'a, E::Output>,
        mut failure: Option<Failure>,
    ) -> Result<E::Output, SendError> {
        loop {
            if failure.as_ref().is_none_or(|failure| !self.goes_on_despite(failure)) {
                if let Some(failure) = failure {
                    self.prepare_retry(failure, exchange.can_send_again()).await?;
                }
                let attempt = self.begin_another();
                running.push(Box::pin(async move { attempt?.run(exchange).await }));
            }
            failure = match self.next_result(&mut running).await {
                Some(Ok(output)) => return Ok(output),
                ended => ended.and_then(Result::err),
            };
        }
    }

    fn begin_another(&self) -> Result<Attempt<'_>, NoRoute> {
        self.wants_hedge.store(false, Relaxed);
        let mut state = self.state();
        let pick = self.choose(
            state.made,
            Choice { exclude: &state.excluded(), ..Choice::avoiding(&state.attempts.tried) },
            now(),
        )?;
        state.made += 1;
        state.in_flight += 1;
        Ok(Attempt::new(self, pick))
    }

    /// Chooses a server for the attempt that follows `made` others.
    fn choose(&self, made: u32, choice: Choice<'_>, now: Instant) -> Result<Pick, NoRoute> {
        let mut span = Span::child("choose server");
        span.set("consul.attempt", i64::from(made) + 1);
        let mut directory = self.inner.directory.lock();
        let picked = match self.to {
            Destination::Datacenter(name) => {
                let Plan { any_server, is_sticky, key, method, .. } = self.plan;
                directory.choose(name, Choice { any_server, is_sticky, key, method, ..choice }, now)
            }
            Destination::Server { datacenter, address } => directory.pick_at(datacenter, address, now),
        };
        let mut pick = picked.inspect_err(|_| span.set_error(Some("no_server")))?;
        if self.plan.waits {
            directory.waits(&mut pick);
        }
        drop(directory);
        if span.is_recording() {
            span.set("consul.server.name", pick.server.name.to_string());
        }
        Ok(pick)
    }

    /// Waits for the end of an attempt. `None`: another attempt is to start beside them.
    fn next_result<T>(&self, running: &mut Running<'_, T>) -> impl Future<Output = Option<Result<T, Failure>>> {
        poll_fn(move |cx| {
            for at in 0..running.len() {
                if let Poll::Ready(result) = running[at].poll_unpin(cx) {
                    drop(running.remove(at));
                    return Poll::Ready(Some(result));
                }
            }
            if self.wants_hedge.load(Relaxed) { Poll::Ready(None) } else { Poll::Pending }
        })
    }

    /// Records a failure, and returns true if other attempts are in flight that may still succeed.
    fn goes_on_despite(&self, Failure { cause, server }: &Failure) -> bool {
        let mut state = self.state();
        let is_final = self.inner.policy.judge(cause).advice == Advice::Report;
        if let Some((id, _)) = server {
            state.in_flight -= 1;
            state.suspected.retain(|suspected| suspected != id);
            match cause {
                Cause::Avoided => state.made -= 1,
                _ if is_final => state.rejecting.push(*id),
                _ => state.attempts.tried.push(*id),
            }
        }
        if state.in_flight == 0 {
            state.rejecting.clear();
        }
        // A handler's error is a result like its reply. Errors of the RPC system itself begin with `rpc: `, in Go too.
        let is_of_dispatch = matches!(cause, Cause::Answered(text) if text.as_str().starts_with("rpc: "));
        let is_result = is_final && cause.fact() == Fact::Answered && !is_of_dispatch;
        state.in_flight > 0 && !is_result
    }

    /// Waits until the next attempt may start.
    ///
    /// # Errors
    /// There is no next attempt.
    async fn prepare_retry(&self, mut failure: Failure, can_send_again: bool) -> Result<(), SendError> {
        // A caller that has chosen the server also chooses the next one.
        let (Destination::Datacenter(datacenter), true) = (self.to, can_send_again) else {
            return Err(self.error(failure, false));
        };
        if matches!(failure.cause, Cause::Avoided) {
            return Ok(());
        }
        let mut next = self.decide(datacenter, &mut failure);
        loop {
            match next {
                Next::GiveUp => return Err(self.error(failure, false)),
                Next::AskAnother => {}
                // Consul's callers get the server's last error while they still wait for it.
                Next::TryLater(pause) if self.inner.policy.is_consul && self.time_left() <= pause => {
                    return Err(self.error(failure, false));
                }
                Next::TryLater(pause) => self.pause(datacenter, &failure, pause).await,
            }
            if self.time_left().is_zero() {
                return Err(self.error(failure, true));
            }
            let mut state = self.state();
            if state.attempts.is_within_budget(|| self.inner.withdraw(datacenter, self.began)) {
                tracing::debug!(cause = %failure.cause, attempts = state.made, "retrying a call");
                state.last_cause = Some(failure.cause);
                return Ok(());
            }
            next = state.attempts.pause(now(), self.inner.random());
        }
    }

    fn decide(&self, datacenter: &str, failure: &mut Failure) -> Next {
        let verdict = self.inner.policy.judge(&failure.cause);
        let attempts = &mut self.state().attempts;
        let mut directory = self.inner.directory.lock();
        let remaining = match (&failure.server, directory.has_other(datacenter, &attempts.tried, now())) {
            (Some((id, _)), true) if directory.is_behind(datacenter, *id) => Remaining::ServerWithLeader,
            (_, true) => Remaining::Untried,
            _ if directory.is_down(datacenter, &attempts.tried, now()) => Remaining::Nothing,
            _ => Remaining::Tried,
        };
        drop(directory);
        // Peers repeat a read after the text of a lost connection, so they are told that the whole datacenter is down.
        let is_harmless = self.plan.is_repeatable || verdict.fact == Fact::Unsent;
        if remaining == Remaining::Nothing && !failure.cause.is_refused() && is_harmless {
            *failure = Failure { cause: Cause::NoRoute(NoRoute::NoServer), server: None };
        }
        if self.inner.policy.is_consul && matches!(failure.cause, Cause::NoRoute(NoRoute::NoServer)) {
            self.inner.metrics.unavailable();
            tracing::debug!(datacenter, "a call fails at once, because no server of its datacenter is reachable");
        }
        attempts.failed(verdict, remaining, now(), self.inner.random())
    }

    /// Pauses, but not beyond the deadline or the arrival of a new server.
    async fn pause(&self, datacenter: &str, failure: &Failure, pause: Duration) {
        let listed = self.inner.listed.notified();
        if failure.server.is_some() || !self.inner.directory.lock().has_other(datacenter, &[], now()) {
            let _either =
                Span::child("pause before retry").instrument(timeout(pause.min(self.time_left()), listed)).await;
        }
    }

    fn time_left(&self) -> Duration {
        let now = now();
        self.plan.deadline(self.began, now).map_or(Duration::MAX, |deadline| deadline.saturating_duration_since(now))
    }

    fn error(&self, Failure { cause, server }: Failure, has_expired: bool) -> SendError {
        let mut state = self.state();
        let is_timeout = matches!(cause, Cause::TimedOut(_));
        let explains = is_timeout && self.sent.load(Relaxed) == 0 && !self.inner.policy.is_consul;
        let mut cause = state.last_cause.take().filter(|_| explains).unwrap_or(cause);
        if let (Cause::NoRoute(_), Some(name)) = (&cause, &self.inner.directory.lock().service_name) {
            cause = Cause::NoInstance(Arc::clone(name));
        }
        SendError {
            cause,
            server: server.map(|(_, server)| server),
            attempts: state.made,
            attempts_sent: self.sent.load(Relaxed),
            is_timeout: is_timeout || has_expired,
        }
    }

    fn rules(&self) -> Rules {
        self.plan.rules(self.inner)
    }

    /// Returns the fitness of the best server that the call could move to from this one.
    pub(super) fn alternative_to(&self, server: ServerId) -> Fitness {
        let (Destination::Datacenter(name), true) = (self.to, self.rules().may_move()) else { return Fitness::Down };
        let state = self.state();
        let mut exclude = state.excluded();
        exclude.push(server);
        let choice = Choice { method: self.plan.method, exclude: &exclude, ..Choice::avoiding(&state.attempts.tried) };
        self.inner.directory.lock().alternative(name, choice, now())
    }

    /// Asks for another attempt, if all attempts in flight are suspected, another server may work, and the budget allows it.
    pub(super) fn hedge(&self, suspected: &Pick) {
        if self.alternative_to(suspected.id) > Fitness::LeftOut {
            return;
        }
        let state = self.state();
        let is_due = state.suspected.len() == state.in_flight && !self.wants_hedge.load(Relaxed);
        if is_due && self.inner.withdraw(&suspected.server.datacenter, self.began) {
            self.wants_hedge.store(true, Relaxed);
            self.inner.metrics.hedged();
        }
    }
}

impl State {
    fn excluded(&self) -> Vec<ServerId> {
        self.suspected.iter().chain(&self.rejecting).copied().collect()
    }
}
