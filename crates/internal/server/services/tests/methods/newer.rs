//! Writes with fields that Consul 1.21 does not have: they are in the replies, or the write is refused by their name.
mod consul_agents; // gateways on agents that ignore such fields

use proconsul_msgpack::{Decoder, GoStr, from_slice, to_vec};
use proconsul_services::{Features, acl::initialize};
use proconsul_state::Entry;
use proconsul_structs::Token;
use serde_json::{Value, json};

use crate::server::{Called, Server};

/// Server with the management token `root`.
async fn guarded() -> Server {
    let mut features = Features::default();
    (features.acl.enabled, features.acl.default_allow) = (true, false);
    features.acl.tokens.initial_management = Token::new("root");
    let server = Server::with_features(features);
    initialize(server.services()).await.unwrap();
    server
}

/// Calls a method, as `root` unless the request has a token.
async fn call(server: &Server, method: &str, mut request: Value) -> Called {
    request.as_object_mut().unwrap().entry("Token").or_insert("root".into());
    server.call(method, &to_vec(&request).unwrap()).await
}

async fn reply(server: &Server, method: &str, request: Value) -> Value {
    let reply = call(server, method, request).await.replied();
    // Hashes are bytes, which JSON cannot hold.
    proconsul_msgpack::internal::decoding_leniently(|| from_slice(&reply)).unwrap()
}

fn entry_request(op: &str, entry: &Value) -> Vec<u8> {
    [to_vec(&entry["Kind"]).unwrap(), to_vec(&json!({"Op": op, "Entry": entry, "Token": "root"})).unwrap()].concat()
}

async fn change_entry(server: &Server, method: &str, entry: &Value) -> Called {
    server.call(method, &to_vec(&GoStr::from(entry_request("upsert", entry))).unwrap()).await
}

async fn stored_entry(server: &Server, kind: &str, name: &str) -> Value {
    entry_in(&call(server, "ConfigEntry.Get", json!({"Kind": kind, "Name": name})).await.replied())
}

/// Stores an entry without validation, as if another leader had accepted it.
fn log_entry(server: &Server, entry: &Value) {
    let logged = [vec![22], to_vec(&GoStr::from(entry_request("upsert", entry))).unwrap()].concat();
    server.log(Entry::decode(&logged).unwrap());
}

fn entry_in(reply: &[u8]) -> Value {
    let raw: GoStr = from_slice(reply).unwrap();
    let mut parts = Decoder::new(&raw);
    if parts.decode::<GoStr>().unwrap().is_empty() { Value::Null } else { parts.decode().unwrap() }
}

fn ports() -> Value {
    json!([{"Name": "http", "Port": 8080, "Default": true}, {"Name": "metrics", "Port": 9090, "Default": false}])
}

#[tokio::test]
async fn a_registration_is_served_with_its_unknown_fields() {
    let server = guarded().await;
    let service = json!({"Service": "web", "Ports": ports(), "Weights": {"Passing": 2, "Draining": 1}, "Unset": null});
    let check = json!({"CheckID": "c", "ServiceID": "web", "Definition": {"QUIC": "here"}});
    let request = json!({"Node": "n", "Address": "10.0.0.1", "Rack": "r1", "Service": service, "Check": check});
    reply(&server, "Catalog.Register", request).await;
    let (by_name, by_node) = (json!({"ServiceName": "web"}), json!({"Node": "n"}));
    for (method, request, path, expected) in [
        ("Health.ServiceNodes", &by_name, "/Nodes/0/Service/Ports", ports()),
        ("Health.ServiceNodes", &by_name, "/Nodes/0/Service/Weights/Draining", json!(1)),
        ("Health.ServiceNodes", &by_name, "/Nodes/0/Node/Rack", json!("r1")),
        ("Health.ServiceNodes", &by_name, "/Nodes/0/Checks/0/Definition/QUIC", json!("here")),
        ("Catalog.ServiceNodes", &by_name, "/ServiceNodes/0/ServicePorts", ports()),
        ("Catalog.ServiceNodes", &by_name, "/ServiceNodes/0/ServiceWeights/Draining", json!(1)),
        ("Catalog.NodeServices", &by_node, "/NodeServices/Services/web/Ports", ports()),
        ("Catalog.NodeServiceList", &by_node, "/NodeServices/Services/0/Ports", ports()),
        ("Internal.NodeInfo", &by_node, "/Dump/0/Rack", json!("r1")),
        ("Internal.NodeInfo", &by_node, "/Dump/0/Services/0/Ports", ports()),
    ] {
        assert_eq!(reply(&server, method, request.clone()).await.pointer(path), Some(&expected), "{method}{path}");
    }
}

