//! The upstream settings in a `service-defaults` config entry. They configure how a service's proxies connect to the services that it
//! calls.

use proconsul_msgpack::{GoStr, Rest, Wire};

use crate::{GoDuration, List, proxy::MeshGatewayConfig};

/// Configures how a service's proxies connect to its upstreams, which are the services that it calls.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct UpstreamConfiguration {
    /// Settings for individual upstream services, which override `defaults`. Each element must name its upstream.
    pub overrides: List<UpstreamConfig>,
    /// Default settings for all upstream services. Their `name` must be empty.
    pub defaults: Option<UpstreamConfig>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// Configures how a service's proxies connect to one upstream service or, when used as defaults, to all upstream services.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct UpstreamConfig {
    /// The name of the upstream service. Must be empty in the defaults for all upstreams.
    #[wire(carrier)]
    pub name: GoStr,
    /// The name of the peered cluster that the upstream service is in. Empty for the local cluster.
    pub peer: GoStr,
    /// A complete Envoy listener, as JSON, that replaces the generated listener. Ignored if config entries customize the upstream's
    /// routing (its discovery chain).
    #[wire("EnvoyListenerJSON")]
    pub envoy_listener_json: GoStr,
    /// A complete Envoy cluster, as JSON, that replaces the generated cluster. Ignored if config entries customize the upstream's routing
    /// (its discovery chain).
    #[wire("EnvoyClusterJSON")]
    pub envoy_cluster_json: GoStr,
    /// The protocol of the upstream service: `tcp`, `http`, `http2` or `grpc`. If no protocol is configured here or elsewhere, `tcp` is
    /// used.
    pub protocol: GoStr,
    /// The timeout for connecting to an upstream instance, in milliseconds. Zero leaves it unset, and the default is 5000.
    pub connect_timeout_ms: i64,
    /// Limits on each proxy's concurrent connections and requests to the upstream service. If unset, the proxy's defaults apply.
    pub limits: Option<UpstreamLimits>,
    /// Outlier detection, which temporarily ejects failing instances from load balancing. If unset, the proxy's defaults apply.
    pub passive_health_check: Option<PassiveHealthCheck>,
    /// Whether traffic to the upstream service goes through a mesh gateway when it leaves the datacenter, and through which gateway.
    pub mesh_gateway: MeshGatewayConfig,
    /// Set to `exact_balance` to spread outbound connections evenly across the proxy's worker threads. If empty, they are not balanced.
    pub balance_outbound_connections: GoStr,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// Limits on one proxy's concurrent connections and requests to an upstream service. An unset limit means the proxy's default, and a
/// limit of zero allows none.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct UpstreamLimits {
    /// The maximum number of connections that the proxy opens to the upstream service at once.
    pub max_connections: Option<i64>,
    /// The maximum number of requests that may be queued waiting for a connection to the upstream service.
    pub max_pending_requests: Option<i64>,
    /// The maximum number of requests in flight to the upstream service. This matters for HTTP/2, where many requests share a connection.
    pub max_concurrent_requests: Option<i64>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// Settings for passive health checks (Envoy's outlier detection), with which a proxy temporarily ejects failing upstream instances from
/// load balancing.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct PassiveHealthCheck {
    /// The interval between outlier detection sweeps, which eject instances or return them to load balancing. Zero means the proxy's
    /// default.
    pub interval: GoDuration,
    /// The number of consecutive failures after which an instance is ejected from load balancing. Zero means the proxy's default.
    pub max_failures: u32,
    /// The probability, in percent, that an instance is actually ejected once it has returned too many consecutive 5xx responses.
    /// Defaults to 100.
    #[wire("EnforcingConsecutive5xx")]
    pub enforcing_consecutive_5xx: Option<u32>,
    /// The maximum percentage of the upstream's instances that may be ejected at once. Defaults to 10.
    pub max_ejection_percent: Option<u32>,
    /// The base duration of an ejection, which is multiplied by the number of times that the instance has been ejected. Defaults to 30
    /// seconds.
    pub base_ejection_time: Option<GoDuration>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}
