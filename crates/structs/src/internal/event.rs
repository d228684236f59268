//! The request and reply that fire a user event: a short message that gossip delivers to every agent of a datacenter.

use bytes::Bytes;
use proconsul_msgpack::{GoStr, Wire};

use crate::{
    query::{QueryMeta, QueryOptions},
    rpc::{has_query_meta, rpc_info},
};

/// Request of `Internal.EventFire`, which broadcasts a user event through gossip. It embeds read options, because it does not need the
/// leader.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct EventFireRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The event's name.
    pub name: GoStr,
    /// The event's payload, which the agents encode and decode. It is opaque to the server.
    pub payload: Option<Bytes>,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Reply of `Internal.EventFire`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct EventFireResponse {
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

rpc_info!(query: EventFireRequest);
has_query_meta!(EventFireResponse);
