//! Locks whose holders cannot reach the servers, on a paused clock. The methods are the server's own.
use std::{future::Future, ops::RangeInclusive, sync::Arc, time::Duration};

use proconsul_client::{
    Client, LOCK_DELAY, LOCK_UNCONFIRMED, Lock, Session, SessionOptions,
    structs::{
        catalog::RegisterRequest,
        kvs::{DirEntry, KeyRequest, KvOp, KvsRequest},
        methods::{catalog, kvs, session as sessions},
        session::{Session as Record, SessionOp, SessionRequest},
    },
};
use proconsul_types::internal::quick_set;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use crate::cluster::{Cluster, Link, LinkState};

const SEC: Duration = Duration::from_secs(1);
const KEY: &str = "service/x/leader";

/// Makes a client with a link of its own, and registers its node.
async fn candidate(cluster: &Arc<Cluster>) -> (Link, Client) {
    let link = Link::new(cluster);
    let client = link.client();
    let node = RegisterRequest { node: "n".into(), address: "10.0.0.1".into(), ..RegisterRequest::default() };
    client.call::<catalog::Register>(&node).await.expect("it is registered");
    (link, client)
}

async fn session(client: &Client, ttl: Duration) -> Session {
    let options = SessionOptions { ttl, ..SessionOptions::default() };
    Session::create(client, "n", options).await.expect("a session")
}

async fn locked(session: &Session) -> Lock {
    session.lock(KEY, "").await.expect("a lock")
}

/// Ends a session as the servers do when its node fails.
async fn destroy(client: &Client, session: &Session) {
    let session = Record { id: session.id().clone(), ..Record::default() };
    let request = SessionRequest { op: SessionOp::Destroy, session, ..SessionRequest::default() };
    client.call::<sessions::Apply>(&request).await.expect("it ends");
}

async fn holder(client: &Client) -> Option<String> {
    let question = KeyRequest { key: KEY.into(), ..KeyRequest::default() };
    let read = client.call::<kvs::Get>(&question).await.expect("an answer");
    read.entries.into_iter().flatten().next().map(|entry| entry.session.to_string())
}

