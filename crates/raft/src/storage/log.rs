//! Writes the log and the vote to disk.
//!
//! An append adds one checksummed frame of entries to the newest segment file. Every other change to the log replaces the manifest, the
//! list of the segments, which makes that change atomic.
use std::{
    any::Any,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use super::{
    Disk, LogReader, Recovered, StorageError, disk, document,
    error::At,
    frame::{self, HEADER_BYTES, SALT_BYTES},
    recovery,
    segment::{Descriptor, MANIFEST, Manifest, Segment},
};
use crate::{Entry, Position};

pub(super) const LOG: &str = "log";
pub(super) const VOTE: &str = "vote";
/// Bytes of zeros that are written ahead of small frames. Overwriting blocks that are already allocated changes no
/// metadata, so the sync does not have to commit the file system's journal.
const PREALLOCATION_BYTES: u64 = 256 << 10;
/// The largest append for which the log file's next blocks are first filled with zeros, so that later syncs need no file system metadata
/// update. For larger appends, writing every byte twice would cost more than that update.
const PREALLOCATING_FRAME_BYTES_MAX: u64 = 32 << 10;

/// A server's term, and its vote in that term.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    /// The term.
    pub term: u64,
    /// Id of the server that got the vote, or an empty string if no vote was cast in this term.
    pub candidate: String,
}

/// Writer of log and vote. Each change is atomic, and durable at its return.
///
/// After [`StorageFull`](ErrorKind::StorageFull) or [`QuotaExceeded`](ErrorKind::QuotaExceeded) the change may be repeated. After
/// any other error the disk's content is unknown, and every change fails until the log is opened again.
pub struct Log {
    disk: Arc<dyn Disk>,
    raft: PathBuf,
    segment_bytes: u64,
    reader: LogReader,
    newest: Arc<Segment>,
    /// Offset up to which the newest segment file has been filled with zeros in advance. Overwriting allocated blocks makes an append's
    /// sync cheaper.
    allocated: u64,
    committed: u64,
    /// True after a failed append, which may have left a complete frame after the last entry.
    stray_frame: bool,
    failure: Option<String>,
    _lock: Box<dyn Any + Send + Sync>,
}

impl Log {
    /// Locks a `raft` directory, and opens or creates its log. An append that a crash has torn is dropped.
    ///
    /// # Errors
    /// The directory is in use or Consul's, durable data is damaged or missing, or the disk failed.
    pub fn open(disk: Arc<dyn Disk>, raft_dir: &Path, segment_bytes: u64) -> Result<(Self, Recovered), StorageError> {
        let raft = raft_dir.to_owned();
        recovery::refuse_consul(&*disk, &raft)?;
        disk::create_directories(&*disk, &raft).at(&raft)?;
        let _lock = recovery::lock(&*disk, &raft)?;
        let (segments, recovered) = recovery::recover(&*disk, &raft, segment_bytes)?;
        let newest = segments
            .last()
            .cloned()
            .ok_or_else(|| StorageError::damaged(&raft.join(LOG).join(MANIFEST), "it lists no segment"))?;
        let (reader, committed) = (LogReader::new(segments), recovered.committed);
        let log = Self {
            disk,
            raft,
            segment_bytes,
            reader,
            newest,
            allocated: 0,
            committed,
            stray_frame: false,
            failure: None,
            _lock,
        };
        Ok((log, recovered))
    }

    /// Returns a reader that follows this log's changes.
    pub fn reader(&self) -> LogReader {
        self.reader.clone()
    }

    /// Appends entries with one sync.
    ///
    /// `committed_hint` is the current commit index. It is stored with the entries, so that after a restart [`Recovered::committed`] tells
    /// which entries may be applied. It is ignored if `entries` is empty.
    ///
    /// # Errors
    /// The disk failed, or the indexes do not continue the log.
    pub fn append(&mut self, entries: &[Entry], committed_hint: u64) -> io::Result<()> {
        self.change(|log| {
            let (Some(new_last), last) = (entries.last(), log.last()) else { return Ok(()) };
            let gap = || invalid(format!("entries up to {} do not continue the log after {last}", new_last.index));
            if !entries.iter().zip(1..).all(|(entry, step)| last.index.checked_add(step) == Some(entry.index)) {
                return Err(gap());
            }
            let committed = committed_hint.min(new_last.index);
            let mut frame = frame::encode(entries, committed)?;
            let offset = log.make_room((frame.len() + SALT_BYTES) as u64)?;
            frame[..SALT_BYTES].copy_from_slice(&log.newest.descriptor.salt());
            log.stray_frame = true;
            log.newest.write(offset, &frame)?;
            log.stray_frame = false;
            log.committed = log.committed.max(committed);
            log.newest.contents.write().extend(&frame[HEADER_BYTES..], u64::MAX, &mut Vec::new()).ok_or_else(gap)
        })
    }

