//! Decides when a server is asked whether it has a leader, and when callers leave a server that has none.
//!
//! A server that is cut off from its leader still responds to pings and to stale reads, and its blocking queries simply never return. So
//! a caller asks the server that it uses for its leader (`Status.Leader`), which is called a leader check. At default timing:
//!
//! ```text
//!  0 s   server A is cut off
//!  6 s   A gives up its leader
//! 10 s   at the latest, a check finds A without a leader; from now on A is checked every second
//! 11 s   A still has none, so the other servers are checked; B has a leader, and gets the new calls
//! 12 s   A has had no leader both before and after B had one; blocking queries and streams leave A
//! ```
//!
//! In an ordinary election, all servers learn of the new leader at the same moment, so the last step is not reached and no stream moves.
use std::time::{Duration, Instant};

/// Interval at which a server that is in use is asked whether it has a Raft leader.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(4);

/// Shorter interval at which a server is asked whether it has a Raft leader, while it may have lost its leader. The router also looks for
/// due checks at this interval.
pub const LEADER_RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How much earlier than scheduled a server may be asked for its Raft leader. Without this tolerance, jitter in the router's periodic tick
/// could postpone that check by a whole tick.
const TICK_TOLERANCE: Duration = Duration::from_millis(500);

/// Once a server has had no Raft leader for this long, it is asked for its leader at the usual, longer interval again, so that a long
/// outage does not flood the servers.
const URGENT_FOR: Duration = Duration::from_secs(30);

/// What a client knows about whether one server has a Raft leader. It does no I/O: the caller passes in the time, and makes the checks.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LeaderStatus {
    finding: LeaderReport,
    /// When the server was last asked whether it has a Raft leader.
    checked_at: Option<Instant>,
    is_checking: bool,
}

#[derive(Clone, Copy, Debug, Default)]
enum LeaderReport {
    #[default]
    Unknown,
    Leader {
        at: Instant,
    },
    /// Every report from `since` to `until` said that the server has no leader.
    NoLeader {
        since: Instant,
        until: Instant,
    },
}

impl LeaderStatus {
    /// Returns true if a check is due, and then counts it as in flight until [`checked`](Self::checked) is called.
    ///
    /// `is_urgent` selects the shorter [`LEADER_RECHECK_INTERVAL`]. The first routine check is due one interval after the first call of
    /// this function.
    pub(crate) fn begin_check(&mut self, is_urgent: bool, now: Instant) -> bool {
        let interval = if is_urgent { LEADER_RECHECK_INTERVAL } else { LEADER_CHECK_INTERVAL };
        let is_due = !self.is_checking && self.checked_at.map_or(is_urgent, |at| at + interval <= now + TICK_TOLERANCE);
        if is_due || self.checked_at.is_none() {
            self.checked_at = Some(now);
        }
        self.is_checking |= is_due;
        is_due
    }

    /// Records the result of a leader check.
    ///
    /// Pass `Some(false)` also for a server that did not respond, because it cannot serve calls either. Pass `None` if the check was
    /// inconclusive, for example because the server does not implement the method.
    pub(crate) fn checked(&mut self, has_leader: Option<bool>, now: Instant) {
        self.is_checking = false;
        match has_leader {
            Some(true) => self.finding = LeaderReport::Leader { at: now },
            Some(false) => self.reported_no_leader(now),
            None => self.finding = LeaderReport::Unknown,
        }
    }

    /// Records that the server has failed a call with `No cluster leader`.
    pub(crate) fn reported_no_leader(&mut self, now: Instant) {
        let since = if let LeaderReport::NoLeader { since, .. } = self.finding { since } else { now };
        self.finding = LeaderReport::NoLeader { since, until: now };
    }

    /// Returns true if the server had no leader at its latest report.
    pub(crate) fn lacks_leader(&self) -> bool {
        matches!(self.finding, LeaderReport::NoLeader { .. })
    }

    /// If the server has no leader, returns the times at which it first and last reported that.
    pub(super) fn leaderless_period(&self) -> Option<(Instant, Instant)> {
        if let LeaderReport::NoLeader { since, until } = self.finding { Some((since, until)) } else { None }
    }

    /// Returns true if the server lost its leader less than `URGENT_FOR` ago, so that it is checked at the shorter interval.
    pub(crate) fn is_urgent(&self, now: Instant) -> bool {
        matches!(self.finding, LeaderReport::NoLeader { since, .. } if now < since + URGENT_FOR)
    }

    /// Returns true if the server has lacked a leader for two checks, so that the other servers should be checked too. One check is not
    /// enough, or every short election would make all agents connect to all servers.
    pub(crate) fn needs_alternative(&self) -> bool {
        matches!(self.finding, LeaderReport::NoLeader { since, until } if since + TICK_TOLERANCE <= until)
    }

    /// Returns true if new calls should prefer `other`, because `other` has reported a leader since this server began to report none.
    pub(crate) fn is_behind(&self, other: &Self) -> bool {
        matches!((self.finding, other.finding), (LeaderReport::NoLeader { since, .. }, LeaderReport::Leader { at }) if since <= at)
    }

    /// Returns true if blocking queries and streams should move to `other`: this server had no leader both before and after `other` had one.
    pub(crate) fn is_cut_off(&self, other: &Self) -> bool {
        match (self.finding, other.finding) {
            (LeaderReport::NoLeader { since, until }, LeaderReport::Leader { at }) => since <= at && at < until,
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEC: Duration = Duration::from_secs(1);

    #[test]
    fn streams_move_only_if_another_server_had_a_leader_in_between() {
        // Each letter is one check, a second apart: `a` and `b` found no leader, `A` and `B` found one.
        for (checks, is_behind, is_cut_off) in [
            ("aaa", false, false),
            ("aba", false, false),
            ("Baa", false, false),
            ("aB", true, false),
            ("aBA", false, false),
            ("aBAa", false, false),
            ("aBba", false, false),
            ("aBa", true, true),
        ] {
            let [mut a, mut b] = [LeaderStatus::default(); 2];
            let start = Instant::now();
            for (second, check) in (0..).zip(checks.chars()) {
                let server = if check.eq_ignore_ascii_case(&'a') { &mut a } else { &mut b };
                server.checked(Some(check.is_uppercase()), start + SEC * second);
            }
            assert_eq!((a.is_behind(&b), a.is_cut_off(&b)), (is_behind, is_cut_off), "{checks}");
        }
    }

    #[test]
    fn checks_are_frequent_only_at_the_start_of_an_outage() {
        let mut status = LeaderStatus::default();
        let start = Instant::now();
        let mut checks = Vec::new();
        for second in 0..50 {
            let now = start + SEC * second;
            if status.begin_check(status.is_urgent(now), now) {
                assert!(!status.begin_check(true, now + SEC * 9), "one check at a time");
                status.checked(Some(second < 6), now);
                checks.push(second);
            }
        }
        assert_eq!(checks, [4].into_iter().chain(8..38).chain([41, 45, 49]).collect::<Vec<_>>());
    }
}
