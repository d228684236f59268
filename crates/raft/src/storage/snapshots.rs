//! Snapshots, laid out as hashicorp/raft's file store has them. A snapshot's directory has its final name only while
//! the snapshot is complete.
use std::{
    fmt,
    io::{self, BufReader, Read, Write},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use crc64fast::Digest;
use parking_lot::Mutex;

use super::{
    Disk, File, SnapshotMeta, StorageError,
    disk::{self, TEMPORARY},
    error::At,
    recovery,
};
use crate::{Configuration, Position};

pub(super) const SNAPSHOTS: &str = "snapshots";
pub(super) const META: &str = "meta.json";
pub(super) const STATE: &str = "state.bin";
/// Suffix of the directory of the last snapshot that was set aside because the cluster did not commit it. The server never reads that
/// directory.
#[cfg(feature = "engine")]
const ABANDONED: &str = ".abandoned";
/// Number of snapshots that are kept.
const RETAINED: usize = 2;
/// The buffer size for reading and writing a snapshot's data file, in bytes.
const BUFFER_BYTES: usize = 256 << 10;
/// A snapshot file is synced whenever this many bytes have been written to it. That keeps the Raft log's syncs short, which may have to
/// wait for all unsynced data on the same disk.
const UNSYNCED_BYTES_MAX: u64 = 8 << 20;

/// The snapshots of a `raft` directory. Clones share them.
#[derive(Clone)]
pub struct Snapshots(Arc<Store>);

struct Store {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    next_number: AtomicU64,
    /// Finished snapshots, oldest first. Locked while one is finished or opened.
    finished: Mutex<Vec<Name>>,
    /// The metadata of the newest snapshot. This lock is never held during a disk operation.
    newest: Mutex<Option<SnapshotMeta>>,
}

/// Name of a snapshot's directory. The number counts up, so that the order does not depend on a clock.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    pub(super) last: Position,
    number: u64,
}

impl Name {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(3, '-').map(|part| part.parse().ok());
        Some(Self { last: Position { term: parts.next()??, index: parts.next()?? }, number: parts.next()?? })
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.last.term, self.last.index, self.number)
    }
}

impl Snapshots {
    /// Opens the snapshots, and removes unfinished ones. Call [`Log::open`](super::Log::open) first, because it locks the `raft` directory
    /// against other servers.
    ///
    /// # Errors
    /// The directory holds a Consul log that has not been imported, the newest snapshot's `meta.json` is damaged or missing, or the disk
    /// failed.
    pub fn open(disk: Arc<dyn Disk>, raft_dir: &Path) -> Result<Self, StorageError> {
        recovery::refuse_consul(&*disk, raft_dir)?;
        let directory = raft_dir.join(SNAPSHOTS);
        disk::create_directories(&*disk, &directory).at(&directory)?;
        disk::sync_directory(&*disk, &directory).at(&directory)?;
        let names = disk.list(&directory).at(&directory)?;
        for name in names.iter().filter(|name| name.ends_with(TEMPORARY)) {
            disk.remove(&directory.join(name)).at(&directory.join(name))?;
        }
        let mut finished: Vec<_> = names.iter().filter_map(|name| Name::parse(name)).collect();
        finished.sort_unstable();
        let newest = Mutex::new(describe_newest(&*disk, &directory, &finished)?);
        let next_number = finished.iter().map(|name| name.number).max().unwrap_or(0).saturating_add(1).into();
        Ok(Self(Arc::new(Store { disk, directory, next_number, finished: Mutex::new(finished), newest })))
    }

    /// Returns the metadata of the snapshot whose last entry has the highest term and index. It does not block.
    pub fn newest(&self) -> Option<SnapshotMeta> {
        self.0.newest.lock().clone()
    }

    /// Begins a snapshot of the state after `last`. Several may be unfinished at a time.
    ///
    /// # Errors
    /// The disk failed.
    pub fn create(
        &self,
        last: Position,
        configuration: Configuration,
        configuration_at: Position,
    ) -> io::Result<SnapshotWriter> {
        let store = &self.0;
        let unfinished = UnfinishedSnapshot { store: store.clone(), path: store.temporary(store.name(last)) };
        store.disk.create_directory(&unfinished.path).at(&unfinished.path)?;
        let path = unfinished.path.join(STATE);
        let file = store.disk.create(&path).at(&path)?.into();
        let meta = SnapshotMeta { last, configuration, configuration_at, size: 0, id: String::new(), checksum: 0 };
        Ok(SnapshotWriter { meta, file, path, buffer: Vec::new(), digest: Digest::new(), synced: Some(0), unfinished })
    }

