//! `ACL.TokenUsage`, a method that only proconsul's servers have: the use of each token, merged over the servers.
//!
//! Times are milliseconds since 1970, and zero is never.
use proconsul_msgpack::{GoStr, Wire};
use proconsul_structs::{METHOD_COUNT, Method, RpcInfo, Token, query::QueryOptions};
use proconsul_types::{AnsweredBy, Category, MethodRow, Operation, Options};

/// The method. It needs `acl:read`.
#[derive(Clone, Copy, Debug)]
pub enum TokenUsage {}

impl Method for TokenUsage {
    type Request = UsageRequest;
    type Reply = UsageReply;
    /// A server's table has this row after Consul's.
    const INDEX: u16 = METHOD_COUNT as u16;
    const ROW: &'static MethodRow = &MethodRow {
        operation: Operation::Read,
        category: Category::Acl,
        options: Options::Query,
        answered_by: AnsweredBy::Datacenter,
        ..MethodRow::bare("ACL.TokenUsage")
    };
}

/// Request of [`TokenUsage`].
#[derive(Wire, Clone, Debug, Default)]
pub struct UsageRequest {
    /// Datacenter whose tokens are meant.
    pub datacenter: GoStr,
    /// The called server reports its own counts, and asks no other server.
    pub own_only: bool,
    /// If it is not zero, only this many tokens with the highest rates are reported, and only this datacenter's servers are asked.
    pub busiest: u64,
    /// The caller's token.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

impl RpcInfo for UsageRequest {
    fn datacenter(&self) -> &GoStr {
        &self.datacenter
    }

    fn token(&self) -> Option<&Token> {
        Some(&self.query_options.token)
    }
}

/// Reply of [`TokenUsage`].
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct UsageReply {
    /// Every known server, also those whose counts are missing.
    pub servers: Vec<CountingServer>,
    /// The tokens that a server has seen.
    pub tokens: Vec<TokenCounts>,
    /// The addresses that have sent tokens which do not exist.
    pub unknown: Vec<UnknownTokens>,
}

/// A server, and the time that its counts cover.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct CountingServer {
    /// Its node name.
    pub node: GoStr,
    /// Its datacenter.
    pub datacenter: GoStr,
    /// Time since which it knows every token that was used.
    pub since: u64,
    /// Reason why its counts are missing; empty if they are not.
    pub missing: GoStr,
}

/// The use of one token. A forwarded call counts at the server that handles it.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct TokenCounts {
    /// Accessor ID of the token.
    #[wire("AccessorID")]
    pub accessor_id: GoStr,
    /// Calls that change nothing.
    pub reads: u64,
    /// Other calls.
    pub writes: u64,
    /// Number of calls that were denied for lack of a permission.
    pub denied: u64,
    /// Number of calls that exceeded the token's rate limit.
    pub limited: u64,
    /// Blocking queries and streams that are open now.
    pub open: u64,
    /// Calls a second, over the last 2 to 4 seconds.
    pub rate: f64,
    /// Time of the last use.
    pub last_used: u64,
    /// IP address of the last call; empty if there was none.
    pub last_address: GoStr,
}

/// Calls from one address with tokens that do not exist.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct UnknownTokens {
    /// The IP address.
    pub address: GoStr,
    /// Number of calls.
    pub calls: u64,
    /// Time of the last one.
    pub last_seen: u64,
}
