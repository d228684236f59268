//! PreparedQuery: stored searches for a service's instances, with failover if no instance is healthy.

use proconsul_msgpack::{GoStr, Wire};

use crate::{
    List, Map, Shared, Token,
    health::CheckServiceNode,
    query::{QueryMeta, QueryOptions, QuerySource, WriteRequest},
    raft::RaftIndex,
    rpc::{has_query_meta, rpc_info},
    text_set::text_set,
};

text_set! {
    /// Operation on a prepared query.
    pub enum PreparedQueryOp {
        /// Creates a prepared query. The reply is its ID.
        Create = "create",
        /// Replaces the query with the same id.
        Update = "update",
        /// Removes the query with the same id.
        Delete = "delete",
    }
}

text_set! {
    /// How a prepared query template matches the names that callers look up.
    pub enum QueryTemplateType {
        /// The query is not a template, and matches only its exact name.
        None = "",
        /// The template matches every name that starts with the template's name. If several templates match, the longest prefix wins.
        NamePrefixMatch = "name_prefix_match",
    }
}

/// A prepared query: a stored lookup of a service's healthy instances, which callers execute by name or ID.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct PreparedQuery {
    /// The prepared query's id, a UUID. The server chooses it.
    #[wire("ID")]
    pub id: GoStr,
    /// The query's name, which is a name prefix for a template. An ordinary query without a name can be executed only by ID.
    #[wire(carrier)]
    pub name: GoStr,
    /// ID of a session that the query is tied to: the query is deleted when the session is invalidated. Empty for no session.
    pub session: GoStr,
    /// The ACL token with which the query executes. If empty, the caller's token is used.
    ///
    /// Replies replace it with `<hidden>` for callers that may not see it.
    pub token: Token,
    /// The template settings, if the query is a template.
    pub template: QueryTemplateOptions,
    /// Service to find, with conditions on its instances.
    pub service: ServiceQuery,
    /// Settings for DNS answers.
    #[wire("DNS")]
    pub dns: QueryDnsOptions,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// Settings of a prepared query template: a query that serves many names, and is rendered for the name that was looked up.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct QueryTemplateOptions {
    /// How the template matches the names that callers look up.
    #[wire("Type")]
    pub template_type: QueryTemplateType,
    /// A regular expression that is applied to the looked-up name. Its capture groups can be interpolated into the query's other fields.
    pub regexp: GoStr,
    /// If true, tags that are empty after the template is rendered are removed.
    pub remove_empty_tags: bool,
}

/// Service to find, with conditions on its instances.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceQuery {
    /// The service's name.
    pub service: GoStr,
    /// A sameness group (a named group of clusters) whose members are queried in order. It cannot be combined with `failover`.
    pub sameness_group: GoStr,
    /// Where to fail over to when the service has no healthy instance.
    pub failover: QueryFailoverOptions,
    /// If true, only instances whose checks are all passing are returned. Otherwise instances with warnings are included.
    pub only_passing: bool,
    /// IDs of health checks that are ignored when instances are filtered by health.
    #[wire("IgnoreCheckIDs")]
    pub ignore_check_ids: List<GoStr>,
    /// Sorts the results by round-trip time from this node. `_agent` means the caller's agent, and `_ip` the node with the caller's IP
    /// address.
    pub near: GoStr,
    /// Tags that an instance must have. A tag with the prefix `!` is a tag that the instance must not have.
    pub tags: List<GoStr>,
    /// Metadata that the instance's node must have.
    pub node_meta: Map<GoStr>,
    /// Metadata that the instance must have.
    pub service_meta: Map<GoStr>,
    /// If true, only mesh-capable instances of the service (proxies and mesh-native services) are returned.
    pub connect: bool,
    /// Name of the cluster peer whose imported services are queried. Empty for the local cluster.
    pub peer: GoStr,
}

