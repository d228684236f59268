//! Derives one call's timeouts and its rules for retries, hedging and dialling, from the request and from the kind of client that makes it.
//!
//! The retry and routing code reads only these rules, and never the kind of client.
use std::time::Duration;

use super::{
    Affinity, CallKind, CallerKind, Commit, Dialling, Evidence, Failover, Policy, Retries, Throttling, WaitForReady,
    query::Query,
};
use crate::{
    Backoff, Persistence, RetryPolicy,
    request::{Purpose, RpcRequest, Target, retry_policy::DEFAULT_ATTEMPTS},
    routes::RequestHead,
};

/// Number of servers that may reject a call to Consul before the call backs off or fails. Blocking queries and subscriptions have a
/// separate limit.
const CONSUL_REFUSALS_MAX: u32 = 2;
const WATCH_REFUSALS_MAX: u32 = 3;

const NO_PAUSE: Backoff = Backoff { first: Duration::ZERO, most: Duration::ZERO };

/// The kind of a call, its limits, and its rules for retries and hedging. The call's retry loop owns this plan, which never changes.
#[derive(Debug)]
pub(crate) struct CallPlan<'p> {
    pub(super) policy: &'p Policy,
    pub(super) persistence: Persistence,
    pub(crate) kind: CallKind,
    /// The call may block at its server, as a blocking query does. Its duration is then no measure of the server's latency, and each
    /// attempt gets the full timeout.
    pub(crate) waits: bool,
    /// For a read from Consul, the identity of the query. It is used to compare the reply's index with earlier replies to the same query.
    pub(crate) query: Option<Query>,

    /// Time limit of all attempts together.
    pub(crate) timeout: Option<Duration>,
    /// Time limit until the request is sent.
    pub(crate) send_within: Option<Duration>,
    /// The hold time: for how long a failing call is retried.
    pub(crate) hold: Duration,
    /// The backoff after the call has tried the available servers without success, before it tries them again.
    pub(crate) backoff: Backoff,
    /// The user's retry policy, which lists the retryable statuses.
    pub(crate) retry: Option<&'p RetryPolicy>,
    /// Maximum number of attempts that servers receive, including attempts that they reject.
    pub(crate) attempts_max: u32,
    /// Maximum number of attempts that may reach a handler. Rejected attempts do not count.
    pub(crate) runs_max: u32,
    /// Number of rejections after which the call stops trying other servers at once, and backs off before each further attempt or fails.
    pub(crate) refusals_max: u32,
    /// Number of failed attempts after which a call with unlimited attempts backs off before each retry, in case its request is what makes
    /// the servers fail.
    pub(crate) backs_off_after: u32,

    pub(crate) retries: Retries,
    pub(crate) failover: Failover,
    pub(crate) commit: Commit,
    pub(crate) throttling: Throttling,
    pub(crate) wait_for_ready: WaitForReady,
    pub(crate) dialling: Dialling,
    pub(crate) affinity: Affinity,
    pub(crate) evidence: Evidence,
}

