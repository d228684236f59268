//! Splits a large command into several log entries and joins them again, in the format of go-raftchunking 0.7. The `Extensions` field of
//! each entry identifies its chunk.
use std::collections::BTreeMap;

use bytes::Bytes;
use proconsul_raft::Entry;
use proconsul_structs::raft::{Chunk, ChunkingState};
use prost::Message;

/// Bytes of a chunk.
pub(super) const CHUNK_BYTES: usize = 512 << 10;

/// Most chunks of one command: 2 GiB.
const CHUNKS_MAX: u32 = 4096;

/// Extensions of a chunk's entry.
#[derive(Clone, PartialEq, Message)]
struct ChunkInfo {
    #[prost(uint64, tag = "1")]
    op_num: u64,
    #[prost(uint32, tag = "2")]
    sequence_num: u32,
    #[prost(uint32, tag = "3")]
    num_chunks: u32,
}

/// Splits a command into the data and extensions of its entries. `op_num` distinguishes them from the entries of other commands.
pub(super) fn split(command: &Bytes, op_num: u64) -> impl Iterator<Item = (Bytes, Bytes)> {
    let num_chunks = command.len().div_ceil(CHUNK_BYTES) as u32;
    (0..).zip(command.chunks(CHUNK_BYTES)).map(move |(sequence_num, piece)| {
        (command.slice_ref(piece), ChunkInfo { op_num, sequence_num, num_chunks }.encode_to_vec().into())
    })
}

/// Chunks of the commands that are not complete yet. Snapshots hold them.
#[derive(Clone, Debug, Default)]
pub(super) struct Chunks(BTreeMap<u64, Vec<Option<Chunk>>>);

impl Chunks {
    /// Adds a chunk, and returns its command if that is complete. The error says why the entry is no chunk.
    pub(super) fn add(&mut self, entry: &Entry) -> Result<Option<Vec<u8>>, String> {
        let info = ChunkInfo::decode(&entry.extensions[..]);
        let ChunkInfo { op_num, sequence_num, num_chunks } =
            info.map_err(|error| format!("its extensions are not those of a chunk: {error}"))?;
        // An earlier leader's commands stay incomplete.
        self.0.retain(|_, chunks| chunks.iter().flatten().all(|chunk| chunk.term == entry.term));
        let misfit = || format!("it is chunk {sequence_num} of {num_chunks}");
        if num_chunks > CHUNKS_MAX {
            return Err(misfit());
        }
        let chunks = self.0.entry(op_num).or_insert_with(|| vec![None; num_chunks as usize]);
        let chunk = Chunk { op_num, sequence_num, num_chunks, term: entry.term, data: Some(entry.data.clone()) };
        *chunks.get_mut(sequence_num as usize).ok_or_else(misfit)? = Some(chunk);
        let pieces: Option<Vec<&[u8]>> = chunks.iter().map(|chunk| chunk.as_ref()?.data.as_deref()).collect();
        let command = pieces.map(|pieces| pieces.concat());
        if command.is_some() {
            self.0.remove(&op_num);
        }
        Ok(command)
    }
}

impl From<ChunkingState> for Chunks {
    fn from(saved: ChunkingState) -> Self {
        Self(saved.chunk_map.into_iter().flatten().filter_map(|(op_num, chunks)| Some((op_num, chunks?))).collect())
    }
}

impl From<Chunks> for ChunkingState {
    fn from(chunks: Chunks) -> Self {
        Self { chunk_map: Some(chunks.0.into_iter().map(|(op_num, chunks)| (op_num, Some(chunks))).collect()) }
    }
}
