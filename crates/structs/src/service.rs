//! The types that describe a service instance: as an agent receives its definition, as the catalog stores it, and as queries return it.

mod ports; // named ports
mod validate; // validates a service definition

use proconsul_msgpack::{GoStr, Wire};

use crate::{
    List, Map, Token, check::CheckType, node::Locality, proxy::ConnectProxyConfig, raft::RaftIndex, text_set::text_set,
};

pub use ports::ServicePort;

/// The name and ID of the service under which Consul servers register themselves.
pub const CONSUL_SERVICE: &str = "consul";

text_set! {
    /// Role of a service in the mesh.
    pub enum ServiceKind {
        /// An ordinary service.
        Typical = "",
        /// A service mesh proxy, usually a sidecar of one service instance.
        ConnectProxy = "connect-proxy",
        /// A gateway between datacenters or clusters.
        MeshGateway = "mesh-gateway",
        /// A gateway to services outside the mesh.
        TerminatingGateway = "terminating-gateway",
        /// A gateway from outside into the mesh, set up by an `ingress-gateway` entry.
        IngressGateway = "ingress-gateway",
        /// A gateway from outside into the mesh, set up by `api-gateway` entries.
        ApiGateway = "api-gateway",
        /// A destination outside the service mesh, identified by address. This kind is used only in the state store's indexes.
        Destination = "destination",
        /// A service that is reachable through the service mesh. This kind is used only in the state store's indexes.
        ConnectEnabled = "connect-enabled",
    }
}

impl ServiceKind {
    /// True for the kinds of gateways.
    pub fn is_gateway(&self) -> bool {
        matches!(self, Self::MeshGateway | Self::TerminatingGateway | Self::IngressGateway | Self::ApiGateway)
    }
}

/// A service as it is registered on a node.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct NodeService {
    /// The kind of service: an ordinary service, a service mesh proxy, or one of the gateways.
    pub kind: ServiceKind,
    /// The instance's ID, which is unique on its node. If it is empty in a registration, the service name is used.
    #[wire("ID")]
    pub id: GoStr,
    /// The service's name, shared by all instances.
    pub service: GoStr,
    /// Tags to filter by.
    pub tags: List<GoStr>,
    /// The service's address. If it is empty, the node's address applies.
    pub address: GoStr,
    /// Additional addresses of the service, keyed by a tag such as `lan` or `wan`.
    pub tagged_addresses: Map<ServiceAddress>,
    /// Arbitrary key/value metadata, which queries can filter by.
    pub meta: Map<GoStr>,
    /// The service's port.
    pub port: i64,
    /// Path of the Unix domain socket on which the service listens, instead of a port.
    #[wire(carrier)]
    pub socket_path: GoStr,
    /// Load balancing weights of the instance, by health status. Nil means a weight of 1 for both passing and warning.
    pub weights: Option<Weights>,
    /// If true, the tags may be changed in the catalog, and the agent's anti-entropy sync does not revert them.
    pub enable_tag_override: bool,
    /// Region and zone. Nil: the locality of its node.
    pub locality: Option<Locality>,
    /// The proxy configuration, if the service is a proxy or a gateway.
    pub proxy: ConnectProxyConfig,
    /// Service mesh settings of the instance.
    pub connect: ServiceConnect,
    /// True if the agent registered this service from the `sidecar_service` block of another service's definition.
    pub locally_registered_as_sidecar: bool,
    /// Name of the cluster peer that this record was imported from. Empty for a record of the local cluster.
    pub peer_name: GoStr,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// A service instance together with its node's details, flattened into one record of a catalog query's result.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceNode {
    /// The node's id.
    #[wire("ID")]
    pub id: GoStr,
    /// The node's name.
    pub node: GoStr,
    /// The node's address.
    pub address: GoStr,
    /// The node's datacenter.
    pub datacenter: GoStr,
    /// Additional addresses of the node, keyed by a tag such as `lan` or `wan`.
    pub tagged_addresses: Map<GoStr>,
    /// The node's metadata.
    pub node_meta: Map<GoStr>,
    /// The kind of service: an ordinary service, a service mesh proxy, or one of the gateways.
    pub service_kind: ServiceKind,
    /// The service instance's ID, which is unique on its node.
    #[wire("ServiceID")]
    pub service_id: GoStr,
    /// The service's name, shared by all its instances.
    pub service_name: GoStr,
    /// The service instance's tags, which queries can filter by.
    pub service_tags: List<GoStr>,
    /// The service instance's address. If it is empty, the node's address applies.
    pub service_address: GoStr,
    /// Additional addresses of the service instance, keyed by a tag such as `lan` or `wan`.
    pub service_tagged_addresses: Map<ServiceAddress>,
    /// Load balancing weights of the service instance, by health status.
    pub service_weights: Weights,
    /// The service instance's key/value metadata, which queries can filter by.
    pub service_meta: Map<GoStr>,
    /// The service instance's port.
    pub service_port: i64,
    /// Path of the Unix domain socket on which the service instance listens, instead of a port.
    #[wire(carrier)]
    pub service_socket_path: GoStr,
    /// If true, the service's tags may be changed in the catalog, and the agent's anti-entropy sync does not revert them.
    pub service_enable_tag_override: bool,
    /// The proxy configuration, if the service is a proxy or a gateway.
    pub service_proxy: ConnectProxyConfig,
    /// Service mesh settings of the instance.
    pub service_connect: ServiceConnect,
    /// Region and zone of the service instance. Nil means the locality of its node.
    pub service_locality: Option<Locality>,
    /// Name of the cluster peer that the service instance was imported from. Empty for the local cluster.
    pub peer_name: GoStr,
    /// Raft indexes of the service's creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// An additional (tagged) address of a service, with its port.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceAddress {
    /// Address.
    pub address: GoStr,
    /// Port.
    pub port: i64,
}

