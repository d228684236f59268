//! `acl token usage -unused-for` lists no token that is needed, or says that it may.
use std::time::Instant;

use serde_json::{Value, json};

use super::site::{Host, MANAGEMENT, Site};
use crate::support::{http::request, until};

/// Agents cache no token for long, so that short periods are complete.
const SHORT_TTL: &str = "acl { token_ttl = \"1ms\" }\n";

impl Host {
    /// Sends a request with this token, which must succeed, and returns its JSON.
    pub(super) fn put_as(&self, token: &str, path: &str, body: &Value) -> Value {
        let response = self.send("PUT", path, &[&format!("X-Consul-Token: {token}")], &body.to_string());
        assert_eq!(response.status, 200, "{path}: {}", response.text());
        serde_json::from_slice(&response.body).unwrap_or_default()
    }
}

/// Creates a local management token, and returns its secret.
fn token(server: &Host, description: &str) -> String {
    let body = json!({"Description": description, "Local": true, "Policies": [{"Name": "global-management"}]});
    server.put_as(MANAGEMENT, "acl/token", &body)["SecretID"].as_str().unwrap().to_owned()
}

/// Returns the report on the time after `since`.
fn report(server: &Host, since: Instant) -> Value {
    server.json(&format!("proconsul/token-usage?unused-for={}ms", since.elapsed().as_millis() + 1))
}

/// Waits for a complete report on the last moment that lists just these tokens. The anonymous token cannot be deleted.
fn await_unused(server: &Host, expected: &[&str]) {
    let lists_them = |report: &Value| {
        let tokens = report["Tokens"].as_array().into_iter().flatten();
        let mut listed: Vec<_> =
            tokens.filter(|it| it["Local"] == true).filter_map(|it| it["Description"].as_str()).collect();
        listed.sort_unstable();
        report["Complete"] == true && listed == expected
    };
    let since = Instant::now();
    // A token that is not held would be listed as soon as its last use has left the period.
    let look = || (since.elapsed().as_millis() > 200, report(server, Instant::now()));
    until("the unused tokens", look, |(is_later, report)| *is_later && lists_them(report));
}

fn has_caveat(report: &Value, text: &str) -> bool {
    report["Complete"] == false && report["Caveats"].to_string().contains(text)
}

#[test]
fn unused_spares_a_registration_token_and_all_others_that_are_held() {
    let server = Host::first_server("", &[]);
    let [service, check, file, dns, watch, set_later, on_server, query, idle] =
        ["service", "check", "file", "dns", "watch", "set later", "on server", "query", "idle"]
            .map(|it| token(&server, it));
    let config = json!({
        "retry_join": [server.listening("serf_lan")],
        "acl": {"tokens": {"dns": dns}},
        "service": {"name": "web", "token": file},
        "watches": [{"type": "event", "token": watch, "args": ["true"]}],
    });
    let agent = Host::start("web", &config, SHORT_TTL, &[]);
    agent.await_leader();
    agent.put_as(&service, "agent/service/register", &json!({"Name": "db"}));
    agent.put_as(&check, "agent/check/register", &json!({"Name": "disk", "TTL": "1h"}));
    agent.put_as(MANAGEMENT, "agent/token/config_file_service_registration", &json!({"Token": set_later}));
    server.put_as(&on_server, "agent/service/register", &json!({"Name": "cache"}));
    let prepared = json!({"Name": "db", "Token": query, "Service": {"Service": "db"}});
    assert_eq!(server.managed("POST", "query", &prepared.to_string()).status, 200);
    await_unused(&server, &["idle"]);

    agent.put_as(&idle, "agent/service/register", &json!({"Name": "db"}));
    await_unused(&server, &["service"]);
    agent.put_as(MANAGEMENT, "agent/service/deregister/db", &json!({}));
    await_unused(&server, &["idle", "service"]);

    let mute = json!({"retry_join": [server.listening("serf_lan")], "limits": {"rpc_rate": 0.001, "rpc_max_burst": 0}});
    let _mute = Host::start("mute", &mute, "", &[]);
    until("an agent that cannot report", || report(&server, Instant::now()), |it| has_caveat(it, "(mute.dc1)"));
}

#[test]
#[ignore = "needs time"]
fn unused_warns_of_a_server_that_has_left_also_when_gossip_has_forgotten_it() {
    let Site { servers: [mut first, second], agent } = Site::start(SHORT_TTL, &[]);
    await_unused(&first, &[]);
    let since = Instant::now();
    for node in [&agent, &second] {
        node.put_as(MANAGEMENT, "agent/leave", &json!({}));
    }
    until("the gap", || report(&first, since), |report| has_caveat(report, "s2.dc1 has gone"));
    drop((agent, second));
    first.end("TERM");
    first.start_again();
    for report in [report(&first, since), first.json("proconsul/token-usage")] {
        assert!(has_caveat(&report, "s2.dc1 has gone"), "{report}");
    }
    await_unused(&first, &[]);
}

#[test]
fn unused_warns_of_a_restored_snapshot_and_of_a_crash_but_not_of_a_restart() {
    let mut server = Host::first_server("", &[]);
    let since = Instant::now();
    server.end("TERM");
    server.start_again();
    assert_eq!(report(&server, since)["Caveats"], json!([]));
    let saved = || std::fs::read_to_string(server.path("data/token-usage.json")).unwrap();
    until("the first save", saved, |saved| saved.contains(r#""Stopped":false"#));
    server.end("KILL");
    server.start_again();
    let snapshot = server.managed("GET", "snapshot", "").body;
    let header = format!("X-Consul-Token: {MANAGEMENT}");
    let restored = request(server.listening("http").parse().unwrap(), "PUT", "/v1/snapshot", &[&header], &snapshot);
    assert_eq!(restored.unwrap().status, 200);
    let report = report(&server, since);
    assert!(has_caveat(&report, "crashed") && has_caveat(&report, "A snapshot was restored"), "{report}");
    await_unused(&server, &[]);
}

#[test]
#[ignore = "needs time"]
fn unused_spares_a_local_token_that_only_reads_another_datacenter_and_warns_when_that_is_gone() {
    const FEDERATED: &str = "primary_datacenter = \"dc1\"\n";
    let server = Host::first_server(FEDERATED, &[]);
    let role = json!({"server": true, "bootstrap": true, "datacenter": "dc2", "retry_join_wan": [server.listening("serf_wan")]});
    let mut far = Host::start("t1", &role, FEDERATED, &[]);
    let header = format!("X-Consul-Token: {}", token(&server, "reader"));
    until("a read", || server.send("GET", "catalog/services?dc=dc2", &[&header], "").status, |status| *status == 200);
    let usage = server.json("proconsul/token-usage");
    let reader = usage["Tokens"].as_array().unwrap().iter().find(|token| token["Description"] == "reader");
    assert!(reader.unwrap()["LastUsed"].is_string(), "{usage}");

    await_unused(&server, &["reader"]);
    let since = Instant::now();
    far.end("KILL");
    assert!(has_caveat(&report(&server, since), "t1.dc2"));
    server.put_as(MANAGEMENT, "agent/force-leave/t1.dc2?wan&prune", &json!({}));
    until("the gap", || report(&server, since), |report| has_caveat(report, "t1.dc2 has gone"));
}
