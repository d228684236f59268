//! What differs between the callers of the engine: one small trait, [`CallerRules`], with an implementation for each kind of caller.
pub(crate) mod consul; // Consul's servers, agents and client library
mod service; // a user's own services
#[cfg(feature = "grpc")]
pub(crate) mod service_config; // Consul's gRPC channels to one server

use std::time::Duration;

use proconsul_types::{Advice, WireText};

use self::{consul::Consul, service::Service};
use crate::{
    backoff::Backoff,
    cause::{Cause, Fact},
    no_route::NoRoute,
    status::Code,
};

/// Error with which a service's `Status.Ping` reports that its server wants no calls.
pub const NOT_SERVING: &str = "rpc: not serving";

/// Key in the reply of that ping, with the list of the net/rpc services for which the server wants no calls.
pub const NOT_SERVING_KEY: &str = "NotServing";

/// The rules of a [`Router`](crate::Router) that depend on what it calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    caller: Caller,
    /// Backoff between the dials of a server. It stays short, because calls wait for it.
    pub(crate) redial: Backoff,
}

/// The implementations of [`CallerRules`]. A `Policy` is a constant that can be compared, so it holds no trait object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Caller {
    Service(Service),
    Consul(Consul),
    #[cfg(feature = "grpc")]
    ServiceConfig(service_config::ServiceConfig),
}

/// What a caller makes of a failed attempt. The defaults apply to a user's service.
///
/// No implementation can make a call run twice against its declaration: `Attempts` checks that before it takes a remedy.
pub(crate) trait CallerRules {
    /// Returns what the router does for these servers beside the calls.
    fn upkeep(&self) -> Upkeep;

    /// Returns what may help after `made` attempts. `random` is any number.
    fn remedy(&self, cause: &Cause, made: u32, random: u64) -> Remedy;

    /// Returns what a failure proves. A caller that knows its servers' errors may know more than the transport does.
    fn interpret(&self, cause: &Cause) -> Meaning {
        Meaning::of(cause.fact())
    }

    /// Returns the time for which a call with this failure is retried.
    fn retry_time(&self, _cause: &Cause, call: HeldCall) -> Duration {
        call.hold
    }

    /// Returns true if that time counts from the call's beginning, and false if it counts from this first failure.
    fn counts_first_attempt(&self, cause: &Cause) -> bool {
        match cause {
            // A dial has its own time limit, which may be longer than the hold time.
            Cause::Dial(_) => false,
            Cause::Frozen(_) => true,
            // An attempt that was not lost has itself been a wait for a server or a leader.
            _ => cause.fact() != Fact::Lost,
        }
    }

    /// Returns how a call with this failure pauses between its attempts. `hold` is the configured hold time.
    fn pacing(&self, _cause: &Cause, _hold: Duration) -> Pacing {
        Pacing::DEFAULT
    }

    /// Returns true if the caller's writes stay on one connection, so that none overtakes another.
    fn keeps_write_order(&self) -> bool {
        false
    }

    /// Returns what a failure does to its server's place in the list, beside what the breaker and outlier detection do.
    fn effect_on_server(&self, _cause: &Cause) -> ServerEffect {
        ServerEffect::None
    }

    /// Returns the text that the caller's own peers expect of a call that has found no server.
    #[cfg_attr(not(feature = "grpc"), allow(dead_code, reason = "net/rpc's callers choose that text themselves"))]
    fn text_without_server(&self, _reason: NoRoute) -> Option<WireText> {
        None
    }
}

/// What the servers speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// They greet a new connection, report their health, and follow gRFC A6.
    Service,
    /// They do none of that. A request says whether its read is stale, a gRPC method's name says whether it only reads, and a subscription
    /// ends with an error that merely asks for a new one.
    Consul,
}

/// The work of a router beside its calls.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Upkeep {
    pub(crate) protocol: Protocol,
    /// Lists are shuffled every few minutes.
    pub(crate) rebalances: bool,
    /// While a server is silent, reads dial the servers that refuse them rarely, and wait at the silent server instead.
    pub(crate) waits_out_silence: bool,
}

/// What a failure proves.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Meaning {
    pub(crate) fact: Fact,
    /// The server has rejected the call without trying it.
    pub(crate) is_refusal: bool,
    /// The other servers are likely to fail the call too, so it asks only a few of them between two pauses.
    pub(crate) is_paced: bool,
    /// The status code, if it is not the cause's own.
    pub(crate) code: Option<Code>,
}

impl Meaning {
    fn of(fact: Fact) -> Self {
        Self { fact, is_refusal: fact == Fact::Refused, is_paced: fact == Fact::Refused, code: None }
    }
}

/// What may help after a failed attempt, if the call may be made again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Remedy {
    Report,
    /// Ask an untried server at once, or else pause.
    OtherServer,
    /// The same, and the next server is dialled even for a call that has no retries.
    DialOtherServer,
    OtherServerOrReport,
    /// Ask an untried server that is healthy. The call waits for nothing, unless its server has sent a pushback.
    HealthyServerOrReport,
    Pause,
    /// A pause that takes the place of the backoff and the hold time.
    #[cfg_attr(not(feature = "grpc"), allow(dead_code, reason = "only the service config has it"))]
    PauseOf(Duration),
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

