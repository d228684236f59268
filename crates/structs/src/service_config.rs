//! ConfigEntry.ResolveServiceConfig: settings of one service's proxies, merged from configuration entries.

use proconsul_msgpack::{GoStr, Wire};

use crate::{
    List, Map, Nested,
    config_entry::{DestinationConfig, RateLimits},
    exported::PeeredServiceName,
    proxy::{
        AccessLogsConfig, EnvoyExtension, ExposeConfig, MeshGatewayConfig, MutualTlsMode, Opaque, ProxyMode,
        TransparentProxyConfig,
    },
    query::{QueryMeta, QueryOptions},
    rpc::{has_query_meta, rpc_info},
};

/// `ConfigEntry.ResolveServiceConfig`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceConfigRequest {
    /// The service.
    pub name: GoStr,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Use of mesh gateways by traffic to other datacenters, as the proxy's own registration has it.
    pub mesh_gateway: MeshGatewayConfig,
    /// Mode in which traffic reaches the proxy, as its own registration has it.
    pub mode: ProxyMode,
    /// Services that it calls.
    pub upstream_service_names: List<PeeredServiceName>,
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Answer of `ConfigEntry.ResolveServiceConfig`. On the wire it is one raw that holds its encoding.
pub type ServiceConfigResponse = Nested<ServiceConfig>;

/// Settings of one service's proxies, merged from configuration entries.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceConfig {
    /// Settings that only proxies understand, and `protocol`.
    pub proxy_config: Opaque,
    /// Settings of its proxies for its upstreams. The upstream `*` is for all others.
    pub upstream_configs: List<OpaqueUpstreamConfig>,
    /// Use of mesh gateways by traffic to other datacenters.
    pub mesh_gateway: MeshGatewayConfig,
    /// Paths that its proxies expose without mutual TLS.
    pub expose: ExposeConfig,
    /// Settings for the transparent mode.
    pub transparent_proxy: TransparentProxyConfig,
    /// Acceptance of connections without mutual TLS by its proxies.
    #[wire("MutualTLSMode")]
    pub mutual_tls_mode: MutualTlsMode,
    /// Mode in which traffic reaches its proxies.
    pub mode: ProxyMode,
    /// Its addresses and port, if it is outside the mesh.
    pub destination: DestinationConfig,
    /// Access logs of its proxies.
    pub access_logs: AccessLogsConfig,
    /// Rate limits for requests to it.
    pub rate_limits: RateLimits,
    /// Metadata of its `service-defaults`.
    pub meta: Map<GoStr>,
    /// Changes to the generated Envoy configuration, in order.
    pub envoy_extensions: List<EnvoyExtension>,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Settings of proxies for one upstream.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct OpaqueUpstreamConfig {
    /// The upstream.
    pub upstream: PeeredServiceName,
    /// Its settings: the fields of [`crate::config_entry::UpstreamConfig`], with names like `connect_timeout_ms`.
    pub config: Opaque,
}

rpc_info!(query: ServiceConfigRequest);
has_query_meta!(ServiceConfigResponse);
