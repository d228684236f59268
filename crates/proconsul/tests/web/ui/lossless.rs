//! An edit changes only what was edited, and only the version that the user has seen.
use serde_json::{Value, json};

use super::{
    agent::{Agent, DENY, MANAGEMENT},
    user::{Network, User},
};
use crate::browser::Browser;

const TWO_LINES: &str = " first\r\nsecond\n";

fn log_in<'a>(browser: &'a mut Browser, server: &Agent) -> User<'a> {
    let mut user = User::open(browser, server, "ui/dc1/kv");
    user.log_in(MANAGEMENT);
    user
}

/// Returns a record without the fields that every write changes.
fn content(mut record: Value) -> Value {
    record.as_object_mut().unwrap().retain(|name, _| !["ModifyIndex", "Hash", "UpdatedAt"].contains(&name.as_str()));
    record
}

fn set_intentions(server: &Agent, sources: &Value) {
    server.call("PUT /v1/config", &json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}));
    let entry = json!({"Kind": "service-intentions", "Name": "db", "Meta": {"team": "data"}, "Sources": sources});
    server.call("PUT /v1/config", &entry);
}

#[test]
#[ignore = "needs Chromium"]
fn each_editor_saves_an_equal_record_without_a_change_and_changes_only_the_edited_field() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &["--hcl", DENY]);
    let policy = json!({"Name": "p", "Description": TWO_LINES, "Rules": "# a\r\n# b\n", "Datacenters": ["dc2", "dc1"]});
    let mut role = json!({"Name": "r", "Description": TWO_LINES, "Policies": [{"Name": "p"}],
        "ServiceIdentities": [{"ServiceName": "web", "Datacenters": ["dc2"]}], "NodeIdentities": [{"NodeName": "n", "Datacenter": "dc2"}],
        "TemplatedPolicies": [{"TemplateName": "builtin/dns"}]});
    let policy = server.call("PUT /v1/acl/policy", &policy)["ID"].take();
    let role_id = server.call("PUT /v1/acl/role", &role)["ID"].take();
    role.as_object_mut().unwrap().remove("Name");
    let mut token = role;
    (token["Roles"], token["ExpirationTTL"]) = (json!([{"Name": "r"}]), "1h".into());
    let token = server.call("PUT /v1/acl/token", &token)["AccessorID"].take();
    let rules = json!([{"Action": "deny", "HTTP": {"Header": [{"Name": "x", "Present": true, "Invert": true}]}},
        {"Action": "allow", "HTTP": {"PathRegex": "/a,b", "Methods": ["PUT", "GET"]}}]);
    set_intentions(
        &server,
        &json!([{"Name": "web", "Description": TWO_LINES, "Permissions": rules},
        {"Name": "web", "Peer": "east", "Action": "deny"}, {"Name": "api", "Action": "allow"}]),
    );
    server.bytes("PUT /v1/kv/k?flags=7", TWO_LINES.as_bytes());

    let user = &mut log_in(&mut browser, &server);
    let acl = |plural, noun, id: &Value| {
        let id = id.as_str().unwrap();
        (format!("acls/{plural}/{id}"), format!("/v1/acl/{noun}/{id}"))
    };
    let intention =
        |query| (format!("intentions/edit?destination=db&{query}"), "/v1/config/service-intentions/db".to_owned());
    for ((page, path), edit) in [
        (acl("policies", "policy", &policy), Some(("name", "q", "/Name"))),
        (acl("roles", "role", &role_id), Some(("name", "s", "/Name"))),
        (acl("tokens", "token", &token), Some(("services", "web, web", ""))),
        (acl("tokens", "token", &token), Some(("description", "other", "/Description"))),
        (intention("source=web"), Some(("rule-action", "allow", "/Sources/0/Permissions/0/Action"))),
        (intention("source=web&source-peer=east"), Some(("action", "allow", "/Sources/1/Action"))),
        (("kv/k/edit".to_owned(), "/v1/kv/k".to_owned()), None),
    ] {
        let mut expected = server.get(&path);
        user.visit(&page);
        user.submit("Save", "is saved");
        assert_eq!(server.get(&path), expected, "{page}");
        let Some((field, text, pointer)) = edit else { continue };
        user.visit(&page);
        user.fill(field, text);
        user.submit("Save", "is saved");
        if !pointer.is_empty() {
            *expected.pointer_mut(pointer).unwrap() = text.into();
        }
        assert_eq!(content(server.get(&path)), content(expected), "{page}");
    }
    user.check_requests_and_errors();
}

#[test]
#[ignore = "needs Chromium"]
fn legacy_intentions_keep_their_ids_and_metadata() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &[]);
    server.await_response("/v1/connect/ca/roots", "RootCert");
    let [web, api] = ["web", "api"].map(|name| {
        let intention =
            json!({"SourceName": name, "DestinationName": "db", "Action": "allow", "Meta": {"owner": name}});
        format!(
            "/v1/connect/intentions/{}",
            server.call("POST /v1/connect/intentions", &intention)["ID"].as_str().unwrap()
        )
    });
    let (mut edited, other) = (content(server.get(&web)), content(server.get(&api)));
    let user = &mut User::open(&mut browser, &server, "ui/dc1/intentions/edit?source=web&destination=db");
    user.fill("action", "http");
    user.click("Save");
    user.see("such legacy intentions allow neither HTTP rules nor peers");
    user.fill("action", "deny");
    user.submit("Save", "is saved");
    edited["Action"] = "deny".into();
    assert_eq!(content(server.get(&web)), edited);

    user.visit("intentions/create?source=mail&destination=db");
    user.submit("Create", "is saved");
    user.visit("intentions/edit?source=web&destination=db");
    user.click("Delete intention");
    user.submit("Delete", "is deleted");
    user.see("2 intentions");
    assert_eq!(content(server.get(&api)), other);
}