#[tokio::test]
async fn keys_sessions_queries_and_transactions_keep_unknown_fields() {
    let server = guarded().await;
    reply(&server, "Catalog.Register", json!({"Node": "n", "Address": "10.0.0.1"})).await;
    let steps = json!([
        {"KV": {"Verb": "set", "DirEnt": {"Key": "t", "New": 1}}},
        {"Service": {"Verb": "set", "Node": "n", "Service": {"ID": "web", "Service": "web", "Ports": ports()}}},
    ]);
    let results = reply(&server, "Txn.Apply", json!({"Ops": steps})).await["Results"].take();
    assert_eq!((&results[0]["KV"]["New"], &results[1]["Service"]["Ports"]), (&json!(1), &ports()));
    let query = json!({"Name": "q", "Service": {"Service": "web", "Failover": {"New": 1}}});
    for (write, request, read, path) in [
        ("KVS.Apply", json!({"Op": "set", "DirEnt": {"Key": "k", "New": 1}}), "KVS.List", "/Entries/0/New"),
        (
            "Session.Apply",
            json!({"Op": "create", "Session": {"Node": "n", "New": 1}}),
            "Session.List",
            "/Sessions/0/New",
        ),
        (
            "PreparedQuery.Apply",
            json!({"Op": "create", "Query": query}),
            "PreparedQuery.List",
            "/Queries/0/Service/Failover/New",
        ),
    ] {
        reply(&server, write, request).await;
        assert_eq!(reply(&server, read, json!({})).await.pointer(path), Some(&json!(1)), "{write}");
    }
    let found = reply(&server, "PreparedQuery.Execute", json!({"QueryIDOrName": "q"})).await;
    assert_eq!(found["Nodes"][0]["Service"]["Ports"], ports());
}

#[tokio::test]
async fn acl_records_keep_unknown_fields_and_hash_them() {
    let server = guarded().await;
    let policy = reply(&server, "ACL.PolicySet", json!({"Policy": {"Name": "p", "New": 1}})).await;
    let grants = json!({"Name": "r", "Policies": [{"Name": "p", "New": 2}], "ServiceIdentities": [{"ServiceName": "s", "New": 3}]});
    let role = reply(&server, "ACL.RoleSet", json!({"Role": grants})).await;
    assert_eq!([&policy["New"], &role["Policies"][0]["New"], &role["ServiceIdentities"][0]["New"]], [1, 2, 3]);

    let token = reply(&server, "ACL.TokenSet", json!({"ACLToken": {"Name": "first"}})).await;
    let renamed = json!({"ACLToken": {"AccessorID": token["AccessorID"], "Name": "second"}});
    let renamed = reply(&server, "ACL.TokenSet", renamed).await;
    assert_eq!([&token["Name"], &renamed["Name"]], ["first", "second"]);
    assert_ne!(token["Hash"], renamed["Hash"], "replication compares hashes");
    let copy = json!({"ACLToken": {"AccessorID": token["AccessorID"], "Description": "a copy"}});
    assert_eq!(reply(&server, "ACL.TokenClone", copy).await["Name"], "second");
    let listed = reply(&server, "ACL.TokenList", json!({"IncludeGlobal": true, "IncludeLocal": true})).await;
    assert_eq!(listed["Tokens"].as_array().unwrap().iter().filter(|token| token["Name"] == "second").count(), 2);
}