    /// Opens a snapshot's state. The reader keeps working if the snapshot is removed meanwhile.
    ///
    /// # Errors
    /// [`NotFound`](io::ErrorKind::NotFound): newer snapshots have replaced it. [`InvalidData`](io::ErrorKind::InvalidData): its
    /// file is missing or has the wrong length.
    pub fn read(&self, meta: &SnapshotMeta) -> io::Result<SnapshotReader> {
        let finished = self.0.finished.lock();
        if !Name::parse(&meta.id).is_some_and(|name| finished.contains(&name)) {
            return Err(io::Error::new(io::ErrorKind::NotFound, format!("snapshot {} is no longer kept", meta.id)));
        }
        let path = self.0.directory.join(&meta.id).join(STATE);
        let file =
            disk::found(self.0.disk.open(&path)).at(&path)?.ok_or_else(|| StorageError::Missing(path.clone()))?;
        match file.size().at(&path)? {
            size if size == meta.size => Ok(SnapshotReader::new(file.into(), path, meta)),
            size => Err(StorageError::damaged(&path, format!("it has {size} bytes instead of {}", meta.size)).into()),
        }
    }
}

#[cfg(feature = "engine")]
impl Snapshots {
    /// Sets aside the snapshots for whose position `abandoned` returns true, because the cluster did not commit them.
    /// The newest such snapshot stays on disk for an operator, replacing any earlier one. A snapshot that cannot be
    /// renamed is checked again at the next startup.
    pub(crate) fn abandon(&self, abandoned: impl Fn(Position) -> bool) -> Result<(), StorageError> {
        let Store { disk, directory, finished, newest, .. } = &*self.0;
        let mut finished = finished.lock();
        for name in finished.extract_if(.., |name| abandoned(name.last)) {
            let listed = disk.list(directory).unwrap_or_default();
            for earlier in listed.iter().filter(|earlier| earlier.ends_with(ABANDONED)) {
                disk::discard(&**disk, &directory.join(earlier));
            }
            let path = directory.join(format!("{name}{ABANDONED}"));
            match disk::rename_durably(&**disk, &directory.join(name.to_string()), &path) {
                Ok(()) => tracing::warn!(path = %path.display(), "set aside a snapshot that the cluster did not take"),
                Err(error) => {
                    tracing::warn!(%name, %error, "cannot set aside a snapshot that the cluster did not take")
                }
            }
        }
        let remaining = describe_newest(&**disk, directory, &finished)?;
        *newest.lock() = remaining;
        Ok(())
    }
}

fn describe_newest(disk: &dyn Disk, directory: &Path, finished: &[Name]) -> Result<Option<SnapshotMeta>, StorageError> {
    let Some(name) = finished.last() else { return Ok(None) };
    let path = directory.join(name.to_string()).join(META);
    match disk::read(disk, &path).at(&path)? {
        Some(bytes) => SnapshotMeta::decode(&bytes, &path).map(Some),
        None => Err(StorageError::Missing(path)),
    }
}

impl Store {
    fn name(&self, last: Position) -> Name {
        Name { last, number: self.next_number.fetch_add(1, Ordering::Relaxed) }
    }

    fn temporary(&self, name: Name) -> PathBuf {
        self.directory.join(format!("{name}{TEMPORARY}"))
    }

    /// Writes `meta.json` for the synced state in `unfinished`, gives the directory its final name, and removes the
    /// oldest snapshots.
    fn publish(&self, unfinished: &Path, mut meta: SnapshotMeta) -> io::Result<SnapshotMeta> {
        let (disk, mut finished) = (&*self.disk, self.finished.lock());
        let name = self.name(meta.last);
        meta.id = name.to_string();
        disk::write_synced(disk, &unfinished.join(META), &meta.encode()?)?;
        disk::sync_directory(disk, unfinished)?;
        disk::rename_durably(disk, unfinished, &self.directory.join(&meta.id))?;
        finished.push(name);
        finished.sort_unstable();
        if finished.last() == Some(&name) {
            *self.newest.lock() = Some(meta.clone());
        }
        let surplus = finished.len().saturating_sub(RETAINED);
        for name in finished.drain(..surplus) {
            match disk.rename(&self.directory.join(name.to_string()), &self.temporary(name)) {
                Ok(()) => disk::discard(disk, &self.temporary(name)),
                // The rename can fail on a full disk. Remove the snapshot directly then, because the space is needed.
                Err(_) => disk::discard(disk, &self.directory.join(name.to_string())),
            }
        }
        Ok(meta)
    }
}

