//! Two methods that only proconsul's servers have. `ACL.TokenUsage` returns the use of each token, merged over the servers, and by
//! `ACL.HoldTokens` an agent reports the tokens that it will need.
//!
//! Times are milliseconds since the Unix epoch, and zero means never.
use std::time::Duration;

use proconsul_msgpack::{GoStr, Wire};
use proconsul_structs::{METHOD_COUNT, Method, RpcInfo, Token, query::QueryOptions, status::Empty};
use proconsul_types::{AnsweredBy, Category, MethodRow, Operation, Options};

/// The method that returns the usage. It needs `acl:read`.
#[derive(Clone, Copy, Debug)]
pub enum TokenUsage {}

impl Method for TokenUsage {
    type Request = UsageRequest;
    type Reply = UsageReport;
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

/// The counts in a [`UsageReport`].
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct UsageReply {
    /// Every known server, also those whose counts are missing.
    pub servers: Vec<CountingServer>,
    /// The tokens that a server has seen.
    pub tokens: Vec<TokenCounts>,
    /// The addresses that have sent tokens which do not exist.
    pub unknown: Vec<UnknownTokens>,
}

/// Reply of [`TokenUsage`].
#[derive(Wire, Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct UsageReport {
    /// The counts.
    #[wire(embed)]
    pub counts: UsageReply,
    /// Accessor IDs of the tokens that an agent, a server's configuration or a prepared query holds.
    pub held: Vec<GoStr>,
    /// Reasons why uses may be missing, besides the reasons in `counts.servers`.
    pub gaps: Vec<Gap>,
    /// Longest time for which an agent serves a token from its cache, unseen by the servers, in milliseconds.
    pub cached_ms: u64,
    /// With `own_only`: every server that this server has seen.
    pub seen_servers: Vec<SeenServer>,
    /// With `own_only`: the client agents of this server's datacenter.
    pub agents: Vec<SeenAgent>,
}

/// A reason why uses of tokens may be missing.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct Gap {
    /// A sentence without its period.
    pub reason: GoStr,
    /// Time up to which uses may be missing, or [`ONGOING`].
    pub until: u64,
}

/// The end of a period that has not ended.
pub const ONGOING: u64 = u64::MAX;

/// A server that is or was a member of a gossip pool.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct SeenServer {
    /// `NODE.DATACENTER`.
    pub name: GoStr,
    /// Time at which it was found to be gone, or [`ONGOING`].
    pub until: u64,
}

/// A client agent that has not left.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct SeenAgent {
    /// `NODE.DATACENTER`.
    pub name: GoStr,
    /// The server has a current report of the agent's tokens.
    pub has_reported: bool,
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

/// The method by which an agent reports its tokens to any server. It needs no permission: only the owner of a secret can report it,
/// and the reply does not say whether it exists.
#[derive(Clone, Copy, Debug)]
pub enum HoldTokens {}

impl Method for HoldTokens {
    type Request = HoldRequest;
    type Reply = Empty;
    const INDEX: u16 = TokenUsage::INDEX + 1;
    const ROW: &'static MethodRow = &MethodRow { category: Category::Acl, ..MethodRow::bare("ACL.HoldTokens") };
}

/// Time for which a report of held tokens is valid.
pub const HOLD_TTL: Duration = Duration::from_secs(300);

/// Tokens of one report.
pub const HELD_TOKENS_MAX: usize = 65_536;

/// Request of [`HoldTokens`].
#[derive(Wire, Clone, Debug, Default)]
pub struct HoldRequest {
    /// The agent's datacenter.
    pub datacenter: GoStr,
    /// The agent's node name.
    pub node: GoStr,
    /// A random number of the agent's process. A report replaces the earlier report with the same number.
    pub process: u64,
    /// The agent's `acl.token_ttl`, in milliseconds.
    pub cached_ms: u64,
    /// The secrets.
    pub tokens: Vec<Token>,
}

impl RpcInfo for HoldRequest {
    fn datacenter(&self) -> &GoStr {
        &self.datacenter
    }

    fn token(&self) -> Option<&Token> {
        None
    }
}
