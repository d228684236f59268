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

/// `Internal.ServiceDump`: all instances; and `Internal.ExportedServicesForPeer`: services that a peered cluster may see.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceDumpRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Kind of the services to list, if `use_service_kind` is set.
    pub service_kind: ServiceKind,
    /// Lists only services of that kind.
    pub use_service_kind: bool,
    /// Leaves out gateways' services, and what was imported.
    pub nodes_only: bool,
    /// Origin of the request, to order answers by distance.
    pub source: QuerySource,
    /// The peered cluster, for `Internal.ExportedServicesForPeer`.
    pub peer_name: GoStr,
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// `Internal.PeeredUpstreams`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct PartitionSpecificRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// A node with all that is on it.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct NodeInfo {
    /// See [`Node::id`].
    #[wire("ID")]
    pub id: GoStr,
    /// See [`Node::node`].
    pub node: GoStr,
    /// See [`Node::partition`].
    pub partition: GoStr,
    /// See [`Node::peer_name`].
    pub peer_name: GoStr,
    /// See [`Node::address`].
    #[wire(carrier)]
    pub address: GoStr,
    /// See [`Node::tagged_addresses`].
    pub tagged_addresses: Map<GoStr>,
    /// See [`Node::meta`].
    pub meta: Map<GoStr>,
    /// The services on it.
    pub services: List<Shared<NodeService>>,
    /// Checks of the node and of the services.
    pub checks: List<Shared<HealthCheck>>,
}

/// Answer of `Internal.NodeInfo` and `Internal.NodeDump`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedNodeDump {
    /// Nodes of peered clusters.
    pub imported_dump: List<Shared<NodeInfo>>,
    /// Nodes of our own.
    pub dump: List<Shared<NodeInfo>>,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Answer of `Internal.ServiceDump`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedNodesWithGateways {
    /// Instances in peered clusters.
    pub imported_nodes: List<CheckServiceNode>,
    /// Instances of our own.
    pub nodes: List<CheckServiceNode>,
    /// Services behind gateways, each with its gateway.
    pub gateways: List<Shared<GatewayService>>,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// An instance of a service behind a gateway; or the gateway's entry alone, when there is no instance.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceInfo {
    /// Its node.
    pub node: Option<Shared<Node>>,
    /// The service.
    pub service: Option<Shared<NodeService>>,
    /// Checks of both.
    pub checks: List<Shared<HealthCheck>>,
    /// Its link to the gateway.
    pub gateway_service: Option<Shared<GatewayService>>,
}

/// Answer of `Internal.GatewayServiceDump`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedServiceDump {
    /// The instances.
    pub dump: List<Shared<ServiceInfo>>,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Answer of `Internal.CatalogOverview`: counts of nodes, services and checks. It is a few seconds old.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct CatalogSummary {
    /// Nodes, in one row.
    pub nodes: List<HealthSummary>,
    /// Instances, a row for each service.
    pub services: List<HealthSummary>,
    /// Checks, a row for each name.
    pub checks: List<HealthSummary>,
}

/// Counts of nodes, services or checks, by health.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct HealthSummary {
    /// Name of the service or check. Empty for nodes.
    pub name: GoStr,
    /// Total number.
    pub total: i64,
    /// Those whose checks all pass.
    pub passing: i64,
    /// Number with a warning check and no critical check.
    pub warning: i64,
    /// Number with a critical check.
    pub critical: i64,
}

rpc_info!(query: ServiceDumpRequest, PartitionSpecificRequest);
has_query_meta!(IndexedNodeDump, IndexedNodesWithGateways, IndexedServiceDump);
