//! Classifies a failed attempt: whether the call may have run, whether and where to retry it, and what the failure says about the server.
//!
//! `failures.md`, beside this file, shows the result for each kind of failure and caller.
use std::time::Duration;

use proconsul_types::{Advice, Operation, WireText};
use proconsul_yamux::OpenError;

use super::{CallPlan, CallerKind};
use crate::{
    Backoff, Code, NoRoute, Persistence,
    cause::{Cause, Fact, Pushback, texts::is_denial},
};

/// A timeout counts against the server only if the call's time limit was at least this long. A shorter limit may simply have been too
/// tight.
const TELLING_TIMEOUT: Duration = Duration::from_secs(1);

/// Time for which an agent retries an unsent write while every server closes the agent's connections.
///
/// Consul's agent fails such a write at once, so that the holder of a lock learns of the outage early. This time is kept short for the same
/// reason, but lets the write outlast one reconnect backoff.
const CLOSED_WRITE_HOLD: Duration = Duration::from_secs(1);

/// Consul's first backoff after a rejected call is the hold time (`rpc_hold_timeout`) divided by this number.
const FIRST_PAUSE_DIVISOR: u32 = 16;

/// What a failed attempt means under the caller's policy. It is computed once, when the attempt ends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Classification {
    /// Whether the call may have run. A policy that knows Consul's error texts can sometimes rule that out where the transport cannot.
    pub(crate) fact: Fact,
    /// Whether and where to retry the call. This never makes a write run twice, because the retry logic first checks whether the call may
    /// already have run (the field `fact`).
    pub(crate) remedy: Remedy,
    /// What the failure says about the server.
    pub(crate) server: ServerEffect,

    pub(crate) code: Code,
    /// The server has rejected the call without trying it.
    pub(crate) is_refusal: bool,
    /// The failure is a handler's error that no retry would change. It is the call's result, just as a reply would be.
    pub(crate) is_result: bool,
    /// A middleware layer has rejected the caller or the request itself, so every other server would reject it too.
    pub(crate) is_layers_answer: bool,
    /// A connection has closed: either this client's connection, or the connection on which the server had forwarded the call.
    pub(crate) has_closed: bool,
    /// The connection was lost, or the status may come from a proxy that has lost its connection to the backend.
    pub(crate) may_be_lost: bool,
    /// The other servers are likely to fail the call too. So the call tries only a few servers at once, and then backs off before each
    /// retry.
    pub(crate) is_paced: bool,
    pub(crate) pushback: Option<Pushback>,

    /// Time for which the call is retried.
    pub(crate) hold: Duration,
    /// The call is a blocking query that is retried until its own timeout, if that is later than the end of the usual retry period
    /// (`hold`).
    pub(crate) holds_query: bool,
    /// The period for which the call is retried (`hold`) is measured from the start of the failed attempt, and not from its end.
    pub(crate) counts_first_attempt: bool,
    /// The backoff between rounds of attempts.
    pub(crate) backoff: Backoff,
    /// If the last backoff would outlast the period for which the call is retried (`hold`), it is shortened, so that a server which
    /// recovers late still gets the call.
    ///
    /// If this is false, the call fails without that last backoff.
    pub(crate) shortens_last_pause: bool,
}

/// What may help after a failed attempt, if the call may be made again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Remedy {
    /// Do not retry. The caller gets the error.
    Report,
    /// Retry at once at an untried server. If there is none, back off.
    OtherServer,
    /// Like `OtherServer`, but an untried server is dialled even if retries are turned off for the call.
    DialOtherServer,
    /// Retry at once at an untried server. If there is none, return the error.
    OtherServerOrReport,
    /// Retry at once at an untried server that is healthy, so that the retry does not have to wait. If there is none, return the error.
    HealthyServerOrReport,
    /// Back off before the retry, because no other server would do better at the moment.
    Pause,
    /// Back off and retry, to wait for the election of a new leader.
    AwaitLeader,
    /// Retry at once at a server that has not yet refused the call as "not the leader". If none is left, back off to wait for an election.
    FindLeader,
    /// Retry by the rules of the gRPC service config, which replace the usual backoff and hold time. The value is a fixed delay, such as a
    /// server's pushback. `None` means a random backoff.
    #[cfg_attr(not(feature = "grpc"), allow(dead_code, reason = "only a gRPC channel has it"))]
    ServiceConfig(Option<Duration>),
}

