//! Declares every metric that proconsul emits, with its type, unit, labels and help text, sorted by name.
use super::{Kind, Metric, Unit};

/// Declares a `Metric` constant for each metric, and the list `METRICS` of all of them, so that the list cannot miss one.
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
        "time to resolve a token whose permissions were not cached";
    ACL_AUTHMETHOD_DELETE = "acl.authmethod.delete", Histogram, Milliseconds, [],
        "duration of `ACL.AuthMethodDelete` requests";
    ACL_AUTHMETHOD_UPSERT = "acl.authmethod.upsert", Histogram, Milliseconds, [],
        "duration of `ACL.AuthMethodSet` requests";
    ACL_BINDINGRULE_DELETE = "acl.bindingrule.delete", Histogram, Milliseconds, [],
        "duration of `ACL.BindingRuleDelete` requests";
    ACL_BINDINGRULE_UPSERT = "acl.bindingrule.upsert", Histogram, Milliseconds, [],
        "duration of `ACL.BindingRuleSet` requests";
    ACL_BLOCKED_CHECK_DEREGISTRATION = "acl.blocked.check.deregistration", Counter, Count, [],
        "deregistrations of the node's checks that ACLs denied during anti-entropy";
    ACL_BLOCKED_CHECK_REGISTRATION = "acl.blocked.check.registration", Counter, Count, [],
        "registrations of the node's checks that ACLs denied during anti-entropy";
    ACL_BLOCKED_NODE_REGISTRATION = "acl.blocked.node.registration", Counter, Count, [],
        "updates of the node that ACLs denied during anti-entropy";
    ACL_BLOCKED_SERVICE_DEREGISTRATION = "acl.blocked.service.deregistration", Counter, Count, [],
        "deregistrations of the node's services that ACLs denied during anti-entropy";
    ACL_BLOCKED_SERVICE_REGISTRATION = "acl.blocked.service.registration", Counter, Count, [],
        "registrations of the node's services that ACLs denied during anti-entropy";
    ACL_DRY_RUN_DENIED = "acl.dry_run.denied", Counter, Count, ["permission"],
        "accesses that `acl.dry_run` allowed, and that a default policy of `deny` would reject";
    ACL_LOGIN = "acl.login", Histogram, Milliseconds, [],
        "duration of `ACL.Login` requests";
    ACL_LOGOUT = "acl.logout", Histogram, Milliseconds, [],
        "duration of `ACL.Logout` requests";
    ACL_POLICY_DELETE = "acl.policy.delete", Histogram, Milliseconds, [],
        "duration of `ACL.PolicyDelete` requests";
    ACL_POLICY_UPSERT = "acl.policy.upsert", Histogram, Milliseconds, [],
        "duration of `ACL.PolicySet` requests";
    ACL_ROLE_DELETE = "acl.role.delete", Histogram, Milliseconds, [],
        "duration of `ACL.RoleDelete` requests";
    ACL_ROLE_UPSERT = "acl.role.upsert", Histogram, Milliseconds, [],
        "duration of `ACL.RoleSet` requests";
    ACL_TOKEN_CACHE_HIT = "acl.token.cache_hit", Counter, Count, [],
        "remotely resolved tokens that were found in the cache";
    ACL_TOKEN_CACHE_MISS = "acl.token.cache_miss", Counter, Count, [],
        "tokens that were fetched from the leader or the primary datacenter";
    ACL_TOKEN_CLONE = "acl.token.clone", Histogram, Milliseconds, [],
        "duration of `ACL.TokenClone` requests";
    ACL_TOKEN_DELETE = "acl.token.delete", Histogram, Milliseconds, [],
        "duration of `ACL.TokenDelete` requests";
    ACL_TOKEN_UNKNOWN = "acl.token.unknown", Counter, Count, [],
        "calls with a token that does not exist; `acl token usage` lists their addresses";
    ACL_TOKEN_UPSERT = "acl.token.upsert", Histogram, Milliseconds, [],
        "duration of `ACL.TokenSet` requests";
    ACL_TOKEN_USAGE_EVICTED = "acl.token_usage.evicted", Counter, Count, ["table"],
        "rows that were removed from a full table of token usage: `tokens` or `addresses`";
    AGENT_CHECKS_RESTORED = "agent.checks.restored", Counter, Count, [],
        "checks that began with the status which they had before this start";
    AGENT_TLS_CERT_EXPIRY = "agent.tls.cert.expiry", Gauge, Seconds, ["listener", "node"],
        "time until the first certificate in a listener's chain expires; negative once it has expired";
    API_HTTP = "api.http", Histogram, Milliseconds, ["method", "path"],
        "duration of HTTP requests";
    API_HTTP_CONNECTIONS = "api.http.connections", Gauge, Count, [],
        "open connections of the HTTP API";
    API_HTTP_REJECTED = "api.http.rejected", Counter, Count, ["limit"],
        "HTTP connections and requests that reached a limit";
    AUDIT_DROPPED = "audit.dropped", Counter, Count, [],
        "audit events that a sink lost, because its queue was full or its file could not be written";
    AUDIT_EVENTS = "audit.events", Counter, Count, [],
        "audit events that were passed to the sinks";
    AUTOPILOT_FAILURE_TOLERANCE = "autopilot.failure_tolerance", Gauge, Count, [],
        "voters that can fail without loss of quorum";
    AUTOPILOT_HEALTHY = "autopilot.healthy", Gauge, Count, [],
        "1 while every server is healthy, else 0";
    CACHE_BYPASS = "cache.bypass", Counter, Count, [],
        "cached reads that went to a server because every entry of a client agent's cache was in use";
    CACHE_ENTRIES_COUNT = "cache.entries_count", Gauge, Count, [],
        "entries in a client agent's cache";
    CACHE_EVICT_EXPIRED = "cache.evict_expired", Counter, Count, [],
        "cache entries that were removed because nobody read them";
    CACHE_EVICT_FULL = "cache.evict_full", Counter, Count, [],
        "cache entries that were removed to make room";
    CACHE_FETCH_ERROR = "cache.fetch_error", Counter, Count, ["fatal"],
        "failed attempts to fill or refresh a cache entry; `fatal` is `true` if the entry was removed";
    CACHE_FETCH_SUCCESS = "cache.fetch_success", Counter, Count, ["result_not_modified"],
        "replies that filled or refreshed a cache entry";
    CACHE_HIT = "cache.hit", Counter, Count, [],
        "reads that a client agent served from its cache at once";
    CACHE_MISS = "cache.miss", Counter, Count, [],
        "cached reads that waited for a server or for a change";
    CACHE_STALE = "cache.stale", Counter, Count, [],
        "reads that got the last known reply because no server responded";
    CATALOG_CONNECT_QUERY = "catalog.connect.query", Counter, Count, [],
        "`Catalog.ServiceNodes` requests for mesh-capable instances, excluding rejected requests";
    CATALOG_DEREGISTER = "catalog.deregister", Histogram, Milliseconds, [],
        "duration of `Catalog.Deregister` requests";
    CATALOG_REGISTER = "catalog.register", Histogram, Milliseconds, [],
        "duration of `Catalog.Register` requests";
    CATALOG_SERVICE_QUERY = "catalog.service.query", Counter, Count, [],
        "`Catalog.ServiceNodes` requests for a service or an address, excluding rejected requests";
    CLIENT_RPC = "client.rpc", Counter, Count, [],
        "calls that the HTTP API and the agent made";
    CLIENT_RPC_EXCEEDED = "client.rpc.exceeded", Counter, Count, [],
        "calls of the HTTP API and the agent that a rate limit rejected";
    CLIENT_RPC_FAILED = "client.rpc.failed", Counter, Count, [],
        "calls of a client agent that ended with an error";
    CLIENT_RPC_SHARED = "client.rpc.shared", Counter, Count, [],
        "blocking queries that joined an identical query of the same client agent";
    CONFIG_ENTRY_APPLY = "config_entry.apply", Histogram, Milliseconds, [],
        "duration of `ConfigEntry.Apply` requests";
    CONFIG_ENTRY_DELETE = "config_entry.delete", Histogram, Milliseconds, [],
        "duration of `ConfigEntry.Delete` requests";
    VAULT_REPLACED = "connect.ca.vault.replaced", Counter, Count, [],
        "intermediate certificates that the leader replaced because Vault could not sign with them";
    VAULT_REQUEST = "connect.ca.vault.request", Histogram, Milliseconds, ["errored"],
        "time of a request to Vault, on the leader";
    DATA_DIR_WRITE_FAILED = "data_dir.write_failed", Counter, Count, ["file"],
        "writes outside `raft/` that failed, or that a request stopped waiting for; they are retried every second";
    DISCOVER_FAILED = "discover.failed", Counter, Count, ["provider"],
        "cloud auto-join entries that supplied no addresses because of an error";
    DNS_DOMAIN_QUERY = "dns.domain_query", Histogram, Milliseconds, [],
        "time to answer a DNS query for a name in Consul's domain";
    DNS_PTR_QUERY = "dns.ptr_query", Histogram, Milliseconds, [],
        "time to answer a reverse DNS query from the catalog";
    DNS_RECURSION_FAILED = "dns.recursion_failed", Counter, Count, [],
        "DNS queries that no recursor answered";
    DNS_RECURSOR_SKIPPED = "dns.recursor_skipped", Counter, Count, [],
        "times that a DNS query passed over a silent recursor";
    DNS_REJECTED = "dns.rejected", Counter, Count, ["limit"],
        "DNS queries and connections that reached a limit: `waiting`, `recursions` or `connections`";
    DNS_STALE_QUERIES = "dns.stale_queries", Counter, Count, [],
        "DNS lookups that were answered from data more than 5 s old";
    ENVOY_EXTENSION_EXTEND = "envoy_extension.extend", Histogram, Milliseconds, ["extension", "error"],
        "time to apply an Envoy extension to the resources of a proxy";
    ENVOY_EXTENSION_VALIDATE_ARGUMENTS = "envoy_extension.validate_arguments", Histogram, Milliseconds,
        ["extension", "error"],
        "time to check and decode the arguments of an Envoy extension";
    FEDERATION_STATE_APPLY = "federation_state.apply", Histogram, Milliseconds, [],
        "duration of `FederationState.Apply` requests";
    GRPC_CLIENT_ATTEMPT_DURATION = "grpc.client.attempt.duration", Histogram, Seconds,
        ["grpc.method", "grpc.target", "grpc.status"],
        "duration of an attempt of a `proconsul-rpc` client, on gRPC or net/rpc; each retry and hedged request is an attempt";
    GRPC_CLIENT_ATTEMPT_STARTED = "grpc.client.attempt.started", Counter, Count, ["grpc.method", "grpc.target"],
        "attempts that a `proconsul-rpc` client started, on gRPC or net/rpc";
    GRPC_CLIENT_CALL_DURATION = "grpc.client.call.duration", Histogram, Seconds,
        ["grpc.method", "grpc.target", "grpc.status"],
        "duration of a call of a `proconsul-rpc` client, on gRPC or net/rpc, with all its attempts and its wait for a server";
    GRPC_SERVER_CALL_DURATION = "grpc.server.call.duration", Histogram, Seconds, ["grpc.method", "grpc.status"],
        "duration of a call on a `proconsul-rpc` server, on gRPC or net/rpc, from its request to its status";
    GRPC_SERVER_CALL_STARTED = "grpc.server.call.started", Counter, Count, ["grpc.method"],
        "calls that a `proconsul-rpc` server received, on gRPC or net/rpc";
    GRPC_SERVER_CONNECTION_COUNT = "grpc.server.connection.count", Counter, Count, ["server_type"],
        "gRPC connections opened";
    GRPC_SERVER_CONNECTIONS = "grpc.server.connections", Gauge, Count, ["server_type"],
        "open gRPC connections";
    GRPC_SERVER_REQUEST_COUNT = "grpc.server.request.count", Counter, Count, ["server_type"],
        "gRPC requests received, including rejected requests";
    GRPC_SERVER_STREAM_COUNT = "grpc.server.stream.count", Counter, Count, ["server_type"],
        "streaming gRPC calls started";
    GRPC_SERVER_STREAMS = "grpc.server.streams", Gauge, Count, ["server_type"],
        "open streaming gRPC calls";
    HEALTH_CONNECT_QUERY = "health.connect.query", Counter, Count, [],
        "`Health.ServiceNodes` requests for mesh-capable instances, excluding rejected requests";
    HEALTH_INGRESS_QUERY = "health.ingress.query", Counter, Count, [],
        "`Health.ServiceNodes` requests for a service's ingress gateways, excluding rejected requests";
    HEALTH_SERVICE_QUERY = "health.service.query", Counter, Count, [],
        "`Health.ServiceNodes` requests for a service, excluding rejected requests";
    HOST_CPU_IDLE = "host.cpu.idle", Gauge, Count, ["cpu"],
        "idle time of a processor";
    HOST_CPU_IOWAIT = "host.cpu.iowait", Gauge, Count, ["cpu"],
        "time of a processor in waits for I/O";
    HOST_CPU_SYSTEM = "host.cpu.system", Gauge, Count, ["cpu"],
        "time of a processor in the kernel";
    HOST_CPU_TOTAL = "host.cpu.total", Gauge, Count, ["cpu"],
        "time of a processor";
    HOST_CPU_USER = "host.cpu.user", Gauge, Count, ["cpu"],
        "time of a processor in programs";
    HOST_DISK_AVAILABLE = "host.disk.available", Gauge, Count, ["path"],
        "available bytes of the file system of the data directory";
    HOST_DISK_INODES_PERCENT = "host.disk.inodes_percent", Gauge, Count, ["path"],
        "percent of used inodes of the file system of the data directory";
    HOST_DISK_SIZE = "host.disk.size", Gauge, Count, ["path"],
        "bytes of the file system of the data directory";
    HOST_DISK_USED = "host.disk.used", Gauge, Count, ["path"],
        "used bytes of the file system of the data directory";
    HOST_DISK_USED_PERCENT = "host.disk.used_percent", Gauge, Count, ["path"],
        "percent of used bytes of the file system of the data directory";
    HOST_MEMORY_AVAILABLE = "host.memory.available", Gauge, Count, [],
        "bytes of memory that programs can still get, on the host";
    HOST_MEMORY_FREE = "host.memory.free", Gauge, Count, [],
        "bytes of unused memory, on the host";
    HOST_MEMORY_TOTAL = "host.memory.total", Gauge, Count, [],
        "bytes of memory, on the host";
    HOST_MEMORY_USED = "host.memory.used", Gauge, Count, [],
        "bytes of used memory, on the host";
    HOST_MEMORY_USED_PERCENT = "host.memory.used_percent", Gauge, Count, [],
        "percent of the memory that is used, on the host";
    HOST_UPTIME = "host.uptime", Gauge, Seconds, [],
        "time since the host started";
    HTTP_CLIENT_REQUEST_DURATION = "http.client.request.duration", Histogram, Seconds,
        ["http.request.method", "http.response.status_code", "error.type", "server.address"],
        "duration of a request of the HTTP client of `proconsul-mesh`";
    HTTP_SERVER_REQUEST_DURATION = "http.server.request.duration", Histogram, Seconds,
        ["http.request.method", "http.route", "http.response.status_code", "error.type", "server.address"],
        "duration of a plain HTTP request on a `proconsul-rpc` server, until the end of its response";
    INTENTION_APPLY = "intention.apply", Histogram, Milliseconds, [],
        "duration of `Intention.Apply` requests";
    KVS_APPLY = "kvs.apply", Histogram, Milliseconds, [],
        "duration of `KVS.Apply` requests";
    LEADER_BARRIER = "leader.barrier", Histogram, Milliseconds, [],
        "time from winning an election to the start of the leader tasks";
    LEADER_RECONCILE = "leader.reconcile", Histogram, Milliseconds, [],
        "time to reconcile all gossip members with the catalog";
    LEADER_REPLICATION_ACL_POLICIES_INDEX = "leader.replication.acl-policies.index", Gauge, Count, [],
        "index of the primary datacenter up to which policies are replicated";
    LEADER_REPLICATION_ACL_POLICIES_STATUS = "leader.replication.acl-policies.status", Gauge, Count, [],
        "1 if the last replication of policies succeeded, else 0";
    LEADER_REPLICATION_ACL_ROLES_INDEX = "leader.replication.acl-roles.index", Gauge, Count, [],
        "index of the primary datacenter up to which roles are replicated";
    LEADER_REPLICATION_ACL_ROLES_STATUS = "leader.replication.acl-roles.status", Gauge, Count, [],
        "1 if the last replication of roles succeeded, else 0";
    LEADER_REPLICATION_ACL_TOKENS_INDEX = "leader.replication.acl-tokens.index", Gauge, Count, [],
        "index of the primary datacenter up to which tokens are replicated";
    LEADER_REPLICATION_ACL_TOKENS_STATUS = "leader.replication.acl-tokens.status", Gauge, Count, [],
        "1 if the last replication of tokens succeeded, else 0";
    LEADER_REPLICATION_CONFIG_ENTRIES_INDEX = "leader.replication.config-entries.index", Gauge, Count, [],
        "index of the primary datacenter up to which config entries are replicated";
    LEADER_REPLICATION_CONFIG_ENTRIES_STATUS = "leader.replication.config-entries.status", Gauge, Count, [],
        "1 if the last replication of config entries succeeded, else 0";
    LEADER_REPLICATION_FEDERATION_STATE_INDEX = "leader.replication.federation-state.index", Gauge, Count, [],
        "index of the primary datacenter up to which federation states are replicated";
    LEADER_REPLICATION_FEDERATION_STATE_STATUS = "leader.replication.federation-state.status", Gauge, Count, [],
        "1 if the last replication of federation states succeeded, else 0";
    LEADER_RESTART_GRACE = "leader.restart_grace", Counter, Count, ["outcome"],
        "planned restarts for which the leader held back a critical `serfHealth`, by outcome: `returned` or `expired`";
    LEAF_CERTS_ENTRIES_COUNT = "leaf-certs.entries_count", Gauge, Count, [],
        "leaf certificates in the agent's cache";
    LEAF_CERTS_EVICT_EXPIRED = "leaf-certs.evict_expired", Counter, Count, [],
        "leaf certificates dropped from the agent's cache because nobody requested them";
    LEAF_CERTS_CERT_EXPIRY = "leaf_certs.cert_expiry", Gauge, Seconds, ["service", "kind"],
        "time until the first leaf certificate in use of a service expires; NaN if none is in use";
    LEAF_CERTS_CERT_RENEWAL_FAILURE = "leaf_certs.cert_renewal_failure", Counter, Count, ["service", "kind", "reason"],
        "failed renewals of leaf certificates, by reason: `rate_limited` or `error`";
    LOG_DROPPED = "log.dropped", Counter, Count, [],
        "log lines dropped because the log's reader had stalled or exited";
    MEMBERLIST_GOSSIP = "memberlist.gossip", Histogram, Milliseconds, ["network"],
        "time to send a round of gossip; an idle pool skips its rounds, and records one 0 every 5 s";
    MEMBERLIST_HEALTH_SCORE = "memberlist.health.score", Gauge, Count, ["network"],
        "health score of this member: 0 is healthy, and a higher score lengthens its probe timeouts";
    MEMBERLIST_MSG_ALIVE = "memberlist.msg.alive", Counter, Count, ["network"],
        "alive messages that changed a member's state";
    MEMBERLIST_MSG_DEAD = "memberlist.msg.dead", Counter, Count, ["network"],
        "failure and leave messages that changed a member's state";
    MEMBERLIST_MSG_SUSPECT = "memberlist.msg.suspect", Counter, Count, ["network"],
        "suspect messages that changed a member's state";
    MEMBERLIST_PROBE_NODE = "memberlist.probeNode", Histogram, Milliseconds, ["network"],
        "time from the start of a probe to its ack or its failure";
    MEMBERLIST_TCP_ACCEPT = "memberlist.tcp.accept", Counter, Count, ["network"],
        "gossip streams that other members opened";
    MEMBERLIST_TCP_CONNECT = "memberlist.tcp.connect", Counter, Count, ["network"],
        "gossip streams that this member opened";
    MEMBERLIST_TCP_SENT = "memberlist.tcp.sent", Counter, Count, ["network"],
        "bytes sent on gossip streams";
    MEMBERLIST_UDP_RECEIVED = "memberlist.udp.received", Counter, Count, ["network"],
        "bytes received in gossip packets";
    MEMBERLIST_UDP_SENT = "memberlist.udp.sent", Counter, Count, ["network"],
        "bytes sent in gossip packets";
    MEMBERS_CLIENTS = "members.clients", Gauge, Count, ["datacenter"],
        "client agents that are alive in the LAN pool";
    MEMBERS_SERVERS = "members.servers", Gauge, Count, ["datacenter"],
        "servers that are alive in the LAN pool";
    MESH_ACTIVE_ROOT_CA_EXPIRY = "mesh.active-root-ca.expiry", Gauge, Seconds, [],
        "time until the active root certificate expires; reported by the leader";
    MESH_ACTIVE_SIGNING_CA_EXPIRY = "mesh.active-signing-ca.expiry", Gauge, Seconds, [],
        "time until the certificate that signs leaves expires; reported by the leader";
    MESH_NATIVE_AGENT_ERRORS = "mesh.native.agent_errors", Counter, Count, [],
        "failed watches and check updates, in a program on `proconsul-mesh`";
    MESH_NATIVE_DENIALS = "mesh.native.denials", Counter, Count, [],
        "denials by intentions, in a program on `proconsul-mesh`";
    PEERING_EXPORTED_SERVICES = "peering.exported_services", Gauge, Count, ["peer_name", "peer_id"],
        "services that are exported to a peer";
    PEERING_HEALTHY = "peering.healthy", Gauge, Count, ["peer_name", "peer_id"],
        "1 while the stream of a peering makes progress, else 0";
    PREPARED_QUERY_APPLY = "prepared-query.apply", Histogram, Milliseconds, [],
        "duration of `PreparedQuery.Apply` requests";
    PREPARED_QUERY_EXECUTE = "prepared-query.execute", Histogram, Milliseconds, [],
        "duration of `PreparedQuery.Execute` requests";
    PREPARED_QUERY_EXECUTE_REMOTE = "prepared-query.execute_remote", Histogram, Milliseconds, [],
        "duration of `PreparedQuery.ExecuteRemote` requests";
    PREPARED_QUERY_EXPLAIN = "prepared-query.explain", Histogram, Milliseconds, [],
        "duration of `PreparedQuery.Explain` requests";
    PROXYCFG_TRANSLATE = "proxycfg.translate", Histogram, Milliseconds, [],
        "time to make Envoy's resources for the proxies that share a configuration";
    PROXYCFG_TRANSLATE_FAILED = "proxycfg.translate_failed", Counter, Count, [],
        "translations that failed, after which the proxies keep their last configuration";
    PROXYCFG_WATCHES = "proxycfg.watches", Gauge, Count, [],
        "distinct queries that are watched for connected proxies";
    RAFT_APPLIED_INDEX = "raft.applied_index", Gauge, Count, [],
        "index of the last entry that was applied to the state store";
    RAFT_APPLY = "raft.apply", Counter, Count, [],
        "commands that this server proposed as the leader";
    RAFT_BOLTDB_LOGS_PER_BATCH = "raft.boltdb.logsPerBatch", Histogram, Count, [],
        "entries in a group that is written with one sync";
    RAFT_BOLTDB_STORE_LOGS = "raft.boltdb.storeLogs", Histogram, Milliseconds, [],
        "time to write and sync a group of entries, on any server";
    RAFT_BOLTDB_WRITE_CAPACITY = "raft.boltdb.writeCapacity", Histogram, Count, [],
        "entries a second that the disk would take in groups like the last";
    RAFT_COMMIT_TIME = "raft.commitTime", Histogram, Milliseconds, [],
        "time from a command's proposal until it is applied, on the leader";
    RAFT_FSM_APPLY = "raft.fsm.apply", Histogram, Milliseconds, [],
        "time to apply a batch of committed entries";
    RAFT_FSM_LAST_RESTORE_DURATION = "raft.fsm.lastRestoreDuration", Gauge, Milliseconds, [],
        "time that the last restore of a snapshot into the state store took";
    RAFT_IMPORT_DURATION = "raft.import.duration", Gauge, Milliseconds, [],
        "time that the import of Consul's Raft data took at this start";
    RAFT_LAST_INDEX = "raft.last_index", Gauge, Count, [],
        "index of the last entry in the log";
    RAFT_LEADER_DISPATCH_LOG = "raft.leader.dispatchLog", Histogram, Milliseconds, [],
        "time for the leader to write and sync a group of entries";
    RAFT_LEADER_DISPATCH_NUM_LOGS = "raft.leader.dispatchNumLogs", Gauge, Count, [],
        "entries in the group that the leader wrote last";
    RAFT_LEADER_LAST_CONTACT = "raft.leader.lastContact", Histogram, Milliseconds, [],
        "time since a quorum last responded to this leader, sampled with each heartbeat";
    RAFT_LEADER_OLDEST_LOG_AGE = "raft.leader.oldestLogAge", Gauge, Milliseconds, [],
        "age of the oldest entry in the leader's log; a follower that needs longer to restore a snapshot never catches up";
    RAFT_REPLICATION_APPEND_LOGS = "raft.replication.appendEntries.logs", Counter, Count, ["peer_id"],
        "entries that were sent to a follower";
    RAFT_REPLICATION_APPEND_RPC = "raft.replication.appendEntries.rpc", Histogram, Milliseconds, ["peer_id"],
        "round trip of a request with entries or a commit index to a follower";
    RAFT_REPLICATION_HEARTBEAT = "raft.replication.heartbeat", Histogram, Milliseconds, ["peer_id"],
        "round trip of a heartbeat to a follower";
    RAFT_RPC_APPEND_ENTRIES = "raft.rpc.appendEntries", Histogram, Milliseconds, [],
        "time to store and acknowledge a leader's entries";
    RAFT_RPC_INSTALL_SNAPSHOT = "raft.rpc.installSnapshot", Histogram, Milliseconds, [],
        "time to receive and install a leader's snapshot";
    RAFT_SNAPSHOT_PERSIST = "raft.snapshot.persist", Histogram, Milliseconds, [],
        "time to write a snapshot to disk";
    RAFT_SNAPSHOT_ROLLBACKS = "raft.snapshot.rollbacks", Counter, Count, [],
        "restores and recoveries that this server rolled back because the cluster did not adopt them";
    RAFT_STATE_CANDIDATE = "raft.state.candidate", Counter, Count, [],
        "elections that this server started";
    RAFT_STATE_LEADER = "raft.state.leader", Counter, Count, [],
        "elections that this server won";
    RAFT_STORE_COMPARED = "raft.store.compared", Counter, Count, [],
        "comparisons of another server's state store with this leader's";
    RAFT_STORE_DIFFERING = "raft.store.differing", Gauge, Count, [],
        "servers whose state store differed from the majority at the last comparison; alert above 0";
    RAFT_STRANGERS_REFUSED = "raft.strangers.refused", Counter, Count, [],
        "requests rejected from a leader that showed no entry and no voter of this cluster";
    RAFT_THREAD_FSM_SATURATION = "raft.thread.fsm.saturation", Histogram, Count, [],
        "part of each second, from 0 to 1, in which the thread that applies entries was busy";
    RAFT_THREAD_MAIN_SATURATION = "raft.thread.main.saturation", Histogram, Count, [],
        "part of each second, from 0 to 1, in which Raft's thread was busy";
    RAFT_TRANSITION_HEARTBEAT_TIMEOUT = "raft.transition.heartbeat_timeout", Counter, Count, [],
        "times that this follower gave up on a silent leader";
    RAFT_WAL_LOG_APPENDS = "raft.wal.log_appends", Counter, Count, [],
        "batches of entries written to the log, each with one `fdatasync`";
    RAFT_WAL_LOG_ENTRIES_WRITTEN = "raft.wal.log_entries_written", Counter, Count, [],
        "entries written to the log";
    RAFT_WAL_WRITE_ERRORS = "raft.wal.write_errors", Counter, Count, [],
        "failed writes to the log, for example on a full disk";
    ROUTER_CALL = "router.call", Histogram, Milliseconds, ["datacenter", "server"],
        "duration of an RPC to another server, one sample per attempt; 256 servers get their own label, the rest are `other`";
    ROUTER_FAILED = "router.failed", Counter, Count, ["datacenter", "server"],
        "RPC attempts to another server that got no response, or that it rejected for overload or could not forward";
    ROUTER_GIVEN_UP_WRITES = "router.given_up_writes", Counter, Count, [],
        "writes that were given up after they had been sent; each keeps the next writes at its server for 40 s";
    ROUTER_HEDGED = "router.hedged", Counter, Count, [],
        "further attempts of repeatable calls, started while the server of the first attempt was suspected";
    ROUTER_MOVED = "router.moved", Counter, Count, [],
        "reads and gRPC streams that left a server because it was cut off from its leader";
    ROUTER_OVER_BUDGET = "router.over_budget", Counter, Count, [],
        "retries that were postponed or dropped because the retry budget was used up";
    ROUTER_SUSPECTED = "router.suspected", Counter, Count, [],
        "times that a server was suspected because a pong or a handshake was overdue";
    ROUTER_UNAVAILABLE = "router.unavailable", Counter, Count, [],
        "calls that failed at once because no server of their datacenter is reachable";
    RPC_ACCEPT_CONN = "rpc.accept_conn", Counter, Count, [],
        "connections accepted";
    RPC_ACCEPT_FAILED = "rpc.accept_failed", Counter, Count, [],
        "failed accepts, for example when file descriptors run out";
    RPC_CONN_CLOSED = "rpc.conn.closed", Counter, Count, ["reason"],
        "connections that were rejected or closed, by reason";
    RPC_CONSISTENT_READ = "rpc.consistentRead", Histogram, Milliseconds, [],
        "time to confirm leadership for a consistent read";
    RPC_COSTLY_CALLS = "rpc.costly_calls", Counter, Count, ["method"],
        "net/rpc calls that were started on the pool for costly calls";
    RPC_CROSS_DC = "rpc.cross-dc", Counter, Count, ["datacenter"],
        "RPCs forwarded to another datacenter, one per attempt";
    RPC_QUERIES_BLOCKING = "rpc.queries_blocking", Gauge, Count, [],
        "blocking queries in flight";
    RPC_QUERY = "rpc.query", Counter, Count, [],
        "reads that support blocking, whether they blocked or not";
    RPC_RAFT_HANDOFF = "rpc.raft_handoff", Counter, Count, [],
        "connections handed to Raft";
    RPC_RATE_LIMIT_EXCEEDED = "rpc.rate_limit.exceeded", Counter, Count, ["limit_type", "op", "mode"],
        "requests above a rate of `limits.request_limits`; in mode `permissive` they were still served";
    RPC_REQUEST = "rpc.request", Counter, Count, [],
        "net/rpc requests served, with or without an error; a blocking query counts when it returns";
    RPC_REQUEST_ERROR = "rpc.request_error", Counter, Count, [],
        "connections closed for a fault of the peer: a malformed request, a yamux violation, too slow, or silently gone";
    RPC_REQUEST_MEMORY = "rpc.request_memory", Gauge, Count, [],
        "bytes of requests that a server of `proconsul-rpc` holds, in steps of 1 MiB; `request_memory_max` bounds them";
    RPC_REQUEST_MEMORY_REFUSED = "rpc.request_memory.refused", Counter, Count, ["cause"],
        "calls that a server of `proconsul-rpc` refused for memory: it was `full`, a sender had `stalled`, or a gRPC connection held too many large `headers`";
    RPC_ROUTE_UNSERVED = "rpc.route.unserved", Counter, Count, ["route"],
        "connections on routes that this server does not serve";
    RPC_SERVER_CALL = "rpc.server.call", Histogram, Milliseconds, ["method", "errored", "request_type", "rpc_type", "leader"],
        "time from a request's first byte to its response; a blocking query counts when it returns";
    RPC_STANDBY_TAKEOVERS = "rpc.standby.takeovers", Counter, Count, [],
        "times that a connection of `proconsul-rpc` moved to another task because a busy worker thread did not run it";
    RPC_STREAM_RESET = "rpc.stream.reset", Counter, Count, ["cause"],
        "streams reset so that the rest of their session can continue: `unread` responses, `unfinished` requests";
    RPC_WINDOW_GROWTH = "rpc.window_growth", Gauge, Count, [],
        "bytes by which the receive windows of a server of `proconsul-rpc` have grown for long links";
    RUNTIME_ALLOC_BYTES = "runtime.alloc_bytes", Gauge, Count, [],
        "bytes of memory in use";
    RUNTIME_NUM_GOROUTINES = "runtime.num_goroutines", Gauge, Count, [],
        "tasks of the runtime";
    RUNTIME_SYS_BYTES = "runtime.sys_bytes", Gauge, Count, [],
        "bytes of memory that the process has from the operating system";
    RUNTIME_TOTAL_GC_PAUSE_NS = "runtime.total_gc_pause_ns", Gauge, Count, [],
        "always 0, as there is no garbage collector; dashboards read it";
    RUNTIME_TOTAL_GC_RUNS = "runtime.total_gc_runs", Gauge, Count, [],
        "always 0, as there is no garbage collector; dashboards read it";
    SERF_COORDINATE_ADJUSTMENT = "serf.coordinate.adjustment-ms", Histogram, Milliseconds, ["network"],
        "distance between this member's network coordinates before and after a probe";
    SERF_EVENTS = "serf.events", Counter, Count, ["network"],
        "user events received, without duplicates";
    SERF_MEMBER_FAILED = "serf.member.failed", Counter, Count, ["network"],
        "members that failed";
    SERF_MEMBER_JOIN = "serf.member.join", Counter, Count, ["network"],
        "members that joined or rejoined";
    SERF_MEMBER_LEFT = "serf.member.left", Counter, Count, ["network"],
        "members that left";
    SERF_MEMBER_UPDATE = "serf.member.update", Counter, Count, ["network"],
        "members whose tags or address changed";
    SERF_QUERIES = "serf.queries", Counter, Count, ["network"],
        "gossip queries received, without duplicates";
    SERVER_IS_LEADER = "server.isLeader", Gauge, Count, [],
        "1 while this server is the leader, else 0";
    SESSION_APPLY = "session.apply", Histogram, Milliseconds, [],
        "duration of `Session.Apply` requests";
    SESSION_RENEW = "session.renew", Histogram, Milliseconds, [],
        "duration of `Session.Renew` requests";
    SESSION_TTL_ACTIVE = "session_ttl.active", Gauge, Count, [],
        "sessions with a TTL; reported by the leader";
    SESSION_TTL_INVALIDATE = "session_ttl.invalidate", Histogram, Milliseconds, [],
        "time from the expiry of a session's TTL until Raft has applied its removal, one sample per attempt";
    STATE_BILLABLE_SERVICE_INSTANCES = "state.billable_service_instances", Gauge, Count, ["datacenter"],
        "service instances in the catalog, without proxies, gateways and servers";
    STATE_CONNECT_INSTANCES = "state.connect_instances", Gauge, Count, ["datacenter", "kind"],
        "proxies, gateways and native instances of the mesh in the catalog";
    STATE_KV_ENTRIES = "state.kv_entries", Gauge, Count, ["datacenter"],
        "keys in the KV store";
    STATE_NODES = "state.nodes", Gauge, Count, ["datacenter"],
        "nodes in the catalog";
    STATE_SERVICE_INSTANCES = "state.service_instances", Gauge, Count, ["datacenter"],
        "service instances in the catalog";
    STATE_SERVICES = "state.services", Gauge, Count, ["datacenter"],
        "service names in the catalog";
    TELEMETRY_DROPPED = "telemetry.dropped", Counter, Count, [],
        "lines for statsd that were not sent";
    TLS_RELOAD = "tls.reload", Counter, Count, ["outcome"],
        "certificate reloads, by outcome: `swapped`, or `failed`, which is retried until the files are valid";
    TRACE_SAMPLING_LIMITED = "trace.sampling_limited", Counter, Count, [],
        "calls that were not traced because of `telemetry.traces_per_second`";
    TRACE_SPANS_DROPPED = "trace.spans.dropped", Counter, Count, ["reason"],
        "spans that were lost: `queue_full` or `export_failed`";
    TRACE_SPANS_EXPORTED = "trace.spans.exported", Counter, Count, [],
        "spans that the collector has accepted";
    TXN_APPLY = "txn.apply", Histogram, Milliseconds, [],
        "duration of `Txn.Apply` requests";
    TXN_READ = "txn.read", Histogram, Milliseconds, [],
        "duration of `Txn.Read` requests";
    VERSION = "version", Gauge, Count, ["version", "pre_release"],
        "always 1; the labels have the version of Consul that the server reports";
    XDS_SERVER_IDEAL_STREAMS_MAX = "xds.server.idealStreamsMax", Gauge, Count, [],
        "xDS streams of catalog proxies that this server accepts; 0: no limit";
    XDS_SERVER_NACK = "xds.server.nack", Counter, Count, ["type"],
        "xDS responses that a proxy rejected, by resource type";
    XDS_SERVER_RESPONSE = "xds.server.response", Counter, Count, ["type"],
        "xDS responses sent, by resource type";
    XDS_SERVER_STREAM_DRAINED = "xds.server.streamDrained", Counter, Count, [],
        "xDS streams closed to spread the proxies over the servers";
    XDS_SERVER_STREAM_REFUSED = "xds.server.streamRefused", Counter, Count, [],
        "xDS streams rejected because this server was at its limit";
    XDS_SERVER_STREAM_START = "xds.server.streamStart", Histogram, Milliseconds, [],
        "time from the start of an xDS stream until its first configuration is ready";
    XDS_SERVER_STREAMS = "xds.server.streams", Gauge, Count, ["version"],
        "open xDS streams";
    XDS_SERVER_STREAMS_UNAUTHENTICATED = "xds.server.streamsUnauthenticated", Gauge, Count, [],
        "open xDS streams without an ACL token";
}
