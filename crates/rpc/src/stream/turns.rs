//! Decides when the task that produces a stream's items yields to the scheduler, so that the connection's task can write those items.
//!
//! Handing an item to the connection wakes the connection's task, which usually has to wait for the same worker thread. If the producer's
//! next poll computes for a long time, the item is delayed. Yielding after every item prevents that, but costs one system call for each
//! item. So the stream yields after its first items and after each pause of the producer, and otherwise only at intervals. It yields least
//! often if this library's watchdog for blocked worker threads (the standby thread) is running, because that thread can move a waiting
//! connection to another worker.
use std::time::Duration;

use proconsul_budget::standby;
use tokio::time::Instant;

/// How long a stream may keep producing items before it yields to other tasks.
const TURN_TIME: Duration = Duration::from_micros(200);

/// A stream yields to the scheduler after each of this many first items, so that they are sent promptly. This applies only if the watchdog
/// (standby) thread is not running.
const PROMPT_ITEMS: usize = 8;

/// Once a stream has produced this many items without yielding, it reads the clock only once for every this many items.
///
/// This applies only if the watchdog thread is running, which moves a connection off a worker that a slow producer blocks.
const ITEMS_PER_CLOCK_READ: usize = 16;

/// Tracks when a stream should yield, and so give other tasks a *turn* on its thread.
pub(crate) struct Turns {
    has_standby: bool,
    /// A countdown of items after which the stream yields to the scheduler at once, so that they are sent promptly. At zero, the stream
    /// yields only when its time slice is used up.
    prompt_items: usize,
    /// The number of items since the stream last yielded. `began` is the time of that yield.
    burst_items: usize,
    began: Instant,
}

impl Turns {
    pub(crate) fn new() -> Self {
        let has_standby = standby::is_watching();
        let prompt_items = if has_standby { 1 } else { PROMPT_ITEMS };
        Self { has_standby, prompt_items, burst_items: 0, began: Instant::now() }
    }

    /// Records that the producer has returned `Pending`. The stream then yields after the next item, so that this item is written promptly.
    pub(crate) fn producer_waits(&mut self) {
        self.prompt_items = self.prompt_items.max(1);
    }

    /// Counts an item that was handed to the connection. Returns true if the stream should yield by calling [`give_way`](Self::give_way).
    #[inline]
    pub(crate) fn is_due_after_item(&mut self) -> bool {
        if self.prompt_items > 0 {
            self.prompt_items -= 1;
            return true;
        }
        self.burst_items += 1;
        let reads_clock = !self.is_fast() || self.burst_items.is_multiple_of(ITEMS_PER_CLOCK_READ);
        reads_clock && self.began.elapsed() >= TURN_TIME
    }

    /// Lets the other tasks run.
    pub(crate) async fn give_way(&mut self) {
        tokio::task::yield_now().await;
        (self.burst_items, self.began) = (0, Instant::now());
    }

    /// Records that the stream had to wait for the connection to accept the rest of an item.
    ///
    /// That wait has let other tasks run, so a fast producer starts a new time slice as if it had yielded. A slow producer does not, so
    /// that the stream still yields to let the connection write the rest of the item.
    pub(crate) fn waited_for_room(&mut self) {
        if self.is_fast() {
            (self.burst_items, self.began) = (0, Instant::now());
        }
    }

    fn is_fast(&self) -> bool {
        self.has_standby && self.burst_items > ITEMS_PER_CLOCK_READ
    }
}
