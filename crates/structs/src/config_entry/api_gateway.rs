//! `api-gateway` and `bound-api-gateway`: the listeners of an API gateway, and the routes and certificates that are bound to them.

use proconsul_msgpack::{GoStr, Rest, Wire};

use super::{ConfigEntryKind, ResourceReference, Status, TlsVersion};
use crate::{List, Map, Pairs, catalog::ServiceName, raft::RaftIndex, text_set::text_set};

/// `api-gateway`: listeners of a gateway from outside into the mesh, under the gateway's name. Routes name the gateways that they
/// belong to.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ApiGateway {
    /// `api-gateway`.
    pub kind: ConfigEntryKind,
    /// The gateway's service.
    pub name: GoStr,
    /// Ports that it listens on.
    pub listeners: List<ApiGatewayListener>,
    /// Its conditions, which servers write.
    pub status: Status,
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

text_set! {
    /// Protocol of a listener.
    pub enum ApiGatewayListenerProtocol {
        /// HTTP, with `http-route` entries.
        Http = "http",
        /// Anything over TCP, with one `tcp-route` entry.
        Tcp = "tcp",
    }
}

/// A port of an API gateway.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ApiGatewayListener {
    /// Its name, unique within the gateway.
    pub name: GoStr,
    /// Host name it is for. Empty: all. Not with tcp.
    pub hostname: GoStr,
    /// The port.
    pub port: i64,
    /// Protocol spoken there.
    pub protocol: ApiGatewayListenerProtocol,
    /// TLS towards callers; spoken if there is a certificate.
    #[wire("TLS")]
    pub tls: ApiGatewayTlsConfiguration,
    /// Demands on requests that routes cannot change.
    #[wire("Override")]
    pub overriding: Option<ApiGatewayPolicy>,
    /// Demands on requests where routes say nothing.
    pub default: Option<ApiGatewayPolicy>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Demands on requests to a listener.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ApiGatewayPolicy {
    /// Demands on the caller's web token.
    #[wire("JWT")]
    pub jwt: Option<ApiGatewayJwtRequirement>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// Demands on a caller's web token; without content outside the edition that has them.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ApiGatewayJwtRequirement {
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// TLS towards those who call a listener.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ApiGatewayTlsConfiguration {
    /// `inline-certificate` and `file-system-certificate` entries. None: no TLS.
    pub certificates: List<ResourceReference>,
    /// Newest version.
    pub max_version: TlsVersion,
    /// Oldest version.
    pub min_version: TlsVersion,
    /// Cipher suites up to version 1.2, by their IANA names. Empty: the proxy's own default.
    pub cipher_suites: List<GoStr>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}

/// `bound-api-gateway`: routes and certificates bound to an API gateway, under the gateway's name. Servers keep it; clients
/// cannot write it.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct BoundApiGateway {
    /// `bound-api-gateway`.
    pub kind: ConfigEntryKind,
    /// The gateway's service.
    pub name: GoStr,
    /// Routes and certificates bound to each listener.
    pub listeners: List<BoundApiGatewayListener>,
    /// Services that it leads to, each with the routes that do so.
    pub services: Option<Pairs<ServiceName, List<ResourceReference>>>,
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

/// Routes and certificates bound to a listener.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct BoundApiGatewayListener {
    /// The listener.
    pub name: GoStr,
    /// Its routes.
    pub routes: List<ResourceReference>,
    /// Its certificates.
    pub certificates: List<ResourceReference>,
    /// Fields of a newer peer that this program does not know.
    #[wire(rest)]
    pub rest: Rest,
}
