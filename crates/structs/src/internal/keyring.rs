//! The request and replies of `Internal.KeyringOperation`, which manages the gossip encryption keys.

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
        /// Lists the installed gossip keys.
        List = "list",
        /// Adds a key to the gossip keyring, so that gossip messages encrypted with that key can be decrypted.
        Install = "install",
        /// Makes an installed key the primary key, which encrypts outgoing messages.
        Use = "use",
        /// Removes a key other than the primary key.
        Remove = "remove",
    }
}

/// Request of `Internal.KeyringOperation`, which lists or changes the encryption keys of the gossip pools in every datacenter and network
/// segment.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct KeyringRequest {
    /// Operation to carry out.
    pub operation: KeyringOp,
    /// The base64-encoded gossip key. Empty for a list operation.
    pub key: Secret,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// True if a server has already forwarded this request to the other datacenters. Clients leave it false.
    pub forwarded: bool,
    /// Number of other nodes through which each node also relays its gossip response, for reliability. At most 5.
    pub relay_factor: u8,
    /// If true, the request is not forwarded to other datacenters. It is allowed only when listing keys.
    pub local_only: bool,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Result of a keyring operation in one gossip pool.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct KeyringResponse {
    /// True for the WAN gossip pool, which connects the servers of all datacenters.
    #[wire("WAN")]
    pub wan: bool,
    /// The pool's datacenter.
    pub datacenter: GoStr,
    /// The pool's network segment. Empty: the default one.
    pub segment: GoStr,
    /// The pool's partition. Namespaces and admin partitions are Consul Enterprise features, so this is normally empty.
    pub partition: GoStr,
    /// Error messages from individual nodes, keyed by node name.
    pub messages: Map<GoStr>,
    /// For each base64-encoded gossip key, the number of nodes that have it installed. `Debug` output hides it, because it contains the
    /// keys.
    pub keys: Secret<Map<i64>>,
    /// For each base64-encoded gossip key, the number of nodes that use it as their primary key. `Debug` output hides it.
    pub primary_keys: Secret<Map<i64>>,
    /// Number of nodes in the pool.
    pub num_nodes: i64,
    /// Error of the operation. Empty: none.
    pub error: GoStr,
}

/// Reply of `Internal.KeyringOperation`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct KeyringResponses {
    /// One result for each gossip pool.
    pub responses: List<KeyringResponse>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

rpc_info!(query: KeyringRequest);
has_query_meta!(KeyringResponses);
