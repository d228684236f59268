//! Converts proconsul's log and snapshot to Consul's format.
//!
//! The result is always a BoltDB store. Consul opens an existing `raft.db` under every `raft_logstore.backend`, whereas with `boltdb` it
//! would ignore a raft-wal store, and start with an empty log.
use std::{io, path::Path, sync::Arc, time::Duration};

use super::{
    CURRENT_TERM, LAST_VOTE_CANDIDATE, LAST_VOTE_TERM, LogStore, PEERS_INFO, Summary,
    bolt_writer::BoltWriter,
    boltdb, import,
    snapshot::{self, storage_error},
    source::LogChange,
    switch::{self, Program, staged},
};
use crate::StateMachine;
use crate::storage::{
    Disk, Log, LogReader, Recovered, SnapshotMeta, Snapshots, StorageError, disk, error::At, promises, reconcile,
    recovery, snapshots::SNAPSHOTS,
};

/// The number of bytes of entries that the export reads into memory at a time.
const BATCH_BYTES: usize = 4 << 20;
/// The size of the segment file that opening the log may have to create. It is small because nothing is appended to it: the export to
/// Consul's format only reads the log, and then renames its directory.
const SEGMENT_BYTES: u64 = 4096;

const PEERS_INFO_TEXT: &str = "With this file in place, Consul recovers a lost quorum from a peers.json beside it.\n";

/// Replaces the log and the snapshots of a stopped proconsul server by a log store and a snapshot that Consul opens, and sets proconsul's
/// aside as `NAME.proconsul`.
///
/// It finishes a conversion that a crash has interrupted. Returns `None` if the directory has no log of proconsul, as after an earlier
/// export. This function blocks.
///
/// `wait` is called with the lease that the server may have granted to a leader. It must sleep for that long, because
/// Consul would not honour that lease.
///
/// # Errors
/// The server runs, its files are damaged, its log is shorter than what it acknowledged before a rollback, or the disk failed.
/// Nothing is lost, and the call may be repeated.
pub fn export(
    disk: &Arc<dyn Disk>,
    raft: &Path,
    wait: &mut dyn FnMut(Duration),
) -> Result<Option<Summary>, StorageError> {
    let Some((log, recovered, meta)) = open(disk, raft)? else { return Ok(None) };
    let disk = &**disk;
    let mut summary = Summary {
        store: LogStore::BoltDb,
        vote: recovered.vote,
        start: recovered.start,
        last: recovered.start,
        snapshot: meta.as_ref().map(|meta| meta.last).unwrap_or_default(),
        configuration: meta.as_ref().map(|meta| meta.configuration.clone()).unwrap_or_default(),
        log_bytes: 0,
        snapshot_bytes: meta.as_ref().map_or(0, |meta| meta.size),
        is_locked: false,
        peers: None,
    };
    switch::stage(disk, raft, || {
        snapshot::stage(disk, raft, meta.as_ref(), Program::Consul, &mut |_| ())?;
        let path = staged(raft, boltdb::FILE);
        let writer = BoltWriter::new(disk.create(&path).at(&path)?);
        write_store(writer, &log.reader(), &mut summary).map_err(|error| storage_error(error, &path))?;
        let path = raft.join(PEERS_INFO);
        match disk::found(disk.open(&path)).at(&path)? {
            Some(_) => Ok(()),
            None => disk::replace(disk, &path, PEERS_INFO_TEXT.as_bytes()).at(&path),
        }
    })?;
    let has_other_voters = summary.configuration.voters().nth(1).is_some();
    if let Some(lease) = promises::load_lease(disk, raft)?.filter(|_| has_other_voters) {
        wait(lease * 11 / 10);
    }
    switch::commit(disk, raft, Program::Consul)?;
    Ok(Some(summary))
}

/// Fills `machine` with what Consul would read after [`export`]: the newest snapshot, and all later entries. It blocks.
///
/// # Errors
/// The outer error is one with which [`export`] would fail too. The inner error says why the snapshot or an entry was
/// not applied.
pub fn replay(disk: &Arc<dyn Disk>, raft: &Path, machine: &dyn StateMachine) -> Result<io::Result<()>, StorageError> {
    let Some((log, _, meta)) = open(disk, raft)? else { return Ok(Ok(())) };
    let fill = || {
        let mut applied = meta.map_or(Ok(0), |meta| import::restore(&**disk, raft, &meta, Some(machine)))?;
        loop {
            let batch = log.reader().read(applied + 1..u64::MAX, BATCH_BYTES)?;
            let Some(last) = batch.last() else { return Ok(()) };
            applied = last.index;
            batch.into_iter().try_for_each(|entry| import::apply(machine, entry))?;
        }
    };
    Ok(fill())
}

/// Opens the log and the newest snapshot as a starting server would, and checks that they are complete enough to be converted to Consul's
/// format. Returns `None` if the directory holds no log of proconsul.
fn open(disk: &Arc<dyn Disk>, raft: &Path) -> Result<Option<(Log, Recovered, Option<SnapshotMeta>)>, StorageError> {
    if switch::is_unfinished(&**disk, raft)? {
        let _lock = recovery::lock(&**disk, raft)?;
        switch::finish(&**disk, raft)?;
    }
    if switch::owner(&**disk, raft)? != Some(Program::Proconsul) {
        return Ok(None);
    }
    switch::check(&**disk, raft, Program::Consul)?;
    let (mut log, mut recovered) = Log::open(Arc::clone(disk), raft, SEGMENT_BYTES)?;
    let snapshots = Snapshots::open(Arc::clone(disk), raft)?;
    let disk = &**disk;
    let saved = reconcile(&mut log, &mut recovered, &snapshots).map_err(|error| storage_error(error, raft))?;
    if saved.index < recovered.start.index {
        return Err(StorageError::Missing(raft.join(SNAPSHOTS)));
    }
    if recovered.last < promises::load_floor(disk, raft)?.position() {
        return Err(StorageError::BelowVoteFloor(raft.to_owned()));
    }
    Ok(Some((log, recovered, snapshots.newest())))
}

fn write_store(mut writer: BoltWriter, log: &LogReader, summary: &mut Summary) -> io::Result<()> {
    loop {
        let batch = log.read(summary.last.index + 1..u64::MAX, BATCH_BYTES)?;
        if batch.is_empty() {
            break;
        }
        for entry in batch {
            writer.put(&entry.index.to_be_bytes(), proconsul_msgpack::to_vec(&entry).map_err(io::Error::other)?)?;
            summary.note(&LogChange::Append(entry));
        }
    }
    writer.finish_bucket(boltdb::LOG_BUCKET)?;

    let vote = &summary.vote;
    writer.put(CURRENT_TERM, vote.term.to_be_bytes().into())?;
    if !vote.candidate.is_empty() {
        // Consul stores a vote as the candidate's address. If the configuration does not list the candidate, store its ID instead. That
        // equals no server's address, so Consul still refuses every other candidate in this term.
        let candidate = summary.configuration.server(&vote.candidate).map_or(&vote.candidate, |server| &server.address);
        writer.put(LAST_VOTE_CANDIDATE, candidate.as_bytes().into())?;
        writer.put(LAST_VOTE_TERM, vote.term.to_be_bytes().into())?;
    }
    writer.finish_bucket(boltdb::STABLE_BUCKET)?;
    writer.finish()
}
