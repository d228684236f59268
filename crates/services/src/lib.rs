//! The net/rpc methods of a server, one file per service.
//!
//! Services depend on narrow traits ([`Log`], [`Leadership`], [`Gossip`]) and answer from an immutable snapshot of the store.
//! Start at [`register`]. Connections, calls and answers are `proconsul-netrpc`'s; the effect of log entries on the store is
//! `proconsul-state`'s.
pub mod acl; // ACL: tokens, policies and roles, and the rights that they give
mod api_gateways; // leader's duty that binds routes to API gateways
mod authorize; // authorizes a write by every record that it would change
pub mod auto_config; // AutoConfig: initial configuration of agents, on byte 7
mod auto_encrypt; // AutoEncrypt: initial certificates of agents, on byte 7
pub mod autopilot; // health of servers, and the changes of membership that follow
pub mod blocking; // blocking queries: parked as data, evaluated once for identical requests
#[doc(hidden)]
pub mod call; // the path of a call: routing, token, handler forms, the typed entry
mod catalog; // Catalog: nodes and services
pub mod central; // central proxy settings from config entries
mod config_entry; // ConfigEntry: settings of the mesh by kind and name
pub mod connect; // ConnectCA: the certificate authority of the service mesh
mod coordinate; // Coordinate: network coordinates of nodes
mod discovery_chain; // DiscoveryChain: compiled routes, splits and resolvers
pub mod duties; // duties of a leader that this server lacks
pub mod events; // events of state changes, by topic and subject
mod exports; // Internal: services that cross peerings
mod federation; // FederationState: mesh gateways of each datacenter
mod filter; // fields that filter expressions can select
mod fragments; // cache of encoded list elements
mod go_list; // lists in Go's form
pub mod gossip; // trait for the gossip of a server
mod health; // Health: checks, and services with them
mod intention; // Intention: allowed and denied connections between services
mod internal; // Internal: methods that agents call for the UI, for operators and for the mesh
mod kvs; // KVS: the key-value store
pub mod members; // members of the datacenter's pool as catalog entries
mod near; // sorts answers by network distance
mod operator; // Operator: Raft, autopilot and usage counts
mod prepared_query; // PreparedQuery: stored searches for healthy instances
mod registration; // every method with its handler
mod replication; // rounds that copy records from the primary datacenter
mod rights; // access checks
mod session; // Session: sessions that lock keys
mod session_clock; // session expiry and lock delays
mod status; // Status: leader and peers
#[cfg(test)]
mod stub; // test stub of a leader that does not write
mod tags; // tags that a query asks for
mod topology; // methods of Internal that tell which services call which
mod txn; // Txn: transactions
mod visible; // ACL filters for the catalog

pub use authorize::GuardedLog;
pub use call::{
    Failure, ForwardTarget, ServerBackend,
    context::{Appended, Caller, Confirmation, Context, Datacenters, Leadership, LeadershipFacts, Log, View},
    features::Features,
    own_calls::{Entrance, OwnCalls},
    read_waiters::{ReadWaiters, WAITING_MAX, Waiter},
    services::{Services, Task},
};
pub use coordinate::{
    COORDINATE_BATCH_SIZE, COORDINATE_BATCHES_MAX, COORDINATE_UPDATE_PERIOD, CoordinateUpdates, PENDING_NAME_BYTES_MAX,
};
pub use fragments::{FRAGMENT_BYTES_MAX, FRAGMENTS_BYTES_MAX};
pub use internal::MANUAL_VIRTUAL_IPS_MAX;
pub use operator::{Consensus, ConsensusFuture, SoleServer};
pub use prepared_query::QUERY_NOT_FOUND;
pub use registration::{register, register_consensus, register_insecure, register_with_gossip};
pub use rights::{Access, AllowAll, Authorizer, Authorizers, Rights};
pub use session_clock::{
    ENDINGS_MAX, LOCK_DELAYS_MAX, RETRY_FIRST, RETRY_MAX, SESSION_TTL_MAX, SESSION_TTL_MIN, SESSION_TTL_MULTIPLIER,
    SessionClock,
};

#[allow(deprecated, reason = "the names stay for programs that use them")]
pub use {
    call::{
        context::Elsewhere,
        reads::{Reader, Reads},
    },
    rights::is_unresolved,
};
