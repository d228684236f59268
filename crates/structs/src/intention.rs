//! Intention: allowed and denied calls between services of the mesh.

mod query; // requests about intentions

use bytes::Bytes;
use proconsul_msgpack::{GoStr, Time, Wire};

use crate::{
    List, Map, Shared,
    catalog::ServiceName,
    query::{QueryMeta, QueryOptions, WriteRequest},
    raft::RaftIndex,
    rpc::{has_query_meta, rpc_info},
    text_set::text_set,
};

pub use query::{
    IntentionMatchEntry, IntentionMatchType, IntentionQueryCheck, IntentionQueryCheckResponse, IntentionQueryExact,
    IntentionQueryMatch, IntentionQueryRequest,
};

text_set! {
    /// Decision on calls from a source to a destination.
    pub enum IntentionAction {
        /// Permissions decide, request by request.
        ByPermissions = "",
        /// Allows the calls.
        Allow = "allow",
        /// Denies the calls.
        Deny = "deny",
    }
}

text_set! {
    /// Kind of a source.
    pub enum IntentionSourceType {
        /// Not said: as with [`Self::Consul`].
        Unset = "",
        /// A service in the catalog.
        Consul = "consul",
    }
}

text_set! {
    /// Operation on an intention.
    pub enum IntentionOp {
        /// Makes one, in the older form.
        Create = "create",
        /// Changes one, in the older form.
        Update = "update",
        /// Removes one.
        Delete = "delete",
        /// Removes all that are in the older form, once they have been moved to entries.
        DeleteAll = "delete-all",
        /// Makes or changes one, in the newer form.
        Upsert = "upsert",
    }
}

/// Decision on calls from a source to a destination. In the older form, one record for each pair.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct Intention {
    /// Its id, a UUID; empty for those that live in a configuration entry.
    #[wire("ID")]
    pub id: GoStr,
    /// Description for people.
    #[wire(carrier)]
    pub description: GoStr,
    /// Namespace of the source. `default` or empty here.
    #[wire("SourceNS")]
    pub source_ns: GoStr,
    /// Name of the source, or `*`.
    pub source_name: GoStr,
    /// Namespace of the destination. `default` or empty here.
    #[wire("DestinationNS")]
    pub destination_ns: GoStr,
    /// Name of the destination, or `*`.
    pub destination_name: GoStr,
    /// Partition of the source. `default` or empty here.
    pub source_partition: GoStr,
    /// Partition of the destination. `default` or empty here.
    pub destination_partition: GoStr,
    /// Peered cluster of the source. Empty: our own.
    pub source_peer: GoStr,
    /// Group of clusters of the source.
    pub source_sameness_group: GoStr,
    /// Kind of the source.
    pub source_type: IntentionSourceType,
    /// Decision on its calls to the destination.
    pub action: IntentionAction,
    /// Rules for single requests, in order.
    pub permissions: List<IntentionPermission>,
    /// Demands on the caller's web token.
    #[wire("JWT")]
    pub jwt: Option<IntentionJwtRequirement>,
    /// Of the oldest form; not used, and not sent when empty.
    #[wire(omit_empty)]
    pub default_addr: GoStr,
    /// Of the oldest form; not used, and not sent when zero.
    #[wire(omit_empty)]
    pub default_port: i64,
    /// Metadata.
    pub meta: Map<GoStr>,
    /// Rank: the higher, the earlier it is looked at. It follows from how exact the names are.
    pub precedence: i64,
    /// Time of its creation.
    pub created_at: Time,
    /// Time of its last change.
    pub updated_at: Time,
    /// A digest of its content, to replicate by.
    pub hash: Option<Bytes>,
    /// Raft indexes of its creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// A rule for single requests.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IntentionPermission {
    /// Decision on them; never left to permissions here.
    pub action: IntentionAction,
    /// Conditions on the HTTP requests that it is about.
    #[wire("HTTP")]
    pub http: Option<IntentionHttpPermission>,
    /// Demands on the caller's web token.
    #[wire("JWT")]
    pub jwt: Option<IntentionJwtRequirement>,
}

