//! Errors of reading a file. The texts are Consul's; clients of the snapshot stream see them.

use std::io;

/// Reason why a file was not read.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError<E> {
    /// The input failed.
    #[error("failed reading snapshot: {0}")]
    Io(io::Error),
    /// The file is no snapshot, or is damaged.
    #[error("{0}")]
    Damaged(Damage),
    /// The receiver of the state returned an error.
    #[error("{0}")]
    State(E),
}

/// Damage of a file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// The file is empty.
    #[error("failed to decompress snapshot: EOF")]
    Empty,
    /// It ends within its first bytes.
    #[error("failed to decompress snapshot: unexpected EOF")]
    Short,
    /// It is not compressed.
    #[error("failed to decompress snapshot: gzip: invalid header")]
    NotGzip,
    /// The compressed data is invalid.
    #[error("failed to read snapshot file: failed reading snapshot: {0}")]
    Gzip(String),
    /// A part's header is invalid.
    #[error("failed to read snapshot file: failed reading snapshot: archive/tar: invalid tar header")]
    Tar,
    /// It ends within a part.
    #[error("failed to read snapshot file: failed reading snapshot: unexpected EOF")]
    Cut,
    /// It has an unknown part.
    #[error("failed to read snapshot file: unexpected file {0:?} in snapshot")]
    UnexpectedFile(String),
    /// A part exceeds its limit.
    #[error("failed to read snapshot file: {name} has more than {max} bytes")]
    TooLarge {
        /// The part.
        name: &'static str,
        /// The limit, in bytes.
        max: usize,
    },
    /// `meta.json` is invalid.
    #[error("failed to read snapshot file: failed to decode snapshot metadata: {0}")]
    Meta(String),
    /// The list of checksums has an invalid line.
    #[error("failed to read snapshot file: failed checking integrity of snapshot: input does not match format")]
    SumsLine,
    /// The list of checksums names an unknown part.
    #[error("failed to read snapshot file: failed checking integrity of snapshot: list missing hash for {0:?}")]
    UnknownSum(String),
    /// A part does not match its checksum.
    #[error("failed to read snapshot file: failed checking integrity of snapshot: hash check failed for {0:?}")]
    WrongSum(String),
    /// The list of checksums lacks a part.
    #[error("failed to read snapshot file: failed checking integrity of snapshot: file missing for {0:?}")]
    MissingSum(&'static str),
    /// Data follows the last part.
    #[error("{0} unread uncompressed bytes remain")]
    Trailing(usize),
    /// The state has another size than `meta.json` says.
    #[error("Raft error when restoring snapshot: failed to write snapshot, size didn't match ({read} != {told})")]
    Size {
        /// Size of the state that was read, in bytes.
        read: u64,
        /// Size that `meta.json` gives, in bytes.
        told: i64,
    },
}

impl<E> From<Damage> for ArchiveError<E> {
    fn from(damage: Damage) -> Self {
        ArchiveError::Damaged(damage)
    }
}