/// Load balancing weights of a service instance, depending on its health status.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Weights {
    /// The weight while all the instance's checks are passing. It is at least 1.
    pub passing: i64,
    /// The weight while a check has the status `warning`. Zero means that the instance then gets no requests.
    pub warning: i64,
}

/// The service mesh settings of a service instance.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceConnect {
    /// True if the service is mesh-native: it handles the mesh's mutual TLS itself, without a proxy.
    pub native: bool,
    /// Definition of a sidecar proxy to register with the service. Agents remove it before they register the service in the catalog.
    pub sidecar_service: Option<Box<ServiceDefinition>>,
    /// For a service imported from a cluster peer: the TLS names and the protocol that are needed to connect to it.
    pub peer_meta: Option<PeeringServiceMeta>,
}

/// The TLS names and the protocol that are needed to connect to a service imported from a cluster peer.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct PeeringServiceMeta {
    /// TLS server names (SNI) to send when connecting to the service.
    #[wire("SNI")]
    pub sni: List<GoStr>,
    /// SPIFFE IDs that the service's certificate may have.
    #[wire("SpiffeID")]
    pub spiffe_id: List<GoStr>,
    /// The protocol that the service uses.
    pub protocol: GoStr,
}

/// A service as an agent is told to register it.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceDefinition {
    /// The kind of service: an ordinary service, a service mesh proxy, or one of the gateways.
    pub kind: ServiceKind,
    /// The instance's ID. If it is empty, the service name is used.
    #[wire("ID")]
    pub id: GoStr,
    /// The service's name.
    pub name: GoStr,
    /// Tags to filter by.
    pub tags: List<GoStr>,
    /// The service's address. If it is empty, the node's address applies.
    pub address: GoStr,
    /// Additional addresses of the service, keyed by a tag such as `lan` or `wan`.
    pub tagged_addresses: Map<ServiceAddress>,
    /// Arbitrary key/value metadata, which queries can filter by.
    pub meta: Map<GoStr>,
    /// The service's port.
    pub port: i64,
    /// Path of the Unix domain socket on which the service listens, instead of a port.
    pub socket_path: GoStr,
    /// A single health check for the service.
    pub check: CheckType,
    /// Health checks for the service, in addition to `check`.
    pub checks: List<CheckType>,
    /// Load balancing weights of the instance, by health status.
    pub weights: Option<Weights>,
    /// The ACL token with which the agent registers the service.
    pub token: Token,
    /// If true, the service's tags may be changed in the catalog, and the agent's anti-entropy sync does not revert them.
    pub enable_tag_override: bool,
    /// Region and zone.
    pub locality: Option<Locality>,
    /// The proxy configuration, if the service is a proxy or a gateway.
    pub proxy: Option<ConnectProxyConfig>,
    /// Service mesh settings of the instance.
    pub connect: Option<ServiceConnect>,
    /// The service's named ports, in place of `port`. Consul has them since 1.22.
    #[wire(omit_empty)]
    pub ports: List<ServicePort>,
}
