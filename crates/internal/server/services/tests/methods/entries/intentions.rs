//! Single intentions.
use super::*;

fn ends(source: &str, destination: &str) -> Value {
    json!({"SourceName": source, "DestinationName": destination})
}

async fn apply(server: &Server, op: &str, id: &str, mut intention: Value, action: &str) -> Result<Value, String> {
    (intention["ID"], intention["Action"]) = (id.into(), action.into());
    ask(server, "Intention.Apply", json!({"Op": op, "Intention": intention})).await
}

pub(super) async fn allows(server: &Server, source: &str, destination: &str) -> bool {
    let check = json!({"SourceName": source, "DestinationName": destination, "SourceType": "consul"});
    ask(server, "Intention.Check", json!({"Check": check})).await.unwrap()["Allowed"] == true
}

async fn matching(server: &Server, end: &str, name: &str) -> Result<Value, String> {
    Ok(ask(server, "Intention.Match", json!({"Match": {"Type": end, "Entries": [{"Name": name}]}})).await?["Matches"]
        [0]
    .take())
}

#[tokio::test]
async fn an_id_lasts_until_its_destination_is_changed_by_names() {
    let server = server();
    let id = apply(&server, "create", "", ends("web", "db"), "allow").await.unwrap();
    let id = id.as_str().unwrap();
    let get = async || {
        ask(&server, "Intention.Get", json!({"IntentionID": id})).await.map(|mut it| it["Intentions"][0].take())
    };
    let first = get().await.unwrap();
    assert_eq!(apply(&server, "update", id, ends("api", "db"), "deny").await.unwrap(), id);
    let second = get().await.unwrap();
    assert!(
        second["SourceName"] == "api" && second["CreatedAt"] == first["CreatedAt"] && second["Hash"] != first["Hash"]
    );
    assert!(
        apply(&server, "update", id, ends("api", "cache"), "deny")
            .await
            .unwrap_err()
            .contains("Cannot modify Destination")
    );
    assert!(apply(&server, "create", "", ends("", "d*"), "").await.unwrap_err().starts_with("3 errors occurred"));
    assert_eq!(apply(&server, "upsert", "", ends("web", "db"), "allow").await.unwrap(), "");
    assert_eq!(get().await.unwrap_err(), "Intention not found");
    for source in ["web", "api", "api"] {
        apply(&server, "delete", "", ends(source, "db"), "").await.unwrap();
    }
    assert_eq!(read(&server, "service-intentions", "db").await, Ok(Value::Null));
}

#[tokio::test]
async fn the_most_exact_intention_decides() {
    let server = guarded();
    assert!(!allows(&server, "web", "db").await, "the default is that of ACLs");
    for (source, destination, action) in
        [("*", "*", "allow"), ("web", "*", "deny"), ("*", "db", "allow"), ("web", "db", "deny")]
    {
        apply(&server, "upsert", "", ends(source, destination), action).await.unwrap();
        assert_eq!(allows(&server, "web", "db").await, action == "allow", "{source} => {destination}");
    }
    assert_eq!(column(&matching(&server, "destination", "db").await.unwrap(), "Precedence"), [9, 8, 6, 5]);
    assert_eq!(column(&matching(&server, "source", "api").await.unwrap(), "Precedence"), [8, 5]);
    let listed = ask(&server, "Intention.List", json!({"Filter": "Action == deny and Precedence != 9"})).await.unwrap();
    assert_eq!(column(&listed["Intentions"], "Precedence"), [6]);
}

#[tokio::test]
async fn permissions_need_http_and_deny_a_plain_connection() {
    let server = server();
    let entry = json!({"Kind": "service-intentions", "Name": "db", "Sources": [
        {"Name": "web", "Permissions": [{"Action": "allow", "HTTP": {"PathPrefix": "/"}}]},
        {"Name": "api", "Peer": "east", "Action": "deny"},
    ]});
    assert!(write(&server, entry.clone()).await.unwrap_err().contains("incompatible with L7 intentions"));
    write(&server, defaults("db", "http")).await.unwrap();
    write(&server, entry).await.unwrap();
    assert!(!allows(&server, "web", "db").await);
    assert!(allows(&server, "api", "db").await, "a peer's source is not the local one");
}

#[tokio::test]
async fn either_end_shows_an_intention_and_only_the_destination_changes_it() {
    let server = guarded();
    for (source, destination) in [("web", "db"), ("api", "web"), ("api", "db")] {
        apply(&server, "create", "", ends(source, destination), "allow").await.unwrap();
    }
    write(&server, json!({"Kind": "terminating-gateway", "Name": "web", "Services": [{"Name": "db"}]})).await.unwrap();
    grant(&server, r#"service "web" { policy = "write" intentions = "write" }"#);
    let all = ask(&server, "Intention.List", json!({})).await.unwrap();
    assert!(column(&all["Intentions"], "DestinationName") == ["web", "db"] && all["ResultsFilteredByACLs"] == true);
    let behind =
        ask(&server, "Internal.GatewayIntentions", json!({"Match": {"Entries": [{"Name": "web"}]}})).await.unwrap();
    assert_eq!(column(&behind["Intentions"], "SourceName"), ["web"]);
    let id = behind["Intentions"][0]["ID"].as_str().unwrap();
    for refused in [
        apply(&server, "delete", id, ends("api", "web"), "").await,
        apply(&server, "upsert", "", ends("web", "db"), "deny").await,
        ask(&server, "Intention.Get", json!({"Exact": ends("api", "db")})).await,
        matching(&server, "destination", "db").await,
    ] {
        assert!(refused.unwrap_err().starts_with("Permission denied"));
    }
}

#[tokio::test]
async fn incomplete_requests_and_a_server_without_a_mesh_are_refused() {
    let mut features = Features::default();
    features.connect_disabled = true;
    let (server, meshless) = (server(), Server::with_features(features));
    for (server, method, request, fault) in [
        (&server, "Intention.Match", json!({}), "Match must be specified"),
        (&server, "Intention.Match", json!({"Match": {"Entries": vec![json!({}); 1025]}}), "more than 1024"),
        (&server, "Internal.GatewayIntentions", json!({}), "Match must be specified"),
        (&server, "Internal.GatewayIntentions", json!({"Match": {}}), "Expected 1 gateway name, got 0"),
        (&server, "Intention.Get", json!({"IntentionID": "7"}), "UUID must be 36 characters"),
        (&server, "Intention.Apply", json!({"Op": "delete-all"}), "Invalid Intention operation"),
        (&server, "Intention.Apply", json!({"Op": "upsert", "Mutation": {}}), "internal only"),
        (&meshless, "Intention.List", json!({}), "Connect must be enabled"),
        (&meshless, "ConfigEntry.Apply", json!({"Entry": allowing("a", "b")}), "Connect must be enabled"),
    ] {
        assert!(ask(server, method, request).await.unwrap_err().contains(fault), "{method}: {fault}");
    }
}

#[tokio::test]
async fn a_change_by_names_leaves_the_source_of_a_peer_alone() {
    let server = server();
    let sources = json!([{"Name": "web", "Peer": "east", "Action": "deny"}, {"Name": "web", "Action": "allow"}]);
    write(&server, json!({"Kind": "service-intentions", "Name": "db", "Sources": sources})).await.unwrap();
    for op in ["upsert", "delete"] {
        assert!(apply(&server, op, "", ends("web", "db"), "allow").await.unwrap_err().contains("source of a peer"));
    }
}
