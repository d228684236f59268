//! A pool of sessions on a paused clock: shared dials, idle sessions, bounds, and servers that leave.
use std::{
    sync::{Arc, atomic::Ordering::SeqCst},
    time::Duration,
};

use futures_util::future::join_all;
use net::{DIAL, Dials, Net};
use proconsul_mux::Route;
use proconsul_router::{Cause, DIAL_PATIENCE, Outgoing, Peer, PoolOptions, internal::INSECURE_METHODS};
use proconsul_structs::METHODS;
use proconsul_types::Listener;
use tokio::time::{Instant, sleep, timeout};

use crate::unlisted::{READ, Unlisted, WRITE};

mod net;

const SEC: Duration = Duration::from_secs(1);
const SLOW: Outgoing<'_> = Outgoing { method: "Slow", ..READ };

/// A server by its number; the datacenter is part of the name.
fn server(datacenter: &str, number: u8) -> Arc<Peer> {
    let (name, address) = (format!("{datacenter}-{number}").into(), ([10, 0, 0, number], 8300).into());
    Arc::new(Peer { datacenter: datacenter.into(), name, address, use_tls: false })
}

fn pool(net: &Net) -> Unlisted {
    pool_with(net, PoolOptions::default())
}

fn pool_with(net: &Net, options: PoolOptions) -> Unlisted {
    let pool = Unlisted::new(net.clone(), options);
    let reaps = pool.clone();
    tokio::spawn(async move { reaps.run().await });
    pool
}

/// Begins a call that takes an hour.
async fn begin(pool: &Unlisted, to: &Arc<Peer>) -> tokio::task::JoinHandle<Result<bytes::Bytes, Cause>> {
    let (pool, to) = (pool.clone(), Arc::clone(to));
    let call = tokio::spawn(async move { pool.call(&to, SLOW).await });
    sleep(DIAL * 2).await;
    call
}

#[tokio::test(start_paused = true)]
async fn calls_that_wait_share_one_dial() {
    let (net, to) = (Net::default(), server("dc1", 1));
    let pool = pool(&net);
    for answer in join_all((0..100).map(|_| pool.call(&to, WRITE))).await {
        answer.expect("an answer");
    }
    assert_eq!(net.dialled(), ["dc1-1"]);
    assert_eq!(net.sessions()[0].calls(), 100);
}

#[tokio::test(start_paused = true)]
async fn every_call_that_waits_gets_the_error_of_the_dial() {
    let (net, to) = (Net::default(), server("dc1", 1));
    let pool = pool(&net);
    net.set("dc1-1", Dials::Fail);
    let causes = join_all((0..100).map(|_| pool.call(&to, READ))).await;
    let errors = causes.into_iter().map(|answer| match answer {
        Err(Cause::Dial(error)) => error,
        other => panic!("{other:?}"),
    });
    let errors: Vec<_> = errors.collect();
    assert!(errors.iter().all(|error| Arc::ptr_eq(error, &errors[0])));
    assert!(errors[0].to_string().starts_with("connecting to 10.0.0.1:8300 failed"), "{}", errors[0]);
    assert_eq!(net.dialled().len(), 1);
    net.set("dc1-1", Dials::Succeed);
    pool.call(&to, READ).await.expect("the next call dials again");
}

#[tokio::test(start_paused = true)]
async fn a_dial_goes_on_without_the_call_that_began_it() {
    let (net, to) = (Net::default(), server("dc1", 1));
    let pool = pool(&net);
    assert!(timeout(DIAL / 2, pool.call(&to, READ)).await.is_err());
    let began = Instant::now();
    pool.call(&to, READ).await.expect("an answer");
    assert!(began.elapsed() <= DIAL / 2 && net.dialled().len() == 1);
}

