//! A log entry: Consul's raft message type byte, then one value, in MessagePack or, for peerings and resources, protobuf.

use bytes::Bytes;
use proconsul_msgpack::{DecodeError, EncodeError, GoStr, Wire};
use proconsul_structs::coordinate::Coordinate;
use proconsul_structs::query::WriteRequest;
use proconsul_structs::raft::{IGNORE_UNKNOWN_TYPE_FLAG, LogPayload, MessageType, TombstoneRequest};
use proconsul_structs::{
    List, acl, catalog, config_entry, connect_ca, federation, intention, internal, kvs, operator, peering,
    prepared_query, session, system_metadata, txn,
};

use crate::newer;

/// Declares [`Entry`]: a variant for each type that the log holds, with its decoder and its encoder.
macro_rules! entries {
    (msgpack: $($(#[$doc:meta])* $variant:ident($ty:ty),)* ; protobuf: $($(#[$proto_doc:meta])* $proto:ident($proto_ty:path),)*) => {
        /// Log entry, which a server appends and [`Tables::apply`](crate::Tables::apply) applies.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Entry {
            $($(#[$doc])* $variant(Box<$ty>),)*
            $($(#[$proto_doc])* $proto(Box<$proto_ty>),)*
            /// Entry of the first ACL system, which was removed long ago. Applying it is refused, whatever it holds.
            DeprecatedAcl,
            /// Checkpoint of a tool that verifies logs. Applying it changes nothing.
            Checkpoint,
            /// Entry of a type that this program does not know, marked as one that may be skipped. Applying it changes nothing.
            Ignored(u8),
        }

        impl Entry {
            /// Decodes the value that follows a type byte.
            fn decode_payload(kind: MessageType, body: &[u8]) -> Result<Entry, EntryError> {
                let malformed = |cause| EntryError::Malformed { kind, cause };
                if kind == MessageType::Txn {
                    let LoggedTxn { datacenter, ops, write_request } = proconsul_msgpack::from_slice(body).map_err(malformed)?;
                    return Ok(Entry::Txn(Box::new(txn::TxnRequest { datacenter, ops, write_request })));
                }
                $(if kind == <$ty as LogPayload>::TYPE {
                    return proconsul_msgpack::from_slice(body).map(Entry::$variant).map_err(malformed);
                })*
                $(if kind == <$proto_ty as LogPayload>::TYPE {
                    return Ok(Entry::$proto(Box::new($proto_ty(Bytes::copy_from_slice(body)))));
                })*
                match kind {
                    MessageType::LogVerifierCheckpoint => Ok(Entry::Checkpoint),
                    MessageType::DeprecatedAcl => Ok(Entry::DeprecatedAcl),
                    _ => Err(EntryError::NotApplied(kind)),
                }
            }

            /// Encodes an entry as Consul does.
            ///
            /// # Errors
            /// A string or list is longer than MessagePack can express.
            pub fn encode(&self) -> Result<Vec<u8>, EncodeError> {
                if let Entry::SystemMetadata(request) = self
                    && let Some((byte, payload)) = newer::parts(request)
                {
                    return Ok([&[byte], payload.as_bytes()].concat());
                }
                match self {
                    $(Entry::$variant(payload) => payload.to_entry(),)*
                    $(Entry::$proto(payload) => payload.to_entry(),)*
                    // The payload was not read; nil stands in for it.
                    Entry::DeprecatedAcl => Ok(vec![u8::from(MessageType::DeprecatedAcl), CHECKPOINT]),
                    Entry::Checkpoint => Ok(vec![u8::from(MessageType::LogVerifierCheckpoint), CHECKPOINT]),
                    // The payload was not read; nil stands in for it, also for servers that skip the entry.
                    Entry::Ignored(byte) => Ok(vec![byte | IGNORE_UNKNOWN_TYPE_FLAG, 0xc0]),
                }
            }
        }
    };
}

/// A transaction in the log. Unlike a request it keeps all its steps, because Consul's leader commits any number of them.
#[derive(Wire, Default)]
struct LoggedTxn {
    datacenter: GoStr,
    ops: List<txn::TxnOp>,
    #[wire(embed)]
    write_request: WriteRequest,
}

/// Payload of a checkpoint: nil.
const CHECKPOINT: u8 = 0xc0;

entries! {
    msgpack:
    /// Adds or changes a node, and services and checks on it.
    Register(catalog::RegisterRequest),
    /// Removes a service, a check, or a node with its services and checks.
    Deregister(catalog::DeregisterRequest),
    /// Changes keys.
    Kvs(kvs::KvsRequest),
    /// Creates or ends a session.
    Session(session::SessionRequest),
    /// Forgets the tombstones of keys deleted up to an index.
    Tombstone(TombstoneRequest),
    /// Updates the network coordinates of nodes.
    Coordinates(List<Coordinate>),
    /// Changes a prepared query.
    PreparedQuery(prepared_query::PreparedQueryRequest),
    /// Runs several steps that take effect together or not at all.
    Txn(txn::TxnRequest),
    /// Changes the configuration of the autopilot.
    Autopilot(operator::AutopilotSetConfigRequest),
    /// Creates the first token.
    AclBootstrap(acl::AclTokenBootstrapRequest),
    /// Changes an intention of the older form.
    Intention(intention::IntentionRequest),
    /// Changes the mesh's certificate authority.
    ConnectCa(connect_ca::CaRequest),
    /// Stores tokens.
    AclTokenSet(acl::AclTokenBatchSetRequest),
    /// Removes tokens.
    AclTokenDelete(acl::AclTokenBatchDeleteRequest),
    /// Stores policies.
    AclPolicySet(acl::AclPolicyBatchSetRequest),
    /// Removes policies.
    AclPolicyDelete(acl::AclPolicyBatchDeleteRequest),
    /// Records that the authority signed a leaf certificate.
    ConnectCaLeaf(connect_ca::CaLeafRequest),
    /// Changes a config entry.
    ConfigEntry(config_entry::ConfigEntryRequest),
    /// Stores roles.
    AclRoleSet(acl::AclRoleBatchSetRequest),
    /// Removes roles.
    AclRoleDelete(acl::AclRoleBatchDeleteRequest),
    /// Stores binding rules.
    AclBindingRuleSet(acl::AclBindingRuleBatchSetRequest),
    /// Removes binding rules.
    AclBindingRuleDelete(acl::AclBindingRuleBatchDeleteRequest),
    /// Stores auth methods.
    AclAuthMethodSet(acl::AclAuthMethodBatchSetRequest),
    /// Removes auth methods.
    AclAuthMethodDelete(acl::AclAuthMethodBatchDeleteRequest),
    /// Changes the federation state of a datacenter.
    FederationState(federation::FederationStateRequest),
    /// Changes metadata that servers keep about themselves. It also stands for the census and the feature gates of newer Consul.
    SystemMetadata(system_metadata::SystemMetadataRequest),
    /// Assigns manual virtual IPs to a service.
    UpdateVirtualIp(internal::ServiceVirtualIp),
    ;
    protobuf:
    /// Stores a peering.
    PeeringWrite(peering::PeeringWriteRequest),
    /// Removes a peering.
    PeeringDelete(peering::PeeringDeleteRequest),
    /// Ends a peering that its other side ended.
    PeeringTerminateById(peering::PeeringTerminateByIdRequest),
    /// Stores a peering's trust bundle.
    PeeringTrustBundleWrite(peering::PeeringTrustBundleWriteRequest),
    /// Removes a peering's trust bundle.
    PeeringTrustBundleDelete(peering::PeeringTrustBundleDeleteRequest),
    /// Changes a peering's secrets.
    PeeringSecretsWrite(peering::SecretsWriteRequest),
    /// Changes a resource of the second generation.
    Resource(peering::StorageLog),
}

/// Reason why bytes are not an entry that can be applied. A server must stop at such an entry: skipping it would leave the server
/// with other contents than its peers have.
#[derive(Debug, thiserror::Error)]
pub enum EntryError {
    /// There are no bytes, so not even a type.
    #[error("a log entry is empty")]
    Empty,
    /// The type occurs only in snapshots, or Consul itself no longer applies it.
    #[error("a log entry of type {} ({}) cannot be applied: no log has such entries", .0.name(), u8::from(*.0))]
    NotApplied(MessageType),
    /// The type is unknown.
    #[error("a log entry of unknown type {0} cannot be applied")]
    Unknown(u8),
    /// The value after the type byte does not have that type.
    #[error("a log entry of type {} does not decode", .kind.name())]
    Malformed {
        /// Type of the entry.
        kind: MessageType,
        /// Error of the decoder.
        #[source]
        cause: DecodeError,
    },
}

impl Entry {
    /// Decodes an entry.
    ///
    /// # Errors
    /// [`EntryError`] names the type, even for an entry that cannot be applied.
    pub fn decode(bytes: &[u8]) -> Result<Entry, EntryError> {
        let (&byte, body) = bytes.split_first().ok_or(EntryError::Empty)?;
        let may_ignore = byte & IGNORE_UNKNOWN_TYPE_FLAG != 0;
        match MessageType::try_from(byte) {
            Ok(kind) => Self::decode_payload(kind, body),
            Err(_) if newer::type_name(byte).is_some() => Ok(newer::entry(byte, body)),
            Err(unknown) if may_ignore => Ok(Entry::Ignored(unknown.byte)),
            Err(_) => Err(EntryError::Unknown(byte)),
        }
    }
}

#[cfg(test)]
mod tests;
