//! The retry and hedging loop of every outgoing call. It starts the call's attempts, polls them, and does what [`Attempts`] decides.
use std::{
    future::poll_fn,
    ops::Deref,
    pin::pin,
    sync::{
        OnceLock,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Poll, ready},
    time::{Duration, Instant},
};

use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::{Mutex, MutexGuard};
use proconsul_trace::Span;
use proconsul_types::internal::metric;
use tokio::time::sleep;

use super::{
    Attempts, Decision, FailedAttempt, GiveUpReason, Remaining, SendError, end::is_result, state::costs_budget,
};
use crate::{
    Backoff, Policy,
    budget::RetryBudget,
    cause::Fact,
    liveness::{SILENCE, now},
    policy::{CallPlan, Remedy, Throttling},
    request::RpcRequest,
};

/// Interval at which a blocking query whose server seems unresponsive looks for another server to send a hedged request to.
const QUERY_RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Chooses the server of each attempt of one call, and hands the attempt to a transport.
pub trait Picker: Sync {
    /// Result of an attempt that succeeds.
    type Reply: Send;

    /// Makes one attempt. For a call's first attempt, it also [adds credit](RetryBudget::deposit) to the retry budget, so that the allowed
    /// retries grow with the number of calls.
    fn attempt(&self, driver: &Driver<'_>) -> impl Future<Output = Result<Self::Reply, FailedAttempt>> + Send;

    /// Runs `use_budget` with the retry budget, which all calls to these servers share.
    fn with_budget<T>(&self, use_budget: impl FnOnce(&mut RetryBudget) -> T) -> T;

    /// Returns a random number, for the jitter of retry backoffs.
    fn random(&self) -> u64;

    /// Returns what is left for a retry, such as a healthy server, an untried one, or only servers at which the call has failed. If no
    /// server is left, the implementation may replace `failure` with an error that says why.
    fn remaining(&self, _failure: &mut FailedAttempt) -> Remaining {
        Remaining::Tried
    }

    /// Returns true if a hedged request could start now, beside the attempts in flight, whose servers all [seem
    /// unresponsive](Driver::suspect).
    fn can_hedge(&self) -> bool {
        false
    }

    /// Returns true if the call is pinned to one server for as long as that server is healthy, so that its retries go to the same server.
    fn has_fixed_server(&self) -> bool {
        false
    }

    /// Returns false if the request cannot be replayed, because a part of it is not buffered any more.
    fn can_send_again(&self) -> bool {
        true
    }

    /// Sleeps for the backoff `time`, or returns true early when a new server is added. The new server has not failed this call, so an
    /// attempt there is not charged to the retry budget.
    fn pause(&self, time: Duration) -> impl Future<Output = bool> + Send {
        sleep(time).map(|()| false)
    }
}

/// Drives one call. All its attempts run in the caller's task, so dropping the call cancels them.
///
/// An attempt is *suspected* while its server seems unresponsive, for example because a ping is overdue. The server may only be slow, so
/// the driver never cancels a suspected attempt. When all attempts in flight are suspected, it may start a hedged request.
#[derive(Debug)]
pub struct Driver<'p> {
    plan: CallPlan<'p>,
    pub(crate) began: Instant,
    /// Number of attempts in flight whose server seems unresponsive. An attempt changes this only while this call's retry loop polls it, so
    /// that loop needs no waker to notice a change.
    suspected: AtomicUsize,
    /// The retry state. It is allocated at its first use, so a call whose first attempt succeeds promptly does not pay for it.
    attempts: OnceLock<Box<Mutex<Attempts>>>,
}

/// A guard that counts one attempt as waiting for a seemingly unresponsive server, until the guard is dropped.
struct SuspicionGuard<'d>(&'d AtomicUsize);

type RunningAttempts<'a, T> = Vec<BoxFuture<'a, Result<T, FailedAttempt>>>;

impl<'p> Driver<'p> {
    /// Creates the retry and hedging loop for one call. After a failure, the call is retried for up to `hold`, with `backoff` between the
    /// rounds of attempts.
    pub fn new(policy: &'p Policy, request: &RpcRequest<'p>, hold: Duration, backoff: Backoff) -> Self {
        Self::with_plan(CallPlan::new(policy, request, hold, backoff, None))
    }

