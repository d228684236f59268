//! A service's neighbours in the mesh: its upstreams and downstreams.

use proconsul_msgpack::{GoStr, Wire};

use crate::{List, Map, health::CheckServiceNode, query::QueryMeta, rpc::has_query_meta};

/// A service's upstreams and downstreams in the service mesh. The maps are keyed by service name: `web`, or `web.dc2` for another
/// datacenter.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceTopology {
    /// Instances of the upstream services, which this service calls.
    pub upstreams: List<CheckServiceNode>,
    /// Instances of the downstream services, which call this service.
    pub downstreams: List<CheckServiceNode>,
    /// Whether intentions allow this service to call each upstream, keyed by the upstream's name.
    pub upstream_decisions: Map<IntentionDecisionSummary>,
    /// Whether intentions allow each downstream to call this service, keyed by the downstream's name.
    pub downstream_decisions: Map<IntentionDecisionSummary>,
    /// The protocol that the service uses.
    pub metrics_protocol: GoStr,
    /// True if all instances of the service use transparent proxy mode.
    pub transparent_proxy: bool,
    /// Why each service counts as an upstream, keyed by its name: `proxy-registration`, `specific-intention`, `wildcard-intention`,
    /// `default-allow` or `routing-config`.
    pub upstream_sources: Map<GoStr>,
    /// Why each service counts as a downstream, keyed by its name, such as `proxy-registration` or `specific-intention`.
    pub downstream_sources: Map<GoStr>,
}

/// Summarizes whether intentions allow one service to call another.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct IntentionDecisionSummary {
    /// True if the calls are allowed. It is false if the intention has layer 7 permissions, because the result then depends on the request.
    pub allowed: bool,
    /// True if the intention has layer 7 permissions, which decide for each request.
    pub has_permissions: bool,
    /// The external system that manages the intention, such as `nomad` or `kubernetes`. Empty if there is none.
    pub external_source: GoStr,
    /// True if an intention names both the source and the destination exactly, without the wildcard `*`.
    pub has_exact: bool,
    /// True if calls are allowed by default when no intention matches.
    pub default_allow: bool,
}

/// Reply of `Internal.ServiceTopology`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedServiceTopology {
    /// The service's upstreams and downstreams. Nil if the service does not exist.
    pub service_topology: Option<ServiceTopology>,
    /// True if some instances were removed because the caller's ACL token may not read them.
    #[wire("FilteredByACLs")]
    pub filtered_by_acls: bool,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

has_query_meta!(IndexedServiceTopology);
