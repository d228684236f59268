//! A disk in memory that promises no more than POSIX: at a power cut, any part of what was not synced is lost.
use std::{
    any::Any,
    collections::BTreeMap,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use fastrand::Rng;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use proconsul_raft::storage::{Disk, File};

use crate::{coverage::count, life::Life};

/// Fault of one changing operation.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Trap {
    /// The process ends before the operation, or in the middle of a write.
    Crash,
    /// The disk is full from this operation on.
    Full,
    /// The operation fails. A sync reports a full disk, and forgets its writes as Linux does: they stay readable.
    Error,
}

#[derive(Default)]
pub(crate) struct Faults {
    /// Number of changing operations that pass before the trap.
    pub(crate) trap: Option<(u32, Trap)>,
    /// Only operations on paths with this text count for the trap.
    pub(crate) trap_path: &'static str,
    pub(crate) full: bool,
    pub(crate) delay_ms_max: u64,
    /// Mutant: syncs of written data do nothing for paths with this text.
    pub(crate) lies_about: Option<&'static str>,
    /// Mutant: there is no room for paths with this text.
    pub(crate) refuses: Option<&'static str>,
}

#[derive(Clone, Default)]
struct Content {
    bytes: Vec<u8>,
    names: BTreeMap<String, usize>,
}

enum Change {
    Write(usize, Vec<u8>),
    Resize(usize),
    Names { remove: Option<String>, insert: Option<(String, usize)> },
}

impl Content {
    fn apply(&mut self, change: &Change) {
        match change {
            Change::Write(offset, bytes) => {
                self.apply(&Change::Resize(self.bytes.len().max(offset + bytes.len())));
                self.bytes[*offset..][..bytes.len()].copy_from_slice(bytes);
            }
            Change::Resize(size) if *size <= self.bytes.len() => self.bytes.truncate(*size),
            Change::Resize(size) => self.bytes.append(&mut vec![0; size - self.bytes.len()]),
            Change::Names { remove, insert } => {
                self.names.retain(|name, _| Some(name) != remove.as_ref());
                self.names.extend(insert.clone());
            }
        }
    }
}

/// A file or directory.
#[derive(Default)]
struct Inode {
    cached: Content,
    durable: Content,
    unsynced: Vec<Change>,
}

struct State {
    /// The first is the root directory.
    inodes: Vec<Inode>,
    faults: Faults,
    rng: Rng,
}

impl State {
    fn find(&self, path: &Path) -> io::Result<usize> {
        let mut names = path.to_str().unwrap().split('/').filter(|name| !name.is_empty());
        names.try_fold(0, |inode: usize, name| {
            self.inodes[inode].cached.names.get(name).copied().ok_or(ErrorKind::NotFound.into())
        })
    }

    fn change(&mut self, inode: usize, change: Change) {
        self.inodes[inode].cached.apply(&change);
        self.inodes[inode].unsynced.push(change);
    }

    fn link(&mut self, path: &Path, remove: Option<&Path>, inode: Option<usize>) -> io::Result<()> {
        let name = |path: &Path| path.file_name().unwrap().to_str().unwrap().to_owned();
        let change = Change::Names { remove: remove.map(name), insert: inode.map(|inode| (name(path), inode)) };
        self.change(self.find(path.parent().unwrap())?, change);
        Ok(())
    }

    fn create(&mut self, path: &Path) -> io::Result<()> {
        self.inodes.push(Inode::default());
        self.link(path, None, Some(self.inodes.len() - 1))
    }
}

/// The disk of one machine. It outlives the processes that use it.
#[derive(Clone)]
pub(crate) struct Drive(Arc<Mutex<State>>);

impl Drive {
    pub(crate) fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(State {
            inodes: vec![Inode::default()],
            faults: Faults::default(),
            rng: Rng::with_seed(seed),
        })))
    }

    pub(crate) fn mount(&self, life: &Life) -> Arc<dyn Disk> {
        Arc::new(Mount { drive: self.clone(), life: life.clone() })
    }

    pub(crate) fn has(&self, path: &str) -> bool {
        self.0.lock().find(path.as_ref()).is_ok()
    }

    pub(crate) fn faults(&self) -> MappedMutexGuard<'_, Faults> {
        MutexGuard::map(self.0.lock(), |state| &mut state.faults)
    }

    /// Makes all changes durable, as the kernel does after a while.
    pub(crate) fn write_back(&self) {
        for inode in &mut self.0.lock().inodes {
            (inode.durable, inode.unsynced) = (inode.cached.clone(), Vec::new());
        }
    }

    /// Keeps a random part of the unsynced changes: of names each by itself, of writes each sector by itself.
    pub(crate) fn cut_power(&self) {
        let State { inodes, rng, faults } = &mut *self.0.lock();
        let (percent_kept, sector) = ([0, 50, 50, 90][rng.usize(..4)], [13, 64, 512][rng.usize(..3)]);
        // Half of what a lying disk has lost would be found as damage, before any state could differ.
        let percent_kept = if faults.lies_about.is_some() { 0 } else { percent_kept };
        for inode in inodes {
            for change in inode.unsynced.drain(..) {
                let mut parts = match change {
                    Change::Write(offset, bytes) => bytes
                        .chunks(sector)
                        .enumerate()
                        .map(|(at, part)| Change::Write(offset + at * sector, part.to_vec()))
                        .collect(),
                    whole => vec![whole],
                };
                let all = parts.len();
                parts.retain(|_| rng.u8(..100) < percent_kept);
                parts.iter().for_each(|part| inode.durable.apply(part));
                if parts.len() < all {
                    count(if parts.is_empty() { "unsynced change lost" } else { "write torn" });
                }
            }
            inode.cached = inode.durable.clone();
        }
    }
}

