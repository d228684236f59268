//! Autopilot, which tracks the health of the servers and removes dead ones: its configuration and its state.

use proconsul_msgpack::{GoStr, Time, Value, Wire};

use crate::{
    GoDuration, List, Map, Shared, number_set::number_set, query::WriteRequest, raft::RaftIndex, rpc::rpc_info,
    text_set::text_set,
};

/// Configuration of the autopilot. It is also a snapshot record.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AutopilotConfig {
    /// If true, autopilot removes dead servers from the Raft configuration once a replacement has joined.
    pub cleanup_dead_servers: bool,
    /// Maximum time that a server may go without contact with the leader and still count as healthy.
    pub last_contact_threshold: GoDuration,
    /// Maximum number of entries by which a server's Raft log may trail the leader's while the server still counts as healthy.
    pub max_trailing_logs: u64,
    /// Autopilot does not remove dead servers if that would leave fewer servers than this. Zero means no minimum.
    pub min_quorum: u64,
    /// Time for which a new server must be healthy before it is promoted to a voter.
    pub server_stabilization_time: GoDuration,
    /// The node metadata key that names a server's redundancy zone. Consul Enterprise only.
    #[wire(carrier)]
    pub redundancy_zone_tag: GoStr,
    /// Disables upgrade migration, which waits for enough servers of a newer version before promoting them to voters. Consul Enterprise
    /// only.
    pub disable_upgrade_migration: bool,
    /// The node metadata key that gives a server's version for upgrade migration. If empty, the Consul version is used. Consul Enterprise
    /// only.
    pub upgrade_version_tag: GoStr,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// Request of `Operator.AutopilotSetConfiguration`. It is also a Raft log entry. The reply says whether the configuration was stored.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AutopilotSetConfigRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The configuration.
    pub config: AutopilotConfig,
    /// Check-and-set: if true, the configuration is stored only if its modify index equals the current configuration's.
    #[wire("CAS")]
    pub cas: bool,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

number_set! {
    /// Status of a server in gossip.
    pub struct SerfStatus(i64) {
        /// Gossip does not know the server.
        NONE = 0 "none",
        /// The server is alive.
        ALIVE = 1 "alive",
        /// The server is in the process of leaving the cluster.
        LEAVING = 2 "leaving",
        /// The server has left the cluster gracefully.
        LEFT = 3 "left",
        /// Gossip has declared the server failed, because it does not respond.
        FAILED = 4 "failed",
    }
}

/// Reply of `Operator.ServerHealth`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AutopilotHealthReply {
    /// True if all servers are healthy.
    pub healthy: bool,
    /// Number of servers that can fail without the cluster losing its quorum.
    pub failure_tolerance: i64,
    /// The servers.
    pub servers: List<AutopilotServerHealth>,
}

/// Health of a server.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AutopilotServerHealth {
    /// The server's Raft ID.
    #[wire("ID")]
    pub id: GoStr,
    /// The server's node name.
    pub name: GoStr,
    /// Address of the server's RPC port.
    pub address: GoStr,
    /// The server's status in gossip.
    pub serf_status: SerfStatus,
    /// The server's version of Consul.
    pub version: GoStr,
    /// True if the server is the Raft leader.
    pub leader: bool,
    /// Time since the server last heard from the leader. Zero at the leader itself.
    pub last_contact: GoDuration,
    /// Term of the last entry in the server's Raft log.
    pub last_term: u64,
    /// Index of the last entry in the server's Raft log.
    pub last_index: u64,
    /// True if autopilot considers the server healthy.
    pub healthy: bool,
    /// True if the server is a Raft voter.
    pub voter: bool,
    /// Time at which the server's `healthy` value last changed.
    pub stable_since: Time,
}

/// Reply of `Operator.AutopilotState`: all that the autopilot knows.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AutopilotState {
    /// True if all servers are healthy.
    pub healthy: bool,
    /// Number of servers that can fail without the cluster losing its quorum.
    pub failure_tolerance: i64,
    /// The servers, by their id in consensus.
    pub servers: Map<Shared<AutopilotServerState>>,
    /// Id of the leader.
    pub leader: GoStr,
    /// Raft IDs of the voters, sorted.
    pub voters: List<GoStr>,
    /// Additional state that only Consul Enterprise reports. This implementation leaves it nil.
    pub ext: Value,
}

/// A server as the autopilot knows it.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AutopilotServerState {
    /// The server as gossip reports it.
    pub server: AutopilotServer,
    /// The server's role in the Raft configuration.
    pub state: RaftRole,
    /// Progress of the server's Raft log.
    pub stats: ServerStats,
    /// The server's health.
    pub health: ServerHealth,
}

text_set! {
    /// A server's role in the Raft configuration.
    pub enum RaftRole {
        /// The server is not in the Raft configuration.
        None = "none",
        /// The server is the leader.
        Leader = "leader",
        /// The server is a voter.
        Voter = "voter",
        /// The server receives the log but does not vote.
        NonVoter = "non-voter",
        /// The server is waiting to be promoted to a voter.
        Staging = "staging",
    }
}

text_set! {
    /// Status of a node in gossip.
    pub enum NodeStatus {
        /// Gossip does not know the server.
        NotKnown = "unknown",
        /// The server is alive.
        Alive = "alive",
        /// Gossip has declared the server failed, because it does not respond.
        Failed = "failed",
        /// The server has left the cluster gracefully.
        Left = "left",
    }
}

text_set! {
    /// The Raft role that autopilot intends a server to have.
    pub enum NodeType {
        /// The server is meant to be a voter.
        Voter = "voter",
    }
}

/// A server, as gossip reports it.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AutopilotServer {
    /// The server's Raft ID.
    #[wire("ID")]
    pub id: GoStr,
    /// The server's node name.
    pub name: GoStr,
    /// Address of the server's RPC port.
    pub address: GoStr,
    /// The server's status in gossip.
    pub node_status: NodeStatus,
    /// The server's version of Consul.
    pub version: GoStr,
    /// The server's metadata.
    pub meta: Map<GoStr>,
    /// Version of the Raft protocol that the server uses.
    pub raft_version: i64,
    /// True if the server is the Raft leader.
    pub is_leader: bool,
    /// The Raft role that autopilot intends the server to have.
    pub node_type: NodeType,
    /// Additional state that only Consul Enterprise reports. This implementation leaves it nil.
    pub ext: Value,
}

/// Progress of a server's log.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ServerStats {
    /// Time since the server last heard from the leader.
    pub last_contact: GoDuration,
    /// Term of the last entry in the server's Raft log.
    pub last_term: u64,
    /// Index of the last entry in the server's Raft log.
    pub last_index: u64,
}

/// Health of a server.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerHealth {
    /// True if autopilot considers the server healthy.
    pub healthy: bool,
    /// Time at which the server's `healthy` value last changed.
    pub stable_since: Time,
}

rpc_info!(write: AutopilotSetConfigRequest);
