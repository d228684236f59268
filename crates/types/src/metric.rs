//! The table of metrics: every metric that is emitted anywhere is here, and `docs/metrics.md` is made of it.
//!
//! Consul's names are an interface, for dashboards and alerts are built on them; they stand here without its prefix
//! `consul.`. A crate that emits takes the name from its row: `metrics::counter!(metric::RPC_REQUEST.name)`. No label holds
//! bytes that a peer chose, so that a peer cannot make series. Only names of datacenters and servers come from gossip, and their
//! number has a bound.

use std::fmt;

/// One metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metric {
    /// Its name, which is Consul's where Consul has such a metric.
    pub name: &'static str,
    /// Unit of its numbers.
    pub unit: Unit,
    /// Way in which its numbers add up.
    pub kind: Kind,
    /// The labels that every one of its series has, in the order of the docs.
    pub labels: &'static [&'static str],
    /// Its meaning for an operator.
    pub help: &'static str,
}

/// Way in which the numbers of a metric add up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Only grows, from the start of the process.
    Counter,
    /// A present value.
    Gauge,
    /// Samples.
    Histogram,
}

/// Unit of the numbers of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Things.
    Count,
    /// Milliseconds, with fractions.
    Milliseconds,
    /// Seconds, below zero where something is over.
    Seconds,
}

