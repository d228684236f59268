//! The trait through which handlers use the server's gossip pools.
use std::{collections::BTreeMap, future::ready, pin::Pin};

use bytes::Bytes;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_structs::internal::{KeyringOp, KeyringRequest, KeyringResponse};

/// Prefix that gossip adds to the names of events that agents fire.
pub const USER_EVENT_PREFIX: &str = "consul:event:";

/// Answer that other members have to be waited for.
pub type Answered<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Gossip of a server, as services need it.
pub trait Gossip: Send + Sync + 'static {
    /// Sends a user event to all members of the datacenter. `name` lacks the [`USER_EVENT_PREFIX`], which counts against the size
    /// limit.
    ///
    /// # Errors
    /// The event is too large. The text is Serf's.
    fn fire(&self, name: &GoStr, payload: &Bytes) -> Result<(), String>;

    /// Asks all members of a pool to list or change their keys. `key` is empty to list. Dropping the future does not withdraw the
    /// request once it was polled.
    fn keyring(&self, pool: Pool, operation: KeyringOp, key: Vec<u8>, relay_factor: u8) -> Answered<KeyringSummary>;

    /// True if the server has a pool between datacenters.
    fn has_wan(&self) -> bool;

    /// Sends a keyring request to one server of each other datacenter, and returns the results of all their pools. A server that
    /// knows no other datacenter has nothing to send, as this default does.
    ///
    /// # Errors
    /// A datacenter cannot be reached, or refuses the request.
    fn keyring_elsewhere(&self, _request: KeyringRequest) -> Answered<Result<Vec<KeyringResponse>, Fault>> {
        Box::pin(ready(Ok(Vec::new())))
    }
}

/// Pool of gossip members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pool {
    /// Servers and clients of the datacenter.
    Lan,
    /// Servers of all datacenters.
    Wan,
}

/// Counts over the answers of a pool's members. It has no `Debug`, since it holds the keys.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct KeyringSummary {
    /// Messages of members, by node name.
    pub messages: BTreeMap<String, String>,
    /// Number of members that have each key, by the key in base64.
    pub keys: BTreeMap<String, u64>,
    /// Number of members that encrypt with each key, by the key in base64. Members without encryption count under an empty key.
    pub primary_keys: BTreeMap<String, u64>,
    /// Number of members in the pool.
    pub nodes: u64,
    /// Serf's text if a member refused or did not answer; empty if all succeeded.
    pub error: String,
}
