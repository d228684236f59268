//! Schedules the full syncs of anti-entropy, at Consul's intervals.
//!
//! Each delay has a random part that grows with the logarithm of the cluster's size, so that the servers' load grows slowly and nodes
//! that started together do not sync together.

use std::time::{Duration, Instant};

/// Number of nodes up to which delays are not stretched.
const UNSCALED_NODES_MAX: usize = 128;
/// Delay before a failed sync is repeated, without the random part.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);
/// Longest delay of a sync that was requested, or that found no leader.
const REQUEST_STAGGER: Duration = Duration::from_secs(3);

/// Reason to schedule a full sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trigger {
    /// The previous full sync has succeeded.
    Interval,
    /// A sync has failed.
    Retry,
    /// A token has changed, a server has joined, or a leader is awaited.
    Request,
    /// As `Request`, before the first comparison. An agent that has just started syncs at once, because the starts of agents are spread
    /// already. If an agent has waited for its first server, many other agents have waited too.
    FirstRequest,
}

pub(crate) struct Pacing {
    interval: Duration,
    started: Instant,
    /// `None` while a full sync runs.
    next_full_sync: Option<Instant>,
    random: fastrand::Rng,
}

impl Pacing {
    /// The first full sync is due at once.
    pub(crate) fn new(interval: Duration, now: Instant, random: fastrand::Rng) -> Self {
        Self { interval, started: now, next_full_sync: Some(now), random }
    }

    pub(crate) fn next_full_sync(&self) -> Option<Instant> {
        self.next_full_sync
    }

    /// Returns true if a full sync is due. The caller runs it, and then schedules the next.
    pub(crate) fn take_due(&mut self, now: Instant) -> bool {
        self.next_full_sync.take_if(|due| *due <= now).is_some()
    }

    /// Schedules a full sync, unless an earlier one is scheduled.
    pub(crate) fn schedule(&mut self, trigger: Trigger, nodes: usize, now: Instant) {
        let (fixed, stagger) = match trigger {
            Trigger::Interval => (self.interval, self.interval),
            Trigger::Retry => (RETRY_INTERVAL, RETRY_INTERVAL),
            Trigger::FirstRequest if now < self.started + REQUEST_STAGGER => (Duration::ZERO, Duration::ZERO),
            Trigger::Request | Trigger::FirstRequest => (Duration::ZERO, REQUEST_STAGGER),
        };
        let due = now + fixed + stagger.mul_f64(f64::from(scale_factor(nodes)) * self.random.f64());
        tracing::debug!(?trigger, "scheduled a full sync");
        self.next_full_sync = Some(self.next_full_sync.map_or(due, |scheduled| scheduled.min(due)));
    }
}

/// Returns 1 for up to 128 nodes, and one more for each doubling.
fn scale_factor(nodes: usize) -> u32 {
    nodes.div_ceil(UNSCALED_NODES_MAX).next_power_of_two().ilog2() + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scale_factor_grows_by_one_for_each_doubling() {
        for (nodes, factor) in [(0, 1), (1, 1), (128, 1), (129, 2), (256, 2), (257, 3), (1000, 4), (8192, 7)] {
            assert_eq!(scale_factor(nodes), factor, "{nodes} nodes");
        }
    }

    #[test]
    fn delays_spread_over_their_whole_range() {
        let start = Instant::now();
        let mut pacing = Pacing::new(Duration::from_secs(60), start, fastrand::Rng::with_seed(1));
        let cases = [
            (Trigger::Interval, 3, 60, 119),
            (Trigger::Interval, 1000, 60, 299),
            (Trigger::Retry, 3, 15, 29),
            (Trigger::Request, 3, 0, 2),
        ];
        for (trigger, nodes, shortest, longest) in cases {
            let mut delay = || {
                assert!(pacing.take_due(start + Duration::from_secs(3600)));
                pacing.schedule(trigger, nodes, start);
                (pacing.next_full_sync().unwrap() - start).as_secs()
            };
            let delays: Vec<_> = (0..5000).map(|_| delay()).collect();
            assert_eq!((delays.iter().min(), delays.iter().max()), (Some(&shortest), Some(&longest)), "{trigger:?}");
        }
    }

    #[test]
    fn only_an_agent_that_has_just_started_syncs_at_once_with_its_first_server() {
        let start = Instant::now();
        for (waited, is_at_once) in [(Duration::from_secs(1), true), (Duration::from_secs(60), false)] {
            let mut pacing = Pacing::new(Duration::from_secs(60), start, fastrand::Rng::with_seed(1));
            assert!(pacing.take_due(start));
            pacing.schedule(Trigger::FirstRequest, 1000, start + waited);
            assert_eq!(pacing.take_due(start + waited), is_at_once);
        }
    }

    #[test]
    fn a_later_sync_does_not_postpone_an_earlier_one() {
        let start = Instant::now();
        let mut pacing = Pacing::new(Duration::from_secs(60), start, fastrand::Rng::with_seed(1));
        assert!(pacing.take_due(start));
        pacing.schedule(Trigger::Request, 1, start);
        pacing.schedule(Trigger::Interval, 1, start);
        assert!(pacing.take_due(start + REQUEST_STAGGER));
        assert!(!pacing.take_due(start + REQUEST_STAGGER));
    }
}
