//! Settings that make an Envoy proxy run the caller's code or configuration: Lua and Wasm extensions, and escape-hatch overrides.
//! They need `mesh:write` beside `service:write`, as in Consul since 2.0.4.
use proconsul_msgpack::{GoStr, Value};
use proconsul_state::{Peer, Tables, WatchSet};
use proconsul_structs::{
    config_entry::{ConfigEntry, ServiceDefaults},
    proxy::{ConnectProxyConfig, EnvoyExtension, Opaque},
    service::{NodeService, ServiceKind},
};
use proconsul_types::ColdSort;

/// Extensions that run code.
const CODE_EXTENSIONS: [&str; 2] = ["builtin/lua", "builtin/wasm"];

/// One such setting, in a form that is equal however it was encoded.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Setting {
    Scalar(GoStr),
    List(Vec<Setting>),
    /// Sorted by key.
    Map(Vec<(GoStr, Setting)>),
}

/// Settings by their extension's name or their normalized key.
type Settings = Vec<(GoStr, Setting)>;

/// True if a config entry has such settings. Only `service-defaults` can without needing `mesh:write` anyway.
pub(crate) fn has_code(entry: &ConfigEntry) -> bool {
    matches!(entry, ConfigEntry::ServiceDefaults(defaults) if !of_defaults(defaults).is_empty())
}

/// True if a sidecar has such a setting that neither its stored instance nor the config entries for it have. An agent merges config
/// entries into its sidecars, and sends a sidecar again with each update of a check, all with the service's token.
pub(super) fn adds_code(tables: &Tables, node: &GoStr, service: &NodeService) -> bool {
    let wanted = if service.kind == ServiceKind::ConnectProxy { of_proxy(&service.proxy) } else { Vec::new() };
    if wanted.is_empty() {
        return false;
    }
    let watches = &mut WatchSet::off();
    let stored = tables.node_service(Peer::LOCAL, node, &service.id, watches).1;
    let stored = stored.filter(|stored| stored.kind == ServiceKind::ConnectProxy);
    let mut known = stored.map(|stored| of_proxy(&stored.proxy)).unwrap_or_default();
    if let Some(all) = tables.proxy_defaults(watches).1 {
        known.extend(overrides(&all.config).chain(extensions(all.envoy_extensions.iter().flatten())));
    }
    let own = tables.record::<ConfigEntry>(&[b"service-defaults", &service.proxy.destination_service_name], watches).1;
    if let Some(ConfigEntry::ServiceDefaults(own)) = own.as_deref() {
        known.extend(of_defaults(own));
    }
    known.cold_sort();
    wanted.iter().any(|setting| known.binary_search(setting).is_err())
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
    pairs.cold_sort_by(|left, right| left.0.cmp(&right.0));
    Setting::Map(pairs)
}