    pub(crate) fn with_plan(plan: CallPlan<'p>) -> Self {
        Self { plan, began: now(), suspected: AtomicUsize::new(0), attempts: OnceLock::new() }
    }

    /// Makes the call, with the retries and hedged requests that its policy allows.
    ///
    /// # Errors
    /// The last attempt has failed.
    pub async fn run<P: Picker>(&self, picker: &P) -> Result<P::Reply, SendError> {
        // Nearly every call ends with its first attempt, so only that attempt is stored inline. The loop for retries and hedging is boxed,
        // which keeps this future small.
        let mut first = pin!(picker.attempt(self));
        let ended = poll_fn(|cx| match first.as_mut().poll(cx) {
            Poll::Pending if self.suspected.load(Relaxed) > 0 => Poll::Ready(None),
            polled => polled.map(Some),
        });
        let first = match ended.await {
            Some(Ok(reply)) => return Ok(reply),
            Some(Err(failure)) => async { Err(failure) }.boxed(),
            None => first.boxed(),
        };
        self.retry_and_hedge(picker, vec![first]).boxed().await
    }

    /// Returns true until the first attempt has failed, or its server has seemed unresponsive.
    pub fn is_first(&self) -> bool {
        self.attempts.get().is_none()
    }

    /// Called by an attempt to report that its server seems unresponsive. The report holds until the returned guard is dropped.
    ///
    /// When every attempt in flight has reported that, the call may start a hedged request at another server.
    pub fn suspect(&self) -> impl Send + use<'_, 'p> {
        self.suspected.fetch_add(1, Relaxed);
        SuspicionGuard(&self.suspected)
    }

