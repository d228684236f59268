//! Types of log entries and snapshot records that Consul has added after 1.21.
//!
//! [`Entry`] has no variant for them. Such an entry is system metadata with a special operation, the type byte as its key, and
//! the payload as its value. It is encoded as the entry that it was decoded from.

use proconsul_msgpack::GoStr;
use proconsul_structs::raft::IGNORE_UNKNOWN_TYPE_FLAG;
use proconsul_structs::system_metadata::{SystemMetadataEntry, SystemMetadataOp, SystemMetadataRequest};

use crate::Entry;

/// Type of the usage census, since Consul 1.22.
pub(crate) const CENSUS: u8 = 44;
/// Type of the feature gates, since Consul 2.1. Its log entries have the flag that lets older servers skip them.
pub(crate) const FEATURE_GATES: u8 = 45;

/// Operation of the system metadata that stands for a newer entry.
const OPERATION: &str = "proconsul-newer-entry";

/// Returns Consul's name for a newer type; `None` for any other type byte.
pub(crate) fn type_name(byte: u8) -> Option<&'static str> {
    match byte {
        CENSUS => Some("Census"),
        _ if byte & !IGNORE_UNKNOWN_TYPE_FLAG == FEATURE_GATES => Some("FeatureGate"),
        _ => None,
    }
}

/// Returns the entry that stands for an entry of a newer type.
pub(crate) fn entry(byte: u8, payload: &[u8]) -> Entry {
    let entry = SystemMetadataEntry { key: [byte].as_slice().into(), value: payload.into(), ..Default::default() };
    let op = SystemMetadataOp::Unknown(GoStr::from_static(OPERATION));
    Entry::SystemMetadata(Box::new(SystemMetadataRequest { op, entry: Some(entry), ..Default::default() }))
}

/// Returns the type byte and the payload of the newer entry that a request stands for, if it stands for one.
pub(crate) fn parts(request: &SystemMetadataRequest) -> Option<(u8, &GoStr)> {
    let (SystemMetadataOp::Unknown(op), Some(entry)) = (&request.op, &request.entry) else { return None };
    let &[byte] = entry.key.as_bytes() else { return None };
    (*op == OPERATION && type_name(byte).is_some()).then_some((byte, &entry.value))
}

#[cfg(test)]
mod tests;
