//! One attempt of a call at one server. It tracks the transport's progress, and reacts when the server seems unresponsive.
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

use futures_util::FutureExt;
use parking_lot::Mutex;
use proconsul_budget::SharedAlarm;

use super::{OpenSpan, RoutedCall, exchange::Exchange, finished::code_of_drop, write_order::WriteOrder};
use crate::{
    AttemptOutcome, Cause, FinalStatus, Peer, Pick, Pool,
    attempts::{FailedAttempt, is_final_response},
    directory::Protocol,
    liveness::{Liveness, SILENCE, Standing, now},
    policy::{CallKind, CallPlan, Classification, Dialling, Evidence},
    pool::{AttemptCallbacks, QueuedRequest},
};

/// An attempt in flight. If it is dropped before it ends, the directory is told that the caller has cancelled it.
///
/// An attempt at a user's service starts at a server that is already connected. It dials only if it needs a dedicated connection, as an
/// HTTP/1 request may.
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
pub(crate) struct Attempt<'c> {
    pub(crate) call: &'c RoutedCall<'c>,
    pub(crate) pick: Pick,
    pub(super) deadline: Option<Instant>,
    pub(super) stage: Mutex<Stage>,
    pub(super) queued: QueuedRequest,
    /// The attempt is a hedged request: it began while another attempt of its call was in flight.
    pub(super) is_hedge: bool,
    /// The attempt has waited for a dial.
    pub(super) has_dialled: AtomicBool,
    /// The transport has returned `Pending` at least once. Until then, the time at which the server was picked is used as the current time,
    /// which saves reading the clock.
    has_waited: AtomicBool,
    has_ended: AtomicBool,
    /// The attempt's tracing span, if this is a net/rpc call to a user's service.
    pub(super) span: OnceLock<OpenSpan>,
}

#[derive(Clone)]
pub(super) enum Stage {
    Starting,
    /// The attempt needs a connection but may not dial, either because it may only use connections from background dials, or because its
    /// server is in reconnect backoff.
    Paused,
    /// The attempt waits for a dial that began at this time.
    Connecting(Instant),
    /// The request may have been sent. The value tracks whether the connection is responsive, and is `None` for a user's own session type.
    Sent(Option<Arc<Liveness>>),
}

impl Stage {
    pub(super) fn liveness(&self) -> Option<&Arc<Liveness>> {
        if let Self::Sent(liveness) = self { liveness.as_ref() } else { None }
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
            && self.liveness().map(Arc::as_ptr) == other.liveness().map(Arc::as_ptr)
    }
}

impl<'c> Attempt<'c> {
    pub(crate) fn new(call: &'c RoutedCall<'c>, pick: Pick) -> Self {
        let deadline = call.driver.deadline(pick.began);
        if let Some(reporter) = &call.reporter {
            reporter.attempt_started(call.method());
        }
        call.span.set_server(&pick.server);
        let [has_dialled, has_waited, has_ended] =
            [AtomicBool::new(pick.has_waited), AtomicBool::new(false), AtomicBool::new(false)];
        let is_hedge = call.driver.is_hedging();
        Self {
            call,
            pick,
            deadline,
            is_hedge,
            stage: Mutex::new(Stage::Starting),
            queued: QueuedRequest::default(),
            has_dialled,
            has_waited,
            has_ended,
            span: OnceLock::new(),
        }
    }

    pub(crate) fn plan(&self) -> &'c CallPlan<'c> {
        self.call.plan()
    }

    pub(crate) fn pool(&self) -> &Pool {
        &self.call.router.pool
    }

    pub(crate) fn server(&self) -> &Arc<Peer> {
        &self.pick.server
    }

