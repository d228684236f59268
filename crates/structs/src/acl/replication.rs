//! The status of ACL replication from the primary datacenter.

use proconsul_msgpack::{GoStr, Time, Wire};

use crate::text_set::text_set;

text_set! {
    /// Which ACL records are replicated from the primary datacenter. Each variant includes the variants before it.
    pub enum AclReplicationType {
        /// Only policies are replicated.
        Policies = "policies",
        /// ACL policies and roles are replicated from the primary datacenter, but tokens are not.
        Roles = "roles",
        /// Policies, roles and tokens are replicated.
        Tokens = "tokens",
    }
}

/// Reply of `ACL.ReplicationStatus`: the progress of ACL replication from the primary datacenter.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclReplicationStatus {
    /// True if ACL replication is enabled in this datacenter.
    pub enabled: bool,
    /// True if ACL replication is running on the responding server.
    pub running: bool,
    /// The primary datacenter.
    pub source_datacenter: GoStr,
    /// Which ACL records are replicated.
    pub replication_type: AclReplicationType,
    /// The primary datacenter's Raft index up to which policies have been replicated.
    pub replicated_index: u64,
    /// The primary datacenter's Raft index up to which roles have been replicated.
    pub replicated_role_index: u64,
    /// The primary datacenter's Raft index up to which tokens have been replicated.
    pub replicated_token_index: u64,
    /// Time of the last successful replication round, or Go's zero time if there has been none.
    pub last_success: Time,
    /// Time of the last failed replication round, or Go's zero time if there has been none.
    pub last_error: Time,
    /// Error message of the last failed replication round.
    pub last_error_message: GoStr,
}