impl Kind {
    /// The word for it in docs and dumps.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

impl Unit {
    /// Suffix of a number; empty for plain counts.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Count => "",
            Self::Milliseconds => "ms",
            Self::Seconds => "s",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// Declares the rows and the list of them, so that no row is left out of it.
macro_rules! metrics {
    ($($row:ident = $name:literal, $kind:ident, $unit:ident, [$($label:literal),*], $help:literal;)*) => {
        $(
            #[doc = $help]
            pub const $row: Metric = Metric {
                name: $name,
                unit: Unit::$unit,
                kind: Kind::$kind,
                labels: &[$($label),*],
                help: $help,
            };
        )*

        /// Every metric, by name.
        pub const METRICS: &[&Metric] = &[$(&$row),*];
    };
}

metrics! {
    ACL_RESOLVE_TOKEN = "acl.ResolveToken", Histogram, Milliseconds, [],
        "from a token to its rights, for tokens whose rights were not kept";
    ACL_AUTHMETHOD_DELETE = "acl.authmethod.delete", Histogram, Milliseconds, [],
        "from a call of `ACL.AuthMethodDelete` to its answer";
    ACL_AUTHMETHOD_UPSERT = "acl.authmethod.upsert", Histogram, Milliseconds, [],
        "from a call of `ACL.AuthMethodSet` to its answer";
    ACL_BINDINGRULE_DELETE = "acl.bindingrule.delete", Histogram, Milliseconds, [],
        "from a call of `ACL.BindingRuleDelete` to its answer";
    ACL_BINDINGRULE_UPSERT = "acl.bindingrule.upsert", Histogram, Milliseconds, [],
        "from a call of `ACL.BindingRuleSet` to its answer";
    ACL_DRY_RUN_DENIED = "acl.dry_run.denied", Counter, Count, ["permission"],
        "accesses that `acl.dry_run` let pass, and that a default policy of `deny` would refuse";
    ACL_LOGIN = "acl.login", Histogram, Milliseconds, [],
        "from a call of `ACL.Login` to its answer";
    ACL_LOGOUT = "acl.logout", Histogram, Milliseconds, [],
        "from a call of `ACL.Logout` to its answer";
    ACL_POLICY_DELETE = "acl.policy.delete", Histogram, Milliseconds, [],
        "from a call of `ACL.PolicyDelete` to its answer";
    ACL_POLICY_UPSERT = "acl.policy.upsert", Histogram, Milliseconds, [],
        "from a call of `ACL.PolicySet` to its answer";
    ACL_ROLE_DELETE = "acl.role.delete", Histogram, Milliseconds, [],
        "from a call of `ACL.RoleDelete` to its answer";
    ACL_ROLE_UPSERT = "acl.role.upsert", Histogram, Milliseconds, [],
        "from a call of `ACL.RoleSet` to its answer";
    ACL_TOKEN_CACHE_HIT = "acl.token.cache_hit", Counter, Count, [],
        "tokens of another server that were taken from the cache";
    ACL_TOKEN_CACHE_MISS = "acl.token.cache_miss", Counter, Count, [],
        "tokens that were asked of the leader or of the primary datacenter";
    ACL_TOKEN_CLONE = "acl.token.clone", Histogram, Milliseconds, [],
        "from a call of `ACL.TokenClone` to its answer";
    ACL_TOKEN_DELETE = "acl.token.delete", Histogram, Milliseconds, [],
        "from a call of `ACL.TokenDelete` to its answer";
    ACL_TOKEN_UPSERT = "acl.token.upsert", Histogram, Milliseconds, [],
        "from a call of `ACL.TokenSet` to its answer";
    AGENT_TLS_CERT_EXPIRY = "agent.tls.cert.expiry", Gauge, Seconds, ["listener"],
        "until the certificate that a listener shows expires, or the first of its chain; below zero once it has";
    AUTOPILOT_FAILURE_TOLERANCE = "autopilot.failure_tolerance", Gauge, Count, [],
        "voters that may fail without a loss of the quorum";
    AUTOPILOT_HEALTHY = "autopilot.healthy", Gauge, Count, [],
        "1 while every server is healthy, else 0";
    CATALOG_CONNECT_QUERY = "catalog.connect.query", Counter, Count, [],
        "calls of `Catalog.ServiceNodes` for what the mesh reaches, other than refused ones";
    CATALOG_DEREGISTER = "catalog.deregister", Histogram, Milliseconds, [],
        "from a call of `Catalog.Deregister` to its answer";
    CATALOG_REGISTER = "catalog.register", Histogram, Milliseconds, [],
        "from a call of `Catalog.Register` to its answer";
    CATALOG_SERVICE_QUERY = "catalog.service.query", Counter, Count, [],
        "calls of `Catalog.ServiceNodes` for a service or an address, other than refused ones";
    CONFIG_ENTRY_APPLY = "config_entry.apply", Histogram, Milliseconds, [],
        "from a call of `ConfigEntry.Apply` to its answer";
    CONFIG_ENTRY_DELETE = "config_entry.delete", Histogram, Milliseconds, [],
        "from a call of `ConfigEntry.Delete` to its answer";
    FEDERATION_STATE_APPLY = "federation_state.apply", Histogram, Milliseconds, [],
        "from a call of `FederationState.Apply` to its answer";
    GRPC_SERVER_CONNECTION_COUNT = "grpc.server.connection.count", Counter, Count, ["server_type"],
        "gRPC connections opened";
    GRPC_SERVER_CONNECTIONS = "grpc.server.connections", Gauge, Count, ["server_type"],
        "gRPC connections that are open now";
    GRPC_SERVER_REQUEST_COUNT = "grpc.server.request.count", Counter, Count, ["server_type"],
        "gRPC requests received, refused ones included";
    GRPC_SERVER_STREAM_COUNT = "grpc.server.stream.count", Counter, Count, ["server_type"],
        "gRPC calls begun in which either side sends any number of messages";
    GRPC_SERVER_STREAMS = "grpc.server.streams", Gauge, Count, ["server_type"],
        "gRPC calls of that kind that are open now";
    HEALTH_CONNECT_QUERY = "health.connect.query", Counter, Count, [],
        "calls of `Health.ServiceNodes` for what the mesh reaches, other than refused ones";
    HEALTH_INGRESS_QUERY = "health.ingress.query", Counter, Count, [],
        "calls of `Health.ServiceNodes` for a service's ingress gateways, other than refused ones";
    HEALTH_SERVICE_QUERY = "health.service.query", Counter, Count, [],
        "calls of `Health.ServiceNodes` for a service, other than refused ones";
    INTENTION_APPLY = "intention.apply", Histogram, Milliseconds, [],
        "from a call of `Intention.Apply` to its answer";
    KVS_APPLY = "kvs.apply", Histogram, Milliseconds, [],
        "from a call of `KVS.Apply` to its answer";
    LEADER_BARRIER = "leader.barrier", Histogram, Milliseconds, [],
        "from an election won to the start of the leader's duties";
    LEADER_RECONCILE = "leader.reconcile", Histogram, Milliseconds, [],
        "time to compare all gossip members with the catalog";
    LEADER_REPLICATION_ACL_POLICIES_INDEX = "leader.replication.acl-policies.index", Gauge, Count, [],
        "index of the primary datacenter up to which policies are replicated";
    LEADER_REPLICATION_ACL_POLICIES_STATUS = "leader.replication.acl-policies.status", Gauge, Count, [],
        "1 if the last round of the replication of policies succeeded, else 0";
    LEADER_REPLICATION_ACL_ROLES_INDEX = "leader.replication.acl-roles.index", Gauge, Count, [],
        "index of the primary datacenter up to which roles are replicated";
    LEADER_REPLICATION_ACL_ROLES_STATUS = "leader.replication.acl-roles.status", Gauge, Count, [],
        "1 if the last round of the replication of roles succeeded, else 0";
    LEADER_REPLICATION_ACL_TOKENS_INDEX = "leader.replication.acl-tokens.index", Gauge, Count, [],
        "index of the primary datacenter up to which tokens are replicated";
    LEADER_REPLICATION_ACL_TOKENS_STATUS = "leader.replication.acl-tokens.status", Gauge, Count, [],
        "1 if the last round of the replication of tokens succeeded, else 0";
    LEADER_REPLICATION_CONFIG_ENTRIES_INDEX = "leader.replication.config-entries.index", Gauge, Count, [],
        "index of the primary datacenter up to which config entries are replicated";
    LEADER_REPLICATION_CONFIG_ENTRIES_STATUS = "leader.replication.config-entries.status", Gauge, Count, [],
        "1 if the last round of the replication of config entries succeeded, else 0";
    LEADER_REPLICATION_FEDERATION_STATE_INDEX = "leader.replication.federation-state.index", Gauge, Count, [],
        "index of the primary datacenter up to which federation states are replicated";
    LEADER_REPLICATION_FEDERATION_STATE_STATUS = "leader.replication.federation-state.status", Gauge, Count, [],
        "1 if the last round of the replication of federation states succeeded, else 0";
    LOG_DROPPED = "log.dropped", Counter, Count, [],
        "lines of the log that were dropped, because its reader had stalled or was gone";
    MEMBERLIST_HEALTH_SCORE = "memberlist.health.score", Gauge, Count, ["network"],
        "health score of this member: 0 is good; above it, its probes take longer";
    MEMBERLIST_MSG_ALIVE = "memberlist.msg.alive", Counter, Count, ["network"],
        "announcements of members that were news";
    MEMBERLIST_MSG_DEAD = "memberlist.msg.dead", Counter, Count, ["network"],
        "failures and leaves of members that were news";
    MEMBERLIST_MSG_SUSPECT = "memberlist.msg.suspect", Counter, Count, ["network"],
        "suspicions of members that were news";
    MEMBERLIST_TCP_ACCEPT = "memberlist.tcp.accept", Counter, Count, ["network"],
        "gossip streams that others opened";
    MEMBERLIST_TCP_CONNECT = "memberlist.tcp.connect", Counter, Count, ["network"],
        "gossip streams that this member opened";
    MEMBERLIST_TCP_SENT = "memberlist.tcp.sent", Counter, Count, ["network"],
        "bytes sent on gossip streams";
    MEMBERLIST_UDP_RECEIVED = "memberlist.udp.received", Counter, Count, ["network"],
        "bytes received in gossip packets";
    MEMBERLIST_UDP_SENT = "memberlist.udp.sent", Counter, Count, ["network"],
        "bytes sent in gossip packets";
    MESH_ACTIVE_ROOT_CA_EXPIRY = "mesh.active-root-ca.expiry", Gauge, Seconds, [],
        "until the active root certificate expires; the leader reports it";
    MESH_ACTIVE_SIGNING_CA_EXPIRY = "mesh.active-signing-ca.expiry", Gauge, Seconds, [],
        "until the certificate that signs leaves expires; the leader reports it";
    PEERING_EXPORTED_SERVICES = "peering.exported_services", Gauge, Count, ["peer_name", "peer_id"],
        "services that are exported to a peer";
    PEERING_HEALTHY = "peering.healthy", Gauge, Count, ["peer_name", "peer_id"],
        "1 while the stream of a peering makes progress, else 0";
    PREPARED_QUERY_APPLY = "prepared-query.apply", Histogram, Milliseconds, [],
        "from a call of `PreparedQuery.Apply` to its answer";
    PREPARED_QUERY_EXECUTE = "prepared-query.execute", Histogram, Milliseconds, [],
        "from a call of `PreparedQuery.Execute` to its answer";
    PREPARED_QUERY_EXECUTE_REMOTE = "prepared-query.execute_remote", Histogram, Milliseconds, [],
        "from a call of `PreparedQuery.ExecuteRemote` to its answer";
    PREPARED_QUERY_EXPLAIN = "prepared-query.explain", Histogram, Milliseconds, [],
        "from a call of `PreparedQuery.Explain` to its answer";
    RAFT_APPLIED_INDEX = "raft.applied_index", Gauge, Count, [],
        "index of the last entry that the store shows";
    RAFT_APPLY = "raft.apply", Counter, Count, [],
        "commands that this server proposed as the leader";
    RAFT_COMMIT_TIME = "raft.commitTime", Histogram, Milliseconds, [],
        "from a command's proposal until it is applied, on the leader";
    RAFT_FSM_APPLY = "raft.fsm.apply", Histogram, Milliseconds, [],
        "time to apply a batch of committed entries";
    RAFT_LAST_INDEX = "raft.last_index", Gauge, Count, [],
        "index of the last entry in the log";
    RAFT_LEADER_LAST_CONTACT = "raft.leader.lastContact", Histogram, Milliseconds, [],
        "time since a quorum last answered this leader, sampled with each heartbeat";
    RAFT_RPC_APPEND_ENTRIES = "raft.rpc.appendEntries", Histogram, Milliseconds, [],
        "time to store and answer a leader's entries";
    RAFT_RPC_INSTALL_SNAPSHOT = "raft.rpc.installSnapshot", Histogram, Milliseconds, [],
        "time to receive and install a leader's snapshot";
    RAFT_SNAPSHOT_PERSIST = "raft.snapshot.persist", Histogram, Milliseconds, [],
        "time to write a snapshot to disk";
    RAFT_SNAPSHOT_ROLLBACKS = "raft.snapshot.rollbacks", Counter, Count, [],
        "restores and recoveries that this server had and the cluster did not take";
    RAFT_STATE_CANDIDATE = "raft.state.candidate", Counter, Count, [],
        "elections that this server began";
    RAFT_STATE_LEADER = "raft.state.leader", Counter, Count, [],
        "elections that this server won";
    RAFT_STORE_COMPARED = "raft.store.compared", Counter, Count, [],
        "comparisons of another server's store with this leader's";
    RAFT_STORE_DIFFERING = "raft.store.differing", Gauge, Count, [],
        "servers whose store differed from most others at the last comparison; alert above 0";
    RAFT_STRANGERS_REFUSED = "raft.strangers.refused", Counter, Count, [],
        "requests of a leader that showed no entry and no voter of this cluster";
    RAFT_WAL_LOG_APPENDS = "raft.wal.log_appends", Counter, Count, [],
        "groups of entries written to the log, each with one `fdatasync`";
    RAFT_WAL_LOG_ENTRIES_WRITTEN = "raft.wal.log_entries_written", Counter, Count, [],
        "entries written to the log";
    RAFT_WAL_WRITE_ERRORS = "raft.wal.write_errors", Counter, Count, [],
        "writes to the log that failed, as on a full disk";
    ROUTER_CALL = "router.call", Histogram, Milliseconds, ["datacenter", "server"],
        "from a call to another server to its answer, one sample per attempt; 256 servers have labels, the others are `other`";
    ROUTER_FAILED = "router.failed", Counter, Count, ["datacenter", "server"],
        "attempts to call another server that it did not answer, or refused as it has too much to do";
    RPC_ACCEPT_CONN = "rpc.accept_conn", Counter, Count, [],
        "connections accepted";
    RPC_ACCEPT_FAILED = "rpc.accept_failed", Counter, Count, [],
        "accepts that failed, for example for want of descriptors";
    RPC_CONN_CLOSED = "rpc.conn.closed", Counter, Count, ["reason"],
        "connections that were refused or ended, by reason";
    RPC_CONSISTENT_READ = "rpc.consistentRead", Histogram, Milliseconds, [],
        "time to confirm leadership for a consistent read";
    RPC_COSTLY_CALLS = "rpc.costly_calls", Counter, Count, ["method"],
        "net/rpc calls that were started on the pool for costly calls";
    RPC_CROSS_DC = "rpc.cross-dc", Counter, Count, ["datacenter"],
        "calls passed on to another datacenter, one per attempt";
    RPC_QUERIES_BLOCKING = "rpc.queries_blocking", Gauge, Count, [],
        "queries that are parked now";
    RPC_QUERY = "rpc.query", Counter, Count, [],
        "reads that may wait, whether they did or not";
    RPC_RAFT_HANDOFF = "rpc.raft_handoff", Counter, Count, [],
        "connections handed to Raft";
    RPC_RATE_LIMIT_EXCEEDED = "rpc.rate_limit.exceeded", Counter, Count, ["limit_type", "op", "mode"],
        "calls beyond a rate of `limits.request_limits`; in mode `permissive` they were answered all the same";
    RPC_REQUEST = "rpc.request", Counter, Count, [],
        "net/rpc calls answered, with an error or without; a parked call counts when it is answered";
    RPC_REQUEST_ERROR = "rpc.request_error", Counter, Count, [],
        "connections that ended for a fault of the peer: what is no request, broken yamux, too slow, gone without a word";
    RPC_ROUTE_UNSERVED = "rpc.route.unserved", Counter, Count, ["route"],
        "connections on routes that nobody serves yet";
    RPC_SERVER_CALL = "rpc.server.call", Histogram, Milliseconds, ["method", "errored", "request_type", "rpc_type", "leader"],
        "from a call's first byte to its answer, one sample per answered call; a parked call counts when it is answered";
    RPC_STREAM_RESET = "rpc.stream.reset", Counter, Count, ["cause"],
        "streams given up so that the others of their session go on: `unread` answers, `unfinished` requests";
    SERF_EVENTS = "serf.events", Counter, Count, ["network"],
        "user events taken, each once";
    SERF_MEMBER_FAILED = "serf.member.failed", Counter, Count, ["network"],
        "members that failed";
    SERF_MEMBER_JOIN = "serf.member.join", Counter, Count, ["network"],
        "members that joined or came back";
    SERF_MEMBER_LEFT = "serf.member.left", Counter, Count, ["network"],
        "members that left";
    SERF_MEMBER_UPDATE = "serf.member.update", Counter, Count, ["network"],
        "members whose tags or address changed";
    SERF_QUERIES = "serf.queries", Counter, Count, ["network"],
        "queries taken, each once";
    SERVER_IS_LEADER = "server.isLeader", Gauge, Count, [],
        "1 while this server leads, else 0";
    SESSION_APPLY = "session.apply", Histogram, Milliseconds, [],
        "from a call of `Session.Apply` to its answer";
    SESSION_RENEW = "session.renew", Histogram, Milliseconds, [],
        "from a call of `Session.Renew` to its answer";
    SESSION_TTL_ACTIVE = "session_ttl.active", Gauge, Count, [],
        "sessions with a time to live; the leader counts them";
    SESSION_TTL_INVALIDATE = "session_ttl.invalidate", Histogram, Milliseconds, [],
        "from the end of a session's time to the log's answer to its removal, one sample per attempt";
    TLS_RELOAD = "tls.reload", Counter, Count, ["outcome"],
        "reloads of certificates that came to something: `swapped`, or `failed`, which the watch tries again until files are right";
    TXN_APPLY = "txn.apply", Histogram, Milliseconds, [],
        "from a call of `Txn.Apply` to its answer";
    TXN_READ = "txn.read", Histogram, Milliseconds, [],
        "from a call of `Txn.Read` to its answer";
}

/// The row of the metric called `name`.
pub fn find(name: &str) -> Option<&'static Metric> {
    METRICS.iter().copied().find(|metric| metric.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_sorted_by_name_and_no_name_stands_twice() {
        assert!(METRICS.is_sorted_by(|one, next| one.name < next.name));
    }

    #[test]
    fn a_row_says_what_it_is() {
        for metric in METRICS {
            assert!(!metric.help.is_empty() && !metric.help.contains('|'), "{}", metric.name);
            let word = |text: &str| {
                !text.is_empty()
                    && text.bytes().all(|byte| byte.is_ascii_alphabetic() || matches!(byte, b'_' | b'.' | b'-'))
            };
            assert!(word(metric.name) && metric.labels.iter().copied().all(word), "{}", metric.name);
            assert!(metric.kind != Kind::Counter || metric.unit == Unit::Count, "{}", metric.name);
            assert_eq!(find(metric.name), Some(*metric));
        }
    }
}
