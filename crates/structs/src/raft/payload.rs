//! Maps each Raft message type to the type of the payload that follows its type byte. One table covers log entries, and another covers
//! snapshot records.

use proconsul_msgpack::EncodeError;
use serde::Serialize;

use super::{MessageType, TombstoneRequest};
use crate::{
    List, acl, catalog, config_entry, connect_ca, coordinate, federation, intention, internal, kvs, operator, peering,
    prepared_query,
    protobuf::ProtoMessage,
    registry::{self, TypeRow},
    session, system_metadata, txn,
};

/// Describes the payload that follows the message type byte of a Raft log entry or snapshot record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Payload {
    /// One msgpack value, of the type with this name in the [`registry`].
    Msgpack(&'static str),
    /// A bare protobuf message with this fully qualified name, without msgpack framing.
    Protobuf(&'static str),
    /// One msgpack raw value, which holds snapshot data of the v2 resource store in that store's own format.
    Opaque,
}

impl Payload {
    /// Returns the type registry's entry for a msgpack payload, or `None` for a protobuf or opaque payload.
    pub fn structure(self) -> Option<&'static TypeRow> {
        match self {
            Self::Msgpack(name) => registry::find(name),
            Self::Protobuf(_) | Self::Opaque => None,
        }
    }
}

/// A structure that is a log entry's payload.
pub trait LogPayload {
    /// The entry's type.
    const TYPE: MessageType;

    /// Encodes the complete Raft log entry as the leader writes it: the type byte, followed by the payload.
    ///
    /// # Errors
    /// Fails if a string or list is longer than msgpack can express.
    fn to_entry(&self) -> Result<Vec<u8>, EncodeError>;
}

fn msgpack_entry<T: Serialize>(of: MessageType, payload: &T) -> Result<Vec<u8>, EncodeError> {
    let mut entry = vec![u8::from(of)];
    proconsul_msgpack::encode_into(&mut entry, payload)?;
    Ok(entry)
}

fn protobuf_entry<T: ProtoMessage>(of: MessageType, payload: &T) -> Vec<u8> {
    [&[u8::from(of)], &payload.message()[..]].concat()
}

/// Declares the payload type of each Raft message type, and implements `LogPayload` for those types.
macro_rules! log_payloads {
    (msgpack: $($of:ident: $ty:ty = $name:literal,)* ; protobuf: $($proto_of:ident: $proto:ty,)*) => {
        impl MessageType {
            /// Returns the payload that follows this type byte in a Raft log entry, or `None` if entries of this type are not applied.
            pub const fn log_payload(self) -> Option<Payload> {
                match self {
                    $(Self::$of => Some(Payload::Msgpack($name)),)*
                    $(Self::$proto_of => Some(Payload::Protobuf(<$proto as ProtoMessage>::FULL_NAME)),)*
                    _ => None,
                }
            }
        }

        $(impl LogPayload for $ty {
            const TYPE: MessageType = MessageType::$of;

            fn to_entry(&self) -> Result<Vec<u8>, EncodeError> {
                msgpack_entry(Self::TYPE, self)
            }
        })*

        $(impl LogPayload for $proto {
            const TYPE: MessageType = MessageType::$proto_of;

            fn to_entry(&self) -> Result<Vec<u8>, EncodeError> {
                Ok(protobuf_entry(Self::TYPE, self))
            }
        })*
    };
}

log_payloads! {
    msgpack:
    Register: catalog::RegisterRequest = "structs.RegisterRequest",
    Deregister: catalog::DeregisterRequest = "structs.DeregisterRequest",
    Kvs: kvs::KvsRequest = "structs.KVSRequest",
    Session: session::SessionRequest = "structs.SessionRequest",
    Tombstone: TombstoneRequest = "structs.TombstoneRequest",
    CoordinateBatchUpdate: List<coordinate::Coordinate> = "structs.Coordinates",
    PreparedQuery: prepared_query::PreparedQueryRequest = "structs.PreparedQueryRequest",
    Txn: txn::TxnRequest = "structs.TxnRequest",
    Autopilot: operator::AutopilotSetConfigRequest = "structs.AutopilotSetConfigRequest",
    AclBootstrap: acl::AclTokenBootstrapRequest = "structs.ACLTokenBootstrapRequest",
    Intention: intention::IntentionRequest = "structs.IntentionRequest",
    ConnectCa: connect_ca::CaRequest = "structs.CARequest",
    AclTokenSet: acl::AclTokenBatchSetRequest = "structs.ACLTokenBatchSetRequest",
    AclTokenDelete: acl::AclTokenBatchDeleteRequest = "structs.ACLTokenBatchDeleteRequest",
    AclPolicySet: acl::AclPolicyBatchSetRequest = "structs.ACLPolicyBatchSetRequest",
    AclPolicyDelete: acl::AclPolicyBatchDeleteRequest = "structs.ACLPolicyBatchDeleteRequest",
    ConnectCaLeaf: connect_ca::CaLeafRequest = "structs.CALeafRequest",
    ConfigEntry: config_entry::ConfigEntryRequest = "structs.ConfigEntryRequest",
    AclRoleSet: acl::AclRoleBatchSetRequest = "structs.ACLRoleBatchSetRequest",
    AclRoleDelete: acl::AclRoleBatchDeleteRequest = "structs.ACLRoleBatchDeleteRequest",
    AclBindingRuleSet: acl::AclBindingRuleBatchSetRequest = "structs.ACLBindingRuleBatchSetRequest",
    AclBindingRuleDelete: acl::AclBindingRuleBatchDeleteRequest = "structs.ACLBindingRuleBatchDeleteRequest",
    AclAuthMethodSet: acl::AclAuthMethodBatchSetRequest = "structs.ACLAuthMethodBatchSetRequest",
    AclAuthMethodDelete: acl::AclAuthMethodBatchDeleteRequest = "structs.ACLAuthMethodBatchDeleteRequest",
    FederationState: federation::FederationStateRequest = "structs.FederationStateRequest",
    SystemMetadata: system_metadata::SystemMetadataRequest = "structs.SystemMetadataRequest",
    UpdateVirtualIp: internal::ServiceVirtualIp = "state.ServiceVirtualIP",
    ;
    protobuf:
    PeeringWrite: peering::PeeringWriteRequest,
    PeeringDelete: peering::PeeringDeleteRequest,
    PeeringTerminateById: peering::PeeringTerminateByIdRequest,
    PeeringTrustBundleWrite: peering::PeeringTrustBundleWriteRequest,
    PeeringTrustBundleDelete: peering::PeeringTrustBundleDeleteRequest,
    PeeringSecretsWrite: peering::SecretsWriteRequest,
    ResourceOperation: peering::StorageLog,
}

