//! Tokens, policies and roles, and the leader tasks that keep them.
use std::time::Duration;

use proconsul_msgpack::{Time, to_vec};
use proconsul_services::{Features, acl::initialize};
use proconsul_state::{Entry, Snapshot, WatchSet};
use proconsul_structs::{
    METHODS, Token,
    acl::{AclToken, AclTokenBatchSetRequest},
    json::{Form, from_wire},
    methods, registry,
};
use serde_json::{Value, json};
use tokio::{task::JoinSet, time::sleep};

use crate::server::{Called, Server};

const ID: &str = "1d000000-0000-4000-8000-000000000000";
const MANAGEMENT_POLICY: &str = "00000000-0000-0000-0000-000000000001";
const ANONYMOUS: &str = "00000000-0000-0000-0000-000000000002";

/// Server with the management token `root`.
async fn guarded() -> Server {
    let mut features = Features::default();
    (features.acl.enabled, features.acl.default_allow) = (true, false);
    features.acl.tokens.initial_management = Token::new("root");
    let server = Server::with_features(features);
    initialize(server.services()).await.unwrap();
    server
}

/// Calls `ACL.<name>`, as `root` unless the request has a token.
async fn call(server: &Server, name: &str, mut request: Value) -> Called {
    request.as_object_mut().unwrap().entry("Token").or_insert("root".into());
    server.call(&format!("ACL.{name}"), &to_vec(&request).unwrap()).await
}

async fn reply(server: &Server, name: &str, request: Value) -> Value {
    let row = &METHODS[usize::from(methods::find(format!("ACL.{name}")).unwrap())];
    let shape = (registry::find(row.reply).unwrap().shape)();
    from_wire(shape, Form::Wire, &call(server, name, request).await.replied()).unwrap()
}

async fn new_token(server: &Server, token: Value) -> Value {
    reply(server, "TokenSet", json!({"ACLToken": token})).await
}

fn start_task(server: &Server, name: &str) -> JoinSet<()> {
    server.services().leader_tasks().into_iter().filter(|task| task.0 == name).map(|task| task.1).collect()
}

#[tokio::test]
async fn a_refused_request_writes_nothing() {
    let server = guarded().await;
    let token = |token| ("TokenSet", json!({"ACLToken": token}));
    let created = |token| ("TokenSet", json!({"ACLToken": token, "Create": true}));
    let policy = |policy| ("PolicySet", json!({"Policy": policy}));
    let role = |role| ("RoleSet", json!({"Role": role}));
    let templated =
        |name, variables| token(json!({"TemplatedPolicies": [{"TemplateName": name, "TemplateVariables": variables}]}));
    let own = reply(&server, "TokenRead", json!({"TokenID": "root"})).await["Token"]["AccessorID"].take();
    let before = server.store().snapshot().index;
    for ((method, request), words) in [
        (created(json!({"AccessorID": MANAGEMENT_POLICY})), "AccessorID - UUIDs with the prefix"),
        (created(json!({"SecretID": "short"})), "SecretID - not a valid UUID"),
        (created(json!({"SecretID": own})), "SecretID is already in use"),
        (token(json!({"AuthMethod": "jwt"})), "disallowed outside of login"),
        (token(json!({"AccessorID": ID})), "Cannot find token"),
        (token(json!({"AccessorID": own, "SecretID": ID})), "Changing a token's SecretID"),
        (token(json!({"AccessorID": own, "Local": true})), "Cannot toggle local mode"),
        (token(json!({"AccessorID": own, "ExpirationTTL": 1})), "Cannot change expiration time"),
        (token(json!({"Roles": [{"ID": "x"}]})), "failed acl role lookup: index error: UUID must be 36 characters"),
        (token(json!({"Policies": [{"ID": ID}]})), "No such ACL policy with ID"),
        (token(json!({"NodeIdentities": [{"NodeName": "n"}]})), "missing the datacenter field on this token"),
        (templated("builtin/node", json!({"Name": "N"})), "node identity \"N\"  has an invalid name"),
        (templated("builtin/service", Value::Null), "Expected: object, given: null"),
        (templated("builtin/api-gateway", json!({})), "name is required"),
        (policy(json!({"Name": "Global-Management"})), "already exists"),
        (policy(json!({"Name": "p", "ID": MANAGEMENT_POLICY})), "Changing the Rules for the builtin"),
        (policy(json!({"Name": "p", "Rules": "key {"})), "Failed to parse ACL rules"),
        (role(json!({"Name": "r", "ServiceIdentities": [{}]})), "missing the service name field on this role"),
        (role(json!({"Name": "r", "ID": ID})), "cannot find role"),
        (("PolicyDelete", json!({"PolicyID": ID})), "policy does not exist: ACL not found"),
        (("PolicyDelete", json!({"PolicyID": "z".repeat(36)})), "Invalid UUID: encoding/hex: invalid byte: U+007A"),
        (("TokenDelete", json!({"TokenID": ANONYMOUS})), "not permitted on the anonymous token"),
        (("TokenDelete", json!({"TokenID": own})), "request's authorization token"),
        (("TokenList", json!({"Policy": ID, "Role": ID})), "can only filter by one"),
        (("PolicyResolve", json!({"PolicyIDs": [ID]})), "Permission denied"),
        (("Authorize", json!({"Requests": [{"Resource": "node", "Access": "list"}]})), "Invalid access level"),
        (("BootstrapTokens", json!({})), "no longer allowed (reset index: "),
    ] {
        let text = call(&server, method, request).await.refused();
        assert!(text.contains(words), "{method}: {text}");
    }
    initialize(server.services()).await.unwrap();
    assert_eq!(server.store().snapshot().index, before);
}

