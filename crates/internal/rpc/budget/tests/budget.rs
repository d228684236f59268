//! Where work runs, and what it waits for. Work announces its cost in units, so no test depends on the speed of the machine.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]
use std::{
    future::{Future, poll_fn},
    panic::catch_unwind,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    task::Poll,
    thread,
    time::Duration,
};

use proconsul_budget::{
    Account, CONNECTION_TURN_UNITS, LANE_WIDTH_MAX, LARGE_REQUEST_BYTES, LARGE_REQUESTS_BYTES_MAX, Reservation, TURN,
    Work, connection_turn_is_over, hold_reads, is_on_pool, move_to_pool, reads_are_waiting, repeatable, run_on_pool,
    spend, within,
};
use tokio::task::yield_now;

/// Units that are more than a turn, and less than the first lane's time.
const COSTLY: usize = 100_000;

/// Units that only the last lane allows.
const ENDLESS: usize = 100_000_000;

/// Polls a future as a connection with this account would.
async fn serve<T>(account: &mut Account, calls: impl Future<Output = T>) -> T {
    let mut calls = pin!(calls);
    poll_fn(|cx| {
        let serving = account.begin_turn();
        let polled = calls.as_mut().poll(cx);
        *account = serving.end();
        polled
    })
    .await
}

/// Makes a call as a server does.
async fn call<T: Send + 'static>(mut work: Work, handler: impl Fn() -> T + Clone + Send + Sync + 'static) -> T {
    if let Some(value) = work.begin(&handler) {
        return value;
    }
    let start = move || {
        let handler = handler.clone();
        Box::pin(async move { handler() })
    };
    work.complete_or_restart(None, start).await
}

/// A handler that spends these units, and returns true if it ran on the pool.
fn spending(units: usize) -> impl Fn() -> bool + Copy {
    move || {
        spend(units);
        is_on_pool()
    }
}

async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        yield_now().await;
    }
}

#[tokio::test]
async fn a_cheap_call_stays_and_a_costly_or_large_one_moves() {
    assert!(!call(Work::read(0, 100), spending(200)).await);
    assert!(call(Work::read(0, 100), spending(COSTLY)).await);
    assert!(call(Work::write(0, LARGE_REQUEST_BYTES), spending(0)).await);
    assert!(run_on_pool(spending(0)).await);
    assert_eq!(within(TURN, proconsul_budget::give_up_turn), None);
}

#[test]
fn the_clock_interrupts_work_whose_units_are_slow() {
    let slow = || {
        for _ in 0..1000 {
            thread::sleep(Duration::from_micros(10));
            spend(1);
        }
    };
    assert_eq!(within(TURN, slow), None);
}

#[test]
fn a_panic_is_no_interruption_and_an_interruption_ends_only_the_innermost_work() {
    assert!(catch_unwind(|| within(TURN, || panic!("a bug"))).is_err());
    assert_eq!(within(Duration::MAX, || within(TURN, || spend(COSTLY))), Some(None));
    spend(ENDLESS);
}

#[tokio::test]
async fn a_write_starts_again_only_before_its_first_effect() {
    for (before, after, moves) in [(COSTLY, 0, true), (0, COSTLY, false), (COSTLY, ENDLESS, true)] {
        let effects = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&effects);
        let write = move || {
            repeatable(|| spend(before));
            counted.fetch_add(1, SeqCst);
            spending(after)()
        };
        assert_eq!(call(Work::write(0, 0), write).await, moves);
        assert_eq!(effects.load(SeqCst), 1);
    }
}

#[tokio::test]
async fn a_connection_remembers_a_costly_method_and_yields_after_it() {
    let mut account = Account::default();
    let first = async {
        assert_eq!(Work::read(7, 0).begin(spending(COSTLY)), None);
        assert!(connection_turn_is_over());
        assert_eq!(Work::read(8, 0).begin(spending(0)), Some(false), "another method");
    };
    serve(&mut account, first).await;
    let next = || async { (connection_turn_is_over(), Work::read(7, 0).begin(spending(0))) };
    assert_eq!(serve(&mut account, next()).await, (false, None), "it does not waste another turn");
    assert_eq!(serve(&mut Account::default(), next()).await, (false, Some(false)), "another connection");
    serve(&mut account, async { while call(Work::read(7, 0), spending(0)).await {} }).await;
    let many_small = async {
        (0..CONNECTION_TURN_UNITS).for_each(|_| spend(1));
        connection_turn_is_over()
    };
    assert!(serve(&mut account, many_small).await);
}

