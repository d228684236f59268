//! Consul's rules for the number of xDS streams that a server accepts, and for the rate of updates. It does no I/O, and the caller passes
//! the time.
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

/// A proxy that this server has been rejecting for this long is accepted above the limit: no other server has taken it.
pub(crate) const REFUSAL_TIME_MAX: Duration = Duration::from_secs(60);

/// The counts from which a server's limit follows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Load {
    /// Sidecars and gateways in the catalog.
    pub proxies: u64,
    /// Healthy servers of the datacenter that have a gRPC port.
    pub servers: u64,
}

impl Load {
    /// Creates the counts.
    pub fn new(proxies: u64, servers: u64) -> Self {
        Self { proxies, servers }
    }

    /// Streams that one server accepts: its share of the proxies and a tenth more. `None`: there is no other server to take a stream.
    pub fn limit(self) -> Option<u64> {
        (self.servers > 1 && self.proxies > 0).then(|| (self.proxies as f64 / self.servers as f64 * 1.1).ceil() as u64)
    }

    /// Time between two drained streams: a second up to 767 proxies, and a tenth of a second from 2,816.
    pub(crate) fn drain_interval(self) -> Duration {
        let per_second = (self.proxies / 256).saturating_sub(1).clamp(1, 10);
        Duration::from_millis(1000 / per_second)
    }
}

/// The proxies that were rejected recently. Only registered proxies with a valid token get here, so the catalog bounds their number.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    /// First and latest refusal, by node and service ID.
    times: HashMap<(String, String), (Instant, Instant)>,
}

impl Refusals {
    /// Records an attempt above the limit. Returns true if the proxy has kept coming back for [`REFUSAL_TIME_MAX`].
    pub(super) fn is_stranded(&mut self, node: &str, id: &str, now: Instant) -> bool {
        let (first, latest) = self.times.entry((node.to_owned(), id.to_owned())).or_insert((now, now));
        if now - *latest > REFUSAL_TIME_MAX {
            *first = now;
        }
        *latest = now;
        now - *first >= REFUSAL_TIME_MAX
    }

    /// Forgets the proxies that have not come back.
    pub(super) fn expire(&mut self, now: Instant) {
        self.times.retain(|_, (_, latest)| now - *latest <= REFUSAL_TIME_MAX);
        self.times.shrink_to(2 * self.times.len());
    }
}

/// Spaces configuration updates evenly, for `xds.update_max_per_second`.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// Zero: no limit.
    interval: Duration,
    next: Option<Instant>,
}

impl Pace {
    /// Sets the rate, and cancels the turns that were reserved. `None`, and a rate that is not positive, mean no limit.
    pub(super) fn set_rate(&mut self, per_second: Option<f64>) {
        /// Longest interval, so that a tiny rate cannot overflow an instant.
        const INTERVAL_MAX: Duration = Duration::from_secs(3600);
        let interval = |rate: f64| Duration::try_from_secs_f64(rate.recip()).unwrap_or(INTERVAL_MAX).min(INTERVAL_MAX);
        *self = Self { interval: per_second.filter(|rate| *rate > 0.0).map(interval).unwrap_or_default(), next: None };
    }

    /// Reserves a turn, and returns its time; `None`: now.
    pub(super) fn reserve(&mut self, now: Instant) -> Option<Instant> {
        let turn = self.next.filter(|next| *next > now && !self.interval.is_zero());
        self.next = Some(turn.unwrap_or(now) + self.interval);
        turn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_a_share_and_a_tenth_unless_the_server_is_alone() {
        for (proxies, servers, limit, interval_ms) in [
            (0, 3, None, 1000),
            (100, 0, None, 1000),
            (100, 1, None, 1000),
            (1, 3, Some(1), 1000),
            (9, 3, Some(4), 1000),
            (767, 2, Some(422), 1000),
            (768, 2, Some(423), 500),
            (2816, 5, Some(620), 100),
            (9999, 3, Some(3667), 100),
        ] {
            let load = Load::new(proxies, servers);
            assert_eq!((load.limit(), load.drain_interval().as_millis()), (limit, interval_ms), "{load:?}");
        }
    }

    #[test]
    fn only_a_proxy_that_keeps_coming_back_is_stranded() {
        let (mut refusals, start) = (Refusals::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        for (id, seconds, expected) in
            [("a", 0, false), ("b", 0, false), ("a", 30, false), ("a", 60, true), ("b", 61, false), ("a", 200, false)]
        {
            assert_eq!(refusals.is_stranded("node", id, at(seconds)), expected, "{id} at {seconds}");
        }
        refusals.expire(at(300));
        assert!(refusals.times.is_empty());
    }

    #[test]
    fn updates_take_turns_only_at_a_configured_rate() {
        let (mut pace, now) = (Pace::default(), Instant::now());
        for unlimited in [None, Some(0.0), Some(-1.0), Some(f64::NAN), Some(f64::INFINITY)] {
            pace.set_rate(unlimited);
            assert_eq!([pace.reserve(now), pace.reserve(now)], [None, None], "{unlimited:?}");
        }
        pace.set_rate(Some(4.0));
        let after = |ms| Some(now + Duration::from_millis(ms));
        assert_eq!([pace.reserve(now), pace.reserve(now), pace.reserve(now)], [None, after(250), after(500)]);
        assert_eq!(pace.reserve(now + Duration::from_secs(1)), None);
    }
}
