//! Computes how long a blocking query waits: the default, the maximum, and random jitter.
use std::time::Duration;

use proconsul_structs::GoDuration;

/// Default of `default_query_time`: the wait of a query that names none.
pub const DEFAULT_QUERY_TIME: Duration = Duration::from_secs(300);

/// Default of `max_query_time`: the longest wait of a query.
pub const MAX_QUERY_TIME: Duration = Duration::from_secs(600);

/// Fraction of a wait that is added to it at random, at most: one in this many. Queries that start together then end apart.
pub(crate) const JITTER_FRACTION: u32 = 16;

/// Configured wait times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueryTimes {
    /// `default_query_time`.
    pub default: Duration,
    /// `max_query_time`.
    pub max: Duration,
}

impl Default for QueryTimes {
    fn default() -> Self {
        Self { default: DEFAULT_QUERY_TIME, max: MAX_QUERY_TIME }
    }
}

impl QueryTimes {
    /// Wait of a query that asks for `asked`; zero or less means the default. `random` is any number.
    pub fn wait(&self, asked: GoDuration, random: u64) -> Duration {
        let wait = asked.positive().map_or(self.default, |asked| asked.min(self.max));
        let most = u64::try_from((wait / JITTER_FRACTION).as_nanos()).unwrap_or(u64::MAX);
        wait + Duration::from_nanos(if most == 0 { 0 } else { random % most })
    }

    /// Like [`wait`](Self::wait), but draws the random number itself.
    pub fn wait_for(&self, asked: GoDuration) -> Duration {
        self.wait(asked, fastrand::u64(..))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_has_a_default_a_cap_and_jitter() {
        let times = QueryTimes::default();
        let wait = |nanos, random| times.wait(GoDuration(nanos), random).as_secs_f64();
        assert_eq!(wait(0, 0), 300.0);
        assert_eq!(wait(-5, 0), 300.0);
        assert_eq!(wait(2_000_000_000, 0), 2.0);
        assert_eq!(wait(i64::MAX, 0), 600.0);
        for random in [1, 77, u64::MAX / 3, u64::MAX] {
            let jittered = wait(16_000_000_000, random);
            assert!((16.0..17.0).contains(&jittered), "{jittered}");
        }
        assert_eq!(times.wait(GoDuration(1), 7), Duration::from_nanos(1), "too short to add to");
    }
}
