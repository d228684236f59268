//! A page says "passing" only if it is sure.
use serde_json::{Value, json};

use super::{
    agent::{Agent, DENY, MANAGEMENT},
    user::{Network, User},
};
use crate::browser::Browser;

/// Script that collects the text of every row that is ever drawn, in `window.rows`.
const COLLECT_ROWS: &str = "window.rows = new Set();
    new MutationObserver(() => {
        for (const row of document.querySelectorAll('tbody tr')) window.rows.add(row.innerText.replace(/\\s+/g, ' ').trim());
    }).observe(document.body, { subtree: true, childList: true, characterData: true })";

/// Returns a script that tells whether the page has labels that match the selector, and none of them is cut.
fn is_whole(selector: &str) -> String {
    format!(
        "{{ const labels = [...document.querySelectorAll('{selector}')];
            labels.length > 0 && labels.every((it) => it.scrollWidth <= it.clientWidth + 1
                && it.getBoundingClientRect().right <= it.parentElement.getBoundingClientRect().right + 1) }}"
    )
}

fn node(name: &str) -> Value {
    json!({"Node": {"Verb": "set", "Node": {"Node": name, "Address": "192.0.2.1"}}})
}

fn service(node: &str, name: &str) -> Value {
    json!({"Service": {"Verb": "set", "Node": node, "Service": {"ID": name, "Service": name}}})
}

fn sidecar(node: &str, of: &str) -> Value {
    let name = format!("{of}-sidecar-proxy");
    let proxy = json!({"ID": name, "Service": name, "Kind": "connect-proxy", "Port": 81,
        "Proxy": {"DestinationServiceName": of, "DestinationServiceID": of}});
    json!({"Service": {"Verb": "set", "Node": node, "Service": proxy}})
}

fn check(node: &str, service_id: &str, status: &str) -> Value {
    let check = json!({"Node": node, "CheckID": format!("check-{service_id}"), "Name": "Probe", "ServiceID": service_id,
        "Status": status});
    json!({"Check": {"Verb": "set", "Check": check}})
}

/// Changes the catalog in one transaction, so that no reader can see a part of the change.
fn apply(server: &Agent, operations: &[Value]) {
    server.call("PUT /v1/txn", &json!(operations));
}

/// Returns the rows that began with this name and ever said "passing".
fn passing_rows(user: &mut User<'_>, name: &str) -> Value {
    user.page.eval(&format!("[...window.rows].filter((row) => row.startsWith('{name} ') && row.includes('passing'))"))
}

#[test]
#[ignore = "needs Chromium"]
fn a_row_that_arrives_with_a_failure_is_never_passing() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &[]);
    apply(&server, &[node("worker"), service("worker", "old"), node("broken"), check("broken", "", "critical")]);
    let user = &mut User::open(&mut browser, &server, "ui/dc1/services");
    user.see("old passing");
    user.page.eval(COLLECT_ROWS);
    for (name, operations) in [
        (
            "web",
            vec![service("worker", "web"), sidecar("worker", "web"), check("worker", "web-sidecar-proxy", "critical")],
        ),
        ("api", vec![service("broken", "api")]),
        ("mail", vec![service("worker", "mail"), check("worker", "mail", "unknown")]),
        ("shop", vec![service("worker", "shop"), check("worker", "shop", "purple")]),
    ] {
        apply(&server, &operations);
        user.see(&format!("{name} 1 critical"));
        assert_eq!(passing_rows(user, name), json!([]));
    }
    apply(&server, &[service("worker", "fine")]);
    user.see("fine passing");
    assert_ne!(passing_rows(user, "fine"), json!([]));

    // Until the list knows the services of a failing node, any service may be among them.
    user.set_network(Network::HoldsNodeLookups);
    apply(&server, &[check("worker", "", "warning")]);
    user.see("consul unknown");
    user.set_network(Network::Works);
    user.see("old 1 warning");
    user.see("consul passing");

    user.visit("nodes");
    apply(&server, &[node("late"), check("late", "", "unknown")]);
    user.see("late Probe critical");
    assert_eq!(passing_rows(user, "late"), json!([]));
    user.visit("overview");
    user.see("critical shop on worker");
    user.visit("services/mail/instances/worker/mail");
    user.see("registered with the status unknown");
    user.check_requests_and_errors();
}

#[test]
#[ignore = "needs Chromium"]
fn a_hidden_proxy_makes_the_health_of_its_instance_unknown() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &["--hcl", DENY]);
    apply(&server, &[node("worker"), service("worker", "web"), service("worker", "plain"), sidecar("worker", "web")]);
    apply(&server, &[check("worker", "web-sidecar-proxy", "critical")]);
    let rules =
        r#"node_prefix "" { policy = "read" } service "web" { policy = "read" } service "plain" { policy = "read" }"#;
    let secret = server.token("team", rules, json!({}));
    let user = &mut User::open(&mut browser, &server, "ui/dc1/services/web");
    user.log_in(&secret);
    user.see("A proxy of this service is hidden by ACLs");
    // The note outlasts the response to a blocking query.
    let blocking =
        "performance.getEntriesByType('resource').filter((it) => /connect.web.*index=/.test(it.name)).length";
    user.page.eval("performance.clearResourceTimings()");
    user.page.until(&format!("{blocking} > 0"));
    apply(&server, &[node("spare"), service("spare", "web")]);
    user.see("2 unknown");
    user.see("A proxy of this service is hidden by ACLs");

    let is_unknown_everywhere = |user: &mut User<'_>| {
        for (path, note) in [
            ("services", "hide some checks"),
            ("services/web", "A proxy of this service"),
            ("services/web/instances/worker/web", "A proxy of this service"),
            ("nodes/worker", "A proxy on this node may be hidden"),
        ] {
            user.visit(path);
            user.see(note);
            user.see(if path == "services/web" { "web 2 unknown" } else { "web unknown" });
        }
        user.visit("services?status=unknown");
        user.see("Unknown 2 Passing 0");
        user.visit("nodes");
        user.see("hide some checks. The health here covers only a node's own checks");
    };
    is_unknown_everywhere(user);
    user.visit("services/plain/instances/worker/plain");
    user.see("plain passing");

    // The agent does not report hidden results to an anonymous caller.
    let grant_anonymous = |policy: &str| {
        server.call("PUT /v1/acl/token/00000000-0000-0000-0000-000000000002", &json!({"Policies": [{"Name": policy}]}))
    };
    grant_anonymous("team");
    user.click("Log out");
    is_unknown_everywhere(user);
    grant_anonymous("builtin/global-read-only");
    user.visit("services");
    user.see("plain passing");
    user.see("web 1 critical");
    user.visit("nodes");
    user.see("worker 1 service failing");
    user.see_no("hide some checks");
}

