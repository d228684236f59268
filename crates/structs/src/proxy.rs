//! The configuration of a service mesh proxy in a service registration, including its upstreams, exposed paths and access logs.

use std::collections::BTreeMap;

use proconsul_msgpack::{GoStr, Value, Wire};

use crate::{List, text_set::text_set};

/// Opaque proxy configuration: a map that is passed through to the proxy unchanged.
pub type Opaque = Option<BTreeMap<GoStr, Value>>;

text_set! {
    /// Mode in which traffic reaches a proxy.
    pub enum ProxyMode {
        /// Not specified: the mode comes from config entries, and defaults to [`Self::Direct`].
        Inherited = "",
        /// Transparent proxy mode: the service's traffic is redirected through the proxy without the application's involvement.
        Transparent = "transparent",
        /// Direct mode: applications must dial the proxy's listeners explicitly.
        Direct = "direct",
    }
}

text_set! {
    /// Whether a proxy accepts inbound connections that do not use mutual TLS.
    pub enum MutualTlsMode {
        /// Not specified: the mode comes from config entries, and defaults to [`Self::Strict`].
        Inherited = "",
        /// The proxy accepts only mutual TLS connections.
        Strict = "strict",
        /// The proxy also accepts connections without mutual TLS. The `mesh` config entry must allow this mode.
        Permissive = "permissive",
    }
}

text_set! {
    /// Mesh gateways through which traffic leaves its datacenter.
    pub enum MeshGatewayMode {
        /// Not specified: the mode comes from config entries, and defaults to [`Self::None`].
        Inherited = "",
        /// No mesh gateway is used: traffic goes directly to the destination.
        None = "none",
        /// Traffic to another datacenter passes through a mesh gateway of the local datacenter, and then through one of the remote
        /// datacenter.
        Local = "local",
        /// Traffic to another datacenter goes straight to a mesh gateway of that datacenter.
        Remote = "remote",
    }
}

text_set! {
    /// Destination of a proxy's log.
    pub enum LogSink {
        /// Not specified, which is treated as [`Self::StdOut`].
        Unset = "",
        /// The proxy writes its access log to a file.
        File = "file",
        /// The standard error stream.
        StdErr = "stderr",
        /// The standard output stream.
        StdOut = "stdout",
    }
}

/// Settings of a proxy or gateway.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ConnectProxyConfig {
    /// Envoy extensions, which modify the generated Envoy configuration. They are applied in order.
    pub envoy_extensions: List<EnvoyExtension>,
    /// Name of the service that this proxy represents.
    pub destination_service_name: GoStr,
    /// ID of the service instance that this proxy represents, if the proxy is a sidecar.
    #[wire("DestinationServiceID")]
    pub destination_service_id: GoStr,
    /// Address at which the proxy reaches its local service instance. Empty means `127.0.0.1`.
    pub local_service_address: GoStr,
    /// Port at which the proxy reaches its local service instance. Zero means the instance's registered port.
    pub local_service_port: i64,
    /// Path of the Unix domain socket at which the proxy reaches its local service instance, instead of a port.
    #[wire(carrier)]
    pub local_service_socket_path: GoStr,
    /// Mode in which traffic reaches the proxy.
    pub mode: ProxyMode,
    /// Opaque configuration, which is passed through to the proxy.
    pub config: Opaque,
    /// The upstreams: the services that the proxy makes reachable for its local service.
    pub upstreams: List<Upstream>,
    /// Whether and how traffic to other datacenters is routed through mesh gateways.
    pub mesh_gateway: MeshGatewayConfig,
    /// HTTP paths that the proxy exposes without mutual TLS.
    pub expose: ExposeConfig,
    /// Settings that apply when the proxy runs in transparent proxy mode.
    pub transparent_proxy: TransparentProxyConfig,
    /// Whether the proxy accepts inbound connections that do not use mutual TLS.
    #[wire("MutualTLSMode")]
    pub mutual_tls_mode: MutualTlsMode,
    /// The proxy's access logs.
    pub access_logs: AccessLogsConfig,
}