/// A drive as one process sees it.
#[derive(Clone)]
struct Mount {
    drive: Drive,
    life: Life,
}

impl Mount {
    fn state(&self) -> io::Result<MutexGuard<'_, State>> {
        if self.life.has_ended() { Err(io::Error::other("the process has ended")) } else { Ok(self.drive.0.lock()) }
    }

    /// Decides the fate of a changing operation.
    fn admit(&self, state: &mut State, operation: &str, path: &Path) -> io::Result<()> {
        let (faults, path) = (&mut state.faults, path.to_str().unwrap());
        match faults.trap.take_if(|_| path.contains(faults.trap_path)) {
            Some((0, Trap::Crash)) => {
                let file = [".seg", "manifest", "vote", "snapshots"].into_iter().find(|file| path.contains(file));
                count(&format!("crash at {operation}"));
                count(&format!("crash in {}", file.unwrap_or("directory")));
                self.life.end();
                return Err(io::Error::other("the process has ended"));
            }
            Some((0, Trap::Error)) if operation == "sync" => return Err(ErrorKind::StorageFull.into()),
            Some((0, Trap::Error)) => return Err(io::Error::other("input/output error")),
            Some((0, Trap::Full)) => faults.full = true,
            Some((left, trap)) => faults.trap = Some((left - 1, trap)),
            None => {}
        }
        let is_full = faults.full || faults.refuses.is_some_and(|text| path.contains(text));
        if is_full && !["sync", "remove"].contains(&operation) {
            count("disk full");
            return Err(ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    fn changing(&self, operation: &str, path: &Path) -> io::Result<MutexGuard<'_, State>> {
        let mut state = self.state()?;
        self.admit(&mut state, operation, path)?;
        Ok(state)
    }
}

impl Disk for Mount {
    fn offload(&self, job: Box<dyn FnOnce() + Send>) {
        let State { faults, rng, .. } = &mut *self.drive.0.lock();
        // Reads of the page cache overtake slow syncs.
        let delay = Duration::from_millis(if rng.u8(..3) == 0 { 0 } else { rng.u64(..=faults.delay_ms_max) });
        if delay > Duration::from_millis(100) {
            count("disk slow");
        }
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            job();
        });
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let mut state = self.changing("create", path)?;
        match state.find(path) {
            Ok(inode) => state.change(inode, Change::Resize(0)),
            Err(_) => state.create(path)?,
        }
        drop(state);
        self.open(path)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(Box::new(Handle { mount: self.clone(), inode: self.state()?.find(path)?, path: path.to_owned() }))
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        let mut state = self.changing("create", path)?;
        if state.find(path).is_ok() { Err(ErrorKind::AlreadyExists.into()) } else { state.create(path) }
    }

    fn open_directory(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.open(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let state = self.state()?;
        Ok(state.inodes[state.find(path)?].cached.names.keys().cloned().collect())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.changing("rename", to)?;
        if state.find(to).is_ok_and(|inode| !state.inodes[inode].cached.names.is_empty()) {
            return Err(ErrorKind::DirectoryNotEmpty.into());
        }
        let inode = state.find(from)?;
        state.link(to, Some(from), Some(inode))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.list(path)?.iter().try_for_each(|name| self.remove(&path.join(name)))?;
        self.changing("remove", path)?.link(path, Some(path), None)
    }

    fn lock(&self, _: &Path) -> io::Result<Box<dyn Any + Send + Sync>> {
        Ok(Box::new(()))
    }
}

struct Handle {
    mount: Mount,
    inode: usize,
    path: PathBuf,
}

impl File for Handle {
    fn size(&self) -> io::Result<u64> {
        Ok(self.mount.state()?.inodes[self.inode].cached.bytes.len() as u64)
    }

    fn resize(&self, size: u64) -> io::Result<()> {
        self.mount.changing("write", &self.path)?.change(self.inode, Change::Resize(size as usize));
        Ok(())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let state = self.mount.state()?;
        let bytes = state.inodes[self.inode].cached.bytes.get(offset as usize..offset as usize + buffer.len());
        buffer.copy_from_slice(bytes.ok_or(ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.mount.state()?;
        let admitted = self.mount.admit(&mut state, "write", &self.path);
        let written = if admitted.is_ok() { bytes.len() } else { state.rng.usize(..=bytes.len()) };
        state.change(self.inode, Change::Write(offset as usize, bytes[..written].to_vec()));
        admitted
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.mount.state()?;
        let admitted = self.mount.admit(&mut state, "sync", &self.path);
        let lies = state.faults.lies_about.is_some_and(|text| self.path.to_str().unwrap().contains(text));
        let Inode { durable, unsynced, .. } = &mut state.inodes[self.inode];
        if lies || (admitted.is_err() && !self.mount.life.has_ended()) {
            unsynced.retain(|change| !matches!(change, Change::Write(..)));
        }
        admitted?;
        unsynced.drain(..).for_each(|change| durable.apply(&change));
        Ok(())
    }
}
