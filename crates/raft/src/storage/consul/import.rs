//! Converts Consul's log and snapshot to proconsul's format.
use std::{
    io,
    path::{Path, PathBuf},
};

use bytes::Bytes;

use super::{
    Summary, snapshot,
    source::{self, ConsulStore, LogChange},
    switch::{self, Program, staged},
};
use crate::{
    Entry, Position, StateMachine,
    storage::{
        Disk, SnapshotMeta, StorageError, disk, document,
        error::At,
        frame::{self, SALT_BYTES},
        log::{LOG, VOTE},
        recovery,
        segment::{Descriptor, MANIFEST, Manifest, Segment},
    },
};

/// Progress is logged if Consul's files have at least this many bytes.
const PROGRESS_BYTES_MIN: u64 = 128 << 20;

/// Returns true if the directory has a log or only snapshots of Consul, or will have them when an interrupted conversion between the two
/// formats is finished.
///
/// # Errors
/// The directory has logs of both Consul and proconsul, or the disk failed.
pub fn is_consuls(disk: &dyn Disk, raft: &Path) -> Result<bool, StorageError> {
    Ok(switch::owner(disk, raft)? == Some(Program::Consul))
}

/// Checks, without changing any file, that Consul's log store and newest snapshot are fit for [`import`].
///
/// It fills `machine` from the snapshot and all later entries, committed or not.
///
/// Returns `None` if the directory has no log of Consul, or if a crash has interrupted an import or export. This function blocks.
///
/// Consul may be running. It may then replace what is being read, so an error is certain only if it comes again.
///
/// # Errors
/// The same as for [`import`], except that a running Consul's file locks are no error. It also fails if the state machine rejects the
/// snapshot or an entry.
pub fn inspect(
    disk: &dyn Disk,
    raft: &Path,
    machine: Option<&dyn StateMachine>,
) -> Result<Option<Summary>, StorageError> {
    if !is_consuls(disk, raft)? || switch::is_unfinished(disk, raft)? {
        return Ok(None);
    }
    let is_locked = match source::lock(disk, raft) {
        Err(StorageError::LockedByConsul(_)) => true,
        locks => locks.map(|_| false)?,
    };
    switch::check(disk, raft, Program::Proconsul)?;
    let source = ConsulStore::open(disk, raft)?;
    let restored = source.snapshot.as_ref().map(|meta| restore(disk, raft, meta, machine));
    let restored_index = restored.transpose().map_err(snapshot::as_consuls)?.unwrap_or(0);
    let summary = source.read_log(disk, is_locked, &mut |change| match (change, machine) {
        (LogChange::Append(entry), Some(machine)) if entry.index > restored_index => apply(machine, entry).at(raft),
        _ => Ok(()),
    })?;
    Ok(Some(Summary { is_locked, ..summary }))
}

/// Verifies a snapshot, fills `machine` from it, and returns its index.
pub(super) fn restore(
    disk: &dyn Disk,
    raft: &Path,
    meta: &SnapshotMeta,
    machine: Option<&dyn StateMachine>,
) -> Result<u64, StorageError> {
    let (reader, path) = snapshot::open(disk, raft, meta)?;
    let restored = reader.parse(|state| machine.map(|machine| machine.read(state)).transpose());
    let image = restored.map_err(|error| snapshot::storage_error(error, &path))?;
    if let Some((machine, image)) = machine.zip(image) {
        machine.replace(meta.last.index, image);
    }
    Ok(meta.last.index)
}

pub(super) fn apply(machine: &dyn StateMachine, entry: Entry) -> io::Result<()> {
    // A copy, so that the state does not pin the buffer of a whole segment.
    let entry = Entry { data: Bytes::copy_from_slice(&entry.data), ..entry };
    machine.apply(&[entry]).map(drop).map_err(io::Error::other)
}

