//! Imports Consul's `raft` directory, and exports to it.
//!
//! [`import`] turns the log store of a stopped Consul server, raft-wal or BoltDB, into proconsul's log, with the same term, vote and
//! entries. [`inspect`] reads the same files and changes nothing. `export` writes a BoltDB store, which Consul opens under every
//! setting of `raft_logstore`. Both directions write their files under other names first, and then swap them in as one step that the
//! next call finishes after a crash. The files that they replace are renamed, and never changed.
//!
//! Source: the files that Consul 1.21.4 writes with raft-wal 0.4.1, raft-boltdb 2.2.2 and bbolt 1.3.7.
mod bolt; // reader of Bolt files
#[cfg(feature = "engine")]
mod bolt_writer; // writer of Bolt files
mod boltdb; // the log store `raft.db`
#[cfg(feature = "engine")]
pub(crate) mod export; // from proconsul's files to Consul's
mod import; // from Consul's files to proconsul's
mod sequence; // the stored entries that make the log
mod snapshot; // the newest snapshot of either program
pub(crate) mod source; // an opened directory of Consul
pub(crate) mod switch; // the swap of the two programs' files
mod wal; // the log store `wal/`

#[cfg(feature = "engine")]
pub use export::export;
pub use import::{import, inspect, is_consuls};

use std::fmt;

use super::Vote;
use crate::{Configuration, Position};

/// Names in a `raft` directory that keep proconsul from opening its log there.
pub(super) const FOREIGN_NAMES: [&str; 3] = [boltdb::FILE, wal::DIRECTORY, switch::JOURNAL];

/// Consul deletes a `peers.json` unread if this file is missing.
const PEERS_INFO: &str = "peers.info";

/// Keys of hashicorp/raft's stable store.
const CURRENT_TERM: &[u8] = b"CurrentTerm";
const LAST_VOTE_CANDIDATE: &[u8] = b"LastVoteCand";
const LAST_VOTE_TERM: &[u8] = b"LastVoteTerm";

/// Kind of Consul's log store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogStore {
    /// raft-wal, in `wal/`.
    Wal,
    /// BoltDB, in `raft.db`.
    BoltDb,
    /// The log store was deleted, and Consul would start from its snapshot.
    Deleted,
}

impl fmt::Display for LogStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Wal => "raft-wal",
            Self::BoltDb => "BoltDB",
            Self::Deleted => "no log store",
        })
    }
}

/// Content of a `raft` directory that was inspected, imported or exported.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    /// Consul's log store.
    pub store: LogStore,
    /// The term and the vote in it. Consul stores the candidate's address. If no server in the configuration has that
    /// address, the vote keeps the address instead of an id.
    pub vote: Vote,
    /// The position that precedes the first entry of the log.
    pub start: Position,
    /// The last entry; `start` in an empty log.
    pub last: Position,
    /// Last entry that the snapshot includes; the default without a snapshot.
    pub snapshot: Position,
    /// The newest configuration.
    pub configuration: Configuration,
    /// Bytes of data and extensions in the log's entries.
    pub log_bytes: u64,
    /// Bytes of the snapshot's state.
    pub snapshot_bytes: u64,
    /// A running Consul has the directory locked. Only [`inspect`] succeeds then.
    pub is_locked: bool,
    /// The servers in the recovery file `peers.json`, if there is one. They replace the Raft configuration when proconsul first starts on
    /// the data imported from Consul.
    pub(crate) peers: Option<Configuration>,
}
