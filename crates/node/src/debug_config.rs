//! `DebugConfig` of `/v1/agent/self`: the configuration under the names of Consul's `RuntimeConfig`.
//!
//! `debug_config.json` has the fields that no key of proconsul changes, and every secret as `hidden`. Definitions of services, checks,
//! watches and config entries may hold credentials anywhere, so only their names are shown.
pub(crate) mod reloaded; // the fields that a reload changes

use std::{
    fmt::Display,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use proconsul_config::{ClientSettings, Loaded, internal::HasParts};
use proconsul_dns::RecursorStrategy;
use proconsul_http::{Address, Endpoint};
use proconsul_server::{
    Bootstrap, CONSUL_VERSION, ClusterConfig, LimitMode, PoolConfig,
    internal::{LocalNode, without_secrets},
};
use proconsul_services::acl::DownPolicy;
use proconsul_structs::GoDuration;
use proconsul_tls::Policy;
use serde_json::{Map, Value, json};

use crate::{Addresses, host::primary_datacenter};

/// The listeners that are open.
pub(crate) struct Listening<'a> {
    pub(crate) local: &'a LocalNode,
    pub(crate) addresses: &'a Addresses,
    pub(crate) http: &'a [Endpoint],
    pub(crate) dns: &'a [SocketAddr],
}

/// Describes a configuration, with its fields in alphabetical order.
pub(crate) fn describe(config: &Loaded, listening: &Listening<'_>) -> Value {
    let mut fields = Fields(serde_json::from_str(include_str!("debug_config.json")).unwrap_or_default());
    fields.node(config, listening.local);
    fields.listeners(config, listening);
    fields.acl(config);
    fields.cluster(config);
    fields.pool("LAN", &config.gossip.lan);
    fields.pool("WAN", config.gossip.wan.as_ref().unwrap_or(&PoolConfig::wan()));
    fields.limits(config);
    fields.agent(config);
    fields.http(config);
    fields.dns(config);
    fields.observability(config);
    config.client.iter().for_each(|client| fields.client(client));
    for (name, policy) in [
        ("InternalRPC", &config.server.tls.internal_rpc),
        ("GRPC", &config.server.tls.grpc),
        ("HTTPS", &config.parts().http.tls),
    ] {
        fields.tls(name, policy);
    }
    let mut described = Value::Object(fields.0);
    described.sort_all_objects();
    described
}

struct Fields(Map<String, Value>);

impl Fields {
    /// Sets a field; `path` has the names of nested objects with dots between them.
    fn set(&mut self, path: &str, value: impl Into<Value>) {
        insert(&mut self.0, path, value.into());
    }

    fn time(&mut self, path: &str, time: Duration) {
        self.set(path, GoDuration::from(time).to_string());
    }

    fn path(&mut self, path: &str, file: Option<&PathBuf>) {
        self.set(path, file.map(|file| file.display().to_string()).unwrap_or_default());
    }

    fn rate(&mut self, path: &str, rate: f64) {
        self.set(path, if rate < 0.0 { f64::MAX } else { rate });
    }

    /// Sets a port's number, which is -1 if it is off.
    fn port(&mut self, path: &str, address: Option<SocketAddr>) {
        self.set(path, address.map_or(-1, |address| i32::from(address.port())));
    }

