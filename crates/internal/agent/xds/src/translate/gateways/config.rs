//! The keys of a gateway's `Config`.
use proconsul_entries::loose::{self, Mode};
use proconsul_envoy::{cluster::cluster::DiscoveryType, core::TcpKeepalive};
use proconsul_structs::{Map, service::ServiceAddress};
use prost_types::Duration;

use crate::{
    needs::Snapshot,
    translate::{
        Warnings,
        settings::{DEFAULT_CONNECT_TIMEOUT_MS, Keys},
        values::milliseconds,
    },
};

/// The settings that only gateways have.
pub(super) struct GatewaySettings {
    /// The addresses on which the gateway listens, in order of their names. No address occurs twice.
    pub(super) binds: Vec<Bind>,
    /// `envoy_dns_discovery_type`: how Envoy resolves the host names of instances.
    pub(super) dns_discovery: DiscoveryType,
    /// `connect_timeout_ms`, or its default.
    pub(super) connect_timeout: Duration,
    /// `envoy_gateway_remote_tcp_*`: TCP keepalive towards other datacenters, peers and the services of a terminating gateway.
    pub(super) keepalive: Option<TcpKeepalive>,
}

/// An address on which a gateway listens. Ingress gateways and API gateways use only the host.
pub(super) struct Bind {
    /// `default`, the tag of a tagged address, or the key in `envoy_gateway_bind_addresses`.
    pub(super) name: String,
    pub(super) host: String,
    pub(super) port: i64,
}

impl GatewaySettings {
    pub(super) fn read(snapshot: &Snapshot, warnings: &Warnings) -> Self {
        let keys = Keys::of(&snapshot.proxy.config, warnings);
        let is_strict = keys.text(&["envoy_dns_discovery_type"]).eq_ignore_ascii_case("strict_dns");
        let timeout_ms = keys.integer(&["connect_timeout_ms"]).filter(|timeout| *timeout > 0);
        let count = |key| keys.integer(&[key]).and_then(|count| u32::try_from(count).ok()).filter(|count| *count != 0);
        let keepalive = keys.flag(&["envoy_gateway_remote_tcp_enable_keepalive"]).then(|| TcpKeepalive {
            keepalive_time: count("envoy_gateway_remote_tcp_keepalive_time"),
            keepalive_interval: count("envoy_gateway_remote_tcp_keepalive_interval"),
            keepalive_probes: count("envoy_gateway_remote_tcp_keepalive_probes"),
        });
        Self {
            binds: binds(snapshot, &keys, warnings),
            dns_discovery: if is_strict { DiscoveryType::StrictDns } else { DiscoveryType::LogicalDns },
            connect_timeout: milliseconds(timeout_ms.unwrap_or(DEFAULT_CONNECT_TIMEOUT_MS)),
            keepalive,
        }
    }
}

/// Each key has a second, older spelling from the time when there were only mesh gateways.
fn binds(snapshot: &Snapshot, keys: &Keys<'_>, warnings: &Warnings) -> Vec<Bind> {
    let mut named: Vec<(String, ServiceAddress)> = Vec::new();
    if !keys.flag(&["envoy_gateway_no_default_bind", "envoy_mesh_gateway_no_default_bind"]) {
        let address = if snapshot.address.is_empty() { "0.0.0.0".into() } else { snapshot.address.clone() };
        named.push(("default".to_owned(), ServiceAddress { address, port: snapshot.port }));
    }
    if keys.flag(&["envoy_gateway_bind_tagged_addresses", "envoy_mesh_gateway_bind_tagged_addresses"]) {
        named.extend(snapshot.tagged_addresses.iter().map(|(tag, address)| (tag.to_string(), address.clone())));
    }
    if let Some(value) = keys.value(&["envoy_gateway_bind_addresses", "envoy_mesh_gateway_bind_addresses"]) {
        let listed = loose::decode::<Map<ServiceAddress>>(value, Mode::Blocks)
            .map_err(|_| "envoy_gateway_bind_addresses is not a map of objects with an address and a port");
        named
            .extend(warnings.ignoring(listed).into_iter().flatten().map(|(name, address)| (name.to_string(), address)));
    }
    named.sort_by(|left, right| left.0.cmp(&right.0));
    let mut binds = Vec::<Bind>::new();
    for (name, ServiceAddress { address, port }) in named {
        if !binds.iter().any(|bind| address == bind.host.as_str() && port == bind.port) {
            binds.push(Bind { name, host: address.to_string(), port });
        }
    }
    binds
}
