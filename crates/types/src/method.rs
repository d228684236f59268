//! Describes an RPC method as an entry (a row) of the method table, from which dispatch, forwarding, rate limits and
//! metrics are derived.

use std::fmt;

/// Effect of a call on state, as the rate limiter and the retry rules see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Operation {
    /// Changes nothing, so it is safe to retry.
    Read,
    /// May change state, so it is never retried once it may have been applied.
    Write,
    /// Not counted by the rate limiter at all. For retries, treat it as a write.
    Exempt,
}

impl Operation {
    /// The lower-case word Consul uses for it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Exempt => "exempt",
        }
    }
}

/// Declares [`Category`] together with Consul's name for each variant, so that the two cannot drift apart.
macro_rules! categories {
    ($($(#[$doc:meta])* $name:ident = $word:literal,)*) => {
        /// The subsystem to which a method belongs, as Consul's rate limiter categorizes it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum Category {
            $($(#[$doc])* $name,)*
        }

        impl Category {
            /// Every category, in the order of declaration.
            pub const ALL: &[Category] = &[$(Self::$name,)*];

            /// Returns Consul's name for this rate limit category, such as `KV`. It is empty for [`Category::None`].
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => $word,)*
                }
            }
        }
    };
}

categories! {
    /// No category is declared.
    None = "",
    /// Tokens, policies, roles, rules, auth methods, log-ins.
    Acl = "ACL",
    /// First configuration and certificate of a new client agent.
    AutoConfig = "AutoConfig",
    /// Nodes and services.
    Catalog = "Catalog",
    /// Configuration entries.
    ConfigEntry = "ConfigEntry",
    /// The mesh's certificate authority.
    ConnectCa = "ConnectCA",
    /// Network coordinates.
    Coordinate = "Coordinate",
    /// Requests of a data plane.
    DataPlane = "DataPlane",
    /// Compiled discovery chains.
    DiscoveryChain = "DiscoveryChain",
    /// DNS queries over gRPC.
    Dns = "DNS",
    /// States shared between federated datacenters.
    FederationState = "FederationState",
    /// Health checks and healthy services.
    Health = "Health",
    /// Intentions, which allow or deny calls between services.
    Intention = "Intention",
    /// Internal requests of agents and of the web UI.
    Internal = "Internal",
    /// The key/value store.
    Kv = "KV",
    /// Operations of an operator on the servers.
    Operator = "Operator",
    /// The replication stream between peered clusters.
    PeerStream = "PeerStream",
    /// Peerings between clusters.
    Peering = "Peering",
    /// Prepared queries.
    PreparedQuery = "PreparedQuery",
    /// Consul's v2 resource API.
    Resource = "Resource",
    /// The methods with which a client discovers the cluster's servers.
    ServerDiscovery = "ServerDiscovery",
    /// Sessions.
    Session = "Session",
    /// Queries for the Raft leader and the Raft peers.
    Status = "Status",
    /// Subscriptions to events.
    Subscribe = "Subscribe",
    /// Transactions.
    Txn = "Txn",
}

impl fmt::Display for Category {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Which of Consul's common option structs an RPC request embeds: `QueryOptions` for a read, `WriteRequest` for a write, or neither.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Options {
    /// Options of a query: wait index and time, consistency, filter, token.
    Query,
    /// Options of a write: a token.
    Write,
    /// The request carries neither query options nor write options.
    None,
}

/// Part of the server port on which a method is offered. No net/rpc method is on more than one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Listener {
    /// The regular net/rpc connections, which a client selects with the first byte 0 or 4, or with the corresponding
    /// ALPN names.
    Rpc,
    /// The net/rpc connections of callers that have no client certificate yet, which they select with the first byte 7.
    Insecure,
    /// gRPC, on the servers that [`crate::GrpcRow::listeners`] names; nowhere in net/rpc.
    Grpc,
}

/// The servers that finally handle a call. Any other server forwards it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AnsweredBy {
    /// The server that receives the call, whether or not it is the leader.
    AnyServer,
    /// Any server of the datacenter named in the request.
    Datacenter,
    /// The leader of the datacenter named in the request; for a read that allows stale answers, any server there.
    Leader,
    /// A server in every datacenter. The server that received the request merges their responses.
    Everyone,
}

impl AnsweredBy {
    /// True if a server may have to forward such a call.
    pub const fn is_forwarded(self) -> bool {
        !matches!(self, Self::AnyServer)
    }
}

