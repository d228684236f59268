//! Two parts of Lifeguard (Dadgar, Phillips and Currey, 2018): suspicion timeouts that shrink with each confirmation,
//! and the local health multiplier.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use crate::timers::TimerId;

/// Suspicion of one member. Each independent confirmation shortens the time until the member counts as failed.
#[derive(Debug)]
pub(crate) struct Suspicion {
    pub(crate) timer: TimerId,
    begun: Instant,
    shortest: Duration,
    longest: Duration,
    /// Number of confirmations at which the timeout reaches `shortest`.
    wanted: usize,
    /// The names of the members that suspect this member, including the one that raised the suspicion.
    by: Vec<Arc<str>>,
}

/// The minimum and maximum suspicion timeout, and the number of confirmations that reaches the minimum, for a pool of a given size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SuspicionTimes {
    pub(crate) shortest: Duration,
    pub(crate) longest: Duration,
    pub(crate) wanted: usize,
}

impl SuspicionTimes {
    pub(crate) fn new(multiplier: u32, longest_multiplier: u32, members: usize, probe_interval: Duration) -> Self {
        let scale = (members.max(1) as f64).log10().max(1.0);
        // The scale is truncated to thousandths, as memberlist computes it.
        let shortest = probe_interval * multiplier * ((scale * 1000.0) as u32) / 1000;
        let wanted = (multiplier as usize).saturating_sub(2);
        // Neither this member nor the suspect can confirm. If too few others exist, use the shortest timeout from the
        // start.
        let others = members.saturating_sub(2);
        Self { shortest, longest: shortest * longest_multiplier, wanted: if others < wanted { 0 } else { wanted } }
    }

    /// Time until the member counts as failed without further confirmations.
    pub(crate) fn first(&self) -> Duration {
        if self.wanted == 0 { self.shortest } else { self.longest }
    }
}

impl Suspicion {
    pub(crate) fn new(timer: TimerId, from: Arc<str>, times: SuspicionTimes, now: Instant) -> Self {
        let SuspicionTimes { shortest, longest, wanted } = times;
        Self { timer, begun: now, shortest, longest, wanted, by: vec![from] }
    }

    /// Adds a confirmation. Returns the new deadline, or `None` if `from` has confirmed before or there are enough
    /// confirmations.
    pub(crate) fn confirm(&mut self, from: &str) -> Option<Instant> {
        if self.confirmations() >= self.wanted || self.by.iter().any(|by| **by == *from) {
            return None;
        }
        self.by.push(from.into());
        // The timeout falls logarithmically from `longest` to `shortest`, so the first confirmation counts the most.
        let share = (self.confirmations() as f64 + 1.0).ln() / (self.wanted as f64 + 1.0).ln();
        let seconds = self.longest.as_secs_f64() - share * (self.longest.as_secs_f64() - self.shortest.as_secs_f64());
        let time = Duration::from_millis((seconds * 1000.0).max(0.0) as u64).max(self.shortest);
        Some(self.begun + time)
    }

    pub(crate) fn confirmations(&self) -> usize {
        self.by.len() - 1
    }
}

/// Lifeguard's local health multiplier. The score is 0 for a healthy member. It rises when this member's probes fail or
/// others suspect it, and falls with each successful probe. Probes are slowed by the score, so that an overloaded
/// member accuses fewer healthy ones.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Awareness {
    score: u32,
    /// The exclusive upper bound of the health score.
    max: u32,
}

impl Awareness {
    pub(crate) fn new(max: u32) -> Self {
        Self { score: 0, max: max.max(1) }
    }

    pub(crate) fn score(self) -> u32 {
        self.score
    }

    pub(crate) fn improve(&mut self) {
        self.score = self.score.saturating_sub(1);
    }

    pub(crate) fn worsen(&mut self, by: usize) {
        self.score = self.score.saturating_add(by as u32).min(self.max - 1);
    }

    pub(crate) fn scale(self, time: Duration) -> Duration {
        time * (self.score + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timers::Timers;

    #[test]
    fn times_grow_with_the_pool() {
        let second = Duration::from_secs(1);
        for (members, shortest, wanted) in
            [(1, 4000, 0), (3, 4000, 0), (4, 4000, 2), (10, 4000, 2), (100, 8000, 2), (1000, 12_000, 2)]
        {
            let times = SuspicionTimes::new(4, 6, members, second);
            let expected = Duration::from_millis(shortest);
            assert_eq!(times, SuspicionTimes { shortest: expected, longest: expected * 6, wanted }, "{members}");
        }
    }

    /// Times are those of memberlist's own test of its formula: 2 s at least, 30 s at most, 3 confirmations.
    #[test]
    fn each_confirmation_shortens_the_time() {
        let now = Instant::now();
        let timer = Timers::default().set(now, ());
        let times = SuspicionTimes { shortest: Duration::from_secs(2), longest: Duration::from_secs(30), wanted: 3 };
        let mut suspicion = Suspicion::new(timer, "me".into(), times, now);
        let mut after = |from: &str| suspicion.confirm(from).map(|at| at.duration_since(now).as_millis());
        assert_eq!(after("me"), None);
        assert_eq!(after("foo"), Some(16_000));
        assert_eq!(after("foo"), None);
        assert_eq!(after("bar"), Some(7_810));
        assert_eq!(after("baz"), Some(2_000));
        assert_eq!(after("qux"), None, "there are enough");
    }

    #[test]
    fn health_stays_within_its_bounds() {
        let mut awareness = Awareness::new(8);
        awareness.improve();
        assert_eq!(awareness.score(), 0);
        awareness.worsen(100);
        assert_eq!(awareness.scale(Duration::from_secs(1)), Duration::from_secs(8));
        awareness.improve();
        assert_eq!(awareness.score(), 6);
    }
}
