//! Settings of a service for the mesh.

use std::collections::BTreeMap;

use proconsul_msgpack::{GoStr, Value, Wire};

use crate::{List, text_set::text_set};

/// Settings that only proxies understand, passed through as they are.
pub type Opaque = Option<BTreeMap<GoStr, Value>>;

text_set! {
    /// Mode in which traffic reaches a proxy.
    pub enum ProxyMode {
        /// Not said: what central settings say, else [`Self::Direct`].
        Inherited = "",
        /// Traffic is led to the proxy without the service knowing.
        Transparent = "transparent",
        /// Callers name the proxy's own address.
        Direct = "direct",
    }
}

text_set! {
    /// Acceptance of connections without mutual TLS by a proxy.
    pub enum MutualTlsMode {
        /// Not said: what central settings say, else [`Self::Strict`].
        Inherited = "",
        /// Takes none.
        Strict = "strict",
        /// Takes them; the `mesh` entry must allow it.
        Permissive = "permissive",
    }
}

text_set! {
    /// Mesh gateways through which traffic leaves its datacenter.
    pub enum MeshGatewayMode {
        /// Not said: what central settings say, else [`Self::None`].
        Inherited = "",
        /// None.
        None = "none",
        /// Through a gateway of the local datacenter, then a gateway of the remote datacenter.
        Local = "local",
        /// Through a gateway of the remote datacenter.
        Remote = "remote",
    }
}

text_set! {
    /// Destination of a proxy's log.
    pub enum LogSink {
        /// Not said: [`Self::StdOut`].
        Unset = "",
        /// A file.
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
    /// Changes to the generated Envoy configuration, in order.
    pub envoy_extensions: List<EnvoyExtension>,
    /// The service it stands for.
    pub destination_service_name: GoStr,
    /// The one instance it stands for, if it stands beside one.
    #[wire("DestinationServiceID")]
    pub destination_service_id: GoStr,
    /// Address of that instance. Empty: `127.0.0.1`.
    pub local_service_address: GoStr,
    /// Port of that instance. Zero: its own.
    pub local_service_port: i64,
    /// Socket of that instance, in place of a port.
    #[wire(carrier)]
    pub local_service_socket_path: GoStr,
    /// Mode in which traffic reaches the proxy.
    pub mode: ProxyMode,
    /// Settings that only proxies understand.
    pub config: Opaque,
    /// Services that it makes reachable for the service that it stands for.
    pub upstreams: List<Upstream>,
    /// Use of mesh gateways by traffic to other datacenters.
    pub mesh_gateway: MeshGatewayConfig,
    /// Paths that it exposes without mutual TLS.
    pub expose: ExposeConfig,
    /// Settings for the transparent mode.
    pub transparent_proxy: TransparentProxyConfig,
    /// Acceptance of connections without mutual TLS.
    #[wire("MutualTLSMode")]
    pub mutual_tls_mode: MutualTlsMode,
    /// Its access logs.
    pub access_logs: AccessLogsConfig,
}

/// A service or prepared query that a proxy makes reachable for its service.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct Upstream {
    /// `service` or `prepared_query`; empty: service.
    pub destination_type: GoStr,
    /// Namespace of the destination. Empty here always.
    pub destination_namespace: GoStr,
    /// Partition of the destination. Empty here always.
    pub destination_partition: GoStr,
    /// Peered cluster of the destination. Empty: our own.
    pub destination_peer: GoStr,
    /// Name of the destination.
    pub destination_name: GoStr,
    /// Datacenter of the destination. Empty: our own.
    pub datacenter: GoStr,
    /// Address to listen on. Empty: `127.0.0.1`.
    pub local_bind_address: GoStr,
    /// Port to listen on.
    pub local_bind_port: i64,
    /// Socket to listen on, in place of a port.
    pub local_bind_socket_path: GoStr,
    /// Permissions on that socket, octal.
    #[wire(carrier)]
    pub local_bind_socket_mode: GoStr,
    /// Settings that only proxies understand.
    pub config: Opaque,
    /// Use of mesh gateways by traffic to it that leaves the datacenter.
    pub mesh_gateway: MeshGatewayConfig,
    /// For an ingress gateway: host names that lead to it.
    pub ingress_hosts: List<GoStr>,
    /// True if it comes from central settings and has no separate listener.
    pub centrally_configured: bool,
}

/// Use of mesh gateways by traffic to other datacenters.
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
    /// Further paths.
    pub paths: List<ExposePath>,
}

/// A path that is let through.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ExposePath {
    /// Port where the proxy listens for it.
    pub listener_port: i64,
    /// The path.
    #[wire(carrier)]
    pub path: GoStr,
    /// Port of the service that serves it.
    pub local_path_port: i64,
    /// `http` or `http2`; empty: http.
    pub protocol: GoStr,
    /// True if it was derived from a check.
    pub parsed_from_check: bool,
}

/// Settings of a transparent proxy, to which traffic is led without its service knowing.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransparentProxyConfig {
    /// Port that outgoing traffic is led to. Zero: 15001.
    pub outbound_listener_port: i64,
    /// Allows other proxies to dial this instance by its own address.
    pub dialed_directly: bool,
}

/// Access logs of a proxy's connections.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessLogsConfig {
    /// Enables the logs.
    pub enabled: bool,
    /// Leaves out connections that no listener took.
    pub disable_listener_logs: bool,
    /// Destination of the logs.
    #[wire("Type")]
    pub sink: LogSink,
    /// The file.
    pub path: GoStr,
    /// Form of a line, as a JSON object. Excludes the text form.
    #[wire("JSONFormat")]
    pub json_format: GoStr,
    /// Form of a line, as text.
    pub text_format: GoStr,
}

/// A change to the generated Envoy configuration.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct EnvoyExtension {
    /// Name of the extension: `builtin/lua` and such.
    pub name: GoStr,
    /// Fails rather than going on without it.
    pub required: bool,
    /// Its settings.
    pub arguments: Opaque,
    /// Versions of Consul it is meant for.
    #[wire(carrier)]
    pub consul_version: GoStr,
    /// Versions of Envoy it is meant for.
    pub envoy_version: GoStr,
}
