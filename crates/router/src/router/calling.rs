//! The driver of a call: it starts the attempts, polls them, and does what [`Attempts`] decides.
use std::{
    future::poll_fn,
    pin::{Pin, pin},
    sync::Arc,
    task::Poll,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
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
    pub(super) state: Mutex<State>,
}

pub(super) struct State {
    pub(super) attempts: Attempts,
    /// Attempts so far, without those that were steered to another server.
    made: u32,
    /// Attempts that may have run, those in flight included.
    pub(super) sent: u32,
    in_flight: usize,
    /// Servers of the attempts in flight that are suspected.
    pub(super) suspected: Vec<ServerId>,
    /// Servers that have rejected an attempt beside a suspected one. They get no further such attempt.
    rejecting: Vec<ServerId>,
    /// Another attempt is to start beside the suspected ones.
    wants_hedge: bool,
    is_new: bool,
    /// The latest failure, which explains a call that then times out before it is sent.
    pub(super) last_cause: Option<Cause>,
}

/// A failed attempt, or the failure to find a server for one.
pub(super) struct Failure {
    pub(super) cause: Cause,
    pub(super) server: Option<(ServerId, Arc<Peer>)>,
}

impl Inner {
    /// Makes a call or a connection, with as many attempts as it may have.
    pub(crate) async fn make<E: Exchange>(&self, to: Destination<'_>, exchange: &E) -> Result<E::Output, SendError> {
        let call = Calling::new(self, to, exchange.plan());
        // Nearly every call has one attempt at a time, which needs no allocation.
        let mut first = pin!(None);
        let mut hedges: Vec<Pin<Box<_>>> = Vec::new();
        loop {
            let mut failure = match call.begin().map(|attempt| attempt.run(exchange)) {
                Ok(attempt) if first.is_none() => {
                    first.set(Some(attempt));
                    None
                }
                Ok(attempt) => {
                    hedges.push(Box::pin(attempt));
                    None
                }
                Err(reason) => Some(Failure { cause: Cause::NoRoute(reason), server: None }),
            };
            while failure.as_ref().is_none_or(|failure| call.goes_on_despite(failure)) {
                match call.next_result(first.as_mut(), &mut hedges).await {
                    Some(Ok(output)) => return Ok(output),
                    Some(Err(failed)) => failure = Some(failed),
                    None => {
                        failure = None;
                        break;
                    }
                }
            }
            if let Some(failure) = failure {
                Box::pin(call.prepare_retry(failure, exchange.can_send_again())).await?;
            }
        }
    }

    /// Makes one attempt at a server that the directory wants checked.
    pub(super) async fn probe<E: Exchange>(&self, pick: &Pick, exchange: &E) -> Result<E::Output, Cause> {
        let to = Destination::Server { datacenter: &pick.server.datacenter, address: pick.server.address };
        let call = Calling::new(self, to, Plan { is_probe: true, ..exchange.plan() });
        Attempt::new(&call, pick.copy(), false).run(exchange).await.map_err(|failure| failure.cause)
    }
}

impl<'c> Calling<'c> {
    fn new(inner: &'c Inner, to: Destination<'c>, plan: Plan) -> Self {
        let began = now();
        let state = State {
            attempts: Attempts::new(plan.rules(inner), began),
            made: 0,
            sent: 0,
            in_flight: 0,
            suspected: Vec::new(),
            rejecting: Vec::new(),
            wants_hedge: false,
            is_new: true,
            last_cause: None,
        };
        Self { inner, to, plan, began, state: Mutex::new(state) }
    }

    /// Chooses a server for the next attempt.
    fn begin(&self) -> Result<Attempt<'_>, NoRoute> {
        let mut span = Span::child("choose server");
        let mut state = self.state.lock();
        span.set("consul.attempt", i64::from(state.made) + 1);
        let is_new = std::mem::take(&mut state.is_new);
        let now = if is_new { self.began } else { now() };
        let mut directory = self.inner.directory.lock();
        let picked = match self.to {
            Destination::Datacenter(name) => {
                let Plan { any_server, is_sticky, key, method, .. } = self.plan;
                let exclude = &state.excluded();
                let choice =
                    Choice { any_server, is_sticky, key, method, is_new, avoid: &state.attempts.tried, exclude };
                directory.choose(name, choice, now)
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
        state.made += 1;
        state.in_flight += 1;
        Ok(Attempt::new(self, pick, state.sent > 0))
    }

    /// Waits for the end of an attempt. `None`: another attempt is to start beside them.
    fn next_result<F: Future>(
        &self,
        mut first: Pin<&mut Option<F>>,
        hedges: &mut Vec<Pin<Box<F>>>,
    ) -> impl Future<Output = Option<F::Output>> {
        poll_fn(move |cx| {
            if let Some(Poll::Ready(result)) = first.as_mut().as_pin_mut().map(|attempt| attempt.poll(cx)) {
                first.set(None);
                return Poll::Ready(Some(result));
            }
            for at in 0..hedges.len() {
                if let Poll::Ready(result) = hedges[at].as_mut().poll(cx) {
                    drop(hedges.swap_remove(at));
                    return Poll::Ready(Some(result));
                }
            }
            // Only the attempts that were just polled set this, so it needs no waker.
            if std::mem::take(&mut self.state.lock().wants_hedge) { Poll::Ready(None) } else { Poll::Pending }
        })
    }

    /// Records a failure, and returns true if other attempts are in flight that may still succeed.
    fn goes_on_despite(&self, Failure { cause, server }: &Failure) -> bool {
        let mut state = self.state.lock();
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
            state.wants_hedge = false;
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
            let mut state = self.state.lock();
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
        let attempts = &mut self.state.lock().attempts;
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
        let mut state = self.state.lock();
        let is_timeout = matches!(cause, Cause::TimedOut(_));
        let explains = is_timeout && state.sent == 0 && !self.inner.policy.is_consul;
        let mut cause = state.last_cause.take().filter(|_| explains).unwrap_or(cause);
        if let (Cause::NoRoute(_), Some(name)) = (&cause, &self.inner.directory.lock().service_name) {
            cause = Cause::NoInstance(Arc::clone(name));
        }
        SendError {
            cause,
            server: server.map(|(_, server)| server),
            attempts: state.made,
            attempts_sent: state.sent,
            is_timeout: is_timeout || has_expired,
        }
    }

    pub(super) fn rules(&self) -> Rules {
        self.plan.rules(self.inner)
    }

    /// Returns the fitness of the best server that the call could move to from this one.
    pub(super) fn alternative_to(&self, server: ServerId) -> Fitness {
        let (Destination::Datacenter(name), true) = (self.to, self.rules().may_move()) else { return Fitness::Down };
        let state = self.state.lock();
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
        let mut state = self.state.lock();
        if state.suspected.len() == state.in_flight && !state.wants_hedge {
            let is_free = state.sent == 0 || self.plan.waits && state.sent == 1;
            state.wants_hedge = is_free || self.inner.withdraw(&suspected.server.datacenter, self.began);
            if state.wants_hedge {
                self.inner.metrics.hedged();
            }
        }
    }
}

impl State {
    fn excluded(&self) -> Vec<ServerId> {
        if self.in_flight == 0 {
            return Vec::new();
        }
        self.suspected.iter().chain(&self.rejecting).copied().collect()
    }
}
