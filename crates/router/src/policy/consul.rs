//! The rules of Consul's callers: what Consul's error texts mean, and how long Consul retries.
use std::time::Duration;

use proconsul_types::{Advice, Operation, WireText};

use super::{CallerRules, HeldCall, Meaning, Pacing, Protocol, Remedy, ServerEffect, Service, Upkeep};
use crate::{
    backoff::Backoff,
    cause::{Cause, Fact},
    no_route::NoRoute,
    status::Code,
};

/// Time for which Consul waits on a silent connection. A follower keeps a write from a silent leader as long.
pub const SILENCE_WAIT: Duration = Duration::from_secs(40);

/// Least pause after a refused dial while a server is silent. It is shorter than the hold time, so a held call finds a server that returns.
pub(crate) const SILENCE_DIAL_PAUSE: Duration = Duration::from_secs(5);

/// Time for which an agent holds an unsent write while all servers close its connections. Consul's agent fails such a write at once, so
/// that the holder of a lock learns of the outage early. This time lets the write outlast one pause between dials.
const CLOSED_WRITE_HOLD: Duration = Duration::from_secs(1);

/// Suffixes of the errors by which a Consul server says that it has appended nothing, because it no longer leads.
const NOT_LEADING: [&str; 2] = ["node is not the leader", TRANSFERRING];

/// The error of hashicorp/raft for a write that arrives during a planned change of leader. It comes only before the write is appended.
const TRANSFERRING: &str = "leadership transfer in progress";

/// What the methods of keys, transactions, queries and sessions, which append one entry each, put before an error of Raft.
const APPLY_FAILED: [&str; 2] = ["raft apply failed: ", "apply failed: "];

static DENIALS: [WireText; 2] = [WireText::PERMISSION_DENIED, WireText::ACL_NOT_FOUND];

/// Errors with which a Consul server rejects a call that it has not applied.
static NOT_APPLIED: [WireText; 10] = [
    WireText::NO_LEADER,
    WireText::RATE_LIMITED,
    WireText::RATE_LIMITED_AT_LEADER,
    WireText::RPC_RATE_EXCEEDED,
    WireText::LEADER_NOT_TRACKED,
    WireText::NO_SERVERS,
    WireText::NOT_READY_FOR_CONSISTENT_READS,
    WireText::PLEASE_RECHUNK,
    WireText::SHUTTING_DOWN,
    WireText::ACL_UNRESOLVED,
];

/// Returns the pauses of a call that servers refuse. As in Consul, they begin at a sixteenth of the hold time.
pub(super) fn refusal_backoff(hold: Duration) -> Backoff {
    Backoff { first: hold / 16, most: hold }
}

/// Who calls Consul's servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Consul {
    /// A server that forwards to another datacenter.
    Server,
    /// A client agent.
    Agent,
    /// A program that calls the servers through a library.
    Client,
    /// Such a program, which was given its servers by name.
    Named,
    /// A server that forwards to its leader.
    Follower,
}

impl CallerRules for Consul {
    fn upkeep(&self) -> Upkeep {
        Upkeep { protocol: Protocol::Consul, rebalances: *self != Self::Named, waits_out_silence: *self == Self::Agent }
    }

