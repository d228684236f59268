//! The options that most requests embed, such as the token and the consistency mode, and the `QueryMeta` that most replies embed.

use proconsul_msgpack::{GoStr, Wire};

use crate::{GoDuration, Map, Token, rpc::rpc_info};

/// Common options of reads. Embedded in most requests.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct QueryOptions {
    /// The caller's ACL token.
    #[wire(default = "Token::missing")]
    pub token: Token,
    /// If not zero, makes this a blocking query: the server waits until the result's index exceeds this value, or until `max_query_time`
    /// elapses.
    pub min_query_index: u64,
    /// Maximum time that a blocking query waits. Zero means the server's default. The server also caps the time and adds jitter.
    pub max_query_time: GoDuration,
    /// Allows any server, not only the leader, to answer from its local state, which may be stale.
    pub allow_stale: bool,
    /// Makes the leader confirm with a quorum that it is still the leader before it answers. It cannot be combined with `allow_stale`.
    pub require_consistent: bool,
    /// Asks a client agent to answer from its cache. Servers ignore it.
    pub use_cache: bool,
    /// With `allow_stale`: the longest acceptable time since the responding server last heard from the leader. Zero means no limit.
    pub max_stale_duration: GoDuration,
    /// For a client agent's cache: the maximum age of a cached result that may be returned.
    pub max_age: GoDuration,
    /// For a client agent's cache: if true, the result is fetched from the servers even if it is cached.
    pub must_revalidate: bool,
    /// For a client agent's cache: the maximum age of a cached result that may be returned when the servers cannot be reached.
    pub stale_if_error: GoDuration,
    /// Filter expression that each result must match. Empty means no filtering.
    pub filter: GoStr,
    /// Allows the server to set `NotModified` and omit the result of a blocking query if the result has not changed.
    pub allow_not_modified_response: bool,
}

/// Metadata about the result of a read, such as its index and how stale it may be. Most replies embed it.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct QueryMeta {
    /// The Raft index of the result. Use it as `min_query_index` in the next blocking query. It is never zero in a reply.
    pub index: u64,
    /// Time since the answering server last heard from the leader. Zero at the leader itself.
    pub last_contact: GoDuration,
    /// True if there is a leader as far as the answering server knows.
    pub known_leader: bool,
    /// The consistency mode in which the query was served: `leader`, `stale` or `consistent`. Empty if the method does not report it.
    pub consistency_level: GoStr,
    /// True if the result was omitted because it has not changed since the caller's previous query.
    pub not_modified: bool,
    /// Whether the result was served by a blocking query or by the streaming backend.
    pub backend: QueryBackend,
    /// True if some results were removed because the caller's ACL token may not read them.
    #[wire("ResultsFilteredByACLs")]
    pub results_filtered_by_acls: bool,
}

/// The mechanism that served a query's result: blocking queries, or the streaming backend.
#[derive(Wire, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueryBackend(pub i64);

impl QueryBackend {
    /// Blocking queries.
    pub const BLOCKING: QueryBackend = QueryBackend(0);
    /// The streaming backend, which keeps a view up to date by subscribing to change events.
    pub const STREAMING: QueryBackend = QueryBackend(1);
}

/// Common options of writes. Embedded in requests.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct WriteRequest {
    /// The caller's ACL token.
    #[wire(default = "Token::missing")]
    pub token: Token,
}

/// Identifies where a request comes from, so that results can be sorted by round-trip time from there.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct QuerySource {
    /// The caller's datacenter.
    pub datacenter: GoStr,
    /// The caller's network segment.
    pub segment: GoStr,
    /// The node from which round-trip times are estimated to sort the results. Client agents resolve `_agent` and `_ip` before they send
    /// the request.
    pub node: GoStr,
    /// Admin partition of the source node. Partitions are a Consul Enterprise feature, so this is normally empty.
    pub node_partition: GoStr,
    /// If true, `node` is ignored even if it is set.
    pub disable_node: bool,
    /// The caller's IP address, which is used to find the caller's node.
    pub ip: GoStr,
}

/// A read request about a whole datacenter, as opposed to one service or node.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DcSpecificRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Only nodes with this metadata.
    pub node_meta_filters: Map<GoStr>,
    /// Where the request comes from. It is used to sort the results by estimated round-trip time from that node.
    pub source: QuerySource,
    /// If set, the query is about the data imported from this cluster peer.
    pub peer_name: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

rpc_info!(query: DcSpecificRequest);
