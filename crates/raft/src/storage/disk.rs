//! Abstracts the file system behind a trait, and builds crash-safe operations on it, such as replacing a file atomically.
use std::{
    any::Any,
    fs,
    io::{self, ErrorKind},
    os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt},
    path::Path,
};

use super::error::At;

/// Suffix of files and directories that are unfinished, or about to be removed.
pub(super) const TEMPORARY: &str = ".tmp";

/// A file system. A file's name is durable once its directory is synced, and its content is durable once the file is
/// synced. Errors are the operating system's.
pub trait Disk: Send + Sync + 'static {
    /// Runs a job that blocks on this disk, away from the caller's thread.
    fn offload(&self, job: Box<dyn FnOnce() + Send>);

    /// Creates a file that only its owner may use, or truncates the existing file.
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>>;

    /// Opens a file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>>;

    /// Creates a directory in one that exists.
    fn create_directory(&self, path: &Path) -> io::Result<()>;

    /// Opens a directory for [`File::sync`].
    fn open_directory(&self, path: &Path) -> io::Result<Box<dyn File>>;

    /// Returns the names in a directory, in any order.
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;

    /// Renames a file or directory atomically. It stays in its directory, except below a mount point or a symbolic link.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file, or a directory with its content. Open files stay readable.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Creates a hard link. [`ErrorKind::Unsupported`], or any other error, makes the caller copy the file.
    fn link(&self, _existing: &Path, _new: &Path) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    /// Returns true if a file system is mounted at this name, which then cannot be renamed.
    fn is_mount_point(&self, _path: &Path) -> bool {
        false
    }

    /// Returns true if this name is a symbolic link.
    fn is_symlink(&self, _path: &Path) -> bool {
        false
    }

    /// Holds the lock of this name until the result is dropped. [`ErrorKind::WouldBlock`] says that it is taken.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Any + Send + Sync>>;
}

/// An open file of a [`Disk`].
pub trait File: Send + Sync {
    /// Returns the length in bytes.
    fn size(&self) -> io::Result<u64>;

    /// Sets the length. New bytes read as zeros, and need not take room.
    fn resize(&self, size: u64) -> io::Result<()>;

    /// Fills the whole buffer from `offset` on.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;

    /// Writes all bytes from `offset` on. An error may leave some bytes written.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes content and length durable. After an error, earlier writes may stay readable and yet never reach the disk.
    fn sync(&self) -> io::Result<()>;
}

/// The real file system. Blocking disk operations passed to [`Disk::offload`] run on the current tokio runtime's blocking threads.
#[derive(Clone, Copy, Debug, Default)]
pub struct FileSystem;

impl Disk for FileSystem {
    fn offload(&self, job: Box<dyn FnOnce() + Send>) {
        tokio::task::spawn_blocking(job);
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        opened(private().create(true).truncate(true).open(path), fs::File::sync_data)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        // A file that an operator put there, such as peers.json, may be readable only.
        let file = private().open(path).or_else(|error| match error.kind() {
            ErrorKind::PermissionDenied => fs::File::open(path),
            _ => Err(error),
        });
        opened(file, fs::File::sync_data)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        fs::DirBuilder::new().mode(0o700).create(path)
    }

    fn open_directory(&self, path: &Path) -> io::Result<Box<dyn File>> {
        opened(fs::File::open(path), fs::File::sync_all)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        fs::read_dir(path)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        if fs::symlink_metadata(path)?.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }
    }

    fn link(&self, existing: &Path, new: &Path) -> io::Result<()> {
        fs::hard_link(existing, new)
    }

    fn is_mount_point(&self, path: &Path) -> bool {
        let Some(path) = fs::canonicalize(path).ok().filter(|_| !path.is_symlink()) else { return false };
        let Ok(mounts) = fs::read("/proc/self/mountinfo") else {
            // Without Linux's mount table, compare the device numbers of the path and its parent. That would miss a bind mount, but only
            // Linux has those.
            let device = |path: &Path| fs::metadata(path).ok().map(|metadata| metadata.dev());
            return device(&path) != device(parent(&path));
        };
        let escape = |text: String, special: char| text.replace(special, &format!("\\{:03o}", u32::from(special)));
        let listed = ['\\', ' ', '\t', '\n'].into_iter().fold(path.to_string_lossy().into_owned(), escape);
        String::from_utf8_lossy(&mounts).lines().any(|mount| mount.split(' ').nth(4) == Some(&listed))
    }

    fn is_symlink(&self, path: &Path) -> bool {
        path.is_symlink()
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Any + Send + Sync>> {
        let file = private().create(true).truncate(false).open(path)?;
        file.try_lock()?;
        Ok(Box::new(Lock(file)))
    }
}

