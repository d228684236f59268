//! Rejects a config entry if the cluster has an older Consul server that would misread it.
//!
//! Consul drops a field that it does not know. A gateway that gets its configuration from such a server would match the opposite requests
//! without `Invert`, and accept plaintext without `TLS`.
use proconsul_structs::{
    __private::entry_fields::{Effect, Series, used_by},
    config_entry::ConfigEntry,
};
use proconsul_types::WireText;

use crate::{ServerVersion, Services};

/// Lists the other servers of all datacenters: secondary datacenters replicate the entries.
pub(super) fn others(services: &Services) -> Vec<ServerVersion> {
    let context = &services.context;
    let mut servers = context.datacenters.as_ref().map(|known| known.server_versions()).unwrap_or_default();
    servers.retain(|server| context.node != server.node.as_str() || context.datacenter != server.datacenter.as_str());
    servers
}

/// Rejects an entry with a field that changes routing or TLS, if one of the servers does not know that field.
pub(super) fn check(entry: &ConfigEntry, servers: &[ServerVersion]) -> Result<(), WireText> {
    if servers.iter().all(|server| server.is_proconsul) {
        return Ok(());
    }
    for field in used_by(entry).iter().filter(|field| field.effect == Effect::Essential) {
        let Some(since) = field.since else { continue };
        let Some(server) = servers.iter().find(|server| is_older(server, since)) else { continue };
        let ServerVersion { node, datacenter, version, .. } = server;
        return Err(WireText::other(format!(
            "cannot store {}, which Consul has since {since}: the server {node} in {datacenter} runs Consul {version}, and its \
             proxies would ignore it. Upgrade or remove that server first",
            field.path
        )));
    }
    Ok(())
}

fn is_older(server: &ServerVersion, since: Series) -> bool {
    let [major, minor, _] = numbers(&server.version);
    !server.is_proconsul && Series(major, minor) < since
}

/// Reads the first three numbers of a version. A missing number counts as zero.
pub(super) fn numbers(version: &str) -> [u64; 3] {
    let mut parts = version.split(|letter: char| !letter.is_ascii_digit()).filter_map(|part| part.parse().ok());
    std::array::from_fn(|_| parts.next().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn refusal(entry: &Value, is_proconsul: bool, version: &str) -> Option<String> {
        let entry = proconsul_entries::from_document(&serde_json::from_value(entry.clone()).unwrap()).unwrap();
        let server =
            ServerVersion { node: "c1".into(), datacenter: "dc2".into(), version: version.into(), is_proconsul };
        check(&entry, &[server]).err().map(|text| text.to_string())
    }

    fn route(header: &Value, service: &Value) -> Value {
        json!({"Kind": "http-route", "Rules": [{"Matches": [{"Headers": [header]}], "Services": [service]}]})
    }

    #[test]
    fn a_field_that_changes_routing_or_tls_needs_servers_that_know_it() {
        let (none, sds) = (json!({}), json!({"TLS": {"SDS": {"CertResource": "shop"}}}));
        for (entry, field, is_in_2_0) in [
            (route(&json!({"Invert": true}), &none), "Rules[0].Matches[0].Headers[0].Invert", false),
            (route(&none, &sds), "Rules[0].Services[0].TLS", true),
            (json!({"Kind": "api-gateway", "TLS": {"Enabled": true}}), "store TLS", false),
            (json!({"Kind": "api-gateway", "Listeners": [sds]}), "Listeners[0].TLS.SDS", true),
            (json!({"Kind": "api-gateway", "Listeners": [{"Protocol": "grpc"}]}), "Protocol = grpc", false),
            (json!({"Kind": "mesh", "TLS": {"Incoming": {"ECDHCurves": ["P-384"]}}}), "ECDHCurves", false),
        ] {
            let text = refusal(&entry, false, "1.21.4:59b8b905").unwrap();
            assert!(text.contains(field) && text.contains("c1 in dc2 runs Consul 1.21.4"), "{text}");
            assert_eq!(refusal(&entry, false, "2.0.3").is_none(), is_in_2_0, "{field}");
            assert_eq!(refusal(&entry, false, "2.1.0"), None);
            assert_eq!(refusal(&entry, true, env!("CARGO_PKG_VERSION")), None);
        }
    }

    #[test]
    fn limits_and_the_zero_values_that_newer_clients_send_need_no_newer_servers() {
        let route = route(&json!({"Invert": false}), &json!({"Limits": {"MaxConnections": 1}}));
        for entry in [route, json!({"Kind": "api-gateway", "TLS": {"Enabled": false}})] {
            assert_eq!(refusal(&entry, false, "1.21.4"), None);
        }
    }
}
