//! Finds settings in Consul's config entries that an Envoy sidecar would apply but this crate does not, and logs warnings about them. The
//! crate's guide lists the same settings.
use std::{collections::BTreeSet, time::Duration};

use serde_json::Value;
use tokio::time::timeout;

use crate::{
    Agent,
    agent::{Reply, Request},
    chain::{headers, items, text},
    intentions::permission::{PROXY_HEADER_PREFIXES, PROXY_HEADERS, Pattern},
};

/// How often the `proxy-defaults` and `mesh` config entries are polled. Watching them instead would occupy one more connection to the agent
/// for each.
const READ_INTERVAL: Duration = Duration::from_secs(60);

/// The fields of a `service-router` route's destination that this crate ignores, and warns about.
const OF_ROUTES: [&str; 4] = ["NumRetries", "RetryOn", "RetryOnConnectFailure", "RetryOnStatusCodes"];

/// The fields that this crate ignores, and warns about, in a `service-defaults` entry's `UpstreamConfig.Defaults` and
/// `UpstreamConfig.Overrides`.
const OF_UPSTREAMS: [&str; 8] = [
    "BalanceOutboundConnections",
    "ConnectTimeoutMs",
    "EnvoyClusterJSON",
    "EnvoyListenerJSON",
    "Limits",
    "MeshGateway",
    "PassiveHealthCheck",
    "Protocol",
];

/// The fields that this crate ignores, and warns about, in the service's own `service-defaults` config entry and in the `proxy-defaults`
/// and `mesh` entries.
const OF_PROXIES: [&str; 13] = [
    "AccessLogs",
    "BalanceInboundConnections",
    "EnvoyExtensions",
    "Expose",
    "HTTP",
    "LocalConnectTimeoutMs",
    "LocalRequestTimeoutMs",
    "MaxInboundConnections",
    "Mode",
    "MutualTLSMode",
    "RateLimits",
    "TLS",
    "TransparentProxy",
];

/// The unsupported config entry settings that were found last time, so that the warning about them is not repeated.
#[derive(Default)]
pub(crate) struct IgnoredSettings(BTreeSet<String>);

impl IgnoredSettings {
    /// Stores the current set of ignored settings. If any of them is new, it logs one warning that lists them all.
    pub(crate) fn update(&mut self, service: &str, ignored: BTreeSet<String>) {
        if !ignored.is_subset(&self.0) {
            tracing::warn!(service, ?ignored, "proconsul-mesh ignores these settings: use a sidecar to apply them");
        }
        self.0 = ignored;
    }
}

/// Returns the names of the settings that this crate ignores in the discovery chain (the compiled routing configuration) of a called
/// service.
pub(crate) fn in_chain(chain: &Value) -> BTreeSet<String> {
    let all = |field: &str| chain[field].as_object().into_iter().flat_map(|map| map.values());
    let definitions = |list| all("Nodes").flat_map(move |node| items(&node[list])).map(|it| &it["Definition"]);
    let destinations = || definitions("Routes").map(|route| &route["Destination"]);
    let matches = || definitions("Routes").map(|route| &route["Match"]["HTTP"]);
    let conditions = |list| matches().flat_map(move |http| items(&http[list]));
    let patterns = conditions("Header").chain(conditions("QueryParam")).map(|condition| &condition["Regex"]);
    let mut patterns = patterns.chain(matches().map(|http| &http["PathRegex"]));
    let is_of_proxy = |condition: &Value| {
        let name = text(&condition["Name"]).to_ascii_lowercase();
        PROXY_HEADERS.contains(&&*name) || PROXY_HEADER_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
    };
    let is_invalid = |pattern: &Value| matches!(Pattern::from(text(pattern).to_owned()), Pattern::Invalid);
    let found = [
        ("LoadBalancer.Policy", all("Nodes").any(|node| is_set(&node["LoadBalancer"]["Policy"]))),
        ("LoadBalancer.HashPolicies", all("Nodes").any(|node| is_set(&node["LoadBalancer"]["HashPolicies"]))),
        ("header change with a variable", definitions("Splits").chain(destinations()).any(|it| !headers::read(it).1)),
        ("match on a header that a sidecar writes", conditions("Header").any(is_of_proxy)),
        ("route with an invalid regular expression", patterns.any(is_invalid)),
        ("mesh gateway", all("Targets").any(|target| is_set(&target["MeshGateway"]))),
        ("peer", all("Targets").any(|target| is_set(&target["Peer"]))),
        ("ExternalSNI", all("Targets").any(|target| is_set(&target["External"]))),
        // Only this extension runs on the caller's side. A called service's other Envoy extensions run in that service's own proxies.
        ("builtin/aws/lambda", items(&chain["EnvoyExtensions"]).any(|it| it["Name"] == "builtin/aws/lambda")),
    ];
    let found = found.into_iter().filter_map(|(name, is_found)| is_found.then_some(name));
    found.chain(destinations().flat_map(|it| set_fields(it, &OF_ROUTES))).map(str::to_owned).collect()
}

