//! The log store `raft.db`. Its bucket `conf` has term and vote, and its bucket `logs` each entry as msgpack under its index. Numbers
//! in keys and in `conf` are big-endian.
use std::path::Path;

use bytes::{Buf, Bytes};
use proconsul_msgpack::{Time, Wire};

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
/// Reading `raft.db` while Consul writes to it can fail spuriously, and is retried. After this many consecutive attempts that yield no new
/// entry, the file counts as corrupt.
const FRUITLESS_WALKS_MAX: usize = 5;

/// An open BoltDB log store.
pub(super) struct BoltDb(pub(super) Bolt);

impl BoltDb {
    pub(super) fn open(disk: &dyn Disk, raft: &Path) -> Result<(Self, StableStore), StorageError> {
        let bolt = Bolt::open(disk, &raft.join(FILE))?;
        let stable = StableStore::read(&bolt, STABLE_BUCKET, u64::from_be_bytes)?;
        Ok((Self(bolt), stable))
    }

    /// Calls `visit` with each stored entry, in the order of the indexes. There may be gaps. An entry that cannot be decoded is left out
    /// if the snapshot at `snapshot_index` has it.
    pub(super) fn for_each(&self, snapshot_index: u64, visit: Visit<'_>) -> Result<(), StorageError> {
        let Self(bolt) = self;
        bolt.for_each(LOG_BUCKET, &mut |key, value| {
            entry(bolt, &key, &value, snapshot_index)?.map_or(Ok(()), |entry| visit(entry, &bolt.path))
        })
    }

    /// Calls `visit` with each stored entry, like [`for_each`](Self::for_each), while a running Consul writes to the file.
    ///
    /// Each transaction frees pages for the next, so a traversal of the tree that outlasts two transactions may read reused pages. After an
    /// error or a jump in the entries' indexes, the traversal is therefore restarted from the newest root, after the last good entry. The
    /// error or jump is taken as real only if the restarted traversals meet it at once too.
    pub(super) fn for_each_live(
        &self,
        disk: &dyn Disk,
        snapshot_index: u64,
        visit: Visit<'_>,
    ) -> Result<(), StorageError> {
        let mut last_index = None::<u64>;
        let mut fruitless_walks = 0;
        loop {
            let bolt = Bolt::open(disk, &self.0.path)?;
            let began_after = last_index;
            let mut is_refused = false;
            let after = began_after.map(|index| index.to_be_bytes().to_vec()).unwrap_or_default();
            let walked = bolt.for_each_after(LOG_BUCKET, &after, &mut |key, value| {
                let Some(entry) = entry(&bolt, &key, &value, snapshot_index)? else { return Ok(()) };
                if last_index != began_after && last_index != entry.index.checked_sub(1) {
                    return Err(bolt.damaged("its log has a gap"));
                }
                last_index = Some(entry.index);
                visit(entry, &bolt.path).inspect_err(|_| is_refused = true)
            });
            fruitless_walks = if last_index == began_after { fruitless_walks + 1 } else { 0 };
            if walked.is_ok() || is_refused || fruitless_walks == FRUITLESS_WALKS_MAX {
                return walked;
            }
        }
    }
}

/// Decodes a stored entry. Returns `None` if it is corrupt but not needed, because the snapshot at `snapshot_index`
/// includes it.
fn entry(bolt: &Bolt, key: &[u8], value: &Bytes, snapshot_index: u64) -> Result<Option<Entry>, StorageError> {
    let index = key.try_into().map(u64::from_be_bytes).map_err(|_| bolt.damaged("a key of its log is no index"))?;
    match decode(value).filter(|entry| entry.index == index) {
        None if !(1..=snapshot_index).contains(&index) => Err(bolt.damaged(format!("entry {index} cannot be decoded"))),
        entry => Ok(entry),
    }
}

/// An [`Entry`] whose time is not decoded yet.
#[derive(Clone, Debug, Default, Wire)]
struct StoredEntry {
    index: u64,
    term: u64,
    #[wire("Type")]
    kind: u8,
    data: Bytes,
    extensions: Bytes,
    appended_at: Bytes,
}

fn decode(bytes: &Bytes) -> Option<Entry> {
    let StoredEntry { index, term, kind, data, extensions, appended_at } = proconsul_msgpack::from_bytes(bytes).ok()?;
    Some(Entry { index, term, kind, data, extensions, appended_at: time(&appended_at)? })
}

/// Decodes Go's binary time. Entries of old versions have none, and builds with go-msgpack 1.1 wrote the content of a msgpack timestamp.
fn time(mut bytes: &[u8]) -> Option<Time> {
    let (nanos, seconds) = match bytes.len() {
        0 => return Some(Time::default()),
        4 => (0, bytes.get_u32().into()),
        8 => {
            let packed = bytes.get_u64();
            ((packed >> 34) as u32, (packed & ((1 << 34) - 1)) as i64)
        }
        _ => return Time::from_binary(bytes).ok(),
    };
    Some(Time::from_unix(seconds, nanos))
}
