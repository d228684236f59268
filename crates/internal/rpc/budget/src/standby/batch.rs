//! Runs the calls that a connection has started in one poll on a few tasks, and not on a task each.
//!
//! Most handlers finish in their first poll, and cost less than the wake-ups between tokio's workers that a task for each would cause. So
//! the calls form a *batch*, and a *runner* task takes one after another from the batch's queue:
//!
//! - **A call that finishes** does not wake the connection. The runner does that when it leaves, so the responses share one write.
//! - **A call that has to wait** keeps the runner as its own task, and a new runner takes the rest of the queue.
//! - **A call that computes or blocks** holds up no other call, because a runner polls a call only while a *spare* runner is scheduled for
//!   the rest of the queue. An idle worker steals the spare, which then schedules the next spare.
use std::{
    cell::Cell,
    collections::VecDeque,
    future::poll_fn,
    mem::replace,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Mutex},
    task::{Context, Poll},
    time::{Duration, Instant},
};

use tokio::task::coop;

use super::{
    HeldTurn, lock,
    movable::{BoxedFuture, Movable},
};
use crate::Scoped;

/// After this time a runner leaves the rest of its queue to a new runner, so that its responses are written and other tasks get to run.
const TIME_SLICE: Duration = Duration::from_micros(250);

thread_local! {
    /// The calls of the connection that this thread is polling. It is `None` at any other time.
    static STARTED: Cell<Option<StartedCalls>> = const { Cell::new(None) };
    /// The address of the connection whose batch this thread is running.
    static SERVED: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Runs a call of the current connection outside that connection's task. The call must cancel itself when the connection has lost interest.
///
/// This is plain `tokio::spawn`, unless the connection was [spawned](super::spawn) while the watchdog thread was running.
///
/// # Panics
/// There is no current runtime.
pub fn spawn_call(call: impl Future<Output = ()> + Send + 'static) {
    let Some(mut started) = STARTED.take() else { return drop(tokio::spawn(call)) };
    let call: BoxedFuture = Box::pin(call);
    match started.first {
        None => started.first = Some(call),
        Some(_) => started.later.push_back(call),
    }
    STARTED.set(Some(started));
}

/// The calls that a connection has started in one poll. A lone call allocates no queue.
#[derive(Default)]
pub(super) struct StartedCalls {
    first: Option<BoxedFuture>,
    later: VecDeque<BoxedFuture>,
}

impl StartedCalls {
    /// Runs `poll`, which polls a connection, and returns the calls that it has passed to [`spawn_call`].
    #[inline]
    pub(super) fn during<T>(poll: impl FnOnce() -> T) -> (T, Self) {
        let _scope = Scoped::set(&STARTED, Self::default());
        (poll(), STARTED.take().unwrap_or_default())
    }

    /// Spawns the tasks that run the calls.
    #[inline]
    pub(super) fn spawn(self, connection: &Arc<Movable>) {
        let Self { first: Some(first), later: mut calls } = self else { return };
        if calls.is_empty() {
            return drop(tokio::spawn(first));
        }
        calls.push_front(first);
        let queue = Mutex::new(Queue { calls, has_spare: true });
        let batch = Arc::new(Batch { connection: Arc::clone(connection), queue });
        // tokio puts a new task into the worker's LIFO slot, from which no other worker can steal it. The second task moves the spare on to
        // the run queue.
        Arc::clone(&batch).spawn_runner(true);
        batch.spawn_runner(false);
    }
}

/// Returns true if a call in a batch of `connection` is handing over its response. Its runner will wake the connection afterwards.
pub(super) fn defers_wake_up(connection: &Arc<Movable>) -> bool {
    SERVED.get() == Some(Arc::as_ptr(connection).addr()) && HeldTurn::is_holding()
}

struct Batch {
    connection: Arc<Movable>,
    queue: Mutex<Queue>,
}

struct Queue {
    /// The calls that nobody has polled yet. The connection's limit on concurrent calls also limits this queue.
    calls: VecDeque<BoxedFuture>,
    /// True if a runner that has not started yet is in a run queue, where any worker can steal it.
    has_spare: bool,
}

impl Batch {
    fn spawn_runner(self: Arc<Self>, is_spare: bool) {
        let (mut batch, mut waiting) = (Some(self), None);
        tokio::spawn(poll_fn(move |cx| match (batch.take(), &mut waiting) {
            (Some(batch), _) => {
                waiting = batch.run(is_spare, cx);
                if waiting.is_some() { Poll::Pending } else { Poll::Ready(()) }
            }
            (None, Some(call)) => call.as_mut().poll(cx),
            (None, None) => Poll::Ready(()),
        }));
    }

    /// Does the work of one runner. Returns the call that is pending, if there is one, which the runner's task must go on polling.
    fn run(self: &Arc<Self>, is_spare: bool, cx: &mut Context<'_>) -> Option<BoxedFuture> {
        if is_spare {
            lock(&self.queue).has_spare = false;
        }
        let waiting = self.poll_calls(cx);
        if !lock(&self.queue).calls.is_empty() {
            Arc::clone(self).spawn_runner(false);
        }
        // The connection must not run in the task of a pending call, where it would use up that call's cooperative budget.
        if waiting.is_some() {
            self.connection.wake_runner_if_due();
        } else {
            self.connection.poll_as_guest();
        }
        waiting
    }

    /// Polls calls until one of them is pending, the queue is empty, or the time slice is over.
    fn poll_calls(self: &Arc<Self>, cx: &mut Context<'_>) -> Option<BoxedFuture> {
        let _serving = Scoped::set(&SERVED, Arc::as_ptr(&self.connection).addr());
        let began = Instant::now();
        loop {
            let mut call = self.next_call()?;
            // Dropping this guard restores tokio's cooperative budget, so that each call gets as much as in a task of its own. Otherwise a
            // ready operation would return `Pending`, and tokio would defer its wake-up until this worker is idle.
            let _budget = coop::poll_proceed(cx);
            // A call that has finished is dropped in here too, because its destructors are the user's code. The panic hook reports a panic.
            let polled = catch_unwind(AssertUnwindSafe(|| call.as_mut().poll(cx).is_pending().then_some(call)));
            if let Ok(Some(waiting)) = polled {
                return Some(waiting);
            }
            if began.elapsed() > TIME_SLICE {
                return None;
            }
        }
    }

    /// Takes the next call, and makes sure that the rest of the queue has a spare runner.
    fn next_call(self: &Arc<Self>) -> Option<BoxedFuture> {
        let mut queue = lock(&self.queue);
        let call = queue.calls.pop_front()?;
        let needs_spare = !queue.calls.is_empty() && !replace(&mut queue.has_spare, true);
        drop(queue);
        if needs_spare {
            Arc::clone(self).spawn_runner(true);
            // The empty task moves the spare out of the LIFO slot.
            tokio::spawn(async {});
        }
        Some(call)
    }
}
