//! The disk on which a server keeps its log, its vote and its snapshots.
//!
//! Every call blocks, and belongs inside [`Disk::offload`]. A change is durable when its call returns. `docs/run/data-directory.md`
//! has the format.
pub(crate) mod consul; // import from and export to Consul's log stores
pub(crate) mod disk; // file operations, real or simulated
mod document; // small files with a version and a checksum
pub(crate) mod error; // damage, and its remedy
mod frame; // bytes of one append
pub(crate) mod log; // changes of log and vote
#[cfg(feature = "engine")]
pub(crate) mod promises; // the vote floor and the lease
pub(crate) mod recovery; // opening and verifying the log at startup
pub(crate) mod segment; // files of entries, and their reader
pub(crate) mod snapshot_meta; // meta.json
pub(crate) mod snapshots; // the store of snapshots

pub use disk::{Disk, File, FileSystem};
#[cfg(feature = "engine")]
pub(crate) use disk::{read_file, remove_durably};
pub use error::StorageError;
#[cfg(feature = "engine")]
pub(crate) use log::Log;
pub(crate) use log::Vote;
pub(crate) use recovery::Recovered;
#[cfg(feature = "engine")]
pub(crate) use recovery::reconcile;
pub(crate) use segment::LogReader;
pub(crate) use snapshot_meta::SnapshotMeta;
pub(crate) use snapshots::SnapshotReader;
#[cfg(feature = "engine")]
pub(crate) use snapshots::{SnapshotWriter, Snapshots};