#[tokio::test]
async fn reading_needs_acl_read_and_secrets_need_acl_write() {
    let server = guarded().await;
    let reader = new_token(&server, json!({"Policies": [{"Name": "builtin/global-read-only"}]})).await;
    let (id, secret) = (&reader["AccessorID"], &reader["SecretID"]);
    let by = |token: &Value| json!({"Token": token, "TokenID": id, "TokenIDType": "accessor", "AccessorIDs": [id], "PolicyIDs": [MANAGEMENT_POLICY]});
    for method in ["TokenRead", "TokenList", "TokenBatchRead"] {
        let shows_secret =
            async |token: &Value| reply(&server, method, by(token)).await.to_string().contains(&secret.to_string());
        assert!(shows_secret(&json!("root")).await && !shows_secret(secret).await, "{method}");
    }
    for method in ["TokenSet", "TokenClone", "TokenDelete", "PolicySet", "PolicyDelete", "RoleSet", "RoleDelete"] {
        assert!(call(&server, method, by(secret)).await.refused().contains("lacks permission 'acl:write'"), "{method}");
    }
    let anonymous = || by(&"".into());
    for method in ["TokenRead", "TokenList", "PolicyRead", "PolicyList", "RoleRead", "RoleList"] {
        assert!(call(&server, method, anonymous()).await.refused().contains("lacks permission 'acl:read'"), "{method}");
    }
    let batch = reply(&server, "TokenBatchRead", anonymous()).await;
    assert_eq!((&batch["Tokens"], &batch["Removed"]), (&json!([]), &json!(true)));
    assert_eq!(reply(&server, "PolicyBatchRead", anonymous()).await["Policies"], json!([]));
    assert_eq!(reply(&server, "TokenRead", json!({"Token": "unknown", "TokenID": secret})).await["Token"], reader);
}

