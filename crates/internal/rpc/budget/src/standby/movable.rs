//! A future that a substitute task can take over while its own task is stuck behind a busy worker.
//!
//! The future lives outside of any task, and gets a waker of its own. That waker notes that a poll is due, and passes the wake-up to the
//! *runner*: the task that has polled last. The runner is normally the *owner*, which is the task that was spawned for the future.
//!
//! A substitute is spawned only while the runner is scheduled. So the owner is sure to run again once its worker is free. It then takes the
//! future back, and the substitute ends. A substitute that gets stuck is replaced in the same way.
//!
//! A *guest* is the task of a call that [takes one turn](super::turn). It never becomes the runner.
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

use super::{HeldTurn, Note, ON_TAKEOVER, leave, lock, turn::IS_OFFERED};

type BoxedFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

pub(super) struct Movable {
    pub(super) runtime: Handle,
    state: Mutex<State>,
}

struct State {
    /// `None` during a poll, and after the end.
    future: Option<BoxedFuture>,
    /// The future has completed or panicked, or its owner was aborted.
    has_ended: bool,
    /// `None` once the runner has been woken.
    runner: Option<Waker>,
    /// Counts the changes of the runner. A substitute that was spawned in an earlier term ends.
    term: u64,
    wait: Wait,
    /// The standby thread has a note of this future.
    is_noted: bool,
    /// The last poll has offered the next one to a guest.
    is_offered: bool,
}

/// How long the future has waited for its next poll.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wait {
    NotDue,
    Due,
    /// The standby thread has found it due once.
    Checked,
    /// A substitute is in the runtime's global queue, which every free worker serves.
    Substituted,
}

impl Movable {
    pub(super) fn spawn(future: BoxedFuture, runtime: Handle) -> JoinHandle<()> {
        let state = State {
            future: Some(future),
            has_ended: false,
            runner: None,
            term: 0,
            wait: Wait::NotDue,
            is_noted: false,
            is_offered: false,
        };
        let this = Arc::new(Self { runtime, state: Mutex::new(state) });
        // A new task goes to the LIFO slot too.
        this.mark_due(lock(&this.state));
        let waker = Waker::from(Arc::clone(&this));
        let owner = EndOnDrop(this);
        tokio::spawn(poll_fn(move |cx| owner.poll(&waker, cx)))
    }

    /// Polls the future for the owner, or for the substitute of `term`. `waker` is this value as a waker.
    fn poll(self: &Arc<Self>, term: Option<u64>, waker: &Waker, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = lock(&self.state);
        if state.has_ended || term.is_some_and(|term| term != state.term) {
            return Poll::Ready(());
        }
        state.term += u64::from(term.is_none());
        let replaced = state.runner.replace(cx.waker().clone()).filter(|runner| !runner.will_wake(cx.waker()));
        let future = state.future.take();
        if future.is_some() {
            state.wait = Wait::NotDue;
        }
        drop(state);
        if let Some(replaced) = replaced {
            replaced.wake();
        }
        // Without the future, a substitute or a guest is in the middle of a poll. It wakes the new runner afterwards, if another poll is due.
        future.map_or(Poll::Pending, |future| self.run(future, waker))
    }

    /// Polls the future once, if a poll is due and the runner has not been woken for it.
    pub(super) fn poll_as_guest(self: &Arc<Self>) {
        if !coop::has_budget_remaining() {
            return self.wake_runner_if_due();
        }
        let mut state = lock(&self.state);
        if state.wait != Wait::NotDue
            && state.runner.is_some()
            && let Some(future) = state.future.take()
        {
            state.wait = Wait::NotDue;
            drop(state);
            // The result is not needed: if the future completes, `end` wakes the runner, which then finishes.
            let _ = self.run(future, &Waker::from(Arc::clone(self)));
        }
    }

    /// Delivers a wake-up that a guest has held back.
    pub(super) fn wake_runner_if_due(&self) {
        let mut state = lock(&self.state);
        let runner = if state.wait != Wait::NotDue && state.future.is_some() { state.runner.take() } else { None };
        drop(state);
        if let Some(runner) = runner {
            runner.wake();
        }
    }

    fn run(self: &Arc<Self>, mut future: BoxedFuture, waker: &Waker) -> Poll<()> {
        IS_OFFERED.set(false);
        let ending = EndUnlessForgotten(self);
        if future.as_mut().poll(&mut Context::from_waker(waker)).is_ready() {
            // The owner must not finish before the future's resources are released.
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
        if state.wait != Wait::NotDue {
            let runner = state.runner.take();
            drop(state);
            if let Some(runner) = runner {
                runner.wake();
            }
        } else if !coop::has_budget_remaining() {
            // tokio holds back the wake-up of a task without budget until the worker is idle, which a handler may prevent.
            self.mark_due(state);
        }
        Poll::Pending
    }

    fn mark_due(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        if state.wait == Wait::NotDue {
            state.wait = Wait::Due;
        }
        let was_noted = replace(&mut state.is_noted, true);
        drop(state);
        if !was_noted {
            leave(Note::Woken(Arc::clone(self)));
        }
    }

    /// Runs on the standby thread, and gets an overdue future polled. Returns true if the future needs another check.
    pub(super) fn check(self: &Arc<Self>) -> bool {
        let mut state = lock(&self.state);
        if state.has_ended || matches!(state.wait, Wait::NotDue | Wait::Substituted) {
            state.is_noted = false;
            return false;
        }
        if state.future.is_none() {
            // It is being polled.
        } else if state.wait == Wait::Due {
            state.wait = Wait::Checked;
        } else if let Some(runner) = state.runner.take() {
            // The runner's wake-up was held back. One from this thread goes to the global queue.
            drop(state);
            runner.wake();
        } else {
            state.wait = Wait::Substituted;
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

    /// Drops the future unless it is being polled, and lets the runner finish.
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
        // During a poll, `put_back` wakes the runner.
        let is_deferred = state.future.is_none() || state.is_offered && HeldTurn::intercepts(self);
        let runner = if is_deferred { None } else { state.runner.take() };
        self.mark_due(state);
        if let Some(runner) = runner {
            runner.wake();
        }
    }
}

/// The owner's handle. Aborting the owner drops the future.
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

/// Ends a future that completes or panics, whichever task polls it.
struct EndUnlessForgotten<'a>(&'a Movable);

impl Drop for EndUnlessForgotten<'_> {
    fn drop(&mut self) {
        self.0.end();
    }
}
