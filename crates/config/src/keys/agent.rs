//! The top-level keys of an agent's configuration.
use super::{
    Keys,
    Kind::{Bool, Duration, Float, Free, Int, Table, Tables, Text, TextMap, Texts},
    NO_UPDATE_CHECK, ONE_LOG_STORE,
    acl::{ACL, older},
    blocks::{
        ADDRESSES, AUTO_CONFIG, AUTO_ENCRYPT, AUTOPILOT, CACHE, CLOUD, CONFIG_ENTRIES, CONNECT, CONSUL, DNS_CONFIG,
        FEATURE_GATES, LIMITS, LOCALITY, OLD_RAFT_BOLTDB, PEERING, PERFORMANCE, PORTS, RAFT_LOGSTORE, REPORTING, RPC,
        SEGMENT, XDS,
    },
    callers::AUDIT,
    gossip::{GOSSIP_LAN, GOSSIP_WAN},
    http::{HTTP_CONFIG, UNIX_SOCKETS},
    key,
    services::{CHECK, SERVICE},
    telemetry::TELEMETRY,
    tls::TLS,
    ui::UI_CONFIG,
};
use crate::{acl, addresses, agent, cluster, dns, fields, gossip, newer, node, settings as set, telemetry, tls};

/// Meaning, in the docs, of a deprecated key.
const OLD_NAME: &str = "deprecated";

