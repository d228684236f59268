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
        /// Makes a new one; the reply is its id.
        Create = "create",
        /// Replaces the query with the same id.
        Update = "update",
        /// Removes the query with the same id.
        Delete = "delete",
    }
}

text_set! {
    /// Way in which a template matches names other than its own.
    pub enum QueryTemplateType {
        /// Not at all.
        None = "",
        /// By their beginning; of several queries the longest counts.
        NamePrefixMatch = "name_prefix_match",
    }
}

/// A question about a service, stored under a name.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct PreparedQuery {
    /// Its id, a UUID. The server chooses it.
    #[wire("ID")]
    pub id: GoStr,
    /// Its name; for templates the prefix. Empty: by id only.
    #[wire(carrier)]
    pub name: GoStr,
    /// A session that it ends with. Empty: none.
    pub session: GoStr,
    /// Token that the query executes with, in place of the caller's token. Empty: the caller's token. Hidden as `<hidden>` in replies to
    /// those who may not see it.
    pub token: Token,
    /// Settings of a template, if it is one.
    pub template: QueryTemplateOptions,
    /// Service to find, with conditions on its instances.
    pub service: ServiceQuery,
    /// Settings for DNS answers.
    #[wire("DNS")]
    pub dns: QueryDnsOptions,
    /// Raft indexes of its creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// Settings of a template: a query that matches more names than its own.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct QueryTemplateOptions {
    /// Way in which it matches names.
    #[wire("Type")]
    pub template_type: QueryTemplateType,
    /// A regular expression for the name; what it captures can be used in the query's other fields.
    pub regexp: GoStr,
    /// Leaves out tags that came out empty.
    pub remove_empty_tags: bool,
}

/// Service to find, with conditions on its instances.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ServiceQuery {
    /// Its name.
    pub service: GoStr,
    /// A group of clusters to look in, one after the other. Excludes failover.
    pub sameness_group: GoStr,
    /// Failover for when no instance is healthy.
    pub failover: QueryFailoverOptions,
    /// Only instances whose checks all pass. Otherwise warnings are let through.
    pub only_passing: bool,
    /// Checks that do not count.
    #[wire("IgnoreCheckIDs")]
    pub ignore_check_ids: List<GoStr>,
    /// The node that answers are to be near to; `_agent` is the caller's node, `_ip` the node with the caller's address.
    pub near: GoStr,
    /// Tags that instances must have; with `!` in front: must not have.
    pub tags: List<GoStr>,
    /// Metadata that the instance's node must have.
    pub node_meta: Map<GoStr>,
    /// Metadata that the instance must have.
    pub service_meta: Map<GoStr>,
    /// Finds what the mesh can reach under the name: proxies and native instances.
    pub connect: bool,
    /// A peered cluster to ask about. Empty: our own.
    pub peer: GoStr,
}

/// Failover for when no instance is healthy.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct QueryFailoverOptions {
    /// Number of the nearest other datacenters to ask. Zero: none.
    pub nearest_n: i64,
    /// Datacenters to ask after those, in this order.
    pub datacenters: List<GoStr>,
    /// Clusters to ask, in this order. Excludes the other two.
    pub targets: List<QueryFailoverTarget>,
}

/// A cluster to ask: either a peer or a datacenter.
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
    /// Their time to live, in Go's notation (`10s`). Empty: as for other answers.
    #[wire("TTL")]
    pub ttl: GoStr,
}

/// `PreparedQuery.Apply`: a change. Also a raft entry. The reply is the query's id.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct PreparedQueryRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Operation to carry out.
    pub op: PreparedQueryOp,
    /// The query; to remove one, its id is enough. Nil is an error.
    pub query: Option<Shared<PreparedQuery>>,
    /// Token of the caller.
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
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Answer of `PreparedQuery.Get` and `PreparedQuery.List`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct IndexedPreparedQueries {
    /// The queries.
    pub queries: List<Shared<PreparedQuery>>,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// `PreparedQuery.Execute`: asks a query; and `PreparedQuery.Explain`: reads it with everything filled in.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct PreparedQueryExecuteRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The query's id or name.
    #[wire("QueryIDOrName")]
    pub query_id_or_name: GoStr,
    /// Maximum number of instances. Zero: all.
    pub limit: i64,
    /// Finds what the mesh can reach, whatever the query says.
    pub connect: bool,
    /// Origin of the request, to order answers by distance.
    pub source: QuerySource,
    /// The agent that passes the question on: what `_agent` means.
    pub agent: QuerySource,
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// `PreparedQuery.ExecuteRemote`: asks in another datacenter. Servers use it among themselves.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct PreparedQueryExecuteRemoteRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The query itself, with everything filled in: the other datacenter does not know it.
    pub query: PreparedQuery,
    /// Maximum number of instances. Zero: all.
    pub limit: i64,
    /// Finds what the mesh can reach, whatever the query says.
    pub connect: bool,
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Answer of `PreparedQuery.Execute` and `PreparedQuery.ExecuteRemote`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct PreparedQueryExecuteResponse {
    /// The service that was asked for.
    pub service: GoStr,
    /// Its instances, near ones first.
    pub nodes: List<CheckServiceNode>,
    /// Settings for DNS answers.
    #[wire("DNS")]
    pub dns: QueryDnsOptions,
    /// The datacenter that they are in.
    pub datacenter: GoStr,
    /// The peered cluster that they are in. Empty: our own.
    pub peer_name: GoStr,
    /// Number of other clusters that were asked.
    pub failovers: i64,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Answer of `PreparedQuery.Explain`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct PreparedQueryExplainResponse {
    /// The query, with everything filled in.
    pub query: PreparedQuery,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

rpc_info!(query: PreparedQuerySpecificRequest, PreparedQueryExecuteRequest, PreparedQueryExecuteRemoteRequest);
rpc_info!(write: PreparedQueryRequest);
has_query_meta!(IndexedPreparedQueries, PreparedQueryExecuteResponse, PreparedQueryExplainResponse);
