use std::{
    collections::HashSet,
    future::{pending, poll_fn},
    sync::{Barrier, mpsc},
    task::Poll,
    time::Duration,
};

use tokio::{
    runtime::{Builder, Runtime},
    sync::{mpsc::channel, oneshot},
    task::{self, coop},
};

use super::*;

/// Ends a test that would hang.
const PATIENCE: Duration = Duration::from_secs(60);

fn runtime(workers: usize) -> Runtime {
    let runtime = Builder::new_multi_thread().worker_threads(workers).max_blocking_threads(1).enable_time().build();
    let runtime = runtime.unwrap();
    runtime.block_on(async { start(|| {}).unwrap() });
    runtime
}

/// Runs a future on a worker, where it may block.
fn on_worker<T: Send + 'static>(runtime: &Runtime, future: impl Future<Output = T> + Send + 'static) -> T {
    runtime.block_on(runtime.spawn(future)).unwrap()
}

/// Spawns a connection that responds to each message with the ID of the task that polls it.
fn echo() -> (impl Fn() -> task::Id + Clone + Send + 'static, JoinHandle<()>) {
    let (requests, mut incoming) = channel::<mpsc::Sender<task::Id>>(8);
    let connection = spawn(async move {
        while let Some(caller) = incoming.recv().await {
            caller.send(task::id()).unwrap();
        }
    });
    let blocking_call = move || {
        let (caller, response) = mpsc::channel();
        requests.try_send(caller).unwrap();
        response.recv_timeout(PATIENCE).unwrap()
    };
    (blocking_call, connection)
}

#[test]
fn a_substitute_serves_while_the_worker_blocks_and_then_ends() {
    let runtime = runtime(2);
    let (call, owner) = on_worker(&runtime, async {
        let (call, connection) = echo();
        assert_ne!(call(), connection.id());
        for _ in 0..10 {
            call();
        }
        (call, connection.id())
    });
    let began = Instant::now();
    while call() != owner || runtime.metrics().num_alive_tasks() > 1 {
        assert!(began.elapsed() < PATIENCE, "the owner has not taken the future back");
        thread::sleep(TICK);
    }
}

#[test]
fn no_wake_up_is_lost_while_several_blocking_tasks_pass_a_connection_around() {
    let runtime = runtime(4);
    let (call, connection) = runtime.block_on(async { echo() });
    let callers = [(); 3].map(|()| {
        let call = call.clone();
        runtime.spawn(async move {
            for _ in 0..30 {
                call();
                task::yield_now().await;
            }
        })
    });
    drop(call);
    callers.into_iter().chain([connection]).for_each(|task| runtime.block_on(task).unwrap());
}

#[test]
fn a_connection_without_budget_goes_on_beside_the_handler_that_it_has_spawned() {
    let runtime = runtime(2);
    let (tell, told) = oneshot::channel();
    runtime.block_on(async {
        spawn(async move {
            let (resumes, resumed) = mpsc::channel();
            tell.send(tokio::spawn(async move { resumed.recv_timeout(PATIENCE) })).unwrap();
            while coop::has_budget_remaining() {
                coop::consume_budget().await;
            }
            coop::consume_budget().await;
            resumes.send(()).unwrap();
        });
        told.await.unwrap().await.unwrap().unwrap();
    });
}

#[test]
fn the_owner_ends_when_the_future_completes_or_panics_in_a_substitute() {
    let runtime = runtime(2);
    for panics in [false, true] {
        on_worker(&runtime, async move {
            let (held, dropped) = mpsc::channel::<()>();
            let connection = spawn(poll_fn(move |_| {
                let _held = &held;
                assert!(!panics, "a bug");
                Poll::Ready(())
            }));
            assert_eq!(dropped.recv_timeout(PATIENCE), Err(mpsc::RecvTimeoutError::Disconnected));
            connection.await.unwrap();
        });
    }
}