#[tokio::test]
async fn links_follow_a_policy_that_is_renamed_and_deleted() {
    let server = guarded().await;
    let id = reply(&server, "PolicySet", json!({"Policy": {"Name": "old"}})).await["ID"].take();
    let role = reply(&server, "RoleSet", json!({"Role": {"Name": "r", "Policies": [{"Name": "OLD"}]}})).await;
    let token = new_token(&server, json!({"Policies": [{"Name": "old"}, {"ID": id}], "Roles": [{"Name": "r"}]})).await;
    let assert_links = async |expected: Value| {
        let own = json!({"Token": token["SecretID"], "TokenID": token["SecretID"], "RoleIDs": [role["ID"]]});
        assert_eq!(reply(&server, "TokenRead", own.clone()).await["Token"]["Policies"], expected);
        assert_eq!(reply(&server, "RoleResolve", own).await["Roles"][0]["Policies"], expected);
    };
    reply(&server, "PolicySet", json!({"Policy": {"ID": id, "Name": "new"}})).await;
    assert_links(json!([{"ID": id, "Name": "new"}])).await;
    call(&server, "PolicyDelete", json!({"PolicyID": id})).await.replied();
    for freed in ["old", "new"] {
        reply(&server, "PolicySet", json!({"Policy": {"Name": freed}})).await;
    }
    assert_links(json!([])).await;
}

#[tokio::test]
async fn tokens_are_listed_by_locality_policy_and_service() {
    let server = guarded().await;
    let templated = json!([{"TemplateName": "builtin/service", "TemplateVariables": {"Name": "web"}}]);
    new_token(&server, json!({"Local": true, "TemplatedPolicies": templated})).await;
    let twice = ["b", "a"].map(|datacenter| json!({"ServiceName": "web", "Datacenters": [datacenter, "a"]}));
    let merged = new_token(&server, json!({"ServiceIdentities": twice})).await;
    assert_eq!(merged["ServiceIdentities"], json!([{"ServiceName": "web", "Datacenters": ["a", "b"]}]));
    for (filter, count) in [
        (json!({}), 4),
        (json!({"IncludeLocal": true}), 1),
        (json!({"IncludeGlobal": true}), 3),
        (json!({"ServiceName": "WEB"}), 2),
        (json!({"ServiceName": "web", "IncludeGlobal": true}), 1),
        (json!({"Policy": MANAGEMENT_POLICY}), 1),
        (json!({"Role": ID}), 0),
    ] {
        let listed = reply(&server, "TokenList", filter.clone()).await;
        assert_eq!(listed["Tokens"].as_array().unwrap().len(), count, "{filter}");
    }
}

#[tokio::test]
async fn a_read_by_name_waits_for_that_policy() {
    let server = guarded().await;
    let index = reply(&server, "PolicyList", json!({})).await["Index"].take();
    let _parked = call(&server, "PolicyRead", json!({"PolicyName": "awaited", "MinQueryIndex": index})).await;
    reply(&server, "PolicySet", json!({"Policy": {"Name": "other"}})).await;
    assert_eq!(server.counts().await.parked, 1);
    reply(&server, "PolicySet", json!({"Policy": {"Name": "awaited"}})).await;
    assert!(server.answer().await.get("Policy").unwrap().get("Name").is_some());
}

#[tokio::test(start_paused = true)]
async fn expired_tokens_are_hidden_at_once_and_then_deleted() {
    let server = guarded().await;
    let expired = |number: i64| AclToken {
        accessor_id: format!("ffffffff-0000-0000-0000-{number:012}").into(),
        secret_id: Token::new(number.to_string()),
        local: number % 2 == 0,
        expiration_time: Some(Time::from_unix(number, 0)),
        ..AclToken::default()
    };
    let tokens = Some((1..=4).map(|number| expired(number).into()).collect());
    server.log(Entry::AclTokenSet(Box::new(AclTokenBatchSetRequest { tokens, ..Default::default() })));
    new_token(&server, json!({"ExpirationTTL": 3_600_000_000_000u64})).await;
    assert_eq!(call(&server, "TokenRead", json!({"TokenID": "1"})).await.refused(), "token has expired: ACL not found");
    assert_eq!(reply(&server, "TokenList", json!({})).await["Tokens"].as_array().unwrap().len(), 3);

    let (before, _reaper) = (server.store().snapshot().index, start_task(&server, "expired tokens"));
    sleep(Duration::from_secs(10)).await;
    let after = server.store().snapshot();
    assert_eq!((after.index - before, after.records::<AclToken>(&mut WatchSet::off()).1.len()), (2, 3));
}

