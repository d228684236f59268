//! Intentions, which allow or deny calls between services in the service mesh, and the requests and replies of the `Intention` RPC service.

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
    /// Whether an intention allows or denies calls from its source to its destination.
    pub enum IntentionAction {
        /// No action is set: the intention's layer 7 permissions decide for each request.
        ByPermissions = "",
        /// Allows the calls.
        Allow = "allow",
        /// Denies the calls.
        Deny = "deny",
    }
}

text_set! {
    /// Type of an intention's source.
    pub enum IntentionSourceType {
        /// The type of the intention's source is not specified. It is treated as [`Self::Consul`], a service in the catalog.
        Unset = "",
        /// A service in the catalog.
        Consul = "consul",
    }
}

text_set! {
    /// Operation on an intention.
    pub enum IntentionOp {
        /// Creates an intention through the legacy, ID-based API.
        Create = "create",
        /// Updates an intention through the legacy, ID-based API.
        Update = "update",
        /// Deletes an intention.
        Delete = "delete",
        /// Deletes all legacy intentions, after they have been migrated to `service-intentions` config entries.
        DeleteAll = "delete-all",
        /// Creates or updates an intention, identified by source and destination, in a `service-intentions` config entry.
        Upsert = "upsert",
    }
}

/// An intention, which allows or denies calls from a source service to a destination service.
///
/// Legacy intentions, which predate `service-intentions` config entries, are stored as one such record for each pair of services.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct Intention {
    /// The ID of a legacy intention, a UUID. Empty for an intention that was created directly in a config entry.
    #[wire("ID")]
    pub id: GoStr,
    /// Human-readable description.
    #[wire(carrier)]
    pub description: GoStr,
    /// Namespace of the source. `default` or empty in Consul's community edition.
    #[wire("SourceNS")]
    pub source_ns: GoStr,
    /// Name of the source (calling) service, or `*` for every service.
    pub source_name: GoStr,
    /// Namespace of the destination. `default` or empty in Consul's community edition.
    #[wire("DestinationNS")]
    pub destination_ns: GoStr,
    /// Name of the destination (called) service, or `*` for every service.
    pub destination_name: GoStr,
    /// Partition of the source. `default` or empty in Consul's community edition.
    pub source_partition: GoStr,
    /// Partition of the destination. `default` or empty in Consul's community edition.
    pub destination_partition: GoStr,
    /// Name of the cluster peer of the source. Empty for the local cluster.
    pub source_peer: GoStr,
    /// Sameness group of the source: a named group of clusters whose services of the same name count as one service.
    pub source_sameness_group: GoStr,
    /// Type of the intention's source.
    pub source_type: IntentionSourceType,
    /// Whether calls from the source to the destination are allowed or denied.
    pub action: IntentionAction,
    /// Layer 7 permissions, which allow or deny individual HTTP requests. They are evaluated in order.
    pub permissions: List<IntentionPermission>,
    /// Requirements that the caller's JWT must meet.
    #[wire("JWT")]
    pub jwt: Option<IntentionJwtRequirement>,
    /// A legacy field that is not used. It is omitted from the encoding when empty.
    #[wire(omit_empty)]
    pub default_addr: GoStr,
    /// A legacy field that is not used. It is omitted from the encoding when zero.
    #[wire(omit_empty)]
    pub default_port: i64,
    /// Metadata.
    pub meta: Map<GoStr>,
    /// Intentions with a higher precedence are evaluated first. It is computed from the names: exact names rank above wildcards.
    pub precedence: i64,
    /// Time at which the intention was created.
    pub created_at: Time,
    /// Time at which the intention was last updated.
    pub updated_at: Time,
    /// Hash of the intention's content. Replication between datacenters compares it to detect changes.
    pub hash: Option<Bytes>,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// A layer 7 permission of an intention, which allows or denies the HTTP requests that match it.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IntentionPermission {
    /// Whether matching requests are allowed or denied. It must not be empty.
    pub action: IntentionAction,
    /// Conditions that an HTTP request must meet to match this permission.
    #[wire("HTTP")]
    pub http: Option<IntentionHttpPermission>,
    /// Requirements that the caller's JWT must meet.
    #[wire("JWT")]
    pub jwt: Option<IntentionJwtRequirement>,
}

/// The conditions on an HTTP request in an intention's permission. At most one path field is set, and all conditions that are set must
/// match.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IntentionHttpPermission {
    /// Matches if the request's path equals this value.
    pub path_exact: GoStr,
    /// Matches if the request's path starts with this value.
    pub path_prefix: GoStr,
    /// A regular expression for the path.
    pub path_regex: GoStr,
    /// Conditions on the request's headers, all of which must match.
    pub header: List<IntentionHttpHeaderPermission>,
    /// HTTP methods that match. Empty means all methods.
    pub methods: List<GoStr>,
}

