//! Sends calls to the servers through the router, within the agent's rate and time limits, and detects outages in which no server
//! responds.
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use fastrand::Rng;
use futures_util::future::BoxFuture;
use metrics::Counter;
use parking_lot::Mutex;
use proconsul_backend::CallError;
use proconsul_mux::Route;
use proconsul_router::{
    Backoff, CLIENT_IDLE_MAX, CONNECT_TIMEOUT, Cause, Connect, Destination, Directory, ErrorChain, Opened, Order,
    Outgoing, Persistence, Policy, PoolOptions, RouteError, Router, RouterOptions,
    internal::{CALL_BACKOFF, PolicyExt, RouterExt, SILENCE, TRIAL_PAUSE_MAX, TimeLimits},
};
use proconsul_structs::is_repeatable;
use proconsul_types::{
    MethodRow, Operation, WireText,
    internal::{TokenBucket, metric, token_limit},
};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use crate::remote::{
    RateLimit, RemoteSettings,
    encoded::QueryKey,
    upstream::{OTHER_DATACENTER_REFRESH_WAIT, Upstream},
};

/// Agents a second that return to the servers after a long outage.
const RETURNING_PER_SECOND: u32 = 50;

/// Limits of the time over which they return.
const RETURN_SPREAD_MIN: Duration = Duration::from_secs(2);
pub(crate) const RETURN_SPREAD_MAX: Duration = Duration::from_secs(60);

/// The call by which a server shows that it responds.
const PING: Outgoing<'_> = Outgoing {
    method: "Status.Ping",
    body: &[0x80],
    repeatable: true,
    waits: false,
    timeout: Some(CONNECT_TIMEOUT),
    caller: None,
};

/// Phrases by which a server reports that it could not forward a call.
const NOT_FORWARDED: [&str; 2] = ["rpc error getting client", "i/o deadline reached"];

/// The servers of the agent's datacenter.
pub(crate) struct Servers {
    pub(crate) router: Router,
    pub(crate) datacenter: Arc<str>,
    limits: Mutex<Limits>,
    random: Mutex<Rng>,
    cluster_size: AtomicUsize,
    /// While trying the servers takes long and reaches none: the start of the first call that found this out.
    outage_since: watch::Sender<Option<Instant>>,
    calls: Counter,
    exceeded: Counter,
    failed: Counter,
}

struct Limits {
    times: TimeLimits,
    bucket: Option<TokenBucket>,
}

/// A call that failed.
#[derive(Clone, Debug)]
pub(crate) struct CallFailure {
    pub(crate) error: CallError,
    /// True if the failure says nothing about the request: no server was reached, or none could serve it now.
    pub(crate) is_transient: bool,
    /// True if a server has responded with this error, and so has paid for the attempt.
    pub(crate) is_response: bool,
}

/// An encoded request.
#[derive(Clone, Copy)]
pub(crate) struct Request<'a> {
    pub(crate) method: &'static MethodRow,
    pub(crate) body: &'a [u8],
    /// The request is a blocking query.
    pub(crate) waits: bool,
    pub(crate) persistence: Persistence,
    pub(crate) deadline: Option<Instant>,
}

impl Servers {
    pub(crate) fn new(settings: &RemoteSettings, connect: impl Connect) -> Self {
        let mut random = Rng::with_seed(settings.seed);
        let datacenter = settings.datacenter.to_str_lossy();
        let directory = Directory::new(&datacenter, &settings.node.to_str_lossy(), Order::Balanced, random.u64(..));
        let options = RouterOptions {
            pool: PoolOptions { idle_max: CLIENT_IDLE_MAX, ..PoolOptions::default() },
            hold: settings.time_limits.hold,
            backoff: CALL_BACKOFF,
            seed: random.u64(..),
        };
        Self {
            router: Router::with_policy(
                directory.sticky().with_leader_checks(),
                connect,
                options,
                Policy::CONSUL_AGENT,
            ),
            datacenter: datacenter.into(),
            limits: Mutex::new(Limits { times: settings.time_limits, bucket: settings.rpc_rate.bucket() }),
            random: Mutex::new(random),
            cluster_size: AtomicUsize::new(1),
            outage_since: watch::Sender::new(None),
            calls: metrics::counter!(metric::CLIENT_RPC.name),
            exceeded: metrics::counter!(metric::CLIENT_RPC_EXCEEDED.name),
            failed: metrics::counter!(metric::CLIENT_RPC_FAILED.name),
        }
    }

