//! Times of elections and leases, all derived from the heartbeat timeout.
use std::time::Duration;

/// Lease that a follower grants if it states none. Consul's servers state none, and with any `raft_multiplier` they vote for no
/// other candidate within a second of a heartbeat.
pub(crate) const UNSTATED_LEASE: Duration = Duration::from_millis(500);

/// Times that follow from [`Options::heartbeat_timeout`](crate::Options::heartbeat_timeout).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    /// Silence of the leader after which a follower campaigns, and of a quorum after which the leader steps down.
    pub(crate) timeout: Duration,
    /// Time between two of a leader's checks of its quorum.
    pub(crate) heartbeat: Duration,
    /// Time after a heartbeat was sent for which a quorum's answers let the leader serve, unless its followers grant less.
    pub(crate) lease: Duration,
    /// Time after a heartbeat came for which a follower votes for no other. It exceeds the lease by more than clocks drift.
    pub(crate) promise: Duration,
    /// Unit of short waits, and the time between two heartbeats. It does not grow with long timeouts, since
    /// autopilot expects a contact every 200 ms whatever they are.
    pub(crate) step: Duration,
    /// Time without a leader after which a reluctant server campaigns. Go's servers have had two tries by then.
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

    /// Most heartbeats in flight to one follower. A further one would be answered too late to extend the lease.
    pub(crate) fn heartbeats_in_flight_max(&self) -> usize {
        self.lease.div_duration_f64(self.step).round() as usize
    }
}
