//! Tags and sinks of Envoy's metrics. Dashboards depend on the tags' names, so they are Consul's.
use std::env;

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};

use super::{
    bootstrap::{Proxy, or_default, pipe, socket_address, type_url},
    xds_address::split_host_port,
};

/// Tags that are cut out of a cluster's name, `[HASH~][SUBSET.]SERVICE.NAMESPACE.[PARTITION.]DATACENTER.ROUTING.DOMAIN.consul`. In a
/// pattern, `%` is one part of the name. Envoy removes the first group from the metric's name, and makes the second the tag's value.
const CLUSTER_TAGS: [(&str, &str); 11] = [
    ("custom_hash", r"((?:(%)~)?(?:%\.)?%\.%\.(?:%\.)?%\.%\.%\.consul\.)"),
    ("service_subset", r"((?:%~)?(?:(%)\.)?%\.%\.(?:%\.)?%\.%\.%\.consul\.)"),
    ("service", r"((?:%~)?(?:%\.)?(%)\.%\.(?:%\.)?%\.%\.%\.consul\.)"),
    ("namespace", r"((?:%~)?(?:%\.)?%\.(%)\.(?:%\.)?%\.%\.%\.consul\.)"),
    ("partition", r"((?:%~)?(?:%\.)?%\.%\.(?:(%)\.)?%\.internal[^.]*\.%\.consul\.)"),
    ("datacenter", r"((?:%~)?(?:%\.)?%\.%\.(?:%\.)?(%)\.internal[^.]*\.%\.consul\.)"),
    ("peer", r"(%\.(?:%\.)?(%)\.external\.%\.consul\.)"),
    ("routing_type", r"((?:%~)?(?:%\.)?%\.%\.(?:%\.)?%\.(%)\.%\.consul\.)"),
    ("trust_domain", r"((?:%~)?(?:%\.)?%\.%\.(?:%\.)?%\.%\.(%)\.consul\.)"),
    ("target", r"(((?:%~)?(?:%\.)?%\.%\.(?:%\.)?%)\.%\.%\.consul\.)"),
    ("full_target", r"(((?:%~)?(?:%\.)?%\.%\.(?:%\.)?%\.%\.%)\.consul\.)"),
];

/// Tags that are cut out of the prefix of an upstream's listener.
const UPSTREAM_TAGS: [(&str, &str); 5] = [
    ("service", r"(?:_peered)?\.((%)(?:\.%)?(?:\.%)?\.%\.)"),
    ("datacenter", r"\.(%(?:\.%)?(?:\.%)?\.(%)\.)"),
    ("peer", r"_peered\.(%(?:\.%)?\.(%)\.)"),
    ("namespace", r"(?:_peered)?\.(%(?:\.(%))?(?:\.%)?\.%\.)"),
    ("partition", r"\.(%(?:\.%)?(?:\.(%))?\.%\.)"),
];

/// Returns `stats_config`. `own` are the entries of `envoy_stats_tags`, `NAME=VALUE` or `NAME`.
pub(super) fn config(proxy: &Proxy, own: &[String], omit_deprecated: bool) -> Value {
    let fixed = |name: &str, value: &str| json!({"tag_name": name, "fixed_value": value});
    let cut = |name: String, pattern: String| json!({"regex": pattern.replace('%', "[^.]+"), "tag_name": name});
    let own = own.iter().map(|tag| tag.split_once('=').unwrap_or((tag, "1")));
    let mut tags: Vec<Value> = own.map(|(name, value)| fixed(&name.to_lowercase(), value)).collect();
    for (name, pattern) in CLUSTER_TAGS {
        let passthrough = if name == "peer" { "" } else { "(?:passthrough~)?" };
        tags.push(cut(format!("consul.destination.{name}"), format!(r"^cluster\.{passthrough}{pattern}")));
    }
    for (name, pattern) in UPSTREAM_TAGS {
        tags.push(cut(format!("consul.upstream.{name}"), format!(r"^(?:tcp|http)\.upstream{pattern}")));
    }
    // The older names date from before partitions and peers.
    for (name, pattern) in CLUSTER_TAGS {
        if !omit_deprecated && name != "partition" && name != "peer" {
            tags.push(cut(format!("consul.{name}"), format!(r"^cluster\.{pattern}")));
        }
    }
    for (name, value) in [
        ("local_cluster", &*proxy.cluster),
        ("consul.source.service", &proxy.service),
        ("consul.source.namespace", or_default(&proxy.namespace)),
        ("consul.source.partition", or_default(&proxy.partition)),
        ("consul.source.datacenter", &proxy.datacenter),
    ] {
        if !value.is_empty() && !tags.iter().any(|tag| tag["tag_name"] == name) {
            tags.push(fixed(name, value));
        }
    }
    json!({"stats_tags": tags, "use_all_default_tags": true})
}

/// Returns a sink for `udp://HOST:PORT` or `unix://PATH`. `$NAME` takes the whole URL from the environment. Inside a URL only `HOST_IP`
/// is replaced, so that central configuration cannot read other variables.
pub(super) fn sink(name: &str, message: &str, url: &str) -> Result<Value> {
    let variable = |name: &str| env::var(name).unwrap_or_default();
    let url = match url.strip_prefix('$') {
        Some(name) => variable(name),
        None => url.replace("${HOST_IP}", &variable("HOST_IP")).replace("$HOST_IP", &variable("HOST_IP")),
    };
    let address = match url.split_once("://") {
        Some(("udp", address)) => {
            let (host, port) =
                split_host_port(address).with_context(|| format!("failed to parse the address of {name}"))?;
            socket_address(host, port)
        }
        Some(("unix", path)) => pipe(path),
        _ => bail!("unsupported address protocol for {name} sink: use udp:// or unix://"),
    };
    Ok(
        json!({"name": name, "typedConfig": {"@type": type_url(&format!("config.metrics.v3.{message}")), "address": address}}),
    )
}
