//! Holds the state of one call through a router. It connects the retry loop, which decides when an attempt is made, with the directory,
//! which chooses the attempt's server.
use std::{
    borrow::Cow,
    future::poll_fn,
    pin::pin,
    sync::atomic::{AtomicBool, AtomicU16, AtomicUsize, Ordering::Relaxed},
    time::{Duration, Instant},
};

use proconsul_trace::Span;
use tokio::{
    runtime::Handle,
    time::{sleep, timeout},
};

use super::{
    Attempt, Connector, Exchange, Inner, OpenSpan,
    finished::{CallReporter, code_of_drop},
    waiting::Wait,
};
use crate::{
    Cause, Code, FinalStatus, Pick, Policy, RouterOptions, SendError, ServerId,
    attempts::{Driver, FailedAttempt, Picker, Remaining},
    budget::RetryBudget,
    directory::{Choice, Directory, NoPick, Protocol},
    liveness::now,
    picker::Fitness,
    policy::{Affinity, CallKind, CallPlan, Dialling, WaitForReady},
    pool::INSECURE_METHODS,
    request::{FaultyServers, RpcRequest, Target},
};

/// The value of [`RoutedCall::split`] while the call has not been assigned to a traffic split.
const NO_SPLIT: usize = usize::MAX;

/// A call or a connection that a router makes.
pub(crate) struct RoutedCall<'c> {
    pub(crate) router: &'c Inner,
    pub(crate) request: &'c RpcRequest<'c>,
    pub(crate) driver: Driver<'c>,
    /// Index of the group of traffic splits that the routing rules chose for the latest attempt.
    pub(super) group: AtomicUsize,
    /// Index of the traffic split that the call is assigned to, or `NO_SPLIT`.
    split: AtomicUsize,
    /// The number that decides whether the call goes to the primary servers of its traffic split or to failover servers. It is drawn once,
    /// and the call's retries reuse it.
    point: AtomicU16,
    /// The call's final status has been reported to the metrics, or its response is still streaming and an [`OpenCall`](super::OpenCall)
    /// will report the status at its end.
    is_finished: AtomicBool,
    /// Reports the call to the log and the metrics. It is `None` for the router's own pings and checks, and for a request that only opens a
    /// connection.
    pub(crate) reporter: Option<CallReporter>,
    /// The tracing span of a gRPC call. It is unused for net/rpc, where each attempt has a separate span.
    pub(crate) span: OpenSpan,
    /// Dials the call's servers in the background. If it is `None`, each attempt dials its own server.
    connector: Option<&'c Connector>,
}

/// Why a call has no server for its next attempt.
pub(super) enum NotPicked {
    Failed(Cause),
    Waits(Box<Wait>),
}

impl<'c> RoutedCall<'c> {
    /// Creates the state of one call, and derives its time limits and retry rules from `policy` and `request`.
    ///
    /// If the servers belong to a user's own service, and not to Consul, `connector` dials them in the background. Otherwise, or without a
    /// connector, each attempt dials its own server.
    pub(crate) fn new(
        router: &'c Inner,
        policy: &'c Policy,
        request: &'c RpcRequest<'c>,
        connector: Option<&'c Connector>,
    ) -> Self {
        let RouterOptions { hold, backoff, .. } = router.options;
        let route = router.has_routes.load(Relaxed).then(|| router.directory.lock().route(|| request.head()));
        let plan = CallPlan::new(policy, request, hold, backoff, route.flatten().and_then(|it| it.request_timeout));
        let method = request.header.method;
        // A call to a user's own service is sent only to a server that a background task has already connected. A call to Consul instead
        // dials the server that it has chosen, and so does a call that needs a dedicated connection.
        let takes_ready_server =
            plan.dialling == Dialling::InBackground && request.to.is_choice() && !INSECURE_METHODS.contains(&method);
        let is_reported = plan.kind != CallKind::Probe && !method.is_empty();
        Self {
            router,
            request,
            driver: Driver::with_plan(plan),
            group: AtomicUsize::new(0),
            split: AtomicUsize::new(NO_SPLIT),
            point: AtomicU16::new(0),
            is_finished: AtomicBool::new(false),
            reporter: is_reported.then(|| CallReporter::new(router, method)),
            span: OpenSpan::default(),
            connector: connector.filter(|_| takes_ready_server),
        }
    }

