//! A page that says "Live" is current.
use std::collections::BTreeSet;

use fastrand::Rng;
use proconsul_testkit::{ReservedPort, ensure_seeded, until_blocking};
use serde_json::{Value, json};

use super::{
    agent::{Agent, DENY, MANAGEMENT},
    catalog,
    user::{Network, User},
};
use crate::browser::Browser;

/// Expression for the text of a page and the values of its fields.
const CONTENT: &str = "[document.querySelector('main').innerText,
    ...[...document.querySelectorAll('main :is(input, textarea, select)')].map((it) => `${it.value} ${it.checked}`)].join('\\n')";

/// ID of the token that the random changes edit.
const TOKEN: &str = "aaaaaaaa-0000-0000-0000-000000000001";

fn register(server: &Agent, mut registration: Value) {
    registration["Node"] = "worker".into();
    registration["Address"] = "192.0.2.1".into();
    server.call("PUT /v1/catalog/register", &registration);
}

fn create_session(server: &Agent) -> String {
    let session =
        server.call("PUT /v1/session/create", &json!({"Node": "worker", "NodeChecks": [], "LockDelay": "0s"}));
    session["ID"].as_str().unwrap().to_owned()
}

/// Makes one change of this kind through the HTTP API. The agent may refuse it, as it does a lock for a session that is gone.
fn change(server: &Agent, rng: &mut Rng, kind: usize, session: &str) {
    let mut pick = |choices: &[&'static str]| choices[rng.usize(..choices.len())];
    let (node, name) = (pick(&["worker", "worker", "spare"]), pick(&["web", "api", "db", "mail"]));
    let (word, status) = (pick(&["red", "green", "blue", "grey"]), pick(&["passing", "warning", "critical"]));
    let (key, action) = (pick(&["app/a", "app/a", "app/b", "app/deep/c"]), pick(&["allow", "deny"]));
    let (id, proxy) = (format!("{name}-1"), format!("{name}-proxy"));
    let registration = |service: Value, check: Value| {
        let body = json!({"Node": node, "Address": "192.0.2.1", "Service": service, "Check": check});
        ("PUT /v1/catalog/register".to_owned(), body)
    };
    let check = |id: &str| json!({"CheckID": format!("check-{id}"), "Name": "Probe", "ServiceID": id, "Status": status, "Output": word});
    let entry = |body| ("PUT /v1/config".to_owned(), body);
    let (request, body) = match kind {
        0 => registration(json!({"ID": id, "Service": name, "Tags": [word]}), check(&id)),
        1 => {
            let destination = json!({"DestinationServiceName": name, "DestinationServiceID": id});
            registration(
                json!({"Kind": "connect-proxy", "Service": proxy, "Port": 81, "Proxy": destination}),
                check(&proxy),
            )
        }
        2 => registration(Value::Null, check("")),
        3 => (
            "PUT /v1/catalog/deregister".to_owned(),
            json!({"Node": node, "ServiceID": if action == "allow" { id } else { proxy }}),
        ),
        4 => (format!("PUT /v1/kv/{key}"), word.into()),
        5 => (format!("DELETE /v1/kv/{key}"), Value::Null),
        6 => (format!("PUT /v1/kv/{key}?acquire={session}"), word.into()),
        7 => (format!("PUT /v1/kv/{key}?release={session}"), word.into()),
        8 => entry(json!({"Kind": "service-intentions", "Name": "api",
            "Sources": [{"Name": "web", "Action": action, "Description": word}]})),
        9 => entry(json!({"Kind": "service-resolver", "Name": "db", "Failover": {"*": {"Service": word}}})),
        10 => ("PUT /v1/acl/policy".to_owned(), json!({"Name": format!("{name}-{word}")})),
        _ => (format!("PUT /v1/acl/token/{TOKEN}"), json!({"Description": format!("{name} {word}")})),
    };
    server.send(MANAGEMENT, &request, body.to_string().as_bytes());
}

#[test]
#[ignore = "needs Chromium"]
fn after_random_changes_and_a_restore_each_open_page_equals_a_fresh_load() {
    const KINDS: usize = 12;
    ensure_seeded();
    let rng = &mut Rng::new();
    let as_management = format!(r#"acl {{ tokens {{ default = "{MANAGEMENT}" }} }}"#);
    let server = Agent::alone("one", &["--hcl", DENY, "--hcl", &as_management]);
    catalog::register(&server);
    server.call("PUT /v1/acl/token", &json!({"AccessorID": TOKEN}));
    server.bytes("PUT /v1/kv/app/a", b"first");
    let session = create_session(&server);
    let paths = [
        "overview",
        "services",
        "services/api",
        "services/api/topology",
        "services/api/routing",
        "services/api/instances/worker/api-1",
        "nodes",
        "nodes/worker",
        "kv/app",
        "kv/app/a/edit",
        "intentions?source=web&destination=api",
        "intentions/edit?source=web&destination=api",
        "acls/policies",
        &format!("acls/tokens/{TOKEN}"),
        "search",
    ];
    // Each page has its own context, because tabs of one context share six connections.
    let mut browsers = paths.map(|_| Browser::start());
    let opened = browsers.iter_mut().zip(paths);
    let mut open: Vec<_> =
        opened.map(|(browser, path)| User::open(browser, &server, &format!("ui/dc1/{path}"))).collect();
    let mut browser = Browser::start();
    let fresh = &mut User::open(&mut browser, &server, "ui/dc1/kv");
    let mut compare = || {
        for (user, path) in open.iter_mut().zip(paths) {
            fresh.visit(path);
            until_blocking(path, || {
                let [shown, loaded] = [user.page.eval(CONTENT), fresh.page.eval(CONTENT)];
                if shown == loaded { Ok(()) } else { Err(Box::new((shown, loaded))) }
            });
        }
    };
    let mut change_all_kinds = || {
        let mut kinds: Vec<_> = (0..3 * KINDS).collect();
        rng.shuffle(&mut kinds);
        for kind in kinds {
            change(&server, rng, kind % KINDS, &session);
        }
    };

    change_all_kinds();
    let snapshot = server.bytes("GET /v1/snapshot", b"");
    change_all_kinds();
    compare();
    change_all_kinds();
    server.bytes("PUT /v1/snapshot", &snapshot);
    compare();
    for user in &mut open {
        user.see("Live");
        user.check_requests_and_errors();
    }
}

#[test]
#[ignore = "needs Chromium"]
fn an_instance_fails_with_its_sidecar_and_its_node_on_every_page() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &[]);
    let user = &mut User::open(&mut browser, &server, "ui/dc1/services");
    for (name, destination_id) in [("orders", "orders"), ("billing", "billing"), ("mail", "")] {
        register(&server, json!({"Service": {"Service": name}}));
        let (proxy, destination) =
            (format!("{name}-proxy"), json!({"DestinationServiceName": name, "DestinationServiceID": destination_id}));
        let check = json!({"CheckID": proxy, "Name": "TTL", "ServiceID": proxy, "Status": "critical"});
        register(
            &server,
            json!({"Service": {"Kind": "connect-proxy", "Service": proxy, "Port": 81, "Proxy": destination}, "Check": check}),
        );
        user.see(&format!("{name} 1 critical"));
    }
    register(&server, json!({"Service": {"Service": "early"}, "Check": {"Name": "Disk", "Status": "warning"}}));
    user.see("early 1 warning");
    register(&server, json!({"Service": {"Service": "late"}}));
    user.see("late 1 warning");

    for name in ["billing", "mail"] {
        user.visit("nodes/worker");
        user.see(&format!("{name} TTL critical"));
        user.visit(&format!("services/{name}"));
        user.see(&format!("{name} TTL critical"));
        user.visit(&format!("services/{name}/instances/worker/{name}"));
        user.see(&format!("{name} critical"));
    }
}

