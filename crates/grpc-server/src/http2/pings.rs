//! Limit on the pings of a client: grpc-go's keepalive enforcement.
//!
//! A ping that follows the previous one too soon counts as a strike, and too many strikes close the connection. Every
//! response frame clears the strikes, so a client may ping a busy connection as often as it likes to estimate the
//! bandwidth. Source: gRFC A8 and grpc-go's server transport. The minimum interval is Consul's.
use std::time::{Duration, Instant};

/// The minimum time between two pings of a client that has calls.
///
/// This is Consul's value, and half of the interval at which its clients ping.
pub const CLIENT_PING_MIN: Duration = Duration::from_secs(15);
/// The minimum time between two pings of a client without calls. This is grpc-go's value.
pub const CLIENT_PING_MIN_AT_REST: Duration = Duration::from_secs(2 * 60 * 60);
/// How many early pings are tolerated. The next one closes the connection, as in grpc-go.
pub const CLIENT_PING_STRIKES_MAX: u8 = 2;

/// Counts a client's strikes, which are pings that came too soon after the previous ping (gRFC A8).
#[derive(Debug, Default)]
pub(crate) struct Pings {
    last: Option<Instant>,
    strikes: u8,
    /// True if a response frame has been sent since the last ping.
    is_reset: bool,
}

impl Pings {
    /// Records that a response frame is being sent, so that the client's next ping resets its count of too frequent pings (gRFC A8).
    pub(crate) fn reset(&mut self) {
        self.is_reset = true;
    }

    /// Returns true if a response frame has been sent since the last ping.
    pub(crate) fn is_reset(&self) -> bool {
        self.is_reset
    }

    /// Records a ping at `now`, which is a strike if it comes less than `least` after the previous ping. Returns true
    /// if the client now has too many strikes.
    pub(crate) fn record(&mut self, now: Instant, least: Duration) -> bool {
        let last = self.last.replace(now);
        if std::mem::take(&mut self.is_reset) {
            self.strikes = 0;
            return false;
        }
        if last.is_some_and(|last| now.saturating_duration_since(last) < least) {
            self.strikes = self.strikes.saturating_add(1);
        }
        self.strikes > CLIENT_PING_STRIKES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        static BEGIN: std::sync::LazyLock<Instant> = std::sync::LazyLock::new(Instant::now);
        *BEGIN + Duration::from_secs(seconds)
    }

    #[test]
    fn the_third_ping_too_soon_is_too_many() {
        let mut pings = Pings::default();
        assert!(!pings.record(at(0), CLIENT_PING_MIN), "the first is never too soon");
        assert!(!pings.record(at(14), CLIENT_PING_MIN));
        assert!(!pings.record(at(28), CLIENT_PING_MIN));
        assert!(pings.record(at(42), CLIENT_PING_MIN));
    }

    #[test]
    fn pings_at_consuls_interval_are_never_too_many() {
        let mut pings = Pings::default();
        assert!((0..1000).all(|n| !pings.record(at(15 * n), CLIENT_PING_MIN)));
    }

    #[test]
    fn a_connection_at_rest_is_not_to_be_pinged() {
        let mut pings = Pings::default();
        assert!((0..3).all(|n| !pings.record(at(30 * n), CLIENT_PING_MIN_AT_REST)));
        assert!(pings.record(at(90), CLIENT_PING_MIN_AT_REST));
        let mut pings = Pings::default();
        assert!((0..10).all(|n| !pings.record(at(7200 * n), CLIENT_PING_MIN_AT_REST)));
    }

    #[test]
    fn what_is_sent_of_a_call_forgives() {
        let mut pings = Pings::default();
        for n in 0..1000 {
            pings.reset();
            assert!(!pings.record(at(n / 10), CLIENT_PING_MIN));
        }
        assert!((0..2).all(|_| !pings.record(at(100), CLIENT_PING_MIN)));
        assert!(pings.record(at(100), CLIENT_PING_MIN));
    }
}