/// The record types that follow a snapshot's [`super::SnapshotHeader`], in the order in which they are written. A snapshot may have any
/// number of records of each type.
pub const SNAPSHOT_RECORDS: &[(MessageType, Payload)] = &[
    (MessageType::ServiceVirtualIp, Payload::Msgpack("state.ServiceVirtualIP")),
    (MessageType::FreeVirtualIp, Payload::Msgpack("state.FreeVirtualIP")),
    // Each node has one record for itself, then one record for each of its services, then one for each of its checks.
    (MessageType::Register, Payload::Msgpack("structs.RegisterRequest")),
    // Each record holds one coordinate. These records come after all the nodes.
    (MessageType::CoordinateBatchUpdate, Payload::Msgpack("structs.Coordinates")),
    (MessageType::Session, Payload::Msgpack("structs.Session")),
    (MessageType::AclTokenSet, Payload::Msgpack("structs.ACLToken")),
    (MessageType::AclPolicySet, Payload::Msgpack("structs.ACLPolicy")),
    (MessageType::AclRoleSet, Payload::Msgpack("structs.ACLRole")),
    (MessageType::AclBindingRuleSet, Payload::Msgpack("structs.ACLBindingRule")),
    (MessageType::AclAuthMethodSet, Payload::Msgpack("structs.ACLAuthMethod")),
    (MessageType::Kvs, Payload::Msgpack("structs.DirEntry")),
    // A tombstone is a `DirEntry` in which only the key and the modify index are set.
    (MessageType::Tombstone, Payload::Msgpack("structs.DirEntry")),
    (MessageType::PreparedQuery, Payload::Msgpack("structs.PreparedQuery")),
    (MessageType::Autopilot, Payload::Msgpack("structs.AutopilotConfig")),
    (MessageType::Intention, Payload::Msgpack("structs.Intention")),
    (MessageType::ConnectCa, Payload::Msgpack("structs.CARoot")),
    (MessageType::ConnectCaProviderState, Payload::Msgpack("structs.CAConsulProviderState")),
    (MessageType::ConnectCaConfig, Payload::Msgpack("structs.CAConfiguration")),
    // A snapshot stores each config entry in a `ConfigEntryRequest` in which only the entry is set, and `Op` is empty.
    (MessageType::ConfigEntry, Payload::Msgpack("structs.ConfigEntryRequest")),
    (MessageType::FederationState, Payload::Msgpack("structs.FederationStateRequest")),
    (MessageType::SystemMetadata, Payload::Msgpack("structs.SystemMetadataEntry")),
    (MessageType::Index, Payload::Msgpack("state.IndexEntry")),
    // Each of the three peering records is a protobuf message inside one msgpack raw value.
    (MessageType::PeeringWrite, Payload::Msgpack("pbpeering.Peering")),
    (MessageType::PeeringTrustBundleWrite, Payload::Msgpack("pbpeering.PeeringTrustBundle")),
    (MessageType::PeeringSecretsWrite, Payload::Msgpack("pbpeering.PeeringSecrets")),
    (MessageType::ResourceOperation, Payload::Opaque),
    (MessageType::ChunkingState, Payload::Msgpack("raftchunking.State")),
];

impl MessageType {
    /// Returns the payload that follows this type byte in a snapshot, or `None` if snapshots have no records of this type.
    pub fn snapshot_payload(self) -> Option<Payload> {
        SNAPSHOT_RECORDS.iter().find(|(of, _)| *of == self).map(|(_, payload)| *payload)
    }
}