#[test]
#[ignore = "needs Chromium"]
fn keys_follow_a_restore_between_two_blocking_queries() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &[]);
    server.bytes("PUT /v1/kv/app/a", b"v1");
    let snapshot = server.bytes("GET /v1/snapshot", b"");
    let user = &mut User::open(&mut browser, &server, "ui/dc1/nodes");
    let restore = |user: &mut User<'_>| {
        server.bytes("PUT /v1/snapshot", &snapshot);
        user.set_network(Network::Works);
    };
    server.bytes("PUT /v1/kv/app/a", b"v2");
    user.set_network(Network::HoldsBlockingQueries);
    user.visit("kv/app/a/edit");
    user.see_value("value", "v2");
    restore(user);
    user.see_value("value", "v1");

    server.bytes("PUT /v1/kv/app/b", b"");
    user.set_network(Network::HoldsBlockingQueries);
    user.visit("kv/app");
    user.see("2 entries");
    restore(user);
    user.see("1 entry");
}

#[test]
#[ignore = "needs Chromium"]
fn a_slow_request_does_not_lengthen_the_wait_that_reveals_a_restore() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &[]);
    let snapshot = server.bytes("GET /v1/snapshot", b"");
    let user = &mut User::open(&mut browser, &server, "ui/dc1/kv");
    user.set_network(Network::IsSlow);
    user.visit("services");
    user.set_network(Network::Works);
    register(&server, json!({"Service": {"Service": "brief"}}));
    user.see("brief");
    server.bytes("PUT /v1/snapshot", &snapshot);
    user.see_no("brief");
    let requests = user.page.requests();
    let waits: BTreeSet<_> = requests.iter().filter_map(|url| Some(url.split_once("wait=")?.1)).collect();
    assert_eq!(waits, BTreeSet::from(["5000ms"]));
}

#[test]
#[ignore = "needs Chromium"]
fn a_node_follows_the_locks_of_its_sessions() {
    let mut browser = Browser::start();
    let server = Agent::alone("one", &[]);
    register(&server, json!({}));
    let session = create_session(&server);
    server.bytes(&format!("PUT /v1/kv/locks/first?acquire={session}"), b"");
    let user = &mut User::open(&mut browser, &server, "ui/dc1/nodes/worker");
    user.see("locks/first");
    server.bytes(&format!("PUT /v1/kv/locks/first?release={session}"), b"");
    server.bytes(&format!("PUT /v1/kv/locks/second?acquire={session}"), b"");
    user.see("locks/second");
    user.see_no("locks/first");
    user.fill("prefix", "other/");
    user.click("Find locks");
    user.see("none under this prefix");
}

#[test]
#[ignore = "needs Chromium"]
fn a_page_that_is_opened_during_an_outage_loads_when_the_agent_is_back() {
    let mut browser = Browser::start();
    let port = ReservedPort::new();
    let start = || Agent::alone("one", &["--http-port", &port.address.port().to_string()]);
    let server = start();
    let user = &mut User::open(&mut browser, &server, "ui/dc1/kv");
    drop(server);
    user.click("Nodes");
    user.see("Cut off");
    let _server = start();
    user.see("one passing");
    user.see("Live");
}
