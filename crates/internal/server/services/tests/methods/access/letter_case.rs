//! Writes that would add a second spelling of a service name.
use serde_json::json;

use super::{
    harness::{ROOT, Request, Submitted, may_write, on_n1, step, txn},
    ownership::{assert_changes, assert_denied, check, deregister, fixture, service},
};

/// Every kind of write that brings a name into use. An instance gets this ID.
fn uses(name: &str, id: &str) -> [Request; 6] {
    let proxy = json!({"Kind": "connect-proxy", "ID": id, "Service": "web", "Port": 1, "Proxy": {"DestinationServiceName": name}});
    let intention = json!({"SourceName": id, "DestinationName": name, "Action": "allow"});
    let sources = json!([{"Name": id, "Action": "allow"}]);
    [
        on_n1("Service", service(id, name)),
        txn([step("Service", "set", service(id, name))]),
        on_n1("Service", proxy),
        ("ConfigEntry.Apply", json!({"Kind": "service-defaults", "Name": name})),
        ("ConfigEntry.Apply", json!({"Kind": "service-intentions", "Name": name, "Sources": sources})),
        ("Intention.Apply", json!({"Op": "upsert", "Intention": intention})),
    ]
}

#[tokio::test]
async fn a_second_spelling_needs_permission_for_the_first_and_the_error_names_it() {
    for (first, second, rule) in
        [("api", "API", "service"), ("Api", "API", "service"), ("Api", "api", "service_prefix")]
    {
        for earlier in uses(first, "first") {
            let server = fixture();
            server.token("second", &(may_write(rule, second) + &may_write("service", "web")));
            let Submitted::InFlight(mut answer) = server.submit(ROOT, &earlier).await else { panic!("{earlier:?}") };
            for is_applied in [false, true] {
                if is_applied {
                    server.apply_next();
                    super::harness::reply(&mut answer).await.unwrap();
                }
                for request in uses(second, "second") {
                    let text = server.refusal("second", &request).await;
                    assert!(text.contains(&format!("write' on {first:?}")), "{earlier:?}, {request:?}: {text}");
                }
            }
        }
    }
}

#[tokio::test]
async fn one_spelling_works_in_any_case_and_does_not_lock_out_the_exact_lower_case_rule() {
    for position in 0..6 {
        let server = fixture();
        for name in ["API", "api"] {
            server.token(name, &(may_write("service", name) + &may_write("service", "web")));
        }
        for request in uses("API", "first") {
            server.call("API", &request).await.unwrap();
        }
        assert_changes(&server, "api", uses("api", "second")[position].clone()).await;
    }
}

#[tokio::test]
async fn the_exact_lower_case_rule_takes_its_id_from_another_spelling() {
    let server = fixture();
    let register = |name: &str| {
        let mut request = on_n1("Service", service(name, name));
        request.1["Check"] = check(&format!("service:{name}"), name, name);
        request
    };
    for name in ["API", "api"] {
        server.token(name, &may_write("service", name));
    }
    assert_changes(&server, "API", register("API")).await;
    assert_denied(&server, "api", deregister("ServiceID", "API")).await;
    assert_changes(&server, "api", register("api")).await;
    assert_denied(&server, "API", register("API")).await;
}

#[tokio::test]
async fn records_of_a_second_spelling_can_be_updated_and_removed() {
    let server = fixture();
    let defaults = |protocol: &str| json!({"Kind": "service-defaults", "Name": "DB", "Protocol": protocol});
    assert_changes(&server, ROOT, on_n1("Service", service("old", "DB"))).await;
    assert_changes(&server, ROOT, ("ConfigEntry.Apply", defaults("tcp"))).await;
    server.token("team", &may_write("service_prefix", "d"));
    assert_changes(&server, "team", on_n1("Service", service("db-2", "db"))).await;
    assert_denied(&server, "DB", on_n1("Service", service("new", "DB"))).await;
    for request in [
        on_n1("Service", json!({"ID": "old", "Service": "DB", "Port": 2})),
        on_n1("Check", check("old-up", "old", "DB")),
        ("ConfigEntry.Apply", defaults("http")),
        ("ConfigEntry.Delete", defaults("http")),
        deregister("ServiceID", "old"),
    ] {
        assert_changes(&server, "DB", request).await;
    }
}
