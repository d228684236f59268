//! Types for the services that a cluster exports to its cluster peers, and for the services that it imports from them.

use proconsul_msgpack::{GoStr, Wire};

use crate::{List, Map, catalog::ServiceName, query::QueryMeta, rpc::has_query_meta};

/// A service name, qualified by the cluster peer that the service belongs to.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct PeeredServiceName {
    /// The name.
    pub service_name: ServiceName,
    /// Name of the cluster peer. Empty for the local cluster.
    pub peer: GoStr,
}

/// Reply of `Internal.ExportedPeeredServices`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedExportedServiceList {
    /// Exported services, by the name of the peered cluster that may see them.
    pub services: Map<List<ServiceName>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Reply of `Internal.PeeredUpstreams`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedPeeredServiceList {
    /// Services imported from cluster peers that are available as upstreams.
    pub services: List<PeeredServiceName>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

has_query_meta!(IndexedExportedServiceList, IndexedPeeredServiceList);
