//! Parses the gossip tags of a server.
//!
//! Source: `metadata/server.go`.
use std::collections::BTreeMap;

use proconsul_msgpack::GoStr;
use proconsul_structs::service::{CONSUL_SERVICE, NodeService, Weights};

use super::version;

/// Names of the tags with the gRPC ports, and of the service's metadata about them.
const GRPC_PORTS: [&str; 2] = ["grpc_port", "grpc_tls_port"];

/// Tags of a server, those that its service shows.
pub(super) struct ServerTags {
    port: i64,
    raft_version: i64,
    version: String,
    non_voter: bool,
    read_replica: bool,
    /// Ports of [`GRPC_PORTS`]; 0: the port is off.
    grpc_ports: [i64; 2],
}

impl ServerTags {
    /// Parses the tags. `None`: the member is no server, or a tag is malformed, which Consul treats alike.
    pub(super) fn parse(tags: &BTreeMap<String, String>) -> Option<Self> {
        let tag = |name: &str| tags.get(name).map_or("", String::as_str);
        let number = |name: &str| tag(name).parse::<i64>().ok();
        let number_or_0 = |name: &str| if tags.contains_key(name) { number(name) } else { Some(0) };
        if tag("role") != "consul" || !tags.iter().all(|(name, value)| is_valid(name, value)) {
            return None;
        }
        number("vsn")?;
        number_or_0("expect")?;
        number_or_0("wan_join_port")?;
        let grpc_ports = GRPC_PORTS.map(|name| number(name).unwrap_or(0));
        if GRPC_PORTS.iter().any(|name| tags.contains_key(*name)) && grpc_ports.iter().all(|port| *port < 1) {
            return None;
        }
        Some(Self {
            port: number("port")?,
            raft_version: number_or_0("raft_vsn")?,
            version: version::of(tag("build"))?,
            non_voter: tag("nonvoter") == "1",
            read_replica: tag("read_replica") == "1",
            grpc_ports,
        })
    }

    /// The service `consul` that the leader registers for a server. `protocol`: see [`Member`](super::Member).
    pub(super) fn service(self, protocol: [u8; 3]) -> NodeService {
        let [minimum, maximum, current] = protocol.map(|version| version.to_string());
        let meta = [
            ("non_voter", self.non_voter.to_string()),
            ("raft_version", self.raft_version.to_string()),
            ("read_replica", self.read_replica.to_string()),
            ("serf_protocol_current", current),
            ("serf_protocol_max", maximum),
            ("serf_protocol_min", minimum),
            ("version", self.version),
        ];
        let grpc_ports = GRPC_PORTS.into_iter().zip(self.grpc_ports).filter(|(_, port)| *port > 0);
        let meta = meta.into_iter().chain(grpc_ports.map(|(name, port)| (name, port.to_string())));
        NodeService {
            id: GoStr::from_static(CONSUL_SERVICE),
            service: GoStr::from_static(CONSUL_SERVICE),
            port: self.port,
            weights: Some(Weights { passing: 1, warning: 1 }),
            meta: Some(meta.map(|(key, value)| (GoStr::from_static(key), value.into())).collect()),
            ..NodeService::default()
        }
    }
}

/// False for a malformed feature flag or segment address.
fn is_valid(name: &str, value: &str) -> bool {
    let is_number = |text: &str| text.parse::<i64>().is_ok();
    if name.starts_with("sl_") {
        return value.rsplit_once(':').is_some_and(|(_, port)| is_number(port));
    }
    !name.starts_with("ft_") || is_number(value)
}
