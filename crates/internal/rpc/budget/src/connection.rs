//! Fairness between connections: limits how much of the thread pool one connection may use, and how much work it may do in one poll of its
//! task. One such poll is called the connection's *turn*.
//!
//! The tower layers between a connection and its handlers do not carry the connection's [`Account`]. So the account is stored in a
//! thread-local while the connection is polled.
use std::{
    cell::{Cell, RefCell},
    fmt,
    future::poll_fn,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
};

use tokio::sync::watch;

use crate::{
    meter::{Interruptible, spent},
    pool::{self, AnyOutput, AnyWork, LanePermits, Ran},
};

/// The CPU budget for one poll of a connection's task, in units of about one visited row or 128 copied bytes. After that, the connection
/// starts no further call until it has yielded.
pub const CONNECTION_TURN_UNITS: u64 = 8 * 1024;

/// Limit on the total size of the large requests that one connection may have in flight.
pub const LARGE_REQUESTS_BYTES_MAX: usize = 128 * 1024 * 1024;

/// Number of 64-bit words in [`Share::costly`], the bit set of methods whose last call took so long that it needed the thread pool. Methods
/// whose indexes differ by a multiple of 256 share a bit.
const COSTLY_WORDS: usize = 4;

/// Tracks one connection's use of the thread pool. Its state is allocated only when it is first needed, usually for the connection's first
/// costly call.
#[derive(Default)]
pub struct Account(Option<Arc<Share>>);

#[derive(Default)]
pub(crate) struct Share {
    /// The connection's permits to use the thread pool: for each lane (priority level) of the pool, as many as the lane has threads.
    ///
    /// A job needs one before it may queue for the lane, so a connection with many calls cannot fill the pool's queue ahead of other
    /// connections.
    places: LanePermits,
    /// One bit for each method whose last call on this connection was costly, which means that it needed the thread pool.
    costly: [AtomicU64; COSTLY_WORDS],
    /// True while read-only calls may not run on the thread pool, because the peer has left too many responses unread. Each waiting call
    /// holds a receiver of this channel.
    holds_reads: watch::Sender<bool>,
    /// The total size of the connection's large requests in flight, which is the sum of its [`Reservation`]s.
    reserved_bytes: AtomicUsize,
}

thread_local! {
    static SHARE: RefCell<Option<Arc<Share>>> = const { RefCell::new(None) };
    /// The value of this thread's work counter at which the connection that is being polled has to yield. `None` if the thread is not
    /// polling a connection.
    static TURN_END: Cell<Option<u64>> = const { Cell::new(None) };
}

/// A guard for one poll of a connection. While it lives, the work of this thread is charged to the connection's [`Account`].
#[must_use = "the account is lost unless `end` returns it"]
pub struct Serving {
    outer: Option<Arc<Share>>,
    outer_end: Option<u64>,
}

impl Account {
    /// Begins one poll of a connection, by moving its CPU accounting state into a thread-local. Work on this thread counts against that
    /// connection's limits until [`Serving::end`] returns the state.
    #[inline]
    pub fn begin_turn(&mut self) -> Serving {
        let outer_end = TURN_END.replace(Some(spent().saturating_add(CONNECTION_TURN_UNITS)));
        Serving { outer: SHARE.replace(self.0.take()), outer_end }
    }
}

impl Serving {
    /// Ends the poll of a connection, and takes its CPU accounting state back out of the thread-local, to be kept for the next poll.
    #[inline]
    pub fn end(self) -> Account {
        Account(SHARE.take())
    }
}

impl Drop for Serving {
    #[inline]
    fn drop(&mut self) {
        SHARE.set(self.outer.take());
        TURN_END.set(self.outer_end);
    }
}

impl fmt::Debug for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Account").finish_non_exhaustive()
    }
}

impl fmt::Debug for Serving {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Serving").finish_non_exhaustive()
    }
}

/// Counts a large request towards its connection's limit, [`LARGE_REQUESTS_BYTES_MAX`], from the request's arrival until its response.
#[must_use = "dropping it frees the room"]
pub struct Reservation {
    share: Arc<Share>,
    bytes: usize,
}

impl Reservation {
    /// Counts a request of `bytes` towards the current connection's limit on large requests. Returns `None` if that would exceed
    /// [`LARGE_REQUESTS_BYTES_MAX`].
    pub fn new(bytes: usize) -> Option<Self> {
        let share = Share::current();
        let add = |reserved: usize| reserved.checked_add(bytes).filter(|sum| *sum <= LARGE_REQUESTS_BYTES_MAX);
        share.reserved_bytes.try_update(Relaxed, Relaxed, add).ok()?;
        Some(Self { share, bytes })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.share.reserved_bytes.fetch_sub(self.bytes, Relaxed);
    }
}

impl fmt::Debug for Reservation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reservation").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

/// Wraps `future` so that its use of the thread pool counts against the limits of the connection that this thread is polling now, even if
/// another task polls the future later.
pub fn charged_to_connection<F: Future>(future: F) -> impl Future<Output = F::Output> {
    let mut account = Account(Some(Share::current()));
    async move {
        let mut future = pin!(future);
        poll_fn(|cx| {
            let serving = account.begin_turn();
            let polled = future.as_mut().poll(cx);
            account = serving.end();
            polled
        })
        .await
    }
}