/// The directory of an unfinished snapshot. It is removed on drop, unless it has been renamed to its final name.
struct UnfinishedSnapshot {
    store: Arc<Store>,
    path: PathBuf,
}

impl Drop for UnfinishedSnapshot {
    fn drop(&mut self) {
        disk::discard(&*self.store.disk, &self.path);
    }
}

/// Buffered writer of a snapshot's state. Dropping it before [`finish`](Self::finish) removes the snapshot.
pub struct SnapshotWriter {
    /// The snapshot's metadata. Its size and checksum cover the bytes written to the file, and not the bytes still in the buffer.
    meta: SnapshotMeta,
    file: Arc<dyn File>,
    path: PathBuf,
    buffer: Vec<u8>,
    digest: Digest,
    /// Number of durable bytes; `None` once a sync has failed.
    synced: Option<u64>,
    unfinished: UnfinishedSnapshot,
}

impl SnapshotWriter {
    /// Returns a reader of the bytes so far.
    ///
    /// # Errors
    /// The disk failed.
    pub fn read_back(&mut self) -> io::Result<SnapshotReader> {
        self.flush()?;
        Ok(SnapshotReader::new(self.file.clone(), self.path.clone(), &self.meta))
    }

    /// Makes the snapshot durable, and removes all but the newest two. Of two at one position, the later is the newer.
    ///
    /// # Errors
    /// The disk failed. Unless it was full, the next start may find the snapshot all the same.
    pub fn finish(mut self) -> io::Result<SnapshotMeta> {
        self.flush()?;
        self.sync_from(0)?;
        let UnfinishedSnapshot { store, path } = &self.unfinished;
        Ok(store.publish(path, self.meta).at(path)?)
    }

    /// Syncs the file if at least `unsynced_bytes` bytes are not durable yet.
    fn sync_from(&mut self, unsynced_bytes: u64) -> Result<(), StorageError> {
        let synced = self.synced.ok_or_else(|| io::Error::other("an earlier fsync failed")).at(&self.path)?;
        if self.meta.size - synced >= unsynced_bytes {
            self.synced = None;
            self.file.sync().at(&self.path)?;
            self.synced = Some(self.meta.size);
        }
        Ok(())
    }
}

impl Write for SnapshotWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == BUFFER_BYTES {
            self.flush()?;
        }
        let taken = bytes.len().min(BUFFER_BYTES - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.write_at(self.meta.size, &self.buffer).at(&self.path)?;
        self.digest.write(&self.buffer);
        self.meta.size += self.buffer.len() as u64;
        self.meta.checksum = self.digest.sum64();
        self.buffer.clear();
        Ok(self.sync_from(UNSYNCED_BYTES_MAX)?)
    }
}

/// Buffered reader of a snapshot's state. If the checksum does not match, the last read fails with
/// [`InvalidData`](io::ErrorKind::InvalidData) instead of returning its bytes.
pub struct SnapshotReader(BufReader<Verified>);

impl SnapshotReader {
    pub(super) fn new(file: Arc<dyn File>, path: PathBuf, meta: &SnapshotMeta) -> Self {
        let verified =
            Verified { file, path, offset: 0, size: meta.size, checksum: meta.checksum, digest: Digest::new() };
        Self(BufReader::with_capacity(meta.size.min(BUFFER_BYTES as u64) as usize, verified))
    }

    /// Runs a parser on the state, and verifies the whole state.
    ///
    /// # Errors
    /// If the file is corrupt, the error says so, even if the parser failed first with a less helpful error. Otherwise
    /// it is the parser's error.
    pub fn parse<T>(mut self, parser: impl FnOnce(&mut dyn Read) -> io::Result<T>) -> io::Result<T> {
        let parsed = parser(&mut self);
        io::copy(&mut self.0, &mut io::sink())?;
        parsed
    }
}

impl Read for SnapshotReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

struct Verified {
    file: Arc<dyn File>,
    path: PathBuf,
    offset: u64,
    size: u64,
    checksum: u64,
    digest: Digest,
}

impl Read for Verified {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = (self.size - self.offset).min(buffer.len() as u64) as usize;
        self.file.read_at(self.offset, &mut buffer[..length]).at(&self.path)?;
        self.digest.write(&buffer[..length]);
        self.offset += length as u64;
        if self.offset == self.size && self.digest.sum64() != self.checksum {
            return Err(StorageError::damaged(&self.path, "its checksum does not match").into());
        }
        Ok(length)
    }
}
