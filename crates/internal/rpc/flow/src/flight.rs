//! Chooses the flow-control window that a client grants for a reply before any of that reply has arrived.
//!
//! A window that has been sized to the link holds four round trips of data, and TCP may put all of it in flight at once. If the link has
//! become slower since the last reply, every other call then waits behind those bytes. But the first grant only has to last for one round
//! trip, because the reader's first window update arrives after that. So a reply is granted as much as the link carried in the first round
//! trip of an earlier reply.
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

    /// Adds `bytes` to the measurement and returns true, unless `round_trip` has passed since the reply's first read.
    pub(crate) fn add(&mut self, bytes: u32, now: Instant, round_trip: Duration) -> bool {
        let is_in_time = now < self.began + round_trip;
        if is_in_time {
            (self.last_read, self.bytes) = (now, self.bytes.saturating_add(bytes));
        }
        is_in_time
    }

    /// Returns the flow-control window that a reply needs so that its sender does not stall during the first round trip.
    ///
    /// Returns `None` if no more than the `initial` window arrived in the measured round trip. Such a sample is unreliable, because TCP
    /// restarts with slow start after an idle time. If the link really is that slow, the continuous measurement of the read rate shrinks
    /// the window.
    pub(crate) fn sufficient_window(self, initial: u32, round_trip: Duration) -> Option<u32> {
        // Extrapolate to a whole round trip, because the data stops arriving early if the sender runs out of window.
        let carried = per_round_trip(self.bytes, self.last_read.saturating_duration_since(self.began), round_trip);
        // Add the initial window to the bytes carried in a round trip, because the reader consumes up to that much before it sends its
        // first window update.
        (self.bytes > initial).then(|| u32::try_from(carried).unwrap_or(u32::MAX).saturating_add(initial))
    }
}
