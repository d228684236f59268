//! Configuration of a server that keeps and replicates its data.
use std::{path::PathBuf, time::Duration};

use proconsul_structs::operator::AutopilotConfig;

/// Configuration of a server with a data directory. Names follow Consul's configuration.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ClusterConfig {
    /// `data_dir`: holds the Raft data, the gossip keys and members, and the persisted ACL tokens.
    pub data_dir: PathBuf,
    /// `bootstrap` and `bootstrap_expect`.
    pub bootstrap: Bootstrap,
    /// `read_replica`: the server never gets a vote.
    pub read_replica: bool,
    /// `mixed_cluster_role`.
    pub mixed_role: MixedRole,
    /// `performance.raft_multiplier`, 1 to 10: factor of Raft's timeouts.
    pub raft_multiplier: u32,
    /// `raft_prevote_disabled`.
    pub prevote_disabled: bool,
    /// `raft_snapshot_threshold`.
    pub snapshot_threshold: u64,
    /// `raft_snapshot_interval`.
    pub snapshot_interval: Duration,
    /// `raft_trailing_logs`.
    pub trailing_logs: u64,
    /// `raft_store_check_interval`: time between two comparisons of the servers' stores; zero: they are not compared.
    pub store_check_interval: Duration,
    /// `performance.leave_drain_time`: time for which a server still answers after it has left.
    pub leave_drain_time: Duration,
    /// `server_rejoin_age_max`: a server that was offline for longer does not start.
    pub rejoin_age_max: Duration,
    /// The `autopilot` block. A cluster's first leader stores it; later, the stored one counts.
    pub autopilot: AutopilotConfig,
    /// `raft_logstore.backend` is `boltdb`. Consul would then not read a raft-wal store, so the import of one is refused.
    pub consul_uses_boltdb: bool,
}

/// Way in which a server without data becomes part of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bootstrap {
    /// It bootstraps a cluster of one.
    Alone,
    /// It bootstraps a cluster when it knows this many servers, itself included, unless any such server has a cluster.
    Expect(u32),
    /// It waits until a leader adds it.
    Join,
}

/// Highest role that a server takes in a datacenter that has Consul servers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MixedRole {
    /// It joins without a vote. Once it has had one, as a founder has, it acts as [`Voter`](Self::Voter).
    NonVoter,
    /// It votes, and leads unless it lacks a leader task that the cluster uses.
    #[default]
    Voter,
    /// It votes and leads, whichever leader tasks it lacks.
    Leader,
}

impl ClusterConfig {
    /// Creates the configuration of a cluster of one, with Consul's defaults.
    pub fn new(data_dir: impl Into<PathBuf>) -> Self {
        Self {
            data_dir: data_dir.into(),
            bootstrap: Bootstrap::Alone,
            read_replica: false,
            mixed_role: MixedRole::default(),
            raft_multiplier: 5,
            prevote_disabled: false,
            snapshot_threshold: 16_384,
            snapshot_interval: Duration::from_secs(30),
            trailing_logs: 10_240,
            store_check_interval: Duration::from_secs(300),
            leave_drain_time: Duration::from_secs(5),
            rejoin_age_max: Duration::from_secs(7 * 24 * 3600),
            autopilot: proconsul_services::autopilot::default_config(),
            consul_uses_boltdb: false,
        }
    }

    /// Returns the silence of a leader after which Raft replaces it.
    pub(crate) fn heartbeat_timeout(&self) -> Duration {
        Duration::from_secs(self.raft_multiplier.max(1).into())
    }
}
