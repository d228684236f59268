//! Stores two facts that a server must honour after a restart, besides its vote.
//!
//! One is where its log ended, if it had to discard that log together with an uncommitted snapshot: it still votes for no candidate with a
//! shorter log. The other is how long it promises a leader not to vote for another server (the leader lease).
use std::{path::Path, time::Duration};

use serde::{Deserialize, Serialize};

use super::{Disk, StorageError, disk, document, error::At};
use crate::Position;

const FLOOR: &str = "floor";
const LEASE: &str = "lease";

/// The vote floor: where a server's log ended before the server discarded it together with an uncommitted snapshot.
///
/// The server votes as if it still had that log, so that it helps elect no leader that lacks entries which it once acknowledged.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Floor {
    term: u64,
    index: u64,
    /// Ids of the cluster's voters, by which the server tells its cluster from others while its log is empty.
    pub(crate) voters: Vec<String>,
}

impl Floor {
    pub(crate) fn new(Position { term, index }: Position, voters: Vec<String>) -> Self {
        Self { term, index, voters }
    }

    /// Returns where this server's discarded log had ended. The server may have acknowledged entries up to there, so it votes only for logs
    /// that reach this position, and does not campaign until its own log does again.
    pub(crate) fn position(&self) -> Position {
        Position { term: self.term, index: self.index }
    }
}

pub(crate) fn load_floor(disk: &dyn Disk, raft: &Path) -> Result<Floor, StorageError> {
    Ok(document::load(disk, &raft.join(FLOOR))?.unwrap_or_default())
}

pub(crate) fn save_floor(disk: &dyn Disk, raft: &Path, floor: &Floor) -> Result<(), StorageError> {
    document::save(disk, &raft.join(FLOOR), floor)
}

pub(crate) fn remove_floor(disk: &dyn Disk, raft: &Path) -> Result<(), StorageError> {
    let path = raft.join(FLOOR);
    disk::found(disk::remove_durably(disk, &path)).map(drop).at(&path)
}

/// Loads how long this server may have promised a leader, before it stopped, not to vote for another server (the leader lease).
pub(crate) fn load_lease(disk: &dyn Disk, raft: &Path) -> Result<Option<Duration>, StorageError> {
    Ok(document::load(disk, &raft.join(LEASE))?.map(Duration::from_millis))
}

pub(crate) fn save_lease(disk: &dyn Disk, raft: &Path, lease: Duration) -> Result<(), StorageError> {
    document::save(disk, &raft.join(LEASE), &u64::try_from(lease.as_millis()).unwrap_or(u64::MAX))
}