/// Returns true if the connection that this thread is polling has used up its work budget for this poll, and should yield before it starts
/// another call.
#[inline]
pub fn connection_turn_is_over() -> bool {
    TURN_END.get().is_some_and(|end| spent() >= end)
}

/// Makes the current connection yield before it starts another call. This is used when one of its calls has occupied the thread for more
/// than the allowed millisecond.
pub(crate) fn end_connection_turn() {
    TURN_END.set(TURN_END.get().map(|_| 0));
}

/// Pauses the current connection's CPU-heavy read-only calls before they run on the thread pool, or resumes them if `holds` is false.
///
/// This is backpressure: a connection pauses its reads while its peer has left many responses unread, so that it does not produce more
/// responses.
pub fn hold_reads(holds: bool) {
    let apply = |share: &Share| share.holds_reads.send_if_modified(|held| std::mem::replace(held, holds) != holds);
    if holds {
        apply(&Share::current());
    } else {
        SHARE.with_borrow(|share| share.as_deref().map(apply));
    }
}

/// Returns true if a read-only call of the current connection is waiting because [`hold_reads`] has paused such calls for backpressure.
pub fn reads_are_waiting() -> bool {
    SHARE.with_borrow(|share| share.as_ref().is_some_and(|share| share.holds_reads.receiver_count() > 0))
}

/// Returns true if the current connection's last call of this method was costly, so that the next call should start on the thread pool.
#[inline]
pub(crate) fn was_costly(method: u16) -> bool {
    SHARE.with_borrow(|share| {
        share.as_ref().is_some_and(|share| {
            let (word, bit) = share.bit(method);
            word.load(Relaxed) & bit != 0
        })
    })
}

impl Share {
    /// Returns the state of the connection that this thread is polling. If it is not polling a connection, returns a fresh state that
    /// belongs to no connection.
    pub(crate) fn current() -> Arc<Self> {
        if TURN_END.get().is_none() {
            return Arc::default();
        }
        SHARE.with_borrow_mut(|share| Arc::clone(share.get_or_insert_default()))
    }

    pub(crate) fn set_costly(&self, method: u16, is_costly: bool) {
        let (word, bit) = self.bit(method);
        if is_costly {
            word.fetch_or(bit, Relaxed);
        } else {
            word.fetch_and(!bit, Relaxed);
        }
    }

    fn bit(&self, method: u16) -> (&AtomicU64, u64) {
        (&self.costly[usize::from(method / 64) % COSTLY_WORDS], 1 << (method % 64))
    }

    /// Runs `work` in a lane (priority level) of the thread pool, after waiting for one of this connection's permits for that lane.
    pub(crate) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        lane: usize,
        is_read: bool,
        interruptible: Interruptible,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Ran<T> {
        match self.run_any(lane, is_read, interruptible, Box::new(|| Box::new(work()))).await {
            Ran::Done(output, took) => match output.downcast() {
                Ok(output) => Ran::Done(*output, took),
                Err(_) => unreachable!("the work returns a `T`"),
            },
            Ran::Needs(lane) => Ran::Needs(lane),
        }
    }

    /// Runs `work` on the thread pool, by calling [`queue`](Self::queue). The future is boxed here, because an `async fn` is otherwise
    /// compiled again in each crate that awaits it.
    #[inline(never)]
    fn run_any<'a>(
        self: &'a Arc<Self>,
        lane: usize,
        is_read: bool,
        interruptible: Interruptible,
        work: AnyWork,
    ) -> Pin<Box<dyn Future<Output = Ran<AnyOutput>> + Send + 'a>> {
        Box::pin(self.queue(lane, is_read, interruptible, work))
    }

    /// Runs `work` on the thread pool at the priority level `lane`, once both the connection's and the process's concurrency limit allow
    /// it.
    ///
    /// A read-only call also waits while the connection applies backpressure because its peer is not reading responses.
    ///
    /// A separate task acquires and holds the permits, to avoid a deadlock. The caller may be part of a future that itself runs on the
    /// pool, and so is polled only when that future gets a permit. If the caller held a permit while it waited to be polled, a few such
    /// calls would block a lane forever.
    async fn queue(
        self: &Arc<Self>,
        lane: usize,
        is_read: bool,
        interruptible: Interruptible,
        mut work: AnyWork,
    ) -> Ran<AnyOutput> {
        loop {
            if is_read && *self.holds_reads.borrow() {
                // Wait until read-only calls are resumed. This cannot fail, because `self` owns the sender of `holds_reads`.
                let _ = self.holds_reads.subscribe().wait_for(|holds| !holds).await.map(drop);
            }
            let share = Arc::clone(self);
            let attempt = pool::in_own_task(async move {
                let _place = share.places.take(lane).await;
                if is_read && *share.holds_reads.borrow() {
                    // The connection has paused its read-only calls while this one waited for the semaphore. Release the permit and wait
                    // again, because writes are not paused and may need it.
                    return Err(work);
                }
                Ok(pool::run(lane, interruptible, work).await)
            });
            match attempt.await {
                Ok(ran) => return ran,
                Err(held) => work = held,
            }
        }
    }
}
