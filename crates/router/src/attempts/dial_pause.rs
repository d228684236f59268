//! The reconnect backoff after a failed dial, which all calls and streams to a server share.
use std::time::{Duration, Instant};

use crate::{Backoff, Cause};

/// Once a reconnect backoff has been over for this long, the next failed dial starts again with the shortest backoff.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(15);

#[derive(Clone, Debug)]
pub(crate) struct DialPause {
    pub(crate) since: Instant,
    pub(crate) until: Instant,
    /// The error of the failed dial or, if a new connection has closed during its first call, the error of that call.
    pub(crate) cause: Cause,
    failures: u32,
}

impl DialPause {
    /// Returns the backoff after a failed dial, given the `last` backoff. A failure during the last backoff does not extend it, so several
    /// calls that have shared one dial count as one failure.
    pub(crate) fn after(last: Option<Self>, cause: &Cause, pauses: Backoff, now: Instant, random: u64) -> Self {
        let failures = match last {
            Some(last) if now < last.until => return last,
            last => last.map_or(1, |last| last.failures.saturating_add(1)),
        };
        Self { since: now, until: now + pauses.pause(failures, random), cause: cause.clone(), failures }
    }

    /// Resets the count of failures if the backoff ended long ago. `cause` is kept, because it is reported as the server's latest dial
    /// error.
    pub(crate) fn age(&mut self, now: Instant) {
        if self.until + FORGOTTEN_AFTER <= now {
            self.failures = 0;
        }
    }
}
