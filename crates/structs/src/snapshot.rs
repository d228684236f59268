//! The messages of the snapshot protocol (type byte 5): one request and one response, each followed by a stream of bytes.

use proconsul_msgpack::{GoStr, Wire};

use crate::{HasCaller, RpcInfo, Token, number_set::number_set, query::QueryMeta, rpc::has_query_meta};

number_set! {
    /// Operation on a snapshot.
    pub struct SnapshotOp(i64) {
        /// The server sends a snapshot behind its answer.
        SAVE = 0 "save",
        /// The client sends a snapshot behind its request.
        RESTORE = 1 "restore",
    }
}

/// Request of a client of byte 5.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct SnapshotRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Token of the caller.
    pub token: Token,
    /// Allows any server to answer from what it has, however old. Only to save.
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
    /// Error text. Empty: it went well.
    pub error: GoStr,
    /// Metadata of the query. The index is the snapshot's index.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

has_query_meta!(SnapshotResponse);
