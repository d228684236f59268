//! The keys inside the blocks of an agent's configuration.
use super::{
    Keys,
    Kind::{Bool, Duration, Float, Free, Int, Table, Text, TextMap, Texts, Uint},
    ONE_LOG_STORE,
    callers::TOKEN_LIMITS,
    key,
};
use crate::{
    addresses,
    agent::{self, RangeEnd},
    auto_config, client, cluster, connect, dns, fields, gateways, gossip, node, peering, ports, settings as set,
};

pub(super) static ADDRESSES: Keys = Keys(&[
    key("dns", Text).sets(
        |to, value| addresses::store(to, "addresses.dns", value),
        "IP addresses of the DNS port, in place of `client_addr`",
    ),
    key("http", Text).sets(
        |to, value| addresses::store(to, "addresses.http", value),
        "addresses of the HTTP port, in place of `client_addr`; also unix sockets",
    ),
    key("https", Text).sets(
        |to, value| addresses::store(to, "addresses.https", value),
        "addresses of the HTTPS port, in place of `client_addr`; also unix sockets",
    ),
    key("grpc", Text).sets(
        |to, value| addresses::store(to, "addresses.grpc", value),
        "addresses of the gRPC port, in place of `client_addr`; also unix sockets (`unix:///run/grpc.sock`)",
    ),
    key("grpc_tls", Text).sets(
        |to, value| addresses::store(to, "addresses.grpc_tls", value),
        "addresses of the gRPC TLS port, in place of `client_addr`; also unix sockets",
    ),
]);

pub(super) static AUTO_CONFIG: Keys = Keys(&[
    key("enabled", Bool).default("false").sets(
        |to, value| fields::switch(to, value, |to| &mut to.client.has_auto_config),
        "client agents only: get a certificate, a token and the gossip key [from the servers](run/agents.md#auto_config)",
    ),
    key("intro_token", Text)
        .sets(client::intro_token, "the JWT that proves the agent's name; `CONSUL_INTRO_TOKEN` overrides it"),
    key("intro_token_file", Text).sets(
        |to, value| fields::path(to, value, |to| &mut to.client.intro.intro_token_file),
        "file with that JWT, read at each attempt",
    ),
    key("server_addresses", Texts).sets(
        |to, value| addresses::store_all(to, addresses::AUTO_CONFIG_SERVERS, value),
        "servers to ask: `HOST`, `HOST:PORT`, `provider=…` or `exec=COMMAND`; the default port is `ports.server`",
    ),
    key("dns_sans", Texts).sets(
        |to, value| fields::list(to, value, |to| &mut to.client.auto_config.dns_sans),
        "further host names in the agent's certificate",
    ),
    key("ip_sans", Texts).sets(
        |to, value| client::ip_sans(to, value, |keys| &mut keys.auto_config),
        "further addresses in the agent's certificate",
    ),
    key("authorization", Table(&AUTHORIZATION)),
]);

pub(super) static AUTOPILOT: Keys = Keys(&[
    key("cleanup_dead_servers", Bool).default("true").sets(
        |to, value| cluster::switch(to, value, |all| &mut all.autopilot.cleanup_dead_servers),
        "remove failed servers from Raft. A cluster's first leader stores the `autopilot` block; afterwards use `operator \
         autopilot set-config`",
    ),
    key("last_contact_threshold", Duration).default("200ms").sets(
        |to, value| cluster::autopilot_time(to, value, |all| &mut all.last_contact_threshold),
        "longest time without contact to the leader for which a server counts as healthy",
    ),
    key("max_trailing_logs", Int).default("250").sets(
        |to, value| cluster::autopilot_count(to, value, |all| &mut all.max_trailing_logs),
        "most log entries by which a healthy server may trail the leader",
    ),
    key("min_quorum", Uint).sets(
        |to, value| cluster::autopilot_count(to, value, |all| &mut all.min_quorum),
        "number of voters below which no failed server is removed",
    ),
    key("server_stabilization_time", Duration).default("10s").sets(
        |to, value| cluster::autopilot_time(to, value, |all| &mut all.server_stabilization_time),
        "time for which a new server must be healthy before it is promoted to voter",
    ),
    key("disable_upgrade_migration", Bool).enterprise(),
    key("redundancy_zone_tag", Text).enterprise(),
    key("upgrade_version_tag", Text).enterprise(),
]);

