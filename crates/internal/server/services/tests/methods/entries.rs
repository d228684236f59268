//! Config entries and intentions.
mod generated; // random sets of entries
mod intentions; // single intentions
mod leader_task; // first entries, migration and replication

use proconsul_msgpack::{from_slice, to_vec};
use proconsul_services::Features;
use proconsul_state::Entry;
use proconsul_structs::{
    METHODS,
    json::{self, Form},
    registry,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::server::{Called, Server};

const ID: &str = "1d000000-0000-4000-8000-000000000000";

fn typed<T: DeserializeOwned>(value: &Value) -> T {
    from_slice(&to_vec(value).unwrap()).unwrap()
}

fn server() -> Server {
    Server::with_features(Features::default())
}

/// Server under default deny. Calls have the rights of the last [`grant`].
fn guarded() -> Server {
    let mut features = Features::default();
    (features.acl.enabled, features.acl.default_allow) = (true, false);
    let server = Server::with_features(features);
    grant(&server, r#"mesh = "write" service_prefix "" { policy = "write" intentions = "write" }"#);
    server.log(Entry::AclTokenSet(typed(
        &json!({"Tokens": [{"AccessorID": ID, "SecretID": "t", "Policies": [{"ID": ID}]}]}),
    )));
    server
}

fn grant(server: &Server, rules: &str) {
    server.log(Entry::AclPolicySet(typed(&json!({"Policies": [{"ID": ID, "Name": "p", "Rules": rules}]}))));
}

/// Calls a method. The reply of a query that waits is null.
async fn ask(server: &Server, method: &str, mut request: Value) -> Result<Value, String> {
    let row = METHODS.iter().find(|row| row.name == method).unwrap();
    let shape = |name| registry::find(name).map_or(proconsul_msgpack::Shape::Any, |row| (row.shape)());
    request["Token"] = "t".into();
    match server.call(method, &json::to_wire(shape(row.arg), Form::Wire, &request).unwrap()).await {
        Called::Replied(reply) => Ok(json::from_wire(shape(row.reply), Form::Wire, &reply).unwrap()),
        Called::Refused(fault) => Err(fault.to_string()),
        Called::Parked(hold) => {
            server.keep(hold);
            Ok(Value::Null)
        }
    }
}

async fn write(server: &Server, entry: Value) -> Result<Value, String> {
    ask(server, "ConfigEntry.Apply", json!({"Entry": entry})).await
}

async fn delete(server: &Server, kind: &str, name: &str) -> Result<Value, String> {
    ask(server, "ConfigEntry.Delete", json!({"Entry": {"Kind": kind, "Name": name}})).await
}

async fn read(server: &Server, kind: &str, name: &str) -> Result<Value, String> {
    Ok(ask(server, "ConfigEntry.Get", json!({"Kind": kind, "Name": name})).await?["Entry"].take())
}

fn defaults(name: &str, protocol: &str) -> Value {
    json!({"Kind": "service-defaults", "Name": name, "Protocol": protocol})
}

fn allowing(source: &str, destination: &str) -> Value {
    json!({"Kind": "service-intentions", "Name": destination, "Sources": [{"Name": source, "Action": "allow"}]})
}

fn column(list: &Value, field: &str) -> Vec<Value> {
    list.as_array().into_iter().flatten().map(|item| item[field].clone()).collect()
}

#[tokio::test]
async fn check_and_set_guards_changes_and_an_idle_write_skips_the_log() {
    let server = server();
    let checked = async |method, op, protocol, index: u64| {
        let mut entry = defaults("web", protocol);
        entry["ModifyIndex"] = index.into();
        ask(&server, method, json!({"Op": op, "Datacenter": "anywhere", "Entry": entry})).await.unwrap()
    };
    assert_eq!(checked("ConfigEntry.Apply", "upsert-cas", "http", 0).await, true);
    let index = server.store().snapshot().index;
    assert_eq!(checked("ConfigEntry.Apply", "upsert-cas", "HTTP", 3).await, true);
    assert_eq!(delete(&server, "service-defaults", "db").await.unwrap()["Deleted"], true);
    assert_eq!(server.store().snapshot().index, index);
    assert_eq!(checked("ConfigEntry.Apply", "upsert-cas", "grpc", 0).await, false);
    assert_eq!(checked("ConfigEntry.Delete", "delete-cas", "", 3).await["Deleted"], false);
    assert_eq!(checked("ConfigEntry.Delete", "delete-cas", "", index).await["Deleted"], true);
    assert_eq!(read(&server, "service-defaults", "web").await, Ok(Value::Null));
}

#[tokio::test]
async fn clients_write_no_status_no_bound_gateway_and_no_exports_elsewhere() {
    let server = server();
    let route = json!({"Kind": "tcp-route", "Name": "r", "Status": {"Conditions": [{"Type": "Accepted"}]}});
    ask(&server, "ConfigEntry.Apply", json!({"Op": "upsert-with-status-cas", "Entry": route})).await.unwrap();
    assert_eq!(read(&server, "tcp-route", "r").await.unwrap()["Status"], json!({"Conditions": null}));
    let bound = write(&server, json!({"Kind": "bound-api-gateway", "Name": "g"})).await;
    assert_eq!(bound.unwrap_err(), "Permission denied: only writeable by controller");
    let exports = json!({"Datacenter": "dc2", "Entry": {"Kind": "exported-services", "Name": "default"}});
    assert!(ask(&server, "ConfigEntry.Apply", exports).await.unwrap_err().contains("must not target secondary"));
    assert_eq!(server.call("ConfigEntry.Apply", &[0xc0]).await.refused(), "invalid config entry kind: ");
}

#[tokio::test]
async fn each_kind_asks_for_its_rights() {
    let server = guarded();
    write(&server, defaults("db", "tcp")).await.unwrap();
    grant(&server, r#"service "web" { policy = "write" }"#);
    write(&server, defaults("web", "tcp")).await.unwrap();
    let failover = |peer| json!({"Kind": "service-resolver", "Name": "web", "Failover": {"*": {"Targets": [{"Service": "db", "Peer": peer}]}}});
    write(&server, failover("east")).await.unwrap();
    for (refused, lacking) in [
        (write(&server, failover("")).await, "'service:read' on \"db\""),
        (write(&server, allowing("a", "web")).await, "'intention:write' on \"web\""),
        (write(&server, json!({"Kind": "ingress-gateway", "Name": "web"})).await, "'mesh:write'"),
        (delete(&server, "service-defaults", "db").await, "'service:write' on \"db\""),
        (read(&server, "service-defaults", "db").await, "'service:read' on \"db\""),
        (read(&server, "inline-certificate", "web").await, "'mesh:read'"),
        (ask(&server, "ConfigEntry.ResolveServiceConfig", json!({"Name": "db"})).await, "'service:read' on \"db\""),
    ] {
        assert!(refused.as_ref().is_err_and(|text| text.ends_with(lacking)), "{refused:?}");
    }
    for kind in ["mesh", "proxy-defaults", "jwt-provider"] {
        read(&server, kind, "any").await.unwrap();
    }
    let all = ask(&server, "ConfigEntry.ListAll", json!({})).await.unwrap();
    assert!(column(&all["Entries"], "Name") == ["web", "web"] && all["ResultsFilteredByACLs"] == true, "{all}");
}

#[tokio::test]
async fn only_service_defaults_are_filtered() {
    let server = server();
    write(&server, defaults("db", "tcp")).await.unwrap();
    let web = json!({"Kind": "service-defaults", "Name": "web", "Meta": {"a": "b"}, "Expose": {"Paths": [{"ListenerPort": 8080}]}});
    write(&server, web).await.unwrap();
    let list = async |kind, filter| ask(&server, "ConfigEntry.List", json!({"Kind": kind, "Filter": filter})).await;
    for filter in
        ["Protocol != tcp", "Meta.a == b", "Meta is not empty", "Expose.Paths.ListenerPort == 8080 and Hash != 0"]
    {
        assert_eq!(column(&list("service-defaults", filter).await.unwrap()["Entries"], "Name"), ["web"], "{filter}");
    }
    assert!(list("service-defaults", "Destination.Port == 1").await.unwrap_err().contains("is absent"));
    assert_eq!(list("mesh", "Name == a").await.unwrap_err(), "filtering not supported for config entry kind=mesh");
}

#[tokio::test]
async fn a_query_waits_through_changes_of_other_entries() {
    let upstreams: Vec<_> = (0..40).map(|at| json!({"ServiceName": {"Name": format!("u{at}")}})).collect();
    for (method, mut request, change) in [
        ("ConfigEntry.Get", json!({"Kind": "service-defaults", "Name": "db"}), defaults("db", "http")),
        ("ConfigEntry.List", json!({"Kind": "service-defaults"}), defaults("web", "http")),
        (
            "ConfigEntry.ResolveServiceConfig",
            json!({"Name": "web", "UpstreamServiceNames": upstreams}),
            defaults("u9", "http"),
        ),
        ("Intention.Match", json!({"Match": {"Type": "source", "Entries": [{"Name": "web"}]}}), allowing("*", "api")),
    ] {
        let server = server();
        write(&server, defaults("web", "tcp")).await.unwrap();
        write(&server, allowing("web", "db")).await.unwrap();
        request["MinQueryIndex"] = server.store().snapshot().index.into();
        ask(&server, method, request).await.unwrap();
        write(&server, allowing("other", "another")).await.unwrap();
        assert_eq!(server.counts().await.parked, 1, "{method}");
        write(&server, change).await.unwrap();
        server.answer().await;
    }
}

#[tokio::test]
async fn settings_that_cannot_be_resolved_are_refused() {
    let server = server();
    let large = json!({"Defaults": {"EnvoyClusterJSON": "x".repeat(1 << 18)}});
    write(&server, json!({"Kind": "service-defaults", "Name": "web", "UpstreamConfig": large})).await.unwrap();
    let resolve = async |count| {
        let request = json!({"Name": "web", "UpstreamServiceNames": vec![json!({}); count]});
        ask(&server, "ConfigEntry.ResolveServiceConfig", request).await.unwrap_err()
    };
    assert!(resolve(300).await.ends_with("too large for 300 upstreams"));
    write(&server, json!({"Kind": "proxy-defaults", "Config": {"connect_timeout_ms": "soon"}})).await.unwrap();
    assert!(resolve(0).await.starts_with("failed to parse upstream config map for proxy-defaults: 1 error(s)"));
    let wrapping = json!({"passive_health_check": {"max_failures": -1}});
    write(&server, json!({"Kind": "proxy-defaults", "Config": wrapping})).await.unwrap();
    ask(&server, "ConfigEntry.ResolveServiceConfig", json!({"Name": "web"})).await.expect("Consul takes the number");
}
