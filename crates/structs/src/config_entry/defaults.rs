//! `service-defaults` and `proxy-defaults`: settings of one service, and of all proxies.

use proconsul_msgpack::{GoStr, Rest, Wire};

use super::{ConfigEntryKind, FailoverPolicy, PrioritizeByLocality, UpstreamConfiguration};
use crate::{
    List, Map,
    proxy::{
        AccessLogsConfig, EnvoyExtension, ExposeConfig, MeshGatewayConfig, MutualTlsMode, Opaque, ProxyMode,
        TransparentProxyConfig,
    },
    raft::RaftIndex,
};

/// `service-defaults`: settings of all instances of a service, under its name.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceDefaults {
    /// `service-defaults`.
    pub kind: ConfigEntryKind,
    /// The service.
    #[wire(carrier)]
    pub name: GoStr,
    /// Protocol it speaks: `tcp`, `http`, `http2`, `grpc`. Empty: what `proxy-defaults` say, else tcp.
    pub protocol: GoStr,
    /// Mode in which traffic reaches its proxies.
    pub mode: ProxyMode,
    /// Settings for the transparent mode.
    pub transparent_proxy: TransparentProxyConfig,
    /// Acceptance of connections without mutual TLS by its proxies.
    #[wire("MutualTLSMode")]
    pub mutual_tls_mode: MutualTlsMode,
    /// Use of mesh gateways by its traffic to other datacenters.
    pub mesh_gateway: MeshGatewayConfig,
    /// Paths that its proxies expose without mutual TLS.
    pub expose: ExposeConfig,
    /// Server name by which it is called, in place of the mesh's own: for what is reached through a gateway.
    #[wire("ExternalSNI")]
    pub external_sni: GoStr,
    /// Settings of its proxies for its upstreams. Excludes `destination`.
    pub upstream_config: Option<UpstreamConfiguration>,
    /// Its addresses and port, if it is outside the mesh. Excludes `upstream_config`.
    pub destination: Option<DestinationConfig>,
    /// Maximum number of connections that each proxy takes at once. Zero: unlimited.
    pub max_inbound_connections: i64,
    /// Time limit for the proxy to connect to its instance, in milliseconds. Zero: 5000.
    pub local_connect_timeout_ms: i64,
    /// Time limit for the instance to answer an HTTP request, in milliseconds. Zero: 15000 in the proxy.
    pub local_request_timeout_ms: i64,
    /// `exact_balance` spreads connections evenly over the proxy's threads; empty does not.
    pub balance_inbound_connections: GoStr,
    /// Rate limits for requests to it. Only where the edition has them.
    pub rate_limits: Option<RateLimits>,
    /// Changes to the generated Envoy configuration, in order.
    pub envoy_extensions: List<EnvoyExtension>,
    /// Metadata.
    pub meta: Map<GoStr>,
    /// A digest of its content, which the server makes. Zero: none made yet.
    pub hash: u64,
    /// Raft indexes of its creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// A service outside the mesh, by address.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct DestinationConfig {
    /// Host names or IP addresses, without `*`. At least one in an entry.
    pub addresses: List<GoStr>,
    /// Port at all these addresses.
    pub port: i64,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Rate limits for requests to a service.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct RateLimits {
    /// Limits for each instance.
    pub instance_level: InstanceLevelRateLimits,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Rate limits for requests to each instance.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct InstanceLevelRateLimits {
    /// Requests per second, on average. Zero: any number.
    pub requests_per_second: i64,
    /// Requests at once, at least as many as per second. Zero: as many.
    pub requests_max_burst: i64,
    /// Other limits for single paths, of which the first that fits counts.
    pub routes: List<InstanceLevelRouteRateLimits>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Rate limits for requests with a certain path. One of the paths is set.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct InstanceLevelRouteRateLimits {
    /// The whole path.
    pub path_exact: GoStr,
    /// Beginning of the path.
    pub path_prefix: GoStr,
    /// A regular expression for the path.
    pub path_regex: GoStr,
    /// See [`InstanceLevelRateLimits::requests_per_second`].
    pub requests_per_second: i64,
    /// See [`InstanceLevelRateLimits::requests_max_burst`].
    pub requests_max_burst: i64,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// `proxy-defaults`: settings of all proxies, under the name `global`.
///
/// On the wire it is one raw that holds its encoding, wherever it stands: see [`crate::Nested`].
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ProxyDefaults {
    /// `proxy-defaults`.
    pub kind: ConfigEntryKind,
    /// `global`.
    #[wire(carrier)]
    pub name: GoStr,
    /// Settings that only proxies understand, and `protocol`.
    pub config: Opaque,
    /// The `protocol` in `config`, which the server copies.
    pub protocol: GoStr,
    /// Mode in which traffic reaches proxies.
    pub mode: ProxyMode,
    /// Settings for the transparent mode.
    pub transparent_proxy: TransparentProxyConfig,
    /// Acceptance of connections without mutual TLS by proxies.
    #[wire("MutualTLSMode")]
    pub mutual_tls_mode: MutualTlsMode,
    /// Use of mesh gateways by traffic to other datacenters.
    pub mesh_gateway: MeshGatewayConfig,
    /// Paths that proxies expose without mutual TLS.
    pub expose: ExposeConfig,
    /// Access logs of proxies.
    pub access_logs: AccessLogsConfig,
    /// Changes to the generated Envoy configuration, in order.
    pub envoy_extensions: List<EnvoyExtension>,
    /// Choice of failovers among their targets, unless a `service-resolver` says. Only where the edition has it.
    pub failover_policy: Option<FailoverPolicy>,
    /// Preference for near instances, unless a `service-resolver` says. Only where the edition has it.
    pub prioritize_by_locality: Option<PrioritizeByLocality>,
    /// Metadata.
    pub meta: Map<GoStr>,
    /// A digest of its content, which the server makes. Zero: none made yet.
    pub hash: u64,
    /// Raft indexes of its creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}
