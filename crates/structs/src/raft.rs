//! Raft indexes and message types.

mod chunking; // chunks of large log entries
mod payload; // the payload of each message type

use proconsul_msgpack::{GoStr, Wire};
use thiserror::Error;

use crate::{query::WriteRequest, rpc::rpc_info, text_set::text_set};

pub use chunking::{CHUNK_BYTES, Chunk, ChunkingState};
pub use payload::{LogPayload, Payload, SNAPSHOT_RECORDS};

/// Indexes of the raft log at which a record was created and last changed.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RaftIndex {
    /// Index of the entry that created it.
    pub create_index: u64,
    /// Index of the entry that changed it last.
    pub modify_index: u64,
}

/// Bit in a message's type byte: a server that does not know the type passes over the entry instead of stopping.
pub const IGNORE_UNKNOWN_TYPE_FLAG: u8 = 128;

/// A type byte that this program does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("unknown raft message type {byte}")]
pub struct UnknownMessageType {
    /// The byte, without [`IGNORE_UNKNOWN_TYPE_FLAG`].
    pub byte: u8,
    /// True if the entry may be passed over.
    pub may_ignore: bool,
}

/// Declares [`MessageType`] with Consul's names, so that all of it is one list.
macro_rules! message_types {
    ($($(#[$doc:meta])* $name:ident = $byte:literal $go:literal,)*) => {
        /// Type of a raft log entry, or of a record of a snapshot: its first byte. One msgpack value follows, or protobuf for the
        /// types of peering and resources.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(u8)]
        pub enum MessageType {
            $($(#[$doc])* $name = $byte,)*
        }

        impl MessageType {
            /// Every type, in order of its byte.
            pub const ALL: &[MessageType] = &[$(Self::$name,)*];

            /// Consul's name for it, as in [`proconsul_types::MethodRow::raft`].
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => $go,)*
                }
            }
        }
    };
}

message_types! {
    /// Registers a node and what is on it.
    Register = 0 "RegisterRequestType",
    /// Removes a node or something on it.
    Deregister = 1 "DeregisterRequestType",
    /// Changes keys. In snapshots: a key.
    Kvs = 2 "KVSRequestType",
    /// Creates or destroys a session. In snapshots: a session.
    Session = 3 "SessionRequestType",
    /// Of the first ACL system, long removed; answered with an error.
    DeprecatedAcl = 4 "DeprecatedACLRequestType",
    /// Forgets deleted keys. In snapshots: a deleted key.
    Tombstone = 5 "TombstoneRequestType",
    /// Network coordinates of many nodes.
    CoordinateBatchUpdate = 6 "CoordinateBatchUpdateType",
    /// Changes prepared queries. In snapshots: a query.
    PreparedQuery = 7 "PreparedQueryRequestType",
    /// A transaction.
    Txn = 8 "TxnRequestType",
    /// Configuration of the autopilot.
    Autopilot = 9 "AutopilotRequestType",
    /// Enterprise only.
    Area = 10 "AreaRequestType",
    /// Makes the first ACL token.
    AclBootstrap = 11 "ACLBootstrapRequestType",
    /// Changes intentions of the older kind. In snapshots: an intention.
    Intention = 12 "IntentionRequestType",
    /// Changes the certificate authority. In snapshots: a root.
    ConnectCa = 13 "ConnectCARequestType",
    /// In snapshots: the state of the built-in authority.
    ConnectCaProviderState = 14 "ConnectCAProviderStateType",
    /// In snapshots: configuration of the authority.
    ConnectCaConfig = 15 "ConnectCAConfigType",
    /// In snapshots: the index of a table.
    Index = 16 "IndexRequestType",
    /// Stores ACL tokens. In snapshots: a token.
    AclTokenSet = 17 "ACLTokenSetRequestType",
    /// Removes ACL tokens.
    AclTokenDelete = 18 "ACLTokenDeleteRequestType",
    /// Stores ACL policies. In snapshots: a policy.
    AclPolicySet = 19 "ACLPolicySetRequestType",
    /// Removes ACL policies.
    AclPolicyDelete = 20 "ACLPolicyDeleteRequestType",
    /// Counts leaf certificates.
    ConnectCaLeaf = 21 "ConnectCALeafRequestType",
    /// Changes configuration entries. In snapshots: an entry.
    ConfigEntry = 22 "ConfigEntryRequestType",
    /// Stores ACL roles. In snapshots: a role.
    AclRoleSet = 23 "ACLRoleSetRequestType",
    /// Removes ACL roles.
    AclRoleDelete = 24 "ACLRoleDeleteRequestType",
    /// Stores ACL binding rules. In snapshots: a rule.
    AclBindingRuleSet = 25 "ACLBindingRuleSetRequestType",
    /// Removes ACL binding rules.
    AclBindingRuleDelete = 26 "ACLBindingRuleDeleteRequestType",
    /// Stores ACL auth methods. In snapshots: a method.
    AclAuthMethodSet = 27 "ACLAuthMethodSetRequestType",
    /// Removes ACL auth methods.
    AclAuthMethodDelete = 28 "ACLAuthMethodDeleteRequestType",
    /// In snapshots: pieces of a large entry that was under way.
    ChunkingState = 29 "ChunkingStateType",
    /// Changes a federation state.
    FederationState = 30 "FederationStateRequestType",
    /// Changes what the servers note for themselves.
    SystemMetadata = 31 "SystemMetadataRequestType",
    /// In snapshots: a virtual address of a service.
    ServiceVirtualIp = 32 "ServiceVirtualIPRequestType",
    /// In snapshots: a virtual address that is free again.
    FreeVirtualIp = 33 "FreeVirtualIPRequestType",
    /// Declared, but neither applied nor saved.
    KindServiceNames = 34 "KindServiceNamesType",
    /// Stores a peering.
    PeeringWrite = 35 "PeeringWriteType",
    /// Removes a peering.
    PeeringDelete = 36 "PeeringDeleteType",
    /// Ends a peering.
    PeeringTerminateById = 37 "PeeringTerminateByIDType",
    /// Stores the trust bundle of a peer.
    PeeringTrustBundleWrite = 38 "PeeringTrustBundleWriteType",
    /// Removes the trust bundle of a peer.
    PeeringTrustBundleDelete = 39 "PeeringTrustBundleDeleteType",
    /// Stores secrets of a peering.
    PeeringSecretsWrite = 40 "PeeringSecretsWriteType",
    /// A checkpoint of the log's verifier; changes nothing.
    LogVerifierCheckpoint = 41 "RaftLogVerifierCheckpoint",
    /// An operation on second-generation resources.
    ResourceOperation = 42 "ResourceOperationType",
    /// Assigns manual virtual IPs to a service.
    UpdateVirtualIp = 43 "UpdateVirtualIPRequestType",
}

impl TryFrom<u8> for MessageType {
    type Error = UnknownMessageType;

    /// Reads a type byte; [`IGNORE_UNKNOWN_TYPE_FLAG`] is taken off a known type.
    fn try_from(byte: u8) -> Result<Self, UnknownMessageType> {
        let bare = byte & !IGNORE_UNKNOWN_TYPE_FLAG;
        let unknown = UnknownMessageType { byte: bare, may_ignore: byte != bare };
        // Bytes are positions: `ALL` has no gap, which a test holds.
        Self::ALL.get(usize::from(bare)).copied().ok_or(unknown)
    }
}

impl From<MessageType> for u8 {
    fn from(of: MessageType) -> u8 {
        of as u8
    }
}

text_set! {
    /// Operation on tombstones.
    pub enum TombstoneOp {
        /// Forgets them.
        Reap = "reap",
    }
}

/// Raft entry of the leader: forgets tombstones of keys deleted up to an index.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct TombstoneRequest {
    /// The leader's own datacenter.
    pub datacenter: GoStr,
    /// Operation to carry out.
    pub op: TombstoneOp,
    /// Index up to which, itself included, tombstones are forgotten.
    pub reap_index: u64,
    /// Token of the caller. Empty, since the leader itself asks.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

rpc_info!(write: TombstoneRequest);

/// Snapshot record: the index of a table.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexEntry {
    /// The table, or a part of one.
    pub key: GoStr,
    /// Index of the last entry that changed it.
    pub value: u64,
}

/// Header of a snapshot.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotHeader {
    /// Index of the last entry in it.
    pub last_index: u64,
}
