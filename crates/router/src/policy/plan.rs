//! The rules of one call. They are decided here, once, and the engine reads nothing else about the caller.
use std::time::Duration;

use super::{Caller, Policy, RetryPolicy, query::Query, retry_policy::DEFAULT_ATTEMPTS};
use crate::Backoff;

/// Number of servers that a call of Consul's, or a watch, asks after a refusal before it pauses or fails.
const CONSUL_REFUSALS_MAX: u32 = 2;
const WATCH_REFUSALS_MAX: u32 = 3;

/// Attempts that a call may have. In every case, a call that is not repeatable is made again only if no server can have applied it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Persistence {
    /// Attempts go on, with pauses, for the [hold time](crate::RouterOptions::hold), or until the datacenter
    /// [is down](crate::Directory::pick).
    #[default]
    Hold,
    /// Each server is tried once, without a pause.
    EachServerOnce,
    /// There is one attempt.
    Once,
    /// No attempt follows a failure, but the call may go to another server while its server is suspected.
    UntilFailure,
    /// As [`Hold`](Self::Hold), and even a call that is not repeatable is made again after its connection has closed. Such a call may
    /// run twice, but it is never hedged. Consul's agent treats a few of its writes like this.
    HoldAndResend,
    /// As [`Hold`](Self::Hold), and a call that is not repeatable waits for a server as long as a read does. It is still sent only once.
    HoldAsRead,
}

/// Rules for the attempts of a call.
#[derive(Clone, Copy, Debug)]
pub struct CallRules<'p> {
    /// What the caller makes of failures.
    pub policy: &'p Policy,
    /// The call may be made again although a handler may have run.
    pub is_repeatable: bool,
    /// The call is a blocking query.
    pub waits: bool,
    /// Whether there are further attempts, and pauses.
    pub persistence: Persistence,
    /// Time for which a failing call is held.
    pub hold: Duration,
    /// Pauses between rounds of attempts.
    pub backoff: Backoff,
    /// Time limit of all attempts together. A blocking query has it anew at each attempt.
    pub timeout: Option<Duration>,
}

/// What only a router's calls add to their [`CallRules`].
#[derive(Clone, Copy, Default)]
pub(crate) struct PlanOptions<'p> {
    pub(crate) retry: Option<&'p RetryPolicy>,
    pub(crate) runs_max: Option<u32>,
    pub(crate) is_probe: bool,
    pub(crate) is_sticky: bool,
    /// The method and the body of a request whose server the router chooses.
    pub(crate) request: Option<(&'p str, &'p [u8])>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallKind {
    /// It may run twice.
    Read,
    /// A read that is answered when its result changes: a blocking query or a subscription.
    Watch,
    /// It runs at most once.
    Write,
    /// A write that must not overtake an earlier write, and so ignores suspicion.
    OrderedWrite,
    /// A ping or a check of one server.
    Probe,
}

/// The kind of a call, its limits, and what it may do.
#[derive(Clone, Copy, Debug)]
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
    /// Pauses between the dials of one server.
    pub(crate) redial: Backoff,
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

    /// A failed attempt may be followed by another.
    pub(crate) retries: bool,
    /// A round of failed attempts may be followed by a pause and another round.
    pub(crate) pauses: bool,
    /// Even a write is sent again after its connection has closed.
    pub(crate) resends_after_close: bool,
    /// The call may leave a suspected server, or start a hedged request beside it.
    pub(crate) may_move: bool,
    /// Servers are dialled beside the calls, which take only connections on which their server has responded.
    pub(crate) dials_in_background: bool,
    /// The call never waits for the pause between dials, like a gRPC call without wait-for-ready.
    pub(crate) fails_between_dials: bool,
    /// An unsent attempt goes to a healthy server rather than wait out that pause, or wait at a suspected server.
    pub(crate) skips_dial_pause: bool,
    /// The call does not wait for the servers of a split that [keeps its share](crate::Split::keeping_share).
    pub(crate) fails_with_split: bool,
    /// An empty list holds the call like an outage. Otherwise it is an error that the caller's peers expect at once.
    pub(crate) holds_empty_list: bool,
    /// The call stays with one server under every balancing policy.
    pub(crate) is_sticky: bool,
    /// An overdue dial goes on beside a hedged request. A sticky call even begins at its suspected server, because it would stay elsewhere.
    pub(crate) stays: bool,
    /// While a server is silent, the call dials the servers that refuse it rarely, and waits at the silent server instead.
    pub(crate) waits_out_silence: bool,
    /// As in gRFC A6, a handler's result ends the call whichever attempt has got it, and a successful retry costs no budget.
    pub(crate) takes_first_result: bool,
    /// A hedged request does not spend the last attempt on a suspected server.
    pub(crate) spares_last_attempt: bool,
    /// The backoff alone limits the load of a refused call, so its retry after a pause takes nothing from the retry budget.
    pub(crate) refusals_are_free: bool,
    /// A call whose next pause would pass its deadline fails at once with its last error, while its own caller still waits.
    pub(crate) reports_last_error: bool,
    /// The call has one server at a time. No new server ends its pauses, and that server is neither suspected nor in any metric.
    pub(crate) is_direct: bool,

    /// The call's failure can change the server of its caller's ordered writes, even if it is a read.
    pub(crate) keeps_write_order: bool,
    /// A response's final status counts for or against its server, and ends its span. Otherwise its head does.
    pub(crate) follows_final_status: bool,
    /// A caller that gives the call up without a response counts against its server.
    pub(crate) blames_drop: bool,
}