impl From<Advice> for Remedy {
    fn from(advice: Advice) -> Self {
        match advice {
            Advice::AskAnother => Self::OtherServer,
            Advice::TryLater => Self::Pause,
            _ => Self::Report,
        }
    }
}

/// What a failure says about the health of its server. Independently of this, outlier detection counts the failure's status code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServerEffect {
    /// The failure says nothing about the server: its reason lies in this client, or concerns only one stream.
    None,
    /// The server has responded, and keeps its position in the list of servers.
    Responded,
    /// The server has responded with an error, and the next calls try another server first.
    LosesPlace,
    /// The server has said that it cannot serve calls at present. The next calls try another server first.
    CannotServe,
    /// The server has said that it has no Raft leader. The next calls try another server first.
    LacksLeader,
    /// The connection to the server cannot take any more streams.
    Full,
    /// The call has timed out. That alone does not count against the server: pings on the connection show whether the server is dead.
    Late,
    /// The call has timed out. If the server still answers pings, it moves to the end of the server list, so that the next calls try
    /// another server first.
    ///
    /// If it does not answer pings, it keeps its position and is avoided only until it responds again, so that callers return to it
    /// afterwards.
    LateAndLosesPlace,
    /// The server has not responded, which counts towards opening its circuit breaker.
    NoResponse,
    /// The server has been silent for so long that its circuit breaker opens at once.
    Frozen,
}

impl ServerEffect {
    /// Returns what a failed call says about its server's health, judging by the kind of failure alone, without interpreting any error
    /// text.
    pub(crate) fn of(cause: &Cause) -> Self {
        match cause {
            _ if cause.fact().is_response() => Self::Responded,
            Cause::Open(OpenError::TooManyStreams(_) | OpenError::Unacknowledged(_)) => Self::Full,
            Cause::Frozen(_) => Self::Frozen,
            Cause::TimedOut(limit) if *limit >= TELLING_TIMEOUT => Self::Late,
            Cause::TimedOut(_) | Cause::CutOff | Cause::Unlisted | Cause::Avoided => Self::None,
            Cause::Busy(_) | Cause::TooManyCalls(_) | Cause::TooManyConnections(_) => Self::None,
            Cause::Closed | Cause::Encode(_) => Self::None,
            #[cfg(feature = "grpc")]
            Cause::Grpc(_, status) if status.code() != tonic::Code::Unavailable => Self::None,
            _ => Self::NoResponse,
        }
    }

    /// Returns true if the server has responded with an error that makes the next calls try another server first.
    pub(crate) fn is_servers_error(self) -> bool {
        matches!(self, Self::LosesPlace | Self::CannotServe | Self::LacksLeader)
    }
}

