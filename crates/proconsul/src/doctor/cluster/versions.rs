//! Versions of Consul in a cluster, and the features of newer versions that proconsul does not understand.
//!
//! Every version comes from a member's gossip tag `build`: a server's by way of autopilot, an agent's by way of its node's metadata.
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

use proconsul_server::{CONSUL_VERSION, is_newer_consul};
use proconsul_state::{Peer, Tables, WatchSet};
use proconsul_structs::{node::Node, operator::AutopilotServerHealth};

use crate::doctor::finding::{Cause, Finding, note, problem, warning};

/// Key of the agent's version in a node's metadata.
const NODE_VERSION: &str = "consul-version";

/// Tagged address of a service's virtual IP. Consul 2.0 appends `:PORT` for each named port.
const VIRTUAL_IP: &str = "consul-virtual";

/// Number of names that a finding lists.
const NAMES_SHOWN_MAX: usize = 5;

/// A server or a client agent.
#[derive(Debug)]
pub(super) struct Agent {
    name: String,
    version: String,
    is_server: bool,
    has_ipv6: bool,
}

/// Services whose virtual IPs only a newer Consul assigns.
#[derive(Debug, Default)]
pub(super) struct NewerAddresses {
    ipv6: BTreeSet<String>,
    per_port: BTreeSet<String>,
}

impl NewerAddresses {
    pub(super) fn of(tables: &Tables) -> Self {
        let mut found = Self::default();
        for instance in tables.services(Peer::LOCAL, &mut WatchSet::off()).1 {
            for (tag, address) in instance.service_tagged_addresses.iter().flatten() {
                let tag = tag.to_str_lossy();
                let Some(port) = tag.strip_prefix(VIRTUAL_IP) else { continue };
                if port.starts_with(':') {
                    found.per_port.insert(instance.service_name.to_string());
                } else if port.is_empty() && is_ipv6(&address.address.to_str_lossy()) {
                    found.ipv6.insert(instance.service_name.to_string());
                }
            }
        }
        found
    }
}

/// Lists the servers, and the other nodes that have an agent.
pub(super) fn agents<'n>(servers: &[AutopilotServerHealth], nodes: impl Iterator<Item = &'n Node>) -> Vec<Agent> {
    let server = |server: &AutopilotServerHealth| Agent {
        name: server.name.to_string(),
        version: server.version.to_string(),
        is_server: true,
        has_ipv6: is_ipv6(&server.address.to_str_lossy()),
    };
    let client = |node: &Node| {
        let version = node.meta.as_ref()?.get(NODE_VERSION.as_bytes())?.to_string();
        let has_ipv6 = is_ipv6(&node.address.to_str_lossy());
        Some(Agent { name: node.node.to_string(), version, is_server: false, has_ipv6 })
    };
    let clients = nodes.filter(|node| servers.iter().all(|server| server.name != node.node)).filter_map(client);
    servers.iter().map(server).chain(clients).filter(|agent| !agent.version.is_empty()).collect()
}

/// Counts the servers, or the client agents, of each version.
pub(super) fn counts(agents: &[Agent], of_servers: bool) -> BTreeMap<&str, usize> {
    let mut counts = BTreeMap::new();
    for agent in agents.iter().filter(|agent| agent.is_server == of_servers) {
        *counts.entry(agent.version.as_str()).or_default() += 1;
    }
    counts
}

