//! What all pages share: navigation, layout, hostile text, long lists and outages.
use serde_json::{Value, json};

use super::{
    agent::{Agent, DENY, MANAGEMENT},
    catalog,
    user::User,
};
use crate::{
    browser::Browser,
    looks::{CUT_OFF, LOW_CONTRAST, OVERFLOWING},
    works::HOSTILE,
};

/// Returns the controls that have no accessible name.
fn unnamed_controls(user: &mut User<'_>) -> Vec<Value> {
    let tree = user.page.call("Accessibility.getFullAXTree", json!({}));
    let roles = ["button", "textbox", "searchbox", "combobox", "checkbox", "link", "dialog", "navigation"];
    let is_unnamed = |node: &&Value| {
        node["ignored"] == false
            && roles.iter().any(|role| node["role"]["value"] == *role)
            && node["name"]["value"].as_str().is_none_or(|name| name.trim().is_empty())
    };
    tree["nodes"].as_array().unwrap().iter().filter(is_unnamed).cloned().collect()
}

#[test]
#[ignore = "needs Chromium"]
fn hostile_text_stays_text_and_every_page_fits_has_contrast_and_names_its_controls() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &["--hcl", DENY]);
    catalog::register(&server);
    let long = format!("{HOSTILE}\u{1b}[31m{}", "x".repeat(3000));
    let service = json!({"ID": long, "Service": long, "Tags": [long], "Meta": {"note": HOSTILE}});
    let check =
        json!({"Name": long, "CheckID": "c", "ServiceID": long, "Status": "critical", "Output": long, "Notes": long});
    server
        .call("PUT /v1/catalog/register", &json!({"Node": "odd", "Address": long, "Service": service, "Check": check}));
    server.bytes("PUT /v1/kv/%3Cimg%20src=x%3E", HOSTILE.as_bytes());
    let source = json!({"Name": HOSTILE, "Action": "deny", "Description": HOSTILE});
    server.call("PUT /v1/config", &json!({"Kind": "service-intentions", "Name": "web", "Sources": [source]}));
    server.call("PUT /v1/acl/token", &json!({"Description": long}));
    server.call("POST /v1/peering/token", &json!({"PeerName": "partner"}));

    let user = &mut User::open(&mut browser, &server, "ui/");
    user.log_in(MANAGEMENT);
    let shown = HOSTILE.replace('\u{202e}', "\\u{202e}");
    let check_page = |user: &mut User<'_>, text: &str| {
        user.see(text);
        for (scheme, width) in [("dark", 320), ("light", 1400)] {
            user.page.prefer(scheme);
            user.page.resize(width);
            assert_eq!(user.page.eval(OVERFLOWING), json!([]), "{} {width}", user.address());
            assert_eq!(user.page.eval(LOW_CONTRAST), json!([]), "{} {scheme}", user.address());
        }
        assert_eq!(unnamed_controls(user), Vec::<Value>::new(), "{}", user.address());
        assert_eq!(user.page.eval("document.querySelectorAll('main :is(img, script)').length"), 0);
    };
    for (path, text) in [
        ("overview", &*shown),
        ("services", &shown),
        ("services/api/topology", "Callers"),
        ("services/api/routing", "otherwise"),
        ("nodes", "odd"),
        ("kv", "<img src=x>"),
        ("kv/%3Cimg%20src=x%3E/edit", "index"),
        ("intentions", &shown),
        ("intentions/create", "Source"),
        ("acls/tokens", &shown),
        ("acls/tokens/create", "global-management"),
        ("peers", "partner"),
        ("rpc", "Connections by route"),
        ("search?filter=img", &shown),
        ("nodes/odd", &shown),
    ] {
        user.visit(path);
        check_page(user, text);
    }
    user.page.eval("document.querySelector('.list a').click()");
    check_page(user, &format!("Metadata note {shown}"));
    user.see("\\u{1b}[31m");

    // The policy stops markup that a bug would let in.
    let attempt = "try { document.body.insertAdjacentHTML('beforeend', '<b></b>'); 'allowed' } catch { 'stopped' }";
    user.check_requests_and_errors();
    assert_eq!(user.page.eval(attempt), "stopped");
}

