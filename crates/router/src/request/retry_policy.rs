//! Retries that a user has configured.
//!
//! Source: gRFC A6.
use std::time::Duration;

use crate::status::Code;

/// The maximum number of attempts of a call to a user's service, unless the call's [`RetryPolicy`] sets another number.
pub(crate) const DEFAULT_ATTEMPTS: u32 = 3;
/// The maximum number of attempts that a [`RetryPolicy`] can allow, as in gRPC's own libraries.
const ATTEMPTS_MAX: u32 = 5;
/// Each backoff is multiplied by a random factor that differs from 1 by up to this much.
const JITTER: f64 = 0.2;
/// Longest backoff. A longer time could overflow the clock.
const BACKOFF_MAX: Duration = Duration::from_secs(24 * 3600);

/// The retryable statuses of a call, with the maximum number of attempts and the backoff between them. This is gRPC's `retryPolicy`.
///
/// A handler has usually run when it returns a status, and the policy applies even to a method that is not repeatable. So list only
/// statuses after which it is safe to run the handler again. `UNAVAILABLE` includes a connection that was lost during the call.
///
/// ```
/// use std::time::Duration;
///
/// use proconsul_router::{Code, RetryPolicy};
///
/// let policy = RetryPolicy::on([Code::Unavailable, Code::Aborted])
///     .max_attempts(4)
///     .backoff(Duration::from_millis(20), Duration::from_secs(1), 2.0);
/// ```
#[derive(Clone, Copy, Debug, PartialEq)]
#[must_use = "give the policy to a method's configuration"]
pub struct RetryPolicy {
    /// The retryable status codes, as a bit set with one bit for each code.
    codes: u32,
    pub(crate) max_attempts: u32,
    initial_backoff: Duration,
    max_backoff: Duration,
    multiplier: f64,
}

impl RetryPolicy {
    /// Retries these codes, which may also be tonic's. By default a call has 3 attempts, and the backoff doubles from 100 ms up to 1 s.
    pub fn on(codes: impl IntoIterator<Item: Into<Code>>) -> Self {
        Self {
            codes: codes.into_iter().fold(0, |bits, code| bits | 1 << code.into() as u32),
            max_attempts: DEFAULT_ATTEMPTS,
            initial_backoff: Duration::from_millis(100),
            max_backoff: Duration::from_secs(1),
            multiplier: 2.0,
        }
    }

    /// Sets the number of attempts, including the first one. As in gRPC, more than 5 count as 5.
    ///
    /// The limit also covers hedged requests, and attempts that are lost or rejected, whether or not their status is
    /// listed. Attempts that no server has read do not count.
    pub fn max_attempts(self, attempts: u32) -> Self {
        Self { max_attempts: attempts.clamp(1, ATTEMPTS_MAX), ..self }
    }

    /// Sets the backoff. Retry number `n` waits for `min(initial * multiplier^(n-1), max)`, times a random factor from 0.8 to 1.2.
    /// A multiplier that is not a positive number counts as 1.
    pub fn backoff(self, initial: Duration, max: Duration, multiplier: f64) -> Self {
        let multiplier = if multiplier > 0.0 && multiplier.is_finite() { multiplier } else { 1.0 };
        Self { initial_backoff: initial, max_backoff: max.min(BACKOFF_MAX), multiplier, ..self }
    }

    pub(crate) fn covers(&self, code: Code) -> bool {
        code != Code::Ok && self.codes & 1 << code as u32 != 0
    }

    /// Returns the next backoff, given the number of `earlier` backoffs of the call. `random` chooses the jitter.
    pub(crate) fn backoff_after(&self, earlier: u32, random: u64) -> Duration {
        let grown = self.initial_backoff.as_secs_f64() * self.multiplier.powf(earlier.into());
        let factor = 1.0 - JITTER + 2.0 * JITTER * (random as f64 / u64::MAX as f64);
        Duration::from_secs_f64(grown.min(self.max_backoff.as_secs_f64()) * factor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn the_backoff_grows_to_its_limit_and_has_a_fifth_of_jitter() {
        let policy = RetryPolicy::on([Code::Aborted]).backoff(MS * 100, MS * 500, 3.0);
        let millis = |random| [0, 1, 2].map(|it| (policy.backoff_after(it, random).as_secs_f64() * 1e3).round());
        assert_eq!(millis(0), [80.0, 240.0, 400.0]);
        assert_eq!(millis(u64::MAX), [120.0, 360.0, 600.0]);
    }

    #[test]
    fn extreme_settings_are_limited() {
        for (initial, multiplier) in [(Duration::MAX, f64::NAN), (Duration::ZERO, f64::MAX), (MS, -1.0)] {
            let policy = RetryPolicy::on([Code::Ok]).max_attempts(99).backoff(initial, Duration::MAX, multiplier);
            assert!(policy.backoff_after(4, u64::MAX) < BACKOFF_MAX * 2);
            assert!(policy.max_attempts == 5 && !policy.covers(Code::Ok));
        }
    }
}
