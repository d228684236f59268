//! Lets a connection write a stream's items before the producer is asked for more.
//!
//! The next poll of a producer may compute for a long time, and the connection that an item has woken waits for the
//! same thread. A turn after every item would cost a system call each, so a long burst gets fewer. It gets the fewest
//! where the standby thread can move the connection to another worker.
use std::time::Duration;

use proconsul_budget::standby;
use tokio::time::Instant;

/// Time after which the stream lets other tasks run.
const TURN_TIME: Duration = Duration::from_micros(200);

/// Without the standby thread, this many first items are each followed by a turn of the other tasks.
const PROMPT_ITEMS: usize = 8;

/// With the standby thread, a burst that has this many items reads the clock only once for that many.
const ITEMS_PER_CLOCK_READ: usize = 16;

pub(crate) struct Turns {
    has_standby: bool,
    /// The number of next items that are each followed by a turn.
    prompt_items: usize,
    /// The items since the last turn, and the time of that turn.
    burst_items: usize,
    began: Instant,
}

impl Turns {
    pub(crate) fn new() -> Self {
        let has_standby = standby::is_watching();
        let prompt_items = if has_standby { 1 } else { PROMPT_ITEMS };
        Self { has_standby, prompt_items, burst_items: 0, began: Instant::now() }
    }

    /// Notes that the producer is pending. Its next item is followed by a turn.
    pub(crate) fn producer_waits(&mut self) {
        self.prompt_items = self.prompt_items.max(1);
    }

    /// Counts an item that the connection has got. Returns true if the stream should now [give way](Self::give_way).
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

    /// Notes that the connection has had a turn in the middle of an item. The rest of a slow item still gets its own.
    pub(crate) fn waited_for_room(&mut self) {
        if self.is_fast() {
            (self.burst_items, self.began) = (0, Instant::now());
        }
    }

    fn is_fast(&self) -> bool {
        self.has_standby && self.burst_items > ITEMS_PER_CLOCK_READ
    }
}
