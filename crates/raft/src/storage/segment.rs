//! Implements the segment files that hold the log's entries, the manifest that lists those files, and the reader of the log.
use std::{
    hash::{BuildHasher, RandomState},
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use super::{
    Disk, File, StorageError, disk,
    error::At,
    frame::{HEADER_BYTES, Record, Salt},
};
use crate::{Entry, Position};

pub(super) const MANIFEST: &str = "manifest";
pub(super) const SEGMENT_ENDING: &str = ".seg";
/// The minimum distance in bytes between two entries in a segment's sparse in-memory index of offsets. It also determines the size of a
/// read.
const MARK_DISTANCE_BYTES: u64 = 32 << 10;

/// The list of the log's segment files, oldest first. A segment's entries end where the next segment's begin. Any later entries in its file
/// have been truncated, and are ignored.
#[derive(Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) committed: u64,
    pub(super) segments: Vec<Descriptor>,
}

/// The immutable metadata of a segment.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Descriptor {
    pub(super) number: u64,
    after_term: u64,
    after_index: u64,
    /// Length of the file.
    pub(super) size: u64,
    salt: u64,
}

impl Descriptor {
    pub(super) fn new(number: u64, start: Position, size: u64) -> Self {
        // The salt is the random marker that begins each append in this file. None of its bytes is zero, so that crash recovery, which
        // scans the file for the marker, can skip the zero-filled unused part.
        let salt = RandomState::new().hash_one(number) | 0x0101_0101_0101_0101;
        Self { number, after_term: start.term, after_index: start.index, size, salt }
    }

    /// Returns the position that precedes the segment's first entry.
    pub(super) fn start(&self) -> Position {
        Position { term: self.after_term, index: self.after_index }
    }

    pub(super) fn salt(&self) -> Salt {
        self.salt.to_le_bytes()
    }

    pub(super) fn name(&self) -> String {
        format!("{:012}{SEGMENT_ENDING}", self.number)
    }
}

/// One of the files that hold the Raft log's entries, opened, with an in-memory index of its content.
pub(super) struct Segment {
    pub(super) descriptor: Descriptor,
    pub(super) path: PathBuf,
    pub(super) file: Box<dyn File>,
    pub(super) contents: RwLock<Contents>,
}

/// Sparse index of the durable entries of a segment.
pub(super) struct Contents {
    /// The sparse index: log index and file offset of some of the segment's entries, including the first.
    marks: Vec<(u64, u64)>,
    pub(super) last: Position,
    /// Offset behind the last entry.
    pub(super) end: u64,
}

impl Contents {
    /// Adds the encoded entries of one append (`records`) to this file's offset index, stopping after the log index `index_max`. Each entry
    /// that begins a new Raft term is pushed to `terms`. Returns `None` if the entries do not continue the log.
    pub(super) fn extend(&mut self, mut records: &[u8], index_max: u64, terms: &mut Vec<Position>) -> Option<()> {
        self.end += HEADER_BYTES as u64;
        while !records.is_empty() && self.last.index < index_max {
            let Record { position, bytes, .. } =
                Record::take(&mut records).filter(|record| record.position.index == self.last.index + 1)?;
            if self.marks.last().is_none_or(|(_, offset)| self.end - offset >= MARK_DISTANCE_BYTES) {
                self.marks.push((position.index, self.end));
            }
            if terms.last().is_none_or(|first| first.term != position.term) {
                terms.push(position);
            }
            self.last = position;
            self.end += bytes.len() as u64;
        }
        Some(())
    }

    /// Returns the range of indexes and the range of offsets between the two points of the sparse index that surround the entry at
    /// `index`.
    fn span(&self, index: u64) -> Option<(Range<u64>, Range<u64>)> {
        let next = self.marks.partition_point(|mark| mark.0 <= index);
        let from = self.marks[..next].last().filter(|_| index <= self.last.index)?;
        let to = self.marks.get(next).copied().unwrap_or((self.last.index + 1, self.end));
        Some((from.0..to.0, from.1..to.1))
    }
}

impl Segment {
    /// Creates the file, durably and at its final length.
    pub(super) fn create(disk: &dyn Disk, directory: &Path, descriptor: Descriptor) -> Result<Self, StorageError> {
        let path = directory.join(descriptor.name());
        let file = disk.create(&path).at(&path)?;
        file.resize(descriptor.size).and_then(|()| file.sync()).at(&path)?;
        disk::sync_directory(disk, directory).at(directory)?;
        Ok(Self::new(descriptor, path, file))
    }

    /// Opens the file, and leaves its contents unread.
    pub(super) fn open(disk: &dyn Disk, directory: &Path, descriptor: Descriptor) -> Result<Self, StorageError> {
        let path = directory.join(descriptor.name());
        let Some(file) = disk::found(disk.open(&path)).at(&path)? else { return Err(StorageError::Missing(path)) };
        match file.size().at(&path)? {
            size if size == descriptor.size => Ok(Self::new(descriptor, path, file)),
            size => Err(StorageError::damaged(&path, format!("it has {size} bytes instead of {}", descriptor.size))),
        }
    }

