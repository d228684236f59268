//! Holds all behaviour that depends on who uses the router: a client of a user's service, a program that calls Consul, a client agent or a
//! server.
//!
//! The other modules never ask which kind of caller they serve. They read one of three values:
//!
//! | value | is decided | says |
//! |---|---|---|
//! | [`Upkeep`] | for a router | what it does for its servers beside the calls |
//! | [`CallPlan`] | once for each call | the kind of call, its limits, and what it may do |
//! | [`Classification`] | once for each failed attempt | whether the call may have run, what is done next, and what that says about the server |
mod classify; // what a failure means to each caller
pub(crate) mod consul; // times that follow from Consul's own
mod plan; // the rules of one call
pub(crate) mod query; // what a read of Consul's asks for
mod rules; // the choices that a plan has for each rule
#[cfg(feature = "grpc")]
pub(crate) mod service_config; // gRPC methods, and Consul's channels to one server

use std::time::Duration;

use proconsul_mux::driver::dial::SERVICE_DIAL_TIMEOUT;

pub(crate) use self::{
    classify::{Classification, Remedy, ServerEffect},
    plan::CallPlan,
    rules::{Affinity, CallKind, Commit, Dialling, Evidence, Failover, Retries, Throttling, WaitForReady},
};
use crate::backoff::Backoff;

/// Key in a service's reply to `Status.Ping`. Its value lists the net/rpc services that the server reports as not serving.
pub const NOT_SERVING_KEY: &str = "NotServing";

/// The retry and maintenance rules of a [`Router`](crate::Router). They differ between a client of your own service and a client of
/// Consul's servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    caller: CallerKind,
    /// Reconnect backoff after a failed dial. Its maximum is short, because calls wait until the backoff is over.
    pub(crate) redial: Backoff,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CallerKind {
    /// A client of a user's own service. It follows gRPC's retry rules, and does not interpret Consul's error texts.
    Service,
    /// A program that calls Consul's servers through a library.
    Program,
    /// Like `Program`, but the program was given its list of server names or addresses, and that list is never shuffled.
    NamedProgram,
    /// A client agent.
    Agent,
    /// A server that forwards to another datacenter.
    Server,
    /// A follower: a Consul server that forwards calls to its Raft leader.
    Follower,
    /// A gRPC channel to one of Consul's servers at a time.
    #[cfg(feature = "grpc")]
    Channel(service_config::ServiceConfig),
}

impl CallerKind {
    fn is_program(self) -> bool {
        matches!(self, Self::Program | Self::NamedProgram)
    }

    /// Returns true if this kind of client interprets the error texts of Consul's servers, such as `No cluster leader`. All variants do,
    /// except `Service` and `Channel`.
    fn is_consuls(self) -> bool {
        self.is_program() || matches!(self, Self::Agent | Self::Server | Self::Follower)
    }

    fn is_channel(self) -> bool {
        self != Self::Service && !self.is_consuls()
    }

    fn keeps_write_order(self) -> bool {
        matches!(self, Self::Agent | Self::Server) || self.is_channel()
    }
}

/// Which background work a router does for its servers, such as health checks, and how it sets up connections. It depends on whether the
/// router calls Consul or a user's service.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Upkeep {
    /// A new session must answer a ping before it gets a call.
    pub(crate) greets: bool,
    /// Servers that are in use get periodic health checks. Only routers with this flag let their background task sleep while there are no
    /// calls, because they have no other periodic work.
    pub(crate) checks_health: bool,
    /// Servers that are in use are periodically asked whether they have a Raft leader.
    pub(crate) checks_leaders: bool,
    /// Each list of servers is shuffled every few minutes, to spread the clients over the servers.
    pub(crate) rebalances: bool,
    /// Writes stay on one connection, so that none overtakes another.
    pub(crate) keeps_write_order: bool,
    /// Calls are load balanced by `Balance::default()`, and not by the rules with which Consul's clients choose a server.
    pub(crate) has_default_balance: bool,
    /// If set, this replaces Consul's dial timeout.
    pub(crate) dial_timeout: Option<Duration>,
}

impl Policy {
    /// The policy for a client of your own service, rather than of Consul. Consul's error texts cause no retry.
    ///
    /// While the list of servers is empty, a call waits and retries as if all servers were down, instead of failing at once.
    pub const SERVICE: Self = Self::of(CallerKind::Service);
    /// The policy for a client of Consul's servers. Errors such as `No cluster leader` are retried, and the client shuffles its servers
    /// every few minutes to spread the load.
    pub const CONSUL: Self = Self::of(CallerKind::Program);
    /// For a program that calls Consul's or Nomad's servers, and the default of a `Client`. It retries through an election
    /// and a rate limit, and does not shuffle its list of servers.
    pub const CONSUL_NAMED: Self = Self::of(CallerKind::NamedProgram);

    const fn of(caller: CallerKind) -> Self {
        Self { caller, redial: Backoff { first: Duration::from_millis(50), most: Duration::from_secs(1) } }
    }

    #[cfg(feature = "grpc")]
    pub(crate) fn with_redial(self, redial: Backoff) -> Self {
        Self { redial, ..self }
    }

    pub(crate) fn upkeep(&self) -> Upkeep {
        let is_service = self.caller == CallerKind::Service;
        Upkeep {
            greets: is_service,
            checks_health: is_service,
            checks_leaders: !is_service,
            rebalances: self.caller.is_consuls() && self.caller != CallerKind::NamedProgram,
            keeps_write_order: self.caller.keeps_write_order(),
            has_default_balance: is_service,
            dial_timeout: is_service.then_some(SERVICE_DIAL_TIMEOUT),
        }
    }
}

/// Further [`Policy`] constants, with the retry and failover rules by which Consul's own agents and servers call a server.
pub trait PolicyExt {
    /// The retry and failover rules of a Consul client agent that calls its servers.
    const CONSUL_AGENT: Policy = Policy::of(CallerKind::Agent);
    /// For a server that forwards to other datacenters.
    const CONSUL_SERVER: Policy = Policy::of(CallerKind::Server);
    /// For a server that forwards to its leader.
    const CONSUL_LEADER: Policy = Policy::of(CallerKind::Follower);
}

impl PolicyExt for Policy {}
