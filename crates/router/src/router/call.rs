//! One call of a router. It joins the driver, which decides when there is an attempt, with the directory, which decides where.
use std::{
    future::poll_fn,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU16, AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use proconsul_trace::Span;
use tokio::{
    runtime::Handle,
    time::{sleep, timeout},
};

use super::{
    Attempt, Exchange, Inner, OpenSpan,
    consul::stale_reads::{Query, datacenter_of},
    finished::{CallReporter, code_of_drop},
};
use crate::{
    CallExtras, Cause, Code, Destination, FinalStatus, NoRoute, Outgoing, Persistence, Pick, Policy, RouterOptions,
    SendError, SendOptions, ServerId,
    attempts::{AttemptRules, Driver, FailedAttempt, Picker, Remaining},
    budget::RetryBudget,
    cause::Fact,
    directory::Choice,
    liveness::now,
    picker::Fitness,
    policy::Protocol,
    routes::{Metadata, RequestHead},
};

/// The value of [`RoutedCall::split`] while the call has none.
const NO_SPLIT: usize = usize::MAX;

/// A call or a connection that a router makes.
pub(crate) struct RoutedCall<'c> {
    pub(crate) router: &'c Inner,
    pub(crate) to: Destination<'c>,
    pub(crate) request: &'c Outgoing<'c>,
    /// The method of either RPC system. It is empty for a bare connection.
    pub(crate) method: &'c str,
    extras: Option<&'c CallExtras<'c>>,
    pub(crate) driver: Driver<'c>,
    /// The head of a gRPC call, or of a request of plain HTTP.
    #[cfg(feature = "grpc")]
    http_head: Option<&'c http::request::Parts>,
    /// The group of splits that the latest attempt's route has led to.
    group: AtomicUsize,
    /// Position of the call's split.
    split: AtomicUsize,
    /// The point at which the call chooses among the priorities of that split.
    point: AtomicU16,
    /// The call's final status has been reported, or is left to an [`OpenCall`](super::OpenCall).
    is_finished: AtomicBool,
    /// A probe and a bare connection have none.
    pub(crate) reporter: Option<CallReporter>,
    /// The span of a gRPC call. On net/rpc, each attempt has a span.
    pub(crate) span: OpenSpan,
    /// What a read of Consul's asks for.
    pub(crate) query: Option<Query>,
    /// See [`SendOptions::seen_index`].
    pub(crate) seen_index: u64,
    key: Option<u64>,
    is_sticky: bool,
    /// An overdue dial goes on beside a hedged request. A watch or a subscription even begins at its own server if
    /// that is suspected, because it would stay elsewhere.
    pub(crate) stays: bool,
    /// The call is a write that must not overtake an earlier write, so it ignores suspicion.
    pub(crate) is_ordered: bool,
    /// The call is a ping or a check of one server.
    pub(crate) is_probe: bool,
    /// The call does not wait for the servers of a split that [keeps its share](crate::Split::keeping_share).
    pub(crate) fails_with_split: bool,
}

impl<'c> RoutedCall<'c> {
    pub(crate) fn new(
        router: &'c Inner,
        policy: &'c Policy,
        to: Destination<'c>,
        request: &'c Outgoing<'c>,
        options: &SendOptions<'c>,
    ) -> Self {
        let Outgoing { repeatable: is_repeatable, waits, timeout, .. } = *request;
        let RouterOptions { hold, backoff, .. } = router.options;
        // A caller that has chosen the server also chooses the next one.
        let has_choice = matches!(to, Destination::Datacenter(_));
        let persistence = if has_choice { options.persistence } else { Persistence::Once };
        let query = (has_choice && is_repeatable && policy.protocol() == Protocol::Consul).then(|| Query::of(request));
        let is_sticky = options.is_sticky || query.is_some_and(|query| query.is_stale);
        let SendOptions { retry, runs_max, is_probe, .. } = *options;
        let driver = Driver::with_limits(AttemptRules {
            policy,
            is_repeatable,
            waits,
            persistence,
            hold,
            backoff,
            timeout,
            retry,
            runs_max,
        });
        let mut call = Self {
            router,
            to,
            request,
            method: "",
            extras: options.extras,
            driver,
            #[cfg(feature = "grpc")]
            http_head: None,
            group: AtomicUsize::new(0),
            split: AtomicUsize::new(NO_SPLIT),
            point: AtomicU16::new(0),
            is_finished: AtomicBool::new(false),
            reporter: None,
            span: OpenSpan::default(),
            query,
            seen_index: options.seen_index,
            key: options.key,
            is_sticky,
            stays: is_sticky && waits,
            is_ordered: !is_repeatable && policy.rules().keeps_write_order(),
            is_probe,
            fails_with_split: false,
        };
        call.set_method(request.method);
        if has_choice && !waits && !request.method.is_empty() {
            call.driver.rules.timeout = call.within_route_timeout(timeout);
        }
        call
    }

