//! The keepalive of a user's net/rpc connections, on both sides.
use std::{sync::Arc, time::Duration};

use proconsul_yamux::{Config, KEEPALIVE_INTERVAL, STREAM_OPEN_TIMEOUT, WRITE_TIMEOUT};

use super::NEVER;

/// Default silence after which a peer is given up. TCP's backoff, or the queue of a congested link, can keep a live
/// peer silent for longer than Consul's 40 s, and the calls of a closed connection cannot be repeated safely.
pub(crate) const KEEPALIVE_TIME: Duration = Duration::from_secs(120);

/// Shortest interval and timeout of a keepalive.
const KEEPALIVE_MIN: Duration = Duration::from_millis(100);

/// Time by which the open timeout of a stream exceeds the keepalive's time, which grows with the round trip.
const OPEN_MARGIN: Duration = Duration::from_secs(10);

/// The silence before a ping, and the wait for the pong.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Keepalive {
    interval: Option<Duration>,
    timeout: Duration,
}

impl Keepalive {
    pub(crate) fn new(interval: Option<Duration>, timeout: Duration) -> Self {
        let clamp = |time: Duration| time.clamp(KEEPALIVE_MIN, NEVER);
        Self { interval: interval.map(clamp), timeout: clamp(timeout) }
    }

    /// Returns the keepalive of these yamux settings, lengthened to `time` unless the user has shortened it. yamux's defaults
    /// cannot be told from a choice, and a longer choice must not be less patient than they are.
    pub(crate) fn of(config: &Config, time: Duration) -> Self {
        let (interval, timeout) = (config.keepalive_interval, config.write_timeout);
        let unshortened = interval.filter(|interval| *interval >= KEEPALIVE_INTERVAL && timeout >= WRITE_TIMEOUT);
        Self { interval, timeout: unshortened.map_or(timeout, |interval| timeout.max(time.saturating_sub(interval))) }
    }

    /// Returns these yamux settings with this keepalive. A stream's open timeout fails no call to a silent peer before it.
    pub(crate) fn apply(self, config: &Config) -> Arc<Config> {
        let time = self.interval.map(|interval| interval.saturating_add(self.timeout).min(NEVER));
        Arc::new(Config {
            keepalive_interval: self.interval,
            write_timeout: self.timeout,
            stream_open_timeout: time.map(|time| STREAM_OPEN_TIMEOUT.max(time + OPEN_MARGIN)),
            ..config.clone()
        })
    }
}
