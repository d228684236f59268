//! Runs a call on its connection's thread, and moves it to the thread pool once it turns out to be costly.
use std::{
    cell::Cell,
    future::{Future, poll_fn},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};

use tokio::sync::Notify;

use crate::{
    BYTES_PER_UNIT, LARGE_REQUEST_BYTES, Scoped,
    connection::{Share, end_connection_turn, was_costly},
    meter::{Interruptible, Limit, Metered, TURN, is_on_pool, metered, spend},
    pool::Ran,
};

/// A request of at least this size skips the thread pool's highest priority level, which is for short jobs. A call that writes cannot be
/// aborted and demoted, so a huge one would block that level.
const HUGE_REQUEST_BYTES: usize = 1024 * 1024;

thread_local! {
    /// `Some` while [`Work`] polls a future on its connection's thread. The value becomes true when that future asks to move to the pool.
    static WANTS_POOL: Cell<Option<bool>> = const { Cell::new(None) };
}

/// Decides whether one call runs on its connection's thread or on the thread pool, and drives it there.
///
/// ```
/// # use proconsul_budget::{Work, spend};
/// # tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
/// let rows = || (0..200_000).inspect(|_| spend(1)).count();
/// let mut work = Work::read(0, 0);
/// let count = match work.begin(rows) {
///     Some(count) => count,
///     None => work.complete_or_restart(None, || Box::pin(async move { rows() })).await,
/// };
/// assert_eq!(count, 200_000);
/// # });
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Work {
    method: u16,
    is_read: bool,
    /// The lane (priority level) of the pool in which the call runs, or `None` while it runs on its connection's thread.
    lane: Option<usize>,
}

impl Work {
    /// Creates the scheduling state of a read-only call. If it runs too long, it may be aborted at any `spend` and restarted on the thread
    /// pool. `method` is the index of its RPC method.
    #[inline]
    pub fn read(method: u16, request_bytes: usize) -> Self {
        Self { is_read: true, ..Self::write(method, request_bytes) }
    }

    /// Creates the scheduling state of a call that may have side effects. It is aborted and restarted on the thread pool only within a
    /// closure that it passes to [`repeatable`](crate::repeatable).
    #[inline]
    pub fn write(method: u16, request_bytes: usize) -> Self {
        let is_costly = request_bytes >= LARGE_REQUEST_BYTES || was_costly(method);
        if !is_costly {
            spend((request_bytes / BYTES_PER_UNIT) as u64);
        }
        Self { method, is_read: false, lane: is_costly.then_some(usize::from(request_bytes >= HUGE_REQUEST_BYTES)) }
    }

    /// Makes the call start on the pool, without first trying it on the connection's thread.
    #[must_use]
    pub fn on_pool(self) -> Self {
        Self { lane: self.lane.or(Some(0)), ..self }
    }

    /// Moves the call to the thread pool, because it has exceeded its millisecond on the connection's thread. The connection then yields,
    /// and starts its next call of the same method directly on the pool.
    #[must_use]
    pub fn used_up_its_turn(self) -> Self {
        Share::current().set_costly(self.method, true);
        end_connection_turn();
        self.on_pool()
    }

    /// Runs `step`, the synchronous start of the call, on the connection's thread with a time limit of one millisecond.
    ///
    /// Returns `None` if `step` was aborted at that limit, or was not run because the call is already known to be CPU-heavy. In that case,
    /// use [`complete_or_restart`](Self::complete_or_restart) to start the call on the thread pool.
    #[inline]
    pub fn begin<T>(&mut self, step: impl FnOnce() -> T) -> Option<T> {
        if self.lane.is_some() {
            return None;
        }
        self.in_turn(if self.is_read { Interruptible::Everywhere } else { Interruptible::WhereMarked }, step)
    }

    /// Polls the call's future to completion, and never aborts it. If one poll is found to take over a millisecond, all later polls run on
    /// the thread pool for CPU-heavy calls.
    ///
    /// # Panics
    /// The future has panicked.
    pub async fn complete<F>(self, future: F) -> F::Output
    where
        F: Future<Output: Send> + Unpin + Send + 'static,
    {
        match self.drive(future, Interruptible::Nowhere).await {
            Ok(output) => output,
            // This branch is never taken, because work that runs with `Interruptible::Nowhere` is never interrupted.
            Err(_) => std::future::pending().await,
        }
    }

    /// Polls the call's future to completion. That future is `begun` or, if there is none, a new future from `start`.
    ///
    /// A read-only call that exceeds its CPU time limit is aborted, and restarts on the thread pool with a fresh future from `start`.
    /// `start` runs on the caller's thread, so it must only create the future, and not do the work itself.
    ///
    /// # Panics
    /// The future has panicked.
    pub async fn complete_or_restart<F>(mut self, mut begun: Option<F>, start: impl Fn() -> F) -> F::Output
    where
        F: Future<Output: Send> + Unpin + Send + 'static,
    {
        let interruptible = if self.is_read { Interruptible::Everywhere } else { Interruptible::Nowhere };
        loop {
            match self.drive(begun.take().unwrap_or_else(&start), interruptible).await {
                Ok(output) => return output,
                Err(lane) => self.lane = Some(lane),
            }
        }
    }