/// Replaces the log store and the snapshots of a stopped Consul server by proconsul's, and sets Consul's aside as `NAME.consul`. It
/// finishes a conversion that a crash has interrupted.
///
/// Returns `None` if there was nothing to import. This function blocks.
///
/// `before_switch` runs when the new files are durable and Consul's are still in place. It must durably keep Consul from starting, as
/// Consul would afterwards find no log here, and would vote as if it never had one.
///
/// # Errors
/// A running server has the directory locked, Consul's files are damaged or cannot be switched safely, or the disk failed. Nothing is
/// lost, and the call may be repeated.
pub fn import(
    disk: &dyn Disk,
    raft: &Path,
    segment_bytes: u64,
    before_switch: &mut dyn FnMut() -> io::Result<()>,
) -> Result<Option<Summary>, StorageError> {
    if switch::is_unfinished(disk, raft)? {
        let _lock = recovery::lock(disk, raft)?;
        switch::finish(disk, raft)?;
    }
    if !is_consuls(disk, raft)? {
        return Ok(None);
    }
    let consuls_locks = source::lock(disk, raft)?;
    switch::check(disk, raft, Program::Proconsul)?;
    // Holding Consul's file locks already keeps another process from importing this directory at the same time. So proconsul's own lock is
    // taken now only if there are none. Otherwise it is taken late, because it leaves a file behind even if the import fails.
    let early_lock = consuls_locks.is_empty().then(|| recovery::lock(disk, raft)).transpose()?;
    let source = ConsulStore::open(disk, raft)?;
    let mut progress = ImportProgress { total_bytes: source.size(disk), done_bytes: 0, logged_tenths: 0 };
    tracing::info!(directory = %raft.display(), mib = progress.total_bytes >> 20, "importing Consul's Raft data");
    let (summary, _lock) = switch::stage(disk, raft, || {
        let mut log = LogBuilder::create(disk, staged(raft, LOG), segment_bytes)?;
        let summary = source.read_log(disk, false, &mut |change| match change {
            LogChange::Restart(start) => log.restart(start),
            LogChange::Append(entry) => {
                progress.advance(entry.size() as u64);
                log.append(entry)
            }
        })?;
        // Consul stores no commit index. As after its restart, entries beyond the snapshot wait for a leader.
        log.finish(summary.snapshot.index)?;
        document::save(disk, &staged(raft, VOTE), &summary.vote)?;
        let meta = source.snapshot.clone().map(|meta| {
            let configuration_at = Position { term: summary.snapshot.term, ..meta.configuration_at };
            SnapshotMeta { last: summary.snapshot, configuration_at, ..meta }
        });
        let staging =
            snapshot::stage(disk, raft, meta.as_ref(), Program::Proconsul, &mut |bytes| progress.advance(bytes));
        staging.map_err(snapshot::as_consuls)?;
        let lock = early_lock.map_or_else(|| recovery::lock(disk, raft), Ok)?;
        before_switch().at(raft)?;
        Ok((summary, lock))
    })?;
    switch::commit(disk, raft, Program::Proconsul)?;
    Ok(Some(summary))
}

/// Logs the progress of a long import in steps of 10 %.
struct ImportProgress {
    total_bytes: u64,
    done_bytes: u64,
    logged_tenths: u64,
}

impl ImportProgress {
    fn advance(&mut self, bytes: u64) {
        self.done_bytes += bytes;
        let tenths = (self.done_bytes * 10 / self.total_bytes.max(1)).min(9);
        if self.total_bytes >= PROGRESS_BYTES_MIN && tenths > self.logged_tenths {
            self.logged_tenths = tenths;
            tracing::info!(percent = tenths * 10, "importing Consul's Raft data");
        }
    }
}

/// Writes a whole log into a new directory, for an import. All entries of a segment file are written as one checksummed append, so each
/// file takes one sync.
struct LogBuilder<'a> {
    disk: &'a dyn Disk,
    directory: PathBuf,
    segment_bytes: u64,
    segments: Vec<Descriptor>,
    /// The position of the last entry that has been written, which precedes the entries in `pending`.
    written: Position,
    pending: Vec<Entry>,
    pending_bytes: u64,
}

impl<'a> LogBuilder<'a> {
    fn create(disk: &'a dyn Disk, directory: PathBuf, segment_bytes: u64) -> Result<Self, StorageError> {
        disk::create_directories(disk, &directory).at(&directory)?;
        let written = Position::default();
        Ok(Self {
            disk,
            directory,
            segment_bytes,
            segments: Vec::new(),
            written,
            pending: Vec::new(),
            pending_bytes: 0,
        })
    }

    fn restart(&mut self, start: Position) -> Result<(), StorageError> {
        for path in self.segments.drain(..).map(|segment| self.directory.join(segment.name())) {
            self.disk.remove(&path).at(&path)?;
        }
        self.pending.clear();
        (self.written, self.pending_bytes) = (start, 0);
        Ok(())
    }

    fn append(&mut self, entry: Entry) -> Result<(), StorageError> {
        self.pending_bytes += entry.size() as u64;
        self.pending.push(entry);
        if self.pending_bytes >= self.segment_bytes { self.write_pending() } else { Ok(()) }
    }

    fn write_pending(&mut self) -> Result<(), StorageError> {
        let Some(last) = self.pending.last().map(Entry::position) else { return Ok(()) };
        let mut frame = frame::encode(&self.pending, 0).at(&self.directory)?;
        let descriptor = self.next_segment(frame.len() as u64);
        frame[..SALT_BYTES].copy_from_slice(&descriptor.salt());
        let path = self.directory.join(descriptor.name());
        disk::write_synced(self.disk, &path, &frame).at(&path)?;
        self.pending.clear();
        (self.written, self.pending_bytes) = (last, 0);
        Ok(())
    }

    fn next_segment(&mut self, size: u64) -> Descriptor {
        let descriptor = Descriptor::new(self.segments.len() as u64 + 1, self.written, size);
        self.segments.push(descriptor);
        descriptor
    }

    /// Ends the log with an empty segment. Only the newest segment can have a torn append, so corruption of an imported
    /// entry is then reported instead of being truncated.
    fn finish(mut self, committed: u64) -> Result<(), StorageError> {
        self.write_pending()?;
        let newest = self.next_segment(self.segment_bytes);
        Segment::create(self.disk, &self.directory, newest)?;
        document::save(self.disk, &self.directory.join(MANIFEST), &Manifest { committed, segments: self.segments })
    }
}