    /// Names the call, which makes it one that is reported.
    pub(crate) fn set_method(&mut self, method: &'c str) {
        self.method = method;
        self.reporter = (!self.is_probe && !method.is_empty()).then(|| CallReporter::new(self.router, method));
    }

    /// Lets routes match on this head. The transport applies their timeouts once the request is sent.
    #[cfg(feature = "grpc")]
    pub(crate) fn route_by(&mut self, head: &'c http::request::Parts) {
        self.http_head = Some(head);
        self.driver.send_within = self.within_route_timeout(self.driver.send_within);
    }

    /// Returns the shorter of `limit` and the timeout of the call's route.
    fn within_route_timeout(&self, limit: Option<Duration>) -> Option<Duration> {
        if !self.router.has_routes.load(Relaxed) {
            return limit;
        }
        let route = self.router.directory.lock().route(|| self.head());
        route.and_then(|route| route.request_timeout).into_iter().chain(limit).min()
    }

    fn head(&self) -> RequestHead<'_> {
        #[cfg(feature = "grpc")]
        if let Some(head) = self.http_head {
            return RequestHead::Http(head);
        }
        if self.method.is_empty() {
            return RequestHead::Connection;
        }
        RequestHead::NetRpc {
            method: self.method,
            metadata: self.extras.map_or(Metadata::NONE, |extras| extras.metadata),
            token: self.extras.and_then(|extras| Some(extras.token?.reveal())),
        }
    }

    /// Makes the call, on the runtime of the router's connections.
    pub(crate) async fn run<E: Exchange>(&self, exchange: &E) -> Result<E::Output, SendError> {
        let picker = (self, exchange);
        let mut running = pin!(self.driver.run(&picker));
        // A look at the current runtime changes a reference count that all threads share. A task stays on its runtime, so
        // one look suffices while the same task polls the call.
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
            if let (Cause::NoRoute(_), Some(name)) = (&error.cause, &self.router.directory.lock().service_name) {
                error.cause = Cause::NoInstance(Arc::clone(name));
            }
            let status = self.status_of(&error.cause);
            self.finish(
                Some(if error.is_timeout { FinalStatus::new(self.method, Code::DeadlineExceeded) } else { status }),
                now(),
            );
            error
        })
    }

    /// Returns the final status of an attempt that has failed.
    pub(crate) fn status_of<'a>(&'a self, cause: &'a Cause) -> FinalStatus<'a> {
        let meaning = self.driver.rules.policy.rules().interpret(cause);
        let code = meaning.code.unwrap_or_else(|| cause.code(self.extras.is_some_and(|it| it.is_declared(cause))));
        FinalStatus { method: self.method, code, message: cause.message(), is_refusal: meaning.is_refusal }
    }

    /// Reports the call's final status, once. `None`: an [`OpenCall`](super::OpenCall) reports it.
    pub(crate) fn finish(&self, status: Option<FinalStatus<'_>>, now: Instant) {
        // One task polls all attempts of a call, so this needs no atomic exchange.
        if self.is_finished.load(Relaxed) {
            return;
        }
        self.is_finished.store(true, Relaxed);
        if let (Some(status), Some(reporter)) = (status, &self.reporter) {
            self.span.finish(status.code);
            reporter.call_finished(&status, now.saturating_duration_since(self.driver.began));
        }
    }

    /// Returns true if this failure ends the call as soon as its split has no untried server.
    pub(crate) fn is_final_in_split(&self, cause: &Cause) -> bool {
        self.fails_with_split
            && matches!(cause, Cause::Dial(_))
            && self.router.directory.lock().error_of_split(self.split()).is_some()
    }

    fn split(&self) -> Option<usize> {
        Some(self.split.load(Relaxed)).filter(|split| *split != NO_SPLIT)
    }

    /// Lends what the call asks of its next server.
    fn with_choice<T>(&self, other_than: &[ServerId], choose: impl FnOnce(Choice<'_>) -> T) -> T {
        let Self { request, key, is_sticky, stays, .. } = *self;
        let attempts = self.driver.earlier_attempts();
        let joined = attempts.as_ref().map(|attempts| attempts.excluded_with(other_than));
        let is_retry = attempts.as_ref().is_some_and(|attempts| attempts.has_failed_at_server());
        let redialable =
            if is_retry && self.driver.rules.tries_all_addresses() { self.router.redialable() } else { Vec::new() };
        let exclude = joined.as_deref().unwrap_or(other_than);
        choose(Choice {
            any_server: request.repeatable,
            is_sticky,
            ignores_suspicion: stays && is_sticky && exclude.is_empty(),
            is_ordered: self.is_ordered,
            waits_out_silence: self.waits_out_silence(),
            key,
            method: self.method,
            group: self.group.load(Relaxed),
            split: self.split(),
            is_new: attempts.is_none(),
            avoid: attempts.as_ref().map_or(&[], |attempts| attempts.tried()),
            answered: attempts.as_ref().map_or(&[], |attempts| attempts.answered()),
            exclude,
            redialable: &redialable,
            overdue: attempts.as_ref().and_then(|attempts| attempts.overdue()).map(|(_, address)| address),
            ..Choice::default()
        })
    }

    /// As [`with_choice`](Self::with_choice), for an attempt that has begun and is not yet sent.
    fn with_unsent_choice<T>(&self, other_than: &[ServerId], choose: impl FnOnce(Choice<'_>) -> T) -> T {
        let past_hold =
            self.driver.earlier_attempts().filter(|attempts| attempts.is_past_hold() && !attempts.is_hedging());
        let Some(excluded) = past_hold.map(|attempts| [attempts.tried(), other_than].concat()) else {
            let skips_suspected = self.is_last_hedge(0);
            return self.with_choice(other_than, |choice| choose(Choice { skips_suspected, ..choice }));
        };
        let dialling = self.driver.attempts().overdue().map(|(server, _)| server);
        self.with_choice(&excluded, |choice| choose(Choice { skips_suspected: true, dialling, ..choice }))
    }

    /// Returns true if the newest attempt, once `starting` more have begun, is a hedged request that uses up the call's limit. It goes to
    /// no suspected server, because the call could then not reach the successor of its silent servers.
    pub(crate) fn is_last_hedge(&self, starting: u32) -> bool {
        let rules = &self.driver.rules;
        let attempts = self.driver.earlier_attempts().filter(|_| rules.is_service_call());
        attempts
            .is_some_and(|attempts| (starting > 0 || attempts.is_hedging()) && attempts.is_at_limit(rules, starting))
    }

    /// Returns true if an unsent attempt could leave this server for one that is not suspected.
    pub(crate) fn can_steer_from(&self, server: ServerId) -> bool {
        let rules = &self.driver.rules;
        let best = |choice: Choice<'_>| self.router.directory.lock().alternative(self.datacenter(), choice, now());
        (rules.may_move() || rules.tries_all_addresses())
            && self.with_unsent_choice(&[server], best) < Fitness::Suspected
    }

    fn pick(&self, now: Instant) -> Result<Pick, Cause> {
        self.router.activity.note();
        let mut span = Span::child("choose server");
        let made = self.driver.earlier_attempts().map_or(1, |attempts| attempts.made());
        span.set("consul.attempt", i64::from(made));
        let picked = self.with_unsent_choice(&[], |choice| {
            let mut directory = self.router.directory.lock();
            let mut pick = match self.to {
                Destination::Datacenter(name) => {
                    let route = directory.route(|| self.head());
                    let choice = Choice { group: route.as_ref().map_or(0, |route| route.group), ..choice };
                    self.group.store(choice.group, Relaxed);
                    let split = directory.assign_split(choice, now);
                    self.split.store(split.unwrap_or(NO_SPLIT), Relaxed);
                    let point = choice.split.filter(|_| choice.split == split).map(|_| self.point.load(Relaxed));
                    let mut chosen = directory.choose(name, Choice { split, point, ..choice }, now);
                    if let Ok(pick) = &mut chosen {
                        pick.route = route;
                    }
                    if let (Some(split), None) = (split, point) {
                        self.point.store(directory.last_point(split), Relaxed);
                    }
                    chosen.map_err(|reason| {
                        directory.error_of_split(split).map_or(Cause::NoRoute(reason), Cause::EmptySplit)
                    })
                }
                Destination::Server { datacenter, address } => {
                    directory.pick_at(datacenter, address, now).map_err(Cause::NoRoute)
                }
            }?;
            if self.request.waits {
                directory.waits(&mut pick);
            }
            Ok(pick)
        });
        match &picked {
            Ok(pick) if span.is_recording() => span.set("consul.server.name", pick.server.name.to_string()),
            Ok(_) => {}
            Err(_) => {
                span.set_error(Some("no_server"));
                self.router.unreachable.notify_one();
            }
        }
        picked
    }

    /// Returns the fitness of the best server that the call could move to from these.
    pub(crate) fn alternative_to(&self, servers: &[ServerId]) -> Fitness {
        if self.driver.rules.may_move() { self.best_other_than(servers) } else { Fitness::Down }
    }

    /// Returns the fitness of the best other server, even if the call has no hold time.
    pub(crate) fn best_other_than(&self, servers: &[ServerId]) -> Fitness {
        self.with_choice(servers, |choice| self.router.directory.lock().alternative(self.datacenter(), choice, now()))
    }

    pub(crate) fn waits_out_silence(&self) -> bool {
        !self.is_ordered
            && self.router.has_silent_server.load(Relaxed)
            && self.driver.rules.policy.rules().upkeep().waits_out_silence
    }

    pub(crate) fn with_budget<T>(&self, use_budget: impl FnOnce(&mut RetryBudget) -> T) -> T {
        use_budget(self.router.directory.lock().budget(self.datacenter()).unwrap_or(&mut RetryBudget::default()))
    }

    /// Returns true if a server that could not connect onwards may have tried another datacenter, and not its leader.
    /// No election helps then. A client need not know its datacenter's name, so a listed address in the error decides too.
    fn may_be_for_other_datacenter(&self, error: &str) -> bool {
        let directory = self.router.directory.lock();
        // A change of the keyring goes to all datacenters, and some of them may have applied it.
        self.driver.rules.persistence == Persistence::HoldAsRead && !self.request.repeatable
            || datacenter_of(self.request.body).is_some_and(|named| named.to_str_lossy() != self.datacenter())
                && !directory.has_server_named_in(self.datacenter(), error)
    }

    fn datacenter(&self) -> &str {
        let (Destination::Datacenter(datacenter) | Destination::Server { datacenter, .. }) = self.to;
        datacenter
    }
}

impl Drop for RoutedCall<'_> {
    fn drop(&mut self) {
        if !*self.is_finished.get_mut() {
            let now = now();
            let code = code_of_drop(self.driver.began, self.driver.deadline(now), now);
            self.finish(Some(FinalStatus::new(self.method, code)), now);
        }
    }
}

