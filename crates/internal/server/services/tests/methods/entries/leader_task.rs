//! First entries, the migration of intentions, and replication.
use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use proconsul_netrpc::Registry;
use proconsul_services::{Context, Entrance, Services};
use proconsul_structs::Token;
use proconsul_types::Listener;
use tokio::time::timeout;
use tower_service::Service;

use super::{intentions::allows, *};

fn leader_task(services: &Arc<Services>) -> BoxFuture<'static, ()> {
    services.leader_tasks().into_iter().find(|(name, _)| *name == "config entries").unwrap().1
}

fn redirect(name: &str, to: &str) -> Value {
    json!({"Kind": "service-resolver", "Name": name, "Redirect": {"Service": to, "ServiceSubset": "v1"}})
}

fn with_subset(name: &str) -> Value {
    json!({"Kind": "service-resolver", "Name": name, "Subsets": {"v1": {}}})
}

#[tokio::test(start_paused = true)]
async fn first_entries_are_created_in_any_order_and_replace_nothing() {
    let mut features = Features::default();
    let entries = [redirect("a", "b"), with_subset("b"), redirect("early", "late"), defaults("db", "http")];
    features.bootstrap_entries = entries.map(|it| proconsul_entries::from_document(&typed(&it)).unwrap()).into();
    let server = Server::with_features(features);
    write(&server, defaults("db", "grpc")).await.unwrap();
    let mut running = leader_task(server.services());
    timeout(Duration::from_secs(1), &mut running).await.expect_err("one entry is refused");
    assert!(read(&server, "service-resolver", "a").await.unwrap().is_object());
    assert_eq!(read(&server, "service-defaults", "db").await.unwrap()["Protocol"], "grpc");
    write(&server, with_subset("late")).await.unwrap();
    timeout(Duration::from_secs(60), running).await.unwrap();
    assert!(read(&server, "service-resolver", "early").await.unwrap().is_object());
}

#[tokio::test(start_paused = true)]
async fn older_intentions_are_read_only_until_they_are_migrated() {
    let server = server();
    for (at, namespace, source, action) in
        [(1, "default", "web", "allow"), (2, "*", "*", "deny"), (3, "team", "api", "allow")]
    {
        let intention = json!({"ID": format!("{at}{}", &ID[1..]), "SourceNS": namespace, "SourceName": source,
            "DestinationNS": "default", "DestinationName": "db", "Action": action});
        server.log(Entry::Intention(typed(&json!({"Op": "create", "Intention": intention}))));
    }
    assert!(write(&server, allowing("a", "b")).await.unwrap_err().contains("read only while being upgraded"));
    for (origin, count) in [("legacy", 3), ("config", 2)] {
        assert!(allows(&server, "web", "db").await && !allows(&server, "api", "db").await, "{origin}");
        let listed = ask(&server, "Intention.List", json!({})).await.unwrap();
        let ids = column(&listed["Intentions"], "ID");
        assert!(listed["DataOrigin"] == origin && ids.len() == count && ids[0] == ID, "{listed}");
        timeout(Duration::from_secs(1), leader_task(server.services())).await.unwrap();
    }
    write(&server, allowing("a", "b")).await.unwrap();
}

/// Makes `copy` a secondary datacenter of `primary`. It reaches `primary` until the entrance is dropped.
fn secondary_of(primary: &Server, copy: &Server, replication_token: &str) -> (Arc<Services>, Arc<Entrance>) {
    let mut features = Features::default();
    features.acl.tokens.replication = Token::new(replication_token);
    features.primary_datacenter = "dc1".into();
    let secondary =
        Services::new(Context { datacenter: "dc2".into(), ..Context::clone(&copy.services().context) }, features);
    let mut registry = Registry::new(&METHODS, Listener::Rpc);
    primary.services().register(&mut registry, &mut Registry::new(&METHODS, Listener::Insecure));
    let methods = registry.into_service();
    let entrance: Arc<Entrance> = Arc::new(move |call| methods.clone().call(call));
    secondary.calls.connect(&entrance);
    (secondary, entrance)
}

#[tokio::test(start_paused = true)]
async fn replication_keeps_the_copies_that_its_token_may_not_read() {
    // The anonymous token is not told that its list is filtered.
    for (token, expected) in [("t", &["db", "new", "db"][..]), ("", &["db", "gone", "db"])] {
        let (primary, copy) = (guarded(), server());
        for entry in [defaults("db", "tcp"), allowing("web", "db")] {
            write(&primary, entry.clone()).await.unwrap();
            write(&copy, entry).await.unwrap();
        }
        write(&primary, defaults("new", "tcp")).await.unwrap();
        write(&copy, defaults("gone", "tcp")).await.unwrap();
        grant(&primary, r#"service_prefix "" { policy = "read" } service "db" { policy = "deny" }"#);
        let (secondary, _entrance) = secondary_of(&primary, &copy, token);
        timeout(Duration::from_millis(900), leader_task(&secondary)).await.expect_err("it never ends");
        let kinds = json!({"Kinds": ["service-defaults", "service-intentions"]});
        let copied = ask(&copy, "ConfigEntry.ListAll", kinds).await.unwrap();
        assert_eq!(column(&copied["Entries"], "Name"), expected, "{token:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_secondary_datacenter_copies_all_but_exports() {
    let (primary, copy) = (server(), server());
    let (secondary, _entrance) = secondary_of(&primary, &copy, "");
    let mut running = leader_task(&secondary);
    let mut copied = async || {
        // Shorter than the pause after a failed round.
        timeout(Duration::from_millis(900), &mut running).await.expect_err("it never ends");
        let kinds = ["exported-services", "service-defaults", "service-intentions", "service-resolver"];
        ask(&copy, "ConfigEntry.ListAll", json!({"Kinds": kinds})).await.unwrap()["Entries"].take()
    };

    write(&copy, defaults("stale", "tcp")).await.unwrap();
    let exports = json!({"Kind": "exported-services", "Name": "default"});
    for entry in [with_subset("b"), redirect("a", "b"), defaults("web", "http"), allowing("web", "db"), exports] {
        write(&primary, entry).await.unwrap();
    }
    let first = copied().await;
    assert_eq!(column(&first, "Name"), ["web", "db", "a", "b"]);
    assert_eq!(ask(&copy, "Intention.List", json!({})).await.unwrap()["DataOrigin"], "config");

    delete(&primary, "service-resolver", "a").await.unwrap();
    write(&primary, defaults("web", "grpc")).await.unwrap();
    let second = copied().await;
    assert_eq!(column(&second, "Name"), ["web", "db", "b"]);
    assert!(second[0]["Protocol"] == "grpc" && second[1] == first[1], "{second}");
}

#[tokio::test(start_paused = true)]
async fn a_gateway_has_its_status_when_its_write_returns() {
    let server = server();
    server.log(Entry::ConnectCa(typed(&json!({"Op": "set-config", "Config": {"Provider": "consul"}}))));
    tokio::spawn(server.services().leader_tasks().into_iter().find(|(name, _)| *name == "API gateways").unwrap().1);
    let listeners = json!([{"Name": "l", "Port": 80, "Protocol": "http"}]);
    write(&server, json!({"Kind": "api-gateway", "Name": "g", "Listeners": listeners})).await.unwrap();
    let written = read(&server, "api-gateway", "g").await.unwrap();
    assert_eq!(written["Status"]["Conditions"][0]["Type"], "Accepted");

    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(read(&server, "api-gateway", "g").await.unwrap(), written, "a check-and-set would fail");
}
