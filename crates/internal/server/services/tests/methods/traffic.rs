//! Discovery chains, topology, prepared queries and federation states.
mod chains; // discovery chains and topology
mod federation; // federation states and their leader tasks
mod queries; // prepared queries

use proconsul_msgpack::{from_slice, to_vec};
use proconsul_services::Features;
use proconsul_state::Entry;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::server::{Called, Server};

fn typed<T: DeserializeOwned>(value: Value) -> T {
    from_slice(&to_vec(&value).unwrap()).unwrap()
}

/// Server with a trust domain, which frees virtual addresses as a cluster does.
fn server_with(change: impl FnOnce(&mut Features)) -> Server {
    let mut features = Features::default();
    change(&mut features);
    let server = Server::with_features(features);
    let config = json!({"Provider": "consul", "ClusterID": "11111111-2222-3333-4444-555555555555"});
    server.log(Entry::ConnectCa(typed(json!({"Op": "set-config", "Config": config}))));
    for key in ["virtual-ips", "virtual-ips-term-gateway"] {
        server.log(Entry::SystemMetadata(typed(json!({"Op": "upsert", "Entry": {"Key": key, "Value": "true"}}))));
    }
    server
}

fn open() -> Server {
    server_with(|_| ())
}

/// Server under default deny. The token `root` has every right that these tests need, and `own` has the rules.
fn guarded(rules: &str) -> Server {
    let server = server_with(|it| (it.acl.enabled, it.acl.default_allow) = (true, false));
    let all = ["node", "service", "query", "session"].map(|kind| format!(r#"{kind}_prefix "" {{ policy = "write" }}"#));
    let all = format!(r#"acl = "write" operator = "write" {}"#, all.join(" "));
    for (number, name, rules) in [(1, "root", &*all), (2, "own", rules)] {
        let id = format!("{number}0000000-0000-4000-8000-000000000000");
        server.log(Entry::AclPolicySet(typed(json!({"Policies": [{"ID": id, "Name": name, "Rules": rules}]}))));
        let token = json!({"AccessorID": id, "SecretID": name, "Policies": [{"ID": id}]});
        server.log(Entry::AclTokenSet(typed(json!({"Tokens": [token]}))));
    }
    server
}

/// Reply of a call, or the text of its error.
fn outcome(called: Called) -> Value {
    match called {
        Called::Refused(fault) => fault.to_string().into(),
        other => from_slice(&other.replied()).unwrap(),
    }
}

async fn ask(server: &Server, method: &str, request: Value) -> Value {
    outcome(server.call(method, &to_vec(&request).unwrap()).await)
}

/// Parks a query at the index of its present answer.
async fn park(server: &Server, method: &str, mut request: Value) {
    request["MinQueryIndex"] = ask(server, method, request.clone()).await["Index"].clone();
    let Called::Parked(hold) = server.call(method, &to_vec(&request).unwrap()).await else {
        panic!("{method} does not wait")
    };
    server.keep(hold);
}

async fn woken(server: &Server) -> Value {
    from_slice(&to_vec(&server.answer().await).unwrap()).unwrap()
}

fn register(server: &Server, node: &str, mut service: Value) {
    service["ID"] = service["Service"].clone();
    server.log(Entry::Register(typed(json!({"Node": node, "Address": format!("{node}.test"), "Service": service}))));
}

/// One text of each item of a list.
fn texts<'a>(list: &'a Value, pointer: &str) -> Vec<&'a str> {
    list.as_array().into_iter().flatten().map(|item| item.pointer(pointer).unwrap().as_str().unwrap()).collect()
}

#[track_caller]
fn assert_says(outcome: &Value, words: &str) {
    assert!(outcome.as_str().is_some_and(|text| text.contains(words)), "{outcome} lacks {words}");
}
