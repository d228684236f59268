//! Reserves the host names by which agents, peers and other datacenters verify a server. Some of them trust the mesh's CA, so any other
//! leaf with such a name could pose as a server.
use crate::Services;

/// Labels that DNS and gateways put before the domain, as in `server.service.consul` and `*.ingress.consul`. They are no datacenters.
const LOOKUP_KINDS: [&str; 7] = ["api-gateway", "connect", "ingress", "node", "query", "service", "virtual"];

/// `[NODE.]server.DATACENTER.DOMAIN` and `server.DATACENTER.peering.TRUST-DOMAIN`, for every datacenter, since all share the CA.
pub(super) struct ServerNames {
    /// What follows the datacenter, in lower case and with a leading dot.
    suffixes: [String; 2],
    datacenter: String,
}

impl ServerNames {
    pub(super) fn of(services: &Services, trust_domain: &str) -> Self {
        Self::new(&services.context.datacenter.to_str_lossy(), &services.features.connect.domain, trust_domain)
    }

    fn new(datacenter: &str, domain: &str, trust_domain: &str) -> Self {
        let domain = Some(domain.trim_matches('.')).filter(|domain| !domain.is_empty()).unwrap_or("consul");
        let suffixes = [format!(".{domain}"), format!(".peering.{trust_domain}")];
        Self {
            suffixes: suffixes.map(|suffix| suffix.to_ascii_lowercase()),
            datacenter: datacenter.to_ascii_lowercase(),
        }
    }

    /// True if a certificate with this DNS name, which may be a wildcard, is valid for a server.
    pub(super) fn matches(&self, name: &str) -> bool {
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        let mut parts = self.suffixes.iter().filter_map(|suffix| name.strip_suffix(suffix)?.rsplit_once('.'));
        parts.any(|(host, datacenter)| {
            let is_wildcard = host.contains('*') && !host.contains('.');
            (is_wildcard || host == "server" || host.ends_with(".server"))
                && (datacenter == self.datacenter || !LOOKUP_KINDS.contains(&datacenter))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_follow_the_domain_and_the_datacenter() {
        let names = ServerNames::new("ingress", "Corp.Example.", "t.consul");
        for name in ["server.east.corp.example", "s*.east.corp.example", "*.ingress.corp.example"] {
            assert!(names.matches(name), "{name}");
        }
        for name in ["server.east.consul", "server.corp.example", "*.corp.example", "webserver.east.corp.example"] {
            assert!(!names.matches(name), "{name}");
        }
    }
}