#[tokio::test]
async fn config_entries_keep_unknown_fields_and_a_change_of_one_is_written() {
    let server = guarded().await;
    for (size, inner) in [(96, 1), (0, 1), (0, 2)] {
        let upstreams =
            json!({"Defaults": {"PassiveHealthCheck": {"Consecutive5xx": 3}, "MeshGateway": {"New": inner}}});
        let entry = json!({"Kind": "service-defaults", "Name": "web", "MaxRequestHeadersKB": size, "UpstreamConfig": upstreams});
        change_entry(&server, "ConfigEntry.Apply", &entry).await.replied();
        let stored = stored_entry(&server, "service-defaults", "web").await;
        let defaults = &stored["UpstreamConfig"]["Defaults"];
        let kept = [
            &stored["MaxRequestHeadersKB"],
            &defaults["PassiveHealthCheck"]["Consecutive5xx"],
            &defaults["MeshGateway"]["New"],
        ];
        assert_eq!(kept, [size, 3, inner]);
        let resolved = call(&server, "ConfigEntry.ResolveServiceConfig", json!({"Name": "web"})).await.replied();
        let resolved: Value = from_slice(&from_slice::<GoStr>(&resolved).unwrap()).unwrap();
        assert_eq!(resolved["ProxyConfig"]["max_request_headers_kb"], size);
    }
}

#[tokio::test]
async fn a_write_with_a_field_that_would_be_lost_is_refused_by_its_name() {
    let server = guarded().await;
    let before = server.store().snapshot().index;
    for (method, request, field) in [
        (
            "Catalog.Register",
            json!({"Node": "n", "Address": "a", "Service": {"Service": "s", "Ports": 80}}),
            "Service.Ports",
        ),
        ("Txn.Apply", json!({"Ops": [{"Lease": {"Verb": "grant"}}]}), "Ops.0.Lease"),
        ("ACL.TokenSet", json!({"ACLToken": {"Name": ["a list"]}}), "ACLToken.Name"),
        (
            "Coordinate.Update",
            json!({"Node": "n", "Coord": {"Vec": [0, 0, 0, 0, 0, 0, 0, 0], "Drift": 0.5}}),
            "Coord.Drift",
        ),
    ] {
        let text = call(&server, method, request).await.refused();
        assert!(text.contains(&format!("cannot store the field {field}: ")), "{method}: {text}");
    }
    let entry = json!({"Kind": "service-defaults", "Name": "web", "MaxRequestHeadersKB": "many"});
    assert!(change_entry(&server, "ConfigEntry.Apply", &entry).await.refused().contains("field MaxRequestHeadersKB"));
    assert_eq!(server.store().snapshot().index, before);
    let with_option = json!({"Op": "set", "DirEnt": {"Key": "k", "Unset": false}, "TraceID": "7"});
    assert_eq!(reply(&server, "KVS.Apply", with_option).await, false);
}

#[tokio::test]
async fn unknown_fields_change_a_node_only_with_permission_to_write_it() {
    let server = guarded().await;
    reply(
        &server,
        "ACL.PolicySet",
        json!({"Policy": {"Name": "web", "Rules": "service \"web\" { policy = \"write\" }"}}),
    )
    .await;
    let token = reply(&server, "ACL.TokenSet", json!({"ACLToken": {"Policies": [{"Name": "web"}]}})).await;
    for (token, rack, expected) in
        [(&json!("root"), "a", "a"), (&token["SecretID"], "b", "a"), (&json!("root"), "c", "c")]
    {
        let request =
            json!({"Node": "n", "Address": "10.0.0.1", "Rack": rack, "Service": {"Service": "web"}, "Token": token});
        reply(&server, "Catalog.Register", request).await;
        assert_eq!(reply(&server, "Catalog.ListNodes", json!({})).await["Nodes"][0]["Rack"], expected);
    }
}

