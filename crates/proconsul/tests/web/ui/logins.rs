//! Logins in several tabs, tokens that expire, and the names of missing permissions.
use std::fs;

use serde_json::json;
use tempfile::TempDir;

use super::{
    agent::{Agent, DENY, MANAGEMENT},
    catalog,
    user::User,
};
use crate::browser::Browser;

/// Waits until the document has this text neither in its elements nor in its fields.
fn forgets(user: &mut User<'_>, text: &str) {
    user.page.until(&format!(
        "![document.body.textContent, ...[...document.querySelectorAll('textarea')].map((it) => it.value)].join().includes('{text}')"
    ));
}

#[test]
#[ignore = "needs Chromium"]
fn a_logout_reaches_the_other_tabs_of_its_token() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &["--hcl", DENY]);
    server.bytes("PUT /v1/kv/password", b"swordfish");
    let own = server.get("/v1/acl/token/self")["AccessorID"].as_str().unwrap().to_owned();
    let user = &mut User::open(&mut browser, &server, "ui/dc1/acls/tokens");
    user.click("Log in");
    user.fill("token", MANAGEMENT);
    user.click("Stay logged in on this device");
    user.click("Log in");
    user.see("Log out");
    let other = &mut user.page.open_tab();
    user.load(&format!("ui/dc1/acls/tokens/{own}"));
    user.click("Show secret");
    user.see(MANAGEMENT);
    user.page.swap(other);
    user.click("Log out");
    user.page.swap(other);
    user.see("Without a token, you lack the permission acl:read");
    forgets(user, MANAGEMENT);

    // Each tab has its own copy of the token, as a duplicated tab has. A form with changes is closed too.
    user.log_in(MANAGEMENT);
    user.visit("kv/password/edit");
    user.fill("value", "swordfish 2");
    user.page.swap(other);
    user.log_in(MANAGEMENT);
    user.click("Log out");
    user.page.swap(other);
    user.see("Without a token, you lack the permission key:read");
    forgets(user, "swordfish");
}

#[test]
#[ignore = "needs Chromium"]
fn over_https_a_logout_reaches_a_page_in_the_history() {
    let mut browser = Browser::start();
    let folder = TempDir::new().unwrap();
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let [cert_file, key_file] = ["cert.pem", "key.pem"].map(|name| folder.path().join(name));
    fs::write(&cert_file, identity.cert.pem()).unwrap();
    fs::write(&key_file, identity.signing_key.serialize_pem()).unwrap();
    let tls = json!({"tls": {"https": {"cert_file": cert_file, "key_file": key_file}}}).to_string();
    let server = Agent::alone("one", &["--hcl", DENY, "--hcl", &tls, "--https-port", "0"]);
    server.bytes("PUT /v1/kv/password", b"swordfish");

    let user = &mut User::open(&mut browser, &server, "ui/dc1/kv");
    assert_eq!(user.page.eval("performance.getEntriesByType('navigation')[0].nextHopProtocol"), "h2");
    let other = &mut user.page.open_tab();
    user.load("ui/dc1/kv/password/edit");
    user.page.swap(other);
    user.log_in(MANAGEMENT);
    // A new login with the same token does not bring the old one back.
    for logs_in_again in [true, false] {
        user.page.swap(other);
        user.log_in(MANAGEMENT);
        user.see_value("value", "swordfish");
        user.leave();
        user.page.swap(other);
        user.click("Log out");
        if logs_in_again {
            user.log_in(MANAGEMENT);
        }
        user.page.swap(other);
        user.page.go_back();
        user.see("Without a token, you lack the permission key:read");
        forgets(user, "swordfish");
        user.page.swap(other);
    }

    // Nor does a new document find the token in the storage of its tab.
    user.log_in(MANAGEMENT);
    user.leave();
    user.page.swap(other);
    user.log_in(MANAGEMENT);
    user.click("Log out");
    user.page.swap(other);
    user.load("ui/dc1/kv/password/edit");
    user.see("Without a token, you lack the permission key:read");
    assert_eq!(
        user.page.eval(&format!("JSON.stringify([sessionStorage, localStorage]).includes('{MANAGEMENT}')")),
        false
    );
}