/// Conditions on the HTTP requests of a rule. At most one of the paths is set; all that is set must match.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IntentionHttpPermission {
    /// The whole path.
    pub path_exact: GoStr,
    /// Beginning of the path.
    pub path_prefix: GoStr,
    /// A regular expression for the path.
    pub path_regex: GoStr,
    /// Header fields.
    pub header: List<IntentionHttpHeaderPermission>,
    /// Methods. Empty: all.
    pub methods: List<GoStr>,
}

/// A header field that a rule looks at, in one of several ways.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct IntentionHttpHeaderPermission {
    /// Name of the field.
    pub name: GoStr,
    /// True if the field must be there.
    pub present: bool,
    /// Its whole value.
    pub exact: GoStr,
    /// Beginning of its value.
    pub prefix: GoStr,
    /// End of its value.
    pub suffix: GoStr,
    /// Text that its value contains.
    pub contains: GoStr,
    /// A regular expression for its value.
    pub regex: GoStr,
    /// Inverts the match: the rule holds when the field does not match.
    pub invert: bool,
    /// Compares without regard to case.
    pub ignore_case: bool,
}

/// Demands on a caller's web token: one from any of these providers.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IntentionJwtRequirement {
    /// The providers.
    pub providers: List<IntentionJwtProvider>,
}

/// A provider of web tokens, with demands on what it claims.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IntentionJwtProvider {
    /// Name of its `jwt-provider` entry.
    pub name: GoStr,
    /// Claims that must hold.
    pub verify_claims: List<IntentionJwtClaimVerification>,
}

/// A claim that a web token must make.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IntentionJwtClaimVerification {
    /// Path of the claim in the token.
    pub path: List<GoStr>,
    /// Value that it must have.
    pub value: GoStr,
}

/// One source in a destination's `service-intentions` entry.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct SourceIntention {
    /// Name of the source, or `*`.
    pub name: GoStr,
    /// Decision on its calls to the destination.
    pub action: IntentionAction,
    /// Rules for single requests, in order.
    pub permissions: List<IntentionPermission>,
    /// See [`Intention::precedence`].
    pub precedence: i64,
    /// Id it had in the older form.
    #[wire("LegacyID")]
    pub legacy_id: GoStr,
    /// Kind of the source.
    #[wire("Type")]
    pub source_type: IntentionSourceType,
    /// Description for people.
    #[wire(carrier)]
    pub description: GoStr,
    /// Metadata it had in the older form.
    pub legacy_meta: Map<GoStr>,
    /// Time of its creation in the older form.
    pub legacy_create_time: Option<Time>,
    /// Time of its last change in the older form.
    pub legacy_update_time: Option<Time>,
    /// Peered cluster of the source. Empty: our own.
    pub peer: GoStr,
    /// Group of clusters of the source.
    pub sameness_group: GoStr,
}

/// A change of one source in a destination's entry, as the leader writes it to the log.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IntentionMutation {
    /// Id in the older form, for changes by id.
    #[wire("ID")]
    pub id: GoStr,
    /// The destination.
    pub destination: ServiceName,
    /// The source.
    pub source: ServiceName,
    /// New value; nil to remove it.
    pub value: Option<SourceIntention>,
}

/// `Intention.Apply`: a change in either form. Also a raft log entry.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IntentionRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Operation to carry out.
    pub op: IntentionOp,
    /// The intention, in the older form.
    pub intention: Option<Intention>,
    /// The change, in the newer form. Clients must leave it nil.
    pub mutation: Option<IntentionMutation>,
    /// Token of the caller.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// `Intention.List`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IntentionListRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Lists only legacy intentions, to replicate them.
    pub legacy: bool,
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Answer of `Intention.List` and `Intention.Get`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedIntentions {
    /// The intentions, those that are looked at first in front.
    pub intentions: List<Shared<Intention>>,
    /// `config` or `legacy`: the form they are stored in.
    pub data_origin: GoStr,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Answer of `Intention.Match`: a list for each entry of the request.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedIntentionMatches {
    /// The lists, in the order of the request.
    pub matches: List<List<Shared<Intention>>>,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

rpc_info!(query: IntentionListRequest);
rpc_info!(write: IntentionRequest);
has_query_meta!(IndexedIntentions, IndexedIntentionMatches);
