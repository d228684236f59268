//! Items that only the other crates of this workspace use. They may change in any release.
use std::path::Path;

#[cfg(feature = "engine")]
pub use crate::storage::consul::export::replay;
pub use crate::storage::{
    consul::switch::is_unfinished,
    disk::{read_file, remove_durably, write_durably},
    error::cannot_switch,
    log::{Log, Vote},
    recovery::Recovered,
    segment::LogReader,
    snapshot_meta::SnapshotMeta,
    snapshots::{SnapshotReader, SnapshotWriter, Snapshots},
};
use crate::{
    Configuration, peers_file,
    storage::{
        StorageError,
        consul::{Summary, source},
    },
};

/// Converts a `raft` directory from Consul's log stores to this crate's format, and back.
pub mod consul {
    #[cfg(feature = "engine")]
    pub use crate::storage::consul::export;
    pub use crate::storage::consul::{LogStore, Summary, import, inspect, is_consuls};
}

/// Tells how Raft's recovery file `peers.json`, which overrides the cluster's servers, affects the import of Consul's data directory.
pub trait SummaryInternals {
    /// Returns the Raft configuration that the server starts with once Consul's data is imported: from `peers.json` if there is one, and
    /// otherwise from Consul's data.
    fn next_configuration(&self) -> &Configuration;

    /// Checks that the server `id` accepts the `peers.json` in `raft`, if there is one.
    fn check_peers(&self, raft: &Path, id: &str) -> Result<(), StorageError>;
}

impl SummaryInternals for Summary {
    fn next_configuration(&self) -> &Configuration {
        self.peers.as_ref().unwrap_or(&self.configuration)
    }

    fn check_peers(&self, raft: &Path, id: &str) -> Result<(), StorageError> {
        let checked = self.peers.iter().try_for_each(|peers| peers_file::check(peers, id, self.last));
        checked.map_err(|cause| source::invalid_peers(raft, cause))
    }
}
