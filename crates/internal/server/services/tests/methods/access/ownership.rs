//! Writes that name one record and would change another. Each is refused before the log.
use proconsul_state::{Entry, Peer, WatchSet};
use serde_json::{Value, json};

use super::harness::{Harness, ROOT, Request, may_write, on_n1, step, txn, typed, uuid};

const SESSION: &str = "5e550000-0000-4000-8000-000000000000";
const DENIED: &str = "Permission denied";
const WRITE_VERBS: [&str; 4] = ["set", "cas", "delete", "delete-cas"];

/// The node `n1` with the services `db` and `web`, a check of `db` and one of its own, and a session that locks a key; and the node
/// `mine` of the peer `p`. There is a token for each of some services and nodes, with that name as its secret.
pub(super) fn fixture() -> Harness {
    let server = Harness::new();
    for name in ["web", "db", "DB"] {
        server.token(name, &may_write("service", name));
    }
    for name in ["n1", "N1", "mine"] {
        server.token(name, &(may_write("node", name) + &may_write("session", name)));
    }
    let checks = [("db-up", "db"), ("alive", "")]
        .map(|(id, service)| json!({"Node": "n1", "CheckID": id, "ServiceID": service, "Status": "passing"}));
    for name in ["db", "web"] {
        let mut request = n1();
        (request["Service"], request["Checks"]) = (service(name, name), json!(checks));
        server.store(Entry::Register(typed(&request)));
    }
    let session = json!({"ID": SESSION, "Node": "n1", "Behavior": "delete", "NodeChecks": ["alive"]});
    server.store(Entry::Session(typed(&json!({"Op": "create", "Session": session}))));
    server.store(Entry::Kvs(typed(&json!({"Op": "lock", "DirEnt": {"Key": "locked", "Session": SESSION}}))));
    let check = json!({"Node": "mine", "CheckID": "c"});
    let imported = json!({"Node": "mine", "PeerName": "p", "Service": service("web", "web"), "Check": check});
    server.store(Entry::Register(typed(&imported)));
    server
}

pub(super) fn n1() -> Value {
    json!({"ID": uuid(1), "Node": "n1", "Address": "10.0.0.1"})
}

pub(super) fn service(id: &str, name: &str) -> Value {
    json!({"ID": id, "Service": name})
}

pub(super) fn check(id: &str, service_id: &str, service_name: &str) -> Value {
    json!({"Node": "n1", "CheckID": id, "ServiceID": service_id, "ServiceName": service_name, "Status": "critical"})
}

pub(super) fn deregister(field: &str, id: &str) -> Request {
    ("Catalog.Deregister", json!({"Node": "n1", field: id}))
}

pub(super) async fn assert_denied(server: &Harness, token: &str, request: Request) {
    let text = server.refusal(token, &request).await;
    assert!(text.starts_with(DENIED), "{token}: {request:?}: {text}");
}

pub(super) async fn assert_changes(server: &Harness, token: &str, request: Request) {
    let before = server.tables();
    server.call(token, &request).await.unwrap_or_else(|text| panic!("{token}: {request:?}: {text}"));
    assert!(before.tables != server.tables().tables, "{token}: {request:?} changes nothing");
}

#[tokio::test]
async fn an_instance_is_written_only_by_its_service() {
    let server = fixture();
    for id in ["db", "DB"] {
        for (token, name) in [("", "consul"), ("web", "consul"), ("web", "web"), ("DB", "DB"), ("n1", "db")] {
            for verb in WRITE_VERBS {
                assert_denied(&server, token, txn([step("Service", verb, service(id, name))])).await;
            }
            assert_denied(&server, token, on_n1("Service", service(id, name))).await;
        }
        for token in ["", "web", "DB", "N1"] {
            assert_denied(&server, token, deregister("ServiceID", id)).await;
        }
    }
    assert_denied(&server, "", txn([step("Service", "set", service("new", "consul"))])).await;
    assert_changes(&server, "web", txn([step("Service", "delete", service("web", "web"))])).await;
}