    fn node(&mut self, config: &Loaded, local: &LocalNode) {
        let (server, features, own) = (&config.server, &config.features, local.registration().borrow().clone());
        for path in ["NodeName", "ACLResolverSettings.NodeName", "Cloud.NodeName", "TLS.NodeName"] {
            self.set(path, own.node.to_string());
        }
        for path in ["Datacenter", "ACLResolverSettings.Datacenter"] {
            self.set(path, own.datacenter.to_string());
        }
        self.set("NodeID", own.id.to_string());
        self.set("NodeMeta", json!(server.node_meta));
        self.set("PrimaryDatacenter", primary_datacenter(config));
        self.set("Version", CONSUL_VERSION);
        self.set("DevMode", config.state_dir().is_none());
        for path in ["DataDir", "ACLTokens.DataDir"] {
            self.path(path, config.admin.data_dir.as_ref());
        }
        self.path("PidFile", config.node.pid_file.as_ref());
        self.set("AutoReloadConfig", config.node.auto_reload_config);
        self.set("DisableHostNodeID", config.node.disable_host_node_id);
        self.set("LeaveOnTerm", config.leave.terminate);
        self.set("SkipLeaveOnInt", !config.leave.interrupt);
        self.set("PeeringEnabled", !features.peering_disabled);
        self.set("ConnectEnabled", !features.connect_disabled);
        self.set("ConnectCAProvider", &*features.connect.ca_provider);
        self.set("ConnectMeshGatewayWANFederationEnabled", config.gossip.mesh_gateways.is_some());
        for path in ["AutoEncryptAllowTLS", "TLS.AutoTLS"] {
            self.set(path, features.connect.auto_encrypt);
        }
        self.set("DefaultIntentionPolicy", features.default_intention_allow.map_or("", policy_name));
        let locality = features.locality.as_ref();
        self.set("Locality", locality.map(|at| json!({"Region": at.region.to_string(), "Zone": at.zone.to_string()})));
        let entries = features.bootstrap_entries.iter();
        let entries = entries.map(|entry| json!({"Kind": entry.kind().to_string(), "Name": entry.name().to_string()}));
        self.set("ConfigEntryBootstrap", entries.collect::<Value>());
    }

    fn listeners(&mut self, config: &Loaded, Listening { local, addresses, http, dns }: &Listening<'_>) {
        let (bound, advertised) = (addresses.rpc, addresses.advertised);
        let (lan, wan) = (advertised.ip(), config.server.advertise.wan.unwrap_or(advertised.ip()));
        self.set("BindAddr", bound.ip().to_string());
        self.set("AdvertiseAddrLAN", lan.to_string());
        self.set("AdvertiseAddrWAN", wan.to_string());
        let tagged = local.registration().borrow().tagged_addresses.clone().unwrap_or_default();
        self.set(
            "TaggedAddresses",
            tagged.iter().map(|(tag, at)| (tag.to_string(), at.to_string())).collect::<Value>(),
        );
        self.set("RPCBindAddr", tcp(bound));
        self.set("RPCAdvertiseAddr", tcp(advertised));
        self.set("ServerPort", bound.port());
        for (pool, address, bind, advertise) in [
            ("LAN", addresses.serf_lan, config.gossip.lan.bind, lan),
            ("WAN", addresses.serf_wan, config.gossip.wan.as_ref().map_or(bound.ip(), |pool| pool.bind), wan),
        ] {
            let at = |ip: IpAddr| address.map(|address| tcp(SocketAddr::new(ip, address.port()))).unwrap_or_default();
            self.set(&format!("SerfBindAddr{pool}"), at(bind));
            self.set(&format!("SerfAdvertiseAddr{pool}"), at(advertise));
            self.port(&format!("SerfPort{pool}"), address);
        }
        for (name, address) in [("GRPC", addresses.grpc), ("GRPCTLS", addresses.grpc_tls)] {
            self.set(&format!("{name}Addrs"), address.into_iter().map(tcp).collect::<Value>());
            self.port(&format!("{name}Port"), address);
        }
        for (name, is_tls) in [("HTTP", false), ("HTTPS", true)] {
            let places = || http.iter().filter(move |at| at.is_tls == is_tls).map(|at| &at.address);
            let on_tcp = |address: &Address| if let Address::Tcp(address) = address { Some(*address) } else { None };
            let urls = places().map(|address| on_tcp(address).map_or_else(|| address.to_string(), tcp));
            self.set(&format!("{name}Addrs"), urls.collect::<Value>());
            self.port(&format!("{name}Port"), places().find_map(on_tcp));
        }
        let urls = ["tcp", "udp"].into_iter().flat_map(|scheme| dns.iter().map(move |at| format!("{scheme}://{at}")));
        self.set("DNSAddrs", urls.collect::<Value>());
        self.port("DNSPort", dns.first().copied());
        self.set("ClientAddrs", texts(&config.node.client_addresses));
    }

