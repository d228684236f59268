//! Limit on the pings of a client: grpc-go's keepalive enforcement.
//!
//! A ping that comes too soon is a strike, and too many strikes end the connection. Sent frames of a call reset the count, so that
//! clients may estimate the bandwidth of a busy connection as often as they like.
//! Source: grpc-go, server transport; the minimum is Consul's.
use std::time::{Duration, Instant};

/// Least time between two pings of a client that has calls: Consul's minimum, half of its clients' interval.
pub const CLIENT_PING_MIN: Duration = Duration::from_secs(15);
/// Least time between two pings of a client without calls: grpc-go's.
pub const CLIENT_PING_MIN_AT_REST: Duration = Duration::from_secs(2 * 60 * 60);
/// Pings that may come too soon before the connection ends: grpc-go's.
pub const CLIENT_PING_STRIKES_MAX: u8 = 2;

/// Ping strikes of one client.
#[derive(Debug, Default)]
pub(crate) struct Pings {
    last: Option<Instant>,
    strikes: u8,
    /// A frame of a call was sent since the last ping.
    is_reset: bool,
}

impl Pings {
    /// Resets the strikes, as a frame of a call is sent.
    pub(crate) fn reset(&mut self) {
        self.is_reset = true;
    }

    /// Returns true if a frame of a call was sent since the last ping.
    pub(crate) fn is_reset(&self) -> bool {
        self.is_reset
    }

    /// Counts a ping that comes `now`, and should be `least` after the last one. Returns true when it is one too many.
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
