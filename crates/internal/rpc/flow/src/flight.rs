//! Chooses the window that the next reply is granted in advance.
//!
//! A grown window holds four round trips of data, and TCP may put all of it in flight at once. If the link has become
//! slower since the last reply, every other call then waits behind those bytes. But the advance grant only has to last
//! for one round trip, because the reader's first window update arrives after that. So a reply is granted as much as
//! the link carried in the first round trip of an earlier reply.
use std::time::{Duration, Instant};

use crate::rule::per_round_trip;

/// Measures how many bytes of a reply arrive in the round trip that begins with its first read.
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

    /// Counts a read and returns true. Returns false instead if the first round trip is over.
    pub(crate) fn add(&mut self, bytes: u32, now: Instant, round_trip: Duration) -> bool {
        let is_in_time = now < self.began + round_trip;
        if is_in_time {
            (self.last_read, self.bytes) = (now, self.bytes.saturating_add(bytes));
        }
        is_in_time
    }

    /// Returns the window that suffices for a reply's first round trip on this link.
    ///
    /// Returns `None` if the flight was no larger than the `initial` window. Such a sample is unreliable, because TCP
    /// restarts with slow start after an idle time. If the link really is that slow, the ordinary resizing shrinks the
    /// window.
    pub(crate) fn sufficient_window(self, initial: u32, round_trip: Duration) -> Option<u32> {
        // Extrapolate to a whole round trip, because the data stops arriving early if the sender runs out of window.
        let carried = per_round_trip(self.bytes, self.last_read.saturating_duration_since(self.began), round_trip);
        // Add one initial window, because the reader consumes up to that much before it sends its first window update.
        (self.bytes > initial).then(|| u32::try_from(carried).unwrap_or(u32::MAX).saturating_add(initial))
    }
}
