//! Requests and replies of Consul's `Status` RPC service, which reports the Raft leader, the Raft peers and whether a server is alive.

use proconsul_msgpack::{GoStr, Wire};

use crate::{RpcInfo, Token, rpc::NO_TEXT};

/// A request without anything in it.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EmptyReadRequest {}

impl RpcInfo for EmptyReadRequest {
    fn datacenter(&self) -> &GoStr {
        &NO_TEXT
    }

    fn token(&self) -> Option<&Token> {
        None
    }
}

/// An empty map on the wire. It is the reply of methods that return nothing, and the request of `Coordinate.ListDatacenters`.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Empty {}

impl RpcInfo for Empty {
    fn datacenter(&self) -> &GoStr {
        &NO_TEXT
    }

    fn token(&self) -> Option<&Token> {
        None
    }
}

/// The progress of a server's Raft log. The leader requests it to assess the health of its followers.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftStats {
    /// Time since this server last heard from the leader, as a Go duration string (`71ms`); `0` at the leader, `never` if it never did.
    pub last_contact: GoStr,
    /// Term of the last entry in the server's Raft log.
    pub last_term: u64,
    /// Index of the last entry in the server's Raft log.
    pub last_index: u64,
}
