//! Requests about intentions.

use proconsul_msgpack::{GoStr, Wire};

use super::IntentionSourceType;
use crate::{List, query::QueryOptions, rpc::rpc_info, text_set::text_set};

text_set! {
    /// Side of intentions that a request is about.
    pub enum IntentionMatchType {
        /// The source: lists the intentions about its calls.
        Source = "source",
        /// The destination: lists the intentions about its callers.
        Destination = "destination",
    }
}

/// `Intention.Get`, `Intention.Match`, `Intention.Check`: only the part that the method needs is set.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IntentionQueryRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// `Intention.Get`: the intention's id, of the older form.
    #[wire("IntentionID")]
    pub intention_id: GoStr,
    /// `Intention.Match`: services whose intentions are asked for.
    #[wire("Match")]
    pub matching: Option<IntentionQueryMatch>,
    /// `Intention.Check`: source and destination of the call to decide on.
    pub check: Option<IntentionQueryCheck>,
    /// `Intention.Get`: source and destination of the intention, when there is no id.
    pub exact: Option<IntentionQueryExact>,
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Services whose intentions are asked for.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct IntentionQueryMatch {
    /// Side that they are on.
    #[wire("Type")]
    pub match_type: IntentionMatchType,
    /// The services.
    pub entries: List<IntentionMatchEntry>,
    /// Adds intentions with groups of clusters.
    pub with_sameness_groups: bool,
}

/// A service whose intentions are asked for.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct IntentionMatchEntry {
    /// Its partition. `default` or empty here.
    pub partition: GoStr,
    /// Its namespace. `default` or empty here.
    pub namespace: GoStr,
    /// Its name.
    pub name: GoStr,
}

/// Source and destination of a call to decide on.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct IntentionQueryCheck {
    /// See [`super::Intention::source_ns`].
    #[wire("SourceNS")]
    pub source_ns: GoStr,
    /// See [`super::Intention::source_name`].
    pub source_name: GoStr,
    /// See [`super::Intention::destination_ns`].
    #[wire("DestinationNS")]
    pub destination_ns: GoStr,
    /// See [`super::Intention::destination_name`].
    pub destination_name: GoStr,
    /// See [`super::Intention::source_partition`].
    pub source_partition: GoStr,
    /// See [`super::Intention::destination_partition`].
    pub destination_partition: GoStr,
    /// See [`super::Intention::source_type`].
    pub source_type: IntentionSourceType,
}

/// Source and destination of one intention.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct IntentionQueryExact {
    /// See [`super::Intention::source_ns`].
    #[wire("SourceNS")]
    pub source_ns: GoStr,
    /// See [`super::Intention::source_name`].
    pub source_name: GoStr,
    /// See [`super::Intention::destination_ns`].
    #[wire("DestinationNS")]
    pub destination_ns: GoStr,
    /// See [`super::Intention::destination_name`].
    pub destination_name: GoStr,
    /// See [`super::Intention::source_partition`].
    pub source_partition: GoStr,
    /// See [`super::Intention::destination_partition`].
    pub destination_partition: GoStr,
    /// See [`super::Intention::source_peer`].
    pub source_peer: GoStr,
    /// See [`super::Intention::source_sameness_group`].
    pub source_sameness_group: GoStr,
}

/// Answer of `Intention.Check`.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IntentionQueryCheckResponse {
    /// True if the call is allowed; permissions for single requests count as no.
    pub allowed: bool,
}

rpc_info!(query: IntentionQueryRequest);
