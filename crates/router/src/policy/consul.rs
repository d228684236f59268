//! The rules of Consul's callers: what Consul's error texts mean, and how long Consul retries.
pub(super) mod server_errors; // the errors after which a caller changes its server

use std::time::Duration;

use proconsul_types::{Advice, Operation, WireText, backoff::last_retry_after};

use super::{CallerRules, HeldCall, Hold, Meaning, Protocol, Remedy, ServerEffect, Service, Upkeep};
use crate::{
    backoff::Backoff,
    cause::{Cause, Fact},
    no_route::NoRoute,
    status::Code,
};

/// Time for which Consul waits on a silent connection. While a server is silent, a new connection has as long for its first response, a call
/// that meets a rate limit is held as long, and a follower keeps a write from its leader as long.
pub const SILENCE_WAIT: Duration = Duration::from_secs(40);

/// Least pause after a refused dial while a server is silent. It is shorter than the hold time, so a held call finds a server that returns.
pub(crate) const SILENCE_DIAL_PAUSE: Duration = Duration::from_secs(5);

/// Time for which an agent holds an unsent write while all servers close its connections. Consul's agent fails such a write at once, so
/// that the holder of a lock learns of the outage early. This time lets the write outlast one pause between dials.
const CLOSED_WRITE_HOLD: Duration = Duration::from_secs(1);

/// Suffixes of the errors by which a Consul server says that it has appended nothing, because it no longer leads.
const NOT_LEADING: [&str; 2] = ["node is not the leader", "leadership transfer in progress"];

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
    /// A client that was given its servers by name.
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
        let is_proven = cause.is_no_leader() || is_rejection && *self != Self::Server || self.is_deposed(cause);
        let fact = if is_proven { Fact::Refused } else { cause.fact() };
        let is_refusal = fact == Fact::Refused || is_rejection;
        let denials = [WireText::PERMISSION_DENIED, WireText::ACL_NOT_FOUND];
        let is_denial =
            cause.original_text().is_some_and(|text| denials.iter().any(|it| text.starts_with(it.as_str())));
        let code =
            if is_denial { Some(Code::PermissionDenied) } else { is_rejection.then_some(Code::ResourceExhausted) };
        Meaning { fact, is_refusal, is_paced: is_refusal || cause.is_lost_elsewhere(), code }
    }

    /// Consul's last attempt comes [some time after](last_retry_after) the hold time. It retries a blocking query until its wait and the
    /// hold time are over.
    ///
    /// A server that has itself waited for a leader for the whole hold time would wait as long again, so that call gets no further
    /// attempt, as with Consul. The same holds at an agent for any attempt that was in flight at the end of the hold time.
    fn hold(&self, cause: &Cause, call: HeldCall) -> Hold {
        let HeldCall { hold, query_timeout, attempt_time, has_silent_server, counts_as_read, .. } = call;
        let is_follower = *self == Self::Follower;
        // Only these two have a counterpart in Consul that retries.
        let holds_as_consul = is_follower || *self == Self::Agent;
        let limits = [WireText::RATE_LIMITED, WireText::RATE_LIMITED_AT_LEADER];
        let is_limited = limits.iter().any(|limit| cause.original_text() == Some(limit.as_str()));
        let is_transient = is_limited || cause.is_closed() || cause.is_lost_elsewhere();
        let waits_for_leader = is_follower && matches!(cause, Cause::NoRoute(_));
        let lacks_leader = cause.is_no_leader() || self.is_deposed(cause) || waits_for_leader;
        let is_plain_call_of_agent = *self == Self::Agent && query_timeout.is_none();
        let is_late = is_plain_call_of_agent && call.has_outlasted_hold;
        let is_extended = holds_as_consul && !is_late && (is_transient || lacks_leader && attempt_time < hold);
        let query_wait = query_timeout.filter(|_| holds_as_consul && (is_transient || lacks_leader));
        let silence_wait = (has_silent_server && is_limited).then_some(SILENCE_WAIT);
        // Consul's callers wait on their old connection for as long as two dials to a paused server take, so the first does not count.
        let is_paused = matches!(cause, Cause::Dial(_)) && (!cause.is_refused() || cause.is_closed());
        let plain = Hold::plain(cause, hold);
        // Consul's agent counts from the call's beginning, so the time that a call has waited on a stalled connection is not added.
        let is_closed_at_agent = *self == Self::Agent && cause.is_closed();
        // Consul's agent never retries this error. A retry pays only if the remaining servers can elect a leader.
        let has_lost_leader = matches!(cause, Cause::Answered(text) if *text == WireText::LEADER_NOT_TRACKED);
        // The silent server may bring the quorum back. A server holds the last attempt too, so its shortest hold is left out.
        let quorum_wait = (call.began_at_stand_in && (lacks_leader || has_lost_leader))
            .then(|| SILENCE_WAIT.saturating_sub(last_retry_after(hold, 0)));
        let from_failure = if is_plain_call_of_agent && has_lost_leader && call.is_at_last_server {
            Duration::ZERO
        } else if is_closed_at_agent && !counts_as_read {
            hold.min(CLOSED_WRITE_HOLD)
        } else if is_extended {
            last_retry_after(hold, call.random)
        } else {
            hold
        };
        Hold {
            from_failure,
            from_beginning: query_wait.max(silence_wait).max(quorum_wait).unwrap_or_default(),
            includes_attempt: (plain.includes_attempt || is_closed_at_agent) && !is_follower && !is_paused,
            backoff: (!is_follower && self.interpret(cause).is_paced).then(|| refusal_backoff(hold)),
            // Consul's agent has these pauses and no budget. With a budget, calls would fail while a limited server has room again.
            is_limited_by_backoff: *self == Self::Agent && self.interpret(cause).is_paced,
            refusals_before_pause: 2,
            shortens_last_pause: holds_as_consul,
            reports_last_error: true,
            span_name: if waits_for_leader { "wait for a leader" } else { plain.span_name },
        }
    }

    fn effect_on_server(&self, cause: &Cause) -> ServerEffect {
        match cause {
            _ if cause.is_unable_to_serve() => ServerEffect::CannotServe,
            _ if server_errors::depends_on_server(cause) => ServerEffect::LosesPlace,
            Cause::TimedOut(_) => ServerEffect::LosesPlaceIfResponsive,
            _ => ServerEffect::None,
        }
    }

    fn text_without_server(&self, reason: NoRoute) -> Option<WireText> {
        Some(if *self == Self::Agent { WireText::NO_SERVERS } else { reason.text() })
    }
}

impl Consul {
    /// Returns true if a follower's leader says that it no longer leads.
    fn is_deposed(self, cause: &Cause) -> bool {
        self == Self::Follower
            && cause.original_text().is_some_and(|text| NOT_LEADING.iter().any(|end| text.ends_with(end)))
    }
}

impl Cause {
    /// Returns true if the server, or a server to which it forwarded the call, has rejected it without applying it.
    fn is_rejection(&self) -> bool {
        NOT_APPLIED.iter().any(|known| self.original_text() == Some(known.as_str()))
    }

    /// Returns true if the server that was called says that it cannot serve calls now, for another reason than a limit.
    fn is_unable_to_serve(&self) -> bool {
        let asks_for_another = matches!(self, Self::Answered(text) if text.advice() == Advice::AskAnother);
        self.is_not_forwarded() || asks_for_another && !self.is_rejection()
    }
}
