//! What differs between the callers of the engine, as data. No other file asks who the caller is.
pub(crate) mod consul; // the presets of Consul's callers, with their error texts and pauses

use std::time::Duration;

use proconsul_types::{Advice, Operation};
use proconsul_yamux::OpenError;

use crate::{Backoff, Cause, Code, Outcome, transport::Fact};

/// Error with which a service's `Status.Ping` reports that its server wants no calls.
pub const NOT_SERVING: &str = "rpc: not serving";

/// Key in the reply of that ping, with the list of the net/rpc services for which the server wants no calls.
pub const NOT_SERVING_KEY: &str = "NotServing";

/// Shortest time limit whose expiry says something about the server and not about the caller.
const TELLING_TIMEOUT: Duration = Duration::from_secs(1);

/// The rules of a [`Router`](crate::Router) that depend on what it calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// A server has to respond on a new connection before it gets a call.
    pub(crate) greets: bool,
    /// Servers that are in use are asked for their health.
    pub(crate) checks_health: bool,
    /// Lists are shuffled every few minutes.
    pub(crate) rebalances: bool,
    /// Pauses between the dials of a server. They stay short, because calls wait for them.
    pub(crate) redial: Backoff,
    /// While a server is silent, the caller dials as rarely, and is as patient, as one that only waits there.
    pub(crate) waits_out_silence: bool,
    /// The next server is dialled even for a call that has no second attempt.
    pub(crate) dials_each_server: bool,
    /// A call that every server has refused to connect is held.
    pub(crate) holds_refused_dials: bool,
    /// An empty list holds calls like an outage. Otherwise it is an error that callers expect at once.
    pub(crate) holds_empty_list: bool,
    /// The last pause is cut short, so that a server which returns late in the hold time still gets the call. Otherwise it is left out.
    pub(crate) fills_hold: bool,
    /// A call that meets a rate limit, closed connections or no leader is held longer than the hold time.
    pub(crate) extends_hold: bool,
    /// In these cases a blocking query is held for as long as it may wait.
    pub(crate) holds_queries: bool,
    /// A call whose next pause would pass its deadline fails at once with its last error, while its own caller still waits.
    pub(crate) reports_last_error: bool,
    /// A server that lets a call time out loses the first place of its list.
    pub(crate) leaves_after_timeout: bool,
    /// Number of servers that a refused call asks before it pauses or fails.
    pub(crate) refusals_before_pause: u32,
    /// Calls go to Consul's methods: a request says whether a read is stale, and a gRPC method's name says whether it only reads.
    pub(crate) knows_methods: bool,
    /// Consul's error texts are advice.
    pub(crate) reads_error_texts: bool,
    /// A write is sent again after a text which proves that it was not applied.
    pub(crate) retries_rejected_writes: bool,
    /// A call that the leader's rate limit has rejected is held.
    pub(crate) holds_at_leaders_limit: bool,
    /// A gRPC read tries each server once when a handler returns `UNAVAILABLE`.
    pub(crate) retries_unavailable: bool,
    /// The caller is a client agent, whose error for an empty list is `No known Consul servers`.
    pub(crate) is_agent: bool,
    /// The caller waits for the next leader when a server no longer leads.
    pub(crate) follows_leader: bool,
    /// gRPC's service config of Consul's agents takes the place of the other rules for failures.
    #[cfg(feature = "grpc")]
    pub(crate) service_config: Option<consul::ServiceConfig>,
}

/// What may help after a failed attempt, if the call may be made again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Remedy {
    Report,
    /// Ask an untried server at once, or else pause.
    OtherServer,
    OtherServerOrReport,
    Pause,
    /// A pause that takes the place of the backoff and the hold time.
    #[cfg_attr(not(feature = "grpc"), allow(dead_code, reason = "only the service config has it"))]
    PauseOf(Duration),
}

impl Policy {
    /// For a service of your own. No error text causes a retry, and an empty list of servers holds calls like an outage.
    pub const SERVICE: Self = Self {
        greets: true,
        checks_health: true,
        rebalances: false,
        redial: Backoff { first: Duration::from_millis(50), most: Duration::from_secs(1) },
        waits_out_silence: false,
        dials_each_server: false,
        holds_refused_dials: true,
        holds_empty_list: true,
        fills_hold: true,
        extends_hold: false,
        holds_queries: false,
        reports_last_error: false,
        leaves_after_timeout: false,
        refusals_before_pause: 3,
        knows_methods: false,
        reads_error_texts: false,
        retries_rejected_writes: false,
        holds_at_leaders_limit: true,
        retries_unavailable: false,
        is_agent: false,
        follows_leader: false,
        #[cfg(feature = "grpc")]
        service_config: None,
    };

