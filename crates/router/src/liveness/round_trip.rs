//! The estimate of a connection's round-trip time, as for TCP's retransmission timeout (RFC 6298).
use std::time::{Duration, Instant};

use super::PING_TIMEOUT;

/// Age at which a high round-trip estimate is measured again, because the link may have become fast since.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct RoundTrip {
    smoothed: Duration,
    variation: Duration,
    sampled: Option<Instant>,
    /// True if the latest sample was far above the estimate, and so needs a second sample to confirm it. The server may have paused once,
    /// rather than the link being slow.
    is_unconfirmed: bool,
}

impl RoundTrip {
    pub(super) fn measured(&mut self, sample: Duration, now: Instant) {
        self.is_unconfirmed = sample > self.timeout().max(PING_TIMEOUT);
        // Pings are much rarer than TCP's acknowledgements, so smoothing would adapt too slowly. A sample far above or below the estimate
        // therefore restarts the estimate.
        if sample > self.timeout() || sample < self.smoothed / 4 {
            self.smoothed = sample;
            self.variation = sample / 2;
        } else {
            self.variation = (self.variation * 3 + self.smoothed.abs_diff(sample)) / 4;
            self.smoothed = (self.smoothed * 7 + sample) / 8;
        }
        self.sampled = Some(now);
    }

    /// Records that a ping got no reply.
    pub(super) fn missed(&mut self, now: Instant) {
        self.is_unconfirmed = false;
        self.sampled = Some(now);
    }

    /// Returns the time after which a pong is overdue.
    pub(super) fn timeout(&self) -> Duration {
        self.smoothed + (self.variation * 4).max(self.smoothed / 2)
    }

    pub(super) fn needs_sample(&self, has_calls: bool, now: Instant) -> bool {
        let is_old = self.sampled.is_none_or(|sampled| sampled + SAMPLE_AGE_MAX <= now);
        self.is_unconfirmed || has_calls && is_old && self.timeout() > PING_TIMEOUT
    }
}
