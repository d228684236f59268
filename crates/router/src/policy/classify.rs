//! What a failed attempt means to its caller. `failures.md`, beside this file, shows the result for each kind of failure and caller.
use std::time::Duration;

use proconsul_types::{Advice, Operation, WireText};
use proconsul_yamux::OpenError;

use super::{CallPlan, Caller};
use crate::{
    Backoff, Code, NoRoute, Persistence,
    cause::{Cause, Fact, Pushback, texts::is_denial},
};

/// Shortest time limit whose expiry says something about the server and not about the caller.
const TELLING_TIMEOUT: Duration = Duration::from_secs(1);

/// Time for which an agent holds an unsent write while all servers close its connections. Consul's agent fails such a write at once, so
/// that the holder of a lock learns of the outage early. This time lets the write outlast one pause between dials.
const CLOSED_WRITE_HOLD: Duration = Duration::from_secs(1);

/// Fraction of the hold time at which Consul begins the pauses of a call that servers refuse.
const FIRST_PAUSE_DIVISOR: u32 = 16;

/// A failure as its caller reads it. It is made once, where its attempt ends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Classification {
    /// Whether the call may have run. A caller that knows its servers' errors may know more than the transport does.
    pub(crate) fact: Fact,
    /// What may help next. No remedy can make a write run twice: the attempts check `fact` before they take it.
    pub(crate) remedy: Remedy,
    /// What the failure says about the server.
    pub(crate) server: ServerEffect,

    pub(crate) code: Code,
    /// The server has rejected the call without trying it.
    pub(crate) is_refusal: bool,
    /// It is a handler's error, and so a result like a reply.
    pub(crate) is_result: bool,
    /// A layer has rejected the caller or the request itself, as every server would.
    pub(crate) is_layers_answer: bool,
    /// The connection has closed, here or beyond the server that has forwarded the call.
    pub(crate) has_closed: bool,
    /// The connection was lost, or a proxy may have lost its server.
    pub(crate) may_be_lost: bool,
    /// The other servers are likely to fail the call too, so it asks only a few of them between two pauses.
    pub(crate) is_paced: bool,
    pub(crate) pushback: Option<Pushback>,

    /// Time for which the call is retried.
    pub(crate) hold: Duration,
    /// A blocking query is retried for the rest of its own time, if that is longer.
    pub(crate) holds_query: bool,
    /// That time counts from the beginning of the failed attempt, and not from its end.
    pub(crate) counts_first_attempt: bool,
    /// Pauses between rounds of attempts.
    pub(crate) backoff: Backoff,
    /// The last pause is cut short, so that a server which returns late in the hold time still gets the call. Otherwise it is left out.
    pub(crate) shortens_last_pause: bool,
}

/// What may help after a failed attempt, if the call may be made again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Remedy {
    /// Nothing: the caller gets the error.
    Report,
    /// Ask an untried server at once, or else pause.
    OtherServer,
    /// The same, and the next server is dialled even for a call that has no retries.
    DialOtherServer,
    /// Ask an untried server at once, or else report the error.
    OtherServerOrReport,
    /// The same, but only a healthy server is asked, so that the call waits for nothing.
    HealthyServerOrReport,
    /// Pause, because no other server would do better now.
    Pause,
    /// Pause until there is a new leader.
    AwaitLeader,
    /// Pause as gRPC's service config does, in place of the backoff and the hold time: for this time, or else for a random one.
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

/// What a failure says about its server. Outlier detection also counts its status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServerEffect {
    /// The failure has a reason of this side, or of one stream.
    None,
    /// It has responded, and keeps its place in the list.
    Responded,
    /// It has responded, and the next calls begin at another server.
    LosesPlace,
    /// The same, because it says that it cannot serve calls now.
    CannotServe,
    /// The same, because it has no leader.
    LacksLeader,
    /// Its connection takes no more streams.
    Full,
    /// The call has timed out. The liveness of the connection shows whether the server is dead.
    Late,
    /// The same, and the server loses its place unless its connection is silent. Suspicion deals with that, and moves no caller for good.
    LateAndLosesPlace,
    /// It counts towards the circuit breaker.
    NoResponse,
    /// It has been silent for so long that its circuit breaker opens at once.
    Frozen,
}

impl ServerEffect {
    /// Returns what the transport alone shows.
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

