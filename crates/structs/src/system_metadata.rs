//! System metadata: key-value pairs that the servers replicate and store for their own use.

use proconsul_msgpack::{GoStr, Wire};

use crate::{query::WriteRequest, raft::RaftIndex, rpc::rpc_info, text_set::text_set};

text_set! {
    /// Operation on a system metadata entry.
    pub enum SystemMetadataOp {
        /// Creates or updates the entry.
        Upsert = "upsert",
        /// Deletes the entry.
        Delete = "delete",
    }
}

/// A system metadata entry: a key/value pair that the servers store for their own use. It is also a snapshot record.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct SystemMetadataEntry {
    /// The entry's key, such as `intention-format` or `virtual-ips`.
    pub key: GoStr,
    /// The entry's value.
    #[wire(carrier)]
    pub value: GoStr,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// Raft log entry that stores or deletes a system metadata entry.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct SystemMetadataRequest {
    /// The leader's own datacenter.
    pub datacenter: GoStr,
    /// Operation to carry out.
    pub op: SystemMetadataOp,
    /// The system metadata entry. For a delete, only its key is needed.
    pub entry: Option<SystemMetadataEntry>,
    /// The caller's ACL token. It is empty, because the leader creates this entry itself.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

rpc_info!(write: SystemMetadataRequest);
