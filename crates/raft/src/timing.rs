//! Times of elections and leases, all derived from the heartbeat timeout.
use std::time::Duration;

/// Lease that the leader assumes for a follower that does not report one. Consul's servers report none. With any
/// `raft_multiplier`, they vote for no other candidate within a second of a heartbeat.
pub(crate) const UNSTATED_LEASE: Duration = Duration::from_millis(500);

/// Times that follow from [`Options::heartbeat_timeout`](crate::Options::heartbeat_timeout).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    /// A follower campaigns after this long without contact from the leader. A leader steps down after this long
    /// without a quorum.
    pub(crate) timeout: Duration,
    /// Time between two of a leader's checks of its quorum.
    pub(crate) heartbeat: Duration,
    /// The leader's lease. Once a quorum has responded to a heartbeat, the leader serves until this long after it sent
    /// that heartbeat, unless the followers grant a shorter lease.
    pub(crate) lease: Duration,
    /// After a heartbeat, a follower votes for no other server for this long. It is half as long again as `lease`, the time for which the
    /// leader relies on that promise, to allow for clock drift.
    pub(crate) promise: Duration,
    /// Unit of short waits, and the time between two heartbeats. It does not grow with long timeouts, since
    /// autopilot expects a contact every 200 ms whatever they are.
    pub(crate) step: Duration,
    /// Time without a leader after which a server campaigns even if the application has asked it not to (`Raft::set_reluctant`). By then,
    /// hashicorp/raft servers have had time for two elections.
    pub(crate) reluctance: Duration,
    /// Longest time that a membership change waits for a new voter's log to catch up.
    pub(crate) catch_up: Duration,
    /// Time for which elections may fail before the server logs why.
    pub(crate) leaderless_warning: Duration,
}

impl Timing {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            heartbeat: timeout / 10,
            lease: timeout / 2,
            promise: timeout * 3 / 4,
            step: (timeout / 10).min(Duration::from_millis(100)),
            reluctance: timeout * 6,
            catch_up: timeout * 5,
            leaderless_warning: timeout * 3,
        }
    }

    /// Returns the maximum number of heartbeats in flight to one follower. A further heartbeat would be answered too late to extend the
    /// lease.
    pub(crate) fn heartbeats_in_flight_max(&self) -> usize {
        self.lease.div_duration_f64(self.step).round() as usize
    }
}
