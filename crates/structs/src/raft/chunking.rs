//! Chunks of a command that is too large for one Raft log entry. Each chunk records its position in the command.

use std::collections::BTreeMap;

use bytes::Bytes;
use proconsul_msgpack::Wire;

use crate::List;

/// Maximum size of one chunk, in bytes. A larger command is split into chunks of this size, each in its own Raft log entry.
pub const CHUNK_BYTES: usize = 512 * 1024;

/// Snapshot record that holds the chunks of commands that were still incomplete. It is the last record, and is written only if there are
/// such chunks.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ChunkingState {
    /// The chunks of each incomplete command in order, keyed by the command's `op_num`. A chunk that has not arrived yet is nil.
    pub chunk_map: Option<BTreeMap<u64, List<Option<Chunk>>>>,
}

/// One chunk of a command that is too large for a single Raft log entry.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct Chunk {
    /// Number that identifies the command that this chunk belongs to. The leader chooses it.
    pub op_num: u64,
    /// Zero-based position of this chunk in the command.
    pub sequence_num: u32,
    /// Total number of chunks in the command.
    pub num_chunks: u32,
    /// The Raft term in which the chunk was written. Incomplete commands do not carry over to another term.
    pub term: u64,
    /// The chunk's bytes. The first byte of the reassembled command is its message type.
    pub data: Option<Bytes>,
}
