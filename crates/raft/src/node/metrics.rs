//! Registers the metrics that a Raft server reports, and holds their handles.
use metrics::{Counter, Gauge, Histogram, counter, gauge, histogram};
use parking_lot::Mutex;
use proconsul_types::internal::metric;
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
    pub(super) dispatch_time: Histogram,
    pub(super) dispatched_entries: Gauge,
    store_time: Histogram,
    group_entries: Histogram,
    write_capacity: Histogram,
    pub(super) leaders_lost: Counter,
    pub(super) elections: Counter,
    /// Time at which a failed pre-vote was last counted as an election.
    pub(super) pre_vote_counted: Mutex<Option<Instant>>,
    pub(super) elections_won: Counter,
    groups_written: Counter,
    entries_written: Counter,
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
            dispatch_time: histogram!(metric::RAFT_LEADER_DISPATCH_LOG.name),
            dispatched_entries: gauge!(metric::RAFT_LEADER_DISPATCH_NUM_LOGS.name),
            store_time: histogram!(metric::RAFT_BOLTDB_STORE_LOGS.name),
            group_entries: histogram!(metric::RAFT_BOLTDB_LOGS_PER_BATCH.name),
            write_capacity: histogram!(metric::RAFT_BOLTDB_WRITE_CAPACITY.name),
            leaders_lost: counter!(metric::RAFT_TRANSITION_HEARTBEAT_TIMEOUT.name),
            pre_vote_counted: Mutex::default(),
            elections: counter!(metric::RAFT_STATE_CANDIDATE.name),
            elections_won: counter!(metric::RAFT_STATE_LEADER.name),
            groups_written: counter!(metric::RAFT_WAL_LOG_APPENDS.name),
            entries_written: counter!(metric::RAFT_WAL_LOG_ENTRIES_WRITTEN.name),
            write_errors: counter!(metric::RAFT_WAL_WRITE_ERRORS.name),
            rollbacks: counter!(metric::RAFT_SNAPSHOT_ROLLBACKS.name),
            strangers: counter!(metric::RAFT_STRANGERS_REFUSED.name),
        }
    }

    /// Records a group of entries that took `ms` to become durable.
    pub(super) fn group_written(&self, entries: usize, ms: f64) {
        self.groups_written.increment(1);
        self.entries_written.increment(entries as u64);
        self.store_time.record(ms);
        self.group_entries.record(entries as f64);
        if ms > 0.0 {
            self.write_capacity.record(entries as f64 * 1000.0 / ms);
        }
    }
}

/// Handles of a leader's metrics for one follower.
pub(super) struct ReplicationMetrics {
    pub(super) heartbeat_time: Histogram,
    pub(super) append_time: Histogram,
    pub(super) entries: Counter,
}

impl ReplicationMetrics {
    pub(super) fn new(id: &str) -> Self {
        let labels = [("peer_id", id.to_owned())];
        Self {
            heartbeat_time: histogram!(metric::RAFT_REPLICATION_HEARTBEAT.name, &labels),
            append_time: histogram!(metric::RAFT_REPLICATION_APPEND_RPC.name, &labels),
            entries: counter!(metric::RAFT_REPLICATION_APPEND_LOGS.name, &labels),
        }
    }
}

pub(super) fn elapsed_ms(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1000.0
}
