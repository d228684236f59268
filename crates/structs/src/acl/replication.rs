//! The status of ACL replication from the primary datacenter.

use proconsul_msgpack::{GoStr, Time, Wire};

use crate::text_set::text_set;

text_set! {
    /// Records that are copied. Each kind includes those before it.
    pub enum AclReplicationType {
        /// Policies.
        Policies = "policies",
        /// Roles too.
        Roles = "roles",
        /// Tokens too.
        Tokens = "tokens",
    }
}

/// Answer of `ACL.ReplicationStatus`: progress of the copies of the primary datacenter's records.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclReplicationStatus {
    /// True if replication is set up here.
    pub enabled: bool,
    /// True if it runs on the server that answers.
    pub running: bool,
    /// The primary datacenter.
    pub source_datacenter: GoStr,
    /// Records that are copied.
    pub replication_type: AclReplicationType,
    /// The primary's index up to which policies are copied.
    pub replicated_index: u64,
    /// The primary's index up to which roles are copied.
    pub replicated_role_index: u64,
    /// The primary's index up to which tokens are copied.
    pub replicated_token_index: u64,
    /// Time of the last round that went well. Go's zero time: never.
    pub last_success: Time,
    /// Time of the last round that failed. Go's zero time: never.
    pub last_error: Time,
    /// Error of the last round that failed.
    pub last_error_message: GoStr,
}
