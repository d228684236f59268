//! An opened `raft` directory of Consul, whichever log store it has.
use std::{
    any::Any,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use super::{
    CURRENT_TERM, LAST_VOTE_CANDIDATE, LAST_VOTE_TERM, LogStore, Summary,
    bolt::Bolt,
    boltdb::{self, BoltDb},
    sequence::Sequence,
    snapshot,
    wal::{self, Wal},
};
use crate::{
    Entry, Position,
    storage::{Disk, SnapshotMeta, StorageError, Vote, disk, error::At, recovery::names},
};

/// Receiver of a stored entry, with the file that has it.
pub(super) type Visit<'a> = &'a mut dyn FnMut(Entry, &Path) -> Result<(), StorageError>;

/// Change of the log that is being read.
pub(super) enum Change {
    /// The entries so far are dropped, and the log begins after this position.
    Restart(Position),
    Append(Entry),
}

/// Term and vote as hashicorp/raft stores them.
#[derive(Default)]
pub(super) struct StableStore {
    current_term: u64,
    vote_term: u64,
    /// Address of the candidate.
    vote_candidate: String,
}

impl StableStore {
    pub(super) fn read(bolt: &Bolt, bucket: &str, number: fn([u8; 8]) -> u64) -> Result<Self, StorageError> {
        let mut stable = Self::default();
        bolt.for_each(bucket, &mut |key, value| {
            let term = || value[..].try_into().map(number).map_err(|_| bolt.damaged("a term in it is no number"));
            match &key[..] {
                CURRENT_TERM => stable.current_term = term()?,
                LAST_VOTE_TERM => stable.vote_term = term()?,
                LAST_VOTE_CANDIDATE => stable.vote_candidate = String::from_utf8_lossy(&value).into_owned(),
                _ => {}
            }
            Ok(())
        })?;
        Ok(stable)
    }
}

enum Entries {
    Wal(Wal),
    BoltDb(BoltDb),
}

/// Consul's log store and its newest snapshot.
pub(super) struct Source {
    entries: Entries,
    stable: StableStore,
    pub(super) snapshot: Option<SnapshotMeta>,
}

/// Takes the locks that Consul holds on its Bolt files while it runs.
pub(super) fn lock(disk: &dyn Disk, raft: &Path) -> Result<Vec<Box<dyn Any + Send + Sync>>, StorageError> {
    let files: [PathBuf; 2] = [raft.join(boltdb::FILE), raft.join(wal::DIRECTORY).join(wal::META_FILE)];
    let mut locks = Vec::new();
    for path in files {
        if disk::found(disk.open(&path)).at(&path)?.is_none() {
            continue;
        }
        match disk.lock(&path) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Err(StorageError::LockedByConsul(path)),
            lock => locks.push(lock.at(&path)?),
        }
    }
    Ok(locks)
}

impl Source {
    /// Opens the store that Consul would open: an existing `raft.db` wins over `wal/`.
    pub(super) fn open(disk: &dyn Disk, raft: &Path) -> Result<Self, StorageError> {
        let (entries, stable) = if names(disk, raft)?.iter().any(|name| name == boltdb::FILE) {
            BoltDb::open(disk, raft).map(|(store, stable)| (Entries::BoltDb(store), stable))?
        } else {
            Wal::open(disk, raft).map(|(store, stable)| (Entries::Wal(store), stable))?
        };
        Ok(Self { entries, stable, snapshot: snapshot::newest_of_consul(disk, raft)? })
    }

    /// Returns the length of the files of log and snapshot, which is at least the size of their content.
    pub(super) fn size(&self, disk: &dyn Disk) -> u64 {
        let log_bytes = match &self.entries {
            Entries::Wal(wal) => wal.size(disk),
            Entries::BoltDb(BoltDb(bolt)) => bolt.size(),
        };
        log_bytes.saturating_add(self.snapshot.as_ref().map_or(0, |meta| meta.size))
    }

    /// Reads the log from its first entry to its last. `is_live`: Consul is running.
    pub(super) fn read_log(
        &self,
        disk: &dyn Disk,
        is_live: bool,
        receive: &mut dyn FnMut(Change) -> Result<(), StorageError>,
    ) -> Result<Summary, StorageError> {
        let snapshot = self.snapshot.as_ref();
        let mut summary = Summary {
            store: if matches!(self.entries, Entries::Wal(_)) { LogStore::Wal } else { LogStore::BoltDb },
            vote: Vote::default(),
            start: Position::default(),
            last: Position::default(),
            snapshot: snapshot.map(|meta| meta.last).unwrap_or_default(),
            configuration: snapshot.map(|meta| meta.configuration.clone()).unwrap_or_default(),
            log_bytes: 0,
            snapshot_bytes: snapshot.map_or(0, |meta| meta.size),
            is_locked: false,
        };
        let mut sequence = Sequence::new(summary.snapshot);
        let mut apply = |change: Change| {
            summary.note(&change);
            receive(change)
        };
        let mut visit = |entry: Entry, path: &Path| {
            let damaged = |damage| StorageError::consul_damaged(path, damage);
            if entry.kind == Entry::CONFIGURATION && entry.configuration().is_none() {
                return Err(damaged(format!("entry {} is no configuration", entry.index)));
            }
            let step = sequence.add(entry.position()).map_err(damaged)?;
            step.restart_after.map(Change::Restart).into_iter().try_for_each(&mut apply)?;
            if step.is_kept { apply(Change::Append(entry)) } else { Ok(()) }
        };
        match &self.entries {
            Entries::Wal(wal) => wal.for_each(disk, &mut visit)?,
            Entries::BoltDb(store) if is_live => store.for_each_live(disk, &mut visit)?,
            Entries::BoltDb(store) => store.for_each(&mut visit)?,
        }
        sequence.finish().map(Change::Restart).into_iter().try_for_each(&mut apply)?;
        summary.vote = self.vote(&summary);
        Ok(summary)
    }

    /// Returns the vote with the candidate's ID. An address that the configuration lacks stays: it matches no candidate, so the server
    /// gives no second vote in that term.
    fn vote(&self, log: &Summary) -> Vote {
        let StableStore { current_term, vote_term, vote_candidate } = &self.stable;
        let term = log.last.term.max(*current_term).max(*vote_term);
        let candidate = log.configuration.servers.iter().find(|server| server.address == *vote_candidate);
        let candidate = candidate.map_or(vote_candidate, |server| &server.id);
        Vote { term, candidate: if *vote_term == term { candidate.clone() } else { String::new() } }
    }
}

impl Summary {
    pub(super) fn note(&mut self, change: &Change) {
        match change {
            Change::Restart(start) => (self.start, self.last, self.log_bytes) = (*start, *start, 0),
            Change::Append(entry) => {
                self.last = entry.position();
                self.log_bytes += (entry.data.len() + entry.extensions.len()) as u64;
                if let Some(configuration) = entry.configuration().filter(|_| entry.index > self.snapshot.index) {
                    self.configuration = configuration;
                }
            }
        }
    }
}