    /// Returns what became of a failed attempt: the transport's fact, unless the caller knows that an error proves a refusal.
    pub(crate) fn fact(&self, cause: &Cause) -> Fact {
        if self.proves_refusal(cause) { Fact::Refused } else { cause.fact() }
    }

    /// Returns true if the server has rejected the call without trying it.
    pub(crate) fn is_refusal(&self, cause: &Cause) -> bool {
        self.fact(cause) == Fact::Refused || self.reads_error_texts && cause.is_rejection()
    }

    /// Returns true for a handler's error, which is a result like its reply. Errors of the RPC system begin with `rpc: `, in Go too.
    pub(crate) fn is_result(&self, cause: &Cause) -> bool {
        let is_of_dispatch = matches!(cause, Cause::Answered(text) if text.as_str().starts_with("rpc: "));
        cause.fact() == Fact::Answered && !is_of_dispatch && self.remedy(cause, 1, 0) == Remedy::Report
    }

    /// Returns the status code of a failed attempt. `is_declared`: a net/rpc error has a value of the method's own type.
    pub(crate) fn code_of(&self, cause: &Cause, is_declared: bool) -> Code {
        let is_denial = |text: &str| text.starts_with("Permission denied") || text.starts_with("ACL not found");
        match cause.original_text().filter(|_| self.reads_error_texts) {
            Some(text) if is_denial(text) => Code::PermissionDenied,
            Some(_) if cause.is_rejection() => Code::ResourceExhausted,
            _ => cause.code(is_declared),
        }
    }

    /// Returns true if the status at the end of a stream counts for or against its server. Consul ends its subscriptions with errors that
    /// only ask for a new one.
    pub(crate) fn judges_streams(&self) -> bool {
        !self.knows_methods
    }

    /// Returns true if the call follows gRFC A6: a hedged request's error ends it, and a server's pushback is honoured.
    pub(crate) fn follows_grpc_retries(&self) -> bool {
        #[cfg(feature = "grpc")]
        if self.service_config.is_some() {
            return false;
        }
        !self.reads_error_texts
    }

    /// Returns the remedy after so many attempts. `random` is any number.
    #[cfg_attr(not(feature = "grpc"), allow(unused_variables, reason = "only the service config counts attempts"))]
    pub(crate) fn remedy(&self, cause: &Cause, made: u32, random: u64) -> Remedy {
        #[cfg(feature = "grpc")]
        if let Some(config) = self.service_config {
            return config.pause(cause, made, random).map_or(Remedy::Report, Remedy::PauseOf);
        }
        let advice = match (cause, cause.fact()) {
            (Cause::NoRoute(_), _) if !self.holds_empty_list => Advice::Report,
            _ if self.leaves_hold_to_follower(cause) => return Remedy::OtherServerOrReport,
            (Cause::Answered(_), Fact::Answered) if self.reads_error_texts => self.advice_of_text(cause),
            (_, Fact::Refused) => return Remedy::OtherServerOrReport,
            (_, Fact::Answered) if !self.retries_unavailable => Advice::Report,
            (_, fact) => match cause.advice(Operation::Read) {
                Advice::AskAnother if fact == Fact::Answered => return Remedy::OtherServerOrReport,
                Advice::AskAnother if cause.is_refused() && !cause.is_closed() && !self.holds_refused_dials => {
                    return Remedy::OtherServerOrReport;
                }
                advice => advice,
            },
        };
        match advice {
            Advice::AskAnother => Remedy::OtherServer,
            Advice::TryLater => Remedy::Pause,
            _ => Remedy::Report,
        }
    }

    /// Returns what a failed attempt says about the health of its server.
    pub(crate) fn outcome_of(&self, cause: &Cause, latency: Duration) -> Outcome {
        match cause {
            _ if self.reads_error_texts && cause.is_unable_to_serve() => Outcome::Busy,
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