pub(super) static CACHE: Keys = Keys(&[
    key("entry_fetch_max_burst", Int).default("2").sets(
        node::entry_fetch_max_burst,
        "refreshes of one entry that may exceed `cache.entry_fetch_rate` in a burst",
    ),
    key("entry_fetch_rate", Float).sets(node::entry_fetch_rate, "refreshes a second of one entry of the cache"),
]);

pub(super) static CLOUD: Keys = Keys(&[
    key("resource_id", Text),
    key("client_id", Text),
    key("client_secret", Text),
    key("hostname", Text),
    key("auth_url", Text),
    key("scada_address", Text),
]);

pub(super) static CONFIG_ENTRIES: Keys = Keys(&[key("bootstrap", Free)
    .sets(crate::entries::bootstrap, "config entries that each new leader creates if they are missing")]);

pub(super) static AUTO_ENCRYPT: Keys = Keys(&[
    key("tls", Bool).default("false").sets(
        |to, value| fields::switch(to, value, |to| &mut to.client.has_auto_encrypt),
        "client agents only: get a certificate [from the servers](run/agents.md#auto_encrypt)",
    ),
    key("dns_san", Texts).sets(
        |to, value| fields::list(to, value, |to| &mut to.client.auto_encrypt.dns_sans),
        "further host names in the agent's certificate",
    ),
    key("ip_san", Texts).sets(
        |to, value| client::ip_sans(to, value, |keys| &mut keys.auto_encrypt),
        "further addresses in the agent's certificate",
    ),
    key("allow_tls", Bool)
        .default("false")
        .sets(connect::allow_tls, "issue TLS certificates to agents from the mesh's CA; implies `connect.enabled`"),
]);

pub(super) static CONNECT: Keys = Keys(&[
    key("enabled", Bool)
        .default("true")
        .sets(connect::enabled, "the service mesh, with its [certificate authority](mesh/connect-ca.md)"),
    key("ca_provider", Text)
        .default("consul")
        .sets(connect::ca_provider, "CA provider of a new cluster: `consul` or `vault`"),
    key("ca_config", Free)
        .sets(connect::ca_config, "[CA configuration](mesh/connect-ca.md#configuration) of a new cluster"),
    key("enable_mesh_gateway_wan_federation", Bool)
        .default("false")
        .sets(gateways::enable, "send WAN gossip through mesh gateways; needs the certificates of `tls.internal_rpc`"),
    key("virtual_ip_cidr_v4", Text).default("240.0.0.0/4").harmful("virtual IPs are assigned from 240.0.0.0/4"),
    key("virtual_ip_cidr_v6", Text).harmful("proconsul assigns no IPv6 virtual IPs"),
    key("test_ca_leaf_root_change_spread", Duration).obsolete(),
]);