    fn remedy(&self, cause: &Cause, made: u32, random: u64) -> Remedy {
        match (self, cause) {
            // A follower waits for the next leader. The peers of the other callers expect this error at once.
            (Self::Follower, Cause::NoRoute(_)) => Remedy::Pause,
            (_, Cause::NoRoute(_)) => Remedy::Report,
            // Every server would forward the call to the same leader, and a follower has already held it.
            (Self::Agent, _) if cause.original_text() == Some(WireText::RATE_LIMITED_AT_LEADER.as_str()) => {
                Remedy::Report
            }
            // This limit asks for another server. A follower has no other leader, and its caller repeats the call.
            (Self::Follower, _) if cause.original_text() == Some(WireText::RATE_LIMITED.as_str()) => Remedy::Report,
            (Self::Agent, _) if cause.has_lost_leader() => Remedy::OtherServer,
            (Self::Client | Self::Named, _) if cause.is_not_connected() => Remedy::Pause,
            _ if cause.is_datacenter_down() => Remedy::Report,
            _ if self.is_deposed(cause) => Remedy::Pause,
            (_, Cause::Answered(_)) => cause.advice(Operation::Read).into(),
            // A gRPC read tries each server once when a handler returns `UNAVAILABLE`.
            (Self::Agent, _) if cause.fact() == Fact::Answered => match cause.advice(Operation::Read) {
                Advice::AskAnother => Remedy::OtherServerOrReport,
                advice => advice.into(),
            },
            // Consul's agent does not hold a call that every server has refused to connect.
            (Self::Agent, _) if cause.is_refused() && !cause.is_closed() => Remedy::OtherServerOrReport,
            (Self::Named, Cause::Dial(_)) => Remedy::DialOtherServer,
            _ => Service.remedy(cause, made, random),
        }
    }

    /// A text proves that a call was not applied only as a whole, because other errors quote names that a user chose. The text of a
    /// token's own limit equals none of these texts and has no advice, so it is neither held nor repeated.
    fn interpret(&self, cause: &Cause) -> Meaning {
        let is_rejection = cause.is_rejection();
        // A server that forwards to another datacenter leaves a rejected write to its own caller.
        let is_proven = cause.is_no_leader()
            || is_rejection && *self != Self::Server
            || self.is_deposed(cause)
            || self.is_library() && cause.is_not_connected();
        let fact = if is_proven { Fact::Refused } else { cause.fact() };
        let is_refusal = fact == Fact::Refused || is_rejection;
        let is_denial =
            cause.original_text().is_some_and(|text| DENIALS.iter().any(|it| text.starts_with(it.as_str())));
        let code =
            if is_denial { Some(Code::PermissionDenied) } else { is_rejection.then_some(Code::ResourceExhausted) };
        Meaning { fact, is_refusal, is_paced: is_refusal || cause.is_lost_elsewhere(), code }
    }

    /// Consul's agents and followers check the hold time before each pause, so their last attempt comes a part of a
    /// pause later. Half a hold time more outlasts two in three of their calls.
    fn retry_time(&self, cause: &Cause, HeldCall { hold, query_time_left, counts_as_read }: HeldCall) -> Duration {
        let with_last_pause = hold.saturating_add(hold / 2);
        match (self, query_time_left) {
            (Self::Server | Self::Client | Self::Named, _) => hold,
            (_, Some(time_left)) if !is_unreachable(cause) => time_left.max(with_last_pause),
            (Self::Agent, None) if cause.has_lost_leader() => Duration::ZERO,
            (Self::Agent, None) if cause.is_closed() && !counts_as_read => hold.min(CLOSED_WRITE_HOLD),
            (Self::Agent | Self::Follower, _) => with_last_pause,
        }
    }

    fn counts_first_attempt(&self, cause: &Cause) -> bool {
        match (self, cause) {
            // The election begins only when the leader is lost, however long the call has waited there.
            (Self::Follower, _) => false,
            // Consul's callers wait on their old connection for as long as two dials to a paused server take.
            (_, Cause::Dial(_)) => cause.is_refused() && !cause.is_closed(),
            // Consul's agent does not add the time that a call has waited on a stalled connection.
            (Self::Agent, _) if cause.is_closed() => true,
            _ => Service.counts_first_attempt(cause),
        }
    }

    fn pacing(&self, cause: &Cause, hold: Duration) -> Pacing {
        let is_paced = self.interpret(cause).is_paced;
        let waits_for_leader = matches!((self, cause), (Self::Follower, Cause::NoRoute(_)));
        Pacing {
            backoff: (is_paced && *self != Self::Follower).then(|| refusal_backoff(hold)),
            // Consul's agent has these pauses and no budget. With a budget, calls would fail while a limited server has
            // room again.
            is_limited_by_backoff: is_paced && *self == Self::Agent,
            refusals_before_pause: 2,
            shortens_last_pause: matches!(self, Self::Agent | Self::Follower) || cause.is_not_connected(),
            reports_last_error: true,
            span_name: if waits_for_leader { "wait for a leader" } else { Pacing::DEFAULT.span_name },
        }
    }

