//! Lists, cached answers and parked queries under real policies.
use proconsul_backend::{Backend, Origin};
use proconsul_msgpack::{from_slice, to_vec};
use proconsul_services::{Features, ServerBackend};
use proconsul_state::Entry;
use proconsul_structs::{
    catalog::ServiceSpecificRequest,
    kvs::KeyRequest,
    methods::{catalog, kvs},
};
use proptest::{collection::vec, prelude::*, sample::select};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::server::Server;

const ID: &str = "1d000000-0000-4000-8000-000000000000";
const NAMES: [&str; 6] = ["a", "ab", "abc", "ac", "b", "ba"];

fn typed<T: DeserializeOwned>(value: &Value) -> T {
    from_slice(&to_vec(value).unwrap()).unwrap()
}

fn set_rules(server: &Server, rules: &str) {
    server.log(Entry::AclPolicySet(typed(&json!({"Policies": [{"ID": ID, "Name": "p", "Rules": rules}]}))));
}

/// Server with the token `t`, and a key, a node and an instance of `web` for each of [`NAMES`].
fn guarded(rules: &str, change: impl FnOnce(&mut Features)) -> Server {
    let mut features = Features::default();
    (features.acl.enabled, features.acl.default_allow) = (true, false);
    change(&mut features);
    let server = Server::with_features(features);
    set_rules(&server, rules);
    server.log(Entry::AclTokenSet(typed(
        &json!({"Tokens": [{"AccessorID": ID, "SecretID": "t", "Policies": [{"ID": ID}]}]}),
    )));
    for name in NAMES {
        put(&server, name);
        let service = json!({"ID": "web", "Service": "web", "Tags": ["x".repeat(1000)], "Connect": {"Native": true}});
        server.log(Entry::Register(typed(&json!({"Node": name, "Address": "10.0.0.1", "Service": service}))));
    }
    server
}

fn put(server: &Server, key: &str) {
    server.log(Entry::Kvs(typed(&json!({"Op": "set", "DirEnt": {"Key": key}}))));
}

/// Calls a method with the token `t`; null if it is refused.
async fn ask(server: &Server, method: &str, mut request: Value) -> Value {
    request["Token"] = "t".into();
    match server.call(method, &to_vec(&request).unwrap()).await {
        crate::Called::Replied(reply) => from_slice(&reply).unwrap(),
        _ => Value::Null,
    }
}

fn names(list: &Value, pointer: &str) -> Vec<Value> {
    list.as_array().into_iter().flatten().map(|item| item.pointer(pointer).unwrap().clone()).collect()
}

async fn lists_equal_single_reads(rules: &str, default_allow: bool) {
    let server =
        guarded(&format!(r#"service "web" {{ policy = "read" }} {rules}"#), |it| it.acl.default_allow = default_allow);
    let (mut keys, mut nodes) = (Vec::new(), Vec::new());
    for name in NAMES {
        keys.extend(names(&ask(&server, "KVS.Get", json!({"Key": name})).await["Entries"], "/Key"));
        nodes.extend(
            ask(&server, "Catalog.NodeServices", json!({"Node": name}))
                .await
                .pointer("/NodeServices/Node/Node")
                .cloned(),
        );
    }
    for (method, list, pointer, readable) in [
        ("KVS.List", "Entries", "/Key", &keys),
        ("KVS.ListKeys", "Keys", "", &keys),
        ("Catalog.ListNodes", "Nodes", "/Node", &nodes),
        ("Catalog.ServiceNodes", "ServiceNodes", "/Node", &nodes),
        ("Health.ServiceNodes", "Nodes", "/Node/Node", &nodes),
        ("Internal.NodeDump", "Dump", "/Node", &nodes),
    ] {
        let answer = ask(&server, method, json!({"ServiceName": "web"})).await;
        assert_eq!(names(&answer[list], pointer), *readable, "{method}");
        assert_eq!(answer["ResultsFilteredByACLs"], readable.len() < NAMES.len(), "{method}");
    }
    // Each node adds a tag to `web`, and an instance of a service that the token may read only by default.
    for name in NAMES {
        for service in [json!({"ID": "web", "Service": "web", "Tags": [name]}), json!({"ID": "db", "Service": "db"})] {
            server.log(Entry::Register(typed(&json!({"Node": name, "Address": "10.0.0.1", "Service": service}))));
        }
    }
    let answer = ask(&server, "Catalog.ListServices", json!({})).await;
    assert_eq!(names(&answer["Services"]["web"], ""), nodes);
    assert_eq!(answer["Services"].get("db").is_some(), default_allow && !nodes.is_empty());
    assert_eq!(answer["ResultsFilteredByACLs"], nodes.len() < NAMES.len() || !default_allow);
}

fn rule() -> impl Strategy<Value = String> {
    let blocks = select(&["key", "key_prefix", "node", "node_prefix"][..]);
    (blocks, select(&["", "a", "ab", "b"][..]), select(&["deny", "read", "write"][..]))
        .prop_map(|(block, name, level)| format!("{block} {name:?} {{ policy = {level:?} }}\n"))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]
    #[test]
    fn a_filtered_list_has_what_may_be_read_one_by_one(rules in vec(rule(), 0..8), default_allow: bool) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(lists_equal_single_reads(&rules.concat(), default_allow));
    }
}