/// A call that has failed, and may wait for a server.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HeldCall {
    /// The configured hold time.
    pub(crate) hold: Duration,
    /// What was left of a blocking query's time limit at its first failure.
    pub(crate) query_time_left: Option<Duration>,
    /// Consul would retry the call after a closed connection.
    pub(crate) counts_as_read: bool,
}

/// How a call pauses between its attempts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pacing {
    /// Takes the place of the call's backoff.
    pub(crate) backoff: Option<Backoff>,
    /// The backoff alone limits the load, so a retry after a pause takes nothing from the retry budget.
    pub(crate) is_limited_by_backoff: bool,
    /// Number of servers that a [paced](Meaning::is_paced) call asks before it pauses or fails.
    pub(crate) refusals_before_pause: u32,
    /// The last pause is cut short, so that a server which returns late in the hold time still gets the call. Otherwise it is left out.
    pub(crate) shortens_last_pause: bool,
    /// A call whose next pause would pass its deadline fails at once with its last error, while its own caller still waits.
    pub(crate) reports_last_error: bool,
    /// Name of a pause's span.
    pub(crate) span_name: &'static str,
}

impl Pacing {
    const DEFAULT: Self = Self {
        backoff: None,
        is_limited_by_backoff: false,
        refusals_before_pause: 3,
        shortens_last_pause: true,
        reports_last_error: false,
        span_name: "pause before retry",
    };
}

/// What a failure does to its server's place in the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServerEffect {
    None,
    /// The next calls begin at another server.
    LosesPlace,
    /// The same for a timeout, unless the server's connection is silent. Suspicion deals with that, and moves no caller for good.
    LosesPlaceIfResponsive,
    /// The server says that it cannot serve calls now. It loses its place, and its attempt counts as failed.
    CannotServe,
}

impl Policy {
    /// For a service of your own. No error text causes a retry, and an empty list of servers holds calls like an outage.
    pub const SERVICE: Self = Self::of(Caller::Service(Service));
    /// For a client of Consul's servers. Errors such as `No cluster leader` are retried, and lists are rebalanced every few minutes.
    pub const CONSUL: Self = Self::of(Caller::Consul(Consul::Client));
    /// For a server that forwards to other datacenters.
    #[doc(hidden)]
    pub const CONSUL_SERVER: Self = Self::of(Caller::Consul(Consul::Server));
    /// For a client agent.
    #[doc(hidden)]
    pub const CONSUL_AGENT: Self = Self::of(Caller::Consul(Consul::Agent));
    /// For a program that calls Consul's or Nomad's servers, and the default of a `Client`. It retries through an election
    /// and a rate limit, and does not shuffle its list of servers.
    pub const CONSUL_NAMED: Self = Self::of(Caller::Consul(Consul::Named));
    /// For a server that forwards to its leader.
    #[doc(hidden)]
    pub const CONSUL_LEADER: Self = Self::of(Caller::Consul(Consul::Follower));

    const fn of(caller: Caller) -> Self {
        Self { caller, redial: Backoff { first: Duration::from_millis(50), most: Duration::from_secs(1) } }
    }

    #[cfg(feature = "grpc")]
    pub(crate) fn with_redial(self, redial: Backoff) -> Self {
        Self { redial, ..self }
    }

    pub(crate) fn rules(&self) -> &dyn CallerRules {
        match &self.caller {
            Caller::Service(rules) => rules,
            Caller::Consul(rules) => rules,
            #[cfg(feature = "grpc")]
            Caller::ServiceConfig(rules) => rules,
        }
    }

    /// Returns true for a gRPC channel to one server at a time. Its calls fail at once between dials and never move,
    /// and its server appears in no metrics.
    pub(crate) fn has_one_server(&self) -> bool {
        match self.caller {
            Caller::Service(_) | Caller::Consul(_) => false,
            #[cfg(feature = "grpc")]
            Caller::ServiceConfig(_) => true,
        }
    }

    pub(crate) fn protocol(&self) -> Protocol {
        self.rules().upkeep().protocol
    }

    /// Returns true for a handler's error, which is a result like its reply. Errors of the RPC system begin with `rpc: `, in Go too.
    pub(crate) fn is_result(&self, cause: &Cause) -> bool {
        let is_of_dispatch = matches!(cause, Cause::Answered(text) if text.as_str().starts_with("rpc: "));
        cause.fact() == Fact::Answered && !is_of_dispatch && self.rules().remedy(cause, 1, 0) == Remedy::Report
    }

    /// Returns true if an empty list holds calls like an outage. Otherwise it is an error that callers expect at once.
    pub(crate) fn holds_empty_list(&self) -> bool {
        self.rules().remedy(&Cause::NoRoute(NoRoute::NoServer), 1, 0) != Remedy::Report
    }
}