#[tokio::test]
async fn an_entry_of_a_newer_kind_is_served_and_deleted_but_not_written() {
    let server = guarded().await;
    let entry = json!({"Kind": "rate-limit", "Name": "global", "Config": {"ReadRate": 1.5}});
    let text = change_entry(&server, "ConfigEntry.Apply", &entry).await.refused();
    assert!(text.contains("rate-limit") && text.contains("does not enforce"), "{text}");
    log_entry(&server, &entry);
    assert_eq!(stored_entry(&server, "rate-limit", "global").await["Config"], entry["Config"]);

    reply(&server, "ACL.PolicySet", json!({"Policy": {"Name": "mesh", "Rules": "mesh = \"write\""}})).await;
    let token = reply(&server, "ACL.TokenSet", json!({"ACLToken": {"Policies": [{"Name": "mesh"}]}})).await;
    let fields = to_vec(&json!({"Op": "delete", "Entry": entry, "Token": token["SecretID"]})).unwrap();
    let request = to_vec(&GoStr::from([to_vec("rate-limit").unwrap(), fields].concat())).unwrap();
    assert!(server.call("ConfigEntry.Delete", &request).await.refused().contains("'operator:write'"));
    change_entry(&server, "ConfigEntry.Delete", &entry).await.replied();
    assert_eq!(stored_entry(&server, "rate-limit", "global").await, Value::Null);
}

#[tokio::test]
async fn a_login_names_its_token_by_the_format_of_the_auth_method() {
    const KEY: &str = "-----BEGIN PUBLIC KEY-----
MCowBQYDK2VwAyEAqgErACud64RcS7S6xk4XnH7bfMFd/dbOpdobRJ+07/8=
-----END PUBLIC KEY-----";
    // Signed with that key for the subject `web`, valid until 2100.
    const JWT: &str = "eyJhbGciOiJFZERTQSJ9.eyJuYmYiOjEsImV4cCI6NDEwMjQ0NDgwMCwic3ViIjoid2ViIn0.\
        jN-WpxXkgdkvb-6pxsCU1Qxi_eAh4KcbJE-pDDT0-D2CIvHFHpalclzIXXdz4OR5QSSx5Hf3GWB3Q8OQMZ7SAQ";
    let server = guarded().await;
    let method = |format: &str| {
        let config = json!({"JWTValidationPubKeys": KEY, "ClaimMappings": {"sub": "name"}});
        json!({"AuthMethod": {"Name": "m", "Type": "jwt", "Config": config, "TokenNameFormat": format}})
    };
    assert!(call(&server, "ACL.AuthMethodSet", method("${missing}")).await.refused().contains("TokenNameFormat"));
    let format = "${auth_method_type}-${auth_method_name}-${value.name}";
    assert_eq!(reply(&server, "ACL.AuthMethodSet", method(format)).await["TokenNameFormat"], format);
    let rule = json!({"AuthMethod": "m", "BindType": "service", "BindName": "web", "New": 1});
    assert_eq!(reply(&server, "ACL.BindingRuleSet", json!({"BindingRule": rule})).await["New"], 1);
    let login = json!({"Auth": {"AuthMethod": "m", "BearerToken": JWT, "Option": 1}, "Token": ""});
    let token = reply(&server, "ACL.Login", login.clone()).await;
    let number = token["Name"].as_str().and_then(|name| name.strip_prefix("jwt-m-web-"));
    assert!(number.is_some_and(|number| number.parse::<u64>().is_ok()), "{}", token["Name"]);
    reply(&server, "ACL.AuthMethodSet", method("")).await;
    assert_eq!(reply(&server, "ACL.Login", login).await["Name"], Value::Null);
}
