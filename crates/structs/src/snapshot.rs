//! The messages of Consul's snapshot protocol, which a connection selects with type byte 5.
//!
//! There is one request and one response; the snapshot's bytes follow the request (restore) or the response (save).

use proconsul_msgpack::{GoStr, Wire};

use crate::{HasCaller, RpcInfo, Token, number_set::number_set, query::QueryMeta, rpc::has_query_meta};

number_set! {
    /// Operation on a snapshot.
    pub struct SnapshotOp(i64) {
        /// Saves a snapshot: the server streams it after its response.
        SAVE = 0 "save",
        /// Restores a snapshot: the client streams it after its request.
        RESTORE = 1 "restore",
    }
}

/// Request to save or restore a snapshot. A client sends it on a connection that starts with the snapshot protocol's type byte, 5.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct SnapshotRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The caller's ACL token.
    pub token: Token,
    /// When saving: allows any server, not only the leader, to take the snapshot from its local state, which may be stale.
    pub allow_stale: bool,
    /// Operation to carry out.
    pub op: SnapshotOp,
}

impl RpcInfo for SnapshotRequest {
    fn datacenter(&self) -> &GoStr {
        &self.datacenter
    }

    fn token(&self) -> Option<&Token> {
        Some(&self.token)
    }
}

impl HasCaller for SnapshotRequest {
    fn datacenter_mut(&mut self) -> &mut GoStr {
        &mut self.datacenter
    }

    fn token_mut(&mut self) -> &mut Token {
        &mut self.token
    }
}

/// Answer to a [`SnapshotRequest`].
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct SnapshotResponse {
    /// The error text. Empty on success.
    pub error: GoStr,
    /// Metadata of the query. The index is the snapshot's index.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

has_query_meta!(SnapshotResponse);