pub(super) static DNS_CONFIG: Keys = Keys(&[
    key("allow_stale", Bool).default("true").sets(
        |to, value| fields::switch(to, value, |all| &mut all.dns.allow_stale),
        "false: only the leader answers lookups",
    ),
    key("a_record_limit", Int)
        .default("0")
        .sets(dns::a_record_limit, "most address records in a response; 0: no limit"),
    key("disable_compression", Bool)
        .default("false")
        .sets(dns::disable_compression, "do not compress names in responses"),
    key("enable_truncate", Bool)
        .default("false")
        .sets(dns::enable_truncate, "set the truncated flag on responses that omit records"),
    key("max_stale", Duration).default("87600h").sets(
        |to, value| fields::time(to, value, |all| &mut all.dns.max_stale),
        "a lookup goes to the leader if this server has not heard from the leader for this long",
    ),
    key("node_ttl", Duration).default("0s").sets(dns::node_ttl, "TTL of node records"),
    key("only_passing", Bool)
        .default("false")
        .sets(dns::only_passing, "omit instances in the warning state too, not only critical instances"),
    key("recursor_strategy", Text)
        .default("sequential")
        .sets(dns::recursor_strategy, "order in which recursors are tried: `sequential` or `random`"),
    key("recursor_timeout", Duration)
        .default("2s")
        .sets(dns::recursor_timeout, "time that one recursor has for its response"),
    key("service_ttl", TextMap).sets(dns::service_ttl, "TTL of service records, by service name or prefix (`web-*`)"),
    key("udp_answer_limit", Int)
        .default("3")
        .sets(dns::udp_answer_limit, "most records in a UDP response to a client without EDNS; never more than 8"),
    key("enable_additional_node_meta_txt", Bool)
        .default("true")
        .sets(dns::node_meta_txt, "add node metadata to responses as TXT records"),
    key("soa", Table(&SOA)),
    key("use_cache", Bool).default("false").sets(
        |to, value| fields::switch(to, value, |all| &mut all.dns.use_cache),
        "answer from a client's cache or a server's state store, even without `allow_stale`",
    ),
    key("cache_max_age", Duration).default("0s").sets(
        |to, value| fields::time(to, value, |all| &mut all.dns.cache_max_age),
        "with `use_cache`, a further limit like `max_stale`; 0: none",
    ),
    key("prefer_namespace", Bool).enterprise(),
]);

pub(super) static LIMITS: Keys = Keys(&[
    key("grpc_max_conns_per_client", Int).default("100").sets(
        set::grpc_max_conns_per_client,
        "connections to each gRPC port that one client address may hold; 0: no limit. Consul has the key since 2.0.3",
    ),
    key("http_max_conns_per_client", Int).default("200").sets(
        |to, value| fields::count(to, value, |all| &mut all.http.max_conns_per_client),
        "connections to the HTTP API that one client address may hold; 0: no limit",
    ),
    key("https_handshake_timeout", Duration).default("5s").sets(
        |to, value| fields::time(to, value, |all| &mut all.http.https_handshake_timeout),
        "time in which a new HTTPS connection must begin its first request",
    ),
    key("request_limits", Table(&REQUEST_LIMITS)),
    key("rpc_client_timeout", Duration).default("60s").sets(
        set::rpc_client_timeout,
        "timeout of an RPC to another server, unless it is a blocking query; 0: no limit",
    ),
    key("rpc_handshake_timeout", Duration).default("5s").sets(
        set::rpc_handshake_timeout,
        "time in which a new connection to the server port must select its protocol; 0: no limit",
    ),
    key("rpc_max_burst", Int)
        .default("1000")
        .sets(node::rpc_max_burst, "RPCs that may be made at once within `limits.rpc_rate`"),
    key("rpc_max_conns_per_client", Int).default("100").sets(
        set::rpc_max_conns_per_client,
        "connections to the server port that one client address may hold; 0: no limit",
    ),
    key("rpc_rate", Float)
        .default("-1")
        .sets(node::rpc_rate, "RPCs per second that this node's HTTP API and agent may make; negative: no limit"),
    key("kv_max_value_size", Uint).default("524288").sets(
        |to, value| fields::count(to, value, |all| &mut all.http.kv_max_value_size),
        "largest value of a key that the HTTP API accepts, in bytes",
    ),
    key("token_limits", Table(&TOKEN_LIMITS)),
    key("txn_max_req_len", Uint).default("524288").sets(
        |to, value| fields::count(to, value, |all| &mut all.http.txn_max_req_len),
        "largest transaction that the HTTP API accepts, in bytes",
    ),
]);

