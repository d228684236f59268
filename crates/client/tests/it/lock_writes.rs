//! Locks beside servers that stall with a write, and callers that drop their futures, on a paused clock.
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use fastrand::Rng;
use futures_util::future::{BoxFuture, join_all};
use proconsul_client::{
    Client, DialError, Dialler, Io, LOCK_DELAY, LockError, Options, Route, Session, SessionOptions,
    structs::{catalog::RegisterRequest, methods::catalog},
};
use proconsul_types::internal::quick_set;
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::{Cluster, Link, LinkState};

const SEC: Duration = Duration::from_secs(1);
const KEY: &str = "job";

/// Two servers of one cluster, each behind a link of its own.
#[derive(Clone)]
struct TwoServers([Link; 2]);

impl Dialler for TwoServers {
    fn dial<'a>(&'a self, server: &'a str, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        self.0[usize::from(server == "b:8300")].dial(server, route)
    }
}

async fn two_servers(cluster: &Arc<Cluster>) -> ([Link; 2], Client) {
    let links = [Link::new(cluster), Link::new(cluster)];
    let options = Options { call_timeout: 6 * SEC, random: || 0, ..Options::default() };
    let client = Client::lazy(["a:8300", "b:8300"], TwoServers(links.clone()), options);
    let node = RegisterRequest { node: "n".into(), address: "10.0.0.1".into(), ..RegisterRequest::default() };
    client.call::<catalog::Register>(&node).await.unwrap();
    (links, client)
}

async fn session(client: &Client) -> Session {
    Session::create(client, "n", SessionOptions::default()).await.unwrap()
}

async fn is_locked(client: &Client) -> bool {
    client.kv().entry(KEY).await.unwrap().is_some_and(|entry| entry.session.is_some())
}

#[tokio::test(start_paused = true)]
async fn a_release_with_an_unknown_outcome_ends_the_session_and_its_other_locks() {
    let cluster = Cluster::new();
    let ([stalling, _], client) = two_servers(&cluster).await;
    let worker = session(&client).await;
    let (first, mut other) = (worker.lock(KEY, "").await.unwrap(), worker.lock("other", "").await.unwrap());
    stalling.stall_at_write();
    drop(first);
    assert!(matches!(worker.lock(KEY, "").await, Err(LockError::Ended)), "the late release would free this lock");
    assert!(!other.is_held());
    other.lost().await;
    let began = Instant::now();
    session(&two_servers(&cluster).await.1).await.lock("other", "").await.unwrap();
    assert!((LOCK_DELAY..2 * LOCK_DELAY).contains(&began.elapsed()), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_planned_change_of_leader_costs_no_lock() {
    let cluster = Cluster::new();
    let (links, client) = two_servers(&cluster).await;
    let worker = session(&client).await;
    let held = worker.lock("other", "").await.unwrap();
    links.iter().for_each(Link::transfer_leadership_at_write);
    let taken = worker.lock(KEY, "").await.unwrap();
    assert!(held.is_held() && taken.is_held() && is_locked(&client).await);
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_attempt_runs_to_its_end_and_is_released() {
    let cluster = Cluster::new();
    let ([stalling, _], client) = two_servers(&cluster).await;
    let worker = session(&client).await;
    stalling.stall_at_write();
    timeout(3 * SEC, worker.lock(KEY, "")).await.unwrap_err();
    sleep(2 * SEC).await;
    stalling.set(LinkState::Open);
    sleep(SEC).await;
    assert!(!is_locked(&client).await && !worker.is_ended());
}

#[tokio::test(start_paused = true)]
async fn a_lock_that_is_dropped_before_the_close_causes_no_lock_delay() {
    let (_, client) = two_servers(&Cluster::new()).await;
    for _ in 0..20 {
        let worker = session(&client).await;
        drop(worker.try_lock(KEY, "").await.unwrap().expect("the key is free at once"));
        worker.close().await.unwrap();
    }
}

/// What the workers of one seed share.
#[derive(Default)]
struct Tally {
    holders: AtomicUsize,
    most_holders: AtomicUsize,
    locks: AtomicUsize,
}

/// Takes the lock again and again for two minutes, while its servers stall. Returns its last session, which stays alive.
async fn work(cluster: &Arc<Cluster>, tally: &Tally, mut random: Rng) -> Session {
    let (links, client) = two_servers(cluster).await;
    let (mut worker, began) = (session(&client).await, Instant::now());
    while began.elapsed() < 120 * SEC {
        let (link, stall) = (links[random.usize(..2)].clone(), SEC / 10 * random.u32(5..120));
        let stalls_at_release = random.bool();
        let stall_now = || {
            link.stall_at_write();
            let link = link.clone();
            tokio::spawn(async move {
                sleep(stall).await;
                link.set(LinkState::Open);
            });
        };
        if !stalls_at_release {
            stall_now();
        }
        if let Ok(Ok(mut lock)) = timeout(SEC / 10 * random.u32(1..100), worker.lock(KEY, "")).await {
            tally.locks.fetch_add(1, SeqCst);
            tally.most_holders.fetch_max(tally.holders.fetch_add(1, SeqCst) + 1, SeqCst);
            if timeout(SEC / 10 * random.u32(..100), lock.lost()).await.is_ok() {
                // The guide allows a holder this much time to stop.
                sleep(4 * SEC).await;
            }
            tally.holders.fetch_sub(1, SeqCst);
            if stalls_at_release {
                stall_now();
            }
            if random.bool() {
                drop(timeout(SEC * random.u32(..8), lock.release()).await);
            }
        }
        sleep(SEC / 10 * random.u32(1..20)).await;
        if worker.is_ended() {
            worker = Session::create(&client, "n", SessionOptions::default()).await.unwrap_or(worker);
        }
    }
    worker
}

#[tokio::test(start_paused = true)]
async fn no_two_sessions_hold_a_key_at_once_and_no_key_stays_locked_without_a_lock() {
    for seed in quick_set::of(0..100_u64) {
        let (cluster, tally, mut random) = (Cluster::new(), Tally::default(), Rng::with_seed(seed));
        let _sessions = join_all((0..2).map(|_| work(&cluster, &tally, random.fork()))).await;
        sleep(90 * SEC).await;
        assert!(tally.locks.load(SeqCst) > 0, "seed {seed}: nobody has held the lock");
        assert_eq!(tally.most_holders.load(SeqCst), 1, "seed {seed}");
        assert!(!is_locked(&two_servers(&cluster).await.1).await, "seed {seed}: the key is locked without a lock");
    }
}
