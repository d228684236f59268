//! The types that Consul writes to its Raft log and snapshots: the message type byte of each entry, and the Raft indexes of stored records.

mod chunking; // chunks of large log entries
mod payload; // the payload of each message type

use proconsul_msgpack::{GoStr, Wire};
use thiserror::Error;

use crate::{query::WriteRequest, rpc::rpc_info, text_set::text_set};

pub use chunking::{CHUNK_BYTES, Chunk, ChunkingState};
pub use payload::{LogPayload, Payload, SNAPSHOT_RECORDS};

/// Indexes of the Raft log at which a record was created and last changed.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RaftIndex {
    /// Index of the entry that created it.
    pub create_index: u64,
    /// Index of the entry that changed it last.
    pub modify_index: u64,
}

/// Flag in a Raft message's type byte. If it is set, a server that does not know the type skips the entry instead of stopping.
pub const IGNORE_UNKNOWN_TYPE_FLAG: u8 = 128;

/// Error for a Raft log entry or snapshot record whose type byte this program does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("unknown raft message type {byte}")]
pub struct UnknownMessageType {
    /// The unknown message type: the first byte of the log entry or snapshot record, with the bit [`IGNORE_UNKNOWN_TYPE_FLAG`] cleared.
    pub byte: u8,
    /// True if the type byte had the flag that allows a server to skip the entry.
    pub may_ignore: bool,
}