pub(super) fn diagnose(agents: &[Agent], addresses: &NewerAddresses) -> Vec<Finding> {
    let newer = |wanted: fn(&Agent) -> bool| {
        let agents = agents.iter().filter(|agent| wanted(agent) && is_newer_consul(&agent.version));
        listed(agents.map(|agent| format!("{} ({})", agent.name, agent.version)))
    };
    let keep = "keep Consul's servers; see docs/run/newer-consul.md";
    let servers = newer(|agent| agent.is_server).map(|names| {
        let what = format!(
            "servers run a newer Consul than {CONSUL_VERSION}: {names}. proconsul keeps their data, does not validate their new fields or \
             apply their feature gates, and leaves leadership to Consul while a Consul server votes"
        );
        warning(Cause::NewerVersion, what, "read docs/run/newer-consul.md before the last Consul server leaves")
    });
    let clients = newer(|agent| !agent.is_server).map(|names| {
        let what = format!(
            "agents run a newer Consul than {CONSUL_VERSION}: {names}. proconsul keeps what they register, and serves no method that was \
             added since; see docs/run/newer-consul.md"
        );
        note(Cause::NewerVersion, what, "")
    });
    let dual_stack = newer(|agent| agent.has_ipv6).or_else(|| listed(addresses.ipv6.iter().cloned())).map(|names| {
        let what = format!(
            "the dual-stack addressing of Consul 1.22 is in use, by {names}: proconsul does not understand it, and answers with IPv4 \
             virtual IPs where Consul has IPv6 ones"
        );
        problem(Cause::NewerFeature, what, keep)
    });
    let per_port = listed(addresses.per_port.iter().cloned()).map(|names| {
        let what = format!("the per-port virtual IPs of Consul 2.0 are in use, by {names}: proconsul assigns none");
        problem(Cause::NewerFeature, what, keep)
    });
    [dual_stack, per_port, servers, clients].into_iter().flatten().collect()
}

/// Joins the first names, and counts the rest; `None`: there are none.
pub(super) fn listed(mut names: impl Iterator<Item = String>) -> Option<String> {
    let shown = names.by_ref().take(NAMES_SHOWN_MAX).collect::<Vec<_>>().join(", ");
    match names.count() {
        0 => Some(shown).filter(|shown| !shown.is_empty()),
        more => Some(format!("{shown} and {more} more")),
    }
}

/// Returns whether an address, with or without a port, is IPv6.
fn is_ipv6(address: &str) -> bool {
    let ip = address.parse::<IpAddr>().or_else(|_| address.parse::<SocketAddr>().map(|address| address.ip()));
    ip.is_ok_and(|ip| ip.to_canonical().is_ipv6())
}

#[cfg(test)]
mod tests {
    use proconsul_msgpack::{from_slice, to_vec};
    use proconsul_state::Entry;
    use serde_json::json;

    use super::*;

    fn causes(findings: &[Finding]) -> String {
        findings.iter().map(|finding| finding.cause.label()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_newer_server_is_named_and_its_ipv6_address_means_dual_stack() {
        for (version, address, expected) in [
            ("1.21.9", "[2001:db8::1]:8300", ""),
            ("1.22.0", "192.0.2.1:8300", "newer-version"),
            ("2.0.1", "[2001:db8::1]:8300", "newer-feature newer-version"),
        ] {
            let server = AutopilotServerHealth {
                name: "c1".into(),
                version: version.into(),
                address: address.into(),
                ..Default::default()
            };
            let findings = diagnose(&agents(&[server], std::iter::empty()), &NewerAddresses::default());
            assert_eq!(causes(&findings), expected, "{version}");
            assert!(findings.iter().all(|finding| finding.what.contains(&format!("c1 ({version})"))));
        }
    }

    #[test]
    fn virtual_ips_of_newer_versions_are_found_in_the_catalog() {
        for (tag, address, expected) in [
            ("consul-virtual", "240.0.0.1", None),
            ("lan_ipv6", "2001:db8::1", None),
            ("consul-virtual", "2000::1", Some("dual-stack")),
            ("consul-virtual:http", "240.0.0.2", Some("per-port")),
        ] {
            let service = json!({"ID": "web", "Service": "web", "TaggedAddresses": {tag: {"Address": address}}});
            let request = to_vec(&json!({"Node": "n", "Address": "192.0.2.1", "Service": service})).unwrap();
            let (tables, _) = Tables::default().apply(1, &Entry::Register(from_slice(&request).unwrap()));
            let findings = diagnose(&[], &NewerAddresses::of(&tables));
            assert_eq!(findings.len(), usize::from(expected.is_some()), "{tag} {address}");
            assert!(
                expected.is_none_or(|feature| findings[0].what.contains(feature) && findings[0].what.contains("web"))
            );
        }
    }
}
