//! The window with which the next reply begins.
//!
//! A grown window has room for four round trips, and TCP may put all of it in flight at once. If the link has narrowed since the last
//! reply, every other call waits behind those bytes. Yet a reply needs the window that it is granted in advance only for one round
//! trip, after which its reader's first window update arrives. So it is granted what the link has carried in that time before.
use std::time::{Duration, Instant};

use crate::rule::per_round_trip;

/// The first round trip of a reply, from its first read on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FirstFlight {
    began: Instant,
    last_read: Instant,
    bytes: u32,
}

impl FirstFlight {
    pub(crate) fn new(now: Instant) -> Self {
        Self { began: now, last_read: now, bytes: 0 }
    }

    /// Counts a read, unless the round trip is over. Returns true if it has counted.
    pub(crate) fn add(&mut self, bytes: u32, now: Instant, round_trip: Duration) -> bool {
        let is_in_time = now < self.began + round_trip;
        if is_in_time {
            (self.last_read, self.bytes) = (now, self.bytes.saturating_add(bytes));
        }
        is_in_time
    }

    /// Returns the window that suffices on this link. A flight within the `initial` window tells too little: TCP starts slowly
    /// after an idle time, and on a link that really is so narrow the window itself shrinks.
    pub(crate) fn sufficient_window(self, initial: u32, round_trip: Duration) -> Option<u32> {
        // If the window has held the sender back, the flight has ended early.
        let carried = per_round_trip(self.bytes, self.last_read.saturating_duration_since(self.began), round_trip);
        // The reader takes up to an initial window before it sends its first update.
        (self.bytes > initial).then(|| u32::try_from(carried).unwrap_or(u32::MAX).saturating_add(initial))
    }
}
