//! Snapshots in Consul's form: a header, then one record after another, each a type byte and one MessagePack value.
//!
//! [`write_snapshot`] writes the tables of one moment without copying them, in the order of
//! [`SNAPSHOT_RECORDS`](proconsul_structs::raft::SNAPSHOT_RECORDS). [`Restore`] takes the bytes back in pieces of any size and
//! builds tables from them. These are returned only when all is read, so a truncated file, or one with an unknown record, changes
//! nothing. [`Records`] only splits the bytes into records. The archive around the bytes, with its checksums, is the crate
//! `proconsul-snapshot`.
//!
//! Source: `agent/consul/fsm/snapshot.go`, `snapshot_ce.go`; `golden/snapshots`.

mod older; // records in the forms of older Consul
mod records; // splits a stream of bytes into records
mod restore; // converts records to tables
mod save; // converts tables to records
#[cfg(test)]
pub(crate) mod tests;

pub use records::{AnyItem, Item, RECORD_BYTES_MAX, Records, RecordsError};
pub use restore::{Restore, RestoreError};
pub use save::{SaveError, snapshot_bytes, write_contents, write_snapshot};
