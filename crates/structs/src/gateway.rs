//! Types that associate an ingress or terminating gateway with the services behind it.

use proconsul_msgpack::{GoStr, Wire};

use crate::{
    List, Shared, catalog::ServiceName, query::QueryMeta, raft::RaftIndex, rpc::has_query_meta, service::ServiceKind,
    text_set::text_set,
};

text_set! {
    /// Kind of a service behind a gateway, as far as the catalog knows.
    pub enum GatewayServiceKind {
        /// The gateway's config entry names a service that is neither registered in the catalog nor defined as an external destination.
        Unregistered = "",
        /// A destination outside the service mesh, which a `service-defaults` config entry defines.
        Destination = "destination",
        /// A registered service.
        Service = "service",
    }
}

/// A service behind a gateway, as it follows from the gateway's configuration entry.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct GatewayService {
    /// The gateway.
    pub gateway: ServiceName,
    /// The service.
    pub service: ServiceName,
    /// Kind of the gateway, such as an ingress or a terminating gateway.
    pub gateway_kind: ServiceKind,
    /// For an ingress gateway: the port of the listener. Zero otherwise.
    pub port: i64,
    /// Protocol of the listener.
    pub protocol: GoStr,
    /// For an ingress gateway: the host names that are routed to the service. If empty, host names derived from the service's name are
    /// used.
    pub hosts: List<GoStr>,
    /// For a terminating gateway: path of the CA file, on the gateway, with which the service's certificate is verified.
    #[wire("CAFile")]
    pub ca_file: GoStr,
    /// For a terminating gateway: path of the client certificate file, on the gateway, that is presented to the service.
    pub cert_file: GoStr,
    /// For a terminating gateway: path of the file, on the gateway, with the client certificate's private key.
    pub key_file: GoStr,
    /// For a terminating gateway: the TLS server name (SNI) to send to the service.
    #[wire("SNI")]
    pub sni: GoStr,
    /// True if the gateway's config entry matches the service through the wildcard `*` instead of naming it.
    pub from_wildcard: bool,
    /// Whether the name belongs to a registered service, to an external destination, or to neither.
    pub service_kind: GatewayServiceKind,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
    /// For a terminating gateway: whether the host header of HTTP requests is rewritten to the service's host name.
    pub auto_host_rewrite: bool,
}

/// Reply of `Catalog.GatewayServices`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedGatewayServices {
    /// The services.
    pub services: List<Shared<GatewayService>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

has_query_meta!(IndexedGatewayServices);
