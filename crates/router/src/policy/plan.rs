//! The rules of one call. They are decided here, once, and the engine reads nothing else about the caller.
use std::time::Duration;

use super::{
    Affinity, CallKind, Caller, Commit, Dialling, Evidence, Failover, Policy, Retries, Throttling, WaitForReady,
    query::Query,
};
use crate::{
    Backoff, Persistence, RetryPolicy,
    request::{Purpose, RpcRequest, Target, retry_policy::DEFAULT_ATTEMPTS},
    routes::RequestHead,
};

/// Number of servers that a call of Consul's, or a watch, asks after a refusal before it pauses or fails.
const CONSUL_REFUSALS_MAX: u32 = 2;
const WATCH_REFUSALS_MAX: u32 = 3;

const NO_PAUSE: Backoff = Backoff { first: Duration::ZERO, most: Duration::ZERO };

/// The kind of a call, its limits, and what it may do. Its driver owns it, and only ever lends it for reading.
#[derive(Debug)]
pub(crate) struct CallPlan<'p> {
    pub(super) policy: &'p Policy,
    pub(super) persistence: Persistence,
    pub(crate) kind: CallKind,
    /// The call may wait at its server, so its time says nothing about that server, and each attempt has the whole timeout.
    pub(crate) waits: bool,
    /// What a read of Consul's asks for, so that its replies can be compared.
    pub(crate) query: Option<Query>,

    /// Time limit of all attempts together.
    pub(crate) timeout: Option<Duration>,
    /// Time limit until the request is sent.
    pub(crate) send_within: Option<Duration>,
    /// Time for which a failing call is held.
    pub(crate) hold: Duration,
    /// Pauses between rounds of attempts.
    pub(crate) backoff: Backoff,
    /// The statuses after which the user wants another attempt.
    pub(crate) retry: Option<&'p RetryPolicy>,
    /// Most attempts that a server has received.
    pub(crate) attempts_max: u32,
    /// Most attempts that may have reached a handler. Refusals do not count here.
    pub(crate) runs_max: u32,
    /// Most servers that refuse the call between two pauses.
    pub(crate) refusals_max: u32,
    /// Failed attempts after which a call without a limit of attempts backs off, in case its request harms the servers.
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
    /// Decides the rules of a call. `hold` and `backoff` are its caller's settings, and `route_timeout` is its route's.
    pub(crate) fn new(
        policy: &'p Policy,
        request: &RpcRequest<'p>,
        hold: Duration,
        backoff: Backoff,
        route_timeout: Option<Duration>,
    ) -> Self {
        let (caller, waits, retry) = (policy.caller, request.waits, request.options.retry);
        let is_service = caller == Caller::Service;
        // A watch of a user's service lives on through any number of failures, so gRFC A6 is not for it.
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
                // The limit of attempts ends such a call.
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
                // Such a call would otherwise fail at one server beside a healthy one.
                _ if wait_for_ready == WaitForReady::Off => Failover::WhileUnsent,
                _ => Failover::Off,
            },
            commit: if follows_a6 { Commit::FirstFatalStatus } else { Commit::OldestAttempt },
            throttling: match caller {
                _ if follows_a6 => Throttling::FailedRetries,
                // Consul's agent has no budget. With one, calls would fail while a limited server has room again.
                Caller::Agent => Throttling::ExceptRefusals,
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
                // The router's own probes and a user's watches are given up for reasons that say nothing about their server.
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

    /// Returns true if an unsent attempt may go to a healthy server.
    pub(crate) fn leaves_while_unsent(&self) -> bool {
        self.failover != Failover::Off && self.kind != CallKind::OrderedWrite
    }

    /// Returns true if an overdue dial goes on beside a hedged request.
    pub(crate) fn keeps_dial(&self) -> bool {
        matches!(self.affinity, Affinity::StickyWatch | Affinity::KeepsDial)
    }

    /// Returns true if the call has no other server than its present one.
    pub(crate) fn is_direct(&self) -> bool {
        matches!(self.dialling, Dialling::OneServer | Dialling::GivenPeer)
    }

    /// Returns the pauses between the dials of one server.
    pub(crate) fn redial(&self) -> Backoff {
        if self.dialling == Dialling::GivenPeer { NO_PAUSE } else { self.policy.redial }
    }

    /// Returns true if the call's failure can change the server of its caller's ordered writes, even if it is a read.
    pub(crate) fn keeps_write_order(&self) -> bool {
        self.policy.caller.keeps_write_order()
    }

    /// Returns true if the caller wants the last error rather than a timeout. Its own caller may still wait, and decides by that error.
    pub(crate) fn reports_last_error(&self) -> bool {
        self.policy.caller.is_consuls()
    }
}

/// Returns the time limit of all attempts, and the limit until the request is sent.
fn time_limits(request: &RpcRequest<'_>, route_timeout: Option<Duration>) -> (Option<Duration>, Option<Duration>) {
    let RpcRequest { timeout, send_within, .. } = *request;
    let Some(of_route) = route_timeout else { return (timeout, send_within) };
    let shortened = |limit: Option<Duration>| Some(limit.map_or(of_route, |limit| limit.min(of_route)));
    match request.head() {
        // The transport applies the route's timeout once the request is sent.
        #[cfg(feature = "grpc")]
        RequestHead::Http(_) => (timeout, shortened(send_within)),
        RequestHead::NetRpc { .. } if request.to.is_choice() && !request.waits => (shortened(timeout), send_within),
        _ => (timeout, send_within),
    }
}

impl Caller {
    fn kind_of(self, request: &RpcRequest<'_>) -> CallKind {
        match (request.is_repeatable, request.waits) {
            _ if request.purpose == Purpose::Probe => CallKind::Probe,
            (true, false) => CallKind::Read,
            (true, true) => CallKind::Watch,
            _ if self.keeps_write_order() || matches!(request.to, Target::Peer(_)) => CallKind::OrderedWrite,
            _ => CallKind::Write,
        }
    }

    /// Only a read that may go to several of Consul's servers can see their state go back.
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