/// Monitors the config entries that would configure the sidecar proxy of `service`, and warns about settings in them that this crate
/// ignores. It runs until the future is dropped.
pub(crate) async fn follow_own_entries(agent: Agent, service: String) {
    // List the entries of a kind instead of reading one by name, because a missing entry then gives an empty list and not an error.
    let list = |kind| Request::new("config/", kind).by_owner("read the config entries of", &service);
    let own = list("service-defaults").parameter("filter", &format!("Name == {}", Value::from(&*service)));
    let mut own = agent.watch_later(&own);
    let (mut lists, mut warned) = (<[Value; 3]>::default(), IgnoredSettings::default());
    loop {
        if let Ok(changed) = timeout(READ_INTERVAL, own.next(Reply::json)).await {
            lists[0] = changed;
        }
        for (kind, latest) in ["proxy-defaults", "mesh"].into_iter().zip(&mut lists[1..]) {
            // Errors are ignored here, because the watch of `service-defaults` already logs an outage of the agent.
            if let Ok(read) = agent.send(&list(kind).stale()).await.and_then(|reply| reply.json()) {
                *latest = read;
            }
        }
        warned.update(&service, lists.iter().flat_map(items).flat_map(in_entry).collect());
    }
}

fn in_entry(entry: &Value) -> impl Iterator<Item = String> {
    let upstreams = items(&entry["UpstreamConfig"]["Overrides"]).chain([&entry["UpstreamConfig"]["Defaults"]]);
    let of_upstreams = upstreams.flat_map(|it| set_fields(it, &OF_UPSTREAMS)).map(|it| format!("UpstreamConfig.{it}"));
    let keys = entry["Config"].as_object().into_iter().flat_map(|config| config.keys());
    let of_config = keys.filter(|key| !key.eq_ignore_ascii_case("protocol")).map(|key| format!("Config.{key}"));
    set_fields(entry, &OF_PROXIES).map(str::to_owned).chain(of_upstreams).chain(of_config)
}

fn set_fields(object: &Value, names: &'static [&'static str]) -> impl Iterator<Item = &'static str> {
    names.iter().copied().filter(move |name| is_set(&object[*name]))
}

/// Returns true if a setting has a value worth a warning. That excludes Go's zero values, and modes such as `round_robin` that match what
/// this crate does anyway.
fn is_set(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(is_on) => *is_on,
        Value::Number(number) => number.as_u64() != Some(0),
        Value::String(text) => !matches!(text.as_str(), "" | "direct" | "none" | "round_robin" | "strict"),
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => fields.values().any(is_set),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_guide_lists_every_ignored_setting() {
        let route = json!({
            "Match": {"HTTP": {"Header": [{"Name": "X-Request-Id", "Regex": "("}]}},
            "Destination": {"RequestHeaders": {"Set": {"a": "%REQ(b)%"}}, "NumRetries": 1},
        });
        let of_chain = in_chain(&json!({
            "Nodes": {"a": {"Routes": [{"Definition": route}], "LoadBalancer": {"Policy": "maglev", "HashPolicies": [{}]}}},
            "Targets": {"a": {"MeshGateway": {"Mode": "local"}, "Peer": "east", "External": true}},
            "EnvoyExtensions": [{"Name": "builtin/aws/lambda"}],
        }));
        assert_eq!(of_chain.len(), 10);
        for name in of_chain.iter().map(String::as_str).chain(OF_ROUTES).chain(OF_UPSTREAMS).chain(OF_PROXIES) {
            assert!(include_str!("../guide.md").contains(&format!("`{name}`")), "{name}");
        }
        let defaults = json!({"Config": {"protocol": "http"}, "Expose": {}, "MutualTLSMode": "strict"});
        assert_eq!(in_entry(&defaults).count(), 0);
    }
}
