//! Sessions, locks and time. The clock is paused unless a test advances it.
use std::time::Duration;

use proconsul_msgpack::{GoStr, Value};
use proconsul_structs::session::IndexedSessions;

use crate::{
    mutate::map,
    server::{Called, Server},
};

/// Server with the node `n`.
async fn server() -> Server {
    let server = Server::new();
    server.send("Catalog.Register", &map(&[("Node", "n".into()), ("Address", "10.0.0.1".into())])).await.replied();
    server
}

async fn create(server: &Server, session: &[(&str, Value)]) -> String {
    let request = request("create", &[&[("Node", "n".into())], session].concat());
    let id = server.send("Session.Apply", &request).await.replied();
    proconsul_msgpack::from_slice::<GoStr>(&id).unwrap().to_string()
}

fn request(op: &str, session: &[(&str, Value)]) -> Value {
    map(&[("Op", op.into()), ("Session", map(session))])
}

async fn kvs(server: &Server, op: &str, key: &str, session: &str) -> bool {
    let entry = map(&[("Key", key.into()), ("Session", session.into())]);
    let changed = server.send("KVS.Apply", &map(&[("Op", op.into()), ("DirEnt", entry)])).await.replied();
    proconsul_msgpack::from_slice(&changed).unwrap()
}

async fn sessions(server: &Server, method: &str, id: &str) -> usize {
    let reply = server.send(method, &map(&[("SessionID", id.into()), ("Node", "n".into())])).await.replied();
    proconsul_msgpack::from_slice::<IndexedSessions>(&reply).unwrap().sessions.map_or(0, |sessions| sessions.len())
}