#[test]
fn an_abort_drops_the_future() {
    runtime(2).block_on(async {
        let (held, dropped) = oneshot::channel::<()>();
        spawn(async move {
            let _held = held;
            pending().await
        })
        .abort();
        tokio::time::timeout(PATIENCE, dropped).await.unwrap().unwrap_err();
    });
}

#[test]
fn timers_fire_beside_a_blocking_handler_while_the_blocking_pool_is_full() {
    let runtime = runtime(2);
    let (_release, occupied) = mpsc::channel::<()>();
    runtime.spawn_blocking(move || occupied.recv());
    let (fires, fired) = mpsc::channel();
    on_worker(&runtime, async move {
        // The worker that waits for timers wakes this task, and runs it without waking the other worker.
        tokio::time::sleep(TICK * 4).await;
        PollFlag::default().raise();
        let mut timer = Box::pin(tokio::time::sleep(TICK * 4));
        let waker = std::task::Waker::from(Arc::new(Tell(fires)));
        if timer.as_mut().poll(&mut std::task::Context::from_waker(&waker)).is_pending() {
            fired.recv_timeout(PATIENCE).unwrap();
        }
    });
}

#[test]
fn a_check_wakes_no_worker_of_an_idle_runtime() {
    let (runtime, began) = (runtime(2), Instant::now());
    while has_busy_worker(runtime.handle()) {
        assert!(began.elapsed() < PATIENCE, "the workers have not parked");
        thread::sleep(TICK);
    }
    let metrics = runtime.metrics();
    // A spawned task is either still queued, or a worker has woken for it.
    let counts = || (metrics.global_queue_depth(), [0, 1].map(|worker| metrics.worker_park_unpark_count(worker)));
    let before = counts();
    let mut notes = vec![Note::Polled(PollFlag::default(), runtime.handle().clone())];
    assert_eq!(check(&mut notes, &mut Vec::new()), CheckResult::Settled);
    assert_eq!(counts(), before);
}

/// Spawns a connection that reports the task of each poll. Returns its waker once it waits, and the reports.
async fn waiting_connection(offers: bool) -> (std::task::Waker, mpsc::Receiver<task::Id>) {
    let ((report, reports), (tell, told)) = (mpsc::channel(), oneshot::channel());
    let mut tell = Some(tell);
    spawn(poll_fn(move |cx| {
        match tell.take() {
            Some(tell) => tell.send(cx.waker().clone()).unwrap(),
            None => drop(report.send(task::id())),
        }
        if offers {
            offer_turn();
        }
        Poll::Pending
    }));
    (told.await.unwrap(), reports)
}

#[test]
fn a_calls_task_takes_only_a_turn_that_was_offered() {
    let is_polled_by_call = async |offers| {
        let (waker, reports) = waiting_connection(offers).await;
        let mut turn = HeldTurn::default();
        turn.hold(|| waker.wake());
        turn.take();
        reports.recv_timeout(PATIENCE).unwrap() == task::id()
    };
    let runtime = runtime(2);
    // On a busy machine, the standby thread may come first.
    assert!((0..100).any(|_| on_worker(&runtime, async move { is_polled_by_call(true).await })));
    assert!(!on_worker(&runtime, async move { is_polled_by_call(false).await }));
}

#[test]
fn a_held_wake_up_arrives_although_its_task_blocks_or_drops_it() {
    for is_dropped in [false, true] {
        on_worker(&runtime(2), async move {
            let (waker, reports) = waiting_connection(true).await;
            let mut turn = HeldTurn::default();
            turn.hold(|| waker.wake());
            let _kept = (!is_dropped).then_some(turn);
            assert_ne!(reports.recv_timeout(PATIENCE).unwrap(), task::id());
        });
    }
}

struct Tell(mpsc::Sender<()>);

impl std::task::Wake for Tell {
    fn wake(self: Arc<Self>) {
        // Sending fails only if the test has already ended.
        let _ = self.0.send(());
    }
}

