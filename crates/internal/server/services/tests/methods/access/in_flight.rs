//! Writes that race with entries in the log: each would be allowed by the state store as it is, and is applied to a later state.
use proconsul_services::Log;
use proconsul_state::Entry;
use serde_json::json;

use super::{
    harness::{Harness, ROOT, Request, Submitted, on_n1, reply, step, txn, typed, uuid},
    ownership::{assert_changes, assert_denied, check, deregister, fixture, n1, service},
};

async fn in_flight(server: &Harness, token: &str, request: &Request) -> proconsul_netrpc::HandlerFuture {
    match server.submit(token, request).await {
        Submitted::InFlight(answer) => answer,
        Submitted::Answered(answer) => panic!("{token}: {request:?}: {answer:?}"),
    }
}

#[tokio::test]
async fn a_record_belongs_to_its_next_owner_as_soon_as_the_entry_is_appended() {
    let register = |name: &str, id| ("Catalog.Register", json!({"ID": uuid(id), "Node": name, "Address": "a"}));
    let new_db = || on_n1("Service", service("new", "db"));
    let remove_n1 = || ("Catalog.Deregister", json!({"Node": "n1"}));
    let mut unchanged = n1();
    unchanged["Service"] = service("web", "web");
    for (first, token, second) in [
        (new_db(), "web", on_n1("Service", service("NEW", "web"))),
        (new_db(), "web", txn([step("Service", "delete", service("new", "web"))])),
        (new_db(), "web", txn([step("Check", "set", check("c", "new", "web"))])),
        (on_n1("Service", service("web", "db")), "web", deregister("ServiceID", "web")),
        (on_n1("Check", check("c", "db", "")), "web", on_n1("Check", check("c", "web", ""))),
        (txn([step("Check", "set", check("c", "", ""))]), "web", on_n1("Check", check("c", "web", ""))),
        (register("other", 7), "mine", register("mine", 7)),
        (register("MINE", 7), "mine", register("mine", 8)),
        (register("MINE", 7), "mine", ("Session.Apply", json!({"Op": "create", "Session": {"Node": "mine"}}))),
        // The second would create the node again, or undo its change.
        (remove_n1(), "web", on_n1("Service", service("web", "web"))),
        (register("other", 1), "web", on_n1("Service", service("web", "web"))),
        (register("n1", 1), "web", ("Catalog.Register", unchanged)),
    ] {
        drop(in_flight(&fixture(), token, &second).await);
        let server = fixture();
        // The entry stays in flight when its caller goes away.
        drop(in_flight(&server, ROOT, &first).await);
        assert_denied(&server, token, second).await;
    }
}

#[tokio::test]
async fn entries_of_the_leader_itself_count_too() {
    let server = fixture();
    let _pending = Log::append(&*server.context.log, Entry::Deregister(typed(&json!({"Node": "n1"}))));
    assert_denied(&server, "web", on_n1("Service", service("web", "web"))).await;
}

#[tokio::test]
async fn writes_of_different_owners_on_one_node_do_not_wait_for_each_other() {
    let server = fixture();
    let mut unchanged = n1();
    unchanged["Service"] = service("w2", "web");
    // The id and the address of a registration that skips its node do not count.
    let skipping = json!({"ID": uuid(2), "Node": "N1", "SkipNodeUpdate": true, "Service": service("d2", "db")});
    let mut answers = Vec::new();
    for (token, request) in [
        ("db", ("Catalog.Register", skipping)),
        ("n1", ("Catalog.Register", n1())),
        ("web", ("Catalog.Register", unchanged)),
        ("mine", ("Catalog.Register", json!({"ID": uuid(2), "Node": "mine", "Address": "a"}))),
        ("n1", ("Catalog.Register", json!({"ID": uuid(1), "Node": "n1", "Address": "moved"}))),
        ("web", on_n1("Check", check("c", "web", ""))),
        ("web", on_n1("Check", check("c", "web", ""))),
    ] {
        answers.push(in_flight(&server, token, &request).await);
    }
    for answer in &mut answers {
        server.apply_next();
        reply(answer).await.unwrap();
    }
}

#[tokio::test]
async fn an_applied_entry_no_longer_counts() {
    let server = fixture();
    assert_changes(&server, "db", on_n1("Service", service("new", "db"))).await;
    assert_changes(&server, "db", deregister("ServiceID", "new")).await;
    assert_changes(&server, "web", on_n1("Service", service("new", "web"))).await;
}

#[tokio::test]
async fn results_that_outgrow_their_limit_in_flight_do_not_undo_the_transaction() {
    let server = fixture();
    let set = |key: &str, value: String| json!({"KV": {"Verb": "set", "DirEnt": {"Key": key, "Value": value}}});
    let gets = vec![json!({"KV": {"Verb": "get-tree", "DirEnt": {"Key": "large"}}}); 300];
    drop(in_flight(&server, ROOT, &txn([set("large", "x".repeat(1 << 20))])).await);
    let mut answer = in_flight(&server, ROOT, &txn(gets.into_iter().chain([set("after", "v".into())]))).await;
    server.apply_next();
    server.apply_next();
    assert!(reply(&mut answer).await.unwrap_err().starts_with("the transaction is committed"));
    assert_eq!(server.tables().kv_len(), 3);
}
