//! Reasons why stored data is not used, each with its remedy.
use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

/// The remedy for lost data. A server that has lost entries or its vote must not vote under its old id.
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
        /// The operating system's error.
        error: io::Error,
    },
    /// Data that was durable has changed.
    #[error("{path} is damaged: {damage}. {REPLACE}")]
    Damaged {
        /// The path of the corrupt file.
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
        /// The path of the file in the unknown format.
        path: PathBuf,
        /// The format version that the file declares.
        format: u32,
    },
    /// The directory holds a log of Consul that was not [imported](super::consul::import).
    #[error("{0} is a log of Consul, which must be imported before it is opened. See docs/replace-consul.md")]
    Consul(PathBuf),
    /// A running Consul has locked this file of its log store.
    #[error("{0} is locked by a running Consul. Stop Consul first; nothing was changed")]
    LockedByConsul(PathBuf),
    /// A file of Consul's log store, or of its newest snapshot, is damaged or missing.
    #[error(
        "Consul's file {path} is damaged: {damage}. Nothing was changed. If Consul still runs here, or starts although its snapshot is \
         damaged, let it catch up, run `consul snapshot save -stale FILE` against this server, and try again. Do not start Consul on a \
         damaged log, which it would apply unchecked. Replace the server instead: see docs/run/data-directory.md"
    )]
    ConsulDamaged {
        /// The path of Consul's damaged or missing file.
        path: PathBuf,
        /// Place and kind of the damage.
        damage: String,
    },
    /// Converting the directory between Consul's and proconsul's format could lose data, or could not be finished.
    #[error("{path} cannot be switched: {cause}. Nothing was changed. {remedy}")]
    CannotSwitch {
        /// The file or directory.
        path: PathBuf,
        /// Why the directory cannot be converted from Consul's format to proconsul's, or back.
        cause: String,
        /// What the operator can do.
        remedy: String,
    },
    /// The directory has logs of both Consul and proconsul, and only the operator can know which is current.
    #[error(
        "{0} has a log of proconsul and a log of Consul, because Consul was started here without `proconsul migrate to-consul`. \
         Neither may be complete. {REPLACE}"
    )]
    TwoLogs(PathBuf),
    /// The directory cannot be exported to Consul yet, because the server has discarded its log and has not fetched all acknowledged
    /// entries again.
    ///
    /// Until then it must vote as if it still had those entries, which Consul would not do.
    #[error(
        "the server in {0} has rolled back a restore, and has not received the leader's log again. Start proconsul, and wait until \
         it has caught up; nothing was changed"
    )]
    BelowVoteFloor(PathBuf),
    /// Another server has the directory open.
    #[error("{0} is in use by another server. Stop that server, or give this server a separate data directory")]
    Locked(PathBuf),
}

/// Creates a [`StorageError::CannotSwitch`].
pub fn cannot_switch(path: &Path, cause: impl Into<String>, remedy: impl Into<String>) -> StorageError {
    StorageError::CannotSwitch { path: path.to_owned(), cause: cause.into(), remedy: remedy.into() }
}

impl StorageError {
    pub(super) fn damaged(path: &Path, damage: impl Into<String>) -> Self {
        Self::Damaged { path: path.to_owned(), damage: damage.into() }
    }

    pub(super) fn consul_damaged(path: &Path, damage: impl Into<String>) -> Self {
        Self::ConsulDamaged { path: path.to_owned(), damage: damage.into() }
    }
}

impl From<StorageError> for io::Error {
    fn from(error: StorageError) -> Self {
        let kind = match &error {
            StorageError::Io { error, .. } => error.kind(),
            StorageError::Locked(_) | StorageError::LockedByConsul(_) => ErrorKind::ResourceBusy,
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
