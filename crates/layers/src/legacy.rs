//! Superseded items, which stay for the programs that use them.
use std::time::{Duration, Instant};

use crate::{SLOW_CALLS_CLEANUP_INTERVAL, SlowCalls};

/// Former name of [`SLOW_CALLS_CLEANUP_INTERVAL`].
#[deprecated(note = "renamed to `SLOW_CALLS_CLEANUP_INTERVAL`")]
pub const SLOW_CALLS_TEND_EVERY: Duration = SLOW_CALLS_CLEANUP_INTERVAL;

impl SlowCalls {
    /// Former name of [`remove_expired`](Self::remove_expired).
    #[deprecated(note = "renamed to `remove_expired`")]
    pub fn tend(&self, now: Instant) {
        self.remove_expired(now);
    }
}
