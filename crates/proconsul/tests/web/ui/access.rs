//! Login, tokens, policies, roles and refusals.
use super::{Setting, agent::MANAGEMENT, user::User};

pub(super) fn nothing_is_visible_without_a_token(user: &mut User<'_>, setting: &Setting) {
    for (section, text) in [
        ("Overview", "you lack the permission operator:read"),
        ("Services", "No service is visible"),
        ("Nodes", "No node is visible"),
        ("Keys", "No key is visible"),
        ("Intentions", "No intention is visible"),
        ("Access", "you lack the permission acl:read"),
        ("Peers", "you lack the permission peering:read"),
        ("RPC", "you lack the permission agent:read"),
    ] {
        user.click(section);
        user.see(text);
    }
    for path in ["member/one", "peering-progress/partner", "port", "token-usage"] {
        assert_eq!(setting.agent().send("", &format!("GET /v1/proconsul/{path}"), b"").0, 403, "{path}");
    }
    user.click("Log in");
    user.fill("token", "wrong");
    user.click("Log in");
    user.see("knows no token with this secret");
    user.click("Cancel");
}

pub(super) fn records_are_made_and_a_refusal_names_the_permission(user: &mut User<'_>, setting: &Setting) {
    user.visit("acls/policies/create");
    user.fill("name", "reader");
    user.fill("rules", r#"key_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#);
    user.click("Create");
    user.see("reader all");
    user.click("Roles");
    user.click("New role");
    user.fill("name", "visitors");
    user.click("reader");
    user.click("Create");
    user.see("visitors reader");
    user.visit("acls/tokens/create");
    user.fill("description", "guest");
    user.click("visitors");
    user.click("Create");
    user.click("Show secret");
    let secret = user.page.eval("document.querySelector('.secret').innerText");
    let secret = secret.as_str().unwrap();
    user.fill("description", "renamed guest");
    user.click("Save");
    user.see("role visitors");
    user.see("renamed guest");
    assert_eq!(user.page.eval(&format!("document.documentElement.outerHTML.includes('{secret}')")), false);

    user.click("Log out");
    user.log_in(secret);
    user.visit("nodes/doomed");
    user.see("The failed probes are hidden, because the permission agent:read is missing");
    // The token outlasts a reload of its tab.
    user.load("ui/dc1/kv/raw/1/edit");
    user.click("Save");
    user.see("Your token lacks the permission key:write on \"raw/1\"");

    user.visit("acls/usage");
    user.see("Your token lacks the permission acl:read");
    user.click("Log out");
    user.log_in(MANAGEMENT);
    user.visit("acls/tokens");
    user.click("Usage");
    user.see("Counted since");
    user.see("renamed guest");
    user.see("Tokens that do not exist");
    user.click("Log out");
    user.log_in(secret);
    user.load("ui/dc1/kv/raw/1/edit");

    let (_, own) = setting.server.send(secret, "GET /v1/acl/token/self", b"");
    let own: serde_json::Value = serde_json::from_slice(&own).unwrap();
    setting.server.bytes(&format!("DELETE /v1/acl/token/{}", own["AccessorID"].as_str().unwrap()), b"");
    user.see("Your token was revoked or has expired");
    let leak = setting.agent().process.log().try_iter().find(|line| line.contains(secret) || line.contains(MANAGEMENT));
    assert_eq!(leak, None);
}
