//! The retry budget. It limits the retries of requests that a server has received, so that retries cannot overload the servers.
use std::time::{Duration, Instant};

/// A retried blocking query counts as a successful retry once it has waited this long without an error, because its response may be minutes
/// away.
pub const QUERY_ACCEPTED_AFTER: Duration = Duration::from_millis(250);

/// Default number of retry tokens that each call adds to the budget.
const RETRIES_PER_CALL: f64 = 0.2;
/// Default reserve: the number of retry tokens that are available even without any calls.
const RESERVE: u32 = 10;
/// Time in which the retry budget's reserve of tokens refills from empty to full.
const REFILL_TIME: Duration = Duration::from_secs(10);
/// The maximum number of retry tokens that the budget can hold. If the configured reserve is larger, the reserve is the maximum.
const RETRIES_MAX: f64 = 100.0;

/// A token bucket that limits the retries of all calls to one list of servers. As in tower and Finagle, each call earns a fraction of a
/// retry, and a reserve refills over time.
#[derive(Debug)]
pub struct RetryBudget {
    per_call: f64,
    reserve: f64,
    retries: f64,
    refilled: Option<Instant>,
    /// Whether the latest retry has succeeded, and when it ended.
    latest: Option<(bool, Instant)>,
    /// The user has set the budget. As in gRFC A6, only then does it throttle the retries of a retry policy.
    pub(crate) is_configured: bool,
}

impl Default for RetryBudget {
    fn default() -> Self {
        let mut budget = Self::new(RETRIES_PER_CALL, RESERVE);
        budget.is_configured = false;
        budget
    }
}

impl RetryBudget {
    pub(crate) fn new(per_call: f64, reserve: u32) -> Self {
        let reserve = f64::from(reserve);
        Self {
            per_call: per_call.max(0.0),
            reserve,
            retries: reserve,
            refilled: None,
            latest: None,
            is_configured: true,
        }
    }

    /// Adds the fraction of a retry token that a new call earns.
    pub fn deposit(&mut self) {
        self.add(self.per_call);
    }

    /// Puts back the token of a retry that has succeeded.
    pub(crate) fn refund(&mut self) {
        self.add(1.0);
    }

    fn add(&mut self, retries: f64) {
        self.retries = (self.retries + retries).min(RETRIES_MAX.max(self.reserve));
    }

    /// Takes a token for one retry of a call that began at `began`. Returns false if the retry is denied.
    ///
    /// A retry can be granted without a token. When a server dies, all its calls fail together, and they may outnumber the tokens. The
    /// first retries show whether the other servers can take the load. So a retry is also granted if the latest retry has succeeded, and
    /// did so after this call began.
    ///
    /// A rejected call (`was_refused`) has cost its server almost nothing and needs no such proof. Its retry is granted unless the latest
    /// retry has failed.
    pub(crate) fn withdraw(&mut self, was_refused: bool, began: Instant, now: Instant) -> bool {
        let is_granted = self.allows(was_refused, began, now);
        if self.retries >= 1.0 {
            self.retries -= 1.0;
        }
        is_granted
    }

    fn allows(&mut self, was_refused: bool, began: Instant, now: Instant) -> bool {
        let idle = now.saturating_duration_since(self.refilled.replace(now).unwrap_or(now));
        let refilled = self.retries + idle.as_secs_f64() * (self.reserve / REFILL_TIME.as_secs_f64());
        self.retries = self.retries.max(refilled.min(self.reserve));
        self.retries >= 1.0
            || self.latest.map_or(was_refused, |(has_succeeded, at)| has_succeeded && (was_refused || at > began))
    }

    /// Records the result of a retry. While retries succeed, further retries can be granted even if the budget is empty.
    pub fn retried(&mut self, has_succeeded: bool, now: Instant) {
        self.latest = Some((has_succeeded, now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_are_a_fifth_of_the_calls_and_a_floor_unless_they_succeed() {
        let began = Instant::now();
        let granted = |budget: &mut RetryBudget, now| (0..1000).filter(|_| budget.withdraw(false, began, now)).count();
        let mut budget = RetryBudget::default();
        (0..102).for_each(|_| budget.deposit());
        assert_eq!(granted(&mut budget, began), 30);
        let later = began + Duration::from_secs(3600);
        assert_eq!(granted(&mut budget, later), 10);
        budget.retried(true, later);
        assert_eq!(granted(&mut budget, later), 1000);
        assert!(!budget.withdraw(false, later, later), "an earlier success says nothing about a new call");
        assert!(budget.withdraw(true, later, later));
        budget.retried(false, later);
        assert!(!budget.withdraw(true, began, later));
        assert_eq!(granted(&mut budget, later), 0);
    }
}
