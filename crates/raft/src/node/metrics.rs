//! Handles of a server's metrics.
use metrics::{Counter, Gauge, Histogram, counter, gauge, histogram};
use proconsul_types::metric;
use tokio::time::Instant;

/// Handles of a server's metrics.
pub(super) struct Metrics {
    pub(super) proposals: Counter,
    pub(super) commit_time: Histogram,
    pub(super) apply_time: Histogram,
    pub(super) applied_index: Gauge,
    pub(super) last_index: Gauge,
    pub(super) last_contact: Histogram,
    pub(super) append_time: Histogram,
    pub(super) install_time: Histogram,
    pub(super) persist_time: Histogram,
    pub(super) elections: Counter,
    pub(super) elections_won: Counter,
    pub(super) groups_written: Counter,
    pub(super) entries_written: Counter,
    pub(super) write_errors: Counter,
    pub(super) rollbacks: Counter,
    pub(super) strangers: Counter,
}

impl Metrics {
    pub(super) fn new() -> Self {
        Self {
            proposals: counter!(metric::RAFT_APPLY.name),
            commit_time: histogram!(metric::RAFT_COMMIT_TIME.name),
            apply_time: histogram!(metric::RAFT_FSM_APPLY.name),
            applied_index: gauge!(metric::RAFT_APPLIED_INDEX.name),
            last_index: gauge!(metric::RAFT_LAST_INDEX.name),
            last_contact: histogram!(metric::RAFT_LEADER_LAST_CONTACT.name),
            append_time: histogram!(metric::RAFT_RPC_APPEND_ENTRIES.name),
            install_time: histogram!(metric::RAFT_RPC_INSTALL_SNAPSHOT.name),
            persist_time: histogram!(metric::RAFT_SNAPSHOT_PERSIST.name),
            elections: counter!(metric::RAFT_STATE_CANDIDATE.name),
            elections_won: counter!(metric::RAFT_STATE_LEADER.name),
            groups_written: counter!(metric::RAFT_WAL_LOG_APPENDS.name),
            entries_written: counter!(metric::RAFT_WAL_LOG_ENTRIES_WRITTEN.name),
            write_errors: counter!(metric::RAFT_WAL_WRITE_ERRORS.name),
            rollbacks: counter!(metric::RAFT_SNAPSHOT_ROLLBACKS.name),
            strangers: counter!(metric::RAFT_STRANGERS_REFUSED.name),
        }
    }
}

pub(super) fn elapsed_ms(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1000.0
}