/// A condition on one HTTP request header in an intention's permission.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct IntentionHttpHeaderPermission {
    /// Name of the header.
    pub name: GoStr,
    /// If true, matches if the header is present with any value.
    pub present: bool,
    /// Matches if the header's value equals this string.
    pub exact: GoStr,
    /// Matches if the header's value starts with this string.
    pub prefix: GoStr,
    /// Matches if the header's value ends with this string.
    pub suffix: GoStr,
    /// Matches if the header's value contains this string.
    pub contains: GoStr,
    /// Matches if the header's value matches this regular expression.
    pub regex: GoStr,
    /// Inverts the result, so that the condition holds when the header does not match.
    pub invert: bool,
    /// Compares without regard to case.
    pub ignore_case: bool,
}

/// Requires the caller to present a valid JWT from any one of the listed providers.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IntentionJwtRequirement {
    /// The providers.
    pub providers: List<IntentionJwtProvider>,
}

/// A JWT provider that an intention accepts, and the claims that its tokens must have.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IntentionJwtProvider {
    /// Name of the provider's `jwt-provider` config entry.
    pub name: GoStr,
    /// Claims that the JWT must have.
    pub verify_claims: List<IntentionJwtClaimVerification>,
}

/// A claim that a JWT must make.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IntentionJwtClaimVerification {
    /// Path of the claim in the token.
    pub path: List<GoStr>,
    /// Value that the claim must have.
    pub value: GoStr,
}

/// One source service in a `service-intentions` config entry, which holds all intentions for one destination service.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct SourceIntention {
    /// Name of the source (calling) service, or `*` for every service.
    pub name: GoStr,
    /// Whether calls from the source to the destination are allowed or denied.
    pub action: IntentionAction,
    /// Layer 7 permissions, which allow or deny individual HTTP requests. They are evaluated in order.
    pub permissions: List<IntentionPermission>,
    /// Intentions with a higher precedence are evaluated first. It is computed from the names: exact names rank above wildcards.
    pub precedence: i64,
    /// The intention's ID, if it was created as a legacy (ID-based) intention.
    #[wire("LegacyID")]
    pub legacy_id: GoStr,
    /// Type of the intention's source.
    #[wire("Type")]
    pub source_type: IntentionSourceType,
    /// Human-readable description.
    #[wire(carrier)]
    pub description: GoStr,
    /// The intention's metadata, if it was created as a legacy (ID-based) intention.
    pub legacy_meta: Map<GoStr>,
    /// Time at which the intention was created, if it was created as a legacy (ID-based) intention.
    pub legacy_create_time: Option<Time>,
    /// Time at which the intention was last updated, if it was created as a legacy (ID-based) intention.
    pub legacy_update_time: Option<Time>,
    /// Name of the cluster peer of the source. Empty for the local cluster.
    pub peer: GoStr,
    /// Sameness group of the source: a named group of clusters whose services of the same name count as one service.
    pub sameness_group: GoStr,
}

/// A change to one source in a destination's `service-intentions` config entry, as the leader writes it to the Raft log.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IntentionMutation {
    /// The legacy intention ID, for changes that identify the intention by ID.
    #[wire("ID")]
    pub id: GoStr,
    /// The destination (called) service of the intention to change.
    pub destination: ServiceName,
    /// The source (calling) service of the intention to change.
    pub source: ServiceName,
    /// The new value of the source intention, or nil to delete it.
    pub value: Option<SourceIntention>,
}

/// Request of `Intention.Apply`, which creates, updates or deletes an intention. It is also a Raft log entry.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IntentionRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Operation to carry out.
    pub op: IntentionOp,
    /// The intention to apply, as a standalone record.
    pub intention: Option<Intention>,
    /// The request's `op` and `intention`, translated into an edit of a `service-intentions` config entry. The leader fills it in, and
    /// clients must leave it nil.
    pub mutation: Option<IntentionMutation>,
    /// The caller's ACL token.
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
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Reply of `Intention.List` and `Intention.Get`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedIntentions {
    /// The intentions, with the highest precedence first.
    pub intentions: List<Shared<Intention>>,
    /// How the intentions are stored: `config` for config entries, or `legacy` for standalone records.
    pub data_origin: GoStr,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Reply of `Intention.Match`: a list for each entry of the request.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedIntentionMatches {
    /// The lists, in the order of the request.
    pub matches: List<List<Shared<Intention>>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

rpc_info!(query: IntentionListRequest);
rpc_info!(write: IntentionRequest);
has_query_meta!(IndexedIntentions, IndexedIntentionMatches);
