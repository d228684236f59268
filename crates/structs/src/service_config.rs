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

/// Request of `ConfigEntry.ResolveServiceConfig`, which merges the config entries that apply to one service's proxies.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceConfigRequest {
    /// The service.
    pub name: GoStr,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The mesh gateway settings from the proxy's own registration.
    pub mesh_gateway: MeshGatewayConfig,
    /// The proxy mode (transparent or direct) from the proxy's own registration.
    pub mode: ProxyMode,
    /// The service's upstreams: the services that it calls.
    pub upstream_service_names: List<PeeredServiceName>,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Reply of `ConfigEntry.ResolveServiceConfig`. It is encoded twice: on the wire, one msgpack raw value holds the struct's encoding.
pub type ServiceConfigResponse = Nested<ServiceConfig>;

/// Settings of one service's proxies, merged from configuration entries.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceConfig {
    /// The opaque proxy configuration, which also carries the service's `protocol`.
    pub proxy_config: Opaque,
    /// The configuration for each upstream. The entry for the upstream `*` applies to all upstreams without their own entry.
    pub upstream_configs: List<OpaqueUpstreamConfig>,
    /// Whether and how traffic to other datacenters is routed through mesh gateways.
    pub mesh_gateway: MeshGatewayConfig,
    /// HTTP paths that the service's proxies expose without mutual TLS.
    pub expose: ExposeConfig,
    /// Settings that apply when the proxy runs in transparent proxy mode.
    pub transparent_proxy: TransparentProxyConfig,
    /// Whether the service's proxies accept inbound connections that do not use mutual TLS.
    #[wire("MutualTLSMode")]
    pub mutual_tls_mode: MutualTlsMode,
    /// The mode (transparent or direct) of the service's proxies.
    pub mode: ProxyMode,
    /// The service's addresses and port, if it is a destination outside the service mesh.
    pub destination: DestinationConfig,
    /// Access log settings of the service's proxies.
    pub access_logs: AccessLogsConfig,
    /// Rate limits for requests to the service.
    pub rate_limits: RateLimits,
    /// Metadata from the service's `service-defaults` config entry.
    pub meta: Map<GoStr>,
    /// Envoy extensions, which modify the generated Envoy configuration. They are applied in order.
    pub envoy_extensions: List<EnvoyExtension>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Settings of proxies for one upstream.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct OpaqueUpstreamConfig {
    /// The upstream.
    pub upstream: PeeredServiceName,
    /// The upstream's settings: the fields of [`crate::config_entry::UpstreamConfig`], with names like `connect_timeout_ms`.
    pub config: Opaque,
}

rpc_info!(query: ServiceConfigRequest);
has_query_meta!(ServiceConfigResponse);
