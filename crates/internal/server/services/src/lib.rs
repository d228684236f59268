//! The methods of a server, and the path that a call takes to them.
//!
//! Listeners and tasks enter through [`ServerBackend`]. Handlers work with [`Services`], read from an immutable snapshot of the state
//! store, and depend on the rest of the server through narrow traits ([`Log`], [`Leadership`], [`gossip::Gossip`]). Connections belong to
//! `proconsul-netrpc`, and the effect of a log entry on the state store to `proconsul-state`.
pub mod acl; // ACL: tokens, policies and roles, and the permissions that they give
pub mod blocking; // blocking queries: parked as data, evaluated once for identical requests
pub mod call; // the path of a call: routing, token resolution and the handler
pub mod events; // events of state changes, by topic and subject
mod leader; // tasks that only the leader runs
mod methods; // the handlers, one module for each service
#[cfg(test)]
mod stub; // test stub of a leader that does not write

pub use acl::{
    authorize::GuardedLog,
    authorizers::{AllowAll, Authorizers},
};
pub use call::{
    Failure, ForwardTarget, ServerBackend,
    context::{
        Appended, Caller, Confirmation, Context, Datacenters, Leadership, LeadershipFacts, Log, ServerVersion, View,
    },
    features::Features,
    own_calls::{Entrance, OwnCalls},
    read_waiters::{ReadWaiters, WAITING_MAX, Waiter},
    services::{Services, Task},
};
pub(crate) use leader::session_clock::SESSION_TTL_MAX;
pub use leader::{
    autopilot, duties, members,
    session_clock::{RETRY_FIRST, RETRY_MAX, SESSION_TTL_MIN, SessionClock},
};
pub use methods::{
    auto_config, connect,
    coordinate::CoordinateUpdates,
    gossip,
    operator::{Consensus, ConsensusFuture, SoleServer},
    register, register_consensus, register_insecure, register_with_gossip,
};
pub use proconsul_entries::{central, check_new_routes};
pub use proconsul_rights::{Access, Authorizer, Rights};