#[tokio::test(start_paused = true)]
async fn a_followers_write_does_not_wait_long_for_a_dial() {
    let (net, to) = (Net::default(), server("dc1", 1));
    let pool = pool(&net);
    net.set("dc1-1", Dials::Hang);
    let began = Instant::now();
    let timed = async |call| (pool.call(&to, call).await, began.elapsed());
    let limited = Outgoing { timeout: Some(SEC / 2), ..WRITE };
    let ((write, write_in), (late, late_in)) = tokio::join!(timed(WRITE), timed(limited));
    assert!(matches!(write, Err(Cause::Dial(_))) && write_in == DIAL_PATIENCE, "{write:?} in {write_in:?}");
    assert!(matches!(late, Err(Cause::TimedOut(limit)) if limit == SEC / 2) && late_in == SEC / 2, "{late:?}");
    assert_eq!(net.dialled().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn idle_sessions_are_closed_after_two_minutes() {
    let (net, [one, other]) = (Net::default(), [server("dc1", 1), server("dc1", 2)]);
    let pool = pool(&net);
    let slow = begin(&pool, &other).await;
    for _ in 0..5 {
        pool.call(&one, READ).await.expect("an answer");
        sleep(SEC * 110).await;
    }
    assert_eq!(net.sessions().len(), 2, "it is used every 110 s");
    sleep(SEC * 15).await;
    assert_eq!(net.sessions().len(), 1, "a session with a call is not idle");
    slow.await.expect("no panic").expect("an answer");
    sleep(SEC * 125).await;
    assert!(net.sessions().is_empty() && pool.sessions().is_empty());
    assert_eq!(net.dialled().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_server_that_leaves_costs_no_call_an_error() {
    let (net, to) = (Net::default(), server("dc1", 1));
    let pool = pool(&net);
    let slow = begin(&pool, &to).await;
    net.sessions()[0].over.store(true, SeqCst);
    pool.call(&to, WRITE).await.expect("it goes to a new session");
    let calls: Vec<_> = net.sessions().iter().map(|session| session.calls()).collect();
    assert_eq!(calls, [1, 1], "the old session stays until its call has ended");
    slow.await.expect("no panic").expect("it ends on the old session");
    assert!(net.sessions().len() < 2);
}

#[tokio::test(start_paused = true)]
async fn a_session_without_a_free_stream_is_followed_by_another() {
    let (net, to) = (Net::default(), server("dc1", 1));
    let pool = pool(&net);
    let slow = begin(&pool, &to).await;
    net.sessions()[0].full.store(true, SeqCst);
    for answer in join_all([READ, WRITE, READ].map(|call| pool.call(&to, call))).await {
        answer.expect("it goes to a new session");
    }
    let calls: Vec<_> = net.sessions().iter().map(|session| session.calls()).collect();
    assert_eq!(calls, [1, 3]);
    slow.await.expect("no panic").expect("it ends on the old session");
}

#[tokio::test(start_paused = true)]
async fn a_call_is_tried_once_more_if_its_session_was_stale() {
    let (net, to) = (Net::default(), server("dc1", 1));
    let pool = pool(&net);
    pool.call(&to, WRITE).await.expect("an answer");
    net.sessions()[0].stale.store(true, SeqCst);
    pool.call(&to, WRITE).await.expect("an answer");
    assert_eq!(net.dialled().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_server_that_was_given_up_gets_no_call_until_it_answers_a_ping() {
    let (net, to) = (Net::default(), server("dc1", 1));
    let pool = pool(&net);
    pool.call(&to, WRITE).await.expect("an answer");
    net.sessions()[0].freeze();
    pool.call(&to, WRITE).await.expect("an answer");
    let calls: Vec<_> = net.sessions().iter().map(|session| session.calls()).collect();
    assert_eq!(calls, [2], "a ping and the call");
    net.sessions()[0].over.store(true, SeqCst);
    pool.call(&to, WRITE).await.expect("an answer");
    assert_eq!(net.sessions()[0].calls(), 1, "no ping where the last session just ended");
}

#[tokio::test(start_paused = true)]
async fn each_datacenter_has_its_own_share_of_calls() {
    let (net, [sick, well]) = (Net::default(), [server("dc2", 1), server("dc1", 1)]);
    let pool = pool_with(&net, PoolOptions { calls_max: 3, ..PoolOptions::default() });
    net.set("dc2-1", Dials::Hang);
    let calls = [begin(&pool, &sick).await, begin(&pool, &sick).await, begin(&pool, &sick).await];
    assert!(matches!(pool.call(&sick, READ).await, Err(Cause::TooManyCalls(3))));
    let began = Instant::now();
    pool.call(&well, READ).await.expect("an answer");
    assert_eq!(began.elapsed().as_millis(), DIAL.as_millis());
    calls[0].abort();
    sleep(SEC / 1000).await;
    assert!(!matches!(pool.call(&sick, READ).await, Err(Cause::TooManyCalls(_))), "a call that ended leaves its place");
}

#[tokio::test(start_paused = true)]
async fn each_datacenter_has_its_own_share_of_connections() {
    let net = Net::default();
    let pool = pool_with(&net, PoolOptions { connections_max: 2, ..PoolOptions::default() });
    let [one, two, three] = [1, 2, 3].map(|number| server("dc1", number));
    pool.call(&one, READ).await.expect("an answer");
    let slow = begin(&pool, &two).await;
    pool.call(&three, READ).await.expect("it takes the place of the idle session");
    let known: Vec<_> =
        pool.sessions().into_iter().map(|session| (session.server.name.to_string(), session.calls)).collect();
    assert_eq!(known, [("dc1-2".to_owned(), 1), ("dc1-3".to_owned(), 0)]);
    let other = begin(&pool, &three).await;
    assert!(matches!(pool.call(&one, READ).await, Err(Cause::TooManyConnections(2))));
    pool.call(&server("dc2", 1), READ).await.expect("another datacenter has places");
    pool.open(&two, Route::Snapshot).await.expect("opened connections have their own limit");
    other.await.expect("no panic").expect("an answer");
    pool.call(&one, READ).await.expect("an answer");
    slow.abort();
}

#[tokio::test(start_paused = true)]
async fn a_server_that_is_removed_finishes_its_calls() {
    let (net, to) = (Net::default(), server("dc1", 1));
    let pool = pool(&net);
    let slow = begin(&pool, &to).await;
    pool.remove(&to);
    assert!(pool.sessions().is_empty());
    slow.await.expect("no panic").expect("an answer");
    assert!(net.sessions().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_closed_pool_refuses_calls() {
    let (net, [one, two]) = (Net::default(), [server("dc1", 1), server("dc1", 2)]);
    let pool = pool(&net);
    pool.call(&one, READ).await.expect("an answer");
    let (dialling, ()) = tokio::join!(pool.call(&two, READ), async {
        sleep(DIAL / 2).await;
        pool.close().await;
    });
    assert!(matches!(dialling, Err(Cause::Closed)), "{dialling:?}");
    assert!(matches!(pool.call(&one, READ).await, Err(Cause::Closed)));
    assert!(matches!(pool.open(&one, Route::Snapshot).await, Err(Cause::Closed)));
    assert!(net.sessions().is_empty());
}

#[tokio::test(start_paused = true)]
async fn methods_that_give_a_certificate_have_connections_of_their_own() {
    let insecure = METHODS.iter().filter(|row| row.listener == Listener::Insecure).map(|row| row.name);
    assert_eq!(insecure.collect::<Vec<_>>(), INSECURE_METHODS);
    let (net, to) = (Net::default(), server("dc1", 1));
    let pool = pool(&net);
    for method in INSECURE_METHODS {
        assert_eq!(&*pool.call(&to, Outgoing { method, ..WRITE }).await.expect("an answer"), [0xc3]);
    }
    assert_eq!(net.opened(), [Route::RpcInsecure; 2]);
    assert!(pool.sessions().is_empty());
}
