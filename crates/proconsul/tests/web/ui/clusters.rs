//! Two datacenters, a peering and a lost leader.
use proconsul_testkit::{command, until_blocking};
use serde_json::json;

use super::{
    agent::{Agent, DENY, MANAGEMENT},
    user::User,
};
use crate::browser::Browser;

#[test]
#[ignore = "needs Chromium"]
fn a_secondary_datacenter_is_listed_when_it_joins_and_is_edited() {
    let mut browser = Browser::start();
    let federated = format!(
        r#"primary_datacenter = "dc1"
        acl {{ enable_token_replication = true, tokens {{ replication = "{MANAGEMENT}" }} }}"#
    );
    let flags = ["--hcl", DENY, "--hcl", &federated];
    let primary = Agent::alone("one", &flags);
    // Each datacenter has its own indexes, and these writes put the primary's far ahead.
    for _ in 0..100 {
        primary.bytes("PUT /v1/kv/k", b"primary");
    }
    let sources = json!([{"Name": "web", "Action": "allow"}, {"Name": "api", "Action": "allow"}]);
    primary.call("PUT /v1/config", &json!({"Kind": "service-intentions", "Name": "db", "Sources": sources}));
    let user = &mut User::open(&mut browser, &primary, "ui/dc1/kv");
    user.log_in(MANAGEMENT);
    let secondary =
        Agent::alone("far", &[&flags[..], &["--datacenter", "dc2", "--retry-join-wan", &primary.wan_gossip]].concat());
    secondary.await_response("/v1/config/service-intentions/db", "web");
    user.see("dc1 dc2");

    user.fill_in("header select", "dc2");
    user.see("No keys yet");
    user.click("New key");
    user.fill("key", "k");
    user.fill("value", "secondary");
    user.submit("Create", "is created");
    assert_eq!([primary.value("k"), secondary.value("k")], ["primary", "secondary"]);

    user.click("Intentions");
    user.click("web");
    user.fill("action", "deny");
    user.submit("Save", "is saved");
    user.see("web deny db");
    user.see("api allow db");

    let local = secondary.call("PUT /v1/acl/token", &json!({"Description": "of dc2", "Local": true}));
    user.load(&format!("ui/dc2/acls/tokens/{}", local["AccessorID"].as_str().unwrap()));
    user.click("Delete token");
    user.click("Delete");
    user.see("Open the UI of an agent in dc2");

    user.visit("kv");
    user.click("Log out");
    user.log_in(&primary.token("local", r#"key_prefix "" { policy = "read" }"#, json!({"Local": true})));
    user.fill_in("header select", "dc2");
    user.see("Your token is local to dc1");
    drop(secondary);
    user.see("Cut off");
    user.fill_in("header select", "dc1");
    user.see("1 entry");
    user.see("Live");
}

#[test]
#[ignore = "needs Chromium"]
fn a_peering_and_its_imported_services_are_followed_until_it_is_deleted() {
    let mut browser = Browser::start();
    let (home, partner) = (Agent::alone("one", &[]), Agent::alone("far", &["--datacenter", "east"]));
    for agent in [&home, &partner] {
        agent.await_response("/v1/connect/ca/roots", "RootCert");
    }
    let register = |status: &str| {
        let check = json!({"Name": "Probe", "ServiceID": "stock", "Status": status});
        let instance =
            json!({"Node": "shelf", "Address": "192.0.2.2", "Service": {"Service": "stock"}, "Check": check});
        partner.call("PUT /v1/catalog/register", &instance);
    };
    register("passing");
    let token = partner.call("POST /v1/peering/token", &json!({"PeerName": "home"}))["PeeringToken"].take();
    let exported = json!([{"Name": "stock", "Consumers": [{"Peer": "home"}]}]);
    partner.call("PUT /v1/config", &json!({"Kind": "exported-services", "Name": "default", "Services": exported}));
    home.call("POST /v1/peering/establish", &json!({"PeerName": "partner", "PeeringToken": token}));

    let user = &mut User::open(&mut browser, &home, "ui/:partner/dc1/services/stock");
    user.see("1 passing");
    register("critical");
    user.see("1 critical");
    user.click("shelf");
    user.see("shelf from peer partner");
    user.see("critical stock");
    let node = &mut user.page.open_tab();
    user.load("ui/dc1/peers");
    user.see("partner active");
    home.bytes("DELETE /v1/peering/partner", b"");
    user.see("No peerings yet");
    user.page.swap(node);
    user.see("No such node");
    user.check_requests_and_errors();
}

#[test]
#[ignore = "needs Chromium"]
fn an_edit_outlasts_a_lost_leader() {
    let mut browser = Browser::start();
    let server = Agent::server("one", &["--bootstrap-expect", "2"]);
    let other = Agent::server("two", &["--bootstrap-expect", "2", "--retry-join", &server.gossip]);
    let signal = |name: &str| {
        let kill = format!("kill -{name} {}", other.process.child.id());
        assert!(command("sh").args(["-c", &kill]).status().unwrap().success());
    };
    until_blocking("a leader", || server.send("", "PUT /v1/kv/k", b"old").0 == 200);
    let user = &mut User::open(&mut browser, &server, "ui/dc1/kv/k/edit");
    user.see_value("value", "old");
    signal("STOP");
    user.see("This datacenter has no leader");
    user.fill("value", "mine");
    user.click("Save");
    // Raft and gossip both lose the leader, and the error depends on which of them is first.
    user.page.until("/No cluster leader|Raft leader not found in server lookup mapping/.test(document.body.innerText)");
    user.see_value("value", "mine");

    signal("CONT");
    until_blocking("a save with a new leader", || {
        user.click("Save");
        server.value("k") == "mine"
    });
    user.see("4 B · index");
    user.see("Live");
    user.see_no("Conflict");
}