impl<'p> CallRules<'p> {
    /// Decides the rules of the call.
    pub(crate) fn plan(self, options: PlanOptions<'p>) -> CallPlan<'p> {
        let Self { policy, is_repeatable, waits, persistence, hold, backoff, timeout } = self;
        let (caller, kind) = (policy.caller, self.kind(options.is_probe));
        let is_service = caller == Caller::Service;
        // A watch of a user's service lives on through any number of failures, so gRFC A6 is not for it.
        let follows_a6 = is_service && !waits;
        let query =
            options.request.filter(|_| is_repeatable && !is_service).map(|(method, body)| Query::of(method, body));
        let is_sticky = options.is_sticky || query.is_some_and(|query| query.is_stale);
        let pauses = matches!(persistence, Persistence::Hold | Persistence::HoldAndResend | Persistence::HoldAsRead);
        let has_rounds = pauses || persistence == Persistence::EachServerOnce;
        let may_move = !hold.is_zero() && persistence != Persistence::Once;
        let fails_between_dials = caller.is_channel() || is_service && hold.is_zero();
        CallPlan {
            policy,
            persistence,
            kind,
            waits,
            query,
            timeout,
            send_within: None,
            hold,
            backoff,
            redial: policy.redial,
            retry: options.retry,
            attempts_max: options
                .retry
                .map_or(if follows_a6 { DEFAULT_ATTEMPTS } else { u32::MAX }, |it| it.max_attempts),
            runs_max: options.runs_max.unwrap_or(u32::MAX),
            refusals_max: self.refusals_max(),
            backs_off_after: if is_service && waits { DEFAULT_ATTEMPTS } else { u32::MAX },
            retries: !hold.is_zero() && has_rounds,
            pauses,
            resends_after_close: persistence == Persistence::HoldAndResend,
            may_move,
            dials_in_background: is_service,
            fails_between_dials,
            skips_dial_pause: kind != CallKind::OrderedWrite
                && (may_move || fails_between_dials && persistence != Persistence::Once),
            fails_with_split: false,
            holds_empty_list: is_service || caller == Caller::Follower,
            is_sticky,
            stays: is_sticky && waits,
            waits_out_silence: caller == Caller::Agent && kind != CallKind::OrderedWrite,
            takes_first_result: follows_a6,
            spares_last_attempt: follows_a6,
            // Consul's agent has no budget. With one, calls would fail while a limited server has room again.
            refusals_are_free: caller == Caller::Agent,
            reports_last_error: caller.is_consuls(),
            is_direct: caller.is_channel(),
            keeps_write_order: caller.keeps_write_order(),
            follows_final_status: is_service,
            blames_drop: follows_a6 && kind != CallKind::Probe,
        }
    }

    fn kind(self, is_probe: bool) -> CallKind {
        match (self.is_repeatable, self.waits) {
            _ if is_probe => CallKind::Probe,
            (true, false) => CallKind::Read,
            (true, true) => CallKind::Watch,
            (false, _) if self.policy.caller.keeps_write_order() => CallKind::OrderedWrite,
            (false, _) => CallKind::Write,
        }
    }

    fn refusals_max(self) -> u32 {
        match self.policy.caller {
            // The limit of attempts ends such a call.
            Caller::Service if !self.waits => u32::MAX,
            caller if caller.is_consuls() => CONSUL_REFUSALS_MAX,
            _ => WATCH_REFUSALS_MAX,
        }
    }
}

impl CallPlan<'_> {
    /// Returns true if the call may be made again although a handler may have run.
    pub(crate) fn is_repeatable(&self) -> bool {
        !matches!(self.kind, CallKind::Write | CallKind::OrderedWrite)
    }

    /// Returns true if the call goes to a user's service, and not to Consul.
    pub(crate) fn is_for_service(&self) -> bool {
        self.policy.caller == Caller::Service
    }

    /// Returns true for a write that its server forwards to all datacenters, as a change of the keyring is.
    pub(crate) fn goes_to_all_datacenters(&self) -> bool {
        self.persistence == Persistence::HoldAsRead && !self.is_repeatable()
    }
}