impl<'p> CallPlan<'p> {
    /// Derives a call's time limits and its rules for retries, hedging and dialling.
    ///
    /// `hold` is the time for which a failing call is retried, and `backoff` the pause before it tries the same servers again.
    /// `route_timeout` is the request timeout of the routing rule that the call matches.
    pub(crate) fn new(
        policy: &'p Policy,
        request: &RpcRequest<'p>,
        hold: Duration,
        backoff: Backoff,
        route_timeout: Option<Duration>,
    ) -> Self {
        let (caller, waits, retry) = (policy.caller, request.waits, request.options.retry);
        let is_service = caller == CallerKind::Service;
        // gRPC's retry limits (gRFC A6) apply to calls to a user's service, except long polls (`waits`), which must survive any number of
        // failures.
        let follows_a6 = is_service && !waits;
        let persistence = if request.to.is_choice() { request.options.persistence } else { Persistence::Once };
        let (kind, query) = (caller.kind_of(request), caller.query_of(request));
        let wait_for_ready = caller.wait_for_ready(request, kind, hold);
        let (timeout, send_within) = time_limits(request, route_timeout);
        Self {
            policy,
            persistence,
            kind,
            waits,
            query,
            timeout,
            send_within,
            hold,
            backoff,
            retry,
            attempts_max: retry.map_or(if follows_a6 { DEFAULT_ATTEMPTS } else { u32::MAX }, |it| it.max_attempts),
            runs_max: request.runs_max,
            refusals_max: match caller {
                // A call under gRPC's retry rules (gRFC A6) needs no separate limit on how many servers may reject it, because rejected
                // attempts count towards `attempts_max`.
                _ if follows_a6 => u32::MAX,
                _ if caller.is_consuls() => CONSUL_REFUSALS_MAX,
                _ => WATCH_REFUSALS_MAX,
            },
            backs_off_after: if is_service && waits { DEFAULT_ATTEMPTS } else { u32::MAX },
            retries: match persistence {
                _ if hold.is_zero() => Retries::Transparent,
                Persistence::Once | Persistence::UntilFailure => Retries::Transparent,
                Persistence::EachServerOnce => Retries::EachServerOnce,
                Persistence::Hold | Persistence::HoldAndResend | Persistence::HoldAsRead => Retries::WithBackoff,
            },
            failover: match persistence {
                Persistence::Once => Failover::Off,
                _ if !hold.is_zero() => Failover::Hedging,
                // This call is not retried, and does not wait for a connection. So let it switch servers as long as its request has not
                // been sent. Otherwise it would fail at an unreachable server although a healthy server is available.
                _ if wait_for_ready == WaitForReady::Off => Failover::WhileUnsent,
                _ => Failover::Off,
            },
            commit: if follows_a6 { Commit::FirstFatalStatus } else { Commit::OldestAttempt },
            throttling: match caller {
                _ if follows_a6 => Throttling::FailedRetries,
                // Consul's agent has no retry budget. If retries of rate-limited calls were charged to this router's budget, they could
                // exhaust it and fail although the server has capacity again.
                CallerKind::Agent => Throttling::ExceptRefusals,
                _ => Throttling::AllRetries,
            },
            wait_for_ready,
            dialling: match request.to {
                Target::Peer(_) => Dialling::GivenPeer,
                _ if is_service => Dialling::InBackground,
                _ if caller.is_channel() => Dialling::OneServer,
                _ => Dialling::ByAttempt,
            },
            affinity: match request.options.is_sticky || query.is_some_and(|query| query.is_stale) {
                true if waits => Affinity::StickyWatch,
                true => Affinity::Sticky,
                false if request.purpose == Purpose::ProxiedConnection => Affinity::KeepsDial,
                false => Affinity::None,
            },
            evidence: match kind {
                _ if !is_service => Evidence::ResponseHead,
                // The router's own pings and checks, and long polls (`waits`), are cancelled for reasons unrelated to their server. So
                // dropping one must not count against that server in outlier detection.
                CallKind::Probe => Evidence::FinalStatus,
                _ if waits => Evidence::FinalStatus,
                _ => Evidence::FinalStatusOrDrop,
            },
        }
    }

    /// Returns true if the call may be made again although a handler may have run.
    pub(crate) fn is_repeatable(&self) -> bool {
        !matches!(self.kind, CallKind::Write | CallKind::OrderedWrite)
    }

    /// Returns true if even a write is sent again after its connection has closed.
    pub(crate) fn resends_after_close(&self) -> bool {
        self.persistence == Persistence::HoldAndResend
    }

    /// Returns true for a write that its server forwards to all datacenters, as a change of the keyring is.
    pub(crate) fn goes_to_all_datacenters(&self) -> bool {
        self.persistence == Persistence::HoldAsRead && !self.is_repeatable()
    }

