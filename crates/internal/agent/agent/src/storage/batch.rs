//! Writes and removes the files of one change, in an order that is safe against a crash.

use std::{
    collections::BTreeMap,
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, ErrorKind, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use proconsul_msgpack::GoStr;

use super::{SERVICES, TEMPORARY};

/// Files are written in ascending order and removed in descending order.
///
/// Checks are thus written before their service and removed after it, so a crash in between never leaves a service without a check,
/// which would count as healthy. A check without its service is dropped at the next start. A sidecar's ID sorts after the ID of its
/// service, so the sidecar does not outlive the service.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct OrderedFile {
    is_service: bool,
    directory: &'static str,
    id: GoStr,
    path: PathBuf,
}

/// The new content of some files. Committing it again after a failure is harmless.
pub(super) struct Batch {
    /// `None`: the file is removed.
    files: BTreeMap<OrderedFile, Option<Vec<u8>>>,
    must_flush: bool,
}

impl Batch {
    pub(super) fn new(must_flush: bool) -> Self {
        Self { files: BTreeMap::new(), must_flush }
    }

    pub(super) fn set(&mut self, directory: &'static str, id: &GoStr, path: PathBuf, content: Option<Vec<u8>>) {
        self.files.insert(OrderedFile { is_service: directory == SERVICES, directory, id: id.clone(), path }, content);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    pub(super) fn shares_file_with(&self, other: &Self) -> bool {
        self.files.keys().any(|file| other.files.contains_key(file))
    }

    /// Takes over the files of an older batch, except where this batch has newer content.
    pub(super) fn absorb(&mut self, older: Self) {
        self.must_flush |= older.must_flush;
        for (file, content) in older.files {
            self.files.entry(file).or_insert(content);
        }
    }

    /// Writes all contents before it replaces any file, so a full disk changes nothing.
    pub(super) fn commit(&self) -> io::Result<()> {
        let writes = || self.files.iter().filter_map(|(file, content)| Some((&file.path, content.as_ref()?)));
        let flush = |file: File| if self.must_flush { file.sync_all() } else { Ok(()) };
        if let Err(error) = writes().try_for_each(|(path, content)| flush(write_temporary(path, content)?)) {
            writes().for_each(|(path, _)| drop(fs::remove_file(path.with_extension(TEMPORARY))));
            return Err(error);
        }
        let mut flusher = DirectoryFlusher::default();
        for (path, _) in writes() {
            flusher.prepare(path)?;
            fs::rename(path.with_extension(TEMPORARY), path)?;
        }
        for (OrderedFile { path, .. }, _) in self.files.iter().rev().filter(|(_, content)| content.is_none()) {
            // A read-only disk rejects even the removal of a missing file.
            if !path.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
                flusher.prepare(path)?;
                fs::remove_file(path)?;
            }
        }
        if self.must_flush { flusher.flush() } else { Ok(()) }
    }
}

/// Flushes a directory before the next one is changed, so that changes reach the disk in their order.
#[derive(Default)]
struct DirectoryFlusher<'a>(Option<&'a Path>);

impl<'a> DirectoryFlusher<'a> {
    /// Call it before changing the directory entry of `file`.
    fn prepare(&mut self, file: &'a Path) -> io::Result<()> {
        if self.0 != file.parent() {
            self.flush()?;
            self.0 = file.parent();
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.take().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
    }
}

/// Writes the temporary file that will replace `path`. Only its owner can read it, since it holds a token.
fn write_temporary(path: &Path, content: &[u8]) -> io::Result<File> {
    let open =
        || OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path.with_extension(TEMPORARY));
    let mut file = match (open(), path.parent()) {
        (Err(error), Some(directory)) if error.kind() == ErrorKind::NotFound => {
            DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
            // The directory, and possibly its parent, is new.
            let parents = directory.ancestors().skip(1).take(2).filter(|parent| !parent.as_os_str().is_empty());
            for parent in parents {
                // The parent of `data_dir` need not be readable.
                File::open(parent).map_or(Ok(()), |parent| parent.sync_all())?;
            }
            open()?
        }
        (opened, _) => opened?,
    };
    file.write_all(content)?;
    Ok(file)
}
