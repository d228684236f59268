//! A token bucket rate limiter, which enforces limits such as the setting `limits.rpc_rate`.
use std::time::Instant;

/// A token bucket like Go's `x/time/rate`: it gains `rate` tokens a second, and holds at most `burst`.
#[derive(Clone, Debug)]
pub struct TokenBucket {
    rate: f64,
    burst: f64,
    tokens: f64,
    filled: Instant,
}

impl TokenBucket {
    /// Creates a bucket that holds `burst` tokens.
    pub fn full(rate: f64, burst: u32, now: Instant) -> Self {
        Self { rate, burst: burst.into(), tokens: burst.into(), filled: now }
    }

    /// Takes a token, and returns false if there is none.
    pub fn take(&mut self, now: Instant) -> bool {
        let earned = now.saturating_duration_since(self.filled).as_secs_f64() * self.rate;
        (self.tokens, self.filled) = ((self.tokens + earned).min(self.burst), self.filled.max(now));
        let has_token = self.tokens >= 1.0;
        self.tokens -= f64::from(u8::from(has_token));
        has_token
    }

    /// Undoes a successful [`take`](Self::take).
    pub fn give_back(&mut self) {
        self.tokens = (self.tokens + 1.0).min(self.burst);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_bucket_allows_its_burst_and_then_its_rate() {
        let start = Instant::now();
        let mut bucket = TokenBucket::full(2.0, 3, start);
        let mut allowed = |ms| (0..10).filter(|_| bucket.take(start + Duration::from_millis(ms))).count();
        assert_eq!([0, 250, 500, 1500, 60_000].map(&mut allowed), [3, 0, 1, 2, 3]);
    }
}
