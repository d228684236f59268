//! What a caller cannot keep out of the audit log, and what it cannot get into any log.
use std::{
    fs,
    io::{Read, Write},
};

use serde_json::{Value, json};

use super::{
    ACCESSOR, SECRET, audit_block,
    calls::proto_field,
    site::{Host, MANAGEMENT, Site},
};
use crate::support::{err, raw, until};

const GOSSIP_KEYS: [&str; 2] = ["AAECAwQFBgcICQoLDA0ODw==", "EBESExQVFhcYGRobHB0eHw=="];

/// Starts a server with an audit log, and a token for the keys below `app/`.
fn server(more: &str) -> Host {
    let server = Host::first_server(&(audit_block() + more), &[]);
    server.create_token(ACCESSOR, SECRET);
    server
}

fn token_header() -> String {
    format!("X-Consul-Token: {SECRET}")
}

fn step(verb: &str, key: &str) -> Value {
    json!({"KV": {"Verb": verb, "Key": key, "Index": 1}})
}

/// Returns who has changed what, and with which result.
fn summary(event: &Value) -> Value {
    json!([event["auth"]["accessor_id"], event["request"]["targets"], event["response"]])
}

#[test]
fn an_event_has_the_token_that_the_handler_has_used() {
    let server = server("");
    let mut events = server.events();
    let mut body = json!({"Op": "delete-tree", "DirEnt": {"Key": "app/"}, "Token": SECRET, "TargetDatacenter": 1});
    assert_eq!(server.rpc("KVS.Apply", &body).0, "");
    assert_eq!(summary(&events.only("KVS.Apply")), json!([ACCESSOR, ["delete-tree app/"], {"status": "OK"}]));
    body["Datacenter"] = json!("elsewhere");
    assert_eq!(server.rpc("KVS.Apply", &body).0, "No path to datacenter");
    assert_eq!(events.only("KVS.Apply")["request"]["datacenter"], "elsewhere");

    let logout = "/hashicorp.consul.acl.ACLService/Logout";
    server.grpc(logout, &[MANAGEMENT], &proto_field(1, SECRET));
    assert_eq!(events.only(logout)["auth"]["accessor_id"], ACCESSOR);

    // The secret passes to another token between the head of a request and its body.
    let head = format!("PUT /v1/kv/app/late HTTP/1.1\r\nHost: a\r\n{}\r\nContent-Length: 1\r\n\r\n", token_header());
    let mut connection = raw::dial(server.listening("http").parse().unwrap(), head.as_bytes());
    until("the first event", || server.audit_log(), |log| log.contains("app/late"));
    server.managed("DELETE", &format!("acl/token/{ACCESSOR}"), "");
    let successor = ACCESSOR.replace('6', "7");
    server.create_token(&successor, SECRET);
    connection.write_all(b"1").unwrap();
    connection.read_exact(&mut [0]).unwrap();
    assert_eq!(summary(&events.only("/v1/kv/")), json!([successor, ["set app/late"], {"status": "200"}]));
}

#[test]
fn the_update_of_a_ttl_check_names_that_check() {
    let server = server("");
    server.put_as(MANAGEMENT, "agent/check/register", &json!({"Name": "job", "TTL": "1h"}));
    let mut events = server.events();
    for path in ["agent/check/pass/job", "agent/check/update/job"] {
        server.put_as(MANAGEMENT, path, &json!({"Status": "warning"}));
        assert_eq!(events.only(&format!("/v1/{path}"))["request"]["targets"], json!(["update-check job"]));
    }
}

#[test]
fn a_caller_cannot_blank_or_shorten_its_path_or_its_parameters() {
    let server = server("");
    let mut events = server.events();
    let id = ACCESSOR.replace('6', "7");
    for key in ["app/".into(), "app/token=a/b".into(), format!("app/v1/acl/{id}"), format!("app/{}z", "a".repeat(5000))]
    {
        let path = format!("/v1/kv/{key}");
        let decoys: String = (0..40).map(|number| format!("a{number}&")).collect();
        let headers = [&*format!("Authorization: Basic {path}"), &format!("X-Consul-Token: {id}")];
        server.send("DELETE", &format!("kv/{key}?{decoys}recurse&dc=dc1&dc=dc2&token={SECRET}"), &headers, "");
        let event = events.only(&path);
        assert_eq!(summary(&event), json!([ACCESSOR, [format!("delete-tree {key}")], {"status": "200"}]));
        let request = &event["request"];
        let params =
            [&request["query_params"]["recurse"], &request["query_params"]["dc"], &request["ignored_params"][0]];
        assert_eq!(params, ["", "dc1", "a0"]);
    }
    for token in ["/v1/kv/app/anonymous", "anonymous"] {
        server.send("DELETE", "kv/app/anonymous", &[&format!("X-Consul-Token: {token}")], "");
        assert_eq!(events.only("/v1/kv/app/anonymous")["response"]["status"], "403");
    }
}

