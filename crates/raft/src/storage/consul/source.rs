//! An opened `raft` directory of Consul, whichever log store it has.
use std::{
    any::Any,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use super::{
    CURRENT_TERM, LAST_VOTE_CANDIDATE, LAST_VOTE_TERM, LogStore, PEERS_INFO, Summary,
    bolt::Bolt,
    boltdb::{self, BoltDb},
    sequence::{AssembledLog, Sequence},
    snapshot,
    wal::{self, Wal},
};
use crate::{
    Configuration, Entry, Position,
    internal::SummaryInternals,
    peers_file,
    storage::{
        Disk, SnapshotMeta, StorageError, Vote, disk,
        error::{At, cannot_switch},
        recovery::names,
        snapshots::SNAPSHOTS,
    },
};

/// The entry types with which Raft protocols before version 3 added and removed servers.
const PEER_CHANGES: [u8; 2] = [2, 3];

/// A callback that gets each stored entry, and the path of the file that contains it.
pub(super) type Visit<'a> = &'a mut dyn FnMut(Entry, &Path) -> Result<(), StorageError>;

/// A step that builds up the log while Consul's log store is being read.
pub(super) enum LogChange {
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
    Deleted,
}

/// Consul's log store and its newest snapshot.
pub(super) struct ConsulStore {
    raft: PathBuf,
    entries: Entries,
    stable: StableStore,
    pub(super) snapshot: Option<SnapshotMeta>,
    /// Name of another snapshot that has a higher index than the chosen one, but that Consul ranks lower because of its term.
    outranked: Option<String>,
    peers: Option<Configuration>,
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

/// Reads the recovery file `peers.json`, if an operator has left one to replace the cluster's servers when this server next starts.
fn read_peers(disk: &dyn Disk, raft: &Path) -> Result<Option<Configuration>, StorageError> {
    let path = raft.join(peers_file::NAME);
    let Some(bytes) = disk::read(disk, &path).at(&path)? else { return Ok(None) };
    if !names(disk, raft)?.iter().any(|name| name == PEERS_INFO) {
        let cause = format!("Consul would delete it unread, because {PEERS_INFO} is missing");
        let remedy = format!("Remove the file. To recover with it, create an empty {PEERS_INFO} beside it");
        return Err(cannot_switch(&path, cause, remedy));
    }
    peers_file::parse(&bytes).map(Some).map_err(|cause| invalid_peers(raft, cause))
}

pub(crate) fn invalid_peers(raft: &Path, cause: String) -> StorageError {
    cannot_switch(&raft.join(peers_file::NAME), cause, "Correct or remove the file")
}

impl ConsulStore {
    /// Opens the store that Consul would open: an existing `raft.db` wins over `wal/`.
    pub(super) fn open(disk: &dyn Disk, raft: &Path) -> Result<Self, StorageError> {
        let stores = names(disk, raft)?;
        let (entries, stable) = if stores.iter().any(|name| name == boltdb::FILE) {
            let path = raft.join(boltdb::FILE);
            // Do not report an empty `raft.db` as ordinary corruption. That error suggests running Consul, which would take the empty file
            // for a new log store and lose the data.
            if disk.open(&path).and_then(|file| file.size()).at(&path)? == 0 {
                let remedy =
                    "Do not start Consul on it. Put the original back; if there is none, remove the empty file";
                return Err(cannot_switch(&path, "it is empty, and hides any log in wal/", remedy));
            }
            BoltDb::open(disk, raft).map(|(store, stable)| (Entries::BoltDb(store), stable))?
        } else if stores.iter().any(|name| name == wal::DIRECTORY) {
            // An empty `wal/` is reported as corrupt rather than taken for a deleted log, because its volume may just not be mounted.
            Wal::open(disk, raft).map(|(store, stable)| (Entries::Wal(store), stable))?
        } else {
            (Entries::Deleted, StableStore::default())
        };
        let mut listed = snapshot::list(disk, raft)?;
        let snapshot = listed.pop().map(|(last, id)| snapshot::describe(disk, raft, last, &id)).transpose()?;
        let snapshot_index = snapshot.as_ref().map_or(0, |meta| meta.last.index);
        let outranked = listed.into_iter().rfind(|(last, _)| last.index > snapshot_index).map(|(_, id)| id);
        Ok(Self { raft: raft.to_owned(), entries, stable, snapshot, outranked, peers: read_peers(disk, raft)? })
    }

    /// Returns the length of the files of log and snapshot, which is at least the size of their content.
    pub(super) fn size(&self, disk: &dyn Disk) -> u64 {
        let log_bytes = match &self.entries {
            Entries::Wal(wal) => wal.size(disk),
            Entries::BoltDb(BoltDb(bolt)) => bolt.size(),
            Entries::Deleted => 0,
        };
        log_bytes.saturating_add(self.snapshot.as_ref().map_or(0, |meta| meta.size))
    }

    /// Reads the log from its first entry to its last. `is_live`: Consul is running.
    pub(super) fn read_log(
        &self,
        disk: &dyn Disk,
        is_live: bool,
        receive: &mut dyn FnMut(LogChange) -> Result<(), StorageError>,
    ) -> Result<Summary, StorageError> {
        let snapshot = self.snapshot.as_ref();
        let mut summary = Summary {
            store: match self.entries {
                Entries::Wal(_) => LogStore::Wal,
                Entries::BoltDb(_) => LogStore::BoltDb,
                Entries::Deleted => LogStore::Deleted,
            },
            vote: Vote::default(),
            start: Position::default(),
            last: Position::default(),
            snapshot: snapshot.map(|meta| meta.last).unwrap_or_default(),
            configuration: snapshot.map(|meta| meta.configuration.clone()).unwrap_or_default(),
            log_bytes: 0,
            snapshot_bytes: snapshot.map_or(0, |meta| meta.size),
            is_locked: false,
            peers: self.peers.clone(),
        };
        let saved = summary.snapshot;
        let mut sequence = Sequence::new(saved);
        let mut apply = |change: LogChange| {
            summary.note(&change);
            receive(change)
        };
        let mut visit = |entry: Entry, path: &Path| {
            let damaged = |damage| StorageError::consul_damaged(path, damage);
            if entry.kind == Entry::CONFIGURATION && entry.configuration().is_none() {
                if entry.index <= saved.index {
                    return Ok(()); // The snapshot has the configuration, and the log begins after the gap.
                }
                return Err(damaged(format!("entry {} is no configuration", entry.index)));
            }
            if PEER_CHANGES.contains(&entry.kind) && entry.index > saved.index {
                return Err(damaged(format!(
                    "entry {} changes the servers by a Raft protocol before version 3",
                    entry.index
                )));
            }
            let step =
                sequence.add(entry.position()).map_err(|gap| self.outranked_error().unwrap_or_else(|| damaged(gap)))?;
            step.restart_after.map(LogChange::Restart).into_iter().try_for_each(&mut apply)?;
            if step.is_kept { apply(LogChange::Append(entry)) } else { Ok(()) }
        };
        match &self.entries {
            Entries::Wal(wal) => wal.for_each(disk, saved.index, &mut visit)?,
            Entries::BoltDb(store) if is_live => store.for_each_live(disk, saved.index, &mut visit)?,
            Entries::BoltDb(store) => store.for_each(saved.index, &mut visit)?,
            Entries::Deleted => {}
        }
        let AssembledLog { snapshot, must_restart, conflict } = sequence.finish(self.stable.current_term);
        if must_restart {
            apply(LogChange::Restart(snapshot))?;
        }
        if let Some(error) = self.outranked_error().filter(|_| summary.last.index == saved.index) {
            return Err(error);
        }
        if let Some(conflict) = conflict.filter(|_| summary.next_configuration().servers.len() != 1) {
            return Err(self.conflict_error(saved, &conflict));
        }
        summary.snapshot = snapshot;
        summary.vote = self.vote(&summary);
        Ok(summary)
    }

    /// Returns the error for a log whose terms conflict with the snapshot's, in a cluster with other servers. Neither
    /// repair is safe: with the snapshot's term this server could overwrite the others, and with a lower term its log
    /// would not match theirs.
    fn conflict_error(&self, Position { term, index }: Position, conflict: &str) -> StorageError {
        let cause = format!(
            "its snapshot at index {index} has term {term}, but {conflict}, as after a deleted log store or a change of \
             raft_logstore.backend. This server could overwrite the data of the others"
        );
        let remedy = format!(
            "Let Consul run here, and repeat `consul operator raft transfer-leader` until `consul info` shows a term above {term}. \
             Then use `consul snapshot save -stale FILE` against each server, and try again"
        );
        cannot_switch(&self.raft, cause, remedy)
    }

    /// Returns an error if a snapshot that Consul would ignore, because of its lower term, has a higher index than the one that Consul
    /// would load. The ignored snapshot may hold writes that the import would otherwise lose.
    fn outranked_error(&self) -> Option<StorageError> {
        let outranked = self.outranked.as_ref()?;
        let newest = &self.snapshot.as_ref()?.id;
        let cause =
            format!("{outranked} has a higher index than {newest}, which Consul would start from because of its term");
        let remedy = "Move the older of the two out of this directory: each name ends in its time. Then try again";
        Some(cannot_switch(&self.raft.join(SNAPSHOTS), cause, remedy))
    }

    /// Converts Consul's stored vote, which names the candidate by address, into a vote that names it by server ID. If no server in the
    /// configuration has that address, the address is used as the ID. It equals no real ID, so every candidate is refused in that term.
    fn vote(&self, log: &Summary) -> Vote {
        let StableStore { current_term, vote_term, vote_candidate } = &self.stable;
        // Take the highest term that Consul's log store has seen. `log.last.term` cannot be a higher term from the snapshot alone, because
        // reading the log has already lowered such a term.
        let term = log.last.term.max(*current_term).max(*vote_term);
        let candidate = log.configuration.servers.iter().find(|server| server.address == *vote_candidate);
        let candidate = candidate.map_or(vote_candidate, |server| &server.id);
        Vote { term, candidate: if *vote_term == term { candidate.clone() } else { String::new() } }
    }
}

impl Summary {
    pub(super) fn note(&mut self, change: &LogChange) {
        match change {
            LogChange::Restart(start) => (self.start, self.last, self.log_bytes) = (*start, *start, 0),
            LogChange::Append(entry) => {
                self.last = entry.position();
                self.log_bytes += (entry.data.len() + entry.extensions.len()) as u64;
                if let Some(configuration) = entry.configuration().filter(|_| entry.index > self.snapshot.index) {
                    self.configuration = configuration;
                }
            }
        }
    }
}