/// A service or prepared query that a proxy makes reachable for its service.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct Upstream {
    /// `service` or `prepared_query`; empty: service.
    pub destination_type: GoStr,
    /// Namespace of the destination. Namespaces and admin partitions are Consul Enterprise features, so this is normally empty.
    pub destination_namespace: GoStr,
    /// Partition of the destination. Namespaces and admin partitions are Consul Enterprise features, so this is normally empty.
    pub destination_partition: GoStr,
    /// Name of the cluster peer of the destination. Empty for the local cluster.
    pub destination_peer: GoStr,
    /// Name of the destination.
    pub destination_name: GoStr,
    /// Datacenter of the destination. Empty means the local datacenter.
    pub datacenter: GoStr,
    /// Address to listen on. Empty: `127.0.0.1`.
    pub local_bind_address: GoStr,
    /// Port to listen on.
    pub local_bind_port: i64,
    /// Socket to listen on, in place of a port.
    pub local_bind_socket_path: GoStr,
    /// File permissions of the Unix domain socket that the proxy listens on, in octal.
    #[wire(carrier)]
    pub local_bind_socket_mode: GoStr,
    /// Opaque configuration, which is passed through to the proxy.
    pub config: Opaque,
    /// Whether and how traffic to this destination is routed through mesh gateways when it leaves the datacenter.
    pub mesh_gateway: MeshGatewayConfig,
    /// For an ingress gateway: the host names that are routed to this upstream.
    pub ingress_hosts: List<GoStr>,
    /// True if the upstream comes from a config entry instead of the proxy's registration, and has no listener of its own.
    pub centrally_configured: bool,
}

/// Whether and how traffic to other datacenters is routed through mesh gateways.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct MeshGatewayConfig {
    /// Gateways that the traffic passes through.
    pub mode: MeshGatewayMode,
}

/// Paths that a proxy exposes without mutual TLS.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ExposeConfig {
    /// Exposes the paths of all HTTP and gRPC checks of the service.
    pub checks: bool,
    /// HTTP paths that the proxy exposes without mutual TLS, in addition to the paths of health checks.
    pub paths: List<ExposePath>,
}

/// An HTTP path of a service that its proxy exposes without mutual TLS.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ExposePath {
    /// Port on which the proxy listens for requests to this path.
    pub listener_port: i64,
    /// The path.
    #[wire(carrier)]
    pub path: GoStr,
    /// Port on which the local service serves this path.
    pub local_path_port: i64,
    /// `http` or `http2`; empty: http.
    pub protocol: GoStr,
    /// True if this path was generated from a health check instead of being configured explicitly.
    pub parsed_from_check: bool,
}

/// Settings for transparent proxy mode, in which a service's traffic is redirected through its proxy without the application's involvement.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransparentProxyConfig {
    /// Port to which the service's outbound traffic is redirected. Zero means 15001.
    pub outbound_listener_port: i64,
    /// Allows other proxies to dial this instance by its own address.
    pub dialed_directly: bool,
}

/// Access logs of a proxy's connections.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessLogsConfig {
    /// Enables the logs.
    pub enabled: bool,
    /// Disables the listener logs, which record connections that the proxy rejected because they matched no listener filter.
    pub disable_listener_logs: bool,
    /// Destination of the logs.
    #[wire("Type")]
    pub sink: LogSink,
    /// Path of the log file, if the logs are written to a file.
    pub path: GoStr,
    /// Format of a log line, as a JSON object. It cannot be combined with `text_format`.
    #[wire("JSONFormat")]
    pub json_format: GoStr,
    /// Format of a log line, as a text template.
    pub text_format: GoStr,
}

/// An Envoy extension, which modifies the Envoy configuration that is generated for a proxy.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct EnvoyExtension {
    /// Name of the extension: `builtin/lua` and such.
    pub name: GoStr,
    /// If true, a failure to apply the extension is an error. Otherwise the proxy is configured without the extension.
    pub required: bool,
    /// The extension's settings.
    pub arguments: Opaque,
    /// Constraint on the Consul versions for which the extension is applied.
    #[wire(carrier)]
    pub consul_version: GoStr,
    /// Constraint on the Envoy versions for which the extension is applied.
    pub envoy_version: GoStr,
}
