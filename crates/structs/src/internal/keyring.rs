//! Keys that gossip is encrypted with.

use proconsul_msgpack::{GoStr, Wire};

use crate::{
    List, Map, Secret,
    query::{QueryMeta, QueryOptions},
    rpc::{has_query_meta, rpc_info},
    text_set::text_set,
};

text_set! {
    /// Operation on gossip keys.
    pub enum KeyringOp {
        /// Tells which keys are installed.
        List = "list",
        /// Installs a key, so that what is encrypted with it can be read.
        Install = "install",
        /// Encrypts with it from now on.
        Use = "use",
        /// Removes a key that is not in use.
        Remove = "remove",
    }
}

/// `Internal.KeyringOperation`: does it in every pool of gossip: in every datacenter and network segment.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct KeyringRequest {
    /// Operation to carry out.
    pub operation: KeyringOp,
    /// The key, base64. Empty to list.
    pub key: Secret,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// True if it has been forwarded to other datacenters already. Clients leave it false.
    pub forwarded: bool,
    /// Number of others by which each answer within a pool is relayed. At most 5.
    pub relay_factor: u8,
    /// Lists only the keys of the pools of the server that is asked.
    pub local_only: bool,
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Result of an operation in one pool.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct KeyringResponse {
    /// True for the pool between datacenters.
    #[wire("WAN")]
    pub wan: bool,
    /// The pool's datacenter.
    pub datacenter: GoStr,
    /// The pool's network segment. Empty: the default one.
    pub segment: GoStr,
    /// The pool's partition. Empty here always.
    pub partition: GoStr,
    /// Complaints of nodes, by their names.
    pub messages: Map<GoStr>,
    /// Number of nodes that have each key, by the key, base64. Hidden, since it tells the keys.
    pub keys: Secret<Map<i64>>,
    /// Number of nodes that encrypt with each key, likewise.
    pub primary_keys: Secret<Map<i64>>,
    /// Number of nodes in the pool.
    pub num_nodes: i64,
    /// Error of the operation. Empty: none.
    pub error: GoStr,
}

/// Answer of `Internal.KeyringOperation`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct KeyringResponses {
    /// Results, pool by pool.
    pub responses: List<KeyringResponse>,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

rpc_info!(query: KeyringRequest);
has_query_meta!(KeyringResponses);
