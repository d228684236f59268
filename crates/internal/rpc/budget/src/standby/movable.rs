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

use super::{HeldTurn, Note, ON_TAKEOVER, leave, lock, turn::IS_OFFERED};

type BoxedFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

pub(super) struct Movable {
    pub(super) runtime: Handle,
    state: Mutex<State>,
}

struct State {
    /// The future. It is `None` while a task is polling it, and after it has ended.
    future: Option<BoxedFuture>,
    /// The future has completed or panicked, or the task that was spawned for it was aborted.
    has_ended: bool,
    /// The waker of the task that is responsible for polling the future. It is `None` once that task has been woken.
    runner: Option<Waker>,
    /// A generation number, which is incremented when the owner polls and when a substitute is spawned. A substitute exits when it finds
    /// that the number has changed since it was spawned.
    term: u64,
    wait: Wait,
    /// True if this future is in the list that the standby (watchdog) thread checks for stuck tasks.
    is_noted: bool,
    /// The future called `offer_turn` during its last poll, so a call's task may perform the next poll.
    is_offered: bool,
}

/// How long the future has waited for its next poll.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wait {
    NotDue,
    Due,
    /// The standby thread has seen once that the poll is due. If the poll is still due at the next check, that thread intervenes.
    Checked,
    /// A substitute task has been spawned to poll the future. It is in the runtime's global queue, from which any free worker can take it.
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
        // Like a woken task, a newly spawned task goes into the current worker's LIFO slot and can get stuck there, so the standby thread
        // has to watch the first poll too.
        this.mark_due(lock(&this.state));
        let waker = Waker::from(Arc::clone(&this));
        let owner = EndOnDrop(this);
        tokio::spawn(poll_fn(move |cx| owner.poll(&waker, cx)))
    }

    /// Polls the future from the task that was spawned for it (`term` is `None`), or from the substitute task that was spawned in
    /// generation `term`. `waker` is `self`, converted to a `Waker`.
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
        // Wake the task that this task has displaced, so that a superseded substitute exits.
        if let Some(replaced) = replaced {
            replaced.wake();
        }
        // If the future is missing, another task is polling it right now. Afterwards, that task wakes this task if another poll is due.
        future.map_or(Poll::Pending, |future| self.run(future, waker))
    }

    /// Polls the future once from a call's task, if a poll is due and the task that normally polls the future has not been woken for it.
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
            // The result is not needed: if the future completes, `end` wakes the task that normally polls it, and that task finishes.
            let _ = self.run(future, &Waker::from(Arc::clone(self)));
        }
    }

    /// Wakes the task that normally polls the future, if a poll is due. This delivers a wake-up that a call's task has suppressed.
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
            // Drop the future before `ending` wakes the spawned task, so that the task does not finish before the future's resources are
            // released.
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
            // When a task has exhausted its cooperative budget, tokio defers its wake-up until the worker runs out of other tasks. A
            // blocking handler may prevent that, so mark the poll as due for the standby thread to watch.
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

    /// Called by the standby thread. If the future has waited too long for a poll, this wakes its task or spawns a substitute task. Returns
    /// true if the future needs another check.
    pub(super) fn check(self: &Arc<Self>) -> bool {
        let mut state = lock(&self.state);
        if state.has_ended || matches!(state.wait, Wait::NotDue | Wait::Substituted) {
            state.is_noted = false;
            return false;
        }
        if state.future.is_none() {
            // A task is polling the future right now, so it is not stuck in a queue.
        } else if state.wait == Wait::Due {
            state.wait = Wait::Checked;
        } else if let Some(runner) = state.runner.take() {
            // The task was never woken, because its wake-up was suppressed or deferred. A wake-up from the standby thread puts it into the
            // global queue, where any free worker finds it.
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

    /// Marks the future as ended, drops it unless a task is polling it, and wakes the task that waits for it so that this task can finish.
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
        // Do not wake the task during a poll, because `put_back` does so afterwards. Do not wake it either if a call's task is going to
        // poll the future itself.
        let is_deferred = state.future.is_none() || state.is_offered && HeldTurn::intercepts(self);
        let runner = if is_deferred { None } else { state.runner.take() };
        self.mark_due(state);
        if let Some(runner) = runner {
            runner.wake();
        }
    }
}

/// The handle that the originally spawned task holds. If that task is aborted, dropping the handle drops the future.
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

/// A guard around one poll, which is forgotten if the poll returns `Pending`. So it marks the future as ended exactly when the future
/// completes or panics, whichever task polls it.
struct EndUnlessForgotten<'a>(&'a Movable);

impl Drop for EndUnlessForgotten<'_> {
    fn drop(&mut self) {
        self.0.end();
    }
}