impl<E: Exchange> Picker for (&RoutedCall<'_>, &E) {
    type Reply = E::Output;

    async fn attempt(&self, driver: &Driver<'_>) -> Result<E::Output, FailedAttempt> {
        let (call, exchange) = *self;
        exchange.ready().await.map_err(|cause| FailedAttempt { was_sent: false, ..cause.into() })?;
        let pick = call.pick(if driver.is_first() { driver.began } else { now() })?;
        Attempt::new(call, pick).run(exchange).await
    }

    fn with_budget<T>(&self, use_budget: impl FnOnce(&mut RetryBudget) -> T) -> T {
        self.0.with_budget(use_budget)
    }

    fn random(&self) -> u64 {
        self.0.router.random()
    }

    fn remaining(&self, failure: &mut FailedAttempt) -> Remaining {
        let RoutedCall { router, to, driver, .. } = self.0;
        let Destination::Datacenter(datacenter) = *to else { return Remaining::Tried };
        if failure.cause.is_not_connected()
            && driver.rules.policy.rules().interpret(&failure.cause).fact == Fact::Refused
            && self.0.may_be_for_other_datacenter(failure.cause.message())
        {
            return Remaining::Nothing;
        }
        let best = self.0.with_choice(&[], |choice| router.directory.lock().best_fitness(datacenter, choice, now()));
        let skips_suspected = driver.attempts().is_past_hold();
        let waits_out_silence = self.0.waits_out_silence();
        let tried = driver.attempts().tried().to_vec();
        let dialling = driver.attempts().overdue().map(|(server, _)| server);
        let has_fixed_server = self.has_fixed_server();
        let directory = router.directory.lock();
        let untried = Choice {
            avoid: &tried,
            method: self.0.method,
            group: self.0.group.load(Relaxed),
            split: self.0.split(),
            waits_out_silence,
            skips_suspected,
            dialling,
            exclude: if skips_suspected { &tried } else { &[] },
            ..Choice::default()
        };
        let has_other = directory.best_fitness(datacenter, untried, now()).is_some_and(Fitness::is_untried);
        let remaining = match (best, &failure.server) {
            (Some(Fitness::Down), _) => Remaining::Nothing,
            // The retry of a write must not overtake a given-up write either.
            (_, Some((id, _))) if self.0.is_ordered && directory.is_pinned(datacenter, *id) => Remaining::Tried,
            _ if failure.cause.fact() == Fact::Refused && has_fixed_server => Remaining::Tried,
            (_, Some((id, _))) if has_other && directory.is_behind(datacenter, *id) => Remaining::WithLeader,
            (Some(Fitness::Fresh | Fitness::Refused), _) if has_other || !skips_suspected => Remaining::Healthy,
            _ if has_other => Remaining::Untried,
            _ => Remaining::Tried,
        };
        drop(directory);
        if remaining == Remaining::Tried && self.0.is_final_in_split(&failure.cause) {
            return Remaining::Nothing;
        }
        // Peers repeat a read after the text of a lost connection. If each attempt would wait, they are told that the datacenter is down.
        let is_harmless = driver.rules.is_repeatable || failure.cause.is_unsent();
        if remaining == Remaining::Nothing && !failure.cause.is_refused_or_closed() && is_harmless {
            *failure = Cause::NoRoute(NoRoute::NoServer).into();
        }
        if !driver.rules.policy.holds_empty_list() && matches!(failure.cause, Cause::NoRoute(NoRoute::NoServer)) {
            router.metrics.unavailable.increment(1);
            tracing::debug!(datacenter, "a call fails at once, because no server of its datacenter is reachable");
        }
        remaining
    }

    fn can_hedge(&self) -> bool {
        let (call, exchange) = *self;
        let skips_suspected = call.is_last_hedge(1);
        let alternative = call.with_choice(&[], |choice| {
            call.router.directory.lock().alternative(call.datacenter(), Choice { skips_suspected, ..choice }, now())
        });
        // Suspicion is a guess, and does not override a health report: the suspected server may well be serving.
        let is_none_serving = || {
            let choice = Choice { method: call.method, group: call.group.load(Relaxed), ..Choice::default() };
            call.router.directory.lock().alternative(call.datacenter(), choice, now()) >= Fitness::NotServing
        };
        exchange.can_hedge() && alternative < Fitness::Down && (!alternative.is_not_serving() || is_none_serving())
    }

    /// Keys and `FirstListed` have a documented order, which only a server's health changes.
    fn has_fixed_server(&self) -> bool {
        self.0.key.is_some() || self.0.router.directory.lock().has_fixed_order()
    }

    fn can_send_again(&self) -> bool {
        self.1.can_send_again()
    }

    async fn pause(&self, time: Duration) -> bool {
        // A server's pushback may have set the pause of the service config, so a new server does not cut it short.
        if self.0.driver.rules.policy.has_one_server() {
            sleep(time).await;
            return false;
        }
        let listed = self.0.router.listed.notified();
        // A server may have been listed since the call has found none.
        let is_listed = self.0.driver.attempts().made() == 0 && self.0.alternative_to(&[]) < Fitness::Down;
        is_listed || timeout(time, listed).await.is_ok()
    }
}
