//! Decides what happens to the net/rpc and gRPC calls for a leader that gossip no longer lists as alive.
//!
//! Consul's follower fails all these calls at once, until its Raft forgets that leader after one to three heartbeat timeouts
//! (`getLeader` in `agent/consul/rpc.go`). proconsul does the same only if no server can handle the call. It forwards the call while the
//! leader's heartbeats arrive, and holds it while enough voters are alive to elect a successor.
use std::time::Duration;

use parking_lot::RwLock;
use proconsul_raft::{Raft, View};

/// Returned by [`LeaderPresence::loss`] for a leader that gets no new call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaderLoss {
    /// Calls wait for a leader.
    HoldsCalls,
    /// A new net/rpc call fails at once with `WireText::LEADER_NOT_TRACKED`. A call that is already held keeps waiting.
    FailsNewCalls,
}

/// The state of this server's latest leader in the LAN pool.
pub(crate) struct LeaderPresence {
    raft: Raft,
    heartbeat_timeout: Duration,
    latest: RwLock<LatestLeader>,
}

#[derive(Default)]
struct LatestLeader {
    /// It stays when Raft forgets the leader.
    id: Option<String>,
    is_lost: bool,
    /// The voters that gossip has not lost are a quorum.
    has_quorum: bool,
}

impl LeaderPresence {
    pub(crate) fn new(raft: Raft, heartbeat_timeout: Duration) -> Self {
        Self { raft, heartbeat_timeout, latest: RwLock::default() }
    }

    /// Takes a change of Raft's view or of gossip. `is_lost` says whether the server with an ID has failed or left.
    pub(super) fn update(&self, is_lost: impl Fn(&str) -> bool) {
        let View { leader, configuration, .. } = self.raft.view();
        let id = leader.map(|leader| leader.id).or_else(|| self.latest.read().id.clone());
        let has_quorum = configuration.voters().filter(|voter| !is_lost(&voter.id)).count() >= configuration.quorum();
        let is_lost = id.as_deref().is_some_and(|id| id != self.raft.id() && is_lost(id));
        if is_lost && !self.latest.read().is_lost {
            tracing::warn!(
                leader = id,
                has_quorum,
                "gossip has lost the leader; it gets calls only while its heartbeats arrive"
            );
        }
        *self.latest.write() = LatestLeader { id, is_lost, has_quorum };
    }

    /// Returns true if this server has heard a leader before, and now misses the heartbeats of any leader.
    pub(crate) fn is_silent(&self) -> bool {
        self.raft.last_contact().is_some_and(|silence| misses_heartbeats(silence, self.heartbeat_timeout))
    }

    /// Returns `None` unless gossip has lost the latest leader, and its heartbeats have stopped.
    pub(crate) fn loss(&self) -> Option<LeaderLoss> {
        let LatestLeader { is_lost, has_quorum, .. } = *self.latest.read();
        if !is_lost {
            return None;
        }
        loss_after(self.raft.last_contact().unwrap_or(Duration::MAX), self.heartbeat_timeout, has_quorum)
    }
}

/// Returns true after three of the ten heartbeats that a leader sends in a heartbeat timeout.
fn misses_heartbeats(silence: Duration, heartbeat_timeout: Duration) -> bool {
    silence >= heartbeat_timeout * 3 / 10
}

/// Decides about a leader that gossip has lost, and whose last heartbeat is `silence` ago.
fn loss_after(silence: Duration, heartbeat_timeout: Duration, has_quorum: bool) -> Option<LeaderLoss> {
    if !misses_heartbeats(silence, heartbeat_timeout) {
        None
    } else if has_quorum || silence >= heartbeat_timeout * 2 {
        Some(LeaderLoss::HoldsCalls)
    } else {
        Some(LeaderLoss::FailsNewCalls)
    }
}

#[cfg(test)]
mod tests {
    use super::{LeaderLoss::*, *};

    #[test]
    fn calls_fail_at_once_only_without_a_quorum_and_while_consul_would_remember_the_leader() {
        for (silent_seconds, expected) in [
            (1, [None, None]),
            (2, [Some(HoldsCalls), Some(FailsNewCalls)]),
            (9, [Some(HoldsCalls), Some(FailsNewCalls)]),
            (10, [Some(HoldsCalls), Some(HoldsCalls)]),
        ] {
            let loss = |has_quorum| loss_after(Duration::from_secs(silent_seconds), Duration::from_secs(5), has_quorum);
            assert_eq!([true, false].map(loss), expected, "after {silent_seconds} s");
        }
    }
}