pub(super) static PEERING: Keys = Keys(&[
    key("enabled", Bool).default("true").sets(peering::enabled, "allow cluster peering"),
    key("test_allow_peer_registrations", Bool).obsolete(),
]);

pub(super) static LOCALITY: Keys = Keys(&[
    key("region", Text).sets(peering::region, "region that is reported to peered clusters"),
    key("zone", Text).sets(peering::zone, "zone that is reported to peered clusters"),
]);

pub(super) static PERFORMANCE: Keys = Keys(&[
    key("leave_drain_time", Duration).default("5s").sets(
        |to, value| cluster::time(to, value, |all| &mut all.leave_drain_time),
        "time for which a server still serves requests after it has left; 0: the default",
    ),
    key("raft_multiplier", Int)
        .default("5")
        .sets(cluster::raft_multiplier, "multiplier of Raft's timeouts, 1 to 10; 1 detects a failed leader fastest"),
    key("rpc_hold_timeout", Duration).default("7s").sets(
        set::rpc_hold_timeout,
        "an RPC waits for a leader, and is retried if that is safe, for 1.5 times this long",
    ),
    key("grpc_keepalive_interval", Duration).default("30s").harmful("idle gRPC connections are pinged every 30s"),
    key("grpc_keepalive_timeout", Duration).default("20s").harmful("a gRPC client has 20s to answer a ping"),
    key("enable_xds_load_balancing", Bool).default("true").sets(
        |to, value| fields::switch(to, value, |all| &mut all.node.xds_load_balancing),
        "a server rejects and closes xDS streams above its share of the proxies; turn it off behind a load balancer",
    ),
]);

pub(super) static PORTS: Keys = Keys(&[
    key("dns", Int).default("8600").sets(
        |to, value| ports::set(to, value, |ports| &mut ports.dns),
        "DNS port, UDP and TCP; [0](#port-0) or -1: none",
    ),
    key("http", Int).default("8500").sets(
        |to, value| ports::set(to, value, |ports| &mut ports.http),
        "HTTP API port; [0](#port-0) or -1: none",
    ),
    key("https", Int).default("-1").sets(
        |to, value| ports::set(to, value, |ports| &mut ports.https),
        "HTTPS API port, configured by `tls.https`; [0](#port-0) or -1: none",
    ),
    key("serf_lan", Int).default("8301").sets(
        gossip::lan_port,
        "LAN gossip port, TCP and UDP; 0: the operating system chooses",
    ),
    key("serf_wan", Int)
        .default("8302")
        .sets(gossip::wan_port, "WAN gossip port, TCP and UDP; 0 or -1: none"),
    key("server", Int)
        .default("8300")
        .sets(set::server_port, "server RPC port; 0: the operating system chooses"),
    key("grpc", Int).default("8502").sets(
        set::grpc_port,
        "plaintext gRPC port, for data planes and other clients; 0 or -1: none",
    ),
    key("grpc_tls", Int).default("8503").sets(
        set::grpc_tls_port,
        "gRPC port with [TLS](#tls), configured by `tls.grpc`; 0 or -1: none",
    ),
    key("admin", Int).default("8310").sets(
        set::admin_port,
        "proconsul only: port of the [admin listener](#the-admin-listener) on 127.0.0.1; -1: none, 0: the operating system \
         chooses. If the default port is in use, the server runs without it",
    ),
    key("proxy_min_port", Int).default("20000").obsolete(),
    key("proxy_max_port", Int).default("20255").obsolete(),
    key("sidecar_min_port", Int).default("21000").sets(
        |to, value| agent::port_range(to, value, RangeEnd::SidecarMin),
        "lowest port that is assigned to a sidecar service; 0: none is assigned",
    ),
    key("sidecar_max_port", Int).default("21255").sets(
        |to, value| agent::port_range(to, value, RangeEnd::SidecarMax),
        "highest port that is assigned to a sidecar service",
    ),
    key("expose_min_port", Int).default("21500").sets(
        |to, value| agent::port_range(to, value, RangeEnd::ExposeMin),
        "lowest port that is assigned to a check which a proxy exposes",
    ),
    key("expose_max_port", Int).default("21755").sets(
        |to, value| agent::port_range(to, value, RangeEnd::ExposeMax),
        "highest port that is assigned to a check which a proxy exposes",
    ),
]);

