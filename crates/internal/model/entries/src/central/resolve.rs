//! Resolves the config entries that apply to one service's proxies: `proxy-defaults`, its own `service-defaults`, and the
//! `service-defaults` of its upstreams. Source: `agent/configentry/resolve.go`, `config_entry.go`.
use std::collections::{BTreeMap, BTreeSet};

use proconsul_msgpack::{GoStr, Value};
use proconsul_state::{Tables, WatchSet};
use proconsul_structs::{
    Shared,
    catalog::ServiceName,
    config_entry::{ConfigEntry, ProxyDefaults, ServiceDefaults, UpstreamConfig, UpstreamConfiguration},
    exported::PeeredServiceName,
    proxy::{MeshGatewayConfig, MeshGatewayMode, MutualTlsMode, ProxyMode},
    service_config::{OpaqueUpstreamConfig, ServiceConfig, ServiceConfigRequest},
};

use super::opaque::{MESH_GATEWAY, PROTOCOL, Settings, as_value};

/// Name of the upstream whose settings apply to all others.
const WILDCARD: GoStr = GoStr::from_static("*");

/// Peer and name of an upstream. Upstreams are listed in this order.
type Upstream = (GoStr, GoStr);

/// Resolves the settings of the requested service. Watches every entry that it looks up, also missing ones. Returns the index of
/// all config entries.
pub fn resolve(at: &Tables, request: &ServiceConfigRequest, watches: &mut WatchSet) -> (u64, ServiceConfig) {
    let (index, all) = at.proxy_defaults(watches);
    let own = service_defaults(at, &request.name, watches);
    let mut found = ServiceConfig::default();
    if let Some(all) = &all {
        apply_proxy_defaults(all, &mut found);
    }
    if let Some(own) = &own {
        apply_service_defaults(own, &mut found);
    }
    let transparent = [&request.mode, &found.mode].contains(&&ProxyMode::Transparent);
    if request.upstream_service_names.iter().flatten().next().is_none() && !transparent {
        return (index, found);
    }
    let sources = Sources { all: all.as_ref().map(|all| &***all), own: own.as_deref() };
    let configs = sources.upstreams(at, request, &found, watches);
    found.upstream_configs = (!configs.is_empty()).then_some(configs);
    (index, found)
}

/// Finds the entry of a service. Unlike in the store, its name's letter case counts.
fn service_defaults(at: &Tables, name: &[u8], watches: &mut WatchSet) -> Option<Shared<ServiceDefaults>> {
    let (_, entry) = at.record::<ConfigEntry>(&[b"service-defaults", name], watches);
    match entry.as_deref() {
        Some(ConfigEntry::ServiceDefaults(entry)) if *entry.name == *name => Some(entry.clone()),
        _ => None,
    }
}

/// Applies `proxy-defaults`.
fn apply_proxy_defaults(all: &ProxyDefaults, found: &mut ServiceConfig) {
    found.proxy_config = all.config.clone();
    found.mode = all.mode.clone();
    found.transparent_proxy = all.transparent_proxy;
    found.mutual_tls_mode = all.mutual_tls_mode.clone();
    found.mesh_gateway = all.mesh_gateway.clone();
    found.expose = all.expose.clone();
    found.envoy_extensions = all.envoy_extensions.clone();
    found.access_logs = all.access_logs.clone();
}

/// Applies the service's own `service-defaults` on top.
fn apply_service_defaults(own: &ServiceDefaults, found: &mut ServiceConfig) {
    found.expose.checks |= own.expose.checks;
    if own.expose.paths.iter().flatten().next().is_some() {
        found.expose.paths = own.expose.paths.clone();
    }
    if own.mesh_gateway.mode != MeshGatewayMode::Inherited {
        found.mesh_gateway = own.mesh_gateway.clone();
    }
    if own.transparent_proxy.outbound_listener_port != 0 {
        found.transparent_proxy.outbound_listener_port = own.transparent_proxy.outbound_listener_port;
    }
    found.transparent_proxy.dialed_directly |= own.transparent_proxy.dialed_directly;
    if own.mode != ProxyMode::Inherited {
        found.mode = own.mode.clone();
    }
    found.destination = own.destination.clone().unwrap_or_default();
    found.rate_limits = own.rate_limits.clone().unwrap_or_default();
    for (key, value) in proxy_settings(own) {
        found.proxy_config.get_or_insert_default().insert(key, value);
    }
    if own.mutual_tls_mode != MutualTlsMode::Inherited {
        found.mutual_tls_mode = own.mutual_tls_mode.clone();
    }
    found.meta = own.meta.clone();
    if let Some(extensions) = own.envoy_extensions.as_ref().filter(|extensions| !extensions.is_empty()) {
        found.envoy_extensions.get_or_insert_default().extend(extensions.iter().cloned());
    }
}