#[test]
#[ignore = "needs Chromium"]
fn the_tables_of_the_port_show_all_their_columns_on_a_laptop() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &["--admin-port", "0"]);
    // A gRPC method has a long name.
    server.get("/v1/peerings");
    let user = &mut User::open(&mut browser, &server, "ui/dc1/rpc");
    let check_widths = |user: &mut User<'_>| {
        user.see("PeeringService.PeeringList");
        for width in [1024, 1280, 1366, 1440, 1920] {
            user.page.resize(width);
            assert_eq!(user.page.eval(CUT_OFF), json!([]), "{} {width}", user.address());
        }
    };
    check_widths(user);
    user.page.open(&format!("http://{}/", server.admin));
    user.see("Ways into the port");
    check_widths(user);
}

#[test]
#[ignore = "needs Chromium"]
fn links_search_datacenters_and_long_lists_work_under_another_content_path() {
    const NODES: usize = 1280;
    let mut browser = Browser::start();
    let dashboard = r#"ui_config { dashboard_url_templates { service = "https://example.invalid/{{Datacenter}}/{{Service.Name}}" } }"#;
    let server = Agent::alone("one", &["--ui-content-path", "/a/b", "--hcl", dashboard]);
    let _other = Agent::alone("far", &["--datacenter", "dc2", "--retry-join-wan", &server.wan_gossip]);
    let set =
        |number| json!({"Node": {"Verb": "set", "Node": {"Node": format!("n{number:04}"), "Address": "192.0.2.1"}}});
    for first in (0..NODES).step_by(64) {
        server.call("PUT /v1/txn", &(first..first + 64).map(set).collect());
    }
    server.await_response("/v1/catalog/nodes?dc=dc2", "far");

    let user = &mut User::open(&mut browser, &server, "a/b/#/dc1/services/consul");
    user.see("consul passing one");
    assert_eq!(user.address(), "/a/b/dc1/services/consul");
    assert_eq!(user.page.eval("document.querySelector('main a[target]').href"), "https://example.invalid/dc1/consul");

    user.click("Nodes");
    user.see("1,281 nodes");
    user.page.eval("scrollTo(0, 640 * 52)");
    user.see("n0645");
    user.page.eval("scrollTo(0, document.body.scrollHeight)");
    user.see("n1279");
    assert_eq!(user.page.eval("document.querySelectorAll('tbody tr').length < 100"), true);
    user.fill_in("main [type=search]", "n1001");
    user.see("1 node ");
    assert_eq!(user.address(), "/a/b/dc1/nodes?filter=n1001");

    // The keyboard alone reaches the search, and submits it.
    user.page.eval("document.activeElement.blur()");
    user.page.call("Input.dispatchKeyEvent", json!({"type": "keyDown", "key": "/", "text": "/"}));
    user.page.call("Input.insertText", json!({"text": "n0007"}));
    user.page.call("Input.dispatchKeyEvent", json!({"type": "keyDown", "key": "Enter", "text": "\r"}));
    user.see("1 result Name Kind Tags or address n0007 Node");
    user.page.eval("history.back()");
    user.see("n1001 passing");

    user.see("dc1 dc2");
    user.fill_in("header select", "dc2");
    user.see("far passing");
    assert_eq!(user.address(), "/a/b/dc2/nodes");
    user.check_requests_and_errors();
}

#[test]
#[ignore = "needs Chromium"]
fn a_lost_leader_and_a_lost_agent_give_a_message_and_keep_the_data() {
    let mut browser = Browser::start();
    let server = Agent::server("one", &["--bootstrap-expect", "2"]);
    let other = Agent::server("two", &["--bootstrap-expect", "2", "--retry-join", &server.gossip]);
    server.await_response("/v1/catalog/nodes", "\"two\"");
    let user = &mut User::open(&mut browser, &server, "");
    user.see("follower yes");
    drop(other);
    user.see("This datacenter has no leader");
    user.click("Services");
    user.see("consul");
    user.see("1 service");
    drop(server);
    user.see("This page is cut off from updates");
    user.see("1 service");
}
