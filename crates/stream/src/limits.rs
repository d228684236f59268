//! Limits on the memory of a publisher.
use std::time::Duration;

/// Number of snapshots of a subject whose index a subscriber can resume from. The oldest is forgotten first.
pub const RESUMABLE_SNAPSHOTS_MAX: usize = 32;

/// Limits on what a publisher buffers for each subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Most batches that are buffered in addition to the newest one. A subscriber that falls further behind is closed
    /// with [`TooSlow`](crate::End::TooSlow).
    pub batches: usize,
    /// Most bytes in the batches that are buffered in addition to the newest one.
    pub bytes: usize,
    /// Age at which a batch is dropped, unless it is the newest one. [`prune`](crate::Publisher::prune) enforces it,
    /// and may keep a batch for up to twice this time.
    pub history_for: Duration,
    /// Most snapshots that subscribers can be reading at the same time. When one more is built, the readers of the
    /// oldest snapshot are closed with [`TooSlow`](crate::End::TooSlow).
    pub snapshots: usize,
    /// Time after a snapshot was built during which new subscribers share it.
    pub snapshot_for: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            batches: 4096,
            bytes: 8 * 1024 * 1024,
            history_for: Duration::from_secs(60),
            snapshots: 8,
            snapshot_for: Duration::from_secs(10), // as in Consul
        }
    }
}