/// Fields of `service-defaults` that proxies read as opaque settings.
fn proxy_settings(own: &ServiceDefaults) -> impl Iterator<Item = (GoStr, Value)> {
    let text = |text: &GoStr| (!text.is_empty()).then(|| Value::Str(text.clone()));
    let number = |number: i64| (number > 0).then_some(Value::Int(number));
    let settings = [
        ("protocol", text(&own.protocol)),
        ("balance_inbound_connections", text(&own.balance_inbound_connections)),
        ("max_inbound_connections", number(own.max_inbound_connections)),
        ("local_connect_timeout_ms", number(own.local_connect_timeout_ms)),
        ("local_request_timeout_ms", number(own.local_request_timeout_ms)),
        ("max_request_headers_kb", own.max_request_headers_kb().map(|size| Value::Uint(size.into()))),
    ];
    settings.into_iter().filter_map(|(key, value)| Some((GoStr::from_static(key), value?)))
}

/// Config entries that apply to a service's proxies.
struct Sources<'a> {
    all: Option<&'a ProxyDefaults>,
    own: Option<&'a ServiceDefaults>,
}

impl Sources<'_> {
    /// Resolves the settings of each upstream and of `*`. They are sorted; Go returns them in any order.
    fn upstreams(
        &self,
        at: &Tables,
        request: &ServiceConfigRequest,
        found: &ServiceConfig,
        watches: &mut WatchSet,
    ) -> Vec<OpaqueUpstreamConfig> {
        let mut configs: BTreeMap<Upstream, Settings> = BTreeMap::new();
        let wild = self.wildcard(request, found);
        if !wild.is_empty() || self.defaults().is_some() {
            configs.insert((GoStr::EMPTY, WILDCARD), wild.clone());
        }
        let called = self.upstream_names(request);
        let overrides: BTreeMap<_, _> = self.overrides().map(|it| ((&it.peer, &it.name), it)).collect();
        for upstream in &called {
            let (peer, name) = upstream;
            // Settings of a peered cluster's service are not stored here, but a local service may have the same name.
            let own = peer.is_empty() || *name == request.name || called.contains(&(GoStr::EMPTY, name.clone()));
            let mut settings = self.upstream(at, (request, found, &wild), (name, own), watches);
            if let Some(config) = overrides.get(&(peer, name)) {
                apply_upstream_config(config, &config.mesh_gateway, &mut settings);
            }
            if !settings.is_empty() {
                configs.insert(upstream.clone(), settings);
            }
        }
        let config = |((peer, name), config)| OpaqueUpstreamConfig {
            upstream: PeeredServiceName { service_name: ServiceName { name }, peer },
            config: Some(config),
        };
        configs.into_iter().map(config).collect()
    }

    /// Upstreams that the request or the service's own settings name.
    fn upstream_names(&self, request: &ServiceConfigRequest) -> BTreeSet<Upstream> {
        let asked = request.upstream_service_names.iter().flatten();
        let asked = asked.map(|upstream| (upstream.peer.clone(), upstream.service_name.name.clone()));
        let configured = self.overrides().map(|upstream| (upstream.peer.clone(), upstream.name.clone()));
        asked.chain(configured).collect()
    }

    /// Settings of all upstreams that have none of their own.
    fn wildcard(&self, request: &ServiceConfigRequest, found: &ServiceConfig) -> Settings {
        let mut wild = Settings::new();
        if let Some(all) = self.all {
            let by_config = all.config.as_ref().and_then(|config| config.get(&MESH_GATEWAY));
            wild.extend(by_config.map(|gateway| (MESH_GATEWAY, gateway.clone())));
            set_mesh_gateway(&mut wild, &all.mesh_gateway);
        }
        if let Some(own) = self.own {
            set_mesh_gateway(&mut wild, &own.mesh_gateway);
        }
        if let Some(defaults) = self.defaults() {
            apply_upstream_config(defaults, &mesh_gateway_of(defaults, found), &mut wild);
        }
        set_mesh_gateway(&mut wild, &request.mesh_gateway);
        wild
    }

    /// Resolves the settings of one upstream. Later sources override earlier ones: the protocol of `proxy-defaults`, the settings
    /// of `*`, the upstream's own protocol, the service's mesh gateway mode, the service's defaults for all upstreams, and the
    /// proxy's own mesh gateway mode. The service's override for this upstream goes on top.
    fn upstream(
        &self,
        at: &Tables,
        (request, found, wild): (&ServiceConfigRequest, &ServiceConfig, &Settings),
        (name, is_local): (&GoStr, bool),
        watches: &mut WatchSet,
    ) -> Settings {
        let mut settings = Settings::new();
        let protocol = self.all.map_or(GoStr::EMPTY, |all| GoStr::from(all.protocol.to_ascii_lowercase()));
        set_protocol(&mut settings, &protocol);
        settings.extend(wild.iter().map(|(key, value)| (key.clone(), value.clone())));
        if is_local && let Some(upstream) = service_defaults(at, name, watches) {
            set_protocol(&mut settings, &upstream.protocol);
        }
        set_mesh_gateway(&mut settings, &found.mesh_gateway);
        if let Some(defaults) = self.defaults() {
            apply_upstream_config(defaults, &mesh_gateway_of(defaults, found), &mut settings);
        }
        set_mesh_gateway(&mut settings, &request.mesh_gateway);
        settings
    }

    fn upstream_config(&self) -> Option<&UpstreamConfiguration> {
        self.own.and_then(|own| own.upstream_config.as_ref())
    }

    fn defaults(&self) -> Option<&UpstreamConfig> {
        self.upstream_config().and_then(|config| config.defaults.as_ref())
    }

    /// Overrides for single upstreams. One without a name does not count.
    fn overrides(&self) -> impl Iterator<Item = &UpstreamConfig> {
        let overrides = self.upstream_config().and_then(|config| config.overrides.as_ref());
        overrides.into_iter().flatten().filter(|config| !config.name.is_empty())
    }
}

