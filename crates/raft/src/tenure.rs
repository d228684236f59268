//! A leader's state during one term: its followers' responses, its lease, and the reads that wait for a quorum.
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use tokio::{
    sync::{Notify, Semaphore},
    time::Instant,
};

use crate::{Configuration, latch::Latch, pacing::Pacer};

/// Bytes of proposals that may wait to be applied. Further ones are refused.
pub const PROPOSED_BYTES_MAX: usize = 256 << 20;
/// Number of proposals that may wait to be applied. Further ones are refused.
pub const PROPOSALS_MAX: usize = 1 << 16;

/// Identifies when the leader sent a request. The sequence number orders requests and reads even if the clock shows the
/// same time for both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stamp {
    pub(crate) number: u64,
    pub(crate) at: Instant,
}

/// The times of the first and the latest response in an unbroken series of heartbeats that a follower has accepted on one connection.
///
/// The series ends if a response shows that the follower's log is shorter than what it had acknowledged.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HeartbeatRun {
    pub(crate) first_answered: Instant,
    pub(crate) last_answered: Instant,
}

/// Another server, as its leader knows it.
#[derive(Debug, Default)]
pub(crate) struct Follower {
    /// The newest request that this follower has responded to in this term.
    pub(crate) answered: Option<Stamp>,
    /// How long this follower promises, with each response, not to vote for another server. It is capped at the leader's own setting for
    /// that time.
    pub(crate) lease: Duration,
    /// Index up to which this follower's log equals the leader's.
    pub(crate) matched: u64,
    pub(crate) heartbeat_run: Option<HeartbeatRun>,
    /// The time since which this follower has accepted every heartbeat on one connection, or `None` if it is unreachable or has rejected
    /// the latest heartbeat.
    pub(crate) reachable_since: Option<Instant>,
    /// Last index of the snapshot that is being sent to this follower, if any.
    pub(crate) snapshot_in_flight: Option<u64>,
    /// Number of snapshots that this follower has installed since it last kept up with the log.
    pub(crate) snapshots_in_a_row: u32,
    pub(crate) pacer: Pacer,
    /// Asks this follower's heartbeat task to send a heartbeat at once.
    pub(crate) beat: Arc<Notify>,
    /// Stops this follower's heartbeat task. It is `None` until that task has been started.
    pub(crate) dismissed: Option<Latch>,
}

impl Follower {
    /// Returns the index after which this follower needs entries, or `None` if it is unreachable and no snapshot is being sent to it.
    pub(crate) fn needs_entries_after(&self) -> Option<u64> {
        self.snapshot_in_flight.or(self.reachable_since.map(|_| self.matched))
    }
}

/// State of a leader in one term. Dropping it wakes all tasks that wait for the leader.
#[derive(Debug)]
pub(crate) struct Tenure {
    /// Time of the election or of the last membership change. The leader does not step down for lack of a quorum until
    /// a heartbeat timeout after it.
    pub(crate) since: Instant,
    pub(crate) followers: BTreeMap<String, Follower>,
    /// True during a leadership transfer or a restore. The leader then refuses commands and reads.
    pub(crate) paused: bool,
    /// This leader has sent `TimeoutNow` to ask another server to take over. Even after a failed transfer the request may still arrive, and
    /// voters then ignore their promise not to replace this leader. So every further read in this term needs a quorum's confirmation.
    pub(crate) has_sent_timeout_now: bool,
    /// The remaining byte budget for pending proposals.
    pub(crate) budget: Arc<Semaphore>,
    /// Set when the leader gives up its pending proposals. It tells their proposers that the outcome is unknown.
    pub(crate) lost: Latch,
    /// Set once this leader has applied an entry of its own term. Until then, proposals stay in the queue.
    pub(crate) established: Latch,
    /// Newest request that a quorum has answered.
    pub(crate) confirmed: Option<Stamp>,
    /// End of the leader lease: until then, a quorum has promised not to vote for another server. It is `None` before a quorum has
    /// responded, and if this server is the only voter, which needs no such promise.
    pub(crate) lease_end: Option<Instant>,
    /// Sequence number of the last request that was sent.
    sent: u64,
    /// Reads that wait for a quorum, each with the sequence number of the last request that was sent before it. Reads
    /// with the same number share one element.
    reads: VecDeque<(u64, Latch)>,
}

impl Tenure {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            since: now,
            followers: BTreeMap::new(),
            paused: false,
            has_sent_timeout_now: false,
            budget: Arc::new(Semaphore::new(PROPOSED_BYTES_MAX)),
            lost: Latch::default(),
            established: Latch::default(),
            confirmed: None,
            lease_end: None,
            sent: 0,
            reads: VecDeque::new(),
        }
    }

    /// Returns the sequence number and send time for a request that goes out now.
    pub(crate) fn stamp(&mut self, now: Instant) -> Stamp {
        self.sent += 1;
        Stamp { number: self.sent, at: now }
    }

    /// Updates the set of followers for a new configuration.
    pub(crate) fn configure(&mut self, own: &str, configuration: &Configuration, now: Instant) {
        self.since = now;
        self.followers.retain(|id, _| configuration.server(id).is_some());
        for server in configuration.servers.iter().filter(|server| server.id != own) {
            self.followers.entry(server.id.clone()).or_default();
        }
        self.count(own, configuration, now);
    }

    /// Recomputes from the followers' responses the newest request that a quorum has answered, and until when a quorum has promised to
    /// elect no other leader. Then it wakes the linearizable reads that began before that request.
    pub(crate) fn count(&mut self, own: &str, configuration: &Configuration, now: Instant) {
        // The leader counts as having responded to all of its own requests.
        let itself = Stamp { number: self.sent + 1, at: now };
        let answer = |id: &str| if id == own { Some(itself) } else { self.followers.get(id)?.answered };
        self.confirmed = reached_by(configuration.quorum(), || configuration.voters().filter_map(|it| answer(&it.id)));
        let followers = || configuration.voters().filter_map(|server| self.followers.get(&server.id));
        let lease_ends = || followers().filter_map(|follower| Some(follower.answered?.at + follower.lease));
        self.lease_end = reached_by(configuration.quorum() - usize::from(configuration.is_voter(own)), lease_ends);
        let confirmed = self.confirmed.map_or(0, |stamp| stamp.number);
        let released = self.reads.partition_point(|(before, _)| *before < confirmed);
        self.reads.drain(..released).for_each(|(_, read)| read.set());
    }

    /// Registers a linearizable read, and asks for heartbeats at once. The returned one-shot signal is set when a quorum has answered a
    /// request sent after this call, or when this server stops leading.
    pub(crate) fn read(&mut self, configuration: &Configuration) -> Latch {
        if let Some((_, shared)) = self.reads.back().filter(|(before, _)| *before == self.sent) {
            return shared.clone();
        }
        let voters = configuration.voters().filter_map(|server| self.followers.get(&server.id));
        voters.for_each(|follower| follower.beat.notify_one());
        let read = Latch::default();
        self.reads.push_back((self.sent, read.clone()));
        read
    }
}

/// Returns the highest value that at least `count` of the values reach.
fn reached_by<I: Iterator<Item: Ord + Copy>>(count: usize, values: impl Fn() -> I) -> Option<I::Item> {
    values().filter(|value| values().filter(|other| other >= value).count() >= count).max()
}

impl Drop for Tenure {
    fn drop(&mut self) {
        self.lost.set();
        self.reads.iter().for_each(|(_, read)| read.set());
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        if let Some(dismissed) = &self.dismissed {
            dismissed.set();
        }
    }
}
