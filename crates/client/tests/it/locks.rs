//! Sessions and locks against our own server.
use std::time::Duration;

use proconsul_client::{
    Client, LOCK_FLAGS, Lock, LockError, Session, SessionOptions,
    structs::{
        catalog::RegisterRequest,
        check::HealthCheck,
        kvs::{DirEntry, KeyRequest, KvOp, KvsRequest},
        methods::{catalog, kvs, session as sessions},
        session::{Session as Record, SessionOp, SessionRequest, SessionSpecificRequest},
    },
};
use proconsul_server::Server;

use crate::support::{promptly, start};

/// A session of the server's own node, without a lock delay.
async fn session(server: &Server, client: &Client) -> Session {
    let options = SessionOptions { lock_delay: Duration::ZERO, ..SessionOptions::default() };
    Session::create(client, server.node_name(), options).await.expect("a session")
}

async fn apply(client: &Client, op: KvOp, dir_ent: DirEntry) {
    client.call::<kvs::Apply>(&KvsRequest { op, dir_ent, ..KvsRequest::default() }).await.expect("it is applied");
}

fn key(key: &str) -> DirEntry {
    DirEntry { key: key.into(), ..DirEntry::default() }
}

async fn read(client: &Client, key: &str) -> Option<DirEntry> {
    let request = KeyRequest { key: key.into(), ..KeyRequest::default() };
    client.call::<kvs::Get>(&request).await.expect("an answer").entries.unwrap_or_default().pop()
}

async fn count(client: &Client) -> usize {
    let all = client.call::<sessions::List>(&SessionSpecificRequest::default()).await.expect("an answer");
    all.sessions.map_or(0, |sessions| sessions.len())
}

async fn taken(session: &Session, key: &str) -> Lock {
    promptly("a lock", session.lock(key, "value")).await.expect("a lock")
}

#[tokio::test]
async fn a_lock_is_held_by_one_and_passes_on_when_it_is_given_back() {
    let (server, client) = start().await;
    let (one, two) = (session(&server, &client).await, session(&server, &client).await);
    let lock = taken(&one, "k").await;
    let entry = read(&client, "k").await.expect("the key");
    assert_eq!(
        (entry.session, entry.flags, entry.value.as_deref()),
        (one.id().clone(), LOCK_FLAGS, Some(&b"value"[..]))
    );
    assert!(two.try_lock("k", "").await.expect("an answer").is_none());

    let waiting = tokio::spawn(async move { two.lock("k", "").await.map(|lock| (lock, two)) });
    assert!(lock.release().await.expect("an answer"));
    let (lock, two) = promptly("the next one", waiting).await.expect("no panic").expect("a lock");
    assert_eq!(read(&client, "k").await.expect("the key").session, *two.id());
    // A lock that is dropped is released, too.
    drop(lock);
    taken(&one, "k").await;
}

#[tokio::test]
async fn a_session_that_ends_loses_its_locks_and_the_next_one_gets_them() {
    let (server, client) = start().await;
    let (one, two) = (session(&server, &client).await, session(&server, &client).await);
    let mut lock = taken(&one, "k").await;
    let request = SessionRequest {
        op: SessionOp::Destroy,
        session: Record { id: one.id().clone(), ..Record::default() },
        ..SessionRequest::default()
    };
    client.call::<sessions::Apply>(&request).await.expect("it ends");
    promptly("the loss", lock.lost()).await;
    promptly("the loss, again", lock.lost()).await;
    assert!(!lock.release().await.expect("an answer"), "there is nothing to give back");
    taken(&two, "k").await;
}

#[tokio::test]
async fn a_lock_is_lost_with_its_key() {
    let (server, client) = start().await;
    let session = session(&server, &client).await;
    let mut lock = taken(&session, "k").await;
    apply(&client, KvOp::Set, DirEntry { flags: LOCK_FLAGS, ..key("k") }).await;
    assert!(tokio::time::timeout(Duration::from_millis(50), lock.lost()).await.is_err(), "another value is no loss");
    apply(&client, KvOp::Delete, key("k")).await;
    promptly("the loss", lock.lost()).await;
    assert!(!session.is_ended());
}

#[tokio::test]
async fn a_lock_is_lost_with_its_servers() {
    let (server, client) = start().await;
    let options = SessionOptions { ttl: Duration::ZERO, ..SessionOptions::default() };
    let session = Session::create(&client, server.node_name(), options).await.expect("a session");
    let mut lock = taken(&session, "k").await;
    assert!(lock.is_held());
    server.stop(Duration::ZERO).await;
    // Only the clock can end the lock now.
    tokio::time::pause();
    promptly("the loss", lock.lost()).await;
    assert!(!lock.is_held() && !session.is_ended());
}