    fn client(&mut self, client: &ClientSettings) {
        for path in ["ServerMode", "TLS.ServerMode", "RPCConfig.EnableStreaming"] {
            self.set(path, false);
        }
        self.time("AdvertiseReconnectTimeout", client.advertise_reconnect_timeout);
        let Some(enrollment) = &client.enrollment else { return };
        self.set("TLS.AutoTLS", true);
        let [switch, names, addresses] = match &enrollment.auto_config {
            Some(auto_config) => {
                self.path("AutoConfig.IntroTokenFile", auto_config.intro_token_file.as_ref());
                self.set("AutoConfig.ServerAddresses", hosts(&auto_config.server_addresses));
                ["AutoConfig.Enabled", "AutoConfig.DNSSANs", "AutoConfig.IPSANs"]
            }
            None => ["AutoEncryptTLS", "AutoEncryptDNSSAN", "AutoEncryptIPSAN"],
        };
        self.set(switch, true);
        self.set(names, texts(&enrollment.dns_sans));
        self.set(addresses, texts(&enrollment.ip_sans));
    }

    fn acl(&mut self, config: &Loaded) {
        let acl = &config.features.acl;
        self.set("ACLsEnabled", acl.enabled);
        self.set("ACLEnableKeyListPolicy", acl.enable_key_list_policy);
        self.set("ACLTokenReplication", acl.enable_token_replication);
        self.set("ACLTokens.EnablePersistence", acl.enable_token_persistence);
        self.set("ACLResolverSettings.ACLsEnabled", acl.enabled);
        self.set("ACLResolverSettings.ACLDefaultPolicy", policy_name(acl.default_allow));
        let down_policy = match acl.down_policy {
            DownPolicy::Allow => "allow",
            DownPolicy::Deny => "deny",
            DownPolicy::AsyncCache => "async-cache",
            _ => "extend-cache",
        };
        self.set("ACLResolverSettings.ACLDownPolicy", down_policy);
        self.time("ACLResolverSettings.ACLPolicyTTL", acl.policy_ttl);
        self.time("ACLResolverSettings.ACLRoleTTL", acl.role_ttl);
        self.time("ACLResolverSettings.ACLTokenTTL", acl.token_ttl);
    }

    fn cluster(&mut self, config: &Loaded) {
        let in_memory = ClusterConfig::new("");
        let cluster = config.cluster.as_ref().map_or(&in_memory, |cluster| &cluster.config);
        self.set("Bootstrap", config.cluster.is_some() && cluster.bootstrap == Bootstrap::Alone);
        self.set("BootstrapExpect", if let Bootstrap::Expect(servers) = cluster.bootstrap { servers } else { 0 });
        self.set("ReadReplica", cluster.read_replica);
        self.set("RaftPreVoteDisabled", cluster.prevote_disabled);
        self.set("RaftSnapshotThreshold", cluster.snapshot_threshold);
        self.time("RaftSnapshotInterval", cluster.snapshot_interval);
        self.set("RaftTrailingLogs", cluster.trailing_logs);
        for (name, milliseconds) in [("Election", 1000), ("Heartbeat", 1000), ("LeaderLease", 500)] {
            self.time(
                &format!("ConsulRaft{name}Timeout"),
                Duration::from_millis(milliseconds) * cluster.raft_multiplier,
            );
        }
        self.time("LeaveDrainTime", cluster.leave_drain_time);
        self.time("ServerRejoinAgeMax", cluster.rejoin_age_max);
        let autopilot = &cluster.autopilot;
        self.set("AutopilotCleanupDeadServers", autopilot.cleanup_dead_servers);
        self.set("AutopilotLastContactThreshold", autopilot.last_contact_threshold.to_string());
        self.set("AutopilotMaxTrailingLogs", autopilot.max_trailing_logs);
        self.set("AutopilotMinQuorum", autopilot.min_quorum);
        self.set("AutopilotServerStabilizationTime", autopilot.server_stabilization_time.to_string());
        let gossip = &config.gossip;
        self.set("DisableKeyringFile", gossip.disable_keyring_file || config.state_dir().is_none());
        self.set("RejoinAfterLeave", gossip.rejoin_after_leave);
        self.set("PrimaryGateways", hosts(gossip.mesh_gateways.as_ref().map_or(&[], |all| &all.primary_gateways)));
        self.set("StaticRuntimeConfig.EncryptVerifyIncoming", gossip.lan.verify_incoming);
        self.set("StaticRuntimeConfig.EncryptVerifyOutgoing", gossip.lan.verify_outgoing);
    }

