//! Settings of the DNS ports, of recursion, and of the consistency of lookups.
use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// Port of a recursor whose address names none.
const RECURSOR_PORT: u16 = 53;

/// Settings that do not change how a response is built from the catalog. Those that do are [`Settings`](crate::Settings).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListenerSettings {
    /// Addresses to listen on, for UDP and TCP. With port 0 the operating system picks one port for both.
    pub addresses: Vec<SocketAddr>,
    /// `recursors`: servers for names outside Consul's domains, as `host:port`. See [`recursor_address`].
    pub recursors: Vec<String>,
    /// `dns_config.recursor_strategy`.
    pub recursor_strategy: RecursorStrategy,
    /// `dns_config.recursor_timeout`: time that one recursor has for its response.
    pub recursor_timeout: Duration,
    /// `dns_config.allow_stale`: any server may answer a lookup, not only the leader.
    pub allow_stale: bool,
    /// `dns_config.max_stale`: a lookup goes to the leader if the server has not heard from the leader for this long.
    pub max_stale: Duration,
    /// `dns_config.use_cache`: lookups are answered from local data even without `allow_stale`. A server's cache is its state store.
    pub use_cache: bool,
    /// `dns_config.cache_max_age`: with `use_cache`, a further limit like `max_stale`; zero: none.
    pub cache_max_age: Duration,
    /// `translate_wan_addrs`: nodes and services of other datacenters are given by their WAN addresses.
    pub translate_wan_addrs: bool,
}

/// Order in which recursors are tried.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum RecursorStrategy {
    /// In the order of the configuration.
    #[default]
    Sequential,
    /// In a new random order for each query.
    Random,
}

impl Default for ListenerSettings {
    fn default() -> Self {
        Self {
            addresses: Vec::new(),
            recursors: Vec::new(),
            recursor_strategy: RecursorStrategy::default(),
            recursor_timeout: Duration::from_secs(2),
            allow_stale: true,
            max_stale: Duration::from_secs(87600 * 3600),
            use_cache: false,
            cache_max_age: Duration::ZERO,
            translate_wan_addrs: false,
        }
    }
}

impl ListenerSettings {
    /// Returns the age up to which a server's own data may answer a lookup; `None`: only the leader answers.
    pub(crate) fn staleness_max(&self) -> Option<Duration> {
        if self.use_cache && !self.cache_max_age.is_zero() {
            return Some(self.max_stale.min(self.cache_max_age));
        }
        (self.allow_stale || self.use_cache).then_some(self.max_stale)
    }
}

/// Adds port 53 to an element of `recursors` that has no port.
pub fn recursor_address(written: &str) -> String {
    match written.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>() {
        Ok(address) => SocketAddr::new(address, RECURSOR_PORT).to_string(),
        Err(_) if written.contains(':') => written.to_owned(),
        Err(_) => format!("{written}:{RECURSOR_PORT}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recursor_without_a_port_gets_port_53() {
        for (written, expected) in [
            ("10.0.0.1", "10.0.0.1:53"),
            ("10.0.0.1:5353", "10.0.0.1:5353"),
            ("::1", "[::1]:53"),
            ("[::1]", "[::1]:53"),
            ("[::1]:5353", "[::1]:5353"),
            ("dns.example", "dns.example:53"),
        ] {
            assert_eq!(recursor_address(written), expected);
        }
    }

    #[test]
    fn the_cache_allows_stale_lookups_up_to_its_age() {
        let seconds = Duration::from_secs;
        let strict = ListenerSettings { allow_stale: false, max_stale: seconds(9), ..ListenerSettings::default() };
        assert_eq!(strict.staleness_max(), None);
        let cached = ListenerSettings { use_cache: true, ..strict };
        assert_eq!(cached.staleness_max(), Some(seconds(9)));
        assert_eq!(ListenerSettings { cache_max_age: seconds(2), ..cached }.staleness_max(), Some(seconds(2)));
    }
}
