//! The `service-defaults` config entry, which holds default mesh settings for one service, and the `proxy-defaults` entry, which holds
//! default settings for all proxies.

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

/// The `service-defaults` config entry, which holds default mesh settings for all instances of a service.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceDefaults {
    /// The kind of the config entry, which is `service-defaults`.
    pub kind: ConfigEntryKind,
    /// The name of the service that these defaults apply to.
    #[wire(carrier)]
    pub name: GoStr,
    /// The service's protocol: `tcp`, `http`, `http2` or `grpc`. If empty, the protocol in `proxy-defaults` applies, or `tcp` if that has
    /// none.
    pub protocol: GoStr,
    /// Whether traffic is redirected to the service's proxies (transparent mode) or must be sent to their listeners explicitly (direct
    /// mode).
    pub mode: ProxyMode,
    /// Settings that apply when the service's proxies run in transparent mode.
    pub transparent_proxy: TransparentProxyConfig,
    /// Whether the service's proxies require mTLS on inbound connections (strict) or also accept other traffic (permissive).
    #[wire("MutualTLSMode")]
    pub mutual_tls_mode: MutualTlsMode,
    /// Whether the service's traffic to other datacenters goes through a mesh gateway, and through which gateway.
    pub mesh_gateway: MeshGatewayConfig,
    /// The HTTP paths that the service's proxies expose without mTLS, for example for health checks.
    pub expose: ExposeConfig,
    /// The TLS SNI that proxies send when they connect to this service, instead of the SNI that the mesh generates. It marks the service
    /// as external to the mesh.
    #[wire("ExternalSNI")]
    pub external_sni: GoStr,
    /// Configures how the service's proxies connect to its upstream services. Cannot be combined with `destination`.
    pub upstream_config: Option<UpstreamConfiguration>,
    /// The addresses and port of the service, if it is an external destination reached through a terminating gateway. Cannot be combined
    /// with `upstream_config`.
    pub destination: Option<DestinationConfig>,
    /// The maximum number of concurrent inbound connections to each of the service's proxies. Zero sets no limit.
    pub max_inbound_connections: i64,
    /// The timeout for a proxy to connect to its local service instance, in milliseconds. Zero leaves it unset, and the default is 5000.
    pub local_connect_timeout_ms: i64,
    /// The timeout for the local service instance to respond to an HTTP request, in milliseconds. Zero leaves it unset, and the proxy's
    /// default is 15000.
    pub local_request_timeout_ms: i64,
    /// Set to `exact_balance` to spread inbound connections evenly across the proxy's worker threads. If empty, they are not balanced.
    pub balance_inbound_connections: GoStr,
    /// Rate limits for requests to the service. This is a Consul Enterprise feature, so proconsul rejects an entry that sets it.
    pub rate_limits: Option<RateLimits>,
    /// Envoy extensions, which modify the generated Envoy configuration. They are applied in order.
    pub envoy_extensions: List<EnvoyExtension>,
    /// Arbitrary key/value metadata, set by the user.
    pub meta: Map<GoStr>,
    /// Hash of the config entry's content, which the server computes when it stores the entry. Zero if it has not been computed.
    pub hash: u64,
    /// The Raft indexes at which the config entry was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The addresses and port of a service outside the mesh, which transparent proxies reach through a terminating gateway.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct DestinationConfig {
    /// The destination's host names or IP addresses. At least one is required, and wildcards are not allowed.
    pub addresses: List<GoStr>,
    /// The destination's port, which is the same for all of its addresses.
    pub port: i64,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// Rate limits for requests to a service.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct RateLimits {
    /// Rate limits that apply to each service instance separately.
    pub instance_level: InstanceLevelRateLimits,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// Rate limits for inbound requests, which apply to each instance of a service separately.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct InstanceLevelRateLimits {
    /// The average number of requests per second that an instance accepts. Zero means no limit.
    pub requests_per_second: i64,
    /// The maximum number of requests in a burst, which is the size of the token bucket. If zero, it equals `requests_per_second`.
    pub requests_max_burst: i64,
    /// Rate limits for specific request paths, which override the instance's overall limit. The first route that matches is used.
    pub routes: List<InstanceLevelRouteRateLimits>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A rate limit for the requests to a service instance whose path matches. Exactly one of the three path fields must be set.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct InstanceLevelRouteRateLimits {
    /// Matches a request whose path equals this value.
    pub path_exact: GoStr,
    /// Matches a request whose path starts with this value.
    pub path_prefix: GoStr,
    /// Matches a request whose path matches this regular expression.
    pub path_regex: GoStr,
    /// The average number of matching requests per second that an instance accepts.
    pub requests_per_second: i64,
    /// The maximum number of matching requests in a burst. If zero, it equals `requests_per_second`.
    pub requests_max_burst: i64,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The `proxy-defaults` config entry, which holds default settings for all proxies. There is at most one, named `global`.
///
/// In every message, the entry is encoded separately and embedded as a msgpack byte string. See [`crate::Nested`].
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ProxyDefaults {
    /// The kind of the config entry, which is `proxy-defaults`.
    pub kind: ConfigEntryKind,
    /// The name of the entry, which must be `global`. The server fills it in if it is empty.
    #[wire(carrier)]
    pub name: GoStr,
    /// Free-form configuration that is passed to the proxies. Its `protocol` key also sets the default protocol of all services.
    pub config: Opaque,
    /// The default protocol of all services. The server copies it from the `protocol` key of `config` when it stores the entry.
    pub protocol: GoStr,
    /// Whether traffic is redirected to proxies (transparent mode) or must be sent to their listeners explicitly (direct mode).
    pub mode: ProxyMode,
    /// Settings that apply to proxies that run in transparent mode.
    pub transparent_proxy: TransparentProxyConfig,
    /// Whether proxies require mTLS on inbound connections (strict) or also accept other traffic (permissive).
    #[wire("MutualTLSMode")]
    pub mutual_tls_mode: MutualTlsMode,
    /// Whether traffic to other datacenters goes through a mesh gateway, and through which gateway.
    pub mesh_gateway: MeshGatewayConfig,
    /// The HTTP paths that proxies expose without mTLS, for example for health checks.
    pub expose: ExposeConfig,
    /// Configures the proxies' access logs.
    pub access_logs: AccessLogsConfig,
    /// Envoy extensions, which modify the generated Envoy configuration. They are applied in order.
    pub envoy_extensions: List<EnvoyExtension>,
    /// The default order of failover targets, which a `service-resolver` can override. This is a Consul Enterprise feature, but proconsul
    /// stores a valid policy given here.
    pub failover_policy: Option<FailoverPolicy>,
    /// The default preference for upstream instances in the caller's region and zone, which a `service-resolver` can override.
    ///
    /// This is a Consul Enterprise feature, so proconsul rejects a non-empty mode.
    pub prioritize_by_locality: Option<PrioritizeByLocality>,
    /// Arbitrary key/value metadata, set by the user.
    pub meta: Map<GoStr>,
    /// Hash of the config entry's content, which the server computes when it stores the entry. Zero if it has not been computed.
    pub hash: u64,
    /// The Raft indexes at which the config entry was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}
