//! Opens the log at startup. A new log is created, and an existing one is verified and made durable.
use std::{any::Any, io::ErrorKind, path::Path, sync::Arc};

use super::{
    Disk, StorageError, Vote,
    disk::{self, TEMPORARY},
    document,
    error::At,
    frame::{self, Frame},
    log::{LOG, VOTE},
    segment::{Descriptor, MANIFEST, Manifest, SEGMENT_ENDING, Segment},
    snapshots::SNAPSHOTS,
};
use crate::Position;

const LOCK: &str = "lock";

/// Durable state of a log that was just opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recovered {
    /// The vote that was saved last.
    pub vote: Vote,
    /// The position that precedes the log's first entry. It is the default position in a new log.
    pub start: Position,
    /// The last entry; `start` in an empty log.
    pub last: Position,
    /// The first entry of each term, among those after `start`.
    pub terms: Vec<Position>,
    /// Highest commit index that was stored with an append. The entries up to it are known to be committed.
    pub committed: u64,
}

/// Locks a `raft` directory against other servers until the result is dropped.
pub(super) fn lock(disk: &dyn Disk, raft: &Path) -> Result<Box<dyn Any + Send + Sync>, StorageError> {
    match disk.lock(&raft.join(LOCK)) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Err(StorageError::Locked(raft.to_owned())),
        lock => lock.at(&raft.join(LOCK)),
    }
}

/// Makes log and snapshots agree after a crash between a change of one and the change of the other. Returns the position of the newest
/// snapshot, which is before the log's start only if a snapshot was lost.
#[cfg(feature = "engine")]
pub(crate) fn reconcile(
    log: &mut super::Log,
    recovered: &mut Recovered,
    snapshots: &super::Snapshots,
) -> std::io::Result<Position> {
    let tail = crate::tail::Tail::new(recovered.start, recovered.last, recovered.terms.clone());
    // Discard a snapshot whose last entry is not in the log although the log has entries of a later term. It stems from restoring a backup
    // that the cluster never committed, and a later leader has continued the old log instead.
    let is_orphan =
        |saved: Position| saved.index >= tail.start().index && saved.term < tail.last().term && !tail.has(saved);
    if snapshots.newest().is_some_and(|meta| is_orphan(meta.last)) {
        snapshots.abandon(is_orphan)?;
    }
    let saved = snapshots.newest().map(|meta| meta.last).unwrap_or_default();
    // The server stopped between keeping a snapshot and dropping the log that it replaces.
    if saved.index >= recovered.start.index && !tail.has(saved) {
        log.reset(saved)?;
        *recovered = Recovered { vote: recovered.vote.clone(), start: saved, last: saved, ..Recovered::default() };
    }
    Ok(saved)
}

/// Refuses a directory that has a log of Consul, or an unfinished conversion between Consul's and proconsul's formats, before anything in
/// it is changed.
pub(super) fn refuse_consul(disk: &dyn Disk, raft: &Path) -> Result<(), StorageError> {
    match names(disk, raft)?.iter().find(|name| super::consul::FOREIGN_NAMES.contains(&name.as_str())) {
        Some(name) => Err(StorageError::Consul(raft.join(name))),
        None => Ok(()),
    }
}

