//! What differs between the callers of the engine, as data. Consul's error texts mean something only here.
use std::time::Duration;

use proconsul_types::{Advice, Operation, WireText};
use proconsul_yamux::OpenError;

use crate::{Cause, Outcome};

/// Error with which a service's `Status.Ping` reports that its server wants no calls.
pub const NOT_SERVING: &str = "rpc: not serving";

/// Key in the reply of that ping, with the list of the net/rpc services for which the server wants no calls.
pub const NOT_SERVING_KEY: &str = "NotServing";

/// Shortest time limit whose expiry says something about the server and not about the caller.
const TELLING_TIMEOUT: Duration = Duration::from_secs(1);

/// Suffixes of the errors by which a Consul server says that it has appended nothing, because it no longer leads.
const NOT_LEADING: [&str; 2] = ["node is not the leader", "leadership transfer in progress"];

/// Errors with which a Consul server rejects a call that it has not applied, beside `No cluster leader`.
static NOT_APPLIED: [WireText; 9] = [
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

/// What became of a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fact {
    /// No byte of the request has left, or the peer's protocol proves that the request was not read.
    Unsent,
    /// The server's dispatch rejected the request before any handler.
    Refused,
    /// The server responded with an error.
    Answered,
    /// Everything else.
    Lost,
}

impl Fact {
    pub(crate) fn may_have_run(self) -> bool {
        matches!(self, Self::Answered | Self::Lost)
    }
}

/// A policy's judgement of a failed attempt.
#[derive(Clone, Copy, Debug)]
pub struct Verdict {
    pub(crate) fact: Fact,
    /// What may help, if the call may be made again.
    pub(crate) advice: Advice,
    /// The call may be held once it has tried every server.
    pub(crate) may_pause: bool,
    /// The attempt was a wait for a server or a leader, so its duration counts towards the hold time.
    pub(crate) was_held: bool,
    pub(crate) lacks_leader: bool,
    /// The engine has cancelled the attempt, because its server was removed or cut off.
    pub(crate) is_move: bool,
    /// A pause that takes the place of the backoff and the hold time.
    pub(crate) pause: Option<Duration>,
    /// The next server is dialled even for a call that has no second attempt.
    pub(crate) dials_next: bool,
}

impl Verdict {
    /// The verdict on a call that has found nobody to go to.
    pub const UNSENT: Self = Self {
        fact: Fact::Unsent,
        advice: Advice::TryLater,
        may_pause: true,
        was_held: false,
        lacks_leader: false,
        is_move: false,
        pause: None,
        dials_next: false,
    };
}

/// The rules of a [`Router`](crate::Router) that depend on what it calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// The servers are Consul's: their error texts are advice, and an empty list is an error that callers expect at once. Any other server
    /// has to respond on a new connection before it gets a call, is redialled with pauses, and is asked for its health.
    pub(crate) is_consul: bool,
    /// Lists are shuffled every few minutes.
    pub(crate) rebalances: bool,
    /// Attempts fail after [`SILENCE_TIMEOUT`](crate::pool::SILENCE_TIMEOUT), without waiting for the connection's own keepalive.
    pub(crate) leaves_silent_servers: bool,
    /// A write is sent again after an error of [`NOT_APPLIED`].
    retries_rejected_writes: bool,
    /// Refused connections and the leader's rate limit are reported without a pause, as by Consul's client agent.
    pub(crate) is_agent: bool,
    /// The caller waits for the next leader when a server no longer leads.
    follows_leader: bool,
}

impl Policy {
    /// For a service of your own. No error text causes a retry, and an empty list of servers holds calls like an outage.
    pub const SERVICE: Self = Self {
        is_consul: false,
        rebalances: false,
        leaves_silent_servers: false,
        retries_rejected_writes: false,
        is_agent: false,
        follows_leader: false,
    };
    /// For Consul's servers. Errors such as `No cluster leader` are retried, and lists are rebalanced every few minutes.
    pub const CONSUL: Self = Self { is_consul: true, rebalances: true, leaves_silent_servers: true, ..Self::SERVICE };
    /// For a client agent.
    #[doc(hidden)]
    pub const CONSUL_AGENT: Self = Self { retries_rejected_writes: true, is_agent: true, ..Self::CONSUL };
    /// For a client that was given its servers by name. It stays with one of them, and waits for it.
    #[doc(hidden)]
    pub const CONSUL_NAMED: Self = Self { is_consul: true, retries_rejected_writes: true, ..Self::SERVICE };
    /// For a server that forwards to its leader.
    #[doc(hidden)]
    pub const CONSUL_LEADER: Self = Self { retries_rejected_writes: true, follows_leader: true, ..Self::CONSUL };

