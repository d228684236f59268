//! The log store `raft.db`. Its bucket `conf` has term and vote, and its bucket `logs` each entry as msgpack under its index. Numbers
//! in keys and in `conf` are big-endian.
use std::path::Path;

use super::{
    bolt::Bolt,
    source::{StableStore, Visit},
};
use crate::{
    Entry,
    storage::{Disk, StorageError},
};

pub(super) const FILE: &str = "raft.db";
pub(super) const STABLE_BUCKET: &str = "conf";
pub(super) const LOG_BUCKET: &str = "logs";

/// An open BoltDB log store.
pub(super) struct BoltDb(pub(super) Bolt);

impl BoltDb {
    pub(super) fn open(disk: &dyn Disk, raft: &Path) -> Result<(Self, StableStore), StorageError> {
        let bolt = Bolt::open(disk, &raft.join(FILE))?;
        let stable = StableStore::read(&bolt, STABLE_BUCKET, u64::from_be_bytes)?;
        Ok((Self(bolt), stable))
    }

    /// Calls `visit` with each stored entry, in the order of the indexes. There may be gaps.
    pub(super) fn for_each(&self, visit: Visit<'_>) -> Result<(), StorageError> {
        let Self(bolt) = self;
        bolt.for_each(LOG_BUCKET, &mut |key, value| {
            let index = key[..].try_into().map(u64::from_be_bytes);
            let index = index.map_err(|_| bolt.damaged("a key of its log is no index"))?;
            let entry = proconsul_msgpack::from_bytes::<Entry>(&value).ok().filter(|entry| entry.index == index);
            visit(entry.ok_or_else(|| bolt.damaged(format!("entry {index} cannot be decoded")))?, &bolt.path)
        })
    }
}
