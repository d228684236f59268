//! The cache of a client agent, and what its callers see when the server freezes, is restored, or revokes a token.
use hickory_proto::{op::ResponseCode, rr::RecordType};

use super::*;
use crate::dns::{answers, over_udp};

const CACHED: &str = "health/service/db?cached";

/// Starts a server and a client agent that has reached it. Both get `acl`.
fn pair(folder: &Folder, acl: &Value) -> (Node, Node) {
    let server = folder.server("server", &json!({"acl": acl, "peering": {"enabled": true}}));
    let client = folder.client(&json!({"acl": acl, "retry_join": [server.address("serf_lan")]}));
    client.await_text("catalog/nodes", "server");
    (server, client)
}

pub(super) fn add_db(node: &Node, address: &str) {
    let request = json!({"Node": format!("at-{address}"), "Address": address, "Service": {"Service": "db"}});
    node.send("PUT", "catalog/register", &request.to_string()).unwrap();
}

pub(super) fn get(node: &Node, path: &str, token: &str) -> http::Response {
    let (address, header) = (node.address("http").parse().unwrap(), format!("X-Consul-Token: {token}"));
    http::request(address, "GET", &format!("/v1/{path}"), &[&header], b"").unwrap()
}

#[track_caller]
fn await_response(node: &Node, path: &str, token: &str, holds: impl Fn(&http::Response) -> bool) {
    until(path, || {
        let response = get(node, path, token);
        if holds(&response) { Ok(()) } else { Err(format!("{:?} {}", response.headers, response.text())) }
    });
}

#[test]
fn dns_and_cached_reads_outlast_a_frozen_server_and_catch_up_after_it() {
    let folder = Folder::new();
    let (server, client) = pair(&folder, &json!({}));
    let look_up = || answers(&over_udp(client.address("dns").parse().unwrap(), "db.service.consul.", RecordType::A));
    add_db(&client, "192.0.2.1");
    for status in ["MISS", "HIT"] {
        assert_eq!(get(&client, CACHED, "").header("X-Cache"), Some(status));
    }
    let connections = out(&folder.run(&["conns", "--admin", server.0.admin()]));
    assert!(connections.contains("grpc"), "the entry has a subscription: {connections}");
    assert_eq!(look_up(), ["192.0.2.1"]);

    server.0.signal("STOP");
    assert_eq!(look_up(), ["192.0.2.1"]);
    // The subscription waits at its server until the keepalive ends the connection.
    let response = get(&client, CACHED, "");
    assert!(response.text().contains("192.0.2.1") && response.header("X-Cache") == Some("HIT"), "{response:?}");

    server.0.signal("CONT");
    add_db(&server, "192.0.2.2");
    await_response(&client, CACHED, "", |it| it.text().contains("192.0.2.2") && it.header("Age") == Some("0"));
    until("the lookup", || if look_up().len() == 2 { Ok(()) } else { Err("old".into()) });
}

#[test]
fn dns_fails_rather_than_repeat_an_answer_from_before_the_last_two_seconds() {
    let folder = Folder::new();
    let (server, client) = pair(&folder, &json!({}));
    let look_up = || over_udp(client.address("dns").parse().unwrap(), "db.service.consul.", RecordType::A);
    assert_eq!(look_up().response_code, ResponseCode::NXDomain);
    add_db(&server, "192.0.2.1");
    // Nothing changes this index, so the query takes its whole wait.
    client.send("GET", "kv/?keys&index=999999&wait=2100ms", "").ok();
    drop(server);
    assert_eq!(look_up().response_code, ResponseCode::ServFail);
}

#[test]
fn a_restore_through_the_agent_takes_its_cache_back() {
    let folder = Folder::new();
    let (_server, client) = pair(&folder, &json!({}));
    add_db(&client, "192.0.2.1");
    let snapshot = get(&client, "snapshot", "");
    assert_eq!(snapshot.status, 200, "{}", snapshot.text());
    add_db(&client, "192.0.2.2");
    client.await_text(CACHED, "192.0.2.2");
    let restored = http::request(client.address("http").parse().unwrap(), "PUT", "/v1/snapshot", &[], &snapshot.body);
    assert_eq!(restored.unwrap().status, 200);
    await_response(&client, CACHED, "", |it| it.text().contains("192.0.2.1") && !it.text().contains("192.0.2.2"));
}

#[test]
fn a_deleted_token_loses_its_cached_replies_and_the_agents_own_routes() {
    let folder = Folder::new();
    let acl =
        json!({"enabled": true, "default_policy": "deny", "token_ttl": "1s", "tokens": {"initial_management": "root"}});
    let (_server, client) = pair(&folder, &acl);
    add_db(&client, "192.0.2.1");
    let token = client.send("PUT", "acl/token", r#"{"Policies": [{"Name": "builtin/global-read-only"}]}"#).unwrap();
    let token: Value = serde_json::from_str(&token).unwrap();
    let (secret, paths) = (token["SecretID"].as_str().unwrap(), [CACHED, "catalog/service/db?cached", "agent/self"]);
    for path in paths {
        assert_eq!(get(&client, path, secret).status, 200, "{path}");
        assert!(!get(&client, path, "").text().contains("192.0.2.1"), "{path}");
    }
    // Peerings are read over gRPC, with the caller's token.
    assert_eq!([secret, ""].map(|token| get(&client, "peering/none", token).status), [404, 403]);
    client.send("DELETE", &format!("acl/token/{}", token["AccessorID"].as_str().unwrap()), "").unwrap();
    for path in paths {
        await_response(&client, path, secret, |response| response.status == 403);
    }
}

#[test]
fn a_registration_that_cannot_be_saved_fails_and_the_others_stay() {
    let folder = Folder::new();
    let (server, client) = pair(&folder, &json!({}));
    client.send("PUT", "agent/service/register", r#"{"Name": "saved"}"#).unwrap();
    let services = folder.0.path().join("data/services");
    fs::rename(&services, services.with_extension("away")).unwrap();
    fs::write(&services, "a file in place of the directory").unwrap();
    client.send("PUT", "agent/service/register", r#"{"Name": "unsaved"}"#).unwrap_err();
    for listed in [client.send("GET", "agent/services", ""), server.send("GET", "catalog/services", "")] {
        assert!(listed.as_ref().is_ok_and(|it| it.contains(r#""saved""#) && !it.contains("unsaved")), "{listed:?}");
    }
}