    /// Judges a failed attempt.
    #[doc(hidden)]
    pub fn judge(self, cause: &Cause) -> Verdict {
        let fact = cause.fact();
        let mut verdict = Verdict {
            fact,
            advice: cause.advice(Operation::Read),
            may_pause: !(self.is_agent && cause.is_refused()),
            was_held: !self.follows_leader && (fact != Fact::Lost || matches!(cause, Cause::Frozen(_))),
            dials_next: self == Self::CONSUL_NAMED && matches!(cause, Cause::Dial(_)),
            lacks_leader: matches!(cause, Cause::CutOff),
            is_move: matches!(cause, Cause::CutOff | Cause::Unlisted),
            pause: None,
        };
        match cause {
            Cause::NoRoute(_) if self.is_consul => verdict.advice = Advice::Report,
            Cause::Answered(text) if self.is_consul => self.read_consuls_text(text, cause, &mut verdict),
            // An agent tries each server once when a gRPC read is `UNAVAILABLE`.
            _ if fact == Fact::Answered && self.is_agent => verdict.may_pause = false,
            _ if fact == Fact::Answered => verdict.advice = Advice::Report,
            _ => {}
        }
        verdict
    }

    /// A text proves a refusal only as a whole, because other errors quote names that a user chose. The text of a token's own limit equals
    /// none of these texts and has no advice, so it is neither held nor repeated.
    fn read_consuls_text(self, text: &WireText, cause: &Cause, verdict: &mut Verdict) {
        let is_rejected = NOT_APPLIED.iter().any(|known| cause.original_text() == Some(known.as_str()));
        if cause.is_no_leader() || is_rejected && self.retries_rejected_writes {
            verdict.fact = Fact::Refused;
        }
        if self.follows_leader && NOT_LEADING.iter().any(|suffix| text.as_str().ends_with(suffix)) {
            verdict.fact = Fact::Refused;
            verdict.advice = Advice::TryLater;
        }
        if cause.is_datacenter_down() || self.is_agent && *text == WireText::RATE_LIMITED_AT_LEADER {
            verdict.advice = Advice::Report;
        }
        verdict.lacks_leader = cause.is_own_lack_of_leader();
    }

    /// Returns what a failed attempt says about its server.
    pub(crate) fn outcome_of(self, cause: &Cause, latency: Duration) -> Outcome {
        match cause {
            Cause::Answered(text)
                if self.is_consul && (text.advice() == Advice::AskAnother || cause.is_not_forwarded()) =>
            {
                Outcome::Busy
            }
            _ if matches!(cause.fact(), Fact::Answered | Fact::Refused) => Outcome::Answered(latency),
            Cause::Open(OpenError::TooManyStreams(_) | OpenError::Unacknowledged(_)) => Outcome::Busy,
            Cause::Frozen(_) => Outcome::Frozen,
            Cause::TimedOut(limit) if *limit < TELLING_TIMEOUT => Outcome::Abandoned,
            Cause::CutOff | Cause::Unlisted | Cause::Avoided => Outcome::Abandoned,
            // Nothing was sent, for a reason of this side.
            Cause::Busy(_)
            | Cause::TooManyCalls(_)
            | Cause::TooManyConnections(_)
            | Cause::Closed
            | Cause::Encode(_) => Outcome::Abandoned,
            // One stream has failed, and its connection works.
            #[cfg(feature = "grpc")]
            Cause::Grpc(_, status) if status.code() != tonic::Code::Unavailable => Outcome::Abandoned,
            _ => Outcome::Failed,
        }
    }
}
