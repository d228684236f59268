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

/// Backoff of a retry loop, which counts the failures itself. It has no jitter; `proconsul_router::Backoff` adds that for clients.
///
/// ```
/// use std::time::Duration;
///
/// let mut backoff = proconsul_types::internal::backoff::RetryBackoff::new(Duration::from_secs(1), Duration::from_secs(5));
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
