//! Requests and replies of Consul's `Operator` RPC service, which manages the Raft peer set and autopilot, and counts services and nodes.

mod autopilot; // configuration of the autopilot, and health of the servers
mod usage; // counts of services and nodes

use proconsul_msgpack::{GoStr, Wire};

use crate::{List, query::WriteRequest, rpc::rpc_info};

pub use autopilot::{
    AutopilotConfig, AutopilotHealthReply, AutopilotServer, AutopilotServerHealth, AutopilotServerState,
    AutopilotSetConfigRequest, AutopilotState, NodeStatus, NodeType, RaftRole, SerfStatus, ServerHealth, ServerStats,
};
pub use usage::{OperatorUsageRequest, ServiceUsage, Usage};

/// A server in the Raft configuration.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftServer {
    /// The server's Raft ID: a UUID that stays the same when its address changes.
    #[wire("ID")]
    pub id: GoStr,
    /// The server's node's name; `(unknown)` when gossip knows no such server.
    pub node: GoStr,
    /// Address of the server's RPC port.
    pub address: GoStr,
    /// True if the server is the Raft leader.
    pub leader: bool,
    /// Version of the Raft protocol it speaks, or `unknown`.
    pub protocol_version: GoStr,
    /// True if the server is a Raft voter.
    pub voter: bool,
    /// Index of the last entry in the server's Raft log. Zero when that is not known.
    pub last_index: u64,
}

/// Reply of `Operator.RaftGetConfiguration`.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftConfigurationResponse {
    /// The servers in the Raft configuration.
    pub servers: List<RaftServer>,
    /// Index of the log entry with this configuration.
    pub index: u64,
}

/// Request of `Operator.RaftRemovePeerByAddress` and `Operator.RaftRemovePeerByID`, which remove a server from the Raft configuration.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct RaftRemovePeerRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// For `Operator.RaftRemovePeerByAddress`: the RPC address of the server to remove.
    pub address: GoStr,
    /// For `Operator.RaftRemovePeerByID`: the Raft ID of the server to remove.
    #[wire("ID")]
    pub id: GoStr,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

rpc_info!(write: RaftRemovePeerRequest);
