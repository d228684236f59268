//! Letter case gives no access.
use serde_json::{Value, json};

use super::{Node, REGISTER, ROOT, external, rule};
use crate::support::{out, run};

/// Returns a token that is denied `db` by a rule, and a token that is only granted `DB`.
fn outsiders(server: &Node) -> [String; 2] {
    let nodes = rule("node_prefix", "", "read");
    [
        server.token(&[nodes.clone(), rule("service_prefix", "", "write"), rule("service", "db", "deny")]),
        server.token(&[nodes, rule("service", "DB", "write"), rule("service", "proxy", "read")]),
    ]
}

fn intentions(name: &str, source: &str) -> Value {
    json!({"Kind": "service-intentions", "Name": name, "Sources": [{"Name": source, "Action": "allow"}]})
}

#[test]
fn other_case_adds_no_instance() {
    let server = Node::server();
    let [denied, other] = outsiders(&server);
    server.put(ROOT, "catalog/register", &external("Service", &json!({"Service": "db"})));
    for node in [&server, &server.client()] {
        node.assert_refused(&denied, REGISTER, &json!({"Name": "DB"}), "Permission denied");
        node.assert_refused(&other, REGISTER, &json!({"Name": "DB"}), r#"'service:write' on "db""#);
        assert_eq!(node.read("agent/services"), json!({}));
    }
    assert_eq!(server.read("health/service/db").as_array().unwrap().len(), 1);
}

#[test]
fn other_case_opens_no_sidecar() {
    let server = Node::server();
    server.put(ROOT, REGISTER, &json!({"Name": "db"}));
    for token in outsiders(&server) {
        server.assert_refused(&token, "config", &intentions("DB", "caller"), "Permission denied");
        let exact = "connect/intentions/exact?source=caller&destination=DB";
        server.assert_refused(&token, exact, &json!({"Action": "allow"}), "Permission denied");
    }
    assert_eq!(server.read("connect/intentions"), json!([]));
}

#[test]
fn other_case_reads_no_entry() {
    let server = Node::server();
    let meta = json!({"note": "confidential"});
    let proxy = json!({"Service": "proxy", "Kind": "connect-proxy", "Port": 1, "Meta": meta, "Proxy": {"DestinationServiceName": "db"}});
    server.put(ROOT, "catalog/register", &external("Service", &proxy));
    let instance =
        json!({"Node": "alone", "Address": "127.0.0.1", "Service": {"ID": "DB", "Service": "db", "Meta": meta}});
    server.put(ROOT, "catalog/register", &instance);
    server.put(ROOT, "config", &json!({"Kind": "service-defaults", "Name": "db", "Meta": meta}));
    server.put(ROOT, "config", &intentions("db", "confidential"));
    let linked = json!([{"Name": "proxy", "SNI": "confidential"}]);
    server.put(ROOT, "config", &json!({"Kind": "terminating-gateway", "Name": "db", "Services": linked}));
    let tokens = outsiders(&server);
    for node in [&server, &server.client()] {
        for path in [
            "config/service-defaults/DB",
            "config/service-intentions/DB",
            "connect/intentions/match?by=destination&name=DB",
            "discovery-chain/DB",
            "discovery-chain/DB?cached",
            "catalog/gateway-services/DB",
            "catalog/service/DB",
            "catalog/connect/DB",
            "catalog/node/alone",
            "health/service/DB",
            "health/connect/DB",
        ] {
            let sees = |token: &str| node.get(token, path).text().contains("confidential");
            assert_eq!([ROOT, &tokens[0], &tokens[1]].map(sees), [true, false, false], "{path}");
        }
    }
    let other_node = server.token(&[rule("node", "ALONE", "read")]);
    assert_eq!(server.get(&other_node, "coordinate/node/ALONE").status, 403);
}

#[test]
fn an_earlier_spelling_locks_no_owner_out_and_the_doctor_lists_both() {
    let server = Node::server();
    let [other, owner] = ["DB", "db"].map(|name| server.token(&[rule("service", name, "write")]));
    let doctor = || out(&run(&["doctor", "cluster", "--server", &server.running.address.to_string(), "--token", ROOT]));
    server.put(&other, REGISTER, &json!({"Name": "DB", "Check": {"TTL": "1h"}}));
    server.put(&other, "config", &intentions("DB", "caller"));
    assert!(!doctor().contains("letter case"));
    server.put(&owner, REGISTER, &json!({"Name": "db", "Check": {"TTL": "1h"}}));
    super::until("the owner's instance", || server.read("catalog/service/db")[0]["ServiceName"] == "db");
    assert_eq!(server.get(&owner, "connect/intentions/match?by=destination&name=db").status, 200);
    let report = doctor();
    assert!(report.contains(r#""DB" and "db""#), "{report}");
    server.put(&owner, "config", &intentions("db", "web"));
}
