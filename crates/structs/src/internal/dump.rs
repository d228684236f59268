//! Dumps of the catalog: nodes with all their services and checks, and service instances with their gateways.

use proconsul_msgpack::{GoStr, Wire};

use crate::{
    List, Map, Shared,
    check::HealthCheck,
    gateway::GatewayService,
    health::CheckServiceNode,
    node::Node,
    query::{QueryMeta, QueryOptions, QuerySource},
    rpc::{has_query_meta, rpc_info},
    service::{NodeService, ServiceKind},
};

/// Request of `Internal.ServiceDump`, which lists service instances, and of `Internal.ExportedServicesForPeer`, which lists the services
/// exported to a cluster peer.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceDumpRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Kind of the services to list, if `use_service_kind` is set.
    pub service_kind: ServiceKind,
    /// If true, only services of the kind `service_kind` are listed.
    pub use_service_kind: bool,
    /// If true, the reply omits the gateway-to-service associations. It also omits the instances imported from cluster peers, unless
    /// `peer_name` is set.
    pub nodes_only: bool,
    /// Where the request comes from. It is used to sort the results by estimated round-trip time from that node.
    pub source: QuerySource,
    /// The peered cluster, for `Internal.ExportedServicesForPeer`.
    pub peer_name: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Request of `Internal.PeeredUpstreams`, which lists the services imported from cluster peers.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct PartitionSpecificRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// A node with all its services and health checks.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct NodeInfo {
    /// The node's ID, a UUID. It may be empty.
    #[wire("ID")]
    pub id: GoStr,
    /// The node's name.
    pub node: GoStr,
    /// The node's admin partition. Partitions are a Consul Enterprise feature.
    pub partition: GoStr,
    /// Name of the cluster peer that the node was imported from. Empty for a node of the local cluster.
    pub peer_name: GoStr,
    /// The node's address.
    #[wire(carrier)]
    pub address: GoStr,
    /// Additional addresses of the node, keyed by a tag such as `lan` or `wan`.
    pub tagged_addresses: Map<GoStr>,
    /// The node's key/value metadata.
    pub meta: Map<GoStr>,
    /// The service instances that are registered on the node.
    pub services: List<Shared<NodeService>>,
    /// Checks of the node and of the services.
    pub checks: List<Shared<HealthCheck>>,
}

/// Reply of `Internal.NodeInfo` and `Internal.NodeDump`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedNodeDump {
    /// Nodes imported from cluster peers.
    pub imported_dump: List<Shared<NodeInfo>>,
    /// Nodes of the local cluster.
    pub dump: List<Shared<NodeInfo>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Reply of `Internal.ServiceDump`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedNodesWithGateways {
    /// Service instances imported from cluster peers.
    pub imported_nodes: List<CheckServiceNode>,
    /// Service instances of the local cluster.
    pub nodes: List<CheckServiceNode>,
    /// Services behind gateways, each with its gateway.
    pub gateways: List<Shared<GatewayService>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// An instance of a service behind a gateway. If the service has no instances, only `gateway_service` is set.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceInfo {
    /// The instance's node.
    pub node: Option<Shared<Node>>,
    /// The service.
    pub service: Option<Shared<NodeService>>,
    /// Health checks of the node and of the service instance.
    pub checks: List<Shared<HealthCheck>>,
    /// The association between the service and the gateway.
    pub gateway_service: Option<Shared<GatewayService>>,
}

/// Reply of `Internal.GatewayServiceDump`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedServiceDump {
    /// The instances.
    pub dump: List<Shared<ServiceInfo>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Reply of `Internal.CatalogOverview`: counts of nodes, services and checks by health. The counts may be a few seconds old.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct CatalogSummary {
    /// Counts of nodes by health, as a single summary.
    pub nodes: List<HealthSummary>,
    /// Counts of service instances by health, with one summary for each service name.
    pub services: List<HealthSummary>,
    /// Counts of checks by status, with one summary for each check name.
    pub checks: List<HealthSummary>,
}

/// Counts of nodes, services or checks, by health.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct HealthSummary {
    /// Name of the service or check. Empty for nodes.
    pub name: GoStr,
    /// Total number.
    pub total: i64,
    /// Number whose checks are all passing.
    pub passing: i64,
    /// Number with a warning check and no critical check.
    pub warning: i64,
    /// Number with a critical check.
    pub critical: i64,
}

rpc_info!(query: ServiceDumpRequest, PartitionSpecificRequest);
has_query_meta!(IndexedNodeDump, IndexedNodesWithGateways, IndexedServiceDump);
