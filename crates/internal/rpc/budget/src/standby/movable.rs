//! A future that a substitute task can take over while its own task is stuck behind a busy worker.
//!
//! The future is stored outside of any task, and is polled with a custom waker. That waker records that a poll is due, and forwards the
//! wake-up to the *runner*, which is the task that polled the future last. The runner is normally the *owner*, which is the task that was
//! spawned for the future.
//!
//! A substitute is spawned only while the runner is already scheduled, so the owner is sure to run again once its worker is free. The owner
//! then takes the future back, and the substitute exits. A substitute that gets stuck is replaced in the same way.
//!
//! A *guest* is a call's task that [polls the future once](super::turn) to write the call's response. A guest never becomes the runner.
use std::{
    future::poll_fn,
    mem::{forget, replace},
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard},
    task::{Context, Poll, Wake, Waker},
};

use tokio::{
    runtime::Handle,
    task::{JoinHandle, coop},
};

use super::{
    HeldTurn, Note, ON_TAKEOVER,
    batch::{StartedCalls, defers_wake_up},
    leave, lock,
    turn::IS_OFFERED,
};

pub(super) type BoxedFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

pub(super) struct Movable {
    pub(super) runtime: Handle,
    state: Mutex<State>,
}

struct State {
    /// The future. It is `None` while a task is polling it, and after it has ended.
    future: Option<BoxedFuture>,
    /// The future has completed or panicked, or the task that was spawned for it was aborted.
    has_ended: bool,
    /// The waker of the task that currently drives the connection's future. It is `None` once that task has been woken.
    runner: Option<Waker>,
    /// A generation number. It is incremented when the connection's original task polls it, and when a substitute task is spawned because
    /// that task is stuck. A substitute exits once the number has changed.
    term: u64,
    wait: PollDelay,
    /// True if this future is in the list that the standby (watchdog) thread checks for stuck tasks.
    is_noted: bool,
    /// True if the connection allowed, during its last poll, that a handler's task polls it next to write its response (`offer_turn`).
    is_offered: bool,
}

/// How long a connection's future has been waiting to be polled since it was woken. A watchdog thread uses it to detect a stuck task.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PollDelay {
    NotDue,
    Due,
    /// The watchdog thread has seen once that the connection was woken but not polled. If that is still so at its next check, it wakes the
    /// connection's task or spawns a substitute.
    Checked,
    /// The connection's task is stuck behind a busy worker, so a substitute task has been spawned to poll the connection. It is in tokio's
    /// global queue, from which any free worker can take it.
    Substituted,
}

impl Movable {
    pub(super) fn spawn(future: BoxedFuture, runtime: Handle) -> JoinHandle<()> {
        let state = State {
            future: Some(future),
            has_ended: false,
            runner: None,
            term: 0,
            wait: PollDelay::NotDue,
            is_noted: false,
            is_offered: false,
        };
        let this = Arc::new(Self { runtime, state: Mutex::new(state) });
        // Like a woken task, a newly spawned task goes into the current tokio worker's LIFO slot, where it is stuck if that worker blocks.
        // So register it with the watchdog thread before its first poll too.
        this.mark_due(lock(&this.state));
        let waker = Waker::from(Arc::clone(&this));
        let owner = EndOnDrop(this);
        tokio::spawn(poll_fn(move |cx| owner.poll(&waker, cx)))
    }

    /// Polls the connection's future. `term` is `None` for the connection's original task. A substitute for that task passes its generation
    /// number, and gets `Ready` once it has been superseded.
    ///
    /// `waker` is `self`, converted to a `Waker`.
    fn poll(self: &Arc<Self>, term: Option<u64>, waker: &Waker, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = lock(&self.state);
        if state.has_ended || term.is_some_and(|term| term != state.term) {
            return Poll::Ready(());
        }
        state.term += u64::from(term.is_none());
        let replaced = state.runner.replace(cx.waker().clone()).filter(|runner| !runner.will_wake(cx.waker()));
        let future = state.future.take();
        if future.is_some() {
            state.wait = PollDelay::NotDue;
        }
        drop(state);
        // Another task drove the connection until now. Wake it, so that it exits if it was only a temporary substitute.
        if let Some(replaced) = replaced {
            replaced.wake();
        }
        // `future` is `None` if another task has taken it out to poll it. When that task puts it back, it wakes this task if the connection
        // was woken in the meantime.
        future.map_or(Poll::Pending, |future| self.run(future, waker))
    }

    /// Polls the connection once from a handler's task, which saves a task switch. It does so only if the connection needs a poll, and the
    /// connection's own task has not been woken for it.
    pub(super) fn poll_as_guest(self: &Arc<Self>) {
        if !coop::has_budget_remaining() {
            return self.wake_runner_if_due();
        }
        let mut state = lock(&self.state);
        if state.wait != PollDelay::NotDue
            && state.runner.is_some()
            && let Some(future) = state.future.take()
        {
            state.wait = PollDelay::NotDue;
            drop(state);
            // The result is not needed. If the connection finishes in this poll, its own task is woken and exits.
            let _ = self.run(future, &Waker::from(Arc::clone(self)));
        }
    }

