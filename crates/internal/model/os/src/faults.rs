//! Damaged files, and errors of a failing disk.
use std::{fmt::Display, fs, io, path::Path};

use rustix::io::Errno;

/// Renames a damaged file to `NAME.damaged`, over an earlier file of that name, and logs a warning with `why`, which must not quote a
/// secret. On a read-only disk the file stays in place.
pub fn set_aside(path: &Path, why: &dyn Display) {
    let mut target = path.to_owned();
    target.as_mut_os_string().push(".damaged");
    let file = path.display();
    match fs::rename(path, &target) {
        Ok(()) => tracing::warn!(%file, %why, moved_to = %target.display(), "set aside a damaged file"),
        Err(error) => tracing::warn!(%file, %why, %error, "skipped a damaged file, and failed to set it aside"),
    }
}

/// Returns true if the disk is full, read-only or broken, as opposed to a wrong path or wrong permissions.
pub fn is_disk_fault(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | ReadOnlyFilesystem)
        || Errno::from_io_error(error) == Some(Errno::IO)
}
