//! Errors of requests to a running server.

/// Reason why a request was not carried out. Where hashicorp/raft has the same error, the text is the same, because
/// Consul's clients match on them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// This server is not the leader. Nothing was appended to the log.
    #[error("node is not the leader")]
    NotLeader,
    /// This server stopped leading after the append. The entry may be committed, or not.
    #[error("leadership lost while committing log")]
    LeadershipLost,
    /// Too many proposals are pending. Nothing was appended.
    #[error("timed out enqueuing operation")]
    Overloaded,
    /// The log cannot be written, as on a full disk. Nothing was appended.
    #[error("the log cannot be written: {0}")]
    Disk(String),
    /// This server has stopped. Nothing was appended.
    #[error("raft is already shutdown")]
    Shutdown,
    /// The request cannot be carried out; the text says why.
    #[error("{0}")]
    Refused(String),
}

impl From<Error> for std::io::Error {
    fn from(error: Error) -> Self {
        Self::other(error)
    }
}
