//! A service's neighbours in the mesh: its upstreams and downstreams.

use proconsul_msgpack::{GoStr, Wire};

use crate::{List, Map, health::CheckServiceNode, query::QueryMeta, rpc::has_query_meta};

/// A service's neighbours. Names in the maps are as in addresses: `web`, or `web.dc2` for other datacenters.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceTopology {
    /// Instances of the services that it calls.
    pub upstreams: List<CheckServiceNode>,
    /// Instances of the services that call it.
    pub downstreams: List<CheckServiceNode>,
    /// Decisions on its calls to them, by name.
    pub upstream_decisions: Map<IntentionDecisionSummary>,
    /// Decisions on their calls to it, by name.
    pub downstream_decisions: Map<IntentionDecisionSummary>,
    /// Protocol that it speaks.
    pub metrics_protocol: GoStr,
    /// True if traffic of all its instances is led to their proxies without the service knowing.
    pub transparent_proxy: bool,
    /// Reason for each upstream, by name: `proxy-registration`, `specific-intention`, `wildcard-intention`, `default-allow`,
    /// `routing-config`.
    pub upstream_sources: Map<GoStr>,
    /// Reason for each downstream, likewise.
    pub downstream_sources: Map<GoStr>,
}

/// Decision of intentions on one pair of services.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct IntentionDecisionSummary {
    /// True if calls are let through. With permissions: false, as it depends on the request.
    pub allowed: bool,
    /// True if permissions decide on each request.
    pub has_permissions: bool,
    /// Other system that keeps the intention: `nomad`, `kubernetes`. Empty: none.
    pub external_source: GoStr,
    /// True if an intention names both, without `*`.
    pub has_exact: bool,
    /// True if calls are allowed where no intention says anything.
    pub default_allow: bool,
}

/// Answer of `Internal.ServiceTopology`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedServiceTopology {
    /// The neighbours; nil when the service does not exist.
    pub service_topology: Option<ServiceTopology>,
    /// True if the token may not read all instances.
    #[wire("FilteredByACLs")]
    pub filtered_by_acls: bool,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

has_query_meta!(IndexedServiceTopology);