    fn new(descriptor: Descriptor, path: PathBuf, file: Box<dyn File>) -> Self {
        Self {
            descriptor,
            path,
            file,
            contents: RwLock::new(Contents { marks: Vec::new(), last: descriptor.start(), end: 0 }),
        }
    }

    /// Writes and syncs a frame, and then writes the segment's random marker (its salt) after it. That salt proves to a later recovery
    /// that the frame was durable.
    pub(super) fn write(&self, offset: u64, frame: &[u8]) -> Result<(), StorageError> {
        self.file.write_at(offset, frame).at(&self.path)?;
        self.file.sync().map_err(disk::failed_sync).at(&self.path)?;
        // An error is ignored: the synced entries are valid without the marker after them, and the next append will run into the same
        // error.
        let _ = self.file.write_at(offset + frame.len() as u64, &self.descriptor.salt());
        Ok(())
    }

    pub(super) fn damaged_at(&self, index: u64) -> StorageError {
        StorageError::damaged(&self.path, format!("the checksum does not match at entry {index}"))
    }

    /// Reads entries from the start of `wanted`, up to the next entry that is in the segment's sparse index.
    fn read(&self, wanted: Range<u64>) -> Result<Vec<Entry>, StorageError> {
        let Some((indexes, offsets)) = self.contents.read().span(wanted.start) else { return Ok(Vec::new()) };
        let mut bytes = vec![0; (offsets.end - offsets.start) as usize];
        self.file.read_at(offsets.start, &mut bytes).at(&self.path)?;
        let (mut rest, mut entries) = (&bytes[..], Vec::new());
        for index in indexes.start..indexes.end.min(wanted.end) {
            if rest.starts_with(&self.descriptor.salt()) {
                rest = rest.get(HEADER_BYTES..).unwrap_or_default();
            }
            let damaged = || self.damaged_at(index);
            let record = Record::take(&mut rest).filter(|record| record.position.index == index).ok_or_else(damaged)?;
            if index >= wanted.start {
                entries.push(record.entry().ok_or_else(damaged)?);
            }
        }
        Ok(entries)
    }
}

/// Reader of a [`Log`](super::Log)'s durable entries. It never waits for a write.
#[derive(Clone)]
pub struct LogReader(Arc<RwLock<Arc<[Arc<Segment>]>>>);

impl LogReader {
    /// Returns the first entries of a range: as many as fit into `bytes_max` by [`Entry::size`], and at least one. The result
    /// is empty if the log lacks the first. It never mixes entries from before and after a truncation.
    ///
    /// # Errors
    /// The disk failed, or an entry is damaged ([`InvalidData`](io::ErrorKind::InvalidData)).
    pub fn read(&self, mut range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let (segments, mut entries, mut bytes) = (self.segments(), Vec::new(), 0);
        while !range.is_empty() {
            let next = segments.partition_point(|segment| segment.descriptor.after_index < range.start);
            let Some(segment) = segments[..next].last() else { break };
            let end = segments.get(next).map_or(range.end, |next| range.end.min(next.descriptor.after_index + 1));
            let read = segment.read(range.start..end)?;
            if read.is_empty() {
                break;
            }
            range.start += read.len() as u64;
            for entry in read {
                bytes += entry.size();
                if bytes > bytes_max && !entries.is_empty() {
                    return Ok(entries);
                }
                entries.push(entry);
            }
        }
        Ok(entries)
    }

    /// Returns the bytes that the entries after `index` take, to within [`MARK_DISTANCE_BYTES`].
    #[cfg(feature = "engine")]
    pub(crate) fn bytes_after(&self, index: u64) -> u64 {
        let (first, mut bytes) = (index + 1, 0);
        for segment in self.segments().iter().rev() {
            let contents = segment.contents.read();
            if segment.descriptor.after_index < first {
                let Some((indexes, offsets)) = contents.span(first) else { break };
                // Estimate the offset of entry `first` by interpolating between the two nearest entries whose offsets are known. All
                // entries between those two begin within `MARK_DISTANCE_BYTES` of the earlier one, however long the last of them is.
                let near_mark = (offsets.end - offsets.start).min(MARK_DISTANCE_BYTES);
                let skipped = near_mark * (first - indexes.start) / (indexes.end - indexes.start);
                return bytes + contents.end - offsets.start - skipped;
            }
            bytes += contents.end;
        }
        bytes
    }

    pub(super) fn new(segments: Vec<Arc<Segment>>) -> Self {
        Self(Arc::new(RwLock::new(segments.into())))
    }

    pub(super) fn segments(&self) -> Arc<[Arc<Segment>]> {
        self.0.read().clone()
    }

    /// Replaces the list of segments that readers see, and returns the former list.
    pub(super) fn replace(&self, segments: &[Arc<Segment>]) -> Arc<[Arc<Segment>]> {
        std::mem::replace(&mut self.0.write(), segments.into())
    }
}