#[tokio::test(start_paused = true)]
async fn a_restored_store_without_acls_is_initialised_again() {
    let server = guarded().await;
    let (first, _task) = (server.services().acl.server_token(), start_task(&server, "ACL initialisation"));
    sleep(Duration::from_secs(1)).await;
    assert_eq!(server.services().acl.server_token(), first);
    server.store().replace(Snapshot::default());
    sleep(Duration::from_secs(1)).await;
    assert_eq!(reply(&server, "TokenList", json!({})).await["Tokens"].as_array().unwrap().len(), 2);
    assert!(![first, Token::default()].contains(&server.services().acl.server_token()));
}

#[tokio::test]
async fn a_token_cannot_outgrow_its_limit_by_its_links_its_roles_or_their_policies() {
    let server = guarded().await;
    let identities = |count: usize| Vec::from_iter((0..count).map(|at| json!({"ServiceName": format!("s{at}")})));
    let policy = reply(&server, "PolicySet", json!({"Policy": {"Name": "p"}})).await["ID"].take();
    let role =
        reply(&server, "RoleSet", json!({"Role": {"Name": "r", "Policies": [{"ID": policy}]}})).await["ID"].take();
    let token = |count| json!({"ACLToken": {"Roles": [{"ID": role}], "ServiceIdentities": identities(count)}});
    call(&server, "TokenSet", token(16_383)).await.replied();
    let before = server.store().snapshot().index;
    for (method, request) in [
        ("TokenSet", token(16_384)),
        ("RoleSet", json!({"Role": {"ID": role, "Name": "r", "ServiceIdentities": identities(2)}})),
        ("PolicySet", json!({"Policy": {"ID": policy, "Name": "p", "Rules": " ".repeat(1025)}})),
    ] {
        assert!(call(&server, method, request).await.refused().contains("bytes of ACL rules"), "{method}");
    }
    assert_eq!(server.store().snapshot().index, before);
    reply(&server, "PolicySet", json!({"Policy": {"ID": policy, "Name": "p", "Rules": "acl = \"deny\""}})).await;
}

#[tokio::test]
async fn rules_with_an_ignored_part_are_refused_unless_they_are_stored_already() {
    let server = guarded().await;
    let rules = r#"key_prefix "secret/" { policy = "Deny" }"#;
    let stored = json!({"Policies": [{"ID": ID, "Name": "old", "Rules": rules}]});
    server.log(Entry::AclPolicySet(proconsul_msgpack::from_slice(&to_vec(&stored).unwrap()).unwrap()));
    let before = server.store().snapshot().index;
    for policy in
        [json!({"Name": "new", "Rules": rules}), json!({"ID": ID, "Name": "old", "Rules": format!("{rules}\n")})]
    {
        let refusal = call(&server, "PolicySet", json!({"Policy": policy})).await.refused();
        assert!(refusal.contains(r#"write "deny""#), "{refusal}");
    }
    assert_eq!(server.store().snapshot().index, before);
    let renamed = reply(&server, "PolicySet", json!({"Policy": {"ID": ID, "Name": "renamed", "Rules": rules}})).await;
    assert_eq!(renamed["Name"], "renamed");
}

#[tokio::test]
async fn the_initial_management_token_is_deleted_only_after_a_reload_without_it_and_stays_deleted() {
    let server = guarded().await;
    let successor = new_token(&server, json!({"Policies": [{"ID": MANAGEMENT_POLICY}]})).await["SecretID"].take();
    let initial = reply(&server, "TokenRead", json!({"TokenID": "root"})).await["Token"]["AccessorID"].take();
    let delete = async || call(&server, "TokenDelete", json!({"TokenID": initial, "Token": successor})).await;
    let refusal = delete().await.refused();
    assert!(refusal.contains("remove acl.tokens.initial_management"), "{refusal}");

    server.services().acl.set_tokens(Default::default());
    delete().await.replied();
    // A restore makes the leader initialise ACLs again, as an election does.
    server.store().replace(Snapshot::default());
    initialize(server.services()).await.unwrap();
    assert!(server.store().snapshot().token_by_secret(b"root", &mut WatchSet::off()).1.is_none());
}