/// Declares [`MessageType`] from a single list of each variant, its type byte and its name in Consul.
macro_rules! message_types {
    ($($(#[$doc:meta])* $name:ident = $byte:literal $go:literal,)*) => {
        /// The type of a Raft log entry or snapshot record, which is its first byte.
        ///
        /// One msgpack value follows the byte, except in peering and resource log entries, where a protobuf message follows.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(u8)]
        pub enum MessageType {
            $($(#[$doc])* $name = $byte,)*
        }

        impl MessageType {
            /// Every type, in order of its byte.
            pub const ALL: &[MessageType] = &[$(Self::$name,)*];

            /// Returns Consul's name for this message type, as used in [`proconsul_types::MethodRow::raft`].
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => $go,)*
                }
            }
        }
    };
}

message_types! {
    /// Registers a node, optionally with a service and checks.
    Register = 0 "RegisterRequestType",
    /// Deregisters a node, or one of its services or checks.
    Deregister = 1 "DeregisterRequestType",
    /// Changes the KV store. In a snapshot, a record of this type holds one KV entry.
    Kvs = 2 "KVSRequestType",
    /// Creates or destroys a session. In a snapshot, a record of this type holds a session.
    Session = 3 "SessionRequestType",
    /// Belongs to the legacy ACL system, which has been removed. Applying it returns an error.
    DeprecatedAcl = 4 "DeprecatedACLRequestType",
    /// Reaps the tombstones of deleted KV keys. In a snapshot, a record of this type holds one tombstone.
    Tombstone = 5 "TombstoneRequestType",
    /// Network coordinates of many nodes.
    CoordinateBatchUpdate = 6 "CoordinateBatchUpdateType",
    /// Changes prepared queries. In a snapshot, a record of this type holds a query.
    PreparedQuery = 7 "PreparedQueryRequestType",
    /// A transaction.
    Txn = 8 "TxnRequestType",
    /// Configuration of the autopilot.
    Autopilot = 9 "AutopilotRequestType",
    /// Changes a network area. Consul Enterprise only.
    Area = 10 "AreaRequestType",
    /// Bootstraps the ACL system by creating the initial management token.
    AclBootstrap = 11 "ACLBootstrapRequestType",
    /// Changes an intention. In a snapshot, a record of this type holds one legacy intention.
    Intention = 12 "IntentionRequestType",
    /// Changes the certificate authority. In a snapshot, a record of this type holds a root.
    ConnectCa = 13 "ConnectCARequestType",
    /// Snapshot record that holds the state of the built-in CA provider.
    ConnectCaProviderState = 14 "ConnectCAProviderStateType",
    /// Snapshot record that holds the configuration of the service mesh's certificate authority.
    ConnectCaConfig = 15 "ConnectCAConfigType",
    /// Snapshot record that holds the Raft index at which a state store table last changed.
    Index = 16 "IndexRequestType",
    /// Stores ACL tokens. In a snapshot, a record of this type holds a token.
    AclTokenSet = 17 "ACLTokenSetRequestType",
    /// Removes ACL tokens.
    AclTokenDelete = 18 "ACLTokenDeleteRequestType",
    /// Stores ACL policies. In a snapshot, a record of this type holds a policy.
    AclPolicySet = 19 "ACLPolicySetRequestType",
    /// Removes ACL policies.
    AclPolicyDelete = 20 "ACLPolicyDeleteRequestType",
    /// Advances the index of leaf certificates when a certificate is signed.
    ConnectCaLeaf = 21 "ConnectCALeafRequestType",
    /// Changes configuration entries. In a snapshot, a record of this type holds an entry.
    ConfigEntry = 22 "ConfigEntryRequestType",
    /// Stores ACL roles. In a snapshot, a record of this type holds a role.
    AclRoleSet = 23 "ACLRoleSetRequestType",
    /// Removes ACL roles.
    AclRoleDelete = 24 "ACLRoleDeleteRequestType",
    /// Stores ACL binding rules. In a snapshot, a record of this type holds a rule.
    AclBindingRuleSet = 25 "ACLBindingRuleSetRequestType",
    /// Removes ACL binding rules.
    AclBindingRuleDelete = 26 "ACLBindingRuleDeleteRequestType",
    /// Stores ACL auth methods. In a snapshot, a record of this type holds a method.
    AclAuthMethodSet = 27 "ACLAuthMethodSetRequestType",
    /// Removes ACL auth methods.
    AclAuthMethodDelete = 28 "ACLAuthMethodDeleteRequestType",
    /// Snapshot record that holds the chunks of large commands that had been only partly applied.
    ChunkingState = 29 "ChunkingStateType",
    /// Changes a federation state.
    FederationState = 30 "FederationStateRequestType",
    /// Changes system metadata: key/value pairs that the servers store for their own use.
    SystemMetadata = 31 "SystemMetadataRequestType",
    /// Snapshot record that holds a virtual address of a service.
    ServiceVirtualIp = 32 "ServiceVirtualIPRequestType",
    /// Snapshot record that holds a released virtual IP, or the counter of the virtual IP allocator.
    FreeVirtualIp = 33 "FreeVirtualIPRequestType",
    /// Consul declares this type, but never applies it from the log or writes it to a snapshot.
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
    /// A checkpoint for Raft log verification. Applying it changes no state.
    LogVerifierCheckpoint = 41 "RaftLogVerifierCheckpoint",
    /// An operation on the resources of Consul's v2 resource API.
    ResourceOperation = 42 "ResourceOperationType",
    /// Assigns manual virtual IPs to a service.
    UpdateVirtualIp = 43 "UpdateVirtualIPRequestType",
}

impl TryFrom<u8> for MessageType {
    type Error = UnknownMessageType;

    /// Converts a type byte to a message type. [`IGNORE_UNKNOWN_TYPE_FLAG`] is cleared before the lookup.
    fn try_from(byte: u8) -> Result<Self, UnknownMessageType> {
        let bare = byte & !IGNORE_UNKNOWN_TYPE_FLAG;
        let unknown = UnknownMessageType { byte: bare, may_ignore: byte != bare };
        // The type byte can index `ALL` directly, because the bytes have no gaps. A test checks this.
        Self::ALL.get(usize::from(bare)).copied().ok_or(unknown)
    }
}

impl From<MessageType> for u8 {
    fn from(of: MessageType) -> u8 {
        of as u8
    }
}

text_set! {
    /// Operation on tombstones, which are the markers that deleted KV keys leave behind.
    pub enum TombstoneOp {
        /// Deletes the tombstones up to a given Raft index.
        Reap = "reap",
    }
}

/// Raft log entry with which the leader reaps the tombstones of KV keys that were deleted up to a given index.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct TombstoneRequest {
    /// The leader's own datacenter.
    pub datacenter: GoStr,
    /// Operation to carry out.
    pub op: TombstoneOp,
    /// Tombstones up to and including this Raft index are deleted.
    pub reap_index: u64,
    /// The caller's ACL token. It is empty, because the leader creates this entry itself.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

rpc_info!(write: TombstoneRequest);

/// Snapshot record that holds the Raft index at which a state store table last changed.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexEntry {
    /// Name of the state store table, or of a part of a table that has its own index.
    pub key: GoStr,
    /// Index of the last Raft log entry that changed the table.
    pub value: u64,
}

/// Header of a snapshot.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotHeader {
    /// Index of the last Raft log entry that the snapshot includes.
    pub last_index: u64,
}
