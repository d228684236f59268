//! Autopilot, which tracks the health of the servers and removes dead ones: its configuration and its state.

use proconsul_msgpack::{GoStr, Time, Value, Wire};

use crate::{
    GoDuration, List, Map, Shared, number_set::number_set, query::WriteRequest, raft::RaftIndex, rpc::rpc_info,
    text_set::text_set,
};

/// Configuration of the autopilot. Also a snapshot record.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AutopilotConfig {
    /// Takes dead servers out of consensus once a new one has come.
    pub cleanup_dead_servers: bool,
    /// Maximum time since a healthy server heard of the leader.
    pub last_contact_threshold: GoDuration,
    /// Maximum number of entries by which a healthy server's log is behind the leader's.
    pub max_trailing_logs: u64,
    /// Minimum number of servers that is left. Zero: no such bound.
    pub min_quorum: u64,
    /// Time for which a new server must be healthy before it gets a vote.
    pub server_stabilization_time: GoDuration,
    /// Metadata key of servers' zones. Enterprise only.
    #[wire(carrier)]
    pub redundancy_zone_tag: GoStr,
    /// Gives votes to servers of a newer version without waiting for enough such servers. Enterprise only.
    pub disable_upgrade_migration: bool,
    /// Metadata key of servers' versions. Empty: Consul's own version. Enterprise only.
    pub upgrade_version_tag: GoStr,
    /// Raft indexes of its creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// `Operator.AutopilotSetConfiguration`. Also a raft entry. The reply tells whether it took place.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AutopilotSetConfigRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The configuration.
    pub config: AutopilotConfig,
    /// Stores it only if its modify index still equals the given index.
    #[wire("CAS")]
    pub cas: bool,
    /// Token of the caller.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

number_set! {
    /// Status of a server in gossip.
    pub struct SerfStatus(i64) {
        /// Gossip does not know the server.
        NONE = 0 "none",
        /// It is alive.
        ALIVE = 1 "alive",
        /// It is about to leave.
        LEAVING = 2 "leaving",
        /// It has left.
        LEFT = 3 "left",
        /// It does not answer.
        FAILED = 4 "failed",
    }
}

/// Answer of `Operator.ServerHealth`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AutopilotHealthReply {
    /// True if all servers are healthy.
    pub healthy: bool,
    /// Number of servers that may fail before there is no majority.
    pub failure_tolerance: i64,
    /// The servers.
    pub servers: List<AutopilotServerHealth>,
}

/// Health of a server.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AutopilotServerHealth {
    /// Its id in consensus.
    #[wire("ID")]
    pub id: GoStr,
    /// Its node's name.
    pub name: GoStr,
    /// Address of its server port.
    pub address: GoStr,
    /// Its status in gossip.
    pub serf_status: SerfStatus,
    /// Its version of Consul.
    pub version: GoStr,
    /// True if it leads.
    pub leader: bool,
    /// Time since it heard of the leader. Zero at the leader itself.
    pub last_contact: GoDuration,
    /// Term of the last entry in its log.
    pub last_term: u64,
    /// Index of the last entry in its log.
    pub last_index: u64,
    /// True if it is healthy.
    pub healthy: bool,
    /// True if it has a vote.
    pub voter: bool,
    /// Time since which it has been as healthy, or as unhealthy, as it is.
    pub stable_since: Time,
}

/// Answer of `Operator.AutopilotState`: all that the autopilot knows.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AutopilotState {
    /// True if all servers are healthy.
    pub healthy: bool,
    /// Number of servers that may fail before there is no majority.
    pub failure_tolerance: i64,
    /// The servers, by their id in consensus.
    pub servers: Map<Shared<AutopilotServerState>>,
    /// Id of the leader.
    pub leader: GoStr,
    /// Ids of those that have a vote, sorted.
    pub voters: List<GoStr>,
    /// Further state, in Enterprise. Nil here.
    pub ext: Value,
}

/// A server as the autopilot knows it.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AutopilotServerState {
    /// The server as gossip reports it.
    pub server: AutopilotServer,
    /// Its part in consensus.
    pub state: RaftRole,
    /// Progress of its log.
    pub stats: ServerStats,
    /// Its health.
    pub health: ServerHealth,
}

text_set! {
    /// A server's part in consensus.
    pub enum RaftRole {
        /// None.
        None = "none",
        /// It leads.
        Leader = "leader",
        /// It has a vote.
        Voter = "voter",
        /// It has no vote, but follows.
        NonVoter = "non-voter",
        /// It is to have a vote.
        Staging = "staging",
    }
}

text_set! {
    /// Status of a node in gossip.
    pub enum NodeStatus {
        /// Gossip does not know the server.
        NotKnown = "unknown",
        /// It is alive.
        Alive = "alive",
        /// It does not answer.
        Failed = "failed",
        /// It has left.
        Left = "left",
    }
}

text_set! {
    /// Role that a server is meant to have.
    pub enum NodeType {
        /// One that has a vote.
        Voter = "voter",
    }
}

/// A server, as gossip reports it.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AutopilotServer {
    /// Its id in consensus.
    #[wire("ID")]
    pub id: GoStr,
    /// Its node's name.
    pub name: GoStr,
    /// Address of its server port.
    pub address: GoStr,
    /// Its status in gossip.
    pub node_status: NodeStatus,
    /// Its version of Consul.
    pub version: GoStr,
    /// Its metadata.
    pub meta: Map<GoStr>,
    /// Version of the raft protocol it speaks.
    pub raft_version: i64,
    /// True if it leads.
    pub is_leader: bool,
    /// Role that it is meant to have.
    pub node_type: NodeType,
    /// Further state, in Enterprise. Nil here.
    pub ext: Value,
}

/// Progress of a server's log.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ServerStats {
    /// Time since it heard of the leader.
    pub last_contact: GoDuration,
    /// Term of the last entry in its log.
    pub last_term: u64,
    /// Index of the last entry in its log.
    pub last_index: u64,
}

/// Health of a server.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerHealth {
    /// True if it is healthy.
    pub healthy: bool,
    /// Time since which that has been so.
    pub stable_since: Time,
}

rpc_info!(write: AutopilotSetConfigRequest);
