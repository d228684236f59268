#![doc = include_str!("../README.md")]

pub mod methods; // the method table, and a type per method
mod rpc; // traits that requests and replies share

pub mod acl; // ACL: tokens, policies, roles, auth methods, binding rules
pub mod auto_config; // AutoConfig: a first configuration for an agent
pub mod catalog; // Catalog: registration, lists of nodes and services
pub mod check; // health checks and their definitions
pub mod config_entry; // ConfigEntry: settings of the mesh by kind and name
pub mod connect_ca; // ConnectCA, AutoEncrypt: certificates to sign
pub mod coordinate; // Coordinate: network coordinates of nodes
pub mod discovery_chain; // DiscoveryChain: compiled routers, splitters and resolvers
pub mod exported; // services across clusters
pub mod federation; // FederationState: mesh gateways of each datacenter
pub mod gateway; // services behind gateways
pub mod health; // Health: checks, and services with their checks
pub mod intention; // Intention: allowed and denied calls between services
pub mod internal; // Internal: dumps, user events, the gossip keyring, virtual IPs
pub mod kvs; // KVS: keys, values and operations on them
pub mod newer; // fields and kinds of Consul versions after 1.21
pub mod node; // nodes
pub mod operator; // Operator: Raft, autopilot, usage
pub mod peering; // records of peerings in the raft log
pub mod prepared_query; // PreparedQuery: stored searches for instances
pub mod proxy; // a service's settings for the mesh
pub mod query; // query options and metadata, and write options
pub mod raft; // raft indexes and message types
pub mod service; // services on nodes
pub mod service_config; // ConfigEntry.ResolveServiceConfig: merged settings of a service's proxies
pub mod session; // Session: sessions, which lock keys
pub mod snapshot; // messages of the snapshot protocol
pub mod status; // Status: leader, peers, liveness
pub mod system_metadata; // key-value pairs for the servers' own use
pub mod topology; // a service's neighbours in the mesh
pub mod txn; // Txn: transactions

pub mod conditions; // selects instances by metadata, tags and health
#[cfg(feature = "filter")]
pub mod filter; // fields that filter expressions can select
pub mod json; // converts structures between msgpack and JSON
pub mod registry; // finds a structure by its name in Consul

mod duration; // Go's durations
mod nested; // structures that are encoded inside a raw value
mod number_set; // the macro for numeric enumerations
mod pairs; // maps whose keys are not text
pub mod protobuf; // protobuf messages inside msgpack

#[doc(hidden)]
pub mod __private; // for the other crates of this workspace
mod secret; // values that logs must not show
mod shared; // reference-counted records
mod text_set; // the macro for string enumerations
mod token; // ACL tokens on the wire

pub use duration::{DurationError, GoDuration};
pub use methods::{METHOD_COUNT, METHODS, Method, is_repeatable};
pub use nested::Nested;
pub use pairs::Pairs;
pub use rpc::{HasCaller, HasQueryMeta, HasQueryOptions, RpcInfo};
pub use secret::Secret;
pub use shared::Shared;
pub use token::Token;

use proconsul_msgpack::GoStr;
use std::collections::BTreeMap;

/// A Go slice. `None` is nil (msgpack byte `c0`), which is distinct from an empty slice (`90`).
pub type List<T> = Option<Vec<T>>;

/// A Go map with string keys. `None` is nil (msgpack byte `c0`), which is distinct from an empty map (`80`). Entries are encoded in
/// bytewise key order.
pub type Map<V> = Option<BTreeMap<GoStr, V>>;