async fn pass(seconds: u64) {
    tokio::time::advance(Duration::from_secs(seconds)).await;
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn every_session_has_an_id_of_its_own() {
    let server = server().await;
    let (one, two) = (create(&server, &[("ID", "mine".into())]).await, create(&server, &[]).await);
    assert!(one.len() == 36 && two.len() == 36 && one != two, "{one} {two}: the server chooses");
    for (method, count) in [("Session.Get", 1), ("Session.List", 2), ("Session.NodeSessions", 2), ("Session.Renew", 1)]
    {
        assert_eq!(sessions(&server, method, &one).await, count, "{method}");
    }
}

/// Expected texts are those of `session_endpoint.go`; recorded ones are in golden case `session/create-errors`.
#[tokio::test]
async fn an_invalid_session_is_refused() {
    let server = server().await;
    let refused =
        async |op: &str, session: &[(&str, Value)]| match server.send("Session.Apply", &request(op, session)).await {
            Called::Refused(fault) => fault.to_string(),
            _ => String::new(),
        };
    let node = ("Node", Value::from("n"));
    let with = |key: &'static str, value: &str| [node.clone(), (key, value.into())];
    assert_eq!(refused("create", &[]).await, "Must provide Node");
    assert_eq!(refused("destroy", &[]).await, "Must provide ID");
    assert_eq!(refused("frob", std::slice::from_ref(&node)).await, "Invalid session operation \"frob\"");
    assert_eq!(refused("create", &[("Node", "m".into())]).await, "apply failed: Missing node registration");
    assert_eq!(refused("create", &with("Behavior", "explode")).await, "Invalid Behavior setting 'explode'");
    let bounds = "must be between [10s=24h0m0s]";
    assert_eq!(refused("create", &with("TTL", "9999ms")).await, format!("Invalid Session TTL '9999000000', {bounds}"));
    assert_eq!(refused("create", &with("TTL", "-1s")).await, format!("Invalid Session TTL '-1000000000', {bounds}"));
    assert_eq!(refused("create", &with("TTL", "25h")).await, format!("Invalid Session TTL '90000000000000', {bounds}"));
    assert_eq!(
        refused("create", &with("TTL", "10")).await,
        "Session TTL '10' invalid: time: missing unit in duration \"10\""
    );
    for ttl in ["", "0", "0s", "10s", "24h"] {
        assert_eq!(refused("create", &with("TTL", ttl)).await, "", "{ttl}");
    }
    // Destroying is checked too, once the session has been found.
    let id = create(&server, &[]).await;
    let explode = [("ID", Value::from(&*id)), ("Behavior", "explode".into())];
    assert_eq!(refused("destroy", &explode).await, "Invalid Behavior setting 'explode'");
    assert_eq!(refused("destroy", &[("ID", "none".into()), explode[1].clone()]).await, "");
    assert_eq!(sessions(&server, "Session.Get", &id).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_session_that_is_not_renewed_ends_and_wakes_waiters_for_its_lock() {
    let server = server().await;
    let id = create(&server, &[("TTL", "10s".into())]).await;
    assert!(kvs(&server, "lock", "k", &id).await);
    for _ in 0..3 {
        pass(15).await;
        assert_eq!(sessions(&server, "Session.Renew", &id).await, 1);
    }
    let entry = server.send("KVS.Get", &map(&[("Key", "k".into())])).await.replied();
    let index = proconsul_msgpack::from_slice::<Value>(&entry).unwrap().get("Index").unwrap().clone();
    let wait = ("MaxQueryTime", Value::from(300_000_000_000_u64));
    let Called::Parked(hold) =
        server.send("KVS.Get", &map(&[("Key", "k".into()), ("MinQueryIndex", index), wait])).await
    else {
        panic!("it has changed though nothing happened");
    };
    pass(21).await;
    let text = format!("{:?}", server.answer().await);
    assert!(!text.contains(&id), "the lock is free: {text}");
    drop(hold);
    assert_eq!(sessions(&server, "Session.Get", &id).await, 0);
    assert_eq!(sessions(&server, "Session.Renew", &id).await, 0, "it is too late");
}

#[tokio::test(start_paused = true)]
async fn a_lock_delay_keeps_others_from_a_key_that_was_not_given_back() {
    let server = server().await;
    let delay = ("LockDelay", Value::from(15_000_000_000_u64));
    let (holder, other) = (create(&server, std::slice::from_ref(&delay)).await, create(&server, &[delay]).await);
    assert!(kvs(&server, "lock", "k", &holder).await && kvs(&server, "unlock", "k", &holder).await);
    assert!(kvs(&server, "lock", "k", &other).await, "it was given back");
    assert!(kvs(&server, "lock", "l", &holder).await);
    server.send("Session.Apply", &request("destroy", &[("ID", (&*holder).into())])).await.replied();
    assert!(!kvs(&server, "lock", "l", &other).await);
    let step = map(&[("Verb", "lock".into()), ("DirEnt", map(&[("Key", "l".into()), ("Session", (&*other).into())]))]);
    let txn = map(&[("Ops", Value::List(vec![map(&[("KV", step)])]))]);
    let reply: Value = proconsul_msgpack::from_slice(&server.send("Txn.Apply", &txn).await.replied()).unwrap();
    assert!(format!("{reply:?}").contains("due to lock delay"), "nor by a transaction: {reply:?}");
    assert!(!kvs(&server, "set", "l", "").await, "whether it is set is not told");
    pass(14).await;
    assert!(!kvs(&server, "lock", "l", &other).await);
    pass(2).await;
    assert!(kvs(&server, "lock", "l", &other).await);
}

/// Applies a transaction, and returns its reply as text.
async fn transaction(server: &Server, steps: &[Value]) -> String {
    let reply = server.send("Txn.Apply", &map(&[("Ops", Value::List(steps.to_vec()))])).await.replied();
    format!("{:?}", proconsul_msgpack::from_slice::<Value>(&reply).unwrap())
}

fn key_step(verb: &str, key: &str, session: &str) -> Value {
    map(&[("KV", map(&[("Verb", verb.into()), ("DirEnt", map(&[("Key", key.into()), ("Session", session.into())]))]))])
}

fn deletion_step(session: &str) -> Value {
    map(&[("Session", map(&[("Verb", "delete".into()), ("Session", map(&[("ID", session.into())]))]))])
}

#[tokio::test]
async fn a_transaction_deletes_no_session_beside_other_steps() {
    let server = server().await;
    let (id, next) = (create(&server, &[]).await, create(&server, &[]).await);
    assert!(kvs(&server, "lock", "k", &id).await);
    let before = server.store().snapshot().index;
    for steps in [
        &[key_step("set", "other", ""), deletion_step(&id)][..],
        &[deletion_step(&id.to_uppercase()), deletion_step(&next)],
        &[key_step("unlock", "k", &id), deletion_step(&id)],
        &[deletion_step(&next), key_step("get", "k", "")],
    ] {
        let reply = transaction(&server, steps).await;
        assert!(reply.contains("would leave its keys locked"), "{reply}");
    }
    assert_eq!(server.store().snapshot().index, before);

    transaction(&server, &[deletion_step(&id)]).await;
    assert_eq!(sessions(&server, "Session.Get", &id).await, 0);
    assert!(kvs(&server, "lock", "k", &next).await);
}

#[tokio::test]
async fn a_transaction_deletes_no_session_whose_queries_or_checks_would_outlive_it() {
    let server = Server::with_features(Default::default());
    let definition = ("Definition", map(&[("SessionName", "watched".into())]));
    let check = map(&[("CheckID", "c".into()), ("Type", "session".into()), definition]);
    let registration = map(&[("Node", "n".into()), ("Address", "10.0.0.1".into()), ("Check", check)]);
    server.send("Catalog.Register", &registration).await.replied();
    let (with_check, with_query) = (create(&server, &[("Name", "watched".into())]).await, create(&server, &[]).await);
    let query = map(&[("Session", (&*with_query).into()), ("Service", map(&[("Service", "web".into())]))]);
    server.send("PreparedQuery.Apply", &map(&[("Op", "create".into()), ("Query", query)])).await.replied();
    for id in [with_check, with_query] {
        let reply = transaction(&server, &[key_step("set", "other", ""), deletion_step(&id)]).await;
        assert!(reply.contains("in a transaction of its own"), "{reply}");
        transaction(&server, &[deletion_step(&id)]).await;
        assert_eq!(sessions(&server, "Session.Get", &id).await, 0);
    }
}
