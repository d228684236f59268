//! `limits.token_limits` cost only the limited token. A rate of zero stands for a bucket that a flood has emptied.
mod property; // every method and route beside a flood

use std::{fs, net::TcpStream};

use serde_json::{Value, json};

use super::{
    ACCESSOR, SECRET,
    site::{Host, MANAGEMENT, Site},
};
use crate::support::{http::request, until};

/// Reloads a server with these `limits`, and with rates of zero for the anonymous token and for [`ACCESSOR`].
fn limit(server: &Host, mut limits: Value) {
    let closed = json!({"mode": "enforcing", "read_rate": 0, "write_rate": 0});
    limits["token_limits"] = json!({"token": {"anonymous": closed, ACCESSOR: closed}});
    fs::write(server.path("consul.d/limits.json"), json!({"limits": limits}).to_string()).unwrap();
    server.put_as(MANAGEMENT, "agent/reload", &json!({}));
}

/// Sends a request with [`SECRET`] to this HTTP address, and expects the refusal of the token's limit.
fn assert_limited(address: &str, verb: &str) {
    let header = format!("X-Consul-Token: {SECRET}");
    let response = request(address.parse().unwrap(), verb, "/v1/kv/app/a", &[&header], b"").unwrap();
    assert!(response.text().ends_with("(limits.token_limits)"), "{}", response.text());
}

fn refusals(server: &Host) -> u64 {
    let report = server.json("proconsul/token-usage");
    let row = report["Tokens"].as_array().unwrap().iter().find(|token| token["AccessorID"] == ACCESSOR);
    row.unwrap()["Limited"].as_u64().unwrap()
}

#[test]
fn anonymous_limit_spares_leaves_and_anonymous_writes_stop_no_login() {
    let server = Host::first_server("", &[]);
    let config: Value = include_str!("../daily/jwt.json").parse().unwrap();
    server.put_as(MANAGEMENT, "acl/auth-method", &json!({"Name": "ci", "Type": "jwt", "Config": config}));
    server.put_as(
        MANAGEMENT,
        "acl/binding-rule",
        &json!({"AuthMethod": "ci", "BindType": "service", "BindName": "web"}),
    );
    until("the CA", || server.managed("GET", "agent/connect/ca/leaf/db", "").status, |status| *status == 200);
    limit(&server, json!({}));
    assert_eq!(["GET", "PUT"].map(|verb| server.send(verb, "kv/a", &[], "").status), [429, 503]);

    let login = json!({"AuthMethod": "ci", "BearerToken": include_str!("../daily/good.jwt").trim()});
    assert_eq!(server.send("POST", "acl/login", &[], &login.to_string()).status, 200);
    assert_eq!(server.managed("GET", "agent/connect/ca/leaf/web", "").status, 200);
}

#[test]
fn snapshots_count_against_the_limit_of_their_token() {
    let server = Host::first_server("", &[]);
    let manager = json!({"AccessorID": ACCESSOR, "SecretID": SECRET, "Policies": [{"Name": "global-management"}]});
    server.put_as(MANAGEMENT, "acl/token", &manager);
    let status = |verb| server.send(verb, "snapshot", &[&format!("X-Consul-Token: {SECRET}")], "").status;
    assert_eq!(status("GET"), 200);
    limit(&server, json!({}));
    assert_eq!(["GET", "PUT"].map(status), [429, 503]);
    assert_eq!(refusals(&server), 2);
    assert_eq!(server.managed("GET", "snapshot", "").status, 200);
}

#[test]
fn an_event_beyond_the_rate_of_its_token_gets_the_status_of_a_rate_limit() {
    let server = Host::first_server("", &[]);
    limit(&server, json!({}));
    assert_eq!(server.send("PUT", "event/fire/deploy", &[], "").status, 503);
}

#[test]
fn limit_delays_no_other_check() {
    let site = Site::start("", &[]);
    let leader = site.leader();
    let follower = site.servers.iter().find(|server| server.name != leader.name).unwrap();
    let noisy = json!({"AccessorID": ACCESSOR, "SecretID": SECRET, "ServiceIdentities": [{"ServiceName": "app"}]});
    leader.put_as(MANAGEMENT, "acl/token", &noisy);
    let check = json!({"TTL": "1h", "Status": "passing"});
    follower.put_as(SECRET, "agent/service/register", &json!({"Name": "app", "Checks": vec![&check; 4]}));
    follower.put_as(MANAGEMENT, "agent/service/register", &json!({"Name": "db", "Check": check}));
    limit(leader, json!({}));
    for number in 1..=4 {
        follower.put_as(SECRET, &format!("agent/check/fail/service:app:{number}"), &json!({}));
    }
    // The response waits for the sync, for up to ten seconds.
    follower.put_as(MANAGEMENT, "agent/check/fail/service:db", &json!({}));
    let status = |service| leader.json(&format!("health/checks/{service}"))[0]["Status"].clone();
    assert_eq!(["app", "db"].map(status), ["passing", "critical"]);
}

#[test]
fn limit_leaves_the_agent_to_others() {
    let site = Site::start("limits { http_max_conns_per_client = 40 }", &[]);
    site.create_token(ACCESSOR, SECRET);
    site.servers.iter().for_each(|server| limit(server, json!({})));
    for node in site.servers.iter().chain([&site.agent]) {
        assert_limited(node.listening("http"), "GET");
        assert_limited(node.listening("http"), "PUT");
    }
    assert_eq!(refusals(site.leader()), 6, "no node repeats a refused call");

    // With many connections open, most refusals come from the agent, and so occupy no connection while a server holds them.
    let address = site.agent.listening("http");
    let _idle: Vec<_> = (0..12).map(|_| TcpStream::connect(address).unwrap()).collect();
    let passed_on = || {
        let before = refusals(site.leader());
        std::thread::scope(|scope| {
            for _ in 0..10 {
                scope.spawn(|| assert_limited(address, "GET"));
            }
            assert_eq!(site.agent.managed("GET", "kv/app/a", "").status, 404);
        });
        refusals(site.leader()) - before
    };
    until("refusals by the agent", passed_on, |calls| *calls < 5);
}

#[test]
#[ignore = "needs time"]
fn a_refused_call_uses_up_no_rate_that_all_tokens_share() {
    let site = Site::start("disable_coordinates = true", &[]);
    site.create_token(ACCESSOR, SECRET);
    for server in &site.servers {
        // A burst of ten writes.
        limit(server, json!({"request_limits": {"mode": "enforcing", "read_rate": -1, "write_rate": 1}}));
    }
    for server in &site.servers {
        let address = server.listening("http");
        std::thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| (0..6).for_each(|_| assert_limited(address, "PUT")));
            }
        });
        for _ in 0..18 {
            let error = server.grpc("/hashicorp.consul.internal.peering.PeeringService/PeeringDelete", &[SECRET], &[]);
            assert!(error.contains("limits.token_limits"), "{}: {error}", server.name);
        }
        server.put_as(MANAGEMENT, "kv/a", &json!({}));
    }
}