/// Replaces a file, so that a crash leaves the old content or the new. Missing directories are created.
///
/// # Errors
/// The disk failed; the text names the file.
pub fn write_durably(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    create_directories(disk, parent(path)).at(parent(path))?;
    Ok(replace(disk, path, bytes).at(path)?)
}

/// Returns the content of a small file, or `None` if it does not exist.
///
/// # Errors
/// The disk failed; the text names the file.
pub fn read_file(disk: &dyn Disk, path: &Path) -> io::Result<Option<Vec<u8>>> {
    Ok(read(disk, path).at(path)?)
}

/// Removes a file, if it exists, so that no crash brings it back.
///
/// # Errors
/// The disk failed; the text names the file.
pub fn remove_durably(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    found(disk.remove(path)).at(path)?;
    found(sync_directory(disk, parent(path))).at(path)?;
    Ok(())
}

pub(super) fn read(disk: &dyn Disk, path: &Path) -> io::Result<Option<Vec<u8>>> {
    let Some(file) = found(disk.open(path))? else { return Ok(None) };
    let mut bytes = vec![0; file.size()? as usize];
    file.read_at(0, &mut bytes)?;
    Ok(Some(bytes))
}

/// Replaces a file in a durable directory. If it fails with an error for which [`is_shortage`] is true, the old content
/// is still in place.
pub(super) fn replace(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut temporary = path.to_owned();
    temporary.as_mut_os_string().push(TEMPORARY);
    write_synced(disk, &temporary, bytes)?;
    rename_durably(disk, &temporary, path)
}

pub(super) fn write_synced(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = disk.create(path)?;
    file.write_at(0, bytes)?;
    file.sync()
}

pub(super) fn rename_durably(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    let directory = disk.open_directory(parent(to))?;
    disk.rename(from, to)?;
    directory.sync().map_err(failed_sync)
}

pub(super) fn sync_directory(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    disk.open_directory(path)?.sync().map_err(failed_sync)
}

/// Creates a directory and its ancestors, durably.
pub(super) fn create_directories(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let exists = found(disk.open_directory(path))?.is_some();
    if !exists && parent(path) != path {
        create_directories(disk, parent(path))?;
        match disk.create_directory(path) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
    }
    // Sync the parent even if the directory exists, because the process that created it may have crashed before this
    // sync. If the parent cannot be opened or synced, this server cannot have changed it either.
    let closed = [ErrorKind::PermissionDenied, ErrorKind::ReadOnlyFilesystem, ErrorKind::InvalidInput];
    match disk.open_directory(parent(path)).and_then(|parent| parent.sync()) {
        Err(error) if exists && closed.contains(&error.kind()) => Ok(()),
        synced => synced,
    }
}

/// Removes a file or directory that nothing refers to. If that fails, the next startup tries again.
pub(super) fn discard(disk: &dyn Disk, path: &Path) {
    if let Err(error) = found(disk.remove(path)) {
        tracing::warn!(path = %path.display(), %error, "cannot remove an unused file");
    }
}

pub(super) fn found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// True for a lack of room or of file descriptors, after which a call may be repeated.
pub(super) fn is_shortage(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// Marks a failed sync as not retryable, whatever its cause. The kernel may have dropped the dirty pages, so a second
/// sync would succeed without writing them.
pub(super) fn failed_sync(error: io::Error) -> io::Error {
    io::Error::other(format!("fsync failed: {error}; check the disk, then start the server again"))
}

pub(super) fn parent(path: &Path) -> &Path {
    Some(path.parent().unwrap_or(path)).filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn private() -> fs::OpenOptions {
    let mut options = fs::OpenOptions::new();
    options.read(true).write(true).mode(0o600);
    options
}

fn opened(file: io::Result<fs::File>, sync: fn(&fs::File) -> io::Result<()>) -> io::Result<Box<dyn File>> {
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    match file {
        Ok(file) => Ok(Box::new(SystemFile { file, sync })),
        // A flood of connections that takes every descriptor must not stop the server.
        Err(error) if matches!(error.raw_os_error(), Some(ENFILE | EMFILE)) => {
            Err(io::Error::new(ErrorKind::QuotaExceeded, error))
        }
        Err(error) => Err(error),
    }
}

struct SystemFile {
    file: fs::File,
    sync: fn(&fs::File) -> io::Result<()>,
}

impl File for SystemFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn resize(&self, size: u64) -> io::Result<()> {
        self.file.set_len(size)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        (self.sync)(&self.file)
    }
}

struct Lock(fs::File);

/// Unlocks the file explicitly. Closing alone would leave the lock with a child process that is between fork and exec.
impl Drop for Lock {
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}
