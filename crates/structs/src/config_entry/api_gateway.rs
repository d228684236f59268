//! The `api-gateway` and `bound-api-gateway` config entries.
//!
//! An `api-gateway` entry defines the listeners of an API gateway. In the `bound-api-gateway` entry, the servers record the routes and
//! certificates that are bound to those listeners.

use proconsul_msgpack::{GoStr, Rest, Wire};

use super::{ConfigEntryKind, ResourceReference, Status, TlsVersion};
use crate::{List, Map, Pairs, catalog::ServiceName, raft::RaftIndex, text_set::text_set};

/// The `api-gateway` config entry, which defines the listeners of a gateway that admits external traffic to the mesh.
///
/// The entry does not list routes. Each `http-route` or `tcp-route` entry names the gateways that it attaches to.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ApiGateway {
    /// The kind of the config entry, which is `api-gateway`.
    pub kind: ConfigEntryKind,
    /// The service name of the gateway that this entry configures.
    pub name: GoStr,
    /// The gateway's listeners. At least one is required.
    pub listeners: List<ApiGatewayListener>,
    /// Status conditions of the entry, such as whether it was accepted. The servers write them.
    pub status: Status,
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

text_set! {
    /// The protocol that an API gateway listener accepts.
    pub enum ApiGatewayListenerProtocol {
        /// The listener accepts HTTP, and routes requests according to `http-route` entries.
        Http = "http",
        /// The listener accepts any TCP traffic, and forwards it according to a single `tcp-route` entry.
        Tcp = "tcp",
    }
}

/// A listener of an API gateway: a port on which the gateway accepts traffic, with its protocol and TLS settings.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ApiGatewayListener {
    /// The name of the listener, which must be unique within the gateway.
    pub name: GoStr,
    /// The host name for which the listener accepts requests. If empty, it accepts all host names. Must be empty on a TCP listener.
    pub hostname: GoStr,
    /// The port to listen on.
    pub port: i64,
    /// The protocol that the listener accepts.
    pub protocol: ApiGatewayListenerProtocol,
    /// TLS settings for connections from clients. The listener uses TLS if these settings name at least one certificate.
    #[wire("TLS")]
    pub tls: ApiGatewayTlsConfiguration,
    /// A JWT policy for the listener's requests that takes precedence over the routes' JWT settings. This is a Consul Enterprise feature.
    #[wire("Override")]
    pub overriding: Option<ApiGatewayPolicy>,
    /// A JWT policy for the listener's requests that applies unless a route overrides it. This is a Consul Enterprise feature.
    pub default: Option<ApiGatewayPolicy>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// A policy that requests to an API gateway listener must satisfy. It consists of JWT verification settings.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ApiGatewayPolicy {
    /// JWT verification of requests, which is a Consul Enterprise feature. proconsul rejects an entry that configures it.
    #[wire("JWT")]
    pub jwt: Option<ApiGatewayJwtRequirement>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The JWT verification settings of an API gateway listener. Only Consul Enterprise defines fields for them, so any content ends up in
/// `rest`.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ApiGatewayJwtRequirement {
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The TLS settings of an API gateway listener, for connections from clients.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ApiGatewayTlsConfiguration {
    /// References to the `inline-certificate` or `file-system-certificate` entries that the listener presents. If empty, TLS is off.
    pub certificates: List<ResourceReference>,
    /// The maximum TLS version to allow.
    pub max_version: TlsVersion,
    /// The minimum TLS version to allow.
    pub min_version: TlsVersion,
    /// The cipher suites to allow with TLS 1.2 and earlier, by their IANA names. If empty, the proxy's defaults apply.
    pub cipher_suites: List<GoStr>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}

/// The `bound-api-gateway` config entry, which records the routes and certificates that are bound to an API gateway's listeners. The
/// servers maintain it, and clients cannot write it.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct BoundApiGateway {
    /// The kind of the config entry, which is `bound-api-gateway`.
    pub kind: ConfigEntryKind,
    /// The service name of the gateway, which is also the name of its `api-gateway` entry.
    pub name: GoStr,
    /// The gateway's listeners, each with the routes and certificates that are bound to it.
    pub listeners: List<BoundApiGatewayListener>,
    /// The services that the gateway routes to, each with references to the routes that target it.
    pub services: Option<Pairs<ServiceName, List<ResourceReference>>>,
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

/// The routes and certificates that are bound to one listener of an API gateway.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct BoundApiGatewayListener {
    /// The name of the listener in the `api-gateway` entry.
    pub name: GoStr,
    /// References to the `http-route` and `tcp-route` entries that are bound to the listener.
    pub routes: List<ResourceReference>,
    /// References to the certificate entries that are bound to the listener.
    pub certificates: List<ResourceReference>,
    /// Fields that this version does not know, such as a newer version's. They are kept so that encoding the value again preserves them.
    #[wire(rest)]
    pub rest: Rest,
}
