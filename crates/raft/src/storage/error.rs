//! Reasons why stored data is not used, each with its remedy.
use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

/// A server that has lost entries or its vote must not vote under its old id.
pub(crate) const REPLACE: &str = "If the other servers have a leader: remove this one with `proconsul operator raft remove-peer`, move its whole \
    data directory away, and start it again; it joins as a new server. If not: start a new cluster and restore a saved snapshot. \
    See docs/run/data-directory.md";

/// Reason why a `raft` directory, or a file in it, cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StorageError {
    /// The operating system refused an operation.
    #[error("{path}: {error}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The refusal.
        error: io::Error,
    },
    /// Data that was durable has changed.
    #[error("{path} is damaged: {damage}. {REPLACE}")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Place and kind of the damage.
        damage: String,
    },
    /// A file that was durable is gone.
    #[error("{0} is missing. Put it back if it was moved. {REPLACE}")]
    Missing(PathBuf),
    /// A later version of proconsul wrote the file.
    #[error("{path} has format {format}, which this version of proconsul cannot read. Start the version that wrote it")]
    Format {
        /// The file.
        path: PathBuf,
        /// Number of its format.
        format: u32,
    },
    /// The directory holds a log of Consul.
    #[error(
        "{0} is a log of Consul, which proconsul does not read. Give this server an empty data directory, then join it to the \
         running datacenter or restore a saved snapshot. See docs/replace-consul.md"
    )]
    Consul(PathBuf),
    /// Another server has the directory open.
    #[error("{0} is in use by another server. Stop that server, or give this server a separate data directory")]
    Locked(PathBuf),
}

impl StorageError {
    pub(super) fn damaged(path: &Path, damage: impl Into<String>) -> Self {
        Self::Damaged { path: path.to_owned(), damage: damage.into() }
    }
}

impl From<StorageError> for io::Error {
    fn from(error: StorageError) -> Self {
        let kind = match &error {
            StorageError::Io { error, .. } => error.kind(),
            StorageError::Locked(_) => ErrorKind::ResourceBusy,
            _ => ErrorKind::InvalidData,
        };
        Self::new(kind, error)
    }
}

/// Adds the file's name to an error of the disk.
pub(super) trait At<T> {
    fn at(self, path: &Path) -> Result<T, StorageError>;
}

impl<T> At<T> for io::Result<T> {
    fn at(self, path: &Path) -> Result<T, StorageError> {
        self.map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => StorageError::damaged(path, "it has become shorter"),
            _ => StorageError::Io { path: path.to_owned(), error },
        })
    }
}
