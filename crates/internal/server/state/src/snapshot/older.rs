//! Snapshot records in the forms of older Consul, which Consul 1.21 still restores.

use proconsul_msgpack::{DecodeError, Wire, from_slice};
use proconsul_structs::catalog::{RegisterRequest, ServiceName};
use proconsul_structs::config_entry::{ConfigEntry, ConfigEntryRequest};
use proconsul_structs::internal::ServiceVirtualIp;
use proconsul_structs::raft::RaftIndex;

use crate::entry_rules::{set_hash, stored_hash};

/// The key `Hash`, encoded.
const HASH_KEY: &[u8] = b"\xa4Hash";

/// A virtual IP of Consul 1.11 and 1.12, whose services have no peer.
#[derive(Wire, Default)]
struct UnpeeredVirtualIp {
    service: ServiceName,
}

/// Decodes a virtual IP of any version.
pub(super) fn virtual_ip(value: &[u8]) -> Result<ServiceVirtualIp, DecodeError> {
    let mut record: ServiceVirtualIp = from_slice(value)?;
    if record.service.service_name.name.is_empty() {
        record.service.service_name = from_slice::<UnpeeredVirtualIp>(value)?.service;
    }
    Ok(record)
}

/// Decodes a registration of any version. Before 1.9 a node was saved without indexes, and gets the snapshot's index.
pub(super) fn registration(value: &[u8], snapshot_index: u64) -> Result<RegisterRequest, DecodeError> {
    let mut record: RegisterRequest = from_slice(value)?;
    if record.raft_index.create_index == 0 {
        record.raft_index = RaftIndex { create_index: snapshot_index, modify_index: snapshot_index };
    }
    Ok(record)
}

/// Decodes a config entry of any version. An entry from before the field `Hash` gets one. A hash that was saved as zero stays, so that
/// a server which restores has the same records as the server which saved.
pub(super) fn config_entry(value: &[u8]) -> Result<ConfigEntry, DecodeError> {
    let mut entry = from_slice::<ConfigEntryRequest>(value)?.entry;
    if stored_hash(&entry) == 0 && !value.windows(HASH_KEY.len()).any(|bytes| bytes == HASH_KEY) {
        set_hash(&mut entry);
    }
    Ok(entry)
}
