//! What the UI says about intentions, grants, refusals and names is true, and helps.
use serde_json::json;

use super::{
    agent::{Agent, DENY, MANAGEMENT},
    user::User,
};
use crate::browser::Browser;

fn register_with_transparent_proxy(server: &Agent, name: &str) {
    let proxy = json!({"DestinationServiceName": name, "DestinationServiceID": name, "Mode": "transparent"});
    let proxy = json!({"Kind": "connect-proxy", "Service": format!("{name}-proxy"), "Port": 81, "Proxy": proxy});
    for service in [json!({"Service": name}), proxy] {
        server.call("PUT /v1/catalog/register", &json!({"Node": "worker", "Address": "192.0.2.1", "Service": service}));
    }
}

#[test]
#[ignore = "needs Chromium"]
fn a_denied_connection_is_explained_and_drawn_in_any_letter_case() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &[]);
    server.await_response("/v1/connect/ca/roots", "RootCert");
    for name in ["y", "pay"] {
        register_with_transparent_proxy(&server, name);
    }
    let set_intentions = |name: &str, source: &str| {
        let sources = json!([{"Name": source, "Action": "deny"}]);
        server.call("PUT /v1/config", &json!({"Kind": "service-intentions", "Name": name, "Sources": sources}));
    };
    let user = &mut User::open(&mut browser, &server, "ui/dc1/services/pay/topology");
    user.see("Callers y 1 instance allow");
    set_intentions("pay", "y");
    user.see("Callers y by intention deny");
    user.visit("services/y/topology");
    user.see("Upstreams pay by intention deny");
    set_intentions("pay", "*");
    user.visit("services/pay/topology");
    user.see("Callers All services (*) by intention deny");

    set_intentions("Pay", "x");
    user.visit("intentions/create?source=y&destination=pay");
    user.fill("action", "deny");
    user.submit("Create", "is saved in the entry Pay");
    user.see("No, y may not call pay. The intention y → Pay denies it");
    user.see("This intention is in the entry Pay");
    let call = json!({"Target": "pay", "ClientCertURI": "spiffe://x.consul/ns/default/dc/dc1/svc/y"});
    assert_eq!(server.call("POST /v1/agent/connect/authorize", &call)["Authorized"], false);
    user.visit("services/y/topology");
    user.see("Upstreams pay 1 instance deny");
    user.visit("services/pay/intentions");
    user.see("y deny Pay");
    user.check_requests_and_errors();
}

#[test]
#[ignore = "needs Chromium"]
fn a_refusal_names_the_permission_that_would_help() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &["--hcl", DENY]);
    server.bytes("PUT /v1/kv/app/open", b"");
    let user = &mut User::open(&mut browser, &server, "ui/dc1/intentions/create?source=web&destination=db");
    user.click("Create");
    user.see("you lack the permission intention:write on \"db\"");
    user.see("intentions = \"write\"");
    for plural in ["policies", "roles", "tokens"] {
        user.visit(&format!("acls/{plural}/create"));
        user.see("you lack the permission acl:write");
    }

    let rules = r#"key_prefix "app/" { policy = "write" } key_prefix "app/closed/" { policy = "deny" }
        service_prefix "" { policy = "read" intentions = "write" } service "vault" { policy = "deny" }"#;
    user.log_in(&server.token("most", rules, json!({})));
    user.visit("kv/app");
    user.click("Delete folder");
    user.click("Delete");
    user.see("needs key:write on every key that begins with \"app/\"");
    user.visit("intentions/create?source=web&destination=*");
    user.click("Create");
    user.see("lacks the permission intention:write on at least one service");
}

#[test]
#[ignore = "needs Chromium"]
fn templated_policies_are_shown_and_mistakes_in_records_are_explained() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &["--hcl", DENY]);
    let grant =
        json!([{"TemplateName": "builtin/service", "TemplateVariables": {"Name": "web"}, "Datacenters": ["dc1"]}]);
    let user = &mut User::open(&mut browser, &server, "ui/dc1/kv");
    user.log_in(MANAGEMENT);
    for (noun, field) in [("token", "Description"), ("role", "Name")] {
        server.call(&format!("PUT /v1/acl/{noun}"), &json!({field: "templated", "TemplatedPolicies": grant}));
        user.visit(&format!("acls/{noun}s"));
        user.see("builtin/service for web in dc1");
        user.click("templated");
        user.see("Templated policies builtin/service for web in dc1");
    }

    user.visit("acls/policies/create");
    user.fill("name", "p");
    for (rules, explanation) in [
        (
            r#"key "a" { policy = "reading" }"#,
            r#"The rule key "a" has the policy "reading". Choose read, list, write or deny."#,
        ),
        (r#"node_prefix "" {}"#, r#"The rule node_prefix "" has no policy. Choose read, write or deny."#),
        (r#"service "a" { policy = "read" intentions = "all" }"#, r#"The rule service "a" has the intentions "all"."#),
        (r#"operator = "all""#, r#"The rule operator has the policy "all"."#),
        ("# first\nkey \"a\" { policy = read }", "The rules cannot be read at line 2, column 20."),
        (r#"key "a" {"#, "A closing brace is missing."),
    ] {
        user.fill("rules", rules);
        user.click("Create");
        user.see(explanation);
    }
    user.fill("rules", r#"key "a" { policy = "read" }"#);
    user.submit("Create", "is saved");

    user.visit("acls/tokens/create");
    for (lifetime, explanation) in [("1d", "Write a day as 24h"), ("5s", "A token must live for at least 1m.")] {
        user.fill("ttl", lifetime);
        user.click("Create");
        user.see(explanation);
    }
}

#[test]
#[ignore = "needs Chromium"]
fn names_that_differ_in_white_space_can_be_told_apart_and_opened() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &[]);
    let keys = [("a%20b", "a b"), ("a%20%20b", "a␣␣b"), ("%20", "␣"), ("a%20b%20", "a b␣"), ("%E2%90%A3", "\\u{2423}")];
    for (key, _) in keys {
        server.bytes(&format!("PUT /v1/kv/{key}"), key.as_bytes());
    }
    let user = &mut User::open(&mut browser, &server, "ui/dc1/kv");
    for (key, shown) in keys {
        user.visit("kv");
        user.click(shown);
        user.see_value("value", key);
        assert_eq!(user.page.eval("document.querySelector('main h1').innerText"), shown);
    }

    // Only a transaction can write these keys, because the agent rejects them in a path.
    let unprintable = ["a\tb", "a\u{a0}b", "\u{200b}"].map(|key| json!({"KV": {"Verb": "set", "Key": key}}));
    server.call("PUT /v1/txn", &json!(unprintable));
    user.visit("kv");
    user.see("a\\u{9}b");
    user.see("a\\u{a0}b");
    user.click("\\u{200b}");
    user.see("set disable_http_unprintable_char_filter");
}
