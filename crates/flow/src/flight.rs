//! The window with which the next reply begins.
//!
//! A grown window has room for four round trips, and TCP may put all of it in flight at once. If the link has narrowed since the last
//! reply, every other call waits behind those bytes. Yet a reply needs the window that it is granted in advance only for one round
//! trip, after which its reader's first window update arrives. So it is granted what the link has carried in that time before.
use std::time::{Duration, Instant};

use crate::Progress;

/// Part of the initial window by which a count of bytes may be short, because reads are measured in steps.
const ROUNDING_PART: u32 = 4;

/// The first round trip of a reply, from its first read on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FirstFlight {
    ends: Instant,
    /// The window with which the reply has begun.
    granted: u32,
}

impl FirstFlight {
    pub(crate) fn new(first_read: Progress, round_trip: Duration) -> Self {
        Self { ends: first_read.now + round_trip, granted: first_read.outstanding.saturating_add(first_read.bytes) }
    }

    pub(crate) fn is_over(&self, now: Instant) -> bool {
        self.ends <= now
    }

    /// Returns the window that suffices on a link that has carried so many `bytes` in this flight. `None`: it is not known.
    pub(crate) fn sufficient_window(self, bytes: u32, initial: u32, former: Option<u32>) -> Option<u32> {
        if bytes.saturating_add(initial / ROUNDING_PART) >= self.granted {
            // The window has held the sender back, so the link may carry more.
            None
        } else if bytes < initial {
            // TCP starts slowly after an idle time. On a link that really is so narrow, the window itself shrinks.
            former
        } else {
            // The reader takes up to an initial window before it sends its first update.
            Some(bytes.saturating_add(initial))
        }
    }
}
