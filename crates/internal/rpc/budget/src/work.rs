//! Drives a call in its connection's turns, and on the pool once it is costly.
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

/// Size of a request from which on it skips the first lane. A write cannot be interrupted, so it would hold up that lane.
const HUGE_REQUEST_BYTES: usize = 1024 * 1024;

thread_local! {
    /// `Some` while [`Work`] polls a future in a turn; true once that future has asked for the pool.
    static WANTS_POOL: Cell<Option<bool>> = const { Cell::new(None) };
}

/// One call, and the place where it runs.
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
    /// Lane of the pool. `None`: the call runs in its connection's turns.
    lane: Option<usize>,
}

impl Work {
    /// Describes a call that changes nothing, so that it may be interrupted anywhere. `method` is the number of its method.
    #[inline]
    pub fn read(method: u16, request_bytes: usize) -> Self {
        Self { is_read: true, ..Self::write(method, request_bytes) }
    }

    /// Describes a call that may have effects. It is interrupted only within [`repeatable`](crate::repeatable).
    #[inline]
    pub fn write(method: u16, request_bytes: usize) -> Self {
        let is_costly = request_bytes >= LARGE_REQUEST_BYTES || was_costly(method);
        if !is_costly {
            spend((request_bytes / BYTES_PER_UNIT) as u64);
        }
        Self { method, is_read: false, lane: is_costly.then_some(usize::from(request_bytes >= HUGE_REQUEST_BYTES)) }
    }

    /// Moves the call to the pool from its start.
    #[must_use]
    pub fn on_pool(self) -> Self {
        Self { lane: self.lane.or(Some(0)), ..self }
    }

    /// Moves a call to the pool that has used up its turn. The connection yields, and starts its next call of the method on the pool.
    #[must_use]
    pub fn used_up_its_turn(self) -> Self {
        Share::current().set_costly(self.method, true);
        end_connection_turn();
        self.on_pool()
    }

    /// Runs the first, synchronous step of the call in the current turn. `None` if it was interrupted, or is known to be costly and
    /// did not run: [`complete_or_restart`](Self::complete_or_restart) then starts it on the pool.
    #[inline]
    pub fn begin<T>(&mut self, step: impl FnOnce() -> T) -> Option<T> {
        if self.lane.is_some() {
            return None;
        }
        self.in_turn(if self.is_read { Interruptible::Everywhere } else { Interruptible::WhereMarked }, step)
    }

    /// Drives the future of a call to its end, and never interrupts it. It moves to the pool after a poll that took a whole turn.
    ///
    /// # Panics
    /// The future has panicked.
    pub async fn complete<F>(self, future: F) -> F::Output
    where
        F: Future<Output: Send> + Unpin + Send + 'static,
    {
        match self.drive(future, Interruptible::Nowhere).await {
            Ok(output) => output,
            // Work that is interruptible nowhere has no other outcome.
            Err(_) => std::future::pending().await,
        }
    }

    /// Drives the future of a call to its end: `begun`, or else a new one from `start`. After each interruption of a read, `start` is
    /// called again. It must not do the work itself, as it runs on the caller's thread.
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

    /// Polls the future until it is ready. After an interruption, returns the lane that a new start needs.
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
        // Boxed, because every pending call holds this function's state, and few calls get here.
        Box::pin(self.drive_on_pool(future, interruptible)).await
    }

    /// Runs each poll of the future as a job of the pool. While the future waits, it holds no thread and no place.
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

/// Waker of a future on the pool. It remembers a wake-up that comes during the poll.
#[derive(Default)]
struct Woken(Notify);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Runs a step that is known to be costly on the pool, and charges it to the current connection.
///
/// # Panics
/// The step has panicked.
pub async fn run_on_pool<T: Send + 'static>(step: impl FnOnce() -> T + Send + 'static) -> T {
    // A step cannot be interrupted, so it leaves the first lane to the reads that can.
    match Share::current().run(1, false, Interruptible::Nowhere, step).await {
        Ran::Done(value, _) => value,
        // Work that is interruptible nowhere has no other outcome.
        Ran::Needs(_) => std::future::pending().await,
    }
}

/// Moves the current call to the pool, before a step that is known to be costly. It is ready at once on the pool, and in a future that
/// no [`Work`] drives.
pub fn poll_move_to_pool(cx: &mut Context<'_>) -> Poll<()> {
    if is_on_pool() || WANTS_POOL.get().is_none() {
        return Poll::Ready(());
    }
    WANTS_POOL.set(Some(true));
    // `Work` polls its future again anyway, but a combinator in between may poll only the parts that were woken.
    cx.waker().wake_by_ref();
    Poll::Pending
}

/// [`poll_move_to_pool`] as a future.
pub async fn move_to_pool() {
    poll_fn(poll_move_to_pool).await;
}