    /// Returns the tracker of whether the request's connection is responsive, or `None` if the request is unsent or its session has no
    /// tracker.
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
            // Box the rare steps to keep this future small. A forwarded blocking query holds this future in memory for as long as it waits.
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
                    // Nearly every attempt ends quickly. So wait on a cheap shared timer first. Only if that timer fires, allocate the
                    // future that watches the attempt's deadline and its server's responsiveness.
                    let first_check = first_check.get_or_insert_with(|| {
                        let due = self.deadline.into_iter().chain(self.failover_due(self.pick.began)).min();
                        SharedAlarm::new(self.pick.began, SILENCE, due)
                    });
                    ready!(first_check.poll_unpin(cx));
                }
                supervisor.get_or_insert_with(|| self.supervise_request(exchange)).poll_unpin(cx).map(Err)
            });
            let mut span = exchange.span(self);
            // Calls to a user's service put their status code into the span. Calls to Consul keep the span's own error classes, such as
            // `no_leader`, which say more than a status code.
            if span.is_recording() && self.plan().evidence != Evidence::ResponseHead {
                self.span.get_or_init(|| OpenSpan::take_over(&mut span));
            }
            span.instrument_fallible(supervised).await
        };
        self.call.span.set_server(&self.pick.server);
        self.has_ended.store(true, Relaxed);
        let mut output = match result {
            Ok(output) => output,
            Err(cause) => return self.fail(cause, None),
        };
        if let Some(cause) = E::error_in(&output) {
            return self.fail(cause, Some(output));
        }
        let is_open = exchange.follow(&mut output, self);
        self.record_success(is_open);
        Ok(output)
    }

    /// Classifies and records the attempt's failure. If the error arrived inside a `response` and will not be retried, that response is
    /// returned unchanged as `Ok`.
    fn fail<T>(&self, cause: Cause, response: Option<T>) -> Result<T, FailedAttempt> {
        let plan = self.plan();
        let class = plan.classify(&cause);
        let Classification { code, is_refusal, .. } = class;
        let status = FinalStatus { method: self.call.method(), code, message: cause.message(), is_refusal };
        let is_answer = self.record_failure(&cause, &class, status);
        if let Some(response) = response.filter(|_| is_final_response(plan, &cause, &class, self.has_rival())) {
            self.call.finish(Some(status), now());
            return Ok(response);
        }
        let server = Some((self.pick.id, Arc::clone(&self.pick.server)));
        Err(FailedAttempt {
            cause,
            server,
            was_sent: self.is_sent(),
            is_answer,
            class: Box::new(class).into(),
            end: None,
        })
    }

    /// Returns true if the attempt uses a multiplexed connection that was dialled in the background, and so never dials by itself.
    pub(super) fn shares_connection(&self) -> bool {
        matches!(self.call.connection_kind(), Some(Protocol::NetRpc | Protocol::Http2))
    }

    pub(super) fn is_sent(&self) -> bool {
        matches!(*self.stage.lock(), Stage::Sent(_))
    }
}

impl AttemptCallbacks for Attempt<'_> {
    fn may_dial(&self) -> Result<(), Cause> {
        if !self.shares_connection() && self.dial_pause().is_none_or(|pause| pause.until <= now()) {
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

    fn follows_writes(&self) -> bool {
        self.plan().kind == CallKind::OrderedWrite
    }

    fn connecting(&self, since: Instant) -> Result<(), Cause> {
        if self.shares_connection() {
            return self.may_dial();
        }
        *self.stage.lock() = Stage::Connecting(since);
        self.has_dialled.store(true, Relaxed);
        if now() < self.dial_overdue_at(since) { Ok(()) } else { self.steer_away() }
    }

    fn patience(&self) -> Option<Duration> {
        (self.plan().dialling == Dialling::GivenPeer).then_some(self.call.router.options.pool.dial_patience)
    }

    fn sending(&self, liveness: Option<&Arc<Liveness>>) -> Result<(), Cause> {
        if self.has_dialled.load(Relaxed) {
            self.check_listed()?;
        }
        if self.deadline.is_some_and(|deadline| deadline <= self.pick.began) {
            return Err(Cause::TimedOut(self.plan().timeout.unwrap_or_default()));
        }
        self.check_send_deadline(&Stage::Starting, self.pick.began)?;
        if liveness.is_some_and(|liveness| liveness.standing() != Standing::Responsive) {
            self.leave_silent_connection()?;
        }
        WriteOrder::of(self).inspect(|order| order.sent());
        *self.stage.lock() = Stage::Sent(liveness.cloned());
        Ok(())
    }

    #[cfg(feature = "grpc")]
    fn queued(&self) -> Option<&QueuedRequest> {
        Some(&self.queued)
    }

    #[cfg(feature = "grpc")]
    fn has_choice(&self) -> bool {
        self.pick.has_peers
    }

    #[cfg(feature = "grpc")]
    fn not_serving(&self, service: &str) -> Result<(), Cause> {
        self.leave_unless_none_serves(service)
    }

    #[cfg(feature = "grpc")]
    fn uploading(&self) {
        self.call.router.directory.lock().take_out_of_load(&self.pick);
    }
}

/// Records the drop of a running unary attempt for outlier detection. `Attempt`'s own `Drop` cannot do that, because only the exchange
/// knows whether a gRPC request was unary.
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
        if !self.call.driver.is_first() {
            self.call.driver.set_busy(self.pick.id, false);
        }
        if !*self.has_ended.get_mut() {
            let (router, now) = (self.call.router, now());
            if self.is_sent() {
                router.directory.lock().cancelled(&self.pick, now);
                WriteOrder::of(self).inspect(|order| order.given_up(now));
            } else {
                router.directory.lock().attempt_ended(&self.pick, AttemptOutcome::Abandoned, now);
            }
            let code = code_of_drop(self.call.driver.began, self.deadline, now);
            self.report(&FinalStatus::new(self.call.method(), code), now.saturating_duration_since(self.pick.began));
        }
    }
}
