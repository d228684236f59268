//! Requests and replies of Consul's `Catalog` RPC service, which registers and lists nodes and services.

use proconsul_msgpack::{GoStr, Wire};

use crate::{
    HasQueryOptions, List, Map, RpcInfo, Shared, Token,
    check::HealthCheck,
    node::{Locality, Node},
    query::{QueryMeta, QueryOptions, QuerySource, WriteRequest},
    raft::RaftIndex,
    rpc::{NO_TEXT, has_query_meta, rpc_info},
    service::{NodeService, ServiceKind, ServiceNode},
};

/// Request of `Catalog.Register`, which creates or updates a node, optionally with a service and checks. It is also a Raft log entry and a
/// snapshot record.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct RegisterRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The node's id. Empty: the node keeps its current id.
    #[wire("ID")]
    pub id: GoStr,
    /// The node's name.
    pub node: GoStr,
    /// The node's address.
    #[wire(carrier)]
    pub address: GoStr,
    /// Additional addresses of the node, keyed by a tag such as `lan` or `wan`.
    pub tagged_addresses: Map<GoStr>,
    /// The node's metadata.
    pub node_meta: Map<GoStr>,
    /// A service to add or change.
    pub service: Option<NodeService>,
    /// A check to add or change; the server moves it to `checks`.
    pub check: Option<HealthCheck>,
    /// Checks to add or change.
    pub checks: List<HealthCheck>,
    /// Region and zone of the node.
    pub locality: Option<Locality>,
    /// If true and the node already exists, the node is left unchanged and only the service and checks are registered.
    pub skip_node_update: bool,
    /// Name of the cluster peer that the node was imported from. Clients must leave it empty.
    pub peer_name: GoStr,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
    /// Raft indexes at which the node was created and last modified. They are set when this request is a record of a snapshot.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// Request of `Catalog.Deregister`. It is also a Raft log entry.
///
/// It removes the service if one is named, otherwise the check if one is named, otherwise the node with all its services and checks.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DeregisterRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The node's name.
    pub node: GoStr,
    /// A service to remove with its checks.
    #[wire("ServiceID")]
    pub service_id: GoStr,
    /// A check to remove; ignored when a service is named.
    #[wire("CheckID")]
    pub check_id: GoStr,
    /// Name of the cluster peer that the record to remove was imported from.
    pub peer_name: GoStr,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// A read request about the instances of one service.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceSpecificRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// If set, the query is about the services imported from this cluster peer.
    pub peer_name: GoStr,
    /// Name of a sameness group: a group of clusters whose members are queried in failover order.
    pub sameness_group: GoStr,
    /// Only instances on nodes with this metadata.
    pub node_meta_filters: Map<GoStr>,
    /// The service.
    pub service_name: GoStr,
    /// The service kind to select, for the methods that look up instances by kind.
    pub service_kind: ServiceKind,
    /// Selects only instances with this tag. Old clients send it, and it is used only if `service_tags` is empty.
    pub service_tag: GoStr,
    /// Only instances with all of these tags.
    pub service_tags: List<GoStr>,
    /// Only instances whose service address is this one.
    pub service_address: GoStr,
    /// If true, the results are filtered by `service_tags` or `service_tag`. Otherwise those fields are ignored.
    pub tag_filter: bool,
    /// Which instances to exclude from the results because of their health status.
    pub health_filter_type: HealthFilterType,
    /// Where the request comes from. It is used to sort the results by estimated round-trip time from that node.
    pub source: QuerySource,
    /// If true, returns the mesh-capable instances for the service: its proxies and its mesh-native instances.
    pub connect: bool,
    /// Finds the ingress gateways that expose the service.
    pub ingress: bool,
    /// If true, the returned proxy registrations are merged with the `proxy-defaults` and `service-defaults` config entries.
    pub merge_central_config: bool,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Selects which service instances a query excludes because of their health status.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct HealthFilterType(pub i32);

impl HealthFilterType {
    /// Includes all instances, whatever their health.
    pub const INCLUDE_ALL: HealthFilterType = HealthFilterType(0);
    /// Excludes instances that have a critical check.
    pub const EXCLUDE_CRITICAL: HealthFilterType = HealthFilterType(1);
    /// Includes only instances whose checks are all passing.
    pub const INCLUDE_ONLY_PASSING: HealthFilterType = HealthFilterType(2);
}

/// Request of `Catalog.ListDatacenters`. It names no datacenter, because the server that receives it always answers it.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DatacentersRequest {
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

impl RpcInfo for DatacentersRequest {
    fn datacenter(&self) -> &GoStr {
        &NO_TEXT
    }

    fn token(&self) -> Option<&Token> {
        Some(&self.query_options.token)
    }

    fn query_options(&self) -> Option<&QueryOptions> {
        Some(&self.query_options)
    }
}

impl HasQueryOptions for DatacentersRequest {
    fn options(&self) -> &QueryOptions {
        &self.query_options
    }

    fn options_mut(&mut self) -> &mut QueryOptions {
        &mut self.query_options
    }
}

/// A read request about one node.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct NodeSpecificRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The node's name.
    pub node: GoStr,
    /// If set, the query is about a node imported from this cluster peer.
    pub peer_name: GoStr,
    /// If true, the returned proxy registrations are merged with the `proxy-defaults` and `service-defaults` config entries.
    pub merge_central_config: bool,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Reply of `Catalog.ListNodes`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedNodes {
    /// The nodes.
    pub nodes: List<Shared<Node>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Reply of `Catalog.ListServices`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedServices {
    /// The union of all instances' tags, by service name.
    pub services: Map<List<GoStr>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Reply of `Catalog.ServiceNodes`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedServiceNodes<Instance = Shared<ServiceNode>> {
    /// The service instances. A server that already has them encoded can use `Verbatim` as the `Instance` type to avoid encoding them
    /// again.
    pub service_nodes: List<Instance>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// A node and its services, which are keyed by service ID.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct NodeServices {
    /// The node.
    pub node: Option<Shared<Node>>,
    /// The node's services, by id.
    pub services: Map<Shared<NodeService>>,
}

/// Reply of `Catalog.NodeServices`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedNodeServices {
    /// The node with its services; nil when there is no such node.
    pub node_services: Option<NodeServices>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// A node with its services, as a list.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct NodeServiceList {
    /// The node.
    pub node: Option<Shared<Node>>,
    /// The node's services.
    pub services: List<Shared<NodeService>>,
}

/// Reply of `Catalog.NodeServiceList`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedNodeServiceList {
    /// The node with its services.
    pub node_services: NodeServiceList,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// The name of a service, wrapped in a struct as it is on the wire.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceName {
    /// The name.
    pub name: GoStr,
}

/// Reply of `Catalog.ServiceList`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedServiceList {
    /// Names of services.
    pub services: List<ServiceName>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

rpc_info!(query: ServiceSpecificRequest, NodeSpecificRequest);
rpc_info!(write: RegisterRequest, DeregisterRequest);
has_query_meta!(
    IndexedNodes,
    IndexedServices,
    IndexedServiceNodes,
    IndexedNodeServices,
    IndexedNodeServiceList,
    IndexedServiceList,
);
