//! Requests and replies of Consul's `Health` RPC service, which lists health checks, and service instances together with their checks.

use proconsul_msgpack::{GoStr, Wire};

use crate::{
    List, Map, Shared,
    check::HealthCheck,
    node::Node,
    query::{QueryMeta, QueryOptions, QuerySource},
    rpc::{has_query_meta, rpc_info},
    service::NodeService,
};

/// `Health.ChecksInState`: checks by their status.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ChecksInStateRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Only checks on nodes with this metadata.
    pub node_meta_filters: Map<GoStr>,
    /// The check status to select, or [`crate::check::ANY`] for all checks.
    pub state: GoStr,
    /// Where the request comes from. It is used to sort the results by estimated round-trip time from that node.
    pub source: QuerySource,
    /// If set, the query is about the checks imported from this cluster peer.
    pub peer_name: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// An instance of a service, with its node and the checks of both.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct CheckServiceNode {
    /// The node.
    pub node: Option<Shared<Node>>,
    /// The service instance on that node.
    pub service: Option<Shared<NodeService>>,
    /// Checks of the node and of the service.
    pub checks: List<Shared<HealthCheck>>,
}

/// Reply of `Health.ServiceNodes`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedCheckServiceNodes<Instance = CheckServiceNode> {
    /// The service instances. A server that already has them encoded can use `Verbatim` as the `Instance` type to avoid encoding them
    /// again.
    pub nodes: List<Instance>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Answer of the `Health` methods that list checks.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedHealthChecks {
    /// The checks.
    pub health_checks: List<Shared<HealthCheck>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

rpc_info!(query: ChecksInStateRequest);
has_query_meta!(IndexedCheckServiceNodes, IndexedHealthChecks);
