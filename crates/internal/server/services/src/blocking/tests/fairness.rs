//! Order in which parked queries are evaluated. Queries announce their cost in units, and block on a lock instead of computing.
use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use proconsul_budget::spend;
use proconsul_state::{Snapshot, WatchSet};
use proconsul_structs::kvs::KeyRequest;
use tokio::{sync::Semaphore, task::yield_now};

use super::server::{CallOutcome, Server, found, one_key, settle};
use crate::blocking::PARKED_MAX;

/// Units that only the costliest class allows.
const EXTREME: usize = 100_000_000;

/// A server whose query for the key `costly` is extreme, and takes one permit for each evaluation.
fn with_costly_key(permits: &Arc<Semaphore>) -> Server {
    let permits = Arc::clone(permits);
    let query = move |request: &KeyRequest, at: &Snapshot, watches: &mut WatchSet| {
        if request.key == "costly" {
            spend(EXTREME);
            while permits.try_acquire().map(tokio::sync::SemaphorePermit::forget).is_err() {
                std::thread::sleep(Duration::from_millis(1));
            }
        }
        one_key(request, at, watches)
    };
    Server::with_query(|_| Box::new(query), PARKED_MAX)
}

async fn until_answers(server: &Server, count: usize) {
    while server.answers().len() < count {
        yield_now().await;
    }
}

#[tokio::test]
async fn queries_are_evaluated_oldest_first_however_often_they_are_marked() {
    let order = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&order);
    let query = move |request: &KeyRequest, at: &Snapshot, watches: &mut WatchSet| {
        seen.lock().push(request.key.to_string());
        one_key(request, at, watches)
    };
    let server = Server::with_query(|_| Box::new(query), PARKED_MAX);
    let keys: Vec<_> = (0..200).map(|number| format!("key {number}")).collect();
    let _holds: Vec<_> = keys.iter().zip(0..).map(|(key, slot)| server.wait_for(slot, key, 10_000)).collect();
    order.lock().clear();
    keys.iter().for_each(|key| server.writer.set(key, "1"));
    keys.iter().rev().for_each(|key| server.writer.set(key, "2"));
    settle().await;
    assert_eq!(*order.lock(), keys);
}

#[tokio::test]
async fn a_cheap_query_and_the_end_of_a_wait_do_not_wait_for_a_costly_query() {
    let permits = Arc::new(Semaphore::new(1));
    let server = with_costly_key(&permits);
    let index = server.writer.index();
    let _holds = (server.wait_for(0, "costly", index), server.wait_for(1, "cheap", index));
    let CallOutcome::Parked(_short) = server.ask_until(2, "warm", index, Duration::from_millis(5), None) else {
        panic!("nothing has changed");
    };
    server.writer.set("costly", "1");
    server.writer.set("cheap", "2");
    until_answers(&server, 2).await;
    assert_eq!(server.answers(), [(1, found(index + 2, "2")), (2, found(index, "1"))]);
    permits.add_permits(1);
    until_answers(&server, 3).await;
    assert_eq!(server.answers()[0], (0, found(index + 1, "1")));
}

#[tokio::test]
async fn a_costly_query_is_answered_at_the_end_of_its_wait_and_freed_if_its_client_goes_first() {
    let permits = Arc::new(Semaphore::new(2));
    let server = with_costly_key(&permits);
    server.writer.set("costly", "1");
    let index = server.writer.index();
    let park = |slot, past| match server.ask_until(slot, "costly", past, Duration::from_millis(1), None) {
        CallOutcome::Parked(hold) => hold,
        CallOutcome::Answered(answer) => panic!("{answer:?}"),
    };
    let (_stays, goes) = (park(0, index), park(1, index + 1));
    tokio::time::sleep(Duration::from_millis(5)).await;
    drop(goes);
    assert_eq!(server.counts().parked, 1);
    permits.add_permits(2);
    until_answers(&server, 1).await;
    assert_eq!(server.answers(), [(0, found(index, "1"))]);
}
