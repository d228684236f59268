//! Settings of a service's proxies for its upstreams.

use proconsul_msgpack::{GoStr, Rest, Wire};

use crate::{GoDuration, List, proxy::MeshGatewayConfig};

/// Settings of a service's proxies for its upstreams.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct UpstreamConfiguration {
    /// Settings for single upstreams; each has a name.
    pub overrides: List<UpstreamConfig>,
    /// Settings for all others; they have no name.
    pub defaults: Option<UpstreamConfig>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Settings of a service's proxies for one upstream, or for all.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct UpstreamConfig {
    /// The upstream's name. Empty in defaults.
    #[wire(carrier)]
    pub name: GoStr,
    /// Peered cluster of the upstream. Empty: our own.
    pub peer: GoStr,
    /// A whole Envoy listener, as JSON, in place of the generated one. Not looked at where a discovery chain is.
    #[wire("EnvoyListenerJSON")]
    pub envoy_listener_json: GoStr,
    /// A whole Envoy cluster, as JSON, in place of the generated one. Not looked at where a discovery chain is.
    #[wire("EnvoyClusterJSON")]
    pub envoy_cluster_json: GoStr,
    /// Protocol the upstream speaks: `tcp`, `http`, `http2`, `grpc`. Empty: tcp.
    pub protocol: GoStr,
    /// Time limit for connecting, in milliseconds. Zero: 5000.
    pub connect_timeout_ms: i64,
    /// Limits on the connections and requests of one proxy to it at once. Nil: the proxy's own defaults.
    pub limits: Option<UpstreamLimits>,
    /// Passive health check, which leaves out failing instances for a while. Nil: none.
    pub passive_health_check: Option<PassiveHealthCheck>,
    /// Use of mesh gateways by traffic to it that leaves the datacenter.
    pub mesh_gateway: MeshGatewayConfig,
    /// `exact_balance` spreads connections evenly over the proxy's threads; empty does not.
    pub balance_outbound_connections: GoStr,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Limits on the connections and requests of one proxy to an upstream at once. Nil: the proxy's own default; zero: nothing at
/// all.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct UpstreamLimits {
    /// Connections.
    pub max_connections: Option<i64>,
    /// Requests that wait for a connection.
    pub max_pending_requests: Option<i64>,
    /// Requests under way. Counts for HTTP/2, where they share a connection.
    pub max_concurrent_requests: Option<i64>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Passive health check: a proxy leaves an instance out for a while because of its answers.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct PassiveHealthCheck {
    /// Time between two looks, at each of which instances are left out or taken back. Zero: the proxy's default.
    pub interval: GoDuration,
    /// Failures in a row that leave an instance out. Zero: the proxy's default.
    pub max_failures: u32,
    /// Chance, in percent, that an instance with that many failures is in fact left out. Nil: 100.
    #[wire("EnforcingConsecutive5xx")]
    pub enforcing_consecutive_5xx: Option<u32>,
    /// Maximum share of the instances that may be left out, in percent; one always may. Nil: 10.
    pub max_ejection_percent: Option<u32>,
    /// Time for which an instance is left out, multiplied by how often it has been. Nil: 30 s.
    pub base_ejection_time: Option<GoDuration>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}
