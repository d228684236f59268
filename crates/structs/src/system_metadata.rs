//! System metadata: key-value pairs that the servers replicate and store for their own use.

use proconsul_msgpack::{GoStr, Wire};

use crate::{query::WriteRequest, raft::RaftIndex, rpc::rpc_info, text_set::text_set};

text_set! {
    /// Operation on a note.
    pub enum SystemMetadataOp {
        /// Stores it.
        Upsert = "upsert",
        /// Removes it.
        Delete = "delete",
    }
}

/// A note. Also a snapshot record.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct SystemMetadataEntry {
    /// Subject of the note: `intention-format`, `virtual-ips`...
    pub key: GoStr,
    /// The note.
    #[wire(carrier)]
    pub value: GoStr,
    /// Raft indexes of its creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// Raft entry: changes a note.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct SystemMetadataRequest {
    /// The leader's own datacenter.
    pub datacenter: GoStr,
    /// Operation to carry out.
    pub op: SystemMetadataOp,
    /// The note; to remove one, its key is enough.
    pub entry: Option<SystemMetadataEntry>,
    /// Token of the caller. Empty, since the leader itself asks.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

rpc_info!(write: SystemMetadataRequest);