/// Verifies every entry, and removes the files of unfinished changes. One segment at a time is in memory.
pub(super) fn recover(
    disk: &dyn Disk,
    raft: &Path,
    segment_bytes: u64,
) -> Result<(Vec<Arc<Segment>>, Recovered), StorageError> {
    let directory = raft.join(LOG);
    if !names(disk, raft)?.iter().any(|name| name == LOG) {
        create(disk, raft, segment_bytes)?;
    }
    // A process that was killed may have left renames that a power cut would still undo.
    disk::sync_directory(disk, raft).at(raft)?;
    disk::sync_directory(disk, &directory).at(&directory)?;
    let (vote, manifest) = (raft.join(VOTE), directory.join(MANIFEST));
    let vote = document::load(disk, &vote)?.ok_or(StorageError::Missing(vote))?;
    let Manifest { committed, segments: listed } =
        document::load(disk, &manifest)?.ok_or(StorageError::Missing(manifest))?;
    let start = listed.first().map(Descriptor::start).unwrap_or_default();
    let mut recovered = Recovered { vote, start, last: start, terms: Vec::new(), committed };
    let (mut segments, mut bytes) = (Vec::new(), Vec::new());
    for (at, descriptor) in listed.iter().enumerate() {
        let segment = Segment::open(disk, &directory, *descriptor)?;
        if bytes.len() as u64 != descriptor.size {
            bytes = vec![0; descriptor.size as usize];
        }
        segment.file.read_at(0, &mut bytes).at(&segment.path)?;
        scan(&segment, &bytes, listed.get(at + 1).map(Descriptor::start), &mut recovered)?;
        segments.push(Arc::new(segment));
    }
    let used: Vec<_> = listed.iter().map(Descriptor::name).collect();
    for name in names(disk, &directory)? {
        if name.ends_with(TEMPORARY) || (name.ends_with(SEGMENT_ENDING) && !used.contains(&name)) {
            disk::discard(disk, &directory.join(name));
        }
    }
    Ok((segments, recovered))
}

/// Creates vote and log. The log's directory is renamed into place as the last step. So if that directory exists, a
/// missing file was lost, and is not the result of an interrupted creation.
fn create(disk: &dyn Disk, raft: &Path, segment_bytes: u64) -> Result<(), StorageError> {
    let vote: Vote = document::load(disk, &raft.join(VOTE))?.unwrap_or_default();
    let has_snapshots = names(disk, &raft.join(SNAPSHOTS))?.iter().any(|name| name != "lost+found");
    if vote != Vote::default() || has_snapshots {
        return Err(StorageError::Missing(raft.join(LOG)));
    }
    document::save(disk, &raft.join(VOTE), &vote)?;
    let directory = raft.join(format!("{LOG}{TEMPORARY}"));
    disk::create_directories(disk, &directory).at(&directory)?;
    let first = Descriptor::new(1, Position::default(), segment_bytes);
    Segment::create(disk, &directory, first)?;
    document::save(disk, &directory.join(MANIFEST), &Manifest { committed: 0, segments: vec![first] })?;
    disk.rename(&directory, &raft.join(LOG)).at(&directory)
}

/// Verifies and indexes a segment up to `last`, where the next segment begins. The newest segment has no such limit,
/// and ends at its first invalid frame.
fn scan(
    segment: &Segment,
    bytes: &[u8],
    last: Option<Position>,
    recovered: &mut Recovered,
) -> Result<(), StorageError> {
    let (salt, index_max) = (segment.descriptor.salt(), last.map_or(u64::MAX, |last| last.index));
    let mut contents = segment.contents.write();
    let mut last_frame = 0;
    while contents.last.index < index_max
        && let Some(frame) = Frame::parse(&bytes[contents.end as usize..], salt)
    {
        last_frame = contents.end;
        contents
            .extend(frame.records, index_max, &mut recovered.terms)
            .ok_or_else(|| segment.damaged_at(contents.last.index + 1))?;
        recovered.committed = recovered.committed.max(frame.committed.min(index_max));
    }
    recovered.last = contents.last;
    let (valid, rest) = bytes.split_at(contents.end as usize);
    let damaged = match last {
        Some(last) => contents.last != last,
        None => frame::contains_salt(rest.get(1..).unwrap_or_default(), salt),
    };
    if damaged {
        return Err(segment.damaged_at(contents.last.index + 1));
    }
    if last.is_none() && !valid.is_empty() && !rest.starts_with(&salt) {
        // Write and sync the last append again, because nothing shows that its sync succeeded before the restart. After a failed sync the
        // data may be readable from the page cache only, and just syncing again would not write it.
        segment.write(last_frame, &valid[last_frame as usize..])?;
    }
    Ok(())
}

/// Lists a directory. One that does not exist is empty.
pub(super) fn names(disk: &dyn Disk, directory: &Path) -> Result<Vec<String>, StorageError> {
    Ok(disk::found(disk.list(directory)).at(directory)?.unwrap_or_default())
}