    pub(crate) fn plan(&self) -> &CallPlan<'p> {
        &self.plan
    }

    /// Locks the retry state for reading. Other modules change the state only through the methods in [`events`](super::events).
    pub(crate) fn attempts(&self) -> impl Deref<Target = Attempts> {
        self.attempts_mut()
    }

    /// Locks the call's retry state for reading. Returns `None`, without allocating that state, if the call is still [at its first
    /// attempt](Self::is_first).
    pub(crate) fn earlier_attempts(&self) -> Option<impl Deref<Target = Attempts>> {
        self.attempts.get().map(|attempts| attempts.lock())
    }

    pub(super) fn attempts_mut(&self) -> MutexGuard<'_, Attempts> {
        self.attempts.get_or_init(|| Box::new(Mutex::new(Attempts::new(self.began)))).lock()
    }

    /// Returns the deadline of an attempt that begins `now`. Each attempt of a blocking query gets the full timeout. The attempts of any
    /// other call share one deadline.
    pub(crate) fn deadline(&self, now: Instant) -> Option<Instant> {
        if self.plan.waits { now } else { self.began }.checked_add(self.plan.timeout?)
    }

    /// Returns the deadline for sending the request, if the call has one. A request that is still unsent by then times out.
    pub(crate) fn send_deadline(&self) -> Option<Instant> {
        self.began.checked_add(self.plan.send_within?)
    }

    /// Returns true if several attempts of the call are in flight.
    pub(crate) fn is_hedging(&self) -> bool {
        self.earlier_attempts().is_some_and(|attempts| attempts.count.is_hedging())
    }

    /// Returns true if the newest attempt is a hedged request that has become unnecessary, because no attempt's server seems unresponsive
    /// any more.
    pub(crate) fn is_hedge_needless(&self) -> bool {
        self.is_hedging() && self.suspected.load(Relaxed) == 0
    }

    async fn retry_and_hedge<'a, P: Picker>(
        &'a self,
        picker: &'a P,
        mut running: RunningAttempts<'a, P::Reply>,
    ) -> Result<P::Reply, SendError> {
        loop {
            let mut uses_budget = true;
            match self.next_result(picker, &mut running).await {
                Some((_, Ok(reply))) => return Ok(reply),
                Some((position, Err(failure))) => {
                    let (can_send_again, random) = (picker.can_send_again(), || picker.random());
                    let is_refused_hedge = position > 0 && failure.cause.is_not_leader();
                    let decision =
                        self.attempts_mut().failed(&self.plan, failure, position == 0, can_send_again, random);
                    match decision {
                        Decision::Fail(error) => return Err(error),
                        Decision::AwaitOthers => {
                            if is_refused_hedge {
                                // Return the retry budget token that this hedged request took. A server that only replied "not the leader"
                                // did no work, so that attempt is free.
                                picker.with_budget(RetryBudget::refund);
                            }
                            continue;
                        }
                        Decision::Resend => {}
                        Decision::RetryByPolicy(failure, backoff) => {
                            // As in gRFC A6, the retries of a retry policy are throttled only if the user has configured a budget.
                            uses_budget = picker.with_budget(|budget| budget.is_configured);
                            if uses_budget && !self.withdraw(picker, Fact::Answered) {
                                return Err(self.error(failure, GiveUpReason::Throttled));
                            }
                            self.wait_by_policy(picker, failure, backoff).await?;
                        }
                        Decision::Retry(failure) => self.wait_for_retry(picker, failure).await?,
                    }
                }
                None => metrics::counter!(metric::ROUTER_HEDGED.name).increment(1),
            }
            running.push(self.begin_another(picker, uses_budget));
        }
    }

    fn begin_another<'a, P: Picker>(
        &'a self,
        picker: &'a P,
        uses_budget: bool,
    ) -> BoxFuture<'a, Result<P::Reply, FailedAttempt>> {
        self.attempts_mut().count.begin();
        let is_retry = self.attempts_mut().count.is_retry();
        Box::pin(async move {
            let result = picker.attempt(self).await;
            let is_evidence = |failure: &FailedAttempt| failure.was_sent && !failure.cause.is_not_leader();
            if is_retry && uses_budget && result.as_ref().err().is_none_or(is_evidence) {
                // An application error such as `NOT_FOUND` counts as a successful retry: like a reply, it shows that the server has
                // capacity for retries.
                let is_served = |it: &FailedAttempt| it.is_answer && is_result(&self.plan, it, true);
                let has_succeeded = result.as_ref().err().is_none_or(is_served);
                picker.with_budget(|budget| budget.retried(has_succeeded, now()));
                if has_succeeded && self.plan.throttling == Throttling::FailedRetries {
                    picker.with_budget(RetryBudget::refund);
                }
            }
            result
        })
    }

    /// Waits until one of the `running` attempts ends, removes it, and returns its index and its result. Returns `None` instead when it is
    /// time to start a hedged request.
    async fn next_result<P: Picker>(
        &self,
        picker: &P,
        running: &mut RunningAttempts<'_, P::Reply>,
    ) -> Option<(usize, Result<P::Reply, FailedAttempt>)> {
        let pause = self.attempts_mut().hedge_pause(&self.plan, || picker.random());
        let mut timer = pause.filter(|pause| !pause.is_zero()).map(|pause| Box::pin(sleep(pause)));
        poll_fn(move |cx| {
            for at in 0..running.len() {
                if let Poll::Ready(result) = running[at].poll_unpin(cx) {
                    drop(running.remove(at));
                    return Poll::Ready(Some((at, result)));
                }
            }
            while let Some(pause) = pause
                && self.suspected.load(Relaxed) == running.len()
            {
                if let Some(timer) = &mut timer {
                    ready!(timer.poll_unpin(cx));
                }
                if picker.can_hedge() && self.withdraw(picker, Fact::Lost) {
                    return Poll::Ready(None);
                }
                // No hedged request can start now, so set a timer to check again. Any server may become usable by then, so forget the
                // excluded servers. Blocking queries check less often, because a client may have very many of them.
                self.attempts_mut().servers.excluded.clear();
                timer =
                    Some(Box::pin(sleep(pause.max(if self.plan.waits { QUERY_RECHECK_INTERVAL } else { SILENCE }))));
            }
            Poll::Pending
        })
        .await
    }

    /// Waits until the next attempt may start, after a failure that the user's retry policy does not cover.
    ///
    /// # Errors
    /// The call must not be retried, or has no time left for a retry.
    async fn wait_for_retry(&self, picker: &impl Picker, mut failure: FailedAttempt) -> Result<(), SendError> {
        let plan = &self.plan;
        let remaining = picker.remaining(&mut failure);
        let class = *failure.class(plan);
        let mut next = self.attempts_mut().next(plan, &failure, remaining, now(), picker.random());
        loop {
            let pause = match next {
                Ok(pause) if plan.reports_last_error() && pause >= self.time_left() => {
                    return Err(self.error(failure, GiveUpReason::PauseTooLong));
                }
                Ok(pause) => pause,
                Err(end) => return Err(self.error(failure, end)),
            };
            let is_new_server = !pause.is_zero() && self.pause(picker, pause, class.remedy).await;
            if self.time_left().is_zero() {
                return Err(self.error(failure, GiveUpReason::Deadline));
            }
            // A retry takes no token from the retry budget if it adds no load, if it goes to a newly added server, or if a server rejected
            // the call and the call's throttling mode limits such retries by backoff alone.
            let is_paid_by_pause = plan.throttling == Throttling::ExceptRefusals && class.is_paced && !pause.is_zero();
            let is_free = !costs_budget(plan, &failure.cause) || is_new_server || is_paid_by_pause;
            let mut attempts = self.attempts_mut();
            if is_free || self.withdraw(picker, class.fact) {
                tracing::debug!(cause = %failure.cause, attempts = attempts.count.made, "retrying a call");
                attempts.last_cause = Some(failure.cause);
                return Ok(());
            }
            // The retry budget is empty, so back off once more and then ask the budget again.
            next = attempts.pause(plan, &class, remaining, now(), picker.random());
        }
    }

    /// Sleeps for the backoff before another round of attempts. Returns true if a newly added server has cut the backoff short.
    async fn pause(&self, picker: &impl Picker, pause: Duration, remedy: Remedy) -> bool {
        let span = Span::child(if remedy == Remedy::AwaitLeader { "wait for a leader" } else { "pause before retry" });
        let is_new_server = span.instrument(picker.pause(pause.min(self.time_left()))).await;
        self.attempts_mut().schedule.round_began = now();
        is_new_server
    }

    /// Sleeps for the backoff before a retry, after a status that the user's retry policy lists as retryable.
    ///
    /// # Errors
    /// The call's deadline has passed during the backoff.
    async fn wait_by_policy(
        &self,
        picker: &impl Picker,
        failure: FailedAttempt,
        backoff: Duration,
    ) -> Result<(), SendError> {
        Span::child("pause before retry").instrument(sleep(backoff.min(self.time_left()))).await;
        if self.time_left().is_zero() {
            return Err(self.error(failure, GiveUpReason::Deadline));
        }
        let has_fixed_server = picker.has_fixed_server();
        let mut attempts = self.attempts_mut();
        tracing::debug!(
            code = failure.class(&self.plan).code.name(),
            attempts = attempts.count.made,
            "retrying a call by its retry policy"
        );
        attempts.retry_by_policy(&self.plan, failure, has_fixed_server, now());
        Ok(())
    }

    /// Takes a token from the retry budget, and returns false if the budget denies the retry. `fact` is how the previous attempt ended.
    fn withdraw(&self, picker: &impl Picker, fact: Fact) -> bool {
        let is_granted = picker.with_budget(|budget| budget.withdraw(fact == Fact::Refused, self.began, now()));
        if !is_granted {
            metrics::counter!(metric::ROUTER_OVER_BUDGET.name).increment(1);
        }
        is_granted
    }

    fn time_left(&self) -> Duration {
        let now = now();
        let deadline = self.deadline(now).into_iter().chain(self.send_deadline()).min();
        deadline.map_or(Duration::MAX, |deadline| deadline.saturating_duration_since(now))
    }

    fn error(&self, failure: FailedAttempt, end: GiveUpReason) -> SendError {
        self.attempts_mut().error(&self.plan, failure, end)
    }
}

impl Drop for SuspicionGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}