#[tokio::test]
async fn a_session_ends_when_it_is_closed_or_the_last_clone_is_dropped() {
    let (server, client) = start().await;
    let (one, two) = (session(&server, &client).await, session(&server, &client).await);
    let clone = one.clone();
    drop(one);
    assert_eq!(count(&client).await, 2);
    clone.close().await.expect("it is closed");
    assert_eq!(count(&client).await, 1);
    promptly("its end", clone.ended()).await;
    clone.close().await.expect("it is closed already");
    assert!(matches!(clone.lock("k", "").await, Err(LockError::Ended)));
    assert!(matches!(clone.try_lock("k", "").await, Err(LockError::Ended)));

    drop(two);
    let mut watch = client.watch::<sessions::List>(SessionSpecificRequest::default());
    promptly("the end of the dropped one", async {
        while watch.next().await.expect("an answer").sessions.is_some() {}
    })
    .await;
}

#[tokio::test]
async fn a_key_that_is_no_lock_is_left_alone() {
    let (server, client) = start().await;
    let session = session(&server, &client).await;
    apply(&client, KvOp::Set, DirEntry { flags: 7, ..key("k") }).await;
    assert!(matches!(session.lock("k", "").await, Err(LockError::NoLock(7))));
    assert!(matches!(session.try_lock("k", "").await, Err(LockError::NoLock(7))));
}

#[tokio::test]
async fn a_lock_delay_keeps_a_key_free_but_unlocked() {
    let (server, client) = start().await;
    let one = Session::create(&client, server.node_name(), SessionOptions::default()).await.expect("a session");
    let lock = taken(&one, "k").await;
    one.close().await.expect("it is closed");
    let two = session(&server, &client).await;
    assert!(two.try_lock("k", "").await.expect("an answer").is_none());
    assert_eq!(read(&client, "k").await.expect("the key").session, "");
    drop(lock);
}

#[tokio::test]
async fn a_session_of_no_node_is_refused() {
    let (_server, client) = start().await;
    let refused = Session::create(&client, "nobody", SessionOptions::default()).await.expect_err("no such node");
    assert_eq!(refused.answered().map(ToString::to_string).as_deref(), Some("apply failed: Missing node registration"));
}

#[tokio::test]
async fn two_tasks_of_one_session_take_turns() {
    let (server, client) = start().await;
    let (shared, rival) = (session(&server, &client).await, session(&server, &client).await);
    let first = taken(&shared, "k").await;
    let mut waiting = Box::pin(shared.lock("k", "value"));
    tokio::select! {
        biased;
        second = &mut waiting => panic!("both hold the lock: {second:?}"),
        tried = shared.try_lock("k", "value") => assert!(tried.unwrap().is_none()),
    }
    taken(&shared, "another key").await;
    // A lock that is taken during a release is not undone by that release.
    let first_index = first.index();
    let (released, second) = tokio::join!(Box::pin(first.release()), promptly("the second lock", waiting));
    let second = second.unwrap();
    assert!(released.unwrap() && second.index() > first_index);
    assert!(rival.try_lock("k", "").await.unwrap().is_none(), "a rival has the key beside the second lock");
    drop(second);
    assert!(shared.try_lock("k", "").await.unwrap().expect("it is free at once").release().await.unwrap());
    assert!(rival.try_lock("k", "").await.unwrap().is_some());
}

#[tokio::test]
async fn a_lost_lock_does_not_keep_its_session_from_the_key() {
    let (server, client) = start().await;
    let shared = session(&server, &client).await;
    let lost = taken(&shared, "k").await;
    apply(&client, KvOp::Delete, key("k")).await;
    let next = taken(&shared, "k").await;
    assert!(!lost.is_held() && next.index() > lost.index());
    drop(lost);
    assert!(shared.try_lock("k", "").await.unwrap().is_none() && next.is_held());
}

#[tokio::test]
async fn each_holder_has_a_higher_index_even_if_the_key_was_deleted() {
    let (server, client) = start().await;
    let mut last = 0;
    for is_deleted in [false, true, false] {
        let lock = taken(&session(&server, &client).await, "k").await;
        assert!(lock.index() > last);
        last = lock.index();
        assert_eq!(client.kv().entry("k").await.unwrap().unwrap().modify_index, last);
        lock.release().await.unwrap();
        if is_deleted {
            client.kv().delete("k").await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_session_without_a_ttl_ends_when_its_node_fails() {
    let (_server, client) = start().await;
    // The leader writes `serfHealth` in this way when gossip reports a change.
    let set_check = async |id: &str, status: &str| {
        let check =
            Some(HealthCheck { check_id: id.into(), name: id.into(), status: status.into(), ..HealthCheck::default() });
        let node =
            RegisterRequest { node: "a".into(), address: "127.0.0.1".into(), check, ..RegisterRequest::default() };
        client.call::<catalog::Register>(&node).await.unwrap();
    };
    set_check("disk", "passing").await;
    for (node_checks, survivors) in [(None, 0), (Some(vec!["disk".into()]), 0), (Some(Vec::new()), 1)] {
        set_check("serfHealth", "passing").await;
        let options = SessionOptions { ttl: Duration::ZERO, node_checks, ..SessionOptions::default() };
        let _session = Session::create(&client, "a", options.clone()).await.unwrap();
        set_check("serfHealth", "critical").await;
        assert_eq!(count(&client).await, survivors, "{options:?}");
        assert_eq!(Session::create(&client, "a", options).await.is_ok(), survivors > 0, "the node is down");
    }
}