#[test]
#[ignore = "needs time"]
fn every_node_that_a_write_passes_has_all_its_keys_and_its_true_outcome() {
    let site = Site::start(&audit_block(), &[]);
    site.create_token(ACCESSOR, SECRET);
    let leader = site.leader();
    // The keys are so long that the transaction moves to the pool.
    let keys: Vec<_> = (0..100).map(|number| format!("app/{number:0>400}")).collect();
    let long: Vec<_> = keys.iter().map(|key| step("delete", key)).chain([step("get-tree", "app/")]).collect();
    let all: Vec<_> = keys.iter().map(|key| format!("delete {key}")).collect();
    let rolled_back = [step("delete", "app/a"), step("check-index", "app/Permission denied")];
    for node in site.servers.iter().chain([&site.agent]) {
        let mut at_node = node.events();
        let mut at_leader = leader.events();
        for (path, body, targets, status, outcome) in [
            ("txn", json!(long), json!(all), "200", None),
            ("txn", json!([step("delete-tree", "")]), json!(["delete-tree "]), "409", Some("permission_denied")),
            ("txn", json!(rolled_back), json!(["delete app/a"]), "409", Some("not_applied")),
            ("kv/app/a?cas=1", json!(1), json!(["cas app/a"]), "200", Some("not_applied")),
        ] {
            node.send("PUT", path, &[&token_header()], &body.to_string());
            let response = outcome.map_or(json!({"status": status}), |it| json!({"status": status, "outcome": it}));
            assert_eq!(summary(&at_node.only("/v1/")), json!([ACCESSOR, targets, response]), "{}", node.name);
            if node.name != leader.name {
                let event = at_leader.only(if path == "txn" { "Txn.Apply" } else { "KVS.Apply" });
                assert_eq!(summary(&event), json!([ACCESSOR, targets, {"status": outcome.unwrap_or("OK")}]));
            }
        }
        let created: Value = node.managed("PUT", "acl/token", "{}").text().parse().unwrap();
        let target = format!("set-token {}", created["AccessorID"].as_str().unwrap());
        assert_eq!(at_node.only("/v1/acl/token")["request"]["targets"], json!([target]));
        node.managed("DELETE", "peering/partner", "");
        assert_eq!(at_node.only("/v1/peering/partner")["request"]["targets"], json!(["delete-peering partner"]));
    }
    let usage = leader.json("proconsul/token-usage");
    assert_eq!(super::faults::row(&usage, ACCESSOR)["Denied"], 3, "usage has the same outcomes");
}

