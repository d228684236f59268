//! A directory in memory whose files can be read and overwritten. No file is added or removed.
use std::{
    any::Any,
    collections::BTreeMap,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
};

use proconsul_raft::storage::{Disk, File};

#[derive(Default)]
pub(super) struct FixedFiles(BTreeMap<PathBuf, Content>);

#[derive(Clone, Default)]
pub(super) struct Content(Arc<Mutex<Vec<u8>>>);

impl FixedFiles {
    pub(super) fn add(&mut self, path: &str, bytes: Vec<u8>) -> Content {
        self.0.entry(path.into()).or_insert(Content(Arc::new(bytes.into()))).clone()
    }
}

impl Content {
    pub(super) fn bytes(&self) -> MutexGuard<'_, Vec<u8>> {
        self.0.lock().expect("a panic ends the input")
    }
}

impl Disk for FixedFiles {
    fn offload(&self, job: Box<dyn FnOnce() + Send>) {
        job();
    }

    fn create(&self, _: &Path) -> io::Result<Box<dyn File>> {
        Err(ErrorKind::PermissionDenied.into())
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(Box::new(self.0.get(path).ok_or(ErrorKind::NotFound)?.clone()))
    }

    fn create_directory(&self, _: &Path) -> io::Result<()> {
        Err(ErrorKind::PermissionDenied.into())
    }

    fn open_directory(&self, _: &Path) -> io::Result<Box<dyn File>> {
        Ok(Box::<Content>::default())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let name = |file: &PathBuf| Some(file.strip_prefix(path).ok()?.iter().next()?.to_str()?.to_owned());
        let mut names: Vec<_> = self.0.keys().filter_map(name).collect();
        names.dedup();
        Ok(names)
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        Err(ErrorKind::PermissionDenied.into())
    }

    fn remove(&self, _: &Path) -> io::Result<()> {
        Err(ErrorKind::PermissionDenied.into())
    }

    fn lock(&self, _: &Path) -> io::Result<Box<dyn Any + Send + Sync>> {
        Ok(Box::new(()))
    }
}

/// An access beyond the end panics: the log knows the length of its files.
impl File for Content {
    fn size(&self) -> io::Result<u64> {
        Ok(self.bytes().len() as u64)
    }

    fn resize(&self, size: u64) -> io::Result<()> {
        self.bytes().resize(size as usize, 0);
        Ok(())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        buffer.copy_from_slice(&self.bytes()[offset as usize..][..buffer.len()]);
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.bytes()[offset as usize..][..bytes.len()].copy_from_slice(bytes);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
