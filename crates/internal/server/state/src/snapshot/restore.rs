//! Converts records to tables.

use bytes::Bytes;
use proconsul_msgpack::{DecodeError, internal::decoding_stored};
use proconsul_proto_public::pbresource::Resource;
use proconsul_structs::raft::MessageType;
use proconsul_structs::{peering, protobuf::ProtoMessage};
use prost::Message;
use serde::de::DeserializeOwned;

use super::older;
use super::records::{AnyItem, Item, Records, RecordsError};
use crate::tables::{BadKey, Tables};
use crate::{Record, Snapshot};

/// Reason why a snapshot cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The bytes are not a snapshot.
    #[error(transparent)]
    Records(#[from] RecordsError),
    /// A record does not decode.
    #[error("the snapshot has a record of type {} that does not decode", .kind.name())]
    Malformed {
        /// Type of the record.
        kind: MessageType,
        /// Error of the decoder.
        #[source]
        cause: DecodeError,
    },
    /// The protobuf message in a record does not decode.
    #[error("the snapshot has a record of type {} whose message does not decode", .kind.name())]
    Message {
        /// Type of the record.
        kind: MessageType,
        /// Error of the decoder.
        #[source]
        cause: prost::DecodeError,
    },
    /// No table accepts a record.
    #[error("the snapshot has a record of type {} that cannot be: {cause}", .kind.name())]
    Refused {
        /// Type of the record.
        kind: MessageType,
        /// Reason for the refusal.
        cause: String,
    },
}

/// Builds tables from a snapshot's bytes, which come in pieces of any size. Buffers only the current record.
#[derive(Debug, Default)]
pub struct Restore {
    records: Records,
    snapshot: Snapshot,
}

impl Restore {
    /// Creates a restore before the first byte.
    pub fn new() -> Self {
        Self::default()
    }

    /// Restores the next bytes.
    ///
    /// # Errors
    /// The bytes cannot be restored. The partial tables are useless.
    pub fn feed(&mut self, bytes: &[u8]) -> Result<(), RestoreError> {
        self.records.push(bytes);
        // A snapshot holds what was committed, so the limits for requests do not apply to it.
        decoding_stored(|| self.restore_whole_records())
    }

    fn restore_whole_records(&mut self) -> Result<(), RestoreError> {
        while let Some(item) = self.records.next_any()? {
            match item {
                AnyItem::Known(Item::Header { header, .. }) => self.snapshot.index = header.last_index,
                AnyItem::Known(Item::Record { kind, value }) => restore(&mut self.snapshot, kind, value)?,
                AnyItem::Newer { byte, value, .. } => self.snapshot.tables.restore_newer_record(byte, value),
            }
        }
        Ok(())
    }

    /// Returns the tables, with the index from the snapshot's header.
    ///
    /// # Errors
    /// The bytes ended too early.
    pub fn finish(mut self) -> Result<Snapshot, RestoreError> {
        self.records.end()?;
        self.snapshot.tables.derive_gateways();
        self.snapshot.tables.index_restored_queries();
        self.snapshot.tables.derive_indexes();
        Ok(self.snapshot)
    }
}

