//! A connection's share of the pool, and its turn on a thread of the runtime.
//!
//! The layers between a connection and its handlers know nothing of budgets, so the connection's account is found through the thread
//! that polls it.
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

/// Units of work after which a connection starts no further call until the other connections have had their turn.
pub const CONNECTION_TURN_UNITS: u64 = 8 * 1024;

/// Bytes of a connection's large requests that may be in flight at once.
pub const LARGE_REQUESTS_BYTES_MAX: usize = 128 * 1024 * 1024;

/// Words of [`Share::costly`]. Methods whose numbers differ by 256 share a bit.
const COSTLY_WORDS: usize = 4;

/// A connection's use of the pool. It is one pointer until the connection has made a costly call.
#[derive(Default)]
pub struct Account(Option<Arc<Share>>);

#[derive(Default)]
pub(crate) struct Share {
    /// A connection queues no more work for a lane than the lane has threads. So connections take turns, however many calls each has.
    places: LanePermits,
    /// One bit for each method whose last call was costly.
    costly: [AtomicU64; COSTLY_WORDS],
    /// True while the peer has too many unread responses. Each read that waits for that to end holds a receiver.
    holds_reads: watch::Sender<bool>,
    /// Sum of the connection's [`Reservation`]s.
    reserved_bytes: AtomicUsize,
}

thread_local! {
    static SHARE: RefCell<Option<Arc<Share>>> = const { RefCell::new(None) };
    /// Units of this thread at which the current connection's turn is over. `None`: the thread polls no connection.
    static TURN_END: Cell<Option<u64>> = const { Cell::new(None) };
}

/// A connection's turn on this thread.
#[must_use = "the account is lost unless `end` returns it"]
pub struct Serving {
    outer: Option<Arc<Share>>,
    outer_end: Option<u64>,
}

impl Account {
    /// Begins a turn. Calls on this thread are charged to this account until [`Serving::end`] returns it.
    #[inline]
    pub fn begin_turn(&mut self) -> Serving {
        let outer_end = TURN_END.replace(Some(spent().saturating_add(CONNECTION_TURN_UNITS)));
        Serving { outer: SHARE.replace(self.0.take()), outer_end }
    }
}

impl Serving {
    /// Ends the turn, and returns the connection's account.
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

/// Room for a large request of the current connection, from its arrival until its response.
#[must_use = "dropping it frees the room"]
pub struct Reservation {
    share: Arc<Share>,
    bytes: usize,
}

impl Reservation {
    /// Reserves `bytes`. `None` if the connection would exceed [`LARGE_REQUESTS_BYTES_MAX`].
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

/// Charges a future to the current connection, although another task polls it.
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

/// Returns true if the current connection has used up its turn, and should yield before its next call.
#[inline]
pub fn connection_turn_is_over() -> bool {
    TURN_END.get().is_some_and(|end| spent() >= end)
}

/// Ends the current connection's turn, because one of its calls has used up a turn.
pub(crate) fn end_connection_turn() {
    TURN_END.set(TURN_END.get().map(|_| 0));
}

/// Holds back the current connection's costly reads, or releases them. A connection holds them while its peer has many unread
/// responses, so that no more responses are produced.
pub fn hold_reads(holds: bool) {
    let apply = |share: &Share| share.holds_reads.send_if_modified(|held| std::mem::replace(held, holds) != holds);
    if holds {
        apply(&Share::current());
    } else {
        SHARE.with_borrow(|share| share.as_deref().map(apply));
    }
}

/// Returns true if a read of the current connection is held back by [`hold_reads`].
pub fn reads_are_waiting() -> bool {
    SHARE.with_borrow(|share| share.as_ref().is_some_and(|share| share.holds_reads.receiver_count() > 0))
}

/// Returns true if the current connection's last call of this method was costly.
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
    /// Returns the share of the current connection. Work outside of a connection's turn gets a new one.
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

    /// Runs `work` in a lane of the pool, once the connection may queue more work for that lane.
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

    /// Boxes the future here, because an `async fn` is compiled again in each crate that awaits it.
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

    /// A separate task waits for the places and holds them. The caller may be part of a future that runs on the pool itself, and is
    /// polled only when that future gets a place. If the caller held a place meanwhile, a few such calls would block a lane for good.
    async fn queue(
        self: &Arc<Self>,
        lane: usize,
        is_read: bool,
        interruptible: Interruptible,
        mut work: AnyWork,
    ) -> Ran<AnyOutput> {
        loop {
            if is_read && *self.holds_reads.borrow() {
                // The wait cannot fail, because `self` owns the channel's sender.
                let _ = self.holds_reads.subscribe().wait_for(|holds| !holds).await.map(drop);
            }
            let share = Arc::clone(self);
            let attempt = pool::in_own_task(async move {
                let _place = share.places.take(lane).await;
                if is_read && *share.holds_reads.borrow() {
                    // A held read gives its place back, because writes go on.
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
