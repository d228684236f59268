//! Settings of a server.
use std::{fmt, path::PathBuf, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;

/// Settings of a server. Defaults match Consul's with `raft_multiplier = 1`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// Id of this server.
    pub id: String,
    /// Address at which other servers reach this one.
    pub address: String,
    /// Directory of log, vote and snapshots: `data_dir/raft`.
    pub directory: PathBuf,
    /// Time without contact from the leader after which a follower may start an election. The leader sends ten
    /// heartbeats in this time, and at least one every 100 ms. A leader stops serving when no quorum has responded for
    /// half of this time, and steps down after the whole time. Servers of one cluster may have different values.
    pub heartbeat_timeout: Duration,
    /// Use the pre-vote extension: a server first asks whether it could win an election, so that one that was cut off
    /// does not depose a healthy leader when it returns.
    pub pre_vote: bool,
    /// A snapshot is taken once at least this many entries have been applied since the last snapshot.
    pub snapshot_threshold: u64,
    /// Time between two checks of `snapshot_threshold`. Each wait is a random time between this and twice this, so that
    /// servers take their snapshots at different times.
    pub snapshot_interval: Duration,
    /// Number of entries that the log keeps although a snapshot holds them, for followers that lag. A leader also keeps the
    /// entries that a reachable follower needs, while they take less room than the newest snapshot or `segment_bytes`.
    pub trailing_logs: u64,
    /// Bytes of the log's newest entries that may stay in memory until they are applied and every responsive follower has them. Older
    /// ones are read from disk.
    pub cache_bytes: usize,
    /// Size of each log file in bytes.
    pub segment_bytes: u64,
    /// Seed of the random parts of timeouts.
    pub seed: u64,
    /// Wraps each task that the server spawns for itself, to instrument or to suspend it. The tasks that openraft spawns are not wrapped.
    pub task_wrapper: Option<TaskWrapper>,
}

type Task = BoxFuture<'static, ()>;

/// A function that wraps each task of a server. See [`Options::task_wrapper`].
#[derive(Clone)]
pub struct TaskWrapper(Arc<dyn Fn(Task) -> Task + Send + Sync>);

impl TaskWrapper {
    /// Creates a wrapper. The task that it returns must poll the given one to its end.
    pub fn new(wrap: impl Fn(Task) -> Task + Send + Sync + 'static) -> Self {
        Self(Arc::new(wrap))
    }

    /// Calls the wrapping function on `task`, and returns the future to spawn instead of `task`.
    pub fn wrap(&self, task: Task) -> Task {
        self.0(task)
    }
}

impl fmt::Debug for TaskWrapper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TaskWrapper")
    }
}

impl Options {
    /// Creates the default settings of a server.
    pub fn new(id: impl Into<String>, address: impl Into<String>, directory: impl Into<PathBuf>) -> Self {
        Self {
            id: id.into(),
            address: address.into(),
            directory: directory.into(),
            heartbeat_timeout: Duration::from_secs(1),
            pre_vote: true,
            snapshot_threshold: 16_384,
            snapshot_interval: Duration::from_secs(30),
            trailing_logs: 10_240,
            cache_bytes: 16 << 20,
            segment_bytes: 16 << 20,
            seed: fastrand::u64(..),
            task_wrapper: None,
        }
    }
}
