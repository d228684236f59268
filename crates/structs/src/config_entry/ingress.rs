//! The `ingress-gateway` config entry, which lists the services that an ingress gateway exposes to clients outside the mesh.

use proconsul_msgpack::{GoStr, Rest, Wire};

use super::{ConfigEntryKind, HttpHeaderModifiers, PassiveHealthCheck, TlsVersion};
use crate::{List, Map, raft::RaftIndex};

/// The `ingress-gateway` config entry, which defines an ingress gateway's listeners and the services that they expose to clients outside
/// the mesh.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IngressGateway {
    /// The kind of the config entry, which is `ingress-gateway`.
    pub kind: ConfigEntryKind,
    /// The service name of the gateway that this entry configures.
    pub name: GoStr,
    /// The default TLS settings for the gateway's listeners. A listener can override them.
    #[wire("TLS")]
    pub tls: GatewayTlsConfig,
    /// The gateway's listeners, each on a different port.
    pub listeners: List<IngressListener>,
    /// The default connection limits and passive health check for the gateway's upstream services. Each service can override them.
    pub defaults: Option<IngressServiceConfig>,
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

/// An ingress gateway's default connection limits and passive health check for its upstream services. A limit of zero means the proxy's
/// default.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct IngressServiceConfig {
    /// The maximum number of connections that a gateway instance opens to an upstream service at once.
    pub max_connections: u32,
    /// The maximum number of requests that may be queued waiting for a connection to an upstream service.
    pub max_pending_requests: u32,
    /// The maximum number of requests that may be in flight to an upstream service at once.
    pub max_concurrent_requests: u32,
    /// Outlier detection, which temporarily ejects failing instances from load balancing. If unset, the proxy's defaults apply.
    pub passive_health_check: Option<PassiveHealthCheck>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A listener of an ingress gateway: a port on which the gateway accepts traffic, with the services that it exposes there.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IngressListener {
    /// The port to listen on.
    pub port: i64,
    /// The protocol that the listener accepts: `tcp`, `http`, `http2` or `grpc`. If empty, `tcp` is used.
    pub protocol: GoStr,
    /// The listener's TLS settings. If unset, the gateway's TLS settings apply.
    #[wire("TLS")]
    pub tls: Option<GatewayTlsConfig>,
    /// The services that the listener forwards traffic to. A TCP listener must have exactly one.
    pub services: List<IngressService>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A mesh service that a listener of an ingress gateway exposes.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IngressService {
    /// The name of the service, or `*` for all services. With `*`, which a TCP listener does not allow, the first label of a request's
    /// host name selects the service.
    pub name: GoStr,
    /// The host names whose requests are routed to this service. If empty, they are derived from the service's name. Must be empty on a
    /// TCP listener and for the service name `*`.
    pub hosts: List<GoStr>,
    /// TLS settings for this service's host names. If unset, the listener's TLS settings apply.
    #[wire("TLS")]
    pub tls: Option<GatewayServiceTlsConfig>,
    /// Headers to add, set or remove on the HTTP request before it is forwarded to the service.
    pub request_headers: Option<HttpHeaderModifiers>,
    /// Headers to add, set or remove on the service's HTTP response before it is returned to the client.
    pub response_headers: Option<HttpHeaderModifiers>,
    /// Overrides [`IngressServiceConfig::max_connections`] for this service. If zero, the value in the entry's `defaults` applies.
    pub max_connections: u32,
    /// Overrides [`IngressServiceConfig::max_pending_requests`] for this service. If zero, the value in the entry's `defaults` applies.
    pub max_pending_requests: u32,
    /// Overrides [`IngressServiceConfig::max_concurrent_requests`] for this service. If zero, the value in the entry's `defaults`
    /// applies.
    pub max_concurrent_requests: u32,
    /// Outlier detection, which temporarily ejects failing instances from load balancing. If unset, the settings in the entry's
    /// `defaults` apply.
    pub passive_health_check: Option<PassiveHealthCheck>,
    /// Arbitrary key/value metadata, set by the user.
    pub meta: Map<GoStr>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The TLS settings of an ingress gateway or one of its listeners, for connections from clients.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct GatewayTlsConfig {
    /// If true, the listener serves TLS with a certificate issued by the service mesh's CA.
    pub enabled: bool,
    /// Loads the certificate from an external secret discovery service (SDS) instead of using a certificate from the mesh's CA.
    #[wire("SDS")]
    pub sds: Option<GatewayTlsSdsConfig>,
    /// The minimum TLS version to allow.
    #[wire("TLSMinVersion")]
    pub tls_min_version: TlsVersion,
    /// The maximum TLS version to allow.
    #[wire("TLSMaxVersion")]
    pub tls_max_version: TlsVersion,
    /// The cipher suites to allow with TLS 1.2 and earlier, by their IANA names. If empty, the proxy's defaults apply.
    pub cipher_suites: List<GoStr>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The TLS settings that an ingress gateway uses for the host names of one service.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct GatewayServiceTlsConfig {
    /// Loads the certificate for the service's host names from an external secret discovery service (SDS).
    #[wire("SDS")]
    pub sds: Option<GatewayTlsSdsConfig>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// Identifies a TLS certificate that Envoy loads from an external secret discovery service (SDS).
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct GatewayTlsSdsConfig {
    /// The name of the Envoy cluster that connects to the SDS server, as defined in the proxy's bootstrap configuration.
    pub cluster_name: GoStr,
    /// The name of the SDS resource that holds the certificate.
    pub cert_resource: GoStr,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}
