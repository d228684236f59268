//! Log entries and snapshot records of Consul versions after 1.21. They are kept, and have no effect.
//!
//! Feature gates are applied as Consul applies them, so that a Consul server finds them in a snapshot of this one. The structure
//! of a census is not public, so its records are kept as they came, and its log entries as system metadata.

pub(crate) mod protobuf; // unknown fields of protobuf records

use bytes::Bytes;
use proconsul_msgpack::{GoStr, Rest, Wire, encode_into, from_slice};
use proconsul_structs::raft::{IGNORE_UNKNOWN_TYPE_FLAG, RaftIndex};
use proconsul_structs::system_metadata::SystemMetadataEntry;
use proconsul_types::WireText;

use super::{Record, refused};
use crate::Outcome;
use crate::newer::{CENSUS, FEATURE_GATES};
use crate::radix::Radix;
use crate::tables::Tables;
use crate::tables::transaction::Transaction;

/// Number of census entries that are kept. Consul prunes its census too, with entries that this server cannot read.
const CENSUS_ENTRIES_MAX: usize = 1024;
/// Start of the keys of the system metadata that holds census entries. The entry's index follows.
const CENSUS_KEY: &str = "proconsul-census-entry-";

/// Data of newer Consul that no other table has a place for.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct NewerData {
    /// The snapshot record of the feature gates, with its type byte.
    gates: Option<Bytes>,
    /// Snapshot records of the census, each with its type byte, by their position.
    census: Radix<Bytes>,
    /// Unknown fields of protobuf records, by table and key.
    protobuf_fields: Radix<Bytes>,
}

/// The feature gates as a snapshot has them, or a change of the gates: then with the modify indexes that it expects.
#[derive(Wire, Default)]
struct Gates {
    policy: Option<Policy>,
    status: Option<Status>,
    #[wire(omit_empty)]
    expected_policy_index: u64,
    #[wire(omit_empty)]
    expected_status_index: u64,
    #[wire(rest)]
    rest: Rest,
}

/// The features that operators have turned on or off.
#[derive(Wire, Default)]
struct Policy {
    #[wire(embed)]
    raft_index: RaftIndex,
    #[wire(rest)]
    rest: Rest,
}

/// The features that are in effect.
#[derive(Wire, Default)]
struct Status {
    policy_index: u64,
    #[wire(embed)]
    raft_index: RaftIndex,
    #[wire(rest)]
    rest: Rest,
}

impl Transaction<'_> {
    /// Applies an entry of one of the newer types.
    pub(super) fn apply_newer(&mut self, byte: u8, payload: &GoStr) -> Result<Outcome, WireText> {
        match byte & !IGNORE_UNKNOWN_TYPE_FLAG {
            FEATURE_GATES => self.update_feature_gates(payload),
            _ => self.keep_census_entry(payload),
        }
    }

    fn update_feature_gates(&mut self, payload: &[u8]) -> Result<Outcome, WireText> {
        let read =
            |bytes| from_slice::<Gates>(bytes).map_err(|cause| refused(format!("invalid feature gates: {cause}")));
        let (update, record) = (read(payload)?, self.tables.records.newer.gates.clone());
        let (byte, mut gates) = match record.as_ref().and_then(|record| record.split_first()) {
            Some((byte, value)) => (*byte, read(value)?),
            None => (FEATURE_GATES, Gates::default()),
        };
        let mut status = update.status.ok_or_else(|| refused("feature-gate update requires status"))?;
        let of_policy = gates.policy.as_ref().map(|policy| policy.raft_index);
        let of_status = gates.status.as_ref().map(|status| status.raft_index);
        let held = [of_policy, of_status].map(|indexes| indexes.unwrap_or_default().modify_index);
        if held != [update.expected_policy_index, update.expected_status_index] {
            return Ok(Outcome::Bool(false));
        }
        let changed = |old: Option<RaftIndex>| RaftIndex {
            create_index: old.map_or(self.index, |old| old.create_index),
            modify_index: self.index,
        };
        if let Some(policy) = update.policy {
            gates.policy = Some(Policy { raft_index: changed(of_policy), ..policy });
        }
        let policy = gates.policy.as_ref().ok_or_else(|| refused("feature-gate status cannot exist without policy"))?;
        (status.policy_index, status.raft_index) = (policy.raft_index.modify_index, changed(of_status));
        gates.status = Some(status);
        gates.rest.extend(update.rest);
        let mut record = vec![byte];
        encode_into(&mut record, &gates).map_err(|cause| refused(format!("invalid feature gates: {cause}")))?;
        self.tables.records.newer.gates = Some(record.into());
        Ok(Outcome::Bool(true))
    }

    /// Stores the entry without indexes, because the index of the system metadata does not move in Consul.
    fn keep_census_entry(&mut self, payload: &GoStr) -> Result<Outcome, WireText> {
        let key = format!("{CENSUS_KEY}{:020}", self.index).into();
        let entry = SystemMetadataEntry { key, value: payload.clone(), ..SystemMetadataEntry::default() };
        self.tables.restore_record(entry).map_err(|cause| refused(cause.to_string()))?;
        let table = &mut self.tables.records.system_metadata;
        let kept: Vec<_> = table.values_below(CENSUS_KEY.as_bytes()).cloned().collect();
        for key in kept.iter().rev().skip(CENSUS_ENTRIES_MAX).filter_map(|old| old.key().ok()) {
            table.remove(&key);
        }
        Ok(Outcome::Nothing)
    }
}

impl Tables {
    /// Snapshot records of the newer types, each with its type byte.
    pub(crate) fn saved_newer_records(&self) -> impl Iterator<Item = &Bytes> {
        self.records.newer.census.values().chain(&self.records.newer.gates)
    }

    /// Restores a snapshot record of one of the newer types.
    pub(crate) fn restore_newer_record(&mut self, byte: u8, value: &[u8]) {
        let (newer, record) = (&mut self.records.newer, Bytes::from([&[byte], value].concat()));
        if byte == CENSUS {
            let position = newer.census.len() as u64;
            newer.census.insert(&position.to_be_bytes(), record);
        } else {
            newer.gates = Some(record);
        }
    }
}
