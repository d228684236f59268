//! Limits on the memory of a publisher.
use std::time::Duration;

/// For each subject (topic), the publisher remembers the log indexes of this many recent snapshots, so that a subscriber that has read one
/// can reconnect without reading another.
///
/// The oldest is forgotten first.
pub const RESUMABLE_SNAPSHOTS_MAX: usize = 32;

/// Limits on the events and snapshots that a publisher buffers for each subject (a topic that can be subscribed to).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of batches that are buffered in addition to the newest one. A subscriber that falls further behind is closed
    /// with [`TooSlow`](crate::End::TooSlow).
    pub batches: usize,
    /// The maximum total size in bytes of the batches that are buffered in addition to the newest one.
    pub bytes: usize,
    /// Age at which a batch is dropped, unless it is the newest one. [`prune`](crate::Publisher::prune) enforces it,
    /// and may keep a batch for up to twice this time.
    pub history_for: Duration,
    /// The maximum number of snapshots that subscribers can be reading at the same time. When one more is built, the readers of the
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
