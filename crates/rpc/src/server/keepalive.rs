//! The keepalive settings of net/rpc connections, shared by the server and the client.
use std::{sync::Arc, time::Duration};

use proconsul_yamux::{Config, KEEPALIVE_INTERVAL, STREAM_OPEN_TIMEOUT, WRITE_TIMEOUT};

use super::NEVER;

/// How long a peer may stay silent by default before its connection is closed.
///
/// This is longer than Consul's 40 s. TCP's retransmission backoff, or the queue of a congested link, can keep a live peer silent for more
/// than 40 s, and calls that are lost with a closed connection cannot be retried safely.
pub(crate) const KEEPALIVE_TIME: Duration = Duration::from_secs(120);

/// The minimum of both the keepalive interval and the keepalive timeout.
const KEEPALIVE_MIN: Duration = Duration::from_millis(100);

/// How much longer yamux's timeout for opening a stream is than the keepalive's interval plus timeout.
///
/// The margin is needed because the time that the keepalive really takes grows with the round-trip time.
const OPEN_MARGIN: Duration = Duration::from_secs(10);

/// Keepalive settings. `interval` is how long the peer may be silent before it is pinged, and `timeout` is how long to wait for the pong.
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

    /// Derives the keepalive from yamux settings, and extends its timeout so that interval plus timeout is at least `time`.
    ///
    /// The timeout is not extended if the user has set the interval or the timeout below yamux's default. Values above the defaults are
    /// extended like the defaults themselves, because a default cannot be distinguished from an explicit choice, and choosing a longer
    /// value must not make the connection close sooner.
    pub(crate) fn of(config: &Config, time: Duration) -> Self {
        let (interval, timeout) = (config.keepalive_interval, config.write_timeout);
        let unshortened = interval.filter(|interval| *interval >= KEEPALIVE_INTERVAL && timeout >= WRITE_TIMEOUT);
        Self { interval, timeout: unshortened.map_or(timeout, |interval| timeout.max(time.saturating_sub(interval))) }
    }

    /// Returns a copy of `config` that uses this keepalive.
    ///
    /// The timeout for opening a stream is raised above the keepalive's total time, so that it never fails a call to a silent peer before
    /// the keepalive does.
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