    fn keeps_write_order(&self) -> bool {
        matches!(self, Self::Agent | Self::Server)
    }

    /// Consul's agents and servers take the next server after every error. Even `ACL not found` can come from a server
    /// that lags.
    fn effect_on_server(&self, cause: &Cause) -> ServerEffect {
        match cause {
            _ if cause.is_unable_to_serve() => ServerEffect::CannotServe,
            // A token's own limit follows the token to every server.
            _ if WireText::is_token_limit(cause.message().as_bytes()) => ServerEffect::None,
            _ if self.is_library() && cause.is_acl_denial() => ServerEffect::None,
            _ if matches!(cause.fact(), Fact::Answered | Fact::Refused) => ServerEffect::LosesPlace,
            Cause::TimedOut(_) => ServerEffect::LosesPlaceIfResponsive,
            _ => ServerEffect::None,
        }
    }

    fn text_without_server(&self, reason: NoRoute) -> Option<WireText> {
        Some(if *self == Self::Agent { WireText::NO_SERVERS } else { reason.text() })
    }
}

/// Returns true if a dial was refused or has timed out. Consul does not hold a blocking query after that.
fn is_unreachable(cause: &Cause) -> bool {
    matches!(cause, Cause::Dial(_)) && !cause.is_closed()
}

impl Consul {
    fn is_library(self) -> bool {
        matches!(self, Self::Client | Self::Named)
    }

    /// Returns true if the leader says that it has appended nothing, because it no longer leads.
    fn is_deposed(self, cause: &Cause) -> bool {
        let Some(text) = cause.original_text() else { return false };
        match self {
            Self::Follower => NOT_LEADING.iter().any(|end| text.ends_with(end)),
            // A program is told that its write has not run, so the whole text must match: other errors end with names that a user chose.
            Self::Client | Self::Named => {
                APPLY_FAILED.iter().any(|start| text.strip_prefix(start) == Some(TRANSFERRING))
            }
            Self::Agent | Self::Server => false,
        }
    }
}

impl Cause {
    /// Returns true if a server does not know the token, or denies it the call. As in Consul, a part of the text decides.
    pub(crate) fn is_acl_denial(&self) -> bool {
        matches!(self.code(false), Code::PermissionDenied | Code::Unauthenticated)
            || DENIALS.iter().any(|denial| self.message().contains(denial.as_str()))
    }

    /// Returns true if the server's gossip has lost its leader. Consul's agent never retries this error.
    fn has_lost_leader(&self) -> bool {
        matches!(self, Self::Answered(text) if *text == WireText::LEADER_NOT_TRACKED)
    }

    /// Returns true if the server, or a server to which it forwarded the call, has rejected it without applying it.
    fn is_rejection(&self) -> bool {
        NOT_APPLIED.iter().any(|known| self.original_text() == Some(known.as_str()))
    }

    /// Returns true if a server has rejected the call for its rate limit.
    pub(crate) fn is_rate_limit(&self) -> bool {
        let limits = [WireText::RATE_LIMITED, WireText::RATE_LIMITED_AT_LEADER, WireText::RPC_RATE_EXCEEDED];
        limits.iter().any(|limit| self.original_text() == Some(limit.as_str()))
    }

    /// Returns true if the server that was called says that it cannot serve calls now, for another reason than a limit.
    fn is_unable_to_serve(&self) -> bool {
        let asks_for_another = matches!(self, Self::Answered(text) if text.advice() == Advice::AskAnother);
        self.is_not_forwarded() || asks_for_another && !self.is_rejection()
    }
}
