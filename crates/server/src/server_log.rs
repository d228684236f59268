//! The log of a server, in memory or replicated.
use futures_util::future::BoxFuture;
use proconsul_netrpc::Fault;
use proconsul_raft::Raft;
use proconsul_services::{Leadership, Log};
use proconsul_state::Snapshot;

/// The log of a server, with what snapshots need from the log.
pub(crate) trait ServerLog: Log + Leadership {
    /// Replaces the whole store by a restored one. The log continues above the indexes of both, so that no index is used twice.
    fn restore(&self, restored: Snapshot) -> BoxFuture<'_, Result<(), Fault>>;

    /// Consensus behind the log; `None`: it is in memory.
    fn raft(&self) -> Option<&Raft> {
        None
    }
}