/// Mesh gateway mode of the defaults for all upstreams, or else of the service.
fn mesh_gateway_of(defaults: &UpstreamConfig, found: &ServiceConfig) -> MeshGatewayConfig {
    match defaults.mesh_gateway.mode {
        MeshGatewayMode::Inherited => found.mesh_gateway.clone(),
        _ => defaults.mesh_gateway.clone(),
    }
}

fn set_mesh_gateway(settings: &mut Settings, gateway: &MeshGatewayConfig) {
    if gateway.mode != MeshGatewayMode::Inherited {
        settings.extend(as_value(gateway).map(|gateway| (MESH_GATEWAY, gateway)));
    }
}

fn set_protocol(settings: &mut Settings, protocol: &GoStr) {
    if !protocol.is_empty() {
        settings.insert(PROTOCOL, Value::Str(protocol.clone()));
    }
}

/// Applies the fields that an upstream's entry sets, and skips the others.
fn apply_upstream_config(config: &UpstreamConfig, gateway: &MeshGatewayConfig, settings: &mut Settings) {
    let text = |text: &GoStr| (!text.is_empty()).then(|| Value::Str(text.clone()));
    let fields = [
        ("envoy_listener_json", text(&config.envoy_listener_json)),
        ("envoy_cluster_json", text(&config.envoy_cluster_json)),
        ("connect_timeout_ms", (config.connect_timeout_ms != 0).then_some(Value::Int(config.connect_timeout_ms))),
        ("limits", config.limits.as_ref().and_then(as_value)),
        ("passive_health_check", config.passive_health_check.as_ref().and_then(as_value)),
        ("balance_outbound_connections", text(&config.balance_outbound_connections)),
    ];
    settings.extend(fields.into_iter().filter_map(|(key, value)| Some((GoStr::from_static(key), value?))));
    set_protocol(settings, &config.protocol);
    set_mesh_gateway(settings, gateway);
}
