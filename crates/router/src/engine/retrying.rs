//! Drives [`Attempts`] for a caller that chooses its own server: a server that forwards to its leader, and a gRPC channel to one server.
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::time::sleep;

use super::{Attempts, Next, Remaining, RetryBudget, Rules, Verdict};
use crate::{budget::QUERY_ACCEPTED_AFTER, liveness::now};

/// The attempts of one call, which follow each other.
#[derive(Debug)]
pub struct Retrying<'b> {
    attempts: Attempts,
    budget: &'b Mutex<RetryBudget>,
    random: fn() -> u64,
    began: Instant,
    is_retry: bool,
}

impl<'b> Retrying<'b> {
    /// Begins a call.
    pub fn new(rules: Rules, budget: &'b Mutex<RetryBudget>, random: fn() -> u64) -> Self {
        let began = now();
        budget.lock().deposit();
        Self { attempts: Attempts::new(rules, began), budget, random, began, is_retry: false }
    }

    /// Reports the result of an attempt to the budget.
    pub fn ended(&self, has_succeeded: bool) {
        if self.is_retry {
            self.budget.lock().retried(has_succeeded, now());
        }
    }

    /// Runs beside the attempt of a blocking query, and reports a retry that the server has accepted.
    pub async fn waiting(&self) {
        if self.is_retry {
            sleep(QUERY_ACCEPTED_AFTER).await;
            self.ended(true);
        }
    }

    /// Waits until the next attempt may start, and returns false if there is none.
    ///
    /// `pause` returns true if it has found a new server. That server has not failed the call, so its attempt needs no budget.
    pub async fn again<F: Future<Output = bool>>(
        &mut self,
        verdict: Verdict,
        mut pause: impl FnMut(Duration) -> F,
    ) -> bool {
        self.is_retry = true;
        let mut next = self.attempts.failed(verdict, Remaining::Tried, now(), (self.random)());
        while let Next::TryLater(time) = next {
            let is_new_server = pause(time).await;
            if self.attempts.is_within_budget(|| is_new_server || self.budget.lock().withdraw(self.began, now())) {
                return true;
            }
            next = self.attempts.pause(now(), (self.random)());
        }
        false
    }
}