    /// Wakes the connection's task if the connection needs a poll. A handler's task calls this when it has intercepted the connection's
    /// wake-up in order to poll the connection itself, and then does not.
    pub(super) fn wake_runner_if_due(&self) {
        let mut state = lock(&self.state);
        let runner = if state.wait != PollDelay::NotDue && state.future.is_some() { state.runner.take() } else { None };
        drop(state);
        if let Some(runner) = runner {
            runner.wake();
        }
    }

    fn run(self: &Arc<Self>, mut future: BoxedFuture, waker: &Waker) -> Poll<()> {
        IS_OFFERED.set(false);
        let ending = EndUnlessForgotten(self);
        let (polled, calls) = StartedCalls::during(|| future.as_mut().poll(&mut Context::from_waker(waker)));
        calls.spawn(self);
        if polled.is_ready() {
            // Drop the future before the guard `ending`, which lets the connection's task finish. Whoever joins that task then knows that
            // the connection's resources have been released.
            drop(future);
            return Poll::Ready(());
        }
        forget(ending);
        self.put_back(future)
    }

    fn put_back(self: &Arc<Self>, future: BoxedFuture) -> Poll<()> {
        let mut state = lock(&self.state);
        if state.has_ended {
            drop(state);
            return Poll::Ready(());
        }
        state.future = Some(future);
        state.is_offered = IS_OFFERED.get();
        if state.wait != PollDelay::NotDue {
            let runner = state.runner.take();
            drop(state);
            if let Some(runner) = runner {
                runner.wake();
            }
        } else if !coop::has_budget_remaining() {
            // When a task has exhausted its cooperative budget, tokio defers its wake-up until the worker runs out of other tasks. A
            // blocking handler may prevent that, so treat the connection as woken, which makes the watchdog thread check that it gets
            // polled.
            self.mark_due(state);
        }
        Poll::Pending
    }

    fn mark_due(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        if state.wait == PollDelay::NotDue {
            state.wait = PollDelay::Due;
        }
        let was_noted = replace(&mut state.is_noted, true);
        drop(state);
        if !was_noted {
            leave(Note::Woken(Arc::clone(self)));
        }
    }

    /// Called by the watchdog thread. If the connection was woken and has not been polled for too long, this wakes its task, or spawns
    /// another task to poll it. Returns true if another check is needed.
    pub(super) fn check(self: &Arc<Self>) -> bool {
        let mut state = lock(&self.state);
        if state.has_ended || matches!(state.wait, PollDelay::NotDue | PollDelay::Substituted) {
            state.is_noted = false;
            return false;
        }
        if state.future.is_none() {
            // A task is polling the future right now, so it is not stuck in a queue.
        } else if state.wait == PollDelay::Due {
            state.wait = PollDelay::Checked;
        } else if let Some(runner) = state.runner.take() {
            // The connection needs a poll, but its task was never scheduled: a handler's task has intercepted the wake-up, or tokio has
            // deferred it. Waking it from this non-worker thread puts it into the global queue, where any free worker finds it.
            drop(state);
            runner.wake();
        } else {
            state.wait = PollDelay::Substituted;
            state.term += 1;
            let (this, term) = (Arc::clone(self), state.term);
            drop(state);
            self.runtime.spawn(async move {
                if let Some(report) = ON_TAKEOVER.get() {
                    report();
                }
                let waker = Waker::from(Arc::clone(&this));
                poll_fn(|cx| this.poll(Some(term), &waker, cx)).await;
            });
        }
        true
    }

    /// Marks the connection as ended, and wakes the task that drives it, so that this task exits. It also drops the connection's future,
    /// unless some task has taken it out to poll it.
    fn end(&self) {
        let mut state = lock(&self.state);
        state.has_ended = true;
        let (future, runner) = (state.future.take(), state.runner.take());
        drop(state);
        if let Some(runner) = runner {
            runner.wake();
        }
        drop(future);
    }
}

impl Wake for Movable {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let mut state = lock(&self.state);
        // Do not wake the connection's task while the connection is being polled, because the polling task does so afterwards. Do not wake
        // it either if the wake-up comes from a handler's task that will poll the connection itself.
        let is_deferred =
            state.future.is_none() || defers_wake_up(self) || state.is_offered && HeldTurn::intercepts(self);
        let runner = if is_deferred { None } else { state.runner.take() };
        self.mark_due(state);
        if let Some(runner) = runner {
            runner.wake();
        }
    }
}

/// The handle through which a connection's original task polls the connection's future, which is stored outside of the task. If the task is
/// aborted, dropping this handle drops that future too.
struct EndOnDrop(Arc<Movable>);

impl EndOnDrop {
    fn poll(&self, waker: &Waker, cx: &mut Context<'_>) -> Poll<()> {
        self.0.poll(None, waker, cx)
    }
}

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.end();
    }
}

/// A guard around one poll of a connection's future. Dropping it marks the connection as ended. It is passed to `mem::forget` if the poll
/// returns `Pending`, so it acts only on completion or on a panic.
struct EndUnlessForgotten<'a>(&'a Movable);

impl Drop for EndUnlessForgotten<'_> {
    fn drop(&mut self) {
        self.0.end();
    }
}