/// All that is known about a net/rpc method before it is called: one row of the table in `proconsul-structs`.
///
/// Dispatch, forwarding, rate limits, metrics and docs are derived from it.
#[derive(Debug, PartialEq, Eq)]
pub struct MethodRow {
    /// The full name as a client sends it, for example `KVS.Get`.
    pub name: &'static str,
    /// Whether the rate limiter counts the method as a read or as a write, or exempts it.
    pub operation: Operation,
    /// The subsystem to which the RPC method belongs, such as the catalog or the KV store.
    pub category: Category,
    /// True if Consul declares the operation and category of this method. Otherwise they are Consul's defaults for
    /// unlisted methods.
    pub rate_mapped: bool,
    /// Whether the method's request carries query options, write options or neither.
    pub options: Options,
    /// True if the method supports blocking queries, which wait for a change.
    pub blocking: bool,
    /// True if the method supports stale reads, which any server may answer from its own state.
    pub stale: bool,
    /// True if the method supports consistent reads, for which the leader first confirms with a quorum that it still leads.
    pub consistent: bool,
    /// The servers that finally handle a call of the method.
    pub answered_by: AnsweredBy,
    /// Whether the call is forwarded as a read or as a write. A follower may serve a read, and a read may be retried
    /// after a lost connection. `None` if the request is never forwarded by datacenter.
    pub forwarded_as: Option<Operation>,
    /// True if the request carries a token.
    pub carries_token: bool,
    /// Names of the ACL checks and filters that the method applies. This is only documentation, and enforces nothing.
    pub acl: &'static [&'static str],
    /// The kind of connection on which the method is served: regular net/rpc, net/rpc without a client certificate, or gRPC.
    pub listener: Listener,
    /// Consul's name of the request's type.
    pub arg: &'static str,
    /// Consul's name of the reply's type.
    pub reply: &'static str,
    /// True if the reply carries query metadata: the index, whether the leader is known, and the consistency level.
    pub reply_has_query_meta: bool,
    /// Names of the Raft message types that the method appends to the Raft log.
    pub raft: &'static [&'static str],
}

impl MethodRow {
    /// Describes an RPC method by its name alone: a read without options that is never forwarded. It is for services that are not Consul's,
    /// and for tests.
    ///
    /// Override fields with struct update syntax:
    /// `MethodRow { operation: Operation::Write, ..MethodRow::bare("Greeter.Hello") }`.
    pub const fn bare(name: &'static str) -> Self {
        Self {
            name,
            operation: Operation::Read,
            category: Category::None,
            rate_mapped: false,
            options: Options::None,
            blocking: false,
            stale: false,
            consistent: false,
            answered_by: AnsweredBy::AnyServer,
            forwarded_as: None,
            carries_token: false,
            acl: &[],
            listener: Listener::Rpc,
            arg: "",
            reply: "",
            reply_has_query_meta: false,
            raft: &[],
        }
    }

    /// Returns true if a call cannot change the state store, so that any server may handle it.
    ///
    /// [`operation`](Self::operation) alone does not decide this, because some methods that are rate limited as reads,
    /// or not at all, do write. To learn whether a call is idempotent, use `proconsul_structs::is_repeatable`.
    pub const fn changes_nothing(&self) -> bool {
        !matches!(self.operation, Operation::Write)
            && self.raft.is_empty()
            && !matches!(self.forwarded_as, Some(Operation::Write))
    }

    /// Part of the name before the last dot: `KVS`.
    pub const fn service(&self) -> &'static str {
        self.name.split_at(self.dot()).0
    }

    /// Part of the name after the last dot: `Get`.
    pub const fn method(&self) -> &'static str {
        self.name.split_at(self.dot() + 1).1
    }

    /// True if a server may have to forward the call to another server.
    pub const fn forwarded(&self) -> bool {
        self.answered_by.is_forwarded()
    }

    /// Returns the position of the last dot in the name, and panics if there is none. The method table calls this in a
    /// constant, so a malformed name there is a compile error.
    const fn dot(&self) -> usize {
        let bytes = self.name.as_bytes();
        let mut at = bytes.len();
        while at > 0 {
            at -= 1;
            if bytes[at] == b'.' {
                return at;
            }
        }
        panic!("a method's name is Service.Method");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROW: MethodRow = MethodRow::bare("a.KVS.Get");

    #[test]
    fn a_service_is_what_precedes_the_last_dot() {
        assert_eq!((ROW.service(), ROW.method()), ("a.KVS", "Get"));
    }

    #[test]
    fn no_two_categories_share_a_word() {
        let mut words: Vec<_> = Category::ALL.iter().map(|category| category.as_str()).collect();
        words.sort_unstable();
        words.dedup();
        assert_eq!(words.len(), Category::ALL.len());
    }
}