pub(super) static XDS: Keys = Keys(&[key("inline_certificates", Bool).default("false").sets(
    |to, value| fields::switch(to, value, |all| &mut all.node.xds_inline_certificates),
    "proconsul only: send leaves and roots inside listeners and clusters, and not as [secrets](mesh/xds.md#certificates); each renewal then drains connections",
), key("update_max_per_second", Float).sets(
    node::xds_update_rate,
    "most configuration updates a second for all proxies together; unset: no limit (Consul: 250)",
)]);

pub(super) static RPC: Keys = Keys(&[
    key("enable_streaming", Bool).default("true").harmful("the streaming service of the server port is always on"),
    key("http2_preface", Bool).default("true").sets(
        set::http2_preface,
        "proconsul only: serve internal gRPC to HTTP/2 clients of the server port, detected by the preface or by ALPN `h2`; \
         false: reject them, as Consul does",
    ),
]);

pub(super) static RAFT_LOGSTORE: Keys = Keys(&[
    key("backend", Text).sets(cluster::log_backend, "with `boltdb`, a raft-wal store of Consul is not imported"),
    key("disable_log_cache", Bool).needless(ONE_LOG_STORE),
    key("verification", Table(&RAFT_VERIFICATION))
        .harmful("proconsul checksums every log entry, and compares the servers' state stores instead (raft_store_check_interval)"),
    key("boltdb", Table(&RAFT_BOLTDB)).needless(ONE_LOG_STORE),
    key("wal", Table(&RAFT_WAL)).needless(ONE_LOG_STORE),
]);

pub(super) static CONSUL: Keys = Keys(&[
    key("coordinate", Table(&CONSUL_COORDINATE)),
    key("raft", Table(&CONSUL_RAFT)),
    key("server", Table(&CONSUL_SERVER)),
]);

pub(super) static SEGMENT: Keys =
    Keys(&[key("advertise", Text), key("bind", Text), key("name", Text), key("port", Int), key("rpc_listener", Bool)]);

pub(super) static REPORTING: Keys =
    Keys(&[key("license", Table(&LICENSE)), key("snapshot_retention_time", Text).enterprise()]);

pub(super) static FEATURE_GATES: Keys = Keys(&[key("bootstrap", Table(&GATES))]);

static GATES: Keys = Keys(&[
    key("api-gateway-upstream-routing", Bool),
    key("consul-ai", Bool),
    key("localized-dns", Bool),
    key("peering-multiport-upstreams", Bool),
]);

pub(super) static OLD_RAFT_BOLTDB: Keys = Keys(&[key("nofreelistsync", Bool)]);

static AUTHORIZATION: Keys = Keys(&[
    key("enabled", Bool)
        .default("false")
        .sets(auto_config::enabled, "give agents that present a valid JWT their configuration, certificate and token"),
    key("static", Table(&AUTHORIZER)),
]);

static SOA: Keys = Keys(&[
    key("refresh", Uint).default("3600").sets(dns::soa_refresh, "refresh interval of the SOA record, in seconds"),
    key("retry", Uint).default("600").sets(dns::soa_retry, "retry interval of the SOA record, in seconds"),
    key("expire", Uint).default("86400").sets(dns::soa_expire, "expiry time of the SOA record, in seconds"),
    key("min_ttl", Uint).default("0").sets(
        dns::soa_min_ttl,
        "minimum TTL of the SOA record, in seconds: how long the absence of a name may be cached",
    ),
]);

