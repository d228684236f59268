//! Settings, under the names of Consul's configuration.
use std::{collections::BTreeMap, time::Duration};

use crate::name;

/// The `dns_config` block, and the domains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `domain` and `alt_domain`.
    pub domains: Domains,
    /// The server's own datacenter.
    pub datacenter: String,
    /// `node_ttl`: time to live of a node's address.
    pub node_ttl: Duration,
    /// `service_ttl`: the same for services.
    pub service_ttl: ServiceTtl,
    /// `only_passing`: instances with a warning are left out.
    pub only_passing: bool,
    /// `enable_truncate`: sets the truncation flag of an answer from which records were dropped.
    pub enable_truncate: bool,
    /// `udp_answer_limit`: the most records in an answer over UDP to a request without options; never more than 8.
    pub udp_answer_limit: usize,
    /// `a_record_limit`: the most addresses in an answer; 0: no limit.
    pub a_record_limit: usize,
    /// `enable_additional_node_meta_txt`: adds the metadata of nodes as TXT records.
    pub node_meta_txt: bool,
    /// `disable_compression`: names are written in full.
    pub disable_compression: bool,
    /// `soa`.
    pub soa: Soa,
}

/// Consul's domains, in lowercase and with the final dot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Domains {
    own: String,
    alt: Option<String>,
}

impl Domains {
    /// Makes the domains; the final dots may be absent. An empty `domain` is the default, an empty `alt_domain` none.
    pub fn new(domain: &str, alt_domain: &str) -> Self {
        let whole = |domain: &str| {
            let domain = domain.trim_end_matches('.');
            (!domain.is_empty()).then(|| name::whole(&domain.to_lowercase()))
        };
        Self { own: whole(domain).unwrap_or_else(|| "consul.".into()), alt: whole(alt_domain) }
    }
}

/// Time to live of answers about services: by name, or by prefix (`web-*`).
pub type ServiceTtl = BTreeMap<String, Duration>;

/// The numbers of the SOA record, in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Soa {
    /// `refresh`.
    pub refresh: u32,
    /// `retry`.
    pub retry: u32,
    /// `expire`.
    pub expire: u32,
    /// `min_ttl`.
    pub min_ttl: u32,
}

impl Default for Soa {
    fn default() -> Self {
        Self { refresh: 3600, retry: 600, expire: 86400, min_ttl: 0 }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            domains: Domains::new("", ""),
            datacenter: "dc1".into(),
            node_ttl: Duration::ZERO,
            service_ttl: ServiceTtl::new(),
            only_passing: false,
            enable_truncate: false,
            udp_answer_limit: 3,
            a_record_limit: 0,
            node_meta_txt: true,
            disable_compression: false,
            soa: Soa::default(),
        }
    }
}

impl Settings {
    /// `domain`, in lowercase and with the final dot.
    pub fn domain(&self) -> &str {
        &self.domains.own
    }

    /// `alt_domain`, in lowercase and with the final dot.
    pub fn alt_domain(&self) -> Option<&str> {
        self.domains.alt.as_deref()
    }

    /// Time to live of an answer about a service, in seconds: the TTL set for its name, or else for the longest prefix.
    pub(crate) fn ttl_of(&self, service: &str) -> u32 {
        let by_name = || self.service_ttl.iter().find(|(name, _)| *name == service && !name.ends_with('*'));
        let by_prefix = || {
            let prefixes = self.service_ttl.iter().filter_map(|(name, ttl)| Some((name.strip_suffix('*')?, ttl)));
            prefixes.filter(|(prefix, _)| service.starts_with(prefix)).max_by_key(|(prefix, _)| prefix.len())
        };
        let found = by_name().map(|(_, ttl)| ttl).or_else(|| by_prefix().map(|(_, ttl)| ttl));
        found.map_or(0, |ttl| seconds(*ttl))
    }

    pub(crate) fn node_ttl(&self) -> u32 {
        seconds(self.node_ttl)
    }
}

fn seconds(ttl: Duration) -> u32 {
    ttl.as_secs() as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_to_live_is_that_of_the_name_or_of_the_longest_prefix() {
        let pairs = [("web", 1), ("web-*", 2), ("web-a*", 3), ("*", 4)];
        let service_ttl = pairs.map(|(name, ttl)| (name.to_owned(), Duration::from_secs(ttl))).into();
        let settings = Settings { service_ttl, ..Settings::default() };
        for (service, expected) in [("web", 1), ("web-b", 2), ("web-ab", 3), ("db", 4)] {
            assert_eq!(settings.ttl_of(service), expected, "{service}");
        }
        assert_eq!(Settings::default().ttl_of("web"), 0);
    }

    #[test]
    fn domains_are_made_whole() {
        let domains = |domain, alt: &str| {
            let Domains { own, alt } = Domains::new(domain, alt);
            (own, alt)
        };
        assert_eq!(domains("", ""), ("consul.".into(), None));
        assert_eq!(domains("Example.ORG", "alt."), ("example.org.".into(), Some("alt.".into())));
    }
}
