//! Log, vote and snapshots in a server's `raft` directory.
//!
//! Every call blocks, and belongs inside [`Disk::offload`]. A change is durable when its call returns. `docs/run/data-directory.md`
//! has the format.
pub mod consul; // Consul's log stores: import, and the way back
mod disk; // file operations, real or simulated
mod document; // small files with a version and a checksum
pub(crate) mod error; // damage, and its remedy
mod frame; // bytes of one append
mod log; // changes of log and vote
#[cfg(feature = "engine")]
pub(crate) mod promises; // the vote floor and the lease
mod recovery; // the log at a start
mod segment; // files of entries, and their reader
mod snapshot_meta; // meta.json
mod snapshots; // the store of snapshots

pub use disk::{Disk, File, FileSystem, read_file, remove_durably, write_durably};
pub use error::StorageError;
pub use log::{Log, Vote};
pub use recovery::Recovered;
#[cfg(feature = "engine")]
pub(crate) use recovery::reconcile;
pub use segment::LogReader;
pub use snapshot_meta::SnapshotMeta;
pub use snapshots::{SnapshotReader, SnapshotWriter, Snapshots};