static REQUEST_LIMITS: Keys = Keys(&[
    key("mode", Text).default("disabled").sets(
        set::request_limits_mode,
        "action on net/rpc and gRPC requests above the rates: `disabled` (none), `permissive` (count and log) or `enforcing` \
         (also reject)",
    ),
    key("read_rate", Float).default("-1").sets(
        set::request_limits_read_rate,
        "reads per second from all clients together, with bursts of ten times that number; negative: no limit",
    ),
    key("write_rate", Float).default("-1").sets(
        set::request_limits_write_rate,
        "writes per second from all clients together, with bursts of ten times that number; negative: no limit",
    ),
]);

static RAFT_VERIFICATION: Keys = Keys(&[key("enabled", Bool), key("interval", Duration)]);

static RAFT_BOLTDB: Keys = Keys(&[key("no_freelist_sync", Bool)]);

static RAFT_WAL: Keys = Keys(&[key("segment_size_mb", Int).default("64")]);

static CONSUL_COORDINATE: Keys =
    Keys(&[key("update_batch_size", Int), key("update_max_batches", Int), key("update_period", Duration)]);

static CONSUL_RAFT: Keys = Keys(&[
    key("election_timeout", Duration),
    key("heartbeat_timeout", Duration),
    key("leader_lease_timeout", Duration),
]);

static CONSUL_SERVER: Keys = Keys(&[key("health_interval", Duration)]);

static LICENSE: Keys = Keys(&[key("enabled", Bool).enterprise()]);

static AUTHORIZER: Keys = Keys(&[
    key("claim_assertions", Texts).sets(
        auto_config::assertions,
        "selectors that the claims must all satisfy; `${node}` is the node name that the agent requests",
    ),
    key("allow_reuse", Bool).obsolete(),
    key("jwt_supported_algs", Texts).sets(
        |to, value| auto_config::list(to, value, "JWTSupportedAlgs"),
        "accepted signing algorithms; applies with `oidc_discovery_url` only",
    ),
    key("bound_audiences", Texts).sets(
        |to, value| auto_config::list(to, value, "BoundAudiences"),
        "the `aud` claim must contain one of these values",
    ),
    key("claim_mappings", TextMap)
        .sets(|to, value| auto_config::map(to, value, "ClaimMappings"), "claims that assertions see as `value.NAME`"),
    key("list_claim_mappings", TextMap).sets(
        |to, value| auto_config::map(to, value, "ListClaimMappings"),
        "claims that assertions see as `list.NAME`",
    ),
    key("oidc_discovery_url", Text)
        .sets(|to, value| auto_config::single(to, value, "OIDCDiscoveryURL"), "OpenID provider that signs the JWTs"),
    key("oidc_discovery_ca_cert", Text).sets(
        |to, value| auto_config::single(to, value, "OIDCDiscoveryCACert"),
        "CA certificates for `oidc_discovery_url`, in PEM",
    ),
    key("jwks_url", Text)
        .sets(|to, value| auto_config::single(to, value, "JWKSURL"), "URL of the keys that sign the JWTs"),
    key("jwks_ca_cert", Text)
        .sets(|to, value| auto_config::single(to, value, "JWKSCACert"), "CA certificates for `jwks_url`, in PEM"),
    key("jwt_validation_pub_keys", Texts)
        .sets(|to, value| auto_config::list(to, value, "JWTValidationPubKeys"), "public keys of the signers, in PEM"),
    key("bound_issuer", Text)
        .sets(|to, value| auto_config::single(to, value, "BoundIssuer"), "value that `iss` must have"),
    key("expiration_leeway", Duration).sets(
        |to, value| auto_config::leeway(to, value, "ExpirationLeeway"),
        "lifetime of a JWT without `exp`; 0: 150s",
    ),
    key("not_before_leeway", Duration).sets(
        |to, value| auto_config::leeway(to, value, "NotBeforeLeeway"),
        "lifetime of a JWT with only `exp`; 0: 150s",
    ),
    key("clock_skew_leeway", Duration)
        .sets(|to, value| auto_config::leeway(to, value, "ClockSkewLeeway"), "tolerated clock skew; 0: 60s"),
]);