const CATALOG: &str = r#"service "web" { policy = "read" } node_prefix "" { policy = "read" }"#;

#[tokio::test]
async fn a_cached_answer_ends_with_the_rights_that_it_was_made_for() {
    let server = guarded(CATALOG, |_| ());
    let count =
        async || names(&ask(&server, "Health.ServiceNodes", json!({"ServiceName": "web"})).await["Nodes"], "").len();
    assert_eq!([count().await, count().await], [6, 6]);
    assert_eq!(server.counts().await.reused, 1);
    set_rules(&server, &format!(r#"{CATALOG} node "a" {{ policy = "deny" }}"#));
    assert_eq!([count().await, count().await], [5, 5]);
    server.log(Entry::AclPolicyDelete(typed(&json!({"PolicyIDs": [ID]}))));
    assert_eq!(count().await, 0);
}

#[tokio::test(start_paused = true)]
async fn parked_queries_follow_a_change_of_rights() {
    let server = guarded(&format!(r#"{CATALOG} key_prefix "" {{ policy = "read" }}"#), |_| ());
    let index = server.store().snapshot().index;
    let request = json!({"Key": "a", "ServiceName": "web", "Connect": true, "Token": "t", "MinQueryIndex": index});
    let (key, service): (KeyRequest, ServiceSpecificRequest) = (typed(&request), typed(&request));
    let change = async {
        assert_eq!(server.counts().await.parked, 3);
        set_rules(&server, r#"key "ab" { policy = "read" }"#);
        assert_eq!(server.counts().await.parked, 1, "two have lost their access");
        put(&server, "a-secret");
    };
    let backend = ServerBackend::of(server.services());
    let (one, list, mesh, ()) = tokio::join!(
        backend.call::<kvs::Get>(Origin::local(), key.clone()),
        backend.call::<kvs::List>(Origin::local(), key),
        backend.call::<catalog::ServiceNodes>(Origin::local(), service),
        change
    );
    assert!(one.unwrap_err().to_string().ends_with("lacks permission 'key:read' on \"a\""));
    assert_eq!(list.unwrap().entries.unwrap().iter().map(|entry| entry.key.to_string()).collect::<Vec<_>>(), ["ab"]);
    assert_eq!(mesh.unwrap().service_nodes, None);
}

#[tokio::test]
async fn a_list_of_keys_needs_its_own_level_on_request() {
    let rules = r#"key_prefix "" { policy = "read" } key_prefix "b" { policy = "list" }"#;
    let server = guarded(rules, |features| features.acl.enable_key_list_policy = true);
    for method in ["KVS.List", "KVS.ListKeys"] {
        assert!(ask(&server, method, json!({"Key": "a", "Prefix": "a"})).await.is_null());
        assert!(ask(&server, method, json!({"Key": "b", "Prefix": "b"})).await.is_object());
    }
}

#[tokio::test]
async fn some_bad_arguments_are_named_before_an_unknown_token() {
    let server = guarded("", |_| ());
    let bad_filter = || json!({"Node": "a", "ServiceName": "web", "Filter": "=="});
    for (methods, mut request, expected) in [
        ("Catalog.Deregister Catalog.NodeServices Catalog.NodeServiceList", json!({}), "Must provide node"),
        ("Catalog.ServiceNodes Health.ServiceNodes", json!({}), "Must provide service name"),
        ("Internal.GatewayServiceDump Internal.ServiceGateways", json!({}), "Must provide gateway name"),
        ("Catalog.ListNodes Catalog.NodeServices Health.ChecksInState", bad_filter(), "boolean expression"),
        ("Health.NodeChecks Health.ServiceChecks", bad_filter(), "boolean expression"),
        ("Catalog.Register", json!({"PeerName": "p"}), "PeerName"),
        ("Catalog.ListServices", json!({"PeerName": "p"}), "imported from a peer"),
        ("Coordinate.Update", json!({}), "invalid coordinate"),
        ("Intention.Check", json!({}), "Check must be specified"),
        ("Session.Apply", json!({"Op": "create"}), "Must provide Node"),
        ("Catalog.Register Catalog.ServiceNodes Health.ServiceNodes", bad_filter(), "ACL not found"),
        ("Catalog.Deregister", json!({"Datacenter": "dc9"}), "No path to datacenter"),
    ] {
        request["Token"] = "unknown".into();
        for method in methods.split(' ') {
            let crate::Called::Refused(fault) = server.call(method, &to_vec(&request).unwrap()).await else {
                panic!("{method} is answered");
            };
            assert!(fault.to_string().contains(expected), "{method}: {fault}");
        }
    }
}

#[tokio::test]
async fn a_dry_run_sees_every_call() {
    let server = guarded("", |features| features.acl.dry_run = true);
    for _ in 0..2 {
        assert!(ask(&server, "Health.ServiceNodes", json!({"ServiceName": "web"})).await["Nodes"][5].is_object());
    }
    assert_eq!(server.counts().await.reused, 0);
}
