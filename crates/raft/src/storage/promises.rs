//! Stores two facts that a server must honour after a restart, besides its vote.
//!
//! They are the end of a log that it has rolled back, which still limits whom it votes for, and the leader lease that it grants.
use std::{path::Path, time::Duration};

use serde::{Deserialize, Serialize};

use super::{Disk, StorageError, disk, document, error::At};
use crate::Position;

const FLOOR: &str = "floor";
const LEASE: &str = "lease";

/// The vote floor: what a server remembers about the log that it has rolled back, so that it does not help to elect a
/// leader that lacks entries which it once acknowledged.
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

    /// Position that a log must reach to get this server's vote, and that this server's log must reach before it campaigns.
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

/// Loads the longest lease that this server may have granted to a leader before it stopped.
pub(crate) fn load_lease(disk: &dyn Disk, raft: &Path) -> Result<Option<Duration>, StorageError> {
    Ok(document::load(disk, &raft.join(LEASE))?.map(Duration::from_millis))
}

pub(crate) fn save_lease(disk: &dyn Disk, raft: &Path, lease: Duration) -> Result<(), StorageError> {
    document::save(disk, &raft.join(LEASE), &u64::try_from(lease.as_millis()).unwrap_or(u64::MAX))
}