    /// Replaces the vote.
    ///
    /// # Errors
    /// The disk failed.
    pub fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.change(|log| Ok(document::save(&*log.disk, &log.raft.join(VOTE), vote)?))
    }

    /// Drops the entries after `index`.
    ///
    /// # Errors
    /// The disk failed, or `index` is before the log's start.
    pub fn truncate_after(&mut self, index: u64) -> io::Result<()> {
        self.change(|log| {
            let index = index.min(log.last().index);
            if index == log.last().index && !log.stray_frame {
                return Ok(());
            }
            let start = log
                .reader
                .segments()
                .first()
                .map(|first| first.descriptor.start())
                .filter(|start| start.index == index);
            let last = log.reader.read(index..index + 1, 0)?.first().map(Entry::position).or(start);
            log.continue_after(last.ok_or_else(|| invalid(format!("index {index} is before the log's start")))?, 0)
        })
    }

    /// Drops the segments that have no entry after `upto`, except for the newest segment. If `upto` is beyond the last
    /// entry, this is a [`reset`](Self::reset).
    ///
    /// # Errors
    /// The disk failed.
    pub fn purge(&mut self, upto: Position) -> io::Result<()> {
        if upto.index > self.last().index {
            return self.reset(upto);
        }
        self.change(|log| {
            let segments = log.reader.segments();
            match segments.partition_point(|segment| segment.descriptor.start().index <= upto.index) {
                0 | 1 => Ok(()),
                begun => log.publish(&segments[begun - 1..], log.committed),
            }
        })
    }

    /// Drops every entry. The next one follows `start`.
    ///
    /// # Errors
    /// The disk failed.
    pub fn reset(&mut self, start: Position) -> io::Result<()> {
        self.change(|log| log.begin_segment(Vec::new(), start, 0))
    }

    fn last(&self) -> Position {
        self.newest.contents.read().last
    }

    fn change(&mut self, change: impl FnOnce(&mut Self) -> io::Result<()>) -> io::Result<()> {
        if let Some(failure) = &self.failure {
            return Err(io::Error::other(failure.clone()));
        }
        change(self).inspect_err(|error| self.failure = (!disk::is_shortage(error)).then(|| error.to_string()))
    }

    /// Returns the offset in the newest segment at which `bytes` may be written.
    fn make_room(&mut self, bytes: u64) -> io::Result<u64> {
        if self.newest.contents.read().end + bytes > self.newest.descriptor.size {
            self.continue_after(self.last(), bytes)?;
        }
        let offset = self.newest.contents.read().end;
        let end = offset + bytes;
        if end > self.allocated && bytes <= PREALLOCATING_FRAME_BYTES_MAX {
            self.allocated = self.newest.descriptor.size.min(end + PREALLOCATION_BYTES);
            match self.newest.file.write_at(end, &vec![0; (self.allocated - end) as usize]) {
                Err(error) if disk::is_shortage(&error) => {} // The frame itself may still fit.
                written => written.at(&self.newest.path)?,
            }
        }
        Ok(offset)
    }

    /// Keeps the entries up to `last`, and begins a new segment after them.
    fn continue_after(&mut self, last: Position, bytes_min: u64) -> io::Result<()> {
        let mut kept = self.reader.segments().to_vec();
        kept.retain(|segment| segment.descriptor.start().index < last.index);
        self.begin_segment(kept, last, bytes_min)
    }

    fn begin_segment(&mut self, mut kept: Vec<Arc<Segment>>, start: Position, bytes_min: u64) -> io::Result<()> {
        let descriptor = Descriptor::new(self.newest.descriptor.number + 1, start, self.segment_bytes.max(bytes_min));
        let segment = Arc::new(Segment::create(&*self.disk, &self.raft.join(LOG), descriptor)?);
        kept.push(segment.clone());
        self.publish(&kept, self.committed.min(start.index))?;
        (self.newest, self.allocated, self.stray_frame) = (segment, 0, false);
        Ok(())
    }

    /// Makes these segments the log, and removes the others.
    fn publish(&mut self, segments: &[Arc<Segment>], committed: u64) -> io::Result<()> {
        let manifest = Manifest { committed, segments: segments.iter().map(|segment| segment.descriptor).collect() };
        document::save(&*self.disk, &self.raft.join(LOG).join(MANIFEST), &manifest)?;
        self.committed = committed;
        for former in self.reader.replace(segments).iter() {
            if segments.binary_search_by_key(&former.descriptor.number, |kept| kept.descriptor.number).is_err() {
                disk::discard(&*self.disk, &former.path);
            }
        }
        Ok(())
    }
}

fn invalid(text: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, text)
}
