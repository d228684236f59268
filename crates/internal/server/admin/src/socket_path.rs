//! Unix sockets whose path is longer than a socket address can hold, which is about 100 bytes.
use std::{
    fs::File,
    io,
    os::{fd::AsRawFd, unix::net::SocketAddr},
    path::{Path, PathBuf},
};

/// Directory in which Linux has a link to each open file of the process.
const OPEN_FILES: &str = "/proc/self/fd";

/// A path by which a socket can be bound or connected to, valid while this value lives.
pub(crate) struct SocketPath {
    pub(crate) path: PathBuf,
    _directory: Option<File>,
}

impl SocketPath {
    /// Returns `path` itself if it fits, and else a short path to the same file by way of its open directory. Where the system has no
    /// such paths, the long one is returned, and its use fails with [`io::ErrorKind::InvalidInput`].
    pub(crate) fn of(path: &Path) -> io::Result<Self> {
        match path.parent().zip(path.file_name()) {
            Some((parent, name)) if SocketAddr::from_pathname(path).is_err() && Path::new(OPEN_FILES).is_dir() => {
                let directory = File::open(parent)?;
                let path = Path::new(OPEN_FILES).join(directory.as_raw_fd().to_string()).join(name);
                Ok(Self { path, _directory: Some(directory) })
            }
            _ => Ok(Self { path: path.to_owned(), _directory: None }),
        }
    }
}