#[test]
fn a_change_of_the_gossip_key_and_changes_by_the_admin_listener_have_events() {
    let more = format!("encrypt = {:?}\nports {{ admin = 0 }}", GOSSIP_KEYS[0]);
    let server = server(&more);
    let agent = server.client(&(audit_block() + &more));
    let management = server.json("acl/token/self")["AccessorID"].take();
    let mut events = server.events();
    agent.managed("GET", "operator/keyring", "");
    agent.managed("POST", "operator/keyring", &json!({"Key": GOSSIP_KEYS[1]}).to_string());
    let installed = events.only("Internal.KeyringOperation");
    assert_eq!(
        [&installed["auth"]["accessor_id"], &installed["request"]["targets"][0]],
        [&management, &json!("install gossip-key")]
    );
    agent.managed("DELETE", "operator/keyring", &json!({"Key": GOSSIP_KEYS[0]}).to_string());
    assert_eq!(events.only("Internal.KeyringOperation")["response"]["status"], "error", "the key is in use");

    for node in [&server, &agent] {
        let mut events = node.events();
        let port = format!("--admin {}", node.process.admin());
        for (command, token, accessor, target, status) in [
            (format!("acl set-agent-token {port} dns {SECRET}"), MANAGEMENT, &management, "set-agent-token dns", "200"),
            (format!("keyring {port} -use {}", GOSSIP_KEYS[1]), SECRET, &json!(ACCESSOR), "use gossip-key", "403"),
            ("event --admin ./data -name deploy".into(), "", &json!(""), "fire-event deploy", "200"),
        ] {
            let output = node.shell(&format!("proconsul {command}"), token).output().unwrap();
            assert_eq!(output.status.success(), status == "200", "{command}: {}", err(&output));
            let event = events.only("/v1/");
            assert_eq!(summary(&event), json!([accessor, [target], {"status": status}]));
            assert_eq!(event["request"]["listener"], "admin");
        }
        for (path, target) in [("agent/token/dns", "set-agent-token dns"), ("event/fire/deploy", "fire-event deploy")] {
            node.managed("PUT", path, "{}");
            assert_eq!(events.only("/v1/")["request"]["targets"], json!([target]), "as on the admin listener");
        }
        assert!(GOSSIP_KEYS.iter().chain(&[SECRET]).all(|secret| !node.audit_log().contains(secret)));
    }
}

#[test]
fn a_secret_in_place_of_an_id_reaches_no_log() {
    const RECOVERY: &str = "open,sesame";
    let more = &format!("log_level = \"debug\"\nacl {{ tokens {{ agent_recovery = {RECOVERY:?} }} }}");
    let server = server(more);
    let agent = server.client(&(audit_block() + more));
    let linked = json!({"Policies": [{"ID": SECRET}]}).to_string();
    for node in [&agent, &server] {
        let takes_an_id = |path: &str| ["/acl/", "{id}", "/token/"].iter().any(|part| path.contains(part));
        for route in proconsul_http::routes().filter(|route| route.path.contains('{') && takes_an_id(route.path)) {
            node.managed(
                route.verb.as_str(),
                &[&route.pattern()["/v1/".len()..], SECRET, route.suffix()].concat(),
                "{}",
            );
        }
        node.managed("GET", &format!("acl/tokens?policy={SECRET}"), "");
        node.managed("PUT", &format!("kv/a?acquire={SECRET}"), "");
        node.managed("PUT", "acl/token", &linked);
        // In the place of a name, the audit log hides a secret that its node knows.
        node.send("GET", "agent/services", &[&token_header()], "");
        node.managed("GET", &format!("catalog/node/{SECRET}?dc={SECRET}"), "");
        for secret in [SECRET, RECOVERY] {
            node.managed("PUT", &format!("kv/app/{secret}"), "");
            node.managed("GET", &format!("catalog/node/old{secret}.1?dc=x{secret}&{secret}"), "");
        }
        node.events();
        node.managed("GET", "kv/the-end", "");
        let mut lines: Vec<_> = node.audit_log().lines().map(str::to_owned).collect();
        lines.extend(std::iter::repeat_with(|| node.process.logged("")).take_while(|line| !line.contains("the-end")));
        lines.retain(|line| line.contains(SECRET) || line.contains("sesame"));
        assert!(lines.is_empty(), "{}: {lines:#?}", node.name);
    }
}

#[test]
fn the_keys_and_checks_that_go_with_a_node_are_named_also_after_the_file_was_removed() {
    let server = server("");
    server.managed("PUT", "catalog/register", r#"{"Node": "db", "Address": "127.0.0.1", "Check": {"Name": "disk"}}"#);
    let session = server.managed("PUT", "session/create", r#"{"Node": "db", "NodeChecks": [], "Behavior": "delete"}"#);
    let session: Value = session.text().parse().unwrap();
    let session = session["ID"].as_str().unwrap();
    server.managed("PUT", &format!("kv/app/lock?acquire={session}"), "");
    server.events();

    fs::remove_dir_all(server.path("log")).unwrap();
    server.managed("PUT", "catalog/deregister", r#"{"Node": "db"}"#);
    let expected = format!(
        r#""targets":["deregister db"],"affected":["key app/lock","node db","session {session}","check db/disk"]"#
    );
    let read = || fs::read_to_string(server.path("log/audit.json")).unwrap_or_default();
    until("the event in a new file", read, |log| log.contains(&expected));
}
