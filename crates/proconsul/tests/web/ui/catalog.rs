//! The overview, services and nodes.
use serde_json::{Value, json};

use super::{Setting, agent::Agent, user::User};

fn set_check(agent: &Agent, service_id: &str, status: &str, output: &str) {
    let check = json!({"CheckID": format!("check-{service_id}"), "Name": "Probe", "ServiceID": service_id, "Status": status,
        "Output": output});
    agent.call("PUT /v1/catalog/register", &json!({"Node": "worker", "SkipNodeUpdate": true, "Check": check}));
}

/// Registers `web`, `api` and `db` on the node `worker`, with sidecars. Each calls the next. No agent runs their checks.
pub(super) fn register(agent: &Agent) {
    let add = |service: Value| {
        agent.call("PUT /v1/catalog/register", &json!({"Node": "worker", "Address": "192.0.2.1", "Service": service}));
    };
    for (name, upstream) in [("web", Some("api")), ("api", Some("db")), ("db", None)] {
        let id = format!("{name}-1");
        add(json!({"ID": id, "Service": name, "Port": 80, "Tags": ["blue"]}));
        let upstreams = Vec::from_iter(upstream.map(|name| json!({"DestinationName": name, "LocalBindPort": 9000})));
        add(json!({"Kind": "connect-proxy", "Service": format!("{name}-proxy"), "Port": 81,
            "Proxy": {"DestinationServiceName": name, "DestinationServiceID": id, "Upstreams": upstreams}}));
    }
    set_check(agent, "api-1", "critical", "connection refused");
    for entry in [
        json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}),
        json!({"Kind": "service-resolver", "Name": "db", "Failover": {"*": {"Service": "spare"}}}),
        json!({"Kind": "service-splitter", "Name": "api", "Splits": [{"Weight": 90}, {"Weight": 10, "Service": "next"}]}),
        json!({"Kind": "service-router", "Name": "api",
            "Routes": [{"Match": {"HTTP": {"PathPrefix": "/sql"}}, "Destination": {"Service": "db", "NumRetries": 2}}]}),
        json!({"Kind": "service-intentions", "Name": "api", "Sources": [{"Name": "web", "Action": "allow"}]}),
        json!({"Kind": "service-intentions", "Name": "db", "Sources": [{"Name": "*", "Action": "deny"}]}),
    ] {
        agent.call("PUT /v1/config", &entry);
    }
}

pub(super) fn services_show_their_health_map_routing_and_proxies(
    user: &mut User<'_>,
    Setting { server, .. }: &Setting,
) {
    user.click("Services");
    user.see("api 1 critical 1 blue");
    user.see("web passing 1 blue");
    // A service fails with its sidecar and with its node, and the page follows.
    set_check(server, "web-proxy", "critical", "");
    user.see("web 1 critical");
    set_check(server, "", "warning", "disk nearly full");
    user.see("db 1 warning");

    user.click("api");
    user.see("api-1 Probe: connection refused critical worker 192.0.2.1:80 blue");
    user.click("Map");
    user.see("Callers web 1 instance · critical allow");
    user.see("db 1 instance · warning deny");
    user.click("Routing");
    user.see("if path begins /sql retries 2 service-router/api db in dc1 connect 5s service-resolver/db failover: spare in dc1");
    user.see("otherwise 90 % service-splitter/api api in dc1 connect 5s 10 % service-splitter/api next in dc1");
    user.see("api from dc1 protocol http proxy-defaults/global");
    // The compiled chain shows neither a nested splitter nor a redirect.
    for entry in [
        json!({"Kind": "service-resolver", "Name": "old", "Redirect": {"Service": "new"}}),
        json!({"Kind": "service-splitter", "Name": "next", "Splits": [{"Weight": 100, "Service": "old"}]}),
    ] {
        server.call("PUT /v1/config", &entry);
    }
    user.see("10 % service-splitter/api service-splitter/next new in dc1 connect 5s service-resolver/old");
    user.click("Proxies");
    user.see("warning worker 192.0.2.1:81 db");
    user.visit("services/api/instances/worker/api-1/health-checks");
    user.see("critical Probe api-1 connection refused");
}

pub(super) fn nodes_show_their_locks_and_why_they_failed(user: &mut User<'_>, Setting { server, .. }: &Setting) {
    let session =
        server.call("PUT /v1/session/create", &json!({"Node": "worker", "Name": "election", "NodeChecks": []}));
    server.bytes(&format!("PUT /v1/kv/locks/leader?acquire={}", session["ID"].as_str().unwrap()), b"");
    user.click("Nodes");
    user.see("worker Probe: disk nearly full warning 192.0.2.1");
    user.click("worker");
    user.see("warning Probe node disk nearly full");
    user.see("api-1 Probe: connection refused critical");
    user.see("election");
    user.see("locks/leader");
    user.click("Delete session");
    user.click("Delete");
    user.see("This node has no sessions");

    user.visit("nodes/doomed/health-checks");
    user.see("Gossip has listed this member as failed");
    user.page.until("document.querySelector('main .notice p').innerText.length > 20");
    user.see_no("are hidden");
}

pub(super) fn the_overview_shows_servers_and_failures(user: &mut User<'_>) {
    user.click("Overview");
    user.see("The cluster of servers is healthy");
    user.see("one healthy leader yes");
    user.see("0 entries");
    user.see("critical api-1 on worker Probe connection refused");
    user.see("critical doomed the whole node");
}