    pub(crate) fn set_rate(&self, limit: RateLimit) {
        self.limits.lock().bucket = limit.bucket();
    }

    pub(crate) fn set_call_timeout(&self, timeout: Duration) {
        self.limits.lock().times.call_timeout = timeout;
    }

    pub(crate) fn set_cluster_size(&self, members: usize) {
        self.cluster_size.store(members, Relaxed);
    }

    pub(crate) fn any(&self) -> Destination<'_> {
        Destination::Datacenter(&self.datacenter)
    }

    /// Counts a call against `limits.rpc_rate`, and returns the time limits.
    pub(crate) fn admit(&self) -> Result<TimeLimits, CallFailure> {
        self.calls.increment(1);
        let mut limits = self.limits.lock();
        if limits.bucket.as_mut().is_some_and(|bucket| !bucket.take(Instant::now().into_std())) {
            self.exceeded.increment(1);
            return Err(CallFailure::transient(WireText::RPC_RATE_EXCEEDED));
        }
        Ok(limits.times)
    }

    /// Takes a call out of the count of `limits.rpc_rate` again.
    fn give_back(&self) {
        self.limits.lock().bucket.iter_mut().for_each(TokenBucket::give_back);
    }

    /// Makes a call.
    pub(crate) async fn call(&self, request: Request<'_>) -> Result<Bytes, CallFailure> {
        let Request { method, body, waits, persistence, deadline } = request;
        let limit = self.admit()?.of(method, body);
        let began = Instant::now();
        let timeout = limit.into_iter().chain(deadline.map(|deadline| deadline.saturating_duration_since(began))).min();
        let call = Outgoing {
            method: method.name,
            body,
            repeatable: is_repeatable(method.name, body),
            waits,
            timeout,
            caller: None,
        };
        let error = match self.router.send(self.any(), call, persistence.into()).await {
            Ok(reply) => {
                self.set_outage(None);
                return Ok(detached(reply));
            }
            Err(error) => RouteError::from(error),
        };
        self.failed.increment(1);
        match &error {
            RouteError::Call { cause: Cause::Answered(text), .. } => {
                self.set_outage(None);
                // A token that is over its own limit must not use up the agent's rate for other tokens.
                if token_limit::is_error(text.as_str().as_bytes()) {
                    self.give_back();
                }
            }
            // As in Consul, a call without a server does not count.
            RouteError::NoRoute(_) => self.give_back(),
            // Connections that are refused cost a caller nothing, so they need no shortcut.
            RouteError::Call { cause: Cause::Frozen(_) | Cause::Dial(_), .. }
                if persistence == Persistence::EachServerOnce && began.elapsed() >= SILENCE =>
            {
                self.set_outage(Some(began));
            }
            _ => {}
        }
        // The server's error may repeat a secret that a user gave in place of an ID.
        let text = || {
            proconsul_backend::audit::hide_ids(
                &ErrorChain(&error).to_string(),
                proconsul_backend::audit::Ids::Unchecked,
            )
        };
        tracing::debug!(method = method.name, error = %text(), "a call to the servers failed");
        Err(CallFailure::of(&error))
    }

    /// Pings the servers in turn, and returns true if one responds. That server is then the first of the router's list.
    async fn ping(&self) -> bool {
        let result = self.router.send(self.any(), PING, Persistence::EachServerOnce.into()).await;
        result.err().is_none_or(|error| matches!(error.cause, Cause::Answered(_)))
    }

    /// Connects on a route of the port to a server that has just responded to a ping. A frozen server would accept the connection.
    pub(crate) async fn open(&self, route: Route) -> Result<Opened, CallFailure> {
        let opened = self.router.open_with(self.any(), route, Persistence::EachServerOnce);
        opened.await.map_err(|error| CallFailure::of(&error))
    }

    fn set_outage(&self, since: Option<Instant>) {
        let is_change = |current: &Option<Instant>| current.is_some() != since.is_some();
        let replace = |current: &mut Option<Instant>| is_change(current) && std::mem::replace(current, since) != since;
        if is_change(&self.outage_since()) && self.outage_since.send_if_modified(replace) {
            match since {
                Some(_) => tracing::warn!("no server responds: cached reads get their last replies"),
                None => tracing::info!("a server responds again"),
            }
        }
    }

    /// Pings the servers during each outage until one responds. It never returns.
    pub(crate) async fn probe_during_outages(&self) {
        let mut outages = self.outage_since.subscribe();
        while outages.wait_for(Option::is_some).await.is_ok() {
            let mut failures = 0_u32;
            while self.outage_since().is_some() {
                failures = failures.saturating_add(1);
                sleep(self.pause_after(failures, TRIAL_PAUSE_MAX)).await;
                if self.ping().await {
                    self.set_outage(None);
                }
            }
        }
    }

    /// Returns a random pause of background work that has failed so many times in a row, no longer than `most`.
    ///
    /// Pauses grow to a length that depends on the size of the cluster, so that the agents of a large one do not return together.
    pub(crate) fn pause_after(&self, failures: u32, most: Duration) -> Duration {
        let members = u32::try_from(self.cluster_size.load(Relaxed)).unwrap_or(u32::MAX);
        let spread =
            (Duration::from_secs(1) * members / RETURNING_PER_SECOND).clamp(RETURN_SPREAD_MIN, RETURN_SPREAD_MAX);
        Backoff { first: spread / 32, most: spread.min(most) }.pause(failures, self.random())
    }

    fn random(&self) -> u64 {
        self.random.lock().u64(..)
    }
}