    /// Returns true if the server's own error sends the caller's next calls elsewhere.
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
        let is_refusal = fact == Fact::Refused || is_rejection;
        let is_paced = is_refusal || caller.is_consuls() && cause.is_lost_elsewhere();
        let has_consuls_pauses = is_paced && caller.is_consuls() && caller != Caller::Follower;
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
            pushback: Pushback::of(cause).filter(|it| caller == Caller::Service || *it != Pushback::DoNotRetry),
            hold: self.hold_after(cause),
            holds_query: self.holds_query_after(cause),
            counts_first_attempt: !self.waits && caller.counts_first_attempt(cause),
            backoff: match has_consuls_pauses {
                true => Backoff { first: self.hold / FIRST_PAUSE_DIVISOR, most: self.hold },
                false => self.backoff,
            },
            shortens_last_pause: !(caller.is_program() || caller == Caller::Server) || cause.is_not_connected(),
        }
    }

    /// Returns true if the user's retry policy lists this failure. The wait for a server has its own time, and no policy.
    pub(crate) fn is_retryable(&self, cause: &Cause, code: Code) -> bool {
        self.retry.is_some_and(|retry| retry.covers(code)) && !cause.is_unsent() && !matches!(cause, Cause::TimedOut(_))
    }

    /// Returns true if an empty list holds the call like an outage. Otherwise it is an error that the caller's peers expect at once.
    pub(crate) fn holds_empty_list(&self) -> bool {
        self.policy.caller.remedy(&Cause::NoRoute(NoRoute::NoServer)) != Remedy::Report
    }

    fn hold_after(&self, cause: &Cause) -> Duration {
        let is_query = self.waits && self.timeout.is_some();
        // Consul retries these calls after a closed connection.
        let counts_as_read = self.is_repeatable() || self.persistence != Persistence::Hold;
        match self.policy.caller {
            Caller::Agent if !is_query && cause.has_lost_leader() => Duration::ZERO,
            Caller::Agent if !is_query && cause.is_closed() && !counts_as_read => self.hold.min(CLOSED_WRITE_HOLD),
            // Consul checks the hold time before each pause, so its last attempt comes a part of a pause later. Half a hold time
            // more outlasts two in three of its calls.
            Caller::Agent | Caller::Follower => self.hold.saturating_add(self.hold / 2),
            _ => self.hold,
        }
    }

    fn holds_query_after(&self, cause: &Cause) -> bool {
        // Consul does not hold a blocking query after a dial that was refused or has timed out.
        let is_unreachable = matches!(cause, Cause::Dial(_)) && !cause.is_closed();
        self.waits && matches!(self.policy.caller, Caller::Agent | Caller::Follower) && !is_unreachable
    }
}

/// The three columns of `failures.md`.
impl Caller {
    /// A text proves that a call was not applied only as a whole, because other errors quote names that a user chose.
    fn fact(self, cause: &Cause) -> Fact {
        let is_proven_unapplied = match self {
            Self::Service => false,
            // A server that forwards to another datacenter leaves any other rejected write to its own caller.
            Self::Server => cause.is_no_leader(),
            Self::Agent => cause.is_rejection(),
            Self::Follower => cause.is_rejection() || cause.is_of_former_leader(),
            Self::Program | Self::NamedProgram => {
                cause.is_rejection() || cause.is_of_leadership_transfer() || cause.is_not_connected()
            }
            // A Consul server sends this code before it does anything.
            #[cfg(feature = "grpc")]
            Self::Channel(_) => {
                matches!(cause, Cause::Grpc(Fact::Answered, it) if it.code() == tonic::Code::ResourceExhausted)
            }
        };
        if is_proven_unapplied { Fact::Refused } else { cause.fact() }
    }

    fn remedy(self, cause: &Cause) -> Remedy {
        // Whether the call may run twice is decided by its fact, so this is the advice on a read.
        let advice = || Remedy::from(cause.advice(Operation::Read));
        let by_transport = || match cause.fact() {
            // A server that refuses a call is up, so there is no outage to wait out.
            Fact::Refused => Remedy::OtherServerOrReport,
            Fact::Answered if cause.is_of_possible_proxy() => Remedy::HealthyServerOrReport,
            Fact::Answered => Remedy::Report,
            Fact::Unsent | Fact::Lost => advice(),
        };
        match (self, cause) {
            (Self::Service, _) => by_transport(),
            #[cfg(feature = "grpc")]
            (Self::Channel(config), _) => config.remedy(cause),
            (Self::Follower, Cause::NoRoute(_)) => Remedy::AwaitLeader,
            // The peers of the other callers expect this error at once.
            (_, Cause::NoRoute(_)) => Remedy::Report,
            // Every server would forward the call to the same leader, and a follower has already held it.
            (Self::Agent, _) if cause.has_text(&WireText::RATE_LIMITED_AT_LEADER) => Remedy::Report,
            // This limit asks for another server. A follower has no other leader, and its caller repeats the call.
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
            // Consul's agent does not hold a call that every server has refused to connect.
            (Self::Agent, _) if cause.is_refused() && !cause.is_closed() => Remedy::OtherServerOrReport,
            (Self::NamedProgram, Cause::Dial(_)) => Remedy::DialOtherServer,
            _ => by_transport(),
        }
    }

    /// Consul's agents and servers take the next server after every error. Even `ACL not found` can come from a server that lags.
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
            // The election begins only when the leader is lost, however long the call has waited there.
            (Self::Follower, _) => false,
            // A dial has its own time limit, which may be longer than the hold time. Consul's callers wait on their old connection
            // for as long as two dials to a paused server take.
            (_, Cause::Dial(_)) => self.is_consuls() && cause.is_refused() && !cause.is_closed(),
            // Consul's agent does not add the time that a call has waited on a stalled connection.
            (Self::Agent, _) if cause.is_closed() => true,
            (_, Cause::Frozen(_)) => true,
            // An attempt that was not lost has itself been a wait for a server or a leader.
            _ => cause.fact() != Fact::Lost,
        }
    }
}

#[cfg(all(test, feature = "grpc"))]
mod tests;
