//! The retry budget: a limit on the repetitions of attempts that a server has received, so that retries cannot overload servers.
use std::time::{Duration, Instant};

/// Time after which the retry of a blocking query counts as a success if it is still waiting. Its response may be minutes away.
pub const QUERY_ACCEPTED_AFTER: Duration = Duration::from_millis(250);

/// Retries that each call earns by default.
const RETRIES_PER_CALL: f64 = 0.2;
/// Retries that a client has by default without any calls.
const RESERVE: u32 = 10;
/// Time in which an empty reserve is refilled.
const REFILL_TIME: Duration = Duration::from_secs(10);
/// Most retries that can be saved up, unless the reserve is larger.
const RETRIES_MAX: f64 = 100.0;

/// A token bucket for the calls to one list of servers. As in tower and Finagle, it has a ratio and a reserve.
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

    /// Counts a new call.
    pub fn deposit(&mut self) {
        self.add(self.per_call);
    }

    /// Returns the cost of a retry that has succeeded.
    pub(crate) fn refund(&mut self) {
        self.add(1.0);
    }

    fn add(&mut self, retries: f64) {
        self.retries = (self.retries + retries).min(RETRIES_MAX.max(self.reserve));
    }

    /// Takes one retry for a call that began at `began`, and returns false if there is none.
    ///
    /// A server that dies takes all its calls with it, which may be more than the budget. The first of their retries show whether the other
    /// servers can take them, and the rest follow for as long as retries succeed. A refusal has cost its server next to nothing, so refused calls
    /// need not wait for that proof: they go on until a retry fails.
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

    /// Learns the result of a retry.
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