#[tokio::test]
async fn a_check_is_written_only_by_the_owner_of_its_instance_or_node() {
    let server = fixture();
    for (token, check) in [
        ("web", check("db-up", "db", "web")),
        ("web", check("new", "db", "web")),
        ("web", check("db-up", "web", "web")),
        ("web", check("DB-UP", "web", "web")),
        ("web", check("alive", "web", "web")),
        ("n1", check("db-up", "", "")),
    ] {
        for verb in &WRITE_VERBS[..if check["CheckID"] == "new" { 2 } else { 4 }] {
            assert_denied(&server, token, txn([step("Check", verb, check.clone())])).await;
        }
        assert_denied(&server, token, on_n1("Check", check)).await;
    }
    // The leader would remove the node, which is no gossip member.
    assert_denied(&server, "web", on_n1("Check", check("serfHealth", "web", "web"))).await;
    assert_denied(&server, "web", txn([step("Check", "set", check("serfHealth", "web", "web"))])).await;
    // The check keeps the name that its instance had.
    assert_changes(&server, ROOT, on_n1("Service", service("db", "web"))).await;
    assert_denied(&server, "db", deregister("CheckID", "db-up")).await;
    assert_denied(&server, "db", txn([step("Check", "delete", check("db-up", "db", "db"))])).await;
    assert_changes(&server, "web", deregister("CheckID", "db-up")).await;
}

#[tokio::test]
async fn a_node_is_not_taken_over_by_its_id_or_in_other_letter_case() {
    let server = fixture();
    for id in [uuid(1), uuid(1).to_uppercase()] {
        let node = json!({"ID": id, "Node": "mine", "Address": "10.0.0.2"});
        assert_denied(&server, "mine", ("Catalog.Register", node.clone())).await;
        assert_denied(&server, "mine", ("Catalog.Register", json!({"ID": id, "Node": "mine", "SkipNodeUpdate": true})))
            .await;
        for verb in ["set", "cas"] {
            assert_denied(&server, "mine", txn([step("Node", verb, node.clone())])).await;
        }
    }
    let node = json!({"Node": "N1", "Address": "10.0.0.2"});
    for verb in WRITE_VERBS {
        assert_denied(&server, "N1", txn([step("Node", verb, node.clone())])).await;
    }
    let point = json!({"Vec": vec![0.1; 8], "Error": 1.5, "Height": 0.1});
    for request in [
        ("Catalog.Register", node.clone()),
        ("Catalog.Deregister", node),
        ("Catalog.Register", json!({"Node": "N1", "SkipNodeUpdate": true, "Check": {"CheckID": "new"}})),
        ("Session.Apply", json!({"Op": "create", "Session": {"Node": "N1"}})),
        ("Coordinate.Update", json!({"Node": "N1", "Coord": point})),
    ] {
        assert_denied(&server, "N1", request).await;
    }
    // Reads find a node by a prefix of its id, but the state store would create a node of that name.
    let by_prefix = json!({"ID": uuid(1), "Node": "abcdef", "SkipNodeUpdate": true});
    assert_denied(&server, "", ("Catalog.Register", by_prefix)).await;

    server.token("both", &(may_write("node", "n1") + &may_write("node", "mine")));
    assert_changes(&server, "both", ("Catalog.Register", json!({"ID": uuid(1), "Node": "mine", "Address": "a"}))).await;
}

#[tokio::test]
async fn imported_records_are_written_by_no_token() {
    let server = fixture();
    let mut requests = ["", "ServiceID", "CheckID"]
        .map(|field| ("Catalog.Deregister", json!({"Node": "mine", "PeerName": "p", field: "web"})))
        .to_vec();
    for verb in WRITE_VERBS {
        requests.push(txn([step("Node", verb, json!({"Node": "mine", "PeerName": "p"}))]));
        requests.push(txn([step("Service", verb, json!({"Service": "web", "PeerName": "p"}))]));
        requests.push(txn([step("Check", verb, json!({"Node": "mine", "CheckID": "c", "PeerName": "p"}))]));
    }
    for request in requests {
        for token in ["mine", "web", ROOT] {
            assert!(server.refusal(token, &request).await.contains("PeerName"), "{request:?}");
        }
    }
    let get = txn([step("Node", "get", json!({"Node": "mine", "PeerName": "p"}))]);
    assert_eq!(server.call("mine", &get).await.unwrap()["Results"], json!([]), "a rule covers local names only");
    assert_eq!(server.call(ROOT, &get).await.unwrap()["Results"][0]["Node"]["PeerName"], "p");
}

#[tokio::test]
async fn a_session_is_deleted_only_with_access_to_its_node() {
    let server = fixture();
    let delete = || step("Session", "delete", json!({"ID": SESSION.to_uppercase(), "Node": "mine"}));
    let get = || json!({"KV": {"Verb": "get-or-empty", "DirEnt": {"Key": "k"}}});
    for token in ["", "mine", "N1"] {
        assert_denied(&server, token, txn([delete()])).await;
        assert_denied(&server, token, txn([get(), delete()])).await;
        let mut disguised = delete();
        disguised["Intention"] = json!({"Op": "create"});
        assert_denied(&server, token, txn([disguised])).await;
    }
    assert_eq!(server.call("n1", &txn([delete()])).await.unwrap()["Results"], json!([]));
    assert_eq!(server.tables().kv_len(), 0, "a transaction of this one step ends the session as `Session.Apply` does");
    assert!(server.refusal("n1", &txn([delete()])).await.ends_with("not found"));
}