impl Upstream for Servers {
    fn send<'a>(&'a self, request: Request<'a>) -> BoxFuture<'a, Result<Bytes, CallFailure>> {
        Box::pin(self.call(request))
    }

    fn time_limits(&self) -> TimeLimits {
        self.limits.lock().times
    }

    fn refresh_wait(&self, key: &QueryKey) -> Duration {
        let wait = self.time_limits().max_query_time;
        if key.is_in(self.datacenter.as_bytes()) { wait } else { wait.min(OTHER_DATACENTER_REFRESH_WAIT) }
    }

    fn outage_since(&self) -> Option<Instant> {
        *self.outage_since.borrow()
    }

    fn stalls(&self) -> Option<watch::Receiver<bool>> {
        Some(self.router.stalls())
    }

    fn retry_pause(&self, failures: u32) -> Duration {
        self.pause_after(failures, Duration::MAX)
    }

    fn random_fraction(&self) -> f64 {
        self.random.lock().f64()
    }
}

impl CallFailure {
    pub(crate) fn transient(text: WireText) -> Self {
        Self { error: CallError::Failed(String::from(text).into()), is_transient: true, is_response: false }
    }

    /// Classifies the router's error. Its text is what Consul's client agent reports, with `rpc error making call: ` in front of a
    /// server's own text.
    pub(crate) fn of(error: &RouteError) -> Self {
        match error {
            RouteError::NoRoute(_) => Self::transient(WireText::NO_SERVERS),
            RouteError::Call { cause: Cause::Answered(_), .. } => {
                Self { is_response: true, ..Self::of_forwarded(Self::transient(error.wire_text()).error) }
            }
            RouteError::Call { .. } => Self::transient(error.wire_text()),
        }
    }

    /// Classifies the error of a server, which may have forwarded the call.
    pub(crate) fn of_forwarded(error: CallError) -> Self {
        let text = error.to_string();
        let is_transient = NOT_FORWARDED.iter().any(|phrase| text.contains(phrase))
            || token_limit::is_error(text.as_bytes())
            || Cause::from(WireText::other(text)).advice(Operation::Read).may_retry();
        // An ACL error quotes names that a user chose, which may contain any phrase.
        Self { is_transient: is_transient && !error.kind().is_acl_error(), error, is_response: false }
    }
}

impl From<CallFailure> for CallError {
    fn from(failure: CallFailure) -> Self {
        failure.error
    }
}

/// Copies a small reply out of its stream's buffer. The strings of a decoded reply are slices of it, so each cached token and leaf
/// would otherwise keep a whole buffer alive.
fn detached(reply: Bytes) -> Bytes {
    const COPIED_BYTES_MAX: usize = 8 * 1024;
    if reply.len() <= COPIED_BYTES_MAX { Bytes::copy_from_slice(&reply) } else { reply }
}