    fn pool(&mut self, name: &str, pool: &PoolConfig) {
        self.time(&format!("Gossip{name}GossipInterval"), pool.gossip_interval);
        self.set(&format!("Gossip{name}GossipNodes"), pool.gossip_nodes);
        self.time(&format!("Gossip{name}ProbeInterval"), pool.probe_interval);
        self.time(&format!("Gossip{name}ProbeTimeout"), pool.probe_timeout);
        self.set(&format!("Gossip{name}RetransmitMult"), pool.retransmit_mult);
        self.set(&format!("Gossip{name}SuspicionMult"), pool.suspicion_mult);
        self.time(&format!("ReconnectTimeout{name}"), pool.reconnect_timeout);
        self.time(&format!("RetryJoinInterval{name}"), pool.retry_join.interval);
        self.set(&format!("RetryJoinMaxAttempts{name}"), pool.retry_join.attempts_max);
        self.set(&format!("RetryJoin{name}"), hosts(&pool.retry_join.addresses));
        let networks = pool.allowed.iter().map(|network| format!("{}/{}", network.address, network.prefix_bits));
        self.set(&format!("SerfAllowedCIDRs{name}"), texts(networks));
    }

    fn limits(&mut self, config: &Loaded) {
        let server = &config.server;
        self.time("DefaultQueryTime", server.query_times.default);
        self.time("MaxQueryTime", server.query_times.max);
        self.time("SessionTTLMin", server.session_ttl_min);
        self.time("RPCClientTimeout", server.rpc_client_timeout);
        self.time("RPCHandshakeTimeout", server.rpc_handshake_timeout);
        self.time("RPCHoldTimeout", server.rpc_hold_timeout);
        self.set("RPCMaxConnsPerClient", server.rpc_max_conns_per_client);
        self.set("EnableXDSLoadBalancing", config.node.xds_load_balancing);
        if let Some(rate) = config.node.xds_update_rate {
            self.rate("XDSUpdateRateLimit", rate);
        }
        self.rate("Cache.EntryFetchRate", config.node.entry_fetch_rate.unwrap_or(f64::MAX));
        self.set("Cache.EntryFetchMaxBurst", config.node.entry_fetch_max_burst);
        self.set("RPCMaxBurst", config.node.rpc_max_burst);
        self.rate("RPCRateLimit", config.node.rpc_rate.unwrap_or(f64::MAX));
        self.set("RequestLimitsMode", LimitMode::ALL.iter().position(|mode| *mode == server.request_limits.mode));
        self.rate("RequestLimitsReadRate", server.request_limits.read_rate);
        self.rate("RequestLimitsWriteRate", server.request_limits.write_rate);
    }