#[tokio::test]
async fn a_prefix_with_a_zero_byte_deletes_no_denied_key() {
    let server = fixture();
    server.token("keys", r#"key_prefix "" { policy = "write" } key "locked" { policy = "read" }"#);
    let tree = json!({"Key": "locked\0"});
    assert_denied(&server, "keys", ("KVS.Apply", json!({"Op": "delete-tree", "DirEnt": tree}))).await;
    assert_denied(&server, "keys", txn([json!({"KV": {"Verb": "delete-tree", "DirEnt": tree}})])).await;
}

#[tokio::test]
async fn a_config_entry_is_not_replaced_in_other_letter_case() {
    let server = fixture();
    let defaults = |name: &str| json!({"Kind": "service-defaults", "Name": name, "Protocol": "http"});
    let intention = |op: &str, name: &str| {
        let intention = json!({"SourceName": "web", "DestinationName": name, "Action": "allow"});
        ("Intention.Apply", json!({"Op": op, "Intention": intention}))
    };
    assert_changes(&server, "db", ("ConfigEntry.Apply", defaults("db"))).await;
    assert_changes(&server, "db", intention("create", "db")).await;
    let intentions = json!({"Kind": "service-intentions", "Name": "DB", "Sources": [{"Name": "*", "Action": "allow"}]});
    for entry in [defaults("DB"), intentions] {
        assert_denied(&server, "DB", ("ConfigEntry.Apply", entry.clone())).await;
        assert_denied(&server, "DB", ("ConfigEntry.Delete", entry)).await;
    }
    for op in ["create", "upsert"] {
        assert_denied(&server, "DB", intention(op, "DB")).await;
    }
}

fn sidecar(field: &str, value: Value) -> Value {
    json!({"Kind": "connect-proxy", "ID": "proxy", "Service": "web", "Port": 1, "Proxy": {"DestinationServiceName": "web", field: value}})
}

#[tokio::test]
async fn code_for_a_proxy_needs_mesh_write() {
    let server = fixture();
    server.token("mesh", &(may_write("service", "web") + r#"mesh = "write""#));
    let arguments = json!({"ProxyType": "connect-proxy", "Listener": "inbound", "Script": "x"});
    let lua = json!([{"Name": "builtin/lua", "Arguments": arguments}]);
    let upstream = |key: &str| json!([{"DestinationName": "db", "LocalBindPort": 2, "Config": {key: "{}"}}]);
    let defaults =
        |field: &str, value| ("ConfigEntry.Apply", json!({"Kind": "service-defaults", "Name": "web", field: value}));
    let gateway = |kind: &str| {
        let config = json!({"envoy_extra_static_listeners_json": "{}"});
        json!({"Kind": kind, "ID": "gate", "Service": "web", "Port": 1, "Proxy": {"Config": config}})
    };
    let mut requests = Vec::new();
    for proxy in [
        sidecar("Config", json!({"envoy_bootstrap_json_tpl": "{}"})),
        sidecar("Config", json!({"ENVOY_PUBLIC_LISTENER_JSON": "{}"})),
        sidecar("Config", json!({"envoy_local_cluster_j\u{17f}on": "{}"})),
        sidecar("Upstreams", upstream("envoy_cluster_json")),
        sidecar("Upstreams", upstream("EnvoyListenerJSON")),
        sidecar("EnvoyExtensions", lua.clone()),
        gateway("mesh-gateway"),
        gateway("terminating-gateway"),
        gateway("ingress-gateway"),
        gateway("api-gateway"),
    ] {
        requests.extend([on_n1("Service", proxy.clone()), txn([step("Service", "set", proxy)])]);
    }
    requests.push(defaults("EnvoyExtensions", lua));
    requests.push(defaults("UpstreamConfig", json!({"Defaults": {"EnvoyClusterJSON": "{}"}})));
    requests.push(defaults("UpstreamConfig", json!({"Overrides": [{"Name": "db", "EnvoyListenerJSON": "{}"}]})));
    for request in &requests {
        assert!(server.refusal("web", request).await.ends_with("'mesh:write'"), "{request:?}");
    }
    for request in &requests {
        server.call("mesh", request).await.unwrap();
    }
}

#[tokio::test]
async fn an_agent_registers_code_that_is_stored_or_comes_from_config_entries() {
    let server = fixture();
    let tracing = |text: &str| json!({"envoy_tracing_json": text, "protocol": "http"});
    let central =
        |text| ("ConfigEntry.Apply", json!({"Kind": "proxy-defaults", "Name": "global", "Config": tracing(text)}));
    let register = |text| on_n1("Service", sidecar("Config", tracing(text)));
    assert_changes(&server, "web", register("")).await;
    assert_changes(&server, ROOT, central("old")).await;
    assert_changes(&server, "web", register("old")).await;
    assert_changes(&server, ROOT, central("new")).await;
    server.call("web", &register("old")).await.unwrap();
    assert_changes(&server, "web", register("new")).await;
    assert_denied(&server, "web", register("old")).await;
}

/// The requests of an agent's anti-entropy: the node with the agent's token, a service and its checks with the service's.
#[tokio::test]
async fn an_agent_syncs_with_a_token_for_its_node_and_one_for_each_service() {
    let server = fixture();
    let with = |fields: Value| {
        let mut request = json!({"ID": uuid(2), "Node": "mine", "Address": "10.0.0.2", "NodeMeta": {"rack": "1"}});
        request.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        ("Catalog.Register", request)
    };
    let web = |skip: bool, status: &str| {
        let check = json!({"CheckID": "service:w1", "ServiceID": "w1", "Status": status});
        with(json!({"SkipNodeUpdate": skip, "Service": service("w1", "web"), "Check": check}))
    };
    let remove = |field: &str, id: &str| ("Catalog.Deregister", json!({"Node": "mine", field: id}));
    assert_denied(&server, "web", web(true, "critical")).await;
    assert_changes(&server, "mine", with(json!({}))).await;
    assert_changes(&server, "web", web(true, "critical")).await;
    assert_changes(&server, "web", web(false, "passing")).await;
    assert_changes(&server, "mine", with(json!({"SkipNodeUpdate": true, "Check": {"CheckID": "disk"}}))).await;
    assert_changes(&server, "mine", with(json!({"ID": uuid(3), "Address": "10.0.0.3"}))).await;
    assert_changes(&server, "web", web(true, "warning")).await;
    assert_changes(&server, "mine", remove("CheckID", "service:w1")).await;
    assert_changes(&server, "mine", remove("ServiceID", "w1")).await;
    server.call("mine", &remove("ServiceID", "w1")).await.unwrap();
    assert_eq!(server.refusal("web", &remove("ServiceID", "w1")).await, "Unknown service ID 'w1'");
    assert!(server.tables().node_check(Peer::LOCAL, b"mine", b"disk", &mut WatchSet::off()).1.is_some());
}

#[tokio::test]
async fn a_step_may_use_what_an_earlier_step_creates() {
    let server = fixture();
    let create = || step("Service", "set", service("w2", "web"));
    assert_changes(&server, "web", txn([create(), step("Check", "set", check("new", "w2", "web"))])).await;
    assert_denied(&server, "web", txn([create(), step("Check", "set", check("db-up", "w2", "web"))])).await;
}

#[tokio::test]
async fn a_transaction_that_this_server_refuses_is_not_appended() {
    let server = fixture();
    let set = |value: String| json!({"KV": {"Verb": "set", "DirEnt": {"Key": "k", "Value": value}}});
    for op in ["create", "update", "delete", "upsert", "delete-all"] {
        for intention in [Value::Null, json!({"ID": uuid(9)})] {
            server
                .refusal(ROOT, &txn([set("v".into()), json!({"Intention": {"Op": op, "Intention": intention}})]))
                .await;
        }
    }
    let gets = vec![json!({"KV": {"Verb": "get-tree", "DirEnt": {"Key": "k"}}}); 300];
    let text = server.refusal(ROOT, &txn([set("x".repeat(1 << 20))].into_iter().chain(gets))).await;
    assert!(text.starts_with("results of the transaction have more than"), "{text}");
}

#[tokio::test]
async fn a_route_without_a_destination_is_stored() {
    let server = fixture();
    let defaults = json!({"Kind": "service-defaults", "Name": "web", "Protocol": "http"});
    let router =
        json!({"Kind": "service-router", "Name": "web", "Routes": [{"Match": {"HTTP": {"PathPrefix": "/a"}}}]});
    for entry in [defaults, router] {
        assert_changes(&server, "web", ("ConfigEntry.Apply", entry)).await;
    }
}