    #[inline]
    fn in_turn<T>(&mut self, interruptible: Interruptible, step: impl FnOnce() -> T) -> Option<T> {
        let value = match metered(Limit::Time(TURN), interruptible, step) {
            Metered::InTime(value) => return Some(value),
            Metered::Late(value) => Some(value),
            Metered::Interrupted => None,
        };
        *self = self.used_up_its_turn();
        value
    }

    /// Polls the future until it is ready. If it is aborted for exceeding its CPU time limit, the error is the priority level of the thread
    /// pool at which the call has to restart.
    async fn drive<F>(mut self, mut future: F, interruptible: Interruptible) -> Result<F::Output, usize>
    where
        F: Future<Output: Send> + Unpin + Send + 'static,
    {
        let in_turns = poll_fn(|cx| {
            if self.lane.is_some() {
                return Poll::Ready(None);
            }
            let outer = Scoped::set(&WANTS_POOL, false);
            let polled = self.in_turn(interruptible, || Pin::new(&mut future).poll(cx));
            let wants_pool = WANTS_POOL.get() == Some(true);
            drop(outer);
            match polled {
                None => Poll::Ready(Some(Err(0))),
                Some(Poll::Ready(output)) => Poll::Ready(Some(Ok(output))),
                Some(Poll::Pending) if wants_pool || self.lane.is_some() => Poll::Ready(None),
                Some(Poll::Pending) => Poll::Pending,
            }
        });
        if let Some(result) = in_turns.await {
            return result;
        }
        // Few calls move to the thread pool. Boxing that path keeps this function's future small, which every pending call has in memory.
        Box::pin(self.drive_on_pool(future, interruptible)).await
    }

    /// Runs each poll of the future as a separate job on the pool. Between polls, the future occupies neither a thread nor a permit of the
    /// pool.
    async fn drive_on_pool<F>(self, mut future: F, interruptible: Interruptible) -> Result<F::Output, usize>
    where
        F: Future<Output: Send> + Unpin + Send + 'static,
    {
        let (share, lane, woken) = (Share::current(), self.lane.unwrap_or(0), Arc::new(Woken::default()));
        let mut busy = Duration::ZERO;
        loop {
            let waker = Waker::from(Arc::clone(&woken));
            let poll = move || {
                let polled = Pin::new(&mut future).poll(&mut Context::from_waker(&waker));
                (future, polled)
            };
            let ((pending, polled), took) = match share.run(lane, self.is_read, interruptible, poll).await {
                Ran::Done(polled, took) => (polled, took),
                Ran::Needs(lane) => return Err(lane),
            };
            busy += took;
            share.set_costly(self.method, busy >= TURN);
            match polled {
                Poll::Ready(output) => return Ok(output),
                Poll::Pending => future = pending,
            }
            woken.0.notified().await;
        }
    }
}

/// The waker of a future that is polled on the thread pool for CPU-heavy calls. It remembers a wake-up that comes during the poll.
#[derive(Default)]
struct Woken(Notify);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Runs a CPU-heavy closure on the thread pool, within the current connection's limit on concurrent jobs there.
///
/// # Panics
/// The step has panicked.
pub async fn run_on_pool<T: Send + 'static>(step: impl FnOnce() -> T + Send + 'static) -> T {
    // The closure cannot be aborted if it runs long, so it starts at the second priority level. That keeps the first level free for short
    // jobs.
    match Share::current().run(1, false, Interruptible::Nowhere, step).await {
        Ran::Done(value, _) => value,
        // This branch is never taken, because work that runs with `Interruptible::Nowhere` is never interrupted.
        Ran::Needs(_) => std::future::pending().await,
    }
}

/// Moves the current RPC call from its connection's thread to the thread pool. Use it before a CPU-heavy operation.
///
/// It returns `Ready` immediately if the call already runs there, or if no [`Work`], which is what moves calls, is polling it.
pub fn poll_move_to_pool(cx: &mut Context<'_>) -> Poll<()> {
    if is_on_pool() || WANTS_POOL.get().is_none() {
        return Poll::Ready(());
    }
    WANTS_POOL.set(Some(true));
    // The call's whole future will be polled again on the thread pool in any case. This wake-up is for a combinator within it, such as
    // `FuturesUnordered`, that polls a future only after it was woken.
    cx.waker().wake_by_ref();
    Poll::Pending
}

/// Moves the current RPC call to the thread pool before a CPU-heavy operation. This is the async form of [`poll_move_to_pool`].
pub async fn move_to_pool() {
    poll_fn(poll_move_to_pool).await;
}