#[tokio::test]
async fn a_future_moves_when_it_asks_and_waits_without_a_thread() {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let future = Box::pin(async {
        let before = is_on_pool();
        move_to_pool().await;
        (before, receiver.await.is_ok(), is_on_pool())
    });
    let (seen, sent) = tokio::join!(Work::write(0, 0).complete(future), async { sender.send(()) });
    assert_eq!((seen, sent), ((false, true, true), Ok(())));
    move_to_pool().await;
}

#[tokio::test]
async fn a_panic_on_the_pool_reaches_the_caller_and_frees_its_place() {
    for _ in 0..=LANE_WIDTH_MAX {
        let panicking = tokio::spawn(call(Work::read(0, 0).on_pool(), || panic!("a bug")));
        assert!(panicking.await.is_err_and(|error| error.is_panic()));
    }
}

#[tokio::test]
async fn endless_reads_are_bounded_delay_no_short_one_and_end_with_their_caller() {
    /// Counts a handler that runs.
    struct Running(Arc<AtomicUsize>);
    impl Drop for Running {
        fn drop(&mut self) {
            self.0.fetch_sub(1, SeqCst);
        }
    }
    let (running, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let (counted, peak) = (Arc::clone(&running), Arc::clone(&most));
    let endless = move || {
        spend(ENDLESS);
        peak.fetch_max(counted.fetch_add(1, SeqCst) + 1, SeqCst);
        let _running = Running(Arc::clone(&counted));
        loop {
            thread::sleep(Duration::from_millis(1));
            spend(1000);
        }
    };
    let callers: Vec<_> =
        (0..4 * LANE_WIDTH_MAX).map(|_| tokio::spawn(call::<()>(Work::read(0, 0), endless.clone()))).collect();
    until(|| running.load(SeqCst) > 0).await;
    // On a busy machine the short read may be slow enough for the second lane, which is free as well.
    assert!(call(Work::read(0, 0), spending(COSTLY)).await);
    callers.iter().for_each(tokio::task::JoinHandle::abort);
    until(|| running.load(SeqCst) == 0).await;
    assert!(most.load(SeqCst) <= LANE_WIDTH_MAX / 2);
}

#[tokio::test]
async fn held_reads_wait_for_their_release_while_writes_go_on() {
    let has_run = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&has_run);
    let calls = async {
        hold_reads(true);
        let mut read = Box::pin(call(Work::read(0, 0).on_pool(), move || flag.store(true, SeqCst)));
        assert!(poll_fn(|cx| Poll::Ready(Pin::new(&mut read).poll(cx))).await.is_pending());
        assert!(call(Work::write(1, 0).on_pool(), spending(0)).await);
        assert!(reads_are_waiting() && !has_run.load(SeqCst));
        hold_reads(false);
        read.await;
        assert!(!reads_are_waiting() && has_run.load(SeqCst));
    };
    serve(&mut Account::default(), calls).await;
}

#[tokio::test]
async fn large_requests_are_bounded_for_each_connection() {
    let mut account = Account::default();
    let all = serve(&mut account, async { Reservation::new(LARGE_REQUESTS_BYTES_MAX) }).await;
    assert!(all.is_some() && serve(&mut account, async { Reservation::new(1) }).await.is_none());
    assert!(serve(&mut Account::default(), async { Reservation::new(1) }).await.is_some());
    drop(all);
    assert!(serve(&mut account, async { Reservation::new(1) }).await.is_some());
}

#[tokio::test]
async fn calls_on_the_pool_that_make_costly_calls_do_not_block_their_lane() {
    let on_pool = || Work::write(0, LARGE_REQUEST_BYTES);
    let nested = move || call(on_pool(), spending(0));
    let callers: Vec<_> =
        (0..4 * LANE_WIDTH_MAX).map(|_| tokio::spawn(on_pool().complete(Box::pin(nested())))).collect();
    for caller in callers {
        let finished = tokio::time::timeout(Duration::from_secs(60), caller).await;
        assert!(finished.expect("the lane is blocked").unwrap());
    }
}