    /// Returns true if an attempt that has not sent its request yet may move from a failing server to a healthy server.
    pub(crate) fn leaves_while_unsent(&self) -> bool {
        self.failover != Failover::Off && self.kind != CallKind::OrderedWrite
    }

    /// Returns true if an attempt keeps waiting for a slow dial while a hedged request tries another server, rather than abandon the dial.
    pub(crate) fn keeps_dial(&self) -> bool {
        matches!(self.affinity, Affinity::StickyWatch | Affinity::KeepsDial)
    }

    /// Returns true if the call has exactly one possible server, so that the router has no choice to make.
    pub(crate) fn is_direct(&self) -> bool {
        matches!(self.dialling, Dialling::OneServer | Dialling::GivenPeer)
    }

    /// Returns the reconnect backoff, which delays the next dial to a server after a failed dial.
    pub(crate) fn redial(&self) -> Backoff {
        if self.dialling == Dialling::GivenPeer { NO_PAUSE } else { self.policy.redial }
    }

    /// Returns true if the caller keeps its writes in order by sending them all to one server. Any failed call of such a caller, even a
    /// read, can change which server that is.
    pub(crate) fn keeps_write_order(&self) -> bool {
        self.policy.caller.keeps_write_order()
    }

    /// Returns true if a call that runs out of time should fail with its last error, and not with a timeout.
    ///
    /// The call may have been forwarded for a peer that is still waiting, and that peer decides by the error whether to retry.
    pub(crate) fn reports_last_error(&self) -> bool {
        self.policy.caller.is_consuls()
    }
}

/// Returns the timeout of the whole call and the time limit for sending its request, after applying the timeout of the call's route.
fn time_limits(request: &RpcRequest<'_>, route_timeout: Option<Duration>) -> (Option<Duration>, Option<Duration>) {
    let RpcRequest { timeout, send_within, .. } = *request;
    let Some(of_route) = route_timeout else { return (timeout, send_within) };
    let shortened = |limit: Option<Duration>| Some(limit.map_or(of_route, |limit| limit.min(of_route)));
    match request.head() {
        // For HTTP, the routing rule's timeout here limits only the time until the request is sent. The HTTP client code then applies it
        // again to the wait for the response.
        #[cfg(feature = "grpc")]
        RequestHead::Http(_) => (timeout, shortened(send_within)),
        RequestHead::NetRpc { .. } if request.to.is_choice() && !request.waits => (shortened(timeout), send_within),
        _ => (timeout, send_within),
    }
}

impl CallerKind {
    fn kind_of(self, request: &RpcRequest<'_>) -> CallKind {
        match (request.is_repeatable, request.waits) {
            _ if request.purpose == Purpose::Probe => CallKind::Probe,
            (true, false) => CallKind::Read,
            (true, true) => CallKind::Watch,
            _ if self.keeps_write_order() || matches!(request.to, Target::Peer(_)) => CallKind::OrderedWrite,
            _ => CallKind::Write,
        }
    }

    /// Returns a key that identifies repetitions of the same query, if the router must check that the Raft index of its replies does not go
    /// backwards.
    ///
    /// That can happen only to a read for which the router chooses among Consul's servers.
    fn query_of(self, request: &RpcRequest<'_>) -> Option<Query> {
        let body = request.content.encoded();
        let is_compared = self != Self::Service && request.is_repeatable && request.to.is_choice() && !body.is_empty();
        is_compared.then(|| Query::of(request.header.method, body))
    }

    fn wait_for_ready(self, request: &RpcRequest<'_>, kind: CallKind, hold: Duration) -> WaitForReady {
        match (self, request.purpose) {
            _ if self.is_channel() => WaitForReady::Off,
            (Self::Service, _) if hold.is_zero() => WaitForReady::Off,
            (_, Purpose::ProxiedRequest | Purpose::ProxiedConnection) => WaitForReady::UnlessSplitFails,
            (Self::Agent, _) if kind != CallKind::OrderedWrite => WaitForReady::AtSilentServer,
            _ => WaitForReady::On,
        }
    }
}