    pub(crate) fn plan(&self) -> &CallPlan<'c> {
        self.driver.plan()
    }

    /// Returns the net/rpc method or the gRPC path. It is empty if the request only opens a connection.
    pub(crate) fn method(&self) -> &'c str {
        self.request.header.method
    }

    /// If this call may use only connections that were dialled in the background, returns their protocol (net/rpc, HTTP/1 or HTTP/2).
    /// Returns `None` if each attempt dials its server itself.
    pub(super) fn connection_kind(&self) -> Option<Protocol> {
        Some(self.connector?.protocol)
    }

    /// Makes the call, on the runtime of the router's connections.
    pub(crate) async fn run<E: Exchange>(&self, exchange: &E) -> Result<E::Output, SendError> {
        let picker = (self, exchange);
        let mut running = pin!(self.driver.run(&picker));
        // Looking up the current runtime changes a reference count that all threads share, which causes contention. A task never changes
        // its runtime, so skip the lookup while the same task polls the call.
        let mut task_on_runtime = None;
        let result = poll_fn(|cx| {
            let task = tokio::task::try_id();
            let runtime = if task.is_some() && task == task_on_runtime { None } else { self.router.runtime_to_enter() };
            task_on_runtime = task.filter(|_| runtime.is_none());
            let _entered = runtime.map(Handle::enter);
            running.as_mut().poll(cx)
        })
        .await;
        result.map_err(|mut error| {
            if let Cause::NoRoute(_) = error.cause {
                let directory = self.router.directory.lock();
                let unresolved = directory.why_empty().map(Cause::Unresolved);
                error.cause =
                    unresolved.or(directory.service_name.clone().map(Cause::NoInstance)).unwrap_or(error.cause);
            }
            let code = if error.is_timeout { Code::DeadlineExceeded } else { error.code };
            self.finish(Some(FinalStatus::new(self.method(), code)), now());
            error
        })
    }

    /// Reports the call's final status, unless the call is already finished. With `None`, the call is marked as finished, and an
    /// [`OpenCall`](super::OpenCall) reports the status later.
    pub(crate) fn finish(&self, status: Option<FinalStatus<'_>>, now: Instant) {
        // One task polls all attempts of a call, so a separate load and store cannot race.
        if self.is_finished.load(Relaxed) {
            return;
        }
        self.is_finished.store(true, Relaxed);
        if let (Some(status), Some(reporter)) = (status, &self.reporter) {
            self.span.finish(status.code);
            reporter.call_finished(&status, now.saturating_duration_since(self.driver.began));
        }
    }

    pub(super) fn split(&self) -> Option<usize> {
        Some(self.split.load(Relaxed)).filter(|split| *split != NO_SPLIT)
    }

    /// Calls `choose` with the criteria for the call's next server. The criteria exclude the servers in `other_than`.
    pub(super) fn with_choice<T>(&self, other_than: &[ServerId], choose: impl FnOnce(Choice<'_>) -> T) -> T {
        let plan = self.plan();
        let faulty = self.request.faulty_servers.map_or_else(Vec::new, FaultyServers::to_vec);
        let first = Choice {
            is_watch: plan.kind == CallKind::Watch,
            avoid: &faulty,
            any_server: plan.is_repeatable(),
            is_sticky: matches!(plan.affinity, Affinity::Sticky | Affinity::StickyWatch),
            ignores_suspicion: plan.affinity == Affinity::StickyWatch && other_than.is_empty(),
            keeps_first_server: plan.kind == CallKind::OrderedWrite,
            waits_out_silence: self.waits_out_silence(),
            key: self.request.options.key,
            method: self.method(),
            group: self.group.load(Relaxed),
            split: self.split(),
            is_new: true,
            exclude: other_than,
            protocol: self.connection_kind(),
            ..Choice::default()
        };
        let Some(attempts) = self.driver.earlier_attempts() else { return choose(first) };
        let exclude = attempts.servers.excluded_with(other_than);
        let tried = &attempts.servers.tried;
        let avoid = if faulty.is_empty() { Cow::Borrowed(&tried[..]) } else { [&faulty[..], tried].concat().into() };
        choose(Choice {
            ignores_suspicion: first.ignores_suspicion && exclude.is_empty(),
            is_new: false,
            avoid: &avoid,
            answered: &attempts.servers.answered,
            exclude: &exclude,
            followers: &attempts.servers.followers,
            needs_leader: !attempts.servers.followers.is_empty(),
            waits_since: attempts.servers.waits_since,
            ..first
        })
    }

    /// Calls `choose` with the criteria for the server of an attempt that has started but is not sent yet. They exclude the servers in
    /// `other_than`.
    ///
    /// If that attempt is the call's last hedged request, they also exclude servers that seem unresponsive.
    pub(super) fn with_unsent_choice<T>(&self, other_than: &[ServerId], choose: impl FnOnce(Choice<'_>) -> T) -> T {
        let skips_suspected = self.is_last_hedge();
        self.with_choice(other_than, |choice| choose(Choice { skips_suspected, ..choice }))
    }

    /// Returns the server of the next attempt, or `None` if the call has to wait until a server is connected.
    fn pick(&self, now: Instant) -> Result<Option<Pick>, Cause> {
        self.router.activity.note();
        // If the caller has named the peer, no server is chosen, so there is no span for the choice.
        let is_chosen = self.plan().dialling == Dialling::GivenPeer;
        let mut span = if is_chosen { Span::default() } else { Span::child("choose server") };
        let made = self.driver.earlier_attempts().map_or(1, |attempts| attempts.count.made);
        span.set("consul.attempt", i64::from(made));
        match self.choose_server(now) {
            Ok(pick) => {
                if span.is_recording() {
                    span.set("consul.server.name", pick.server.name.to_string());
                }
                Ok(Some(pick))
            }
            Err(NotPicked::Waits(_)) => Ok(None),
            Err(NotPicked::Failed(cause)) => {
                span.set_error(Some("no_server"));
                self.router.unreachable.notify_one();
                Err(cause)
            }
        }
    }

    /// Chooses a server and counts the attempt in that server's load. If the balancer has skipped a server only because it has no
    /// connection, this starts a background dial to the skipped server.
    pub(super) fn choose_server(&self, now: Instant) -> Result<Pick, NotPicked> {
        let picked = self.with_unsent_choice(&[], |choice| {
            let mut directory = self.router.directory.lock();
            let mut picked = match self.request.to {
                Target::Datacenter(name) => self.choose(&mut directory, name, choice, now),
                Target::Listed(datacenter, address) => {
                    directory.pick_at(datacenter, address, now).map_err(|it| NotPicked::Failed(Cause::NoRoute(it)))
                }
                Target::Peer(server) => Ok(Pick::unlisted(server, now)),
            };
            if let (Ok(pick), true) = (&mut picked, self.plan().waits) {
                directory.waits(pick);
            }
            picked
        });
        if let (Ok(Pick { passed_over: Some(idle), .. }), Some(connector)) = (&picked, self.connector) {
            connector.dial(self.datacenter(), *idle, self.router.dial_patience(None), None);
        }
        picked
    }

    /// Applies the routing rules, assigns the call to a traffic split, and chooses a server in that split. Later attempts keep the split
    /// for as long as it is usable.
    fn choose(
        &self,
        directory: &mut Directory,
        datacenter: &str,
        choice: Choice<'_>,
        now: Instant,
    ) -> Result<Pick, NotPicked> {
        let route = directory.route(|| self.request.head());
        let choice = Choice { group: route.as_ref().map_or(0, |route| route.group), ..choice };
        self.group.store(choice.group, Relaxed);
        let split = directory.assign_split(choice, now);
        self.split.store(split.unwrap_or(NO_SPLIT), Relaxed);
        let point = choice.split.filter(|_| choice.split == split).map(|_| self.point.load(Relaxed));
        let mut chosen = directory.choose(datacenter, Choice { split, point, ..choice }, now);
        if let Ok(pick) = &mut chosen {
            pick.route = route;
        }
        if let (Some(split), None) = (split, point) {
            self.point.store(directory.last_point(split), Relaxed);
        }
        chosen.map_err(|error| match (error, self.connector) {
            (NoPick::Unready(unready), Some(connector)) => {
                // The call has to wait for a dial. Register for that dial's failure while the server list (`directory`) is still locked, so
                // that the dial cannot end unnoticed before the registration.
                let dial_event = unready.awaited.map(|server| self.router.dial_events.wait(server));
                NotPicked::Waits(Box::new(Wait { unready: *unready, connector: connector.clone(), dial_event }))
            }
            (error, _) => NotPicked::Failed(
                directory.error_of_split(split).map_or(Cause::NoRoute(error.reason()), Cause::EmptySplit),
            ),
        })
    }

    pub(super) fn waits_out_silence(&self) -> bool {
        self.plan().wait_for_ready == WaitForReady::AtSilentServer && self.router.has_silent_server.load(Relaxed)
    }

    /// Returns true if the call's server is determined by a hash key or by `Balance::FirstListed`. Both promise an order of servers that
    /// changes only with the servers' health.
    pub(super) fn has_fixed_server(&self) -> bool {
        self.request.options.key.is_some() || self.router.directory.lock().has_fixed_order()
    }

    pub(crate) fn with_budget<T>(&self, use_budget: impl FnOnce(&mut RetryBudget) -> T) -> T {
        use_budget(self.router.directory.lock().budget(self.datacenter()).unwrap_or(&mut RetryBudget::default()))
    }

    pub(super) fn datacenter(&self) -> &str {
        self.request.to.datacenter()
    }
}

impl Drop for RoutedCall<'_> {
    fn drop(&mut self) {
        if !*self.is_finished.get_mut() {
            let now = now();
            let code = code_of_drop(self.driver.began, self.driver.deadline(now), now);
            self.finish(Some(FinalStatus::new(self.method(), code)), now);
        }
    }
}

