//! The net/rpc methods of a server, one file per service.
//!
//! Services depend on narrow traits ([`Log`], [`Leadership`], [`Gossip`]) and answer from an immutable snapshot of the store.
//! Start at [`register`]. Connections, calls and answers are `proconsul-netrpc`'s; the effect of log entries on the store is
//! `proconsul-state`'s.
pub mod acl; // ACL: tokens, policies and roles, and the rights that they give
mod api_gateways; // leader's duty that binds routes to API gateways
mod arguments_first; // methods that name a bad argument before an unknown token
mod at_once; // methods that neither wait nor write
mod authorize; // authorizes a write by every record that it would change
pub mod auto_config; // AutoConfig: initial configuration of agents, on byte 7
mod auto_encrypt; // AutoEncrypt: initial certificates of agents, on byte 7
pub mod autopilot; // health of servers, and the changes of membership that follow
mod awaiting; // methods that run as a future
pub mod blocking; // blocking queries: parked as data, evaluated once for identical requests
mod catalog; // Catalog: nodes and services
pub mod central; // central proxy settings from config entries
mod config_entry; // ConfigEntry: settings of the mesh by kind and name
pub mod connect; // ConnectCA: the certificate authority of the service mesh
mod context; // server state and traits that services depend on
mod coordinate; // Coordinate: network coordinates of nodes
mod discovery_chain; // DiscoveryChain: compiled routes, splits and resolvers
pub mod duties; // duties of a leader that this server lacks
mod echo; // errors that repeat the caller's input
pub mod events; // events of state changes, by topic and subject
mod exports; // Internal: services that cross peerings
mod features; // settings of ACLs and of the service mesh
mod federation; // FederationState: mesh gateways of each datacenter
mod filter; // fields that filter expressions can select
mod fragments; // cache of encoded list elements
mod gate; // checks and the choice of a datacenter before a call is passed on
mod go_list; // lists in Go's form
pub mod gossip; // trait for the gossip of a server
mod health; // Health: checks, and services with them
mod intention; // Intention: allowed and denied connections between services
mod internal; // Internal: methods that agents call for the UI, for operators and for the mesh
mod kvs; // KVS: the key-value store
pub mod members; // members of the datacenter's pool as catalog entries
mod near; // sorts answers by network distance
mod operator; // Operator: Raft, autopilot and usage counts
mod own_calls; // calls that a server makes itself
mod prepared_query; // PreparedQuery: stored searches for healthy instances
mod read_waiters; // tasks that wait for a change in the store
mod reads; // catalog reads for other parts of this process
mod replication; // rounds that copy records from the primary datacenter
mod rights; // access checks
mod services; // ACLs and the service mesh, assembled
mod session; // Session: sessions that lock keys
mod session_clock; // session expiry and lock delays
mod status; // Status: leader and peers
#[cfg(test)]
mod stub; // test stub of a leader that does not write
mod tags; // tags that a query asks for
mod timed; // records the duration of calls
mod topology; // methods of Internal that tell which services call which
mod txn; // Txn: transactions
mod visible; // ACL filters for the catalog
mod write; // methods that append to the log

use std::sync::Arc;

pub use authorize::GuardedLog;
pub use context::{
    Appended, Caller, Confirmation, Context, Datacenters, Elsewhere, Leadership, LeadershipFacts, Log, View,
};
pub use coordinate::{
    COORDINATE_BATCH_SIZE, COORDINATE_BATCHES_MAX, COORDINATE_UPDATE_PERIOD, CoordinateUpdates, PENDING_NAME_BYTES_MAX,
};
pub use features::Features;
pub use fragments::{FRAGMENT_BYTES_MAX, FRAGMENTS_BYTES_MAX};
use gossip::Gossip;
pub use internal::MANUAL_VIRTUAL_IPS_MAX;
pub use operator::{Consensus, ConsensusFuture, SoleServer, register_consensus};
pub use own_calls::{Entrance, OwnCalls};
pub use prepared_query::QUERY_NOT_FOUND;
use proconsul_netrpc::Registry;
pub use read_waiters::{ReadWaiters, WAITING_MAX, Waiter};
pub use reads::{Reader, Reads};
pub use rights::{Access, AllowAll, Authorizer, Authorizers, Rights, is_unresolved};
pub use services::{Services, Task};
pub use session_clock::{
    ENDINGS_MAX, LOCK_DELAYS_MAX, RETRY_FIRST, RETRY_MAX, SESSION_TTL_MAX, SESSION_TTL_MIN, SESSION_TTL_MULTIPLIER,
    SessionClock,
};

/// Registers every method that this crate serves on the server port, for a server without gossip.
pub fn register(registry: &mut Registry, context: &Arc<Context>) {
    register_all(registry, context, None);
}

/// Registers the same methods as [`register`], for a server with gossip.
pub fn register_with_gossip(registry: &mut Registry, context: &Arc<Context>, gossip: &Arc<dyn Gossip>) {
    register_all(registry, context, Some(gossip));
}

fn register_all(registry: &mut Registry, context: &Arc<Context>, gossip: Option<&Arc<dyn Gossip>>) {
    status::register(registry, context);
    kvs::register(registry, context);
    catalog::register(registry, context);
    health::register(registry, context);
    session::register(registry, context);
    txn::register(registry, context);
    coordinate::register(registry, context);
    internal::register(registry, context, gossip);
    operator::register(registry, context);
}

/// Registers the methods of byte 7, whose callers have no certificate yet. They need a registry of their own.
pub fn register_insecure(registry: &mut Registry, context: &Arc<Context>) {
    auto_encrypt::register(registry);
    auto_config::register(registry, context);
}