impl CallPlan<'_> {
    /// Classifies a failure of this call.
    pub(crate) fn classify(&self, cause: &Cause) -> Classification {
        let caller = self.policy.caller;
        let (fact, remedy) = (caller.fact(cause), caller.remedy(cause));
        let is_rejection = caller.is_consuls() && cause.is_rejection();
        // A "not the leader" error (`FindLeader`) is normal for a Raft follower. So it is not treated as a rejection, which would count
        // against the server's health and towards the call's limit of rejections.
        let is_refusal = fact == Fact::Refused && remedy != Remedy::FindLeader || is_rejection;
        let is_paced = is_refusal || caller.is_consuls() && cause.is_lost_elsewhere();
        let has_consuls_pauses = is_paced && caller.is_consuls() && caller != CallerKind::Follower;
        Classification {
            fact,
            remedy,
            server: caller.effect_on_server(cause),
            code: match cause {
                _ if caller.is_consuls() && is_denial(cause) => Code::PermissionDenied,
                _ if is_rejection => Code::ResourceExhausted,
                _ => cause.code(),
            },
            is_refusal,
            is_result: cause.fact() == Fact::Answered && !cause.is_of_dispatch() && remedy == Remedy::Report,
            is_layers_answer: cause.is_layers_answer(),
            has_closed: fact == Fact::Lost || cause.is_lost_elsewhere(),
            may_be_lost: fact == Fact::Lost || cause.is_of_possible_proxy(),
            is_paced,
            pushback: Pushback::of(cause).filter(|it| caller == CallerKind::Service || *it != Pushback::DoNotRetry),
            hold: self.hold_after(cause),
            holds_query: self.holds_query_after(cause),
            counts_first_attempt: !self.waits && caller.counts_first_attempt(cause),
            backoff: match has_consuls_pauses {
                true => Backoff { first: self.hold / FIRST_PAUSE_DIVISOR, most: self.hold },
                false => self.backoff,
            },
            shortens_last_pause: !(caller.is_program() || caller == CallerKind::Server) || cause.is_not_connected(),
        }
    }

    /// Returns true if the user's retry policy retries this failure. The policy never applies to a timeout, or to an unsent request, whose
    /// wait for a server has a separate time limit.
    pub(crate) fn is_retryable(&self, cause: &Cause, code: Code) -> bool {
        let is_exempt = cause.is_unsent() || cause.is_not_leader() || matches!(cause, Cause::TimedOut(_));
        self.retry.is_some_and(|retry| retry.covers(code)) && !is_exempt
    }

    /// Returns true if the call waits and retries while the list of servers is empty, as it does in an outage. Otherwise it fails at once,
    /// as Consul's peers expect.
    pub(crate) fn holds_empty_list(&self) -> bool {
        self.policy.caller.remedy(&Cause::NoRoute(NoRoute::NoServer)) != Remedy::Report
    }

    fn hold_after(&self, cause: &Cause) -> Duration {
        let is_query = self.waits && self.timeout.is_some();
        // Consul retries reads, and a few particular writes, after a closed connection. So those calls are retried for the full
        // `self.hold`, which is shortened below for an agent's other writes.
        let counts_as_read = self.is_repeatable() || self.persistence != Persistence::Hold;
        match self.policy.caller {
            CallerKind::Agent if !is_query && cause.has_lost_leader() => Duration::ZERO,
            CallerKind::Agent if !is_query && cause.is_closed() && !counts_as_read => self.hold.min(CLOSED_WRITE_HOLD),
            // Consul retries for `rpc_hold_timeout` (`self.hold`), but checks that limit before each backoff and not after it, so its last
            // attempt comes somewhat later. With 1.5 times the limit, a call here outlasts Consul's retries in two cases out of three.
            CallerKind::Agent | CallerKind::Follower => self.hold.saturating_add(self.hold / 2),
            _ => self.hold,
        }
    }

    fn holds_query_after(&self, cause: &Cause) -> bool {
        // Consul does not keep retrying a blocking query after a dial that was refused or has timed out.
        let is_unreachable = matches!(cause, Cause::Dial(_)) && !cause.is_closed();
        self.waits && matches!(self.policy.caller, CallerKind::Agent | CallerKind::Follower) && !is_unreachable
    }
}

/// How each kind of client interprets a failed attempt: whether the call may have run, how to retry it, and what it says about the server.
/// `failures.md`, beside this file, tabulates the results.
impl CallerKind {
    /// Returns whether the call may have run, taking Consul's error texts into account.
    ///
    /// Some texts, such as `No cluster leader`, prove that the call was not applied. It is not enough that an error merely contains such a
    /// text, because other errors quote names that a user chose.
    fn fact(self, cause: &Cause) -> Fact {
        let is_proven_unapplied = match self {
            Self::Service => false,
            // A server that forwards to another datacenter retries a write only after `No cluster leader`. After any other rejection, it
            // leaves the retry to the original caller.
            Self::Server => cause.is_no_leader(),
            Self::Agent => cause.is_rejection(),
            Self::Follower => cause.is_rejection() || cause.is_of_former_leader(),
            Self::Program | Self::NamedProgram => {
                cause.is_rejection() || cause.is_of_leadership_transfer() || cause.is_not_connected()
            }
            // A Consul server returns `RESOURCE_EXHAUSTED` only before it has run the call.
            #[cfg(feature = "grpc")]
            Self::Channel(_) => {
                matches!(cause, Cause::Grpc(Fact::Answered, it) if it.code() == tonic::Code::ResourceExhausted)
            }
        };
        if is_proven_unapplied { Fact::Refused } else { cause.fact() }
    }