/// Spawns a connection that starts these calls in one poll, and then stays open.
fn start_together(runtime: &Runtime, calls: impl IntoIterator<Item: Future<Output = ()> + Send + 'static>) {
    let calls = Vec::from_iter(calls);
    let _entered = runtime.enter();
    spawn(async move {
        calls.into_iter().for_each(spawn_call);
        pending().await
    });
}

#[test]
fn calls_that_finish_at_once_share_a_task() {
    let runtime = runtime(2);
    // On a busy machine, each call of a batch may outlast the time slice.
    for _ in 0..1000 {
        let (sender, tasks) = mpsc::channel();
        start_together(
            &runtime,
            vec![sender; 8].into_iter().map(|sender| async move { sender.send(task::id()).unwrap() }),
        );
        if HashSet::<task::Id>::from_iter(tasks).len() <= 2 {
            return;
        }
    }
    panic!("each batch has had more than two tasks");
}

#[test]
fn a_call_that_waits_keeps_its_task_and_a_panic_spares_the_other_calls() {
    let (runtime, (sender, results)) = (runtime(2), mpsc::channel());
    let call = |(number, sender): (usize, mpsc::Sender<bool>)| async move {
        assert!(number % 3 != 0, "on purpose");
        let first_task = task::id();
        if number % 3 == 1 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        sender.send(task::id() == first_task).unwrap();
    };
    start_together(&runtime, vec![sender; 9].into_iter().enumerate().map(call));
    assert_eq!(Vec::from_iter(results), [true; 6]);
}

/// tokio lets a task make 128 operations in one poll. A call that ran out of them would wait for its worker, even if that then blocked.
#[test]
fn a_call_does_not_pay_for_the_cooperative_budget_of_earlier_calls() {
    let (runtime, (sender, results)) = (runtime(2), mpsc::channel());
    let call = |sender: mpsc::Sender<bool>| {
        poll_fn(move |cx| {
            let proceeds = (0..100).all(|_| coop::poll_proceed(cx).map(|budget| budget.made_progress()).is_ready());
            sender.send(proceeds).unwrap();
            Poll::Ready(())
        })
    };
    start_together(&runtime, vec![sender; 64].into_iter().map(call));
    assert_eq!(Vec::from_iter(results), [true; 64]);
}

/// Each call blocks until all have begun.
#[test]
fn calls_that_block_run_on_all_workers_and_beyond_them_with_block_in_place() {
    for (workers, calls) in [(2, 2), (4, 4), (2, 12)] {
        let runtime = Builder::new_multi_thread().worker_threads(workers).build().unwrap();
        runtime.block_on(async { start(|| {}).unwrap() });
        for _ in 0..20 {
            let (barrier, (sender, ended)) = (Arc::new(Barrier::new(calls)), mpsc::channel());
            let call = |(barrier, sender): (Arc<Barrier>, mpsc::Sender<()>)| async move {
                let _leader = if calls > workers { task::block_in_place(|| barrier.wait()) } else { barrier.wait() };
                sender.send(()).unwrap();
            };
            start_together(&runtime, vec![(barrier, sender); calls].into_iter().map(call));
            if (0..calls).any(|_| ended.recv_timeout(PATIENCE).is_err()) {
                runtime.shutdown_background();
                panic!("{calls} calls have not run together on {workers} workers");
            }
        }
    }
}

#[test]
fn a_response_does_not_wait_for_a_later_call_that_blocks() {
    let runtime = runtime(2);
    for _ in 0..20 {
        let ((responds, response), (release, gate), (ends, end)) =
            (oneshot::channel(), mpsc::channel(), mpsc::channel());
        let _entered = runtime.enter();
        spawn(async move {
            spawn_call(async { HeldTurn::default().hold(|| responds.send(()).unwrap()) });
            spawn_call(async move { ends.send(gate.recv_timeout(PATIENCE)).unwrap() });
            response.await.unwrap();
            release.send(()).unwrap();
        });
        assert_eq!(end.recv(), Ok(Ok(())));
    }
}