    fn agent(&mut self, config: &Loaded) {
        let agent = &config.parts().agent;
        self.set("CheckOutputMaxSize", agent.check_output_max_size);
        self.time("CheckUpdateInterval", agent.check_update_interval);
        self.set("DiscardCheckOutput", agent.discard_check_output);
        self.set("DisableCoordinates", agent.disable_coordinates);
        self.set("EnableCentralServiceConfig", agent.enable_central_service_config);
        self.set("EnableLocalScriptChecks", agent.enable_local_script_checks);
        self.set("EnableRemoteScriptChecks", agent.enable_script_checks);
        self.set("ConnectSidecarMinPort", *agent.sidecar_ports.start());
        self.set("ConnectSidecarMaxPort", *agent.sidecar_ports.end());
        self.set("ExposeMinPort", *agent.expose_ports.start());
        self.set("ExposeMaxPort", *agent.expose_ports.end());
        for prefix in ["", "TLS."] {
            self.set(&format!("{prefix}EnableAgentTLSForChecks"), config.node.enable_agent_tls_for_checks);
            self.set(&format!("{prefix}ServerName"), &*config.node.server_name);
        }
        let named = |id: &dyn Display, name: &dyn Display| json!({"ID": id.to_string(), "Name": name.to_string()});
        self.set("Services", agent.services.iter().map(|it| named(&it.id, &it.name)).collect::<Value>());
        self.set("Checks", agent.checks.iter().map(|it| named(&it.check.check_id, &it.check.name)).collect::<Value>());
        self.set(
            "Watches",
            config.parts().watches.iter().map(|it| json!({"type": it.query.kind.as_str()})).collect::<Value>(),
        );
    }

    fn http(&mut self, config: &Loaded) {
        let http = &config.parts().http;
        self.set("AllowWriteHTTPFrom", texts(&http.allow_write_from));
        self.set("DisableHTTPUnprintableCharFilter", http.disable_unprintable_char_filter);
        self.time("DiscoveryMaxStale", http.discovery_max_stale);
        self.set("HTTPBlockEndpoints", texts(&http.block_endpoints));
        self.set("HTTPMaxConnsPerClient", http.max_conns_per_client);
        self.set("HTTPMaxHeaderBytes", http.max_header_bytes);
        self.set("HTTPResponseHeaders", http.response_headers.iter().cloned().collect::<Value>());
        self.time("HTTPSHandshakeTimeout", http.https_handshake_timeout);
        self.set("HTTPUseCache", http.use_cache);
        self.set("KVMaxValueSize", http.kv_max_value_size);
        self.set("TxnMaxReqLen", http.txn_max_req_len);
        self.set("EnableDebug", http.enable_debug);
        self.set("TranslateWANAddrs", http.translate_wan_addrs);
        self.set("UseStreamingBackend", http.use_streaming_backend);
        self.set("UIConfig.Enabled", http.ui_enabled);
        self.path("UIConfig.Dir", http.ui_dir.as_ref());
        self.set("UIConfig.ContentPath", &*http.ui_content_path);
        self.set("UIConfig.DashboardURLTemplates", json!(http.ui_dashboard_url_templates));
        self.set("UnixSocketGroup", &*http.unix_sockets.group);
        self.set("UnixSocketMode", &*http.unix_sockets.mode);
        self.set("UnixSocketUser", &*http.unix_sockets.user);
    }

    fn dns(&mut self, config: &Loaded) {
        let (responses, listener) = (&config.server.dns, &config.parts().dns);
        for path in ["DNSDomain", "TLS.Domain"] {
            self.set(path, format!("{}.", config.server.domain.trim_end_matches('.')));
        }
        self.set("DNSAltDomain", &*config.server.alt_domain);
        self.set("DNSARecordLimit", responses.a_record_limit);
        self.set("DNSDisableCompression", responses.disable_compression);
        self.set("DNSEnableTruncate", responses.enable_truncate);
        self.set("DNSNodeMetaTXT", responses.node_meta_txt);
        self.time("DNSNodeTTL", responses.node_ttl);
        self.set("DNSOnlyPassing", responses.only_passing);
        self.set("DNSUDPAnswerLimit", responses.udp_answer_limit);
        let ttls = responses.service_ttl.iter().map(|(name, ttl)| (name.clone(), GoDuration::from(*ttl).to_string()));
        self.set("DNSServiceTTL", ttls.collect::<Value>());
        let soa = &responses.soa;
        self.set(
            "DNSSOA",
            json!({"Expire": soa.expire, "Minttl": soa.min_ttl, "Refresh": soa.refresh, "Retry": soa.retry}),
        );
        self.set("DNSAllowStale", listener.allow_stale);
        self.time("DNSMaxStale", listener.max_stale);
        self.set("DNSUseCache", listener.use_cache);
        self.time("DNSCacheMaxAge", listener.cache_max_age);
        self.set("DNSRecursors", texts(&listener.recursors));
        let is_random = listener.recursor_strategy == RecursorStrategy::Random;
        self.set("DNSRecursorStrategy", if is_random { "random" } else { "sequential" });
        self.time("DNSRecursorTimeout", listener.recursor_timeout);
    }