/// Returns the instant at which a future ended, and its value.
async fn at<T>(future: impl Future<Output = T>) -> (Instant, T) {
    let value = future.await;
    (Instant::now(), value)
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_is_cut_off_has_stopped_before_another_leads() {
    for ttl in [Duration::ZERO, 15 * SEC, 3600 * SEC] {
        for way in [LinkState::Silent, LinkState::Cut] {
            // The cut falls at different points between two questions.
            for phase in quick_set::of(0..5_u32) {
                let cluster = Cluster::new();
                let ((link, client), (_, other)) = (candidate(&cluster).await, candidate(&cluster).await);
                let (first, second) = (session(&client, ttl).await, session(&other, ttl).await);
                let mut lock = locked(&first).await;
                let waits = tokio::spawn(at(async move { locked(&second).await }));
                sleep(100 * SEC + SEC / 2 * phase).await;
                assert!(lock.is_held());

                let cut = Instant::now();
                link.set(way);
                destroy(&other, &first).await;
                let (lost, ()) = at(lock.lost()).await;
                assert!(!lock.is_held());
                let (taken, _next) = waits.await.expect("no panic");
                let case = format!("ttl {ttl:?}, {way:?}, phase {phase}");
                assert!(lost - cut <= LOCK_UNCONFIRMED, "{case}: after {:?}", lost - cut);
                assert!(taken - cut >= LOCK_DELAY, "{case}: the other one leads after {:?}", taken - cut);
                assert!(lost + LOCK_DELAY / 4 < taken, "{case}: there is time to stop");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lock_outlasts_a_change_of_leader_and_a_connection_that_has_died() {
    let cluster = Cluster::new();
    let (link, client) = candidate(&cluster).await;
    let session = session(&client, Duration::ZERO).await;
    let mut lock = locked(&session).await;
    for way in [LinkState::Silent, LinkState::Cut] {
        for phase in 0..5 {
            sleep(20 * SEC + SEC / 2 * phase).await;
            link.set(way);
            sleep(6 * SEC).await;
            link.set(LinkState::Open);
        }
    }
    for _ in 0..3 {
        link.freeze();
        assert!(timeout(60 * SEC, lock.lost()).await.is_err(), "a new connection tells that it is held");
        assert!(lock.is_held());
    }
    link.freeze();
    let entry = DirEntry { key: KEY.into(), ..DirEntry::default() };
    let delete = KvsRequest { op: KvOp::Delete, dir_ent: entry, ..KvsRequest::default() };
    Link::new(&cluster).client().call::<kvs::Apply>(&delete).await.expect("it is deleted");
    let deleted = Instant::now();
    lock.lost().await;
    assert!(
        deleted.elapsed() <= LOCK_UNCONFIRMED / 2,
        "a new connection tells that it is lost: {:?}",
        deleted.elapsed()
    );
}

#[tokio::test(start_paused = true)]
async fn a_session_without_a_time_to_live_ends_where_somebody_ends_it_and_not_by_silence() {
    let cluster = Cluster::new();
    let ((link, client), (_, other)) = (candidate(&cluster).await, candidate(&cluster).await);
    let session = session(&client, Duration::ZERO).await;
    link.set(LinkState::Cut);
    assert!(timeout(3600 * SEC, session.ended()).await.is_err());
    link.set(LinkState::Open);
    destroy(&other, &session).await;
    timeout(30 * SEC, session.ended()).await.expect("it is told");
}

#[tokio::test(start_paused = true)]
async fn a_lock_that_was_lost_and_dropped_is_given_back_once_a_server_is_there() {
    let cluster = Cluster::new();
    let ((link, client), (_, other)) = (candidate(&cluster).await, candidate(&cluster).await);
    let session = session(&client, Duration::ZERO).await;
    let mut lock = locked(&session).await;
    link.set(LinkState::Cut);
    lock.lost().await;
    drop(lock);
    sleep(300 * SEC).await;
    assert_eq!(holder(&other).await.as_deref(), Some(&*session.id().to_string()), "no one could tell the servers");
    link.set(LinkState::Open);
    sleep(30 * SEC).await;
    assert_eq!(holder(&other).await.as_deref(), Some(""));
    assert!(!session.is_ended());
}

#[tokio::test(start_paused = true)]
async fn a_failed_release_is_retried_in_the_background() {
    let cluster = Cluster::new();
    let ((link, client), (_, other)) = (candidate(&cluster).await, candidate(&cluster).await);
    let session = session(&client, Duration::ZERO).await;
    let lock = locked(&session).await;
    link.set(LinkState::Cut);
    sleep(SEC).await;
    lock.release().await.expect_err("no server can be reached");
    assert_eq!(holder(&other).await, Some(session.id().to_string()));
    link.set(LinkState::Open);
    sleep(30 * SEC).await;
    assert_eq!(holder(&other).await.as_deref(), Some(""));
    assert!(!session.is_ended());
}

#[tokio::test(start_paused = true)]
async fn a_lock_that_is_taken_again_is_not_given_back_by_the_one_before() {
    let cluster = Cluster::new();
    let (link, client) = candidate(&cluster).await;
    let session = session(&client, Duration::ZERO).await;
    let mut lock = locked(&session).await;
    for round in 0..20 {
        drop(lock);
        lock = locked(&session).await;
        assert!(timeout(SEC, lock.lost()).await.is_err(), "round {round}");
    }
    link.set(LinkState::Cut);
    lock.lost().await;
    link.set(LinkState::Open);
    // The lost lock is dropped when the new one is there.
    let (lost_at, lost_index) = (Instant::now(), lock.index());
    lock = locked(&session).await;
    assert!(lost_at.elapsed() >= 5 * SEC, "the former holder has had no time to stop");
    assert!(lock.index() > lost_index);
    assert!(timeout(60 * SEC, lock.lost()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn no_two_lead_at_once_with_seeds_1_to_15() {
    no_two_lead_at_once(1..=15).await;
}

#[tokio::test(start_paused = true)]
async fn no_two_lead_at_once_with_seeds_16_to_30() {
    no_two_lead_at_once(16..=30).await;
}

/// Links fail at random, and sessions are ended meanwhile: never do two candidates lead, and in the end one does.
async fn no_two_lead_at_once(seeds: RangeInclusive<u64>) {
    for seed in quick_set::of(seeds) {
        let cluster = Cluster::new();
        let leads = Arc::new(tokio::sync::Semaphore::new(1));
        let (_, admin) = candidate(&cluster).await;
        let (mut links, mut candidates) = (Vec::new(), JoinSet::new());
        for number in 0..3 {
            let (link, client) = candidate(&cluster).await;
            links.push(link);
            let (leads, ttl) = (Arc::clone(&leads), [Duration::ZERO, 15 * SEC][number % 2]);
            candidates.spawn(async move {
                loop {
                    let options = SessionOptions { ttl, ..SessionOptions::default() };
                    let Ok(session) = Session::create(&client, "n", options).await else { continue };
                    while let Ok(mut lock) = session.lock(KEY, "").await {
                        let _alone = leads.try_acquire().unwrap_or_else(|_| panic!("seed {seed}: two lead"));
                        lock.lost().await;
                    }
                }
            });
        }
        let mut random = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        for _ in 0..60 {
            random ^= random << 13;
            random ^= random >> 7;
            random ^= random << 17;
            let link = &links[(random >> 8) as usize % links.len()];
            match random % 5 {
                0 => link.set(LinkState::Silent),
                1 => link.set(LinkState::Cut),
                2 => link.freeze(),
                3 => link.set(LinkState::Open),
                _ => {
                    if let Some(id) = holder(&admin).await.filter(|id| !id.is_empty()) {
                        let session = Record { id: id.into(), ..Record::default() };
                        let request = SessionRequest { op: SessionOp::Destroy, session, ..SessionRequest::default() };
                        admin.call::<sessions::Apply>(&request).await.expect("it ends");
                    }
                }
            }
            sleep(SEC / 10 * ((random >> 16) % 300) as u32).await;
        }
        links.iter().for_each(|link| link.set(LinkState::Open));
        sleep(300 * SEC).await;
        assert!(candidates.try_join_next().is_none(), "seed {seed}: two led");
        assert_eq!(leads.available_permits(), 0, "seed {seed}: nobody leads");
    }
}
