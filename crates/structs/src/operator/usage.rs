//! Counts of the services and nodes of the cluster.

use proconsul_msgpack::Wire;

use crate::{
    Map,
    query::{DcSpecificRequest, QueryMeta},
    rpc::{has_query_meta, rpc_info},
};

/// `Operator.Usage`: counts of services and nodes.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct OperatorUsageRequest {
    /// The datacenter that handles the request, and the common read options such as the ACL token.
    #[wire(embed)]
    pub dc_specific: DcSpecificRequest,
    /// If true, counts are returned for all datacenters, not only for the datacenter that handles the request.
    pub global: bool,
}

/// Reply of `Operator.Usage`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct Usage {
    /// Counts by datacenter.
    pub usage: Map<ServiceUsage>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Counts of the services and nodes of a datacenter.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceUsage {
    /// Number of distinct service names.
    pub services: i64,
    /// Number of service instances.
    pub service_instances: i64,
    /// Number of service mesh instances by service kind. The key `connect-native` counts services that join the mesh without a proxy.
    pub connect_service_instances: Map<i64>,
    /// Number of billable service instances, which excludes proxies, gateways and the servers' own `consul` service.
    pub billable_service_instances: i64,
    /// Number of nodes.
    pub nodes: i64,
}

rpc_info!(dc: OperatorUsageRequest);
has_query_meta!(Usage);