#[test]
#[ignore = "needs Chromium"]
fn an_http_rule_may_match_any_request_and_its_faults_are_explained() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &[]);
    set_intentions(&server, &json!([{"Name": "web", "Action": "allow"}]));
    let user = &mut User::open(&mut browser, &server, "ui/dc1/intentions/edit?source=web&destination=db");
    user.fill("action", "http");
    user.fill("rule-path", "");
    user.submit("Save", "is saved");
    user.see("allow if path begins /");

    user.visit("intentions/edit?source=web&destination=db");
    for (path, methods, fault) in [("read", "", "must begin with a slash"), ("/read", "fetch", "unknown method FETCH")]
    {
        user.fill("rule-path", path);
        user.fill("rule-methods", methods);
        user.click("Save");
        user.see(fault);
    }
    user.click("Remove");
    user.click("Save");
    user.see("Add a rule, or choose Allow or Deny");
}

#[test]
#[ignore = "needs Chromium"]
fn a_change_during_the_confirmation_of_a_deletion_is_a_conflict() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &["--hcl", DENY]);
    server.bytes("PUT /v1/kv/app/deep/k", b"old");
    set_intentions(&server, &json!([{"Name": "web", "Action": "allow"}]));
    let policy = server.call("PUT /v1/acl/policy", &json!({"Name": "p"}))["ID"].as_str().unwrap().to_owned();
    let user = &mut log_in(&mut browser, &server);
    let confirm = |user: &mut User<'_>, path: &str| {
        let before = server.get(path);
        user.click("Delete");
        user.page.until("document.querySelector('dialog').innerText.includes('Conflict')");
        assert_eq!(server.get(path), before);
    };

    user.visit("kv/app/deep/k/edit");
    user.click("Delete key");
    server.bytes("PUT /v1/kv/app/deep/k", b"new");
    user.see_value("value", "new");
    confirm(user, "/v1/kv/app/deep/k");

    user.visit("kv/app");
    user.click("Delete folder");
    server.bytes("PUT /v1/kv/app/deep/unseen", b"");
    confirm(user, "/v1/kv/app?recurse");

    user.visit("intentions/edit?source=web&destination=db");
    user.click("Delete intention");
    set_intentions(&server, &json!([{"Name": "web", "Action": "deny"}]));
    user.see_value("action", "deny");
    confirm(user, "/v1/config/service-intentions/db");

    user.visit(&format!("acls/policies/{policy}"));
    user.click("Delete policy");
    server.call(&format!("PUT /v1/acl/policy/{policy}"), &json!({"Name": "renamed"}));
    user.see_value("name", "renamed");
    confirm(user, &format!("/v1/acl/policy/{policy}"));
}

#[test]
#[ignore = "needs Chromium"]
fn a_write_whose_reply_is_lost_is_recognized_and_made_once() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &["--hcl", DENY]);
    server.bytes("PUT /v1/kv/k", b"old");
    let user = &mut log_in(&mut browser, &server);
    let tokens = || server.get("/v1/acl/tokens").as_array().unwrap().len();
    let tokens_before = tokens();

    // The editor of a key sees the outcome by itself, and keeps what was typed meanwhile.
    user.visit("kv/k/edit");
    user.set_network(Network::FailsAfterAWrite);
    user.fill("value", "sent");
    user.click("Save");
    user.see("The change may have been made");
    user.fill("value", "typed on");
    user.set_network(Network::Works);
    user.see("4 B · index");
    user.see_no("may have been made");
    user.submit("Save", "is saved");
    assert_eq!(server.value("k"), "typed on");

    // The other forms see it at the next attempt.
    user.visit("acls/tokens/create");
    user.fill("ttl", "1h");
    user.set_network(Network::FailsAfterAWrite);
    user.click("Create");
    user.see("The change may have been made");
    user.set_network(Network::Works);
    user.fill("description", "second attempt");
    user.submit("Create", "is saved");
    user.see_value("description", "second attempt");
    assert_eq!(tokens(), tokens_before + 1);

    for network in [Network::LosesReplies, Network::RepeatsWrites] {
        user.set_network(network);
        for (page, noun, first, link, second) in [
            ("kv/create", "key", "key", None, "value"),
            ("intentions/create?destination=db", "intention", "source", Some("new"), "description"),
            ("acls/policies/create", "policy", "name", Some("new"), "description"),
            ("acls/tokens/create", "token", "description", None, "description"),
        ] {
            user.visit(page);
            user.fill(first, "new");
            user.submit("Create", &format!("The {noun} is "));
            if let Some(link) = link {
                user.click(link);
            }
            user.see(&format!("Delete {noun}"));
            user.fill(second, "edited");
            user.submit("Save", "is saved");
            if noun != "key" {
                user.click(link.unwrap_or("edited"));
            }
            user.see_value(second, "edited");
            user.click(&format!("Delete {noun}"));
            user.submit("Delete", "is deleted");
        }
    }
    assert_eq!(tokens(), tokens_before + 1);
    user.check_requests_and_errors();
}
