//! The requests that read intentions, find the intentions that match a service, or check whether a call between two services is allowed.

use proconsul_msgpack::{GoStr, Wire};

use super::IntentionSourceType;
use crate::{List, query::QueryOptions, rpc::rpc_info, text_set::text_set};

text_set! {
    /// Whether a query matches services against the source or the destination of intentions.
    pub enum IntentionMatchType {
        /// Matches the intentions in which the service is the source (the caller).
        Source = "source",
        /// Matches the intentions in which the service is the destination (the service that is called).
        Destination = "destination",
    }
}

/// Request of `Intention.Get`, `Intention.Match` and `Intention.Check`. Only the fields that the method needs are set.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IntentionQueryRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// For `Intention.Get`: the ID of a legacy intention.
    #[wire("IntentionID")]
    pub intention_id: GoStr,
    /// `Intention.Match`: services whose intentions are asked for.
    #[wire("Match")]
    pub matching: Option<IntentionQueryMatch>,
    /// `Intention.Check`: source and destination of the call to decide on.
    pub check: Option<IntentionQueryCheck>,
    /// `Intention.Get`: source and destination of the intention, when there is no id.
    pub exact: Option<IntentionQueryExact>,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Services whose intentions are asked for.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct IntentionQueryMatch {
    /// Whether the services are matched as sources or as destinations of intentions.
    #[wire("Type")]
    pub match_type: IntentionMatchType,
    /// The services.
    pub entries: List<IntentionMatchEntry>,
    /// If true, intentions whose source is a sameness group (a named group of clusters) are requested too.
    pub with_sameness_groups: bool,
}

/// A service whose intentions are asked for.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct IntentionMatchEntry {
    /// The service's partition. `default` or empty in Consul's community edition.
    pub partition: GoStr,
    /// The service's namespace. `default` or empty in Consul's community edition.
    pub namespace: GoStr,
    /// The service's name.
    pub name: GoStr,
}

/// The source and destination of a call for which `Intention.Check` decides whether intentions allow it.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct IntentionQueryCheck {
    /// Namespace of the source (calling) service. `default` or empty in Consul's community edition.
    #[wire("SourceNS")]
    pub source_ns: GoStr,
    /// Name of the source (calling) service.
    pub source_name: GoStr,
    /// Namespace of the destination (called) service. `default` or empty in Consul's community edition.
    #[wire("DestinationNS")]
    pub destination_ns: GoStr,
    /// Name of the destination (called) service.
    pub destination_name: GoStr,
    /// Admin partition of the source (calling) service. `default` or empty in Consul's community edition.
    pub source_partition: GoStr,
    /// Admin partition of the destination (called) service. `default` or empty in Consul's community edition.
    pub destination_partition: GoStr,
    /// Type of the call's source. The only known type is `consul`, a service in the catalog.
    pub source_type: IntentionSourceType,
}

/// Source and destination of one intention.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct IntentionQueryExact {
    /// Namespace of the source (calling) service. `default` or empty in Consul's community edition.
    #[wire("SourceNS")]
    pub source_ns: GoStr,
    /// Name of the source (calling) service.
    pub source_name: GoStr,
    /// Namespace of the destination (called) service. `default` or empty in Consul's community edition.
    #[wire("DestinationNS")]
    pub destination_ns: GoStr,
    /// Name of the destination (called) service.
    pub destination_name: GoStr,
    /// Admin partition of the source (calling) service. `default` or empty in Consul's community edition.
    pub source_partition: GoStr,
    /// Admin partition of the destination (called) service. `default` or empty in Consul's community edition.
    pub destination_partition: GoStr,
    /// Name of the cluster peer of the source (calling) service. Empty for the local cluster.
    pub source_peer: GoStr,
    /// Sameness group of the source: a named group of clusters whose services of the same name count as one service.
    pub source_sameness_group: GoStr,
}

/// Reply of `Intention.Check`.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IntentionQueryCheckResponse {
    /// True if the call is allowed. It is false if the matching intention has layer 7 permissions, which decide for each request.
    pub allowed: bool,
}

rpc_info!(query: IntentionQueryRequest);