    fn observability(&mut self, Loaded { log, metrics, .. }: &Loaded) {
        self.set("Logging.EnableSyslog", log.syslog);
        self.path("Logging.LogFilePath", log.file.as_ref());
        self.set("Logging.LogJSON", log.json);
        self.set("Logging.LogLevel", log.level.to_ascii_uppercase());
        self.set("Logging.LogRotateBytes", log.rotate_bytes);
        self.time("Logging.LogRotateDuration", log.rotate_duration);
        self.set("Logging.LogRotateMaxFiles", log.rotate_max_files);
        self.set("Logging.SyslogFacility", &*log.syslog_facility);
        self.set("Telemetry.AllowedPrefixes", texts(&metrics.allowed_prefixes));
        self.set("Telemetry.BlockedPrefixes", texts(&metrics.blocked_prefixes));
        self.set("Telemetry.DisableHostname", metrics.disable_hostname);
        self.set("Telemetry.DogstatsdAddr", metrics.dogstatsd_addr.as_deref().unwrap_or_default());
        self.set("Telemetry.DogstatsdTags", texts(&metrics.dogstatsd_tags));
        self.set("Telemetry.EnableHostMetrics", metrics.enable_host_metrics);
        self.set("Telemetry.FilterDefault", metrics.filter_default);
        self.set("Telemetry.MetricsPrefix", &*metrics.metrics_prefix);
        self.set("Telemetry.PrometheusOpts.Name", &*metrics.metrics_prefix);
        self.time("Telemetry.PrometheusOpts.Expiration", metrics.prometheus_retention_time);
        self.set("Telemetry.RetryFailedConfiguration", metrics.retry_failed_connection);
        self.set("Telemetry.StatsdAddr", metrics.statsd_address.as_deref().unwrap_or_default());
        self.set("Telemetry.StatsiteAddr", metrics.statsite_address.as_deref().unwrap_or_default());
    }

    fn tls(&mut self, listener: &str, policy: &Policy) {
        let field = |name: &str| format!("TLS.{listener}.{name}");
        self.path(&field("CAFile"), policy.ca_file.as_ref());
        self.path(&field("CAPath"), policy.ca_path.as_ref());
        self.path(&field("CertFile"), policy.cert_file.as_ref());
        self.set(&field("KeyFile"), "hidden");
        self.set(&field("CipherSuites"), texts(&policy.cipher_suites));
        self.set(&field("TLSMinVersion"), policy.min_version.as_str());
        self.set(&field("UseAutoCert"), policy.use_auto_cert);
        self.set(&field("VerifyIncoming"), policy.verify_incoming);
        self.set(&field("VerifyOutgoing"), policy.verify_outgoing);
        self.set(&field("VerifyServerHostname"), policy.verify_server_hostname);
    }
}

fn insert(object: &mut Map<String, Value>, path: &str, value: Value) {
    let Some((name, rest)) = path.split_once('.') else {
        object.insert(path.to_owned(), value);
        return;
    };
    if let Value::Object(inner) = object.entry(name).or_insert_with(|| Value::Object(Map::new())) {
        insert(inner, rest, value);
    }
}

fn tcp(address: SocketAddr) -> String {
    format!("tcp://{address}")
}

fn texts(items: impl IntoIterator<Item: Display>) -> Value {
    items.into_iter().map(|item| item.to_string()).collect()
}

/// Lists hosts to join or to ask, without credentials.
fn hosts(entries: &[String]) -> Value {
    without_secrets(entries).into()
}

fn policy_name(allows: bool) -> &'static str {
    if allows { "allow" } else { "deny" }
}