impl<E: Exchange> Picker for (&RoutedCall<'_>, &E) {
    type Reply = E::Output;

    async fn attempt(&self, driver: &Driver<'_>) -> Result<E::Output, FailedAttempt> {
        let (call, exchange) = *self;
        exchange.ready().await.map_err(|cause| FailedAttempt { was_sent: false, ..cause.into() })?;
        let pick = match call.pick(if driver.is_first() { driver.began } else { now() })? {
            Some(pick) => pick,
            None => Box::pin(call.wait_for_server()).await?,
        };
        Attempt::new(call, pick).run(exchange).await
    }

    fn with_budget<T>(&self, use_budget: impl FnOnce(&mut RetryBudget) -> T) -> T {
        self.0.with_budget(use_budget)
    }

    fn random(&self) -> u64 {
        self.0.router.random()
    }

    fn remaining(&self, failure: &mut FailedAttempt) -> Remaining {
        self.0.remaining(failure)
    }

    fn can_hedge(&self) -> bool {
        self.1.can_hedge() && self.0.can_hedge()
    }

    fn has_fixed_server(&self) -> bool {
        self.0.has_fixed_server()
    }

    fn can_send_again(&self) -> bool {
        self.1.can_send_again()
    }

    async fn pause(&self, time: Duration) -> bool {
        // Below, the backoff ends early when a server is added. That must not apply to a call with only one possible server, because the
        // delay may be one that the server has asked for (pushback).
        if self.0.plan().is_direct() {
            sleep(time).await;
            return false;
        }
        let listed = self.0.router.listed.notified();
        // If the call failed because it found no server, one may have been added just before the line above registered for that event.
        // Check for that, to avoid a needless backoff.
        let is_listed = self.0.driver.attempts().count.made == 0 && self.0.alternative_to(&[]) < Fitness::Down;
        is_listed || timeout(time, listed).await.is_ok()
    }
}
