//! Defines a Raft log entry, with the same fields as in hashicorp/raft, and its position (term and index).
use std::fmt;

use bytes::Bytes;
use proconsul_msgpack::{Time, Wire};

use crate::Configuration;

/// Place of an entry in the log. Positions are ordered by term, then by index. The default is the position before the
/// first entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// Term of the leader that made the entry.
    pub term: u64,
    /// Index of the entry in the log, starting at 1.
    pub index: u64,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "index {} of term {}", self.index, self.term)
    }
}

/// An entry of the log. Every field is stored and replicated as its leader made it.
#[derive(Clone, Default, PartialEq, Wire)]
pub struct Entry {
    /// Index of the entry in the log, starting at 1.
    pub index: u64,
    /// Term of the leader that made it.
    pub term: u64,
    /// [`COMMAND`](Self::COMMAND), [`NOOP`](Self::NOOP), [`BARRIER`](Self::BARRIER) or [`CONFIGURATION`](Self::CONFIGURATION).
    #[wire("Type")]
    pub kind: u8,
    /// The entry's payload, such as a command or an encoded configuration.
    #[wire(nil_when_empty)]
    pub data: Bytes,
    /// Data of layers around the state machine, such as the number of a chunk. Empty extensions are encoded as nil,
    /// because go-raftchunking treats any other value as a chunk, and Consul would panic.
    #[wire(nil_when_empty)]
    pub extensions: Bytes,
    /// Time of the leader's clock at the proposal.
    pub appended_at: Time,
}

impl Entry {
    /// Kind of an entry for the state machine.
    pub const COMMAND: u8 = 0;
    /// Kind of a leader's first entry.
    pub const NOOP: u8 = 1;
    /// Kind of an entry whose proposer waits until all earlier ones are applied.
    pub const BARRIER: u8 = 4;
    /// Kind of an entry that holds a [`Configuration`].
    pub const CONFIGURATION: u8 = 5;

    /// Creates an empty entry that has no position yet.
    #[cfg(feature = "engine")]
    pub(crate) fn proposed(kind: u8) -> Self {
        Self { kind, appended_at: std::time::SystemTime::now().into(), ..Self::default() }
    }

    /// Returns the configuration in the entry, or `None` if the entry is of another kind.
    pub fn configuration(&self) -> Option<Configuration> {
        (self.kind == Self::CONFIGURATION).then(|| Configuration::decode(&self.data).ok()).flatten()
    }

    /// Term and index.
    pub fn position(&self) -> Position {
        Position { term: self.term, index: self.index }
    }

    /// Bytes that the entry takes in memory.
    pub fn size(&self) -> usize {
        size_of::<Self>() + self.data.len() + self.extensions.len()
    }
}

/// Leaves the content out: commands hold tokens and keys.
impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "entry of kind {} at {}, {} bytes", self.kind, self.position(), self.data.len())
    }
}