    fn remedy(self, cause: &Cause) -> Remedy {
        // Work out how a read would be retried, even if the call is a write. Whether it is safe to retry a write is checked separately,
        // from `CallerKind::fact`, which says whether the call may have run.
        let advice = || Remedy::from(cause.advice(Operation::Read));
        let by_transport = || match cause.fact() {
            // A server that rejects a call is running, so there is no outage that a backoff could wait out.
            Fact::Refused => Remedy::OtherServerOrReport,
            Fact::Answered if cause.is_of_possible_proxy() => Remedy::HealthyServerOrReport,
            Fact::Answered => Remedy::Report,
            Fact::Unsent | Fact::Lost => advice(),
        };
        match (self, cause) {
            (Self::Service, _) if cause.is_not_leader() => Remedy::FindLeader,
            (Self::Service, _) => by_transport(),
            #[cfg(feature = "grpc")]
            (Self::Channel(config), _) => config.remedy(cause),
            (Self::Follower, Cause::NoRoute(_)) => Remedy::AwaitLeader,
            // Any other client of Consul fails at once if it has no server to call. Whoever sent it the request expects that error without
            // a delay.
            (_, Cause::NoRoute(_)) => Remedy::Report,
            // A retry is useless: every server would forward the call to the same rate-limited leader, and a follower has already retried
            // it.
            (Self::Agent, _) if cause.has_text(&WireText::RATE_LIMITED_AT_LEADER) => Remedy::Report,
            // Consul's rate-limit error tells the client to try another server. A follower can forward only to its one leader, so it
            // returns the error and lets the original caller retry.
            (Self::Follower, _) if cause.has_text(&WireText::RATE_LIMITED) => Remedy::Report,
            (Self::Agent, _) if cause.has_lost_leader() => Remedy::OtherServer,
            _ if self.is_program() && (cause.is_not_connected() || cause.is_of_leadership_transfer()) => Remedy::Pause,
            _ if cause.is_datacenter_down() => Remedy::Report,
            (Self::Follower, _) if cause.is_of_former_leader() => Remedy::Pause,
            (_, Cause::Answered(_)) => advice(),
            // A gRPC read tries each server once when a handler returns `UNAVAILABLE`.
            (Self::Agent, _) if cause.fact() == Fact::Answered && advice() == Remedy::OtherServer => {
                Remedy::OtherServerOrReport
            }
            // Consul's agent fails a call without a backoff once every server has refused the connection.
            (Self::Agent, _) if cause.is_refused() && !cause.is_closed() => Remedy::OtherServerOrReport,
            (Self::NamedProgram, Cause::Dial(_)) => Remedy::DialOtherServer,
            _ => by_transport(),
        }
    }

    /// Returns what a failure says about the server's health, and whether the next calls should try another server first.
    ///
    /// For callers of Consul, nearly every error response gives a result that switches servers, such as `LosesPlace`. Consul's agents and
    /// servers switch like that, because even `ACL not found` can come from a server whose state is outdated.
    fn effect_on_server(self, cause: &Cause) -> ServerEffect {
        match ServerEffect::of(cause) {
            effect if !self.is_consuls() => effect,
            ServerEffect::Late => ServerEffect::LateAndLosesPlace,
            ServerEffect::Responded if cause.is_own_lack_of_leader() => ServerEffect::LacksLeader,
            ServerEffect::Responded if cause.is_unable_to_serve() => ServerEffect::CannotServe,
            ServerEffect::Responded if cause.is_token_limit() => ServerEffect::Responded,
            ServerEffect::Responded if self.is_program() && cause.is_acl_denial() => ServerEffect::Responded,
            ServerEffect::Responded => ServerEffect::LosesPlace,
            effect => effect,
        }
    }

    fn counts_first_attempt(self, cause: &Cause) -> bool {
        match (self, cause) {
            // A follower retries a forwarded call in order to outlast an election. The election begins only when the leader is lost, so the
            // time that the call had already spent at that leader is not deducted from its retry period.
            (Self::Follower, _) => false,
            (Self::Service, _) if cause.is_not_leader() => false,
            // The time of a dial that hangs is not deducted from the call's retry period, because the dial's timeout may be longer than
            // that whole period. This also matches Consul, whose callers wait on their old connection to a paused server for as long as two
            // dial timeouts.
            (_, Cause::Dial(_)) => self.is_consuls() && cause.is_refused() && !cause.is_closed(),
            // In Consul's agent, the time that a call has spent on a stalled connection is deducted from the period for which the call is
            // retried.
            (Self::Agent, _) if cause.is_closed() => true,
            (_, Cause::Frozen(_)) => true,
            // Unless the connection was lost, the failed attempt was itself spent waiting for a server or a leader, so its time is deducted
            // from the period for which the call is retried.
            _ => cause.fact() != Fact::Lost,
        }
    }
}

#[cfg(all(test, feature = "grpc"))]
mod tests;
