//! The `Backend` of a client agent. It sends calls to the servers, caches replies, and has the servers resolve ACL tokens.
//!
//! Start at [`Remote`]. Its backend looks at the query options of each encoded request and chooses one of four paths:
//!
//! | request | path |
//! |---|---|
//! | `UseCache` with `AllowStale`, or a blocking query for a service's health | a cache entry that a subscription or a blocking query keeps current |
//! | the same for a method that cannot block, or `StaleIfError` with `AllowStale` | the last reply, within the age that the caller accepts |
//! | any other blocking query | one query at the servers for all identical local ones |
//! | everything else | one call through the router |
//!
//! Gossip and the HTTP API are outside this module. Gossip supplies the [router](Remote::router) with the list of servers.
mod backend; // the choice of a path for each call
mod cache; // the agent's cache
mod datacenters; // a server's cache of other datacenters
mod encoded; // requests and replies, read and edited as msgpack
mod flights; // identical queries that share one call
mod grpc; // unary calls and subscriptions on the server port
mod handle; // the handle `Remote`
mod servers; // calls through the router: limits, errors, outages
mod settings; // settings
mod snapshot; // saving and restoring snapshots
mod subscriptions; // the time limit of forwarded subscriptions
#[cfg(test)]
mod tests;
mod tokens; // token resolution
mod upstream; // the source of cached replies

pub(crate) use datacenters::OtherDatacenters;
pub(crate) use grpc::call_unary;
pub(crate) use handle::Remote;
pub(crate) use settings::{RateLimit, RemoteSettings};
pub(crate) use snapshot::exchange_snapshot;