/// Restores one record.
fn restore(Snapshot { tables, index }: &mut Snapshot, kind: MessageType, value: &[u8]) -> Result<(), RestoreError> {
    let refused = |cause: &dyn std::fmt::Display| RestoreError::Refused { kind, cause: cause.to_string() };
    let key = |cause: BadKey| refused(&cause);
    let text = |cause: &'static str| refused(&cause);
    let malformed = |cause| RestoreError::Malformed { kind, cause };
    match kind {
        MessageType::Kvs => tables.restore_kv(decode(kind, value)?).map_err(|cause| refused(&cause)),
        MessageType::Tombstone => tables.restore_tombstone(&decode(kind, value)?).map_err(|cause| refused(&cause)),
        MessageType::Register => {
            tables.restore_registration(older::registration(value, *index).map_err(malformed)?).map_err(text)
        }
        MessageType::ServiceVirtualIp => {
            tables.restore_virtual_ip(older::virtual_ip(value).map_err(malformed)?).map_err(text)
        }
        MessageType::FreeVirtualIp => tables.restore_free_virtual_ip(&decode(kind, value)?).map_err(text),
        MessageType::Index => {
            tables.restore_index(&decode(kind, value)?);
            Ok(())
        }
        MessageType::AclTokenSet => tables.restore_token(decode(kind, value)?).map_err(key),
        MessageType::AclPolicySet => {
            tables.restore_indexed::<proconsul_structs::acl::AclPolicy>(decode(kind, value)?).map_err(key)
        }
        MessageType::AclRoleSet => {
            tables.restore_indexed::<proconsul_structs::acl::AclRole>(decode(kind, value)?).map_err(key)
        }
        MessageType::AclBindingRuleSet => {
            tables.restore_indexed::<proconsul_structs::acl::AclBindingRule>(decode(kind, value)?).map_err(key)
        }
        MessageType::AclAuthMethodSet => record::<proconsul_structs::acl::AclAuthMethod>(tables, kind, value),
        MessageType::PreparedQuery => record::<proconsul_structs::prepared_query::PreparedQuery>(tables, kind, value),
        MessageType::Autopilot => record::<proconsul_structs::operator::AutopilotConfig>(tables, kind, value),
        MessageType::Intention => record::<proconsul_structs::intention::Intention>(tables, kind, value),
        MessageType::ConnectCa => record::<proconsul_structs::connect_ca::CaRoot>(tables, kind, value),
        MessageType::ConnectCaProviderState => {
            record::<proconsul_structs::connect_ca::CaConsulProviderState>(tables, kind, value)
        }
        MessageType::ConnectCaConfig => {
            let config: proconsul_structs::connect_ca::CaConfiguration = decode(kind, value)?;
            // Consul saves a configuration without a provider if there is none.
            if config.provider.is_empty() { Ok(()) } else { tables.restore_record(config).map_err(key) }
        }
        MessageType::ConfigEntry => {
            tables.restore_config_entry(older::config_entry(value).map_err(malformed)?).map_err(key)
        }
        MessageType::FederationState => {
            let request: proconsul_structs::federation::FederationStateRequest = decode(kind, value)?;
            let state = request.state.ok_or_else(|| text("there is no state in it"))?;
            tables.restore_record((*state).clone()).map_err(key)
        }
        MessageType::SystemMetadata => {
            record::<proconsul_structs::system_metadata::SystemMetadataEntry>(tables, kind, value)
        }
        MessageType::PeeringWrite => {
            message::<peering::Peering, proconsul_proto::pbpeering::Peering>(tables, kind, value)
        }
        MessageType::PeeringTrustBundleWrite => {
            message::<peering::PeeringTrustBundle, proconsul_proto::pbpeering::PeeringTrustBundle>(tables, kind, value)
        }
        MessageType::PeeringSecretsWrite => {
            message::<peering::PeeringSecrets, proconsul_proto::pbpeering::PeeringSecrets>(tables, kind, value)
        }
        MessageType::ResourceOperation => {
            let raw: Option<Bytes> = decode(kind, value)?;
            let resource = Resource::decode(raw.unwrap_or_default());
            let resource = resource.map_err(|cause| RestoreError::Message { kind, cause })?;
            tables.restore_resource(resource);
            Ok(())
        }
        MessageType::ChunkingState => {
            tables.restore_chunking(decode(kind, value)?);
            Ok(())
        }
        MessageType::CoordinateBatchUpdate => {
            let coordinates: Option<Vec<_>> = decode(kind, value)?;
            tables.restore_coordinates(coordinates.unwrap_or_default());
            Ok(())
        }
        MessageType::Session => tables.restore_session(decode(kind, value)?).map_err(text),
        // Every type that snapshots have is above; a test restores a record of each type.
        other => Err(RecordsError::NotSaved(other).into()),
    }
}

fn decode<T: DeserializeOwned>(kind: MessageType, value: &[u8]) -> Result<T, RestoreError> {
    let malformed = |cause| RestoreError::Malformed { kind, cause };
    proconsul_msgpack::from_slice(value).map_err(malformed)
}

fn record<R: Record + DeserializeOwned>(
    tables: &mut Tables,
    kind: MessageType,
    value: &[u8],
) -> Result<(), RestoreError> {
    let record: R = decode(kind, value)?;
    tables.restore_record(record).map_err(|cause| RestoreError::Refused { kind, cause: cause.to_string() })
}

/// Restores a record that is a protobuf message in a raw value.
fn message<P, R>(tables: &mut Tables, kind: MessageType, value: &[u8]) -> Result<(), RestoreError>
where
    P: ProtoMessage + DeserializeOwned,
    R: Record + Message + Default,
{
    let raw: P = decode(kind, value)?;
    let record = R::decode(&raw.message()[..]).map_err(|cause| RestoreError::Message { kind, cause })?;
    tables.keep_protobuf_fields(&record, raw.message());
    tables.restore_record(record).map_err(|cause| RestoreError::Refused { kind, cause: cause.to_string() })
}