/// A browser that has dropped a page from its back/forward cache loads it again, and fills its fields from the history.
#[test]
#[ignore = "needs Chromium"]
fn the_history_keeps_no_value_of_a_field() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &["--hcl", DENY]);
    server.bytes("PUT /v1/kv/password", b"swordfish");
    let user = &mut User::open(&mut browser, &server, "ui/dc1/kv/password/edit");
    user.log_in(MANAGEMENT);
    user.see_value("value", "swordfish");
    user.page.eval("window.isOld = true");
    user.leave();
    user.page.eval("sessionStorage.clear()");
    user.page.call("Network.clearBrowserCache", json!({}));
    user.page.go_back();
    user.see("Without a token, you lack the permission key:read");
    assert_eq!(user.page.eval("'isOld' in window"), false, "the page has come from the cache");
    user.page.until("document.readyState === 'complete'");
    forgets(user, "swordfish");
}

#[test]
#[ignore = "needs Chromium"]
fn another_tab_never_changes_the_token_without_a_message() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &["--hcl", DENY]);
    let [own, shared] =
        ["own", "shared"].map(|name| server.token(name, "", json!({"Description": format!("{name} token")})));
    let user = &mut User::open(&mut browser, &server, "ui/dc1/acls/tokens");
    let other = &mut user.page.open_tab();
    user.page.resize(1400);
    user.load("ui/dc1/acls/tokens");
    user.click("Log in");
    user.fill("token", &shared);
    user.click("Stay logged in on this device");
    user.click("Log in");
    user.page.swap(other);
    user.see("You have logged in in another tab");
    user.see("shared token");

    user.click("Change token");
    user.fill("token", &own);
    user.click("Log in");
    user.see("own token");
    user.page.swap(other);
    user.load("ui/dc1/acls/tokens");
    user.see("shared token");

    user.page.swap(other);
    user.click("Log out");
    user.page.swap(other);
    user.see("You were logged out in another tab");
    user.see("Without a token");
}

#[test]
#[ignore = "needs Chromium"]
fn an_empty_page_names_the_permission_that_is_missing() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &["--hcl", DENY]);
    catalog::register(&server);
    let user = &mut User::open(&mut browser, &server, "ui/dc1/services");
    user.see("for which you have service:read and node:read.");
    for (granted, missing, pages) in [
        ("service", "node", ["services", "overview", "services/api", "services/api/proxies", "nodes"]),
        ("node", "service", ["services", "overview", "services/api", "services/api/proxies", "nodes/worker"]),
    ] {
        user.log_in(&server.token(granted, &format!(r#"{granted}_prefix "" {{ policy = "read" }}"#), json!({})));
        for page in pages {
            user.visit(page);
            user.see(&format!(" {missing}:read."));
            user.see_no(&format!("{granted}:read"));
        }
        user.click("Log out");
    }
}

/// A token lives for at least a minute, so this test takes that long. The user logs in with a copy of the token that does not expire,
/// however slow the machine is, and a snapshot then brings back the original.
#[test]
#[ignore = "needs Chromium"]
fn an_expired_token_hides_the_data_and_an_edit_is_saved_with_the_next_token() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &["--hcl", DENY]);
    server.bytes("PUT /v1/kv/k", b"old");
    let accessor = "aaaaaaaa-0000-0000-0000-000000000001";
    let rules = r#"key_prefix "" { policy = "write" } acl = "write""#;
    let secret = server.token("brief", rules, json!({"AccessorID": accessor, "ExpirationTTL": "1m"}));
    let expiring = server.bytes("GET /v1/snapshot", b"");
    server.send(MANAGEMENT, &format!("DELETE /v1/acl/token/{accessor}"), b"");
    server.token("lasting", rules, json!({"AccessorID": accessor, "SecretID": secret}));

    let user = &mut User::open(&mut browser, &server, "ui/dc1/kv/k/edit");
    user.log_in(&secret);
    user.fill("value", "mine");
    let editor = &mut user.page.open_tab();
    user.load("ui/dc1/acls/tokens");
    user.log_in(&secret);
    user.click("Initial Management Token");
    user.click("Show secret");
    user.see(MANAGEMENT);
    server.bytes("PUT /v1/snapshot", &expiring);
    user.see("Your token was revoked or has expired");
    forgets(user, MANAGEMENT);

    user.page.swap(editor);
    user.see("Your token was revoked or has expired");
    user.click("Save");
    user.see("The token is unknown: it was revoked, or it has expired");
    user.click("Change token");
    user.fill("token", MANAGEMENT);
    user.click("Log in");
    user.page.until("!document.querySelector('dialog')");
    user.submit("Save", "is saved");
    assert_eq!(server.value("k"), "mine");
}
