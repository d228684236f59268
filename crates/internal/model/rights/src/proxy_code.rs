//! Settings that make an Envoy proxy run the caller's code or configuration: Lua and Wasm extensions, and escape-hatch overrides.
//! They need `mesh:write` beside `service:write`, as in Consul since 2.0.4.
use proconsul_msgpack::{GoStr, Value};
use proconsul_state::{Peer, Tables, WatchSet};
use proconsul_structs::{
    config_entry::{ConfigEntry, ServiceDefaults},
    proxy::{ConnectProxyConfig, EnvoyExtension, Opaque},
    service::NodeService,
    service_config::ServiceConfig,
};

use crate::registration::identity;

/// Extensions that run code.
const CODE_EXTENSIONS: [&str; 2] = ["builtin/lua", "builtin/wasm"];

/// One such setting, in a form that is equal however it was encoded.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Setting {
    Scalar(GoStr),
    List(Vec<Setting>),
    /// Sorted by key.
    Map(Vec<(GoStr, Setting)>),
}

/// Settings by their extension's name or their normalized key.
type Settings = Vec<(GoStr, Setting)>;

/// True if a config entry has such settings. Only `service-defaults` can without needing `mesh:write` anyway.
pub fn has_code(entry: &ConfigEntry) -> bool {
    matches!(entry, ConfigEntry::ServiceDefaults(defaults) if !of_defaults(defaults).is_empty())
}

/// The code in the configuration of a sidecar or a gateway.
///
/// Only new code needs `mesh:write`. An agent merges config entries into its proxies, and sends a proxy again with each update of a check,
/// all with the service's token.
#[derive(Debug, Default)]
pub struct ProxyCode(Settings);

impl ProxyCode {
    pub(crate) fn of(proxy: &ConnectProxyConfig) -> Self {
        Self(of_proxy(proxy))
    }

    /// Returns the code that an agent knows for a proxy: from its earlier registration, and from its resolved config entries.
    pub fn at_agent(service: &NodeService, stored: Option<&NodeService>, central: Option<&ServiceConfig>) -> Self {
        let mut known = kept(service, stored);
        if let Some(central) = central {
            let upstreams = central.upstream_configs.iter().flatten().map(|upstream| &upstream.config);
            known.extend(upstreams.chain([&central.proxy_config]).flat_map(overrides));
            known.extend(extensions(central.envoy_extensions.iter().flatten()));
        }
        Self(known)
    }

    /// Returns the code that the state store has for a proxy: in its instance, and in its config entries.
    pub fn in_catalog(tables: &Tables, node: &GoStr, service: &NodeService) -> Self {
        let watches = &mut WatchSet::off();
        let mut known = kept(service, tables.node_service(Peer::LOCAL, node, &service.id, watches).1.as_deref());
        if let Some(all) = tables.proxy_defaults(watches).1 {
            known.extend(overrides(&all.config).chain(extensions(all.envoy_extensions.iter().flatten())));
        }
        let own = tables.record::<ConfigEntry>(&[b"service-defaults", identity(service)], watches).1;
        if let Some(ConfigEntry::ServiceDefaults(own)) = own.as_deref()
            && own.name == *identity(service)
        {
            known.extend(of_defaults(own));
        }
        Self(known)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn is_within(&self, Self(mut known): Self) -> bool {
        known.sort();
        self.0.iter().all(|setting| known.binary_search(setting).is_ok())
    }
}

/// Returns the code of the stored instance, unless the registration would move it to another service or another kind of proxy.
fn kept(service: &NodeService, stored: Option<&NodeService>) -> Settings {
    let stored = stored.filter(|stored| stored.kind == service.kind && identity(stored) == identity(service));
    stored.map(|stored| of_proxy(&stored.proxy)).unwrap_or_default()
}

fn of_proxy(proxy: &ConnectProxyConfig) -> Settings {
    let configs = proxy.upstreams.iter().flatten().map(|upstream| &upstream.config).chain([&proxy.config]);
    configs.flat_map(overrides).chain(extensions(proxy.envoy_extensions.iter().flatten())).collect()
}

fn of_defaults(defaults: &ServiceDefaults) -> Settings {
    let upstreams = defaults.upstream_config.iter().flat_map(|all| all.overrides.iter().flatten().chain(&all.defaults));
    let overrides = upstreams
        .flat_map(|it| [("envoylistenerjson", &it.envoy_listener_json), ("envoyclusterjson", &it.envoy_cluster_json)])
        .filter(|(_, json)| !json.is_empty())
        .map(|(key, json)| (GoStr::from_static(key), Setting::Scalar(json.clone())));
    overrides.chain(extensions(defaults.envoy_extensions.iter().flatten())).collect()
}

fn extensions<'a>(all: impl Iterator<Item = &'a EnvoyExtension>) -> impl Iterator<Item = (GoStr, Setting)> {
    all.filter(|extension| CODE_EXTENSIONS.iter().any(|name| extension.name == *name))
        .map(|extension| (extension.name.clone(), map(extension.arguments.iter().flatten())))
}

/// Escape-hatch overrides in a proxy's or an upstream's `Config`. Their keys all have the form `envoy_*_json*`.
fn overrides(config: &Opaque) -> impl Iterator<Item = (GoStr, Setting)> {
    config.iter().flatten().filter_map(|(key, value)| {
        let key = normalized(key);
        let value = (key.starts_with("envoy") && key.contains("json")).then(|| setting(value))?;
        (value != Setting::Scalar(GoStr::EMPTY)).then(|| (key.into(), value))
    })
}

/// Normalizes a key, so that all spellings which Consul's decoder accepts are equal: it folds case by Unicode's rules, in which `ſ`
/// is an `s`, and also takes the name of the Go field (`EnvoyListenerJSON`).
fn normalized(key: &GoStr) -> String {
    key.to_str_lossy().to_uppercase().to_lowercase().chars().filter(char::is_ascii_alphanumeric).collect()
}

fn setting(value: &Value) -> Setting {
    Setting::Scalar(match value {
        Value::List(items) => return Setting::List(items.iter().map(setting).collect()),
        Value::Map(pairs) => return map(pairs.iter().map(|(key, value)| (key, value))),
        Value::Pairs(pairs) => {
            return Setting::List(pairs.iter().flat_map(|(key, value)| [setting(key), setting(value)]).collect());
        }
        Value::Nil => GoStr::EMPTY,
        Value::Str(text) => text.clone(),
        Value::Bytes(data) | Value::Ext { data, .. } => data.clone().into(),
        Value::Bool(flag) => flag.to_string().into(),
        Value::Int(number) => number.to_string().into(),
        Value::Uint(number) => number.to_string().into(),
        Value::F32(number) => number.to_string().into(),
        Value::F64(number) => number.to_string().into(),
    })
}

fn map<'a>(pairs: impl Iterator<Item = (&'a GoStr, &'a Value)>) -> Setting {
    let mut pairs: Vec<_> = pairs.map(|(key, value)| (key.clone(), setting(value))).collect();
    pairs.sort_by(|left, right| left.0.cmp(&right.0));
    Setting::Map(pairs)
}
