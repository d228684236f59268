//! A client agent of Consul gets no route that it would misread, and every other reader gets the stored entries.
use super::*;

fn gateway(first_listener: Value) -> Value {
    let mut listeners = json!([first_listener, {"Name": "second"}]);
    listeners[0]["Name"] = "first".into();
    json!({"Kind": "api-gateway", "Name": "edge", "Listeners": listeners})
}

fn route(name: &str, rule: &Value) -> Value {
    json!({"Kind": "http-route", "Name": name, "Rules": [rule]})
}

fn inverted() -> Value {
    route("admin", &json!({"Matches": [{"Headers": [{"Name": "guest", "Match": "present", "Invert": true}]}]}))
}

/// A gateway with the routes `admin` and `shop` on its first listener, and `shop` on its second.
async fn with_gateway() -> Server {
    let server = guarded().await;
    let [admin, shop] = ["admin", "shop"].map(|name| json!({"Kind": "http-route", "Name": name}));
    let listeners = json!([{"Name": "first", "Routes": [admin, shop]}, {"Name": "second", "Routes": [shop]}]);
    let bound = json!({"Kind": "bound-api-gateway", "Name": "edge", "Listeners": listeners});
    [gateway(json!({})), admin, shop, bound].iter().for_each(|entry| log_entry(&server, entry));
    server
}

/// Reads an entry as the cache of a Consul agent does.
async fn follow(server: &Server, kind: &str, name: &str, index: u64) -> Called {
    let request = json!({"Kind": kind, "Name": name, "AllowStale": true, "MaxQueryTime": 600_000_000_000_u64, "MinQueryIndex": index});
    call(server, "ConfigEntry.Get", request).await
}

fn route_counts(bound: &Value) -> [usize; 2] {
    [0, 1].map(|at| bound["Listeners"][at]["Routes"].as_array().unwrap().len())
}

#[tokio::test]
async fn a_waiting_agent_loses_the_routes_behind_a_guard_or_a_newer_field() {
    let jwt = json!({"JWT": {"Providers": [{"Name": "okta"}]}});
    let mut authorized = gateway(json!({}));
    authorized["ExtAuthz"] = json!({"Enabled": true});
    let extension = json!({"Name": "builtin/ext-proc", "Required": true, "Arguments": {"ProxyType": "api-gateway"}});
    for (entry, expected) in [
        (route("admin", &json!({"Filters": {"ExtAuthz": {"Enabled": false}}})), [2, 1]),
        (route("admin", &json!({"Filters": {"ExtAuthz": {"Enabled": true}}})), [0, 1]),
        (route("shop", &json!({"Filters": jwt})), [0, 0]),
        (gateway(json!({"Override": jwt})), [0, 1]),
        (gateway(json!({"TLS": {"SDS": {"CertResource": "a"}}})), [0, 1]),
        (authorized, [0, 0]),
        (json!({"Kind": "service-defaults", "Name": "edge", "EnvoyExtensions": [extension]}), [0, 0]),
        (inverted(), [1, 1]),
    ] {
        let server = with_gateway().await;
        let _parked = follow(&server, "bound-api-gateway", "edge", server.store().snapshot().index + 1).await;
        log_entry(&server, &entry);
        assert_eq!(route_counts(&entry_in(&server.encoded_answer().await)), expected, "{entry}");

        assert_eq!(route_counts(&stored_entry(&server, "bound-api-gateway", "edge").await), [2, 1]);
        let [kind, name] = ["Kind", "Name"].map(|key| entry[key].as_str().unwrap());
        assert_eq!(entry_in(&follow(&server, kind, name, 0).await.replied()), stored_entry(&server, kind, name).await);
    }
}

#[tokio::test]
async fn a_newer_field_is_served_while_all_agents_of_the_gateway_know_it() {
    let server = with_gateway().await;
    log_entry(&server, &inverted());
    for (node, version, expected) in [("a", "2.1.0", [2, 1]), ("b", "2.0.3", [1, 1]), ("b", "2.1.1", [2, 1])] {
        let _parked = follow(&server, "bound-api-gateway", "edge", server.store().snapshot().index + 1).await;
        let service = json!({"Service": "edge", "Kind": "api-gateway"});
        let request =
            json!({"Node": node, "Address": "192.0.2.1", "NodeMeta": {"consul-version": version}, "Service": service});
        reply(&server, "Catalog.Register", request).await;
        assert_eq!(route_counts(&entry_in(&server.encoded_answer().await)), expected, "{version}");
    }
}

#[tokio::test]
async fn an_agent_that_has_the_whole_entry_from_an_older_server_is_updated_at_once() {
    let server = with_gateway().await;
    log_entry(&server, &inverted());
    let called = follow(&server, "bound-api-gateway", "edge", server.store().snapshot().index).await;
    assert_eq!(route_counts(&entry_in(&called.replied())), [1, 1]);
}