#[test]
#[ignore = "needs Chromium"]
fn a_failing_proxy_without_an_instance_counts_towards_its_service() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &[]);
    apply(&server, &[node("worker"), service("worker", "web"), node("spare"), sidecar("spare", "web")]);
    apply(&server, &[check("spare", "web-sidecar-proxy", "critical")]);
    apply(&server, &[sidecar("spare", "lone"), check("spare", "lone-sidecar-proxy", "critical")]);
    let user = &mut User::open(&mut browser, &server, "ui/dc1/services");
    user.see("web 1 critical");
    user.see("lone 1 critical");
    user.see("Critical 2");
    user.click("web");
    user.see("Critical 1");
    user.see("web-sidecar-proxy no instance Probe critical spare");
    user.see("web passing worker");

    user.page.resize(360);
    user.see("on spare · Probe critical");
    user.see("web on worker passing");
    assert_eq!(user.page.eval(&is_whole(".first > .tag")), true);
}

#[test]
#[ignore = "needs Chromium"]
fn the_map_shows_no_caller_as_healthy_that_fails_or_may_fail() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &["--hcl", DENY]);
    apply(&server, &[node("home"), service("home", "db"), sidecar("home", "db")]);
    let explicit = ("Upstreams", json!([{"DestinationName": "db", "LocalBindPort": 82}]));
    let transparent = ("Mode", json!("transparent"));
    for (name, (field, value), checked, status) in [
        ("odd", &explicit, "odd", "purple"),
        ("side", &explicit, "side-sidecar-proxy", "unknown"),
        ("web", &explicit, "web-sidecar-proxy", "critical"),
        ("fine", &explicit, "fine", "passing"),
        ("sick", &transparent, "sick-sidecar-proxy", "critical"),
        ("calm", &transparent, "calm", "passing"),
    ] {
        // A transaction takes no upstreams.
        let mut proxy = sidecar(name, name)["Service"]["Service"].take();
        proxy["Proxy"][*field] = value.clone();
        server.call("PUT /v1/catalog/register", &json!({"Node": name, "Address": "192.0.2.1", "Service": proxy}));
        apply(&server, &[service(name, name), check(name, checked, status)]);
    }
    apply(&server, &[service("fine", "other"), check("fine", "other", "purple")]);
    let sources = ["sick", "calm", "ghost"].map(|name| json!({"Name": name, "Action": "deny"}));
    server.call("PUT /v1/config", &json!({"Kind": "service-intentions", "Name": "db", "Sources": sources}));
    let rules = r#"node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }
        service "web-sidecar-proxy" { policy = "deny" }"#;
    let secret = server.token("team", rules, json!({}));
    let user = &mut User::open(&mut browser, &server, "ui/dc1/services/db/topology");
    user.log_in(&secret);
    user.see("odd 1 instance · critical");
    user.see("side 1 instance · critical");
    user.see("web 1 instance · unknown");
    user.see("sick by intention · critical");
    user.see("calm by intention · unknown");

    user.click("Log out");
    user.log_in(MANAGEMENT);
    user.see("fine 1 instance deny");
    user.see("calm by intention deny");
    user.see("ghost by intention · unknown");
    user.page.resize(1000);
    assert_eq!(user.page.eval(&is_whole(".box .failing")), true);
    user.check_requests_and_errors();
}

#[test]
#[ignore = "needs Chromium"]
fn a_service_that_has_only_a_proxy_is_in_doubt_on_the_map_and_behind_acls() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &["--hcl", DENY]);
    let mut proxy = sidecar("home", "web")["Service"]["Service"].take();
    proxy["Proxy"]["Upstreams"] = json!([{"DestinationName": "lone", "LocalBindPort": 82}]);
    server.call("PUT /v1/catalog/register", &json!({"Node": "home", "Address": "192.0.2.1", "Service": proxy}));
    apply(&server, &[service("home", "web"), sidecar("home", "lone")]);
    let user = &mut User::open(&mut browser, &server, "ui/dc1/services/web/topology");
    user.log_in(MANAGEMENT);
    user.see("lone 0 instances · unknown");

    let rules = r#"node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }
        service "lone-sidecar-proxy" { policy = "deny" }"#;
    let secret = server.token("team", rules, json!({}));
    user.click("Log out");
    user.log_in(&secret);
    user.visit("services/lone");
    user.see("A proxy of this service is hidden by ACLs.");
}