/// Where to fail over to when the service has no healthy instance.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct QueryFailoverOptions {
    /// Number of other datacenters to fail over to, nearest first by round-trip time. Zero means none.
    pub nearest_n: i64,
    /// Datacenters to fail over to, in this order, after the `nearest_n` datacenters.
    pub datacenters: List<GoStr>,
    /// Datacenters or cluster peers to fail over to, in this order. It cannot be combined with `nearest_n` or `datacenters`.
    pub targets: List<QueryFailoverTarget>,
}

/// A failover target of a prepared query: either a cluster peer or a datacenter.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct QueryFailoverTarget {
    /// A peered cluster.
    pub peer: GoStr,
    /// A datacenter.
    pub datacenter: GoStr,
}

/// Settings for a query's DNS answers.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct QueryDnsOptions {
    /// TTL of the DNS records, as a Go duration string (`10s`). If empty, the agent's usual DNS TTL applies.
    #[wire("TTL")]
    pub ttl: GoStr,
}

/// Request of `PreparedQuery.Apply`, which creates, updates or deletes a prepared query. It is also a Raft log entry. The reply is the
/// query's ID.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct PreparedQueryRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Operation to carry out.
    pub op: PreparedQueryOp,
    /// The prepared query. For a delete, only its ID is needed. A request in which this is nil is rejected.
    pub query: Option<Shared<PreparedQuery>>,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// `PreparedQuery.Get`: one query.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct PreparedQuerySpecificRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The query's id.
    #[wire("QueryID")]
    pub query_id: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Reply of `PreparedQuery.Get` and `PreparedQuery.List`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedPreparedQueries {
    /// The queries.
    pub queries: List<Shared<PreparedQuery>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Request of `PreparedQuery.Execute`, which runs a prepared query, and of `PreparedQuery.Explain`, which returns it with its template
/// rendered.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct PreparedQueryExecuteRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The query's id or name.
    #[wire("QueryIDOrName")]
    pub query_id_or_name: GoStr,
    /// Maximum number of instances to return. Zero means no limit.
    pub limit: i64,
    /// If true, only mesh-capable instances (proxies and mesh-native services) are returned, even if the prepared query does not ask for
    /// that.
    pub connect: bool,
    /// Where the request comes from. It is used to sort the results by estimated round-trip time from that node.
    pub source: QuerySource,
    /// The agent that sent the request. The special node name `_agent` refers to it.
    pub agent: QuerySource,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Request of `PreparedQuery.ExecuteRemote`, with which a server runs a prepared query in another datacenter during failover.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct PreparedQueryExecuteRemoteRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The complete query, with its template already rendered, because the other datacenter does not store it.
    pub query: PreparedQuery,
    /// Maximum number of instances to return. Zero means no limit.
    pub limit: i64,
    /// If true, only mesh-capable instances (proxies and mesh-native services) are returned, even if the prepared query does not ask for
    /// that.
    pub connect: bool,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Reply of `PreparedQuery.Execute` and `PreparedQuery.ExecuteRemote`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct PreparedQueryExecuteResponse {
    /// The service that was asked for.
    pub service: GoStr,
    /// The service's instances. They are sorted nearest first if sorting by distance was requested.
    pub nodes: List<CheckServiceNode>,
    /// Settings for DNS answers.
    #[wire("DNS")]
    pub dns: QueryDnsOptions,
    /// The datacenter that the returned instances are in.
    pub datacenter: GoStr,
    /// The cluster peer that the returned instances are in. Empty for the local cluster.
    pub peer_name: GoStr,
    /// Number of other datacenters or cluster peers that were queried during failover.
    pub failovers: i64,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Reply of `PreparedQuery.Explain`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct PreparedQueryExplainResponse {
    /// The prepared query, with its template rendered.
    pub query: PreparedQuery,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

rpc_info!(query: PreparedQuerySpecificRequest, PreparedQueryExecuteRequest, PreparedQueryExecuteRemoteRequest);
rpc_info!(write: PreparedQueryRequest);
has_query_meta!(IndexedPreparedQueries, PreparedQueryExecuteResponse, PreparedQueryExplainResponse);
