//! Exponential backoff: the pause before a retry doubles with each failure, up to a limit.

use std::time::Duration;

/// Returns the pause after `failures` failures in a row: zero after none, `first` after one, and then twice the previous pause, up to
/// `max`.
pub fn pause_after(failures: u32, first: Duration, max: Duration) -> Duration {
    let Some(doublings) = failures.checked_sub(1) else { return Duration::ZERO };
    first.saturating_mul(1 << doublings.min(31)).min(max)
}

/// Returns the pause that follows `pause`, for a caller that keeps the pause and not the number of failures.
pub fn doubled(pause: Duration, max: Duration) -> Duration {
    pause_after(2, pause, max)
}

/// Returns the time after which a held call makes its last attempt: 1.5 to 3 times `hold`, which is `rpc_hold_timeout`.
///
/// Consul checks the hold time before each pause, so its last attempt comes a part of a pause later. Each pause is drawn between the
/// previous one and a limit that begins at a sixteenth of the hold time and doubles. This function draws the same pauses, one from each
/// byte of `random`. Two in three of their sums are below the range, and about one in 800 is above it. 0 gives the shortest time.
///
/// Source: Consul 1.21.4, `canRetry` and `getWaitTime`.
#[doc(hidden)]
pub fn last_retry_after(hold: Duration, random: u64) -> Duration {
    let (mut elapsed, mut pause, mut limit) = (Duration::ZERO, Duration::ZERO, hold / 16);
    for draw in random.to_le_bytes() {
        if elapsed > hold {
            break;
        }
        pause += (limit - pause) / u32::from(u8::MAX) * u32::from(draw);
        elapsed = elapsed.saturating_add(pause);
        limit = limit.saturating_mul(2);
    }
    elapsed.clamp(hold.saturating_add(hold / 2), hold.saturating_mul(3))
}

/// Backoff of a retry loop, which counts the failures itself. It has no jitter; `proconsul_router::Backoff` adds that for clients.
///
/// ```
/// use std::time::Duration;
///
/// let mut backoff = proconsul_types::backoff::RetryBackoff::new(Duration::from_secs(1), Duration::from_secs(5));
/// assert_eq!([(); 4].map(|()| backoff.next_pause().as_secs()), [1, 2, 4, 5]);
/// backoff.reset();
/// assert_eq!(backoff.next_pause().as_secs(), 1);
/// ```
#[derive(Clone, Debug)]
pub struct RetryBackoff {
    first: Duration,
    max: Duration,
    failures: u32,
}

impl RetryBackoff {
    /// Creates a backoff whose pauses grow from `first` to `max`.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, failures: 0 }
    }

    /// Counts a failure, and returns the pause before the next attempt.
    pub fn next_pause(&mut self) -> Duration {
        self.failures = self.failures.saturating_add(1);
        pause_after(self.failures, self.first, self.max)
    }

    /// Forgets the failures, after a success.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

    use super::*;

    fn last_retries(hold: Duration) -> impl Iterator<Item = Duration> {
        (0..10_000).map(move |call| last_retry_after(hold, BuildHasherDefault::<DefaultHasher>::new().hash_one(call)))
    }

    /// The shares between the two bounds are from a simulation of Consul's pauses in floating point.
    #[test]
    fn as_many_calls_outlast_an_outage_as_with_consul() {
        for (outage_millis, expected) in [
            (10_499, 10_000..=10_000),
            (10_500, 3300..=3700),
            (14_000, 750..=1000),
            (17_500, 300..=450),
            (21_000, 0..=0),
        ] {
            let served =
                last_retries(Duration::from_secs(7)).filter(|last| *last > Duration::from_millis(outage_millis));
            let served = served.count();
            assert!(expected.contains(&served), "{served} calls outlast {outage_millis} ms");
        }
    }

    #[test]
    fn extreme_hold_times_do_not_overflow() {
        for hold in [Duration::ZERO, Duration::MAX] {
            assert!(last_retries(hold).all(|last| last == hold), "{hold:?}");
        }
    }
}