/// Keys of the top level.
pub(crate) static TOP: Keys = Keys(&[
    key("acl", Table(&ACL)),
    key("addresses", Table(&ADDRESSES)),
    key("advertise_addr", Text).sets(|to, value| addresses::store(to, "advertise_addr", value), "address at which others reach this server. Default: `bind_addr`; if that is 0.0.0.0 or `::`, the machine's only \
         private IPv4 or public IPv6 address"),
    key("advertise_addr_ipv4", Text).sets(
        |to, value| addresses::store(to, "advertise_addr_ipv4", value),
        "IPv4 address that the catalog lists in addition to `advertise_addr`",
    ),
    key("advertise_addr_ipv6", Text).sets(
        |to, value| addresses::store(to, "advertise_addr_ipv6", value),
        "IPv6 address that the catalog lists in addition to `advertise_addr`",
    ),
    key("advertise_addr_wan", Text).sets(
        |to, value| addresses::store(to, "advertise_addr_wan", value),
        "address at which other datacenters reach this server. Default: `advertise_addr`",
    ),
    key("advertise_addr_wan_ipv4", Text).sets(
        |to, value| addresses::store(to, "advertise_addr_wan_ipv4", value),
        "IPv4 address that the catalog lists in addition to `advertise_addr_wan`",
    ),
    key("advertise_addr_wan_ipv6", Text).sets(
        |to, value| addresses::store(to, "advertise_addr_wan_ipv6", value),
        "IPv6 address that the catalog lists in addition to `advertise_addr_wan`",
    ),
    key("advertise_reconnect_timeout", Duration).sets(
        |to, value| fields::time(to, value, |to| &mut to.client.reconnect_timeout),
        "client agents only: time after which the other members forget this node when it has failed",
    ),
    key("auto_config", Table(&AUTO_CONFIG)),
    key("autopilot", Table(&AUTOPILOT)),
    key("bind_addr", Text)
        .default("127.0.0.1")
        .sets(|to, value| addresses::store(to, "bind_addr", value), "address that the server port listens on, IPv4 or IPv6"),
    key("bootstrap", Bool).default("false").sets(
        cluster::bootstrap,
        "a server without data bootstraps a cluster of one",
    ),
    key("bootstrap_expect", Int).default("0").sets(
        cluster::bootstrap_expect,
        "servers without data bootstrap a cluster once this many have joined each other",
    ),
    key("cache", Table(&CACHE)),
    key("check", Table(&CHECK)).sets(
        agent::checks,
        "a health check of this node, with [these keys](#services-and-checks)",
    ),
    key("check_output_max_size", Int).default("4096").sets(
        agent::check_output_max_size,
        "size in bytes at which the output of a check is truncated",
    ),
    key("check_state_max_age", Duration).default("5m").sets(
        node::check_state_max_age,
        "proconsul only: highest age at which a check's saved status is restored at a start; 0: none is restored",
    ),
    key("check_update_interval", Duration).default("5m").sets(
        |to, value| fields::time(to, value, |all| &mut all.agent.check_update_interval),
        "time for which a change of a check's output alone is not written to the catalog; 0: it is written at once",
    ),
    key("checks", Tables(&CHECK)).sets(agent::checks, "health checks of this node"),
    key("client_addr", Text).default("127.0.0.1").sets(
        |to, value| addresses::store(to, "client_addr", value),
        "IP addresses of the HTTP, HTTPS, DNS and gRPC ports, separated by spaces",
    ),
    key("cloud", Table(&CLOUD)).harmful("proconsul does not connect to HCP"),
    key("config_entries", Table(&CONFIG_ENTRIES)),
    key("auto_encrypt", Table(&AUTO_ENCRYPT)),
    key("connect", Table(&CONNECT)),
    key("dns_config", Table(&DNS_CONFIG)),
    key("domain", Text)
        .default("consul.")
        .sets(set::domain, "DNS domain, and the last part of the names in servers' certificates: `server.<datacenter>.<domain>`"),
    key("alt_domain", Text).sets(dns::alt_domain, "second DNS domain"),
    key("recursors", Texts).sets(
        |to, value| addresses::store_all(to, "recursors", value),
        "DNS servers for names outside Consul's domains, as `host` or `host:port`",
    ),
    key("data_dir", Text).sets(
        set::data_dir,
        "directory for the Raft log, snapshots, node ID and gossip keys; required without `--dev`. It also holds the unix \
         socket `admin.sock` (mode 0600), and with `--dev` nothing else",
    ),
    key("datacenter", Text)
        .default("dc1")
        .sets(set::datacenter, "name of the datacenter: letters, digits, `-` and `_`; converted to lower case"),
    key("default_query_time", Duration)
        .default("300s")
        .sets(set::default_query_time, "wait time of a blocking query that specifies none"),
    key("default_intention_policy", Text).sets(
        crate::entries::default_intention_policy,
        "decision when no intention matches: `allow` or `deny`. Default: the ACL default policy, but a client agent also denies [if the servers do](mesh/intentions.md#the-default-policy)",
    ),
    key("disable_anonymous_signature", Bool).needless(NO_UPDATE_CHECK),
    key("disable_coordinates", Bool).default("false").sets(
        |to, value| fields::switch(to, value, |all| &mut all.agent.disable_coordinates),
        "do not report this node's network coordinate",
    ),
    key("disable_host_node_id", Bool).default("true").sets(
        |to, value| fields::switch(to, value, |all| &mut all.node.disable_host_node_id),
        "false: a node without an ID derives it from the machine's ID, as Consul does",
    ),
    key("disable_http_unprintable_char_filter", Bool).default("false").sets(
        |to, value| fields::switch(to, value, |all| &mut all.http.disable_unprintable_char_filter),
        "accept HTTP paths with unprintable characters",
    ),
    key("disable_keyring_file", Bool).default("false").sets(
        |to, value| gossip::switch(to, value, |all| &mut all.disable_keyring_file),
        "do not persist gossip keys that are installed at run time; `--dev` never persists them",
    ),
    key("disable_kv_key_validation", Bool).default("true").sets(
        |to, value| fields::switch(to, value, |all| &mut all.node.disable_kv_key_validation),
        "false: the HTTP API rejects writes of [unsafe keys](run/newer-consul.md#key-validation)",
    ),
    key("disable_remote_exec", Bool).default("true").harmful("proconsul never runs the commands of `consul exec`"),
    key("disable_update_check", Bool).needless(NO_UPDATE_CHECK),
    key("discard_check_output", Bool).default("false").sets(
        |to, value| fields::switch(to, value, |all| &mut all.agent.discard_check_output),
        "do not store the output of checks",
    ),
    key("discovery_max_stale", Duration).default("0s").sets(
        |to, value| fields::time(to, value, |all| &mut all.http.discovery_max_stale),
        "above zero: catalog and health queries of the HTTP API may be this stale by default",
    ),
    key("enable_agent_tls_for_checks", Bool).default("false").sets(
        |to, value| fields::switch(to, value, |all| &mut all.node.enable_agent_tls_for_checks),
        "HTTPS, gRPC and HTTP/2 checks use the CA and the certificate of `tls.internal_rpc`",
    ),
    key("enable_central_service_config", Bool).default("true").sets(
        |to, value| fields::switch(to, value, |all| &mut all.agent.enable_central_service_config),
        "merge `proxy-defaults` and `service-defaults` into this node's proxies",
    ),
    key("enable_debug", Bool).default("false").sets(
        |to, value| fields::switch(to, value, |all| &mut all.http.enable_debug),
        "serve [profiles](debug/telemetry.md#profiles) although ACLs are off",
    ),
    key("enable_script_checks", Bool).default("false").sets(
        |to, value| fields::switch(to, value, |all| &mut all.agent.enable_script_checks),
        "allow script and Docker checks, also from the HTTP API: without ACLs, every client can then run commands",
    ),
    key("enable_local_script_checks", Bool).sets(
        agent::local_script_checks,
        "allow script and Docker checks in configuration files. Default: `enable_script_checks`",
    ),
    key("enable_syslog", Bool).default("false").sets(
        |to, value| fields::switch(to, value, |all| &mut all.log.syslog),
        "also write the log to syslog",
    ),
    key("encrypt", Text)
        .sets(gossip::encrypt, "gossip encryption key: 16, 24 or 32 bytes in base64. Default: gossip is not encrypted"),
    key("encrypt_verify_incoming", Bool)
        .default("true")
        .sets(gossip::verify_incoming, "reject unencrypted gossip if a key is set"),
    key("encrypt_verify_outgoing", Bool)
        .default("true")
        .sets(gossip::verify_outgoing, "encrypt outgoing gossip if a key is set"),
    key("experiments", Texts).harmful("proconsul has none of Consul's experimental features"),
    key("feature_gates", Table(&FEATURE_GATES)).harmful("proconsul has none of the gated features"),
    key("federation_state_anti_entropy_sync_interval", Duration)
        .needless("the leader reports its mesh gateways only when they change, at a limited rate"),
    key("gossip_lan", Table(&GOSSIP_LAN)),
    key("gossip_wan", Table(&GOSSIP_WAN)),
    key("http_config", Table(&HTTP_CONFIG)),
    key("leave_on_terminate", Bool).default("false").sets(
        |to, value| gossip::switch(to, value, |all| &mut all.leave.terminate),
        "on SIGTERM the server leaves its cluster before it stops",
    ),
    key("license_path", Text).enterprise(),
    key("limits", Table(&LIMITS)),
    key("locality", Table(&LOCALITY)),
    key("log_level", Text)
        .default("info")
        .sets(set::log_level, "lowest level that is logged: trace, debug, info, warn or error"),
    key("log_json", Bool).default("false").sets(
        |to, value| fields::switch(to, value, |all| &mut all.log.json),
        "write the log as JSON, one object a line",
    ),
    key("log_file", Text).sets(
        |to, value| fields::path(to, value, |all| &mut all.log.file),
        "file that the log is also written to; with a trailing slash, its directory",
    ),
    key("log_rotate_duration", Duration).sets(
        |to, value| fields::time(to, value, |all| &mut all.log.rotate_duration),
        "age at which the log file is rotated. Default: 24h",
    ),
    key("log_rotate_bytes", Int).sets(
        |to, value| fields::count(to, value, |all| &mut all.log.rotate_bytes),
        "size at which the log file is rotated. Default: no limit",
    ),
    key("log_rotate_max_files", Int).sets(
        |to, value| fields::integer(to, value, |all| &mut all.log.rotate_max_files),
        "rotated log files that are kept; -1: none. Default: all",
    ),
    key("max_query_time", Duration)
        .default("600s")
        .sets(set::max_query_time, "longest wait time of a blocking query"),
    key("mixed_cluster_role", Text).default("voter").sets(
        cluster::mixed_role,
        "proconsul only: highest [role](replace-consul.md#roles) in a cluster with Consul servers: `non-voter`, `voter` or `leader`",
    ),
    key("node_id", Text).sets(
        node::node_id,
        "ID of this node, a UUID. Default: a random ID, which is persisted in `data_dir`",
    ),
    key("node_meta", TextMap).sets(
        node::node_meta,
        "metadata of this node in the catalog, by which queries can filter",
    ),
    key("node_name", Text).default("proconsul").sets(node::node_name, "name of this node"),
    key("peering", Table(&PEERING)),
    key("performance", Table(&PERFORMANCE)),
    key("pid_file", Text).sets(
        |to, value| fields::path(to, value, |all| &mut all.node.pid_file),
        "file that holds the process ID while the server runs",
    ),
    key("ports", Table(&PORTS)),
    key("primary_datacenter", Text).sets(
        cluster::primary_datacenter,
        "datacenter that the others replicate from, and join through mesh gateways. Default: this datacenter",
    ),
    key("primary_gateways", Texts).sets(
        |to, value| addresses::store_all(to, "primary_gateways", value),
        "mesh gateways of the primary datacenter, each with its port, or [`provider=…`](run/gossip.md#cloud-auto-join); a secondary datacenter joins through them",
    ),
    key("primary_gateways_interval", Duration).default("30s")
        .needless("`primary_gateways` are looked up again when a connection to them has failed"),
    key("protocol", Int).default("2").harmful("members see version 2, which works with every supported Consul"),
    key("raft_protocol", Int).default("3").sets(
        cluster::raft_protocol,
        "Raft protocol version; only 3 is supported",
    ),
    key("raft_snapshot_threshold", Int).default("16384").sets(
        |to, value| cluster::entries(to, value, |all| &mut all.snapshot_threshold),
        "number of log entries since the last snapshot at which a new snapshot is taken; 0: the default",
    ),
    key("raft_snapshot_interval", Duration).default("30s").sets(
        |to, value| cluster::time(to, value, |all| &mut all.snapshot_interval),
        "shortest time between two checks of `raft_snapshot_threshold`; 0: the default",
    ),
    key("raft_trailing_logs", Int).default("10240").sets(
        |to, value| cluster::entries(to, value, |all| &mut all.trailing_logs),
        "entries that the log keeps after a snapshot, for followers that lag; 0: the default",
    ),
    key("raft_prevote_disabled", Bool).default("false").sets(
        |to, value| cluster::switch(to, value, |all| &mut all.prevote_disabled),
        "turn off the pre-vote that precedes an election",
    ),
    key("raft_store_check_interval", Duration).default("5m").sets(
        cluster::store_check_interval,
        "proconsul only: time between comparisons of the servers' state stores; 0: no comparisons",
    ),
    key("reconnect_timeout", Duration).default("72h").sets(
        |to, value| gossip::reconnect_timeout(to, value, |all| &mut all.lan),
        "time after which a failed LAN member is reaped, at least 8h; 0: the default",
    ),
    key("reconnect_timeout_wan", Duration)
        .default("72h")
        .sets(|to, value| gossip::reconnect_timeout(to, value, |all| &mut all.wan), "time after which a failed WAN member is reaped, at least 8h; 0: the default"),
    key("rejoin_after_leave", Bool).default("false").sets(
        |to, value| gossip::switch(to, value, |all| &mut all.rejoin_after_leave),
        "a server that left its cluster rejoins it at its next start",
    ),
    key("auto_reload_config", Bool).default("false").sets(
        |to, value| fields::switch(to, value, |all| &mut all.node.auto_reload_config),
        "[reload](run/running.md#reloading) when a configuration file changes",
    ),
    key("restart_grace", Duration).default("0s").sets(
        node::restart_grace,
        "proconsul only: time for which the leader holds back this node's critical `serfHealth` after a planned stop, at most 5m; 0: off",
    ),
    key("retry_interval", Duration).default("30s").sets(
        |to, value| gossip::retry_interval(to, value, |all| &mut all.lan),
        "time between attempts to join the LAN pool; 0: the default",
    ),
    key("retry_interval_wan", Duration)
        .default("30s")
        .sets(|to, value| gossip::retry_interval(to, value, |all| &mut all.wan), "time between attempts to join the WAN pool; 0: the default"),
    key("retry_join", Texts).sets(
        |to, value| addresses::store_all(to, "retry_join", value),
        "LAN members to join at the start, [`provider=…`](run/gossip.md#cloud-auto-join) or [`exec=COMMAND`](run/running.md#joining); retried until one responds",
    ),
    key("retry_max", Int).default("0").sets(
        |to, value| gossip::factor(to, value, |all| &mut all.lan.retry_join.attempts_max),
        "attempts to join the LAN pool after which the server exits; 0: no limit",
    ),
    key("retry_max_wan", Int).default("0").sets(
        |to, value| gossip::factor(to, value, |all| &mut all.wan.retry_join.attempts_max),
        "attempts to join the WAN pool after which the server exits; 0: no limit",
    ),
    key("retry_join_wan", Texts).sets(
        |to, value| addresses::store_all(to, "retry_join_wan", value),
        "servers of other datacenters to join at the start; retried until one responds",
    ),
    key("serf_lan_allowed_cidrs", Texts).sets(
        |to, value| gossip::allowed(to, value, |all| &mut all.lan),
        "networks from which LAN members are accepted, for example `10.0.0.0/8`. Default: all",
    ),
    key("serf_wan_allowed_cidrs", Texts)
        .sets(|to, value| gossip::allowed(to, value, |all| &mut all.wan), "networks from which WAN members are accepted. Default: all"),
    key("serf_lan", Text).sets(
        |to, value| addresses::store(to, "serf_lan", value),
        "address that `ports.serf_lan` listens on. Default: `bind_addr`",
    ),
    key("serf_wan", Text)
        .sets(|to, value| addresses::store(to, "serf_wan", value), "address that `ports.serf_wan` listens on. Default: `bind_addr`"),
    key("server", Bool).default("true").sets(
        set::server_mode,
        "`agent` without this key or `-dev` is a [client agent](run/agents.md); `server` is always a server. If this key is set, a cluster is bootstrapped only with `bootstrap` or `bootstrap_expect`",
    ),
    key("server_name", Text).sets(
        |to, value| fields::string(to, value, |all| &mut all.node.server_name),
        "shown in `/v1/agent/self`. As in Consul 1.21, no connection uses it",
    ),
    key("server_rejoin_age_max", Duration).default("168h").sets(
        cluster::rejoin_age_max,
        "a server that was offline for longer [does not start](run/data-directory.md#faults); at least 6h",
    ),
    key("service", Table(&SERVICE)).sets(
        agent::services,
        "a service of this node, with [these keys](#services-and-checks)",
    ),
    key("services", Tables(&SERVICE)).sets(agent::services, "services of this node"),
    key("session_ttl_min", Duration)
        .default("10s")
        .sets(set::session_ttl_min, "shortest TTL of a session; 0: the default"),
    key("skip_leave_on_interrupt", Bool)
        .default("true")
        .sets(gossip::skip_leave_on_interrupt, "on SIGINT the server stops without leaving its cluster"),
    key("syslog_facility", Text).default("LOCAL0").sets(
        telemetry::syslog_facility,
        "facility of the messages to syslog",
    ),
    key("tls", Table(&TLS)),
    key("tagged_addresses", TextMap)
        .sets(addresses::tagged, "additional addresses of this node in the catalog, under names that you choose"),
    key("telemetry", Table(&TELEMETRY)),
    key("token_dirs", Text)
        .sets(newer::token_dirs, "comma-separated directories from which the Vault CA provider may read credentials"),
    key("translate_wan_addrs", Bool).default("false").sets(
        |to, value| fields::switch(to, value, |all| &mut all.http.translate_wan_addrs),
        "give the WAN addresses of nodes and services in other datacenters",
    ),
    key("xds", Table(&XDS)),
    older("ui", Bool, "ui_config.enabled"),
    older("ui_content_path", Text, "ui_config.content_path"),
    older("ui_dir", Text, "ui_config.dir"),
    key("ui_config", Table(&UI_CONFIG)),
    key("unix_sockets", Table(&UNIX_SOCKETS)),
    key("watches", Free).sets(agent::watches, "queries whose changes are handed to a command or an HTTP endpoint"),
    key("rpc", Table(&RPC)),
    key("raft_logstore", Table(&RAFT_LOGSTORE)),
    key("use_streaming_backend", Bool).default("true").sets(
        |to, value| fields::switch(to, value, |all| &mut all.http.use_streaming_backend),
        "a client agent serves blocking health queries from a subscription; on a server it only sets `X-Consul-Query-Backend`",
    ),
    key("snapshot_agent", Free).obsolete(),
    key("ae_interval", Duration).obsolete(),
    key("check_deregister_interval_min", Duration).obsolete(),
    key("check_reap_interval", Duration).obsolete(),
    key("consul", Table(&CONSUL)).obsolete(),
    key("revision", Text).obsolete(),
    key("segment_limit", Int).default("64").enterprise(),
    key("segment_name_limit", Int).obsolete(),
    key("sync_coordinate_interval_min", Duration).obsolete(),
    key("sync_coordinate_rate_target", Float).obsolete(),
    key("version", Text).obsolete(),
    key("version_prerelease", Text).obsolete(),
    key("version_metadata", Text).obsolete(),
    key("build_date", Free).obsolete(),
    key("audit", Table(&AUDIT)),
    key("read_replica", Bool).or(&["non_voting_server"]).sets(
        |to, value| cluster::switch(to, value, |all| &mut all.read_replica),
        "the server replicates the data as a permanent non-voter; also `non_voting_server`",
    ),
    key("segment", Text).enterprise(),
    key("segments", Tables(&SEGMENT)).enterprise(),
    key("partition", Text).enterprise(),
    key("license_poll_base_time", Text).enterprise(),
    key("license_poll_max_time", Text).enterprise(),
    key("license_update_base_time", Text).enterprise(),
    key("license_update_max_time", Text).enterprise(),
    key("reporting", Table(&REPORTING)),
    older("acl_agent_master_token", Text, "acl.tokens.agent_recovery"),
    older("acl_agent_token", Text, "acl.tokens.agent"),
    older("acl_token", Text, "acl.tokens.default"),
    older("acl_enable_key_list_policy", Bool, "acl.enable_key_list_policy"),
    older("acl_master_token", Text, "acl.tokens.initial_management"),
    key("acl_replication_token", Text).moved("acl.tokens.replication").sets(
        acl::older_replication_token,
        "deprecated; also turns on token replication",
    ),
    older("enable_acl_replication", Bool, "acl.enable_token_replication"),
    key("acl_datacenter", Text).moved("primary_datacenter").sets(acl::datacenter, "deprecated; also turns on ACLs"),
    older("acl_default_policy", Text, "acl.default_policy"),
    older("acl_down_policy", Text, "acl.down_policy"),
    older("acl_ttl", Text, "acl.token_ttl"),
    key("ca_file", Text)
        .sets(|to, value| tls::file(to, value, |from| &mut from.old.defaults.ca_file), OLD_NAME)
        .moved("tls.defaults.ca_file"),
    key("ca_path", Text)
        .sets(|to, value| tls::file(to, value, |from| &mut from.old.defaults.ca_path), OLD_NAME)
        .moved("tls.defaults.ca_path"),
    key("cert_file", Text)
        .sets(|to, value| tls::file(to, value, |from| &mut from.old.defaults.cert_file), OLD_NAME)
        .moved("tls.defaults.cert_file"),
    key("key_file", Text)
        .sets(|to, value| tls::file(to, value, |from| &mut from.old.defaults.key_file), OLD_NAME)
        .moved("tls.defaults.key_file"),
    key("tls_cipher_suites", Text)
        .sets(|to, value| tls::cipher_suites(to, value, |from| &mut from.old.defaults.tls_cipher_suites), OLD_NAME)
        .moved("tls.defaults.tls_cipher_suites"),
    key("tls_min_version", Text)
        .sets(|to, value| tls::old_min_version(to, value, |from| &mut from.old.defaults.tls_min_version), OLD_NAME)
        .moved("tls.defaults.tls_min_version"),
    key("verify_incoming", Bool)
        .sets(tls::old_verify_incoming, "deprecated; does not apply to the gRPC port")
        .moved("tls.defaults.verify_incoming"),
    key("verify_incoming_https", Bool)
        .sets(|to, value| tls::switch(to, value, |from| &mut from.old.https.verify_incoming), OLD_NAME)
        .moved("tls.https.verify_incoming"),
    key("verify_incoming_rpc", Bool)
        .sets(|to, value| tls::switch(to, value, |from| &mut from.old.internal_rpc.verify_incoming), OLD_NAME)
        .moved("tls.internal_rpc.verify_incoming"),
    key("verify_outgoing", Bool)
        .sets(|to, value| tls::switch(to, value, |from| &mut from.old.defaults.verify_outgoing), OLD_NAME)
        .moved("tls.defaults.verify_outgoing"),
    key("verify_server_hostname", Bool)
        .sets(|to, value| tls::switch(to, value, |from| &mut from.old.internal_rpc.verify_server_hostname), OLD_NAME)
        .moved("tls.internal_rpc.verify_server_hostname"),
    key("tls_prefer_server_cipher_suites", Bool).obsolete(),
    key("start_join", Texts)
        .sets(|to, value| addresses::store_all(to, "retry_join", value), OLD_NAME)
        .moved("retry_join"),
    key("start_join_wan", Texts)
        .sets(|to, value| addresses::store_all(to, "retry_join_wan", value), OLD_NAME)
        .moved("retry_join_wan"),
    key("raft_boltdb", Table(&OLD_RAFT_BOLTDB)).moved("raft_logstore.boltdb").needless(ONE_LOG_STORE),
    key("acl_enforce_version_8", Free).obsolete(),
]);
